//! Resolves a Subscription's feeds to objects, once for all clusters.

use serde::Deserialize;
use serde_json::Value;

use super::input::{Input, Metadata, Source, SpecEdit, Stored};
use super::problem::Problem;
use crate::distribution::deploy::objects::MAX_TRACKED;
use crate::distribution::model::{Deployer, Feed, OverrideSpec, Raw};
use crate::distribution::names::{self, MAX_MANIFEST_BYTES};

/// The metadata that is valid only in the parent. An owner reference would make the child's garbage collector delete the object.
const PARENT_METADATA: [&str; 9] = [
    "creationTimestamp",
    "deletionGracePeriodSeconds",
    "deletionTimestamp",
    "generation",
    "managedFields",
    "ownerReferences",
    "resourceVersion",
    "selfLink",
    "uid",
];

/// One object or chart before its overrides.
pub struct ResolvedFeed<'a> {
    pub id: Feed,
    pub deployer: Deployer,
    /// Whether every feed that refers to this object has its correct API group.
    pub is_exact: bool,
    pub raw: Raw,
    /// A hash of the object and of the Subscription's UID and generation.
    pub hash: String,
    /// The last edit, if the object is a HelmChart.
    pub edit: Option<SpecEdit>,
    /// The overrides for all clusters.
    pub overrides: Vec<&'a Stored<OverrideSpec>>,
}

/// Finds the objects of all feeds, or fails. A partial result would uninstall the objects that were not found.
///
/// A feed names its object by kind, namespace and name. Its API group matters only if several objects match.
pub fn resolve<'a>(
    input: &'a Input,
    subscription: &Metadata,
    feeds: &[Feed],
) -> Result<Vec<ResolvedFeed<'a>>, Problem> {
    let mut items: Vec<ResolvedFeed> = Vec::new();
    for feed in feeds {
        let source = find(&input.sources, feed)?;
        let is_exact = source.feed.is_same_object(feed);
        // Enforce the limit early, because children control how many EndpointSlices a ServiceImport has, and the search
        // for duplicates takes quadratic time.
        if items.len() + source.objects.len() > MAX_TRACKED {
            return Err(Problem::TooManyObjects);
        }
        for object in &source.objects {
            let id = Feed::of(object);
            let raw = encode_for_child(object.clone());
            if raw.0.len() > MAX_MANIFEST_BYTES {
                return Err(Problem::ManifestTooLarge(id));
            }
            if let Some(listed) = items.iter_mut().find(|item| item.id.is_same_object(&id)) {
                listed.is_exact &= is_exact;
                continue;
            }
            let is_chart = id.kind == "HelmChart" && id.group() == names::GROUP;
            let chart_metadata = is_chart.then(|| Metadata::deserialize(&object["metadata"]).ok()).flatten();
            items.push(ResolvedFeed {
                deployer: if is_chart { Deployer::Helm } else { Deployer::Generic },
                is_exact,
                hash: names::hash(format!("{} {} {}", subscription.uid, subscription.generation, names::hash(&raw.0))),
                edit: chart_metadata.and_then(|it| SpecEdit::of(&it, &object["spec"], subscription, input.now_ms)),
                overrides: overrides(input, &id),
                id,
                raw,
            });
        }
    }
    Ok(items)
}

/// Encodes an object without its status and the parent's metadata.
pub fn encode_for_child(mut object: Value) -> Raw {
    let mut remove = |parent: &str, keys: &[&str]| {
        if let Some(Value::Object(fields)) = object.pointer_mut(parent) {
            fields.retain(|key, _| !keys.contains(&key.as_str()));
        }
    };
    remove("", &["status"]);
    remove("/metadata", &PARENT_METADATA);
    // This annotation would reveal the values that an override replaces.
    remove("/metadata/annotations", &["kubectl.kubernetes.io/last-applied-configuration"]);
    Raw::of(&object)
}

fn find<'a>(sources: &'a [Source], feed: &Feed) -> Result<&'a Source, Problem> {
    let candidates: Vec<&Source> = sources.iter().filter(|source| source.feed.matches(feed)).collect();
    match (candidates.iter().find(|source| source.feed.is_same_object(feed)), candidates.as_slice()) {
        (Some(source), _) | (None, [source]) => Ok(source),
        (None, []) if feed.kind == "ServiceImport" => Err(Problem::MissingImport(feed.clone())),
        (None, []) => Err(Problem::MissingFeed(feed.clone())),
        (None, _) => Err(Problem::AmbiguousFeed(feed.clone())),
    }
}

/// Returns the overrides that target an object. Malformed overrides are included, because their target is unknown.
fn overrides<'a>(input: &'a Input, id: &Feed) -> Vec<&'a Stored<OverrideSpec>> {
    let exists = |feed: &Feed| input.sources.iter().any(|source| source.feed.is_same_object(feed));
    let applies = |spec: &OverrideSpec| spec.feed.is_same_object(id) || (spec.feed.matches(id) && !exists(&spec.feed));
    input.overrides.iter().filter(|stored| stored.spec.as_ref().is_none_or(applies)).collect()
}
