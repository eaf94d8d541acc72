//! Checks that the standby's API server serves the versions in which the primary stores objects.

use std::collections::BTreeMap;

use etcd_sync_model::compare::conflicts::CRD_STORAGE_VERSION;
use etcd_sync_model::findings::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::preflight::sources::api_servers::{self, ApiFact};
use crate::preflight::sources::samples::Sample;

/// Maximum number of resources listed in one finding.
const NAMED_MAX: usize = 5;

#[derive(Clone, Debug, Default)]
pub struct Input {
    pub primary_api: ApiFact,
    pub standby_api: ApiFact,
    pub primary_samples: Vec<Sample>,
}

pub async fn gather(context: &CopyContext<'_>) -> Input {
    let primary = if context.has_primary { context.clients.api_servers.primary_cluster().await } else { Ok(None) };
    let (primary_api, standby_api, samples) =
        tokio::join!(api_servers::read(primary), context.standby_api(), context.samples());
    Input { primary_api, standby_api: standby_api.clone(), primary_samples: samples.primary.clone() }
}

pub fn decide(input: &Input) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (side, api) in [("primary", &input.primary_api), ("standby", &input.standby_api)] {
        if let ApiFact::Failed { why, fix } = api {
            let warning = WarningId::DiscoveryFailed.about(&[&side, &why]);
            let evidence = format!("the {side}'s API versions cannot be read ({why})");
            findings.push(Finding::warn(Check::ApiVersions, warning, evidence, fix));
        }
    }
    findings.extend(unserved_version_warnings(input));
    match (version(&input.primary_api), version(&input.standby_api)) {
        (Some(primary), Some(standby))
            if parse_major_minor(primary).is_some() && parse_major_minor(primary) == parse_major_minor(standby) =>
        {
            findings.push(Finding::pass(Check::ApiVersions, format!("Kubernetes {primary} and {standby}")));
        }
        (Some(primary), Some(standby)) => findings.push(Finding::warn(
            Check::ApiVersions,
            WarningId::VersionSkew.about(&[&primary, &standby]),
            format!("the primary runs Kubernetes {primary}, but the standby runs {standby}"),
            "run the same minor version on both when you can. One version may not be able to read the objects that \
             the other stores",
        )),
        _ if findings.is_empty() => findings.push(Finding::pass(Check::ApiVersions, "not checked")),
        _ => {}
    }
    findings
}

/// Warns about built-in objects that the primary stores in versions that the standby does not serve.
fn unserved_version_warnings(input: &Input) -> Vec<Finding> {
    let ApiFact::Answered { version: standby, serves: Some(served) } = &input.standby_api else { return Vec::new() };
    let mut by_version: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for sample in &input.primary_samples {
        let unknown = |version: &&str| !served.contains(*version) && *version != CRD_STORAGE_VERSION;
        if let Some(version) = sample.api_version.as_deref().filter(unknown) {
            let resources = by_version.entry(version).or_default();
            if resources.last() != Some(&sample.resource.as_str()) {
                resources.push(&sample.resource);
            }
        }
    }
    let warnings = by_version.into_iter().map(|(version, resources)| {
        let more = if resources.len() > NAMED_MAX { ", …" } else { "" };
        let listed_names = resources[..resources.len().min(NAMED_MAX)].join(", ");
        let evidence = format!(
            "the primary stores {listed_names}{more} as {version}, which the standby's API server ({standby}) does not serve"
        );
        let rules: Vec<String> = resources.iter().map(|resource| format!("--rule 'exclude {resource}'")).collect();
        let fix = format!(
            "these resources are paused, unless the standby serves a newer version. Upgrade the standby's \
             Kubernetes, enable that version there, or exclude them with {}",
            rules.join(" ")
        );
        let warning = WarningId::VersionNotServed.about(&[&listed_names, &more, &version, &standby]);
        Finding::warn(Check::ApiVersions, warning, evidence, fix)
    });
    warnings.collect()
}

fn version(api: &ApiFact) -> Option<&str> {
    match api {
        ApiFact::Answered { version, .. } => Some(version),
        _ => None,
    }
}

/// Major and minor: `v1.34.4-k3s1` is (1, 34).
fn parse_major_minor(version: &str) -> Option<(u64, u64)> {
    let mut parts = version.trim_start_matches('v').split('.');
    let major = parts.next()?.parse().ok()?;
    let minor = parts.next()?;
    let digits = minor.find(|other: char| !other.is_ascii_digit()).unwrap_or(minor.len());
    Some((major, minor[..digits].parse().ok()?))
}
