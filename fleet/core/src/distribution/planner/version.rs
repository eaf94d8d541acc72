//! Identifies what a cluster has and should have. The replicas of divided workloads do not count, so a move is no rollout.

use std::collections::BTreeSet;

use super::action::{Action, Change, Content, Kind};
use super::division::Replicas;
use super::input::Installed;
use super::workload;
use crate::distribution::model::{Deployer, DescriptionSpec, Feed};
use crate::distribution::names::hash;

/// The installed and the wanted version of one cluster.
#[derive(Default)]
pub struct Versions {
    /// The hash of the stored Descriptions.
    pub installed: String,
    /// Whether any Description is stored.
    pub is_installed: bool,
    /// The hash of the rendered Descriptions, or `None` if a problem keeps the cluster unchanged.
    pub wanted: Option<String>,
    /// Whether any write is left that changes the child. The hashes can be equal while a HelmRelease is still outdated.
    pub is_outdated: bool,
    /// The workloads that the wanted version scales to zero.
    pub without_replicas: BTreeSet<Feed>,
}

impl Versions {
    pub fn new(
        installed: &Installed,
        wanted: Option<&[DescriptionSpec]>,
        actions: &[Action],
        replicas: &Replicas,
    ) -> Versions {
        let zeros = Replicas::from_iter(replicas.keys().map(|workload| (workload.clone(), 0)));
        let revision = |specs: Vec<&DescriptionSpec>| {
            let specs = specs.into_iter().filter(|spec| !spec.uninstall).map(|spec| scaled(spec, &zeros));
            let entries = specs.flat_map(|spec| [spec.raw, spec.chart_raw]).flatten();
            hash(String::from_iter(entries.map(|raw| hash(&raw.0))))
        };
        let mut stored = Vec::from_iter(installed.descriptions.iter().filter_map(|it| it.spec.as_ref()));
        stored.sort_by_key(|spec| spec.deployer == Some(Deployer::Helm));
        let generic = wanted.into_iter().flatten().filter(|spec| spec.deployer == Some(Deployer::Generic));
        let without_replicas = generic.flat_map(|spec| &spec.raw).filter_map(|raw| {
            let object = raw.parse().filter(|object| workload::replicas(object) == Some(0))?;
            Some(Feed::of(&object)).filter(workload::is_workload)
        });
        Versions {
            is_installed: !stored.is_empty(),
            installed: revision(stored),
            wanted: wanted.map(|specs| revision(specs.iter().collect())),
            is_outdated: actions.iter().any(|action| changes_version(installed, action, replicas)),
            without_replicas: without_replicas.collect(),
        }
    }
}

/// Applies a division to a Description.
pub fn scaled(old: &DescriptionSpec, replicas: &Replicas) -> DescriptionSpec {
    let mut spec = old.clone();
    if replicas.is_empty() || old.deployer != Some(Deployer::Generic) {
        return spec;
    }
    for raw in &mut spec.raw {
        if let Some(&count) = raw.parse().and_then(|object| replicas.get(&Feed::of(&object))) {
            *raw = workload::scaled(raw, count);
        }
    }
    spec
}

fn changes_version(installed: &Installed, action: &Action, replicas: &Replicas) -> bool {
    let content = match &action.change {
        Change::Put(content) => &**content,
        Change::Patch(_) => return true,
        Change::Status(_) | Change::Delete => return false,
    };
    match content {
        Content::Description(new) => {
            let old = installed.descriptions.iter().find(|old| action.is_for(Kind::Description, &old.metadata));
            old.and_then(|old| old.spec.as_ref()).is_none_or(|old| scaled(old, replicas) != *new)
        }
        Content::HelmRelease(new) => {
            let old = installed.releases.iter().find(|old| action.is_for(Kind::HelmRelease, &old.metadata));
            old.and_then(|old| old.spec.as_ref()) != Some(new)
        }
        Content::Base(_) | Content::Secret(_) => false,
    }
}
