//! Checks that the standby's API server serves the versions in which the primary stores objects.

use std::collections::BTreeMap;

use etcd_sync_core::link::side::Side;
use etcd_sync_model::compare::conflicts::CRD_STORAGE_VERSION;
use etcd_sync_model::findings::{Checked, Report, WarningId};

use super::CopyObservation;
use crate::preflight::sources::api_servers::Discovery;
use crate::preflight::sources::samples::Sample;

/// Maximum number of resources listed in one finding.
const NAMED_MAX: usize = 5;

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let [primary, standby] =
        [(Side::Primary, &seen.primary_api), (Side::Standby, &seen.standby_api)].map(|(side, api)| {
            report.require_or(api, |report, cause| {
                if let Some(fix) = &cause.fix {
                    let evidence = format!("the {side}'s API versions cannot be read ({cause})");
                    report.warn(WarningId::DiscoveryFailed.about(&[&side, cause]), evidence, fix);
                }
            })
        });
    let standby = standby?;
    if let Some(standby) = standby {
        let samples = &report.require(&seen.encryption)?.primary_samples;
        warn_about_unserved_versions(report, samples, standby);
    }
    match (primary?, standby) {
        (Some(Discovery { version: primary, .. }), Some(Discovery { version: standby, .. })) => {
            if parse_major_minor(primary).is_some() && parse_major_minor(primary) == parse_major_minor(standby) {
                report.pass(format!("Kubernetes {primary} and {standby}"));
            } else {
                report.warn(
                    WarningId::VersionSkew.about(&[primary, standby]),
                    format!("the primary runs Kubernetes {primary}, but the standby runs {standby}"),
                    "run the same minor version on both when you can. One version may not be able to read the objects \
                     that the other stores",
                );
            }
        }
        _ => report.otherwise_pass("not checked"),
    }
    Ok(())
}

/// Warns about built-in objects that the primary stores in versions that the standby does not serve.
fn warn_about_unserved_versions(report: &mut Report, samples: &[Sample], standby: &Discovery) {
    let Discovery { version: standby, served } = standby;
    let mut by_version: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for sample in samples {
        let unknown = |version: &&str| !served.contains(*version) && *version != CRD_STORAGE_VERSION;
        if let Some(version) = sample.api_version.as_deref().filter(unknown) {
            by_version.entry(version).or_default().push(&sample.resource);
        }
    }
    for (version, mut resources) in by_version {
        resources.dedup();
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
        report.warn(WarningId::VersionNotServed.about(&[&listed_names, &more, &version, &standby]), evidence, fix);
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
