//! Saved values as a source of `rewind restore`: a file, or those in etcd.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::saved::{Origin, Reason};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::saved::{SavedValue, all_saved};

use super::plan::saved::SavedChoice;
use super::source::Offer;
use super::target::{Peer, Target};
use crate::output::refuse;
use crate::saved::entries::{delete_entries, delete_saved_txn, precedence};
use crate::saved::file::SavedFile;
use crate::saved::precedence::Precedence;
use crate::write_back::Selection;
use crate::write_back::plan::{State, WriteBackPlan};

/// Reads a file that is no snapshot. With a `target`, it warns if the file is from another pair.
pub(super) async fn read_file(path: &Path, target: Option<&Target>, selection: &Selection) -> Result<Offer> {
    let mut all = SavedChoice::default();
    let mut below = SavedChoice::default();
    let mut line = 0;
    let (_, head) = SavedFile::open(path, async |kv, reason, _| {
        line += 1;
        let precedence = Precedence::in_file(line, reason);
        if selection.below.is_empty() || selection.below.iter().any(|prefix| kv.key.starts_with(prefix)) {
            below.add(kv.clone(), precedence.clone());
        }
        all.add(kv, precedence);
    })
    .await
    .context("--from needs saved values, or a regular file with an etcd snapshot")?;
    let mut is_from_pair = target.is_none();
    for etcd in target.into_iter().flat_map(Target::readable_clusters) {
        is_from_pair |= etcd.identity().await?.cluster_id == head.cluster;
    }
    let cluster = head.cluster;
    let at = printable(head.at.as_bytes());
    let foreign = format!("Cluster {cluster} is not known to belong to this pair. Check that this is the right file.");
    Ok(Offer {
        description: format!("of the values that were saved from cluster {cluster} at {at}"),
        // Selected objects bring along others, so the selection applies this early only if memory requires it.
        candidates: all.finish().or_else(|_| below.finish()).or_else(refuse)?,
        notes: Vec::from_iter((!is_from_pair).then_some(foreign)),
        ..Offer::default()
    })
}

pub(super) async fn read_etcd(target: &Target) -> Result<Offer> {
    let mut offer = Offer { description: "of the values that are saved in etcd".to_owned(), ..Offer::default() };
    let mut places = vec![target.pair.reversed()];
    match target.other {
        Peer::Read(_) => places.push(target.pair.clone()),
        Peer::Unreadable(_) | Peer::NotConfigured => {
            offer.notes.push("Values that are saved in the other cluster are not included.".to_owned())
        }
    }
    for place in places {
        let values = all_saved(&place.standby, &place.keys).await.context("the saved values cannot be read")?;
        offer.entries.push((place, values));
    }
    let mut choice = SavedChoice::default();
    for (store, (_, values)) in offer.entries.iter().enumerate() {
        values.iter().for_each(|saved| choice.add(saved.kv.clone(), precedence(store, saved)));
    }
    offer.candidates = choice.finish().or_else(refuse)?;
    Ok(offer)
}

/// Deletes the entries whose values were written. Older values of those keys stay, but no longer count as lost writes.
/// A later restore would otherwise undo a deliberate deletion.
pub(super) async fn delete_restored(entries: &[(Pair, Vec<SavedValue>)], plan: &WriteBackPlan) -> Result<()> {
    let written = plan.items.iter().filter(|item| matches!(item.state, State::Restored | State::Reverted));
    let written: HashMap<&Bytes, &Bytes> = written.map(|item| (&item.earlier.key, &item.earlier.value)).collect();
    for (pair, values) in entries {
        let affected = values.iter().filter(|saved| written.contains_key(&saved.kv.key));
        let (restored, older): (Vec<&SavedValue>, Vec<_>) =
            affected.partition(|saved| *written[&saved.kv.key] == saved.kv.value);
        for SavedValue { kv, entry, origin, .. } in older {
            let Some(origin) = origin.clone().filter(|origin| origin.reason.is_lost_write()) else { continue };
            let key = pair.keys.saved_run_entry(&Origin { reason: Reason::Replaced, ..origin }, &kv.key);
            let mut txn = delete_saved_txn(&pair.keys, entry, kv);
            txn.success.push(Op::Put { key, value: kv.value.clone(), lease: 0 });
            pair.standby.txn(txn).await?;
        }
        delete_entries(pair, restored.into_iter()).await?;
    }
    Ok(())
}
