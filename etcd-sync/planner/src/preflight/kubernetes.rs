//! The two API servers: where they store, and which versions they know.

use std::collections::BTreeMap;

use super::{ApiFact, Check, Facts, Finding};
use etcd_sync_compare::conflicts::STORED_UNSERVED;

/// Keys named in one finding.
const NAMED_MAX: usize = 5;

/// Whether both store below the same prefix.
pub fn prefix(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for side in &facts.wide_over_kubernetes {
        findings.push(Finding::fail(
            Check::Prefix,
            format!("the {side}'s etcd holds Kubernetes data, which --all-keys and --plain-prefix / would treat as plain keys"),
            "give --prefix for Kubernetes, and --plain-prefix for each other program",
        ));
    }
    for fact in facts.prefixes.iter().filter(|fact| fact.primary && !fact.standby) {
        let prefix = &fact.prefix;
        findings.push(match facts.other_prefixes.is_empty() {
            false => Finding::fail(
                Check::Prefix,
                format!(
                    "the primary's Kubernetes lies below {prefix}, the standby's below {}",
                    facts.other_prefixes.join(", ")
                ),
                "the standby's API server would see nothing of what is written: rebuild the standby with the primary's \
                 --etcd-prefix, or check --standby-endpoints",
            ),
            true => Finding::warn(
                Check::Prefix,
                format!("the standby's etcd holds no Kubernetes, the primary's lies below {prefix}"),
                "start the standby's API server on it first, or check --standby-endpoints",
            ),
        });
    }
    if findings.is_empty() {
        let both = facts.prefixes.iter().filter(|fact| fact.primary).map(|fact| fact.prefix.as_str());
        let both: Vec<&str> = both.collect();
        findings.push(Finding::pass(
            Check::Prefix,
            match both.is_empty() {
                true => "the primary holds no Kubernetes below the prefixes given".to_owned(),
                false => format!("Kubernetes lies below {} on both sides", both.join(", ")),
            },
        ));
    }
    findings
}

/// Whether the standby's API server can read the versions in which the primary's stores.
pub fn versions(facts: &Facts) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (side, api) in [("primary", &facts.primary_api), ("standby", &facts.standby_api)] {
        if let ApiFact::Failed { why, fix } = api {
            findings.push(Finding::warn(
                Check::ApiVersions,
                format!("the {side}'s API server did not say what it serves ({why})"),
                fix,
            ));
        }
    }
    findings.extend(unserved(facts));
    match (version(&facts.primary_api), version(&facts.standby_api)) {
        (Some(primary), Some(standby)) if minor(primary).is_some() && minor(primary) == minor(standby) => {
            findings.push(Finding::pass(Check::ApiVersions, format!("Kubernetes {primary} and {standby}")));
        }
        (Some(primary), Some(standby)) => findings.push(Finding::warn(
            Check::ApiVersions,
            format!("the primary runs Kubernetes {primary}, the standby {standby}"),
            "bring both to one minor version when you can: what one stores the other may not know",
        )),
        _ if findings.is_empty() => findings.push(Finding::pass(Check::ApiVersions, "not asked")),
        _ => {}
    }
    findings
}

/// Where the addresses of Services lie that are copied. They work on a standby with another network, where kube-proxy or a substitute leads
/// to each Service by its address.
pub fn networks(facts: &Facts) -> Option<Finding> {
    let [primary, standby] = &facts.api_services;
    if primary.is_empty() || standby.is_empty() || primary == standby {
        return None;
    }
    let [primary, standby] = [primary, standby].map(|addresses| addresses.join(" and "));
    let evidence = format!(
        "Services keep their addresses, from {primary} on, and the standby's own are from {standby} on: a network plugin that routes by \
         --service-cluster-ip-range must know both"
    );
    Some(Finding::pass(Check::Networks, evidence))
}

/// Whether the standby takes the tokens that the primary has given to service accounts. Told where both API servers say how they sign.
pub fn tokens(facts: &Facts) -> Option<Finding> {
    let [Some(primary), Some(standby)] = &facts.signers else { return None };
    let (what, fix) = if !primary.keys.is_subset(&standby.keys) {
        (
            "lacks a key that the primary signs with",
            "add the primary's sa.pub to the standby's API servers with one more --service-account-key-file".to_owned(),
        )
    } else if primary.issuer != standby.issuer {
        (
            "names another issuer",
            format!(
                "see that the standby's API servers have --service-account-issuer={}, and the same in --api-audiences",
                primary.issuer
            ),
        )
    } else {
        return Some(Finding::pass(Check::Tokens, "the standby has the primary's signing keys and its issuer"));
    };
    Some(Finding::warn(
        Check::Tokens,
        format!("the standby {what}: tokens of service accounts get 401 there after a switch"),
        fix,
    ))
}

/// Built-in objects that the primary stores in versions its standby does not serve.
fn unserved(facts: &Facts) -> Vec<Finding> {
    let ApiFact::Answered { version: standby, serves: Some(served) } = &facts.standby_api else { return Vec::new() };
    let mut by_version: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for sample in &facts.primary_samples {
        let unknown = |version: &&str| !served.contains(*version) && *version != STORED_UNSERVED;
        if let Some(version) = sample.api_version.as_deref().filter(unknown) {
            let resources = by_version.entry(version).or_default();
            if resources.last() != Some(&sample.resource.as_str()) {
                resources.push(&sample.resource);
            }
        }
    }
    let judged = by_version.into_iter().map(|(version, resources)| {
        let more = if resources.len() > NAMED_MAX { ", …" } else { "" };
        let named = resources[..resources.len().min(NAMED_MAX)].join(", ");
        let evidence = format!(
            "the primary stores {named}{more} as {version}, which the standby's API server ({standby}) does not serve"
        );
        let rules: Vec<String> = resources.iter().map(|resource| format!("--rule 'exclude {resource}'")).collect();
        let fix = format!(
            "unless it serves a newer one, these are paused: upgrade the standby's Kubernetes or enable that version there; or exclude these with {}",
            rules.join(" ")
        );
        Finding::warn(Check::ApiVersions, evidence, fix)
    });
    judged.collect()
}

fn version(api: &ApiFact) -> Option<&str> {
    match api {
        ApiFact::Answered { version, .. } => Some(version),
        _ => None,
    }
}

/// Major and minor: `v1.34.4-k3s1` is (1, 34).
fn minor(version: &str) -> Option<(u64, u64)> {
    let mut parts = version.trim_start_matches('v').split('.');
    let major = parts.next()?.parse().ok()?;
    let minor = parts.next()?;
    let digits = minor.find(|other: char| !other.is_ascii_digit()).unwrap_or(minor.len());
    Some((major, minor[..digits].parse().ok()?))
}
