//! Renders the Descriptions of one cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::action::Event;
use super::division::Replicas;
use super::feeds::{ResolvedFeed, encode_for_child};
use super::input::{Cluster, Description, Metadata, SpecEdit, Stored};
use super::layers::{self, OverrideLayer, SavedOverrides};
use super::problem::Problem;
use super::workload::scaled;
use crate::distribution::model::{Deployer, DescriptionSpec, Feed, Raw, Reference};
use crate::distribution::names::{INPUTS_ANNOTATION, MAX_DESCRIPTION_BYTES, hash};
use crate::distribution::overrides::{self, OverrideError};

/// The maximum number of events about skipped patches for one Description.
const MAX_EVENTS: usize = 10;

/// The renderer for one cluster.
pub struct Renderer<'a> {
    namespace: &'a str,
    cluster: &'a Cluster,
    saved: &'a SavedOverrides,
    /// The current entries, by [`Inputs::object`].
    current: BTreeMap<String, Vec<(Inputs, Entry)>>,
}

/// A rendered Description.
pub struct Rendered {
    pub spec: DescriptionSpec,
    /// The value of [`INPUTS_ANNOTATION`].
    pub inputs: String,
    pub events: Vec<Event>,
    /// The overrides to save in the Base.
    pub copies: SavedOverrides,
}

/// A rendered feed. For a chart, `raw` has the Helm values and `chart` the HelmChart.
#[derive(Clone)]
struct Entry {
    raw: Raw,
    chart: Option<Raw>,
}

/// The record of an entry's inputs. The entry is rendered again only if `source` or `result` changes.
#[derive(Clone, Deserialize, Serialize)]
pub struct Inputs {
    /// The hash of the kind, the namespace and the name.
    pub object: String,
    pub group: String,
    /// See [`ResolvedFeed::hash`].
    source: String,
    /// The hash of the entry and the `ApplyNow` overrides.
    result: String,
    /// The [`OverrideLayer::id`] of each override in effect.
    pub applied: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    edit: Option<SpecEdit>,
}

impl<'a> Renderer<'a> {
    pub fn new(
        namespace: &'a str,
        cluster: &'a Cluster,
        descriptions: &[Description],
        saved: &'a SavedOverrides,
    ) -> Renderer<'a> {
        let mut current = BTreeMap::<_, Vec<_>>::new();
        for Stored { metadata, spec, .. } in descriptions {
            let Some(spec) = spec else { continue };
            for (index, (inputs, raw)) in Inputs::of(metadata).into_iter().zip(&spec.raw).enumerate() {
                let entry = Entry { raw: raw.clone(), chart: spec.chart_raw.get(index).cloned() };
                current.entry(inputs.object.clone()).or_default().push((inputs, entry));
            }
        }
        Renderer { namespace, cluster, saved, current }
    }

    /// Renders the items of one deployer.
    pub fn render(&self, deployer: Deployer, items: &[ResolvedFeed], replicas: &Replicas) -> Result<Rendered, Problem> {
        let mut spec = DescriptionSpec { deployer: Some(deployer), ..DescriptionSpec::default() };
        let mut all_inputs = Vec::new();
        let mut events = Vec::new();
        let mut copies = SavedOverrides::new();
        let mut bytes = 0;
        for item in items.iter().filter(|item| item.deployer == deployer) {
            let layers = layers::select(item, self.namespace, self.cluster)?;
            let (mut inputs, mut entry) = self.entry(item, layers.clone(), &mut events)?;
            // The division follows the overrides, so that none of them can change the total.
            if let Some(&count) = replicas.get(&item.id) {
                entry.raw = scaled(&entry.raw, count);
                inputs.result = entry.hash(&layers);
            }
            let Entry { raw, chart } = entry;
            copies.extend(layers::copies_to_save(&layers, &inputs.applied, self.saved));
            bytes += raw.0.len() + chart.as_ref().map_or(0, |chart| chart.0.len());
            if bytes > MAX_DESCRIPTION_BYTES {
                return Err(Problem::DescriptionTooLarge);
            }
            if let Some(chart) = chart {
                spec.charts.push(Reference { namespace: item.id.namespace.clone(), name: item.id.name.clone() });
                spec.chart_raw.push(chart);
            }
            spec.raw.push(raw);
            all_inputs.push(inputs);
            events.truncate(MAX_EVENTS);
        }
        Ok(Rendered { spec, inputs: json!(all_inputs).to_string(), events, copies })
    }

    fn entry(
        &self,
        item: &ResolvedFeed,
        mut layers: Vec<OverrideLayer>,
        events: &mut Vec<Event>,
    ) -> Result<(Inputs, Entry), Problem> {
        let object = hash(json!([item.id.kind, item.id.namespace, item.id.name]).to_string());
        let candidates = self.current.get(&object).map_or(&[][..], Vec::as_slice);
        let (same_group, others): (Vec<_>, Vec<_>) =
            candidates.iter().partition(|(inputs, _)| inputs.group == item.id.group());
        if !others.is_empty() && !item.is_exact {
            // The deployed object's Manifest is gone. A Manifest with the same kind and name in another API group must
            // not replace it.
            return Err(Problem::MissingFeed(item.id.clone()));
        }
        let edit = item.edit.clone();
        let deployed_edits = candidates.iter().filter_map(|(inputs, _)| inputs.edit.clone());
        SpecEdit::require_current(edit.as_ref(), deployed_edits, &item.id)?;
        if let Some((inputs, entry)) = same_group.into_iter().find(|(inputs, _)| inputs.source == item.hash) {
            if inputs.result == entry.hash(&layers) {
                return Ok((Inputs { edit, ..inputs.clone() }, entry.clone()));
            }
            layers = layers::without_deferred_changes(&layers, &inputs.applied, self.saved)
                .ok_or_else(|| Problem::MissingCopy(item.id.clone()))?;
        }
        let entry = apply(item, &layers, events)?;
        let applied_layer_ids = layers.iter().map(OverrideLayer::id).collect();
        let group = item.id.group().to_owned();
        let source = item.hash.clone();
        let result = entry.hash(&layers);
        Ok((Inputs { object, group, source, result, applied: applied_layer_ids, edit }, entry))
    }
}

