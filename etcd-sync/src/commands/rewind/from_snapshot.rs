//! An etcd snapshot as a source of `rewind restore`.

use std::collections::{HashMap, HashSet};

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_text::escape;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::object_key::namespace_of;
use etcd_sync_core::scope::content::kube_system_key;
use etcd_sync_core::scope::{Decision, Reason};
use etcd_sync_model::recovery::object;
use etcd_sync_model::recovery::relations::{is_release_record, led_by, memberships};
use etcd_sync_snapshot::file::{Index, Location};
use etcd_sync_undo_log::REPLAY_BYTES_MAX;

use super::convert::Converter;
use super::flags::RestoreArgs;
use super::snapshot::OpenSnapshot;
use crate::output::refuse;
use crate::write_back::Selection;
use crate::write_back::destination::Target;
use crate::write_back::source::Offer;

#[derive(Debug, thiserror::Error)]
enum SnapshotRefusal {
    #[error(
        "a snapshot also has everything that was deleted on purpose since, so a restore needs a selection. Pass --namespace, \
         --kind, --name or --below"
    )]
    NoSelection,
    #[error("no selected key is in the snapshot. `etcd-sync rewind list --from FILE` shows its contents")]
    NoMatch,
    #[error("the selected objects and those that they may need exceed the limit of 1 GiB. Select fewer")]
    TooLarge,
    #[error(
        "no API server of this etcd reads the snapshot's prefix {0}. Check the endpoints. To move objects to a cluster with \
         another prefix, pipe `etcd-sync rewind show --export` to kubectl"
    )]
    UnusedPrefix(String),
}

pub(super) async fn read(
    snapshot: &mut OpenSnapshot,
    target: &Target,
    live: &Encryption,
    options: &RestoreArgs,
) -> Result<Offer> {
    if Selection::from(&options.source.selection).is_empty() {
        return refuse(SnapshotRefusal::NoSelection);
    }
    snapshot.ensure_one_cluster()?;
    snapshot.identify(target, live).await?;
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
    let mut converter = Converter::new(snapshot, &target.pair.primary, live, options);
    let related = deleted_relatives(snapshot, &converter, target, &selected).await?;
    if selected.values().chain(related.values()).map(|location| location.bytes).sum::<usize>() > REPLAY_BYTES_MAX {
        return refuse(SnapshotRefusal::TooLarge);
    }
    let mut candidates = Vec::new();
    // Whether any selected key can return: for each resource if the selection names kinds, or else for all together.
    let mut is_restorable: HashMap<Vec<u8>, bool> = HashMap::new();
    for location in selected.values().chain(related.values()) {
        let kv = snapshot.read(*location).await?;
        if selected.contains_key(&kv.key) {
            let names_kinds = !snapshot.selection.kinds.is_empty();
            let group = if names_kinds { object::directory(&snapshot.scope, &kv.key) } else { b"" };
            *is_restorable.entry(group.to_vec()).or_default() |=
                kv.lease == 0 && snapshot.scope.in_scope(&kv.key) && !snapshot.is_transient_key(&kv.key);
        }
        candidates.push(converter.candidate(kv).await?);
    }
    Ok(Offer {
        description: format!("from a snapshot at {}", snapshot.facts.description()),
        candidates,
        notes: snapshot.facts.notes(),
        is_incomplete: is_restorable.values().any(|is_restorable| !is_restorable),
        snapshot: Some(snapshot.facts.clone()),
        ..Offer::default()
    })
}

/// The deleted objects that the selected ones may need or bring along. The plan decides which of them return.
///
/// Each round reads the remaining values one by one, and keeps only the places of those that belong to a known group.
async fn deleted_relatives(
    snapshot: &OpenSnapshot,
    converter: &Converter<'_>,
    target: &Target,
    selected: &Index,
) -> Result<Index> {
    let scope = &*snapshot.scope;
    let decrypted = Keyring::none();
    let read = async |location: &Location| {
        let kv = snapshot.read(*location).await?;
        let kv = converter.plain(&kv).map_or(kv, |(plain, _)| plain);
        let header = object::header(scope, &decrypted, &kv.key, &kv.value);
        anyhow::Ok((kv, header))
    };
    let mut remaining = possible_relatives(snapshot, selected)?;
    let mut related = Index::new();
    let mut leaders = selected.clone();
    while !leaders.is_empty() && !remaining.is_empty() {
        let mut groups = HashSet::new();
        for location in leaders.values() {
            let (kv, header) = read(location).await?;
            groups.extend(led_by(scope, &kv.key, header.as_ref()));
        }
        let mut members = Index::new();
        for (key, location) in &remaining {
            let (kv, header) = read(location).await?;
            if memberships(scope, &decrypted, &kv, header.as_ref()).iter().any(|group| groups.contains(group)) {
                members.insert(key.clone(), *location);
            }
        }
        remaining.retain(|key, _| !members.contains_key(key));
        leaders = only_deleted(target, members).await?;
        related.extend(leaders.clone());
    }
    let needed = selected.keys().chain(related.keys()).flat_map(|key| object::containers(scope, key));
    let containers = needed.filter_map(|key| remaining.remove_entry(&key)).collect();
    related.extend(only_deleted(target, containers).await?);
    Ok(related)
}

/// The keys that can be related to the selected ones, judging by the keys alone.
fn possible_relatives(snapshot: &OpenSnapshot, selected: &Index) -> Result<Index> {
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
    Ok(snapshot.file.index(|key| {
        // An excluded namespace is offered too, so that the plan names the objects that it omits there.
        let is_offered =
            || matches!(scope.decide(key), Decision::InScope | Decision::Out(Reason::ExcludedNamespace(_)));
        scope.split(key).is_some_and(|(prefix, relative)| prefixes.contains(&prefix) && may_be_related(relative))
            && !selected.contains_key(key)
            && is_offered()
    })?)
}

async fn only_deleted(target: &Target, index: Index) -> Result<Index> {
    if index.is_empty() {
        return Ok(index);
    }
    let exists =
        target.pair.primary.exist(index.keys().cloned().collect()).await.context("the primary cannot be read")?;
    Ok(index.into_iter().zip(exists).filter(|(_, exists)| !exists).map(|(entry, _)| entry).collect())
}

fn has_keys_below(index: &Index, prefix: &str) -> bool {
    index.keys().any(|key| key.starts_with(prefix.as_bytes()))
}
