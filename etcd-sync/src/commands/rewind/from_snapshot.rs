//! An etcd snapshot as a source of `rewind restore`.

use std::collections::HashSet;

use anyhow::{Context, Result};
use common_text::escape;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::content::kube_system_key;
use etcd_sync_core::scope::{Decision, Reason};
use etcd_sync_planner::write_back::Selection;
use etcd_sync_planner::write_back::plan::{Candidate, Origin};
use etcd_sync_recovery::relations::is_release_record;
use etcd_sync_snapshot_file::Index;
use etcd_sync_undo_log::REPLAY_BYTES_MAX;

use super::flags::RestoreArgs;
use super::snapshot::OpenSnapshot;
use super::source::Offer;
use super::target::Target;
use crate::output::refuse;

#[derive(Debug, thiserror::Error)]
enum SnapshotRefusal {
    #[error(
        "a snapshot also has everything that was deleted on purpose since, so a restore needs a selection. Pass --namespace, \
         --kind, --name or --below"
    )]
    NoSelection,
    #[error("no selected key is in the snapshot. `etcd-sync rewind list --from FILE` shows its contents")]
    NoMatch,
    #[error("the snapshot has several clusters. Choose one with --prefix, such as {0}")]
    SeveralClusters(String),
    #[error("the selected objects and those that they may need exceed the limit of 1 GiB. Select fewer")]
    TooLarge,
    #[error(
        "no API server of this etcd reads the snapshot's prefix {0}. Check the endpoints. To move objects to a cluster with \
         another prefix, pipe `etcd-sync rewind show --show-values` to kubectl"
    )]
    UnusedPrefix(String),
}

pub(super) async fn read(mut snapshot: OpenSnapshot, target: &Target, options: &RestoreArgs) -> Result<Offer> {
    if Selection::from(&options.source.selection).is_empty() {
        return refuse(SnapshotRefusal::NoSelection);
    }
    if let Some(second) = snapshot.cluster_prefixes().nth(1).filter(|_| snapshot.selection.below.is_empty()) {
        return refuse(SnapshotRefusal::SeveralClusters(escape(second)));
    }
    snapshot.identify(target).await?;
    let selected = snapshot.selected()?;
    if selected.is_empty() {
        return refuse(SnapshotRefusal::NoMatch);
    }
    for prefix in snapshot.cluster_prefixes().filter(|prefix| has_keys_below(&selected, prefix)) {
        let (system, _) =
            target.pair.primary.get(&kube_system_key(prefix)).await.context("the primary cannot be read")?;
        if system.is_none() {
            return refuse(SnapshotRefusal::UnusedPrefix(escape(prefix)));
        }
    }
    let related = deleted_relatives(&snapshot, target, &selected).await?;
    if selected.values().chain(related.values()).map(|location| location.bytes).sum::<usize>() > REPLAY_BYTES_MAX {
        return refuse(SnapshotRefusal::TooLarge);
    }
    let is_of_running_cluster = snapshot.facts.other_cluster == Some(true) && !options.other_cluster_gone;
    let mut candidates = Vec::new();
    let mut has_restorable_key = false;
    for location in selected.values().chain(related.values()) {
        let kv = snapshot.file.read(*location)?;
        has_restorable_key |= kv.lease == 0 && selected.contains_key(&kv.key) && snapshot.scope.in_scope(&kv.key);
        let origin = Origin::Snapshot { has_lease: kv.lease != 0, is_of_running_cluster };
        candidates.push(Candidate { key: kv.key, earlier: Some(kv.value), origin, ..Candidate::default() });
    }
    Ok(Offer {
        description: format!("from a snapshot at {}", snapshot.facts.description()),
        candidates,
        notes: snapshot.facts.notes(),
        is_incomplete: !has_restorable_key,
        snapshot: Some(snapshot.facts),
        ..Offer::default()
    })
}

/// The deleted objects that the selected ones may need or bring along. The plan decides which of them return.
async fn deleted_relatives(snapshot: &OpenSnapshot, target: &Target, selected: &Index) -> Result<Index> {
    let scope = &*snapshot.scope;
    let namespaces: HashSet<Option<&[u8]>> =
        selected.keys().filter_map(|key| Some(namespace_of(scope.split(key)?.1))).collect();
    if namespaces.is_empty() {
        return Ok(Index::new());
    }
    // A cluster-scoped owner, a CRD or a Helm release can have objects in any namespace.
    let reaches_everywhere = namespaces.contains(&None) || selected.keys().any(|key| is_release_record(scope, key));
    let may_be_related =
        |relative: &[u8]| reaches_everywhere || namespace_of(relative).is_none_or(|it| namespaces.contains(&Some(it)));
    let has_one_cluster = snapshot.cluster_prefixes().count() <= 1;
    let prefixes: Vec<&str> =
        scope.kubernetes_prefixes().filter(|prefix| has_one_cluster || has_keys_below(selected, prefix)).collect();
    let index = snapshot.file.index(|key| {
        // An excluded namespace is offered too, so that the plan names the objects that it omits there.
        let is_offered =
            || matches!(scope.decide(key), Decision::InScope | Decision::Out(Reason::ExcludedNamespace(_)));
        scope.split(key).is_some_and(|(prefix, relative)| prefixes.contains(&prefix) && may_be_related(relative))
            && !selected.contains_key(key)
            && is_offered()
    })?;
    let exists =
        target.pair.primary.exist(index.keys().cloned().collect()).await.context("the primary cannot be read")?;
    Ok(index.into_iter().zip(exists).filter(|(_, exists)| !exists).map(|(entry, _)| entry).collect())
}

fn has_keys_below(index: &Index, prefix: &str) -> bool {
    index.keys().any(|key| key.starts_with(prefix.as_bytes()))
}
