//! Derives HelmReleases and copies of pull Secrets from a Helm Description.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::chart_versions::keep_pin;
use super::input::{Cluster, Input, Release, Stored};
use super::problem::Problem;
use crate::distribution::model::{DescriptionSpec, Feed, HelmChartSpec, HelmReleaseSpec, Reference};
use crate::distribution::names;

/// The wanted objects, by name.
#[derive(Default)]
pub struct Releases {
    pub specs: BTreeMap<String, HelmReleaseSpec>,
    pub secrets: BTreeMap<String, Value>,
}

impl Releases {
    pub fn of(
        description: &Reference,
        spec: &DescriptionSpec,
        cluster: &Cluster,
        existing: &[Release],
        input: &Input,
    ) -> Result<Releases, Problem> {
        let mut releases = Releases::default();
        for ((chart, raw), values) in spec.charts.iter().zip(&spec.chart_raw).zip(&spec.raw) {
            let name = names::joined(&[&description.name, &chart.namespace, &chart.name]);
            let mut options = (raw.parse::<Stored<HelmChartSpec>>().and_then(|stored| stored.spec))
                .filter(|spec| [&spec.repo, &spec.chart, &spec.target_namespace].iter().all(|field| !field.is_empty()))
                .ok_or_else(|| Problem::Malformed(format!("HelmChart {chart}")))?;
            if let Some(secret) = options.chart_pull_secret.take().filter(|secret| !secret.name.is_empty()) {
                let (mut secret, data) = credentials(input, chart, &options, secret)?;
                if cluster.pulls {
                    secret =
                        Reference { namespace: description.namespace.clone(), name: names::joined(&[&name, "pull"]) };
                    releases.secrets.insert(secret.name.clone(), data);
                }
                options.chart_pull_secret = Some(secret);
            }
            let release_name = chart.name.clone();
            let overrides = Some(values.clone());
            let new = HelmReleaseSpec { options, release_name, overrides, uninstall: false };
            let old = existing.iter().find(|old| old.metadata.name == name).and_then(|old| old.spec.as_ref());
            if releases.contains(&new) || releases.specs.contains_key(&name) {
                return Err(Problem::SameRelease(chart.clone()));
            }
            match old.filter(|old| !is_same_release(old, &new)) {
                // The name becomes free when the old release is uninstalled.
                Some(old) if old.uninstall => {}
                Some(_) => return Err(Problem::MovedRelease(chart.clone())),
                None => _ = releases.specs.insert(name, keep_pin(new, old)),
            }
        }
        Ok(releases)
    }

    /// Whether a wanted HelmRelease manages the same release in the child.
    pub fn contains(&self, spec: &HelmReleaseSpec) -> bool {
        self.specs.values().any(|wanted| is_same_release(wanted, spec))
    }
}

fn is_same_release(a: &HelmReleaseSpec, b: &HelmReleaseSpec) -> bool {
    a.release_name == b.release_name && a.options.target_namespace == b.options.target_namespace
}

/// Returns the reference to a chart's pull Secret, and its `username` and `password`. Other keys must not reach a
/// child.
fn credentials(
    input: &Input,
    chart: &Reference,
    options: &HelmChartSpec,
    secret: Reference,
) -> Result<(Reference, Value), Problem> {
    if !secret.namespace.is_empty() && secret.namespace != chart.namespace {
        return Err(Problem::ForeignSecret(chart.clone()));
    }
    // An override must not redirect credentials to another repository, because its author may have no access to the
    // chart's namespace.
    let is_allowed = |original: HelmChartSpec| {
        original.chart_pull_secret.is_some_and(|named| named.name == secret.name)
            && original.repo.trim_end_matches('/') == options.repo.trim_end_matches('/')
            && (original.plain_http || !options.plain_http)
    };
    if !chart_before_overrides(input, chart).is_some_and(is_allowed) {
        return Err(Problem::RedirectedSecret(chart.clone()));
    }
    let secret = Reference { namespace: chart.namespace.clone(), ..secret };
    match input.secrets.get(&secret) {
        Some(Some(data)) if data["username"].is_string() && data["password"].is_string() => {
            Ok((secret, json!({"username": data["username"], "password": data["password"]})))
        }
        _ => Err(Problem::MissingSecret(secret)),
    }
}

fn chart_before_overrides(input: &Input, Reference { namespace, name }: &Reference) -> Option<HelmChartSpec> {
    let api_version = names::API_VERSION.to_owned();
    let kind = "HelmChart".to_owned();
    let feed = Feed { api_version, kind, namespace: namespace.clone(), name: name.clone() };
    let source = input.sources.iter().find(|source| source.feed.is_same_object(&feed))?;
    serde_json::from_value(source.objects.first()?["spec"].clone()).ok()
}
