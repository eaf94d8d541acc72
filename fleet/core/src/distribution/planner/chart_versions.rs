//! Resolves a chart's version range once for all clusters of a rollout.
//!
//! The hub may be unable to reach the repository, so the first cluster resolves the range. The others get the range
//! together with that version, as in `1.x, =1.4.0`. Helm checks both, so a child's report cannot leave the range.

use std::collections::{BTreeMap, BTreeSet};

use super::action::{Action, Change, Content};
use super::input::{Installed, Release};
use crate::distribution::deploy::chart::digest;
use crate::distribution::model::{HelmChartSpec, HelmReleaseSpec, HelmReleaseStatus};
use crate::distribution::observe::exact_version;

const PIN_SEPARATOR: &str = ", =";
const MAX_VERSION_BYTES: usize = 64;

/// The name of a release, and its range. The repository is omitted, because an override may name a mirror.
type ChartRange = (String, String);

/// The versions that the clusters of one rollout have resolved.
#[derive(Default)]
pub struct ChartVersions {
    resolved: BTreeMap<ChartRange, String>,
    /// The versions in the clusters that the rollout does not change.
    unchanged: BTreeMap<ChartRange, String>,
    /// The ranges that a changing cluster is about to resolve.
    resolving: BTreeSet<ChartRange>,
}

impl ChartVersions {
    /// Learns from the releases of a cluster that its planned `actions` do not upgrade. The first cluster counts.
    pub fn learn(&mut self, installed: &Installed, actions: &[Action], has_started: bool) {
        for release in &installed.releases {
            let is_outdated =
                actions.iter().any(|it| it.metadata.name == release.metadata.name && upgrades(installed, it));
            let Some(range) = release.spec.as_ref().filter(|_| !is_outdated).and_then(range_of) else { continue };
            if let Some(version) = installed_version(release) {
                let versions = if has_started { &mut self.resolved } else { &mut self.unchanged };
                versions.entry(range).or_insert(version.to_owned());
            } else if has_started && !is_observed(release) {
                self.resolving.insert(range);
            }
        }
    }

    /// Adds the resolved versions to a cluster's planned writes. Returns false if the cluster must wait for one.
    pub fn try_pin(&mut self, installed: &Installed, actions: &mut [Action], is_revert: bool) -> bool {
        let mut unresolved = BTreeSet::new();
        for action in actions.iter_mut().filter(|action| upgrades(installed, action)) {
            let Change::Put(content) = &mut action.change else { continue };
            let Content::HelmRelease(spec) = &mut **content else { continue };
            let Some(range) = range_of(spec) else { continue };
            // Clusters can have different versions from before the rollout. A change of only some must not downgrade them.
            let mut releases = installed.releases.iter();
            let own = releases.find(|old| !is_revert && old.spec.as_ref().and_then(range_of).as_ref() == Some(&range));
            let kept = self.unchanged.get(&range).map(|other| own.and_then(installed_version).unwrap_or(other));
            match self.resolved.get(&range).map(String::as_str).or(kept) {
                Some(version) => spec.options.version = pinned(&range.1, version),
                None => _ = unresolved.insert(range),
            }
        }
        let may_start = self.resolving.is_disjoint(&unresolved);
        if may_start {
            self.resolving.extend(unresolved);
        }
        may_start
    }
}

/// Carries the pin of the stored HelmRelease over, unless something else needs an upgrade.
pub fn keep_pin(new: HelmReleaseSpec, old: Option<&HelmReleaseSpec>) -> HelmReleaseSpec {
    let Some(old) = old else { return new };
    let Some(version) = pin_of(&old.options.version) else { return new };
    let options = HelmChartSpec { version: pinned(&new.options.version, version), ..new.options.clone() };
    let with_pin = HelmReleaseSpec { options, ..new.clone() };
    if digest(&with_pin) == digest(old) { with_pin } else { new }
}

/// Whether two HelmReleases differ at most in the version that a rollout has added to their range.
pub fn is_same_apart_from_pin(one: &HelmReleaseSpec, other: &HelmReleaseSpec) -> bool {
    let options = HelmChartSpec { version: other.options.version.clone(), ..one.options.clone() };
    let has_same_range = range_of(one).is_some() && range_of(one) == range_of(other);
    has_same_range && digest(&HelmReleaseSpec { options, ..one.clone() }) == digest(other)
}

/// Whether a release is deployed and was read. If it still has no usable version, waiting would not help.
fn is_observed(Release { metadata, status, .. }: &Release) -> bool {
    let observation = status.observation.as_ref().filter(|it| it.observed_generation == metadata.generation);
    status.phase == HelmReleaseStatus::DEPLOYED && observation.is_some_and(|it| !it.chart_version.is_empty())
}

/// Whether the action makes a deployer run Helm.
fn upgrades(installed: &Installed, action: &Action) -> bool {
    let Change::Put(content) = &action.change else { return false };
    let Content::HelmRelease(new) = &**content else { return false };
    let old = installed.releases.iter().find(|old| old.metadata.name == action.metadata.name);
    old.and_then(|old| old.spec.as_ref()).is_none_or(|old| old.uninstall || digest(old) != digest(new))
}

/// The range without its pin, or `None` for an exact version.
fn range_of(spec: &HelmReleaseSpec) -> Option<ChartRange> {
    let text = or_any(&spec.options.version);
    let range = match pin_of(text) {
        Some(version) => text.replace(&format!("{PIN_SEPARATOR}{version}"), ""),
        None => text.to_owned(),
    };
    (exact_version(text).is_none() && !spec.uninstall).then(|| (spec.release_name.clone(), range))
}

fn installed_version(Release { metadata, spec, status }: &Release) -> Option<&str> {
    if let Some(version) = pin_of(&spec.as_ref()?.options.version) {
        return Some(version);
    }
    let observation = status.observation.as_ref().filter(|it| it.observed_generation == metadata.generation)?;
    let version = exact_version(&observation.chart_version)?;
    let is_valid =
        version.len() <= MAX_VERSION_BYTES && version.chars().all(|c| c.is_ascii_alphanumeric() || ".-".contains(c));
    (is_valid && status.phase == HelmReleaseStatus::DEPLOYED).then_some(version)
}

fn pinned(range: &str, version: &str) -> String {
    let alternatives = or_any(range).split("||").map(|part| format!("{part}{PIN_SEPARATOR}{version}"));
    Vec::from_iter(alternatives).join("||")
}

fn pin_of(constraint: &str) -> Option<&str> {
    constraint.rsplit_once(PIN_SEPARATOR).and_then(|(_, version)| exact_version(version))
}

/// Helm takes the latest version if there is no range.
fn or_any(range: &str) -> &str {
    if range.is_empty() { "*" } else { range }
}