impl Inputs {
    /// The records of a Description's entries, in their order.
    pub fn of(description: &Metadata) -> Vec<Inputs> {
        let text = description.annotations.get(INPUTS_ANNOTATION);
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}

impl Entry {
    fn hash(&self, layers: &[OverrideLayer]) -> String {
        let immediate: Vec<_> =
            layers.iter().filter(|layer| layer.is_immediate()).map(|layer| (&layer.name, &layer.spec)).collect();
        hash(json!([immediate, hash(&self.raw.0), self.chart]).to_string())
    }
}

fn apply(item: &ResolvedFeed, layers: &[OverrideLayer], events: &mut Vec<Event>) -> Result<Entry, Problem> {
    let is_chart = item.deployer == Deployer::Helm;
    if layers.is_empty() && !is_chart {
        return Ok(Entry { raw: item.raw.clone(), chart: None });
    }
    let mut object: Value = item.raw.parse().ok_or_else(|| Problem::Malformed(item.id.to_string()))?;
    let mut values = json!({});
    let release = |chart: &Value| is_chart.then(|| json!([chart["spec"]["chart"], chart["spec"]["targetNamespace"]]));
    let original_release = release(&object);
    for OverrideLayer { name, spec, .. } in layers {
        for (index, change) in spec.overrides.iter().enumerate() {
            let override_label = format!("{name}, override {}", index + 1);
            let target = match (is_chart, change.override_chart) {
                (false, true) => return Err(Problem::NotAChart(override_label)),
                (true, false) => &mut values,
                _ => &mut object,
            };
            match overrides::apply(target, change) {
                Ok(changed) => *target = changed,
                Err(error @ OverrideError::MissingPath(_)) => {
                    events.push(Event::warning(
                        "OverrideSkipped",
                        &format!("{override_label} was skipped: {error} in {}", item.id),
                    ));
                }
                Err(error) => return Err(Problem::Override(override_label, error)),
            }
            // An override must not change the object's identity, because the deployer would delete the original object.
            if !Feed::of(&object).is_same_object(&item.id) {
                return Err(Problem::Protected(override_label, "the group, kind, namespace and name"));
            }
            if release(&object) != original_release {
                return Err(Problem::Protected(override_label, "chart and targetNamespace"));
            }
        }
    }
    Ok(if is_chart {
        Entry { raw: Raw::of(&values), chart: Some(encode_for_child(object)) }
    } else {
        Entry { raw: encode_for_child(object), chart: None }
    })
}
