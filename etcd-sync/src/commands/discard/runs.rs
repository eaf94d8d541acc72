//! The other runs that a discard depends on: unfinished runs, and the discards of other links.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::{Command, Step};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::others;
use serde::Deserialize;

use super::plan::SavedLink;
use crate::switch::journal::Journal;
use crate::switch::lock::RunLock;
use crate::switch::rejoin::Rejoin;

/// The discarded cluster's other links.
#[derive(Default)]
pub struct OtherLinks {
    /// The links whose values are saved, and whose discard continues after the role change.
    pub saved: Vec<SavedLink>,
    /// The links whose values are not saved yet.
    pub unsaved: Vec<String>,
}

/// Finds the unfinished runs that a discard replaces: the run that promoted the discarded cluster, and a rejoin of the
/// kept cluster.
pub async fn unfinished(Pair { primary, standby, keys }: &Pair) -> Result<Vec<(String, Command)>> {
    let (discarded, kept) = tokio::try_join!(Journal::open(standby, keys, None), Journal::open(primary, keys, None))?;
    let discarded = discarded.filter(|journal| journal.run().command != Command::Discard);
    let kept = kept.filter(|journal| journal.run().command == Command::Rejoin);
    Ok(discarded.iter().chain(&kept).map(|journal| (journal.run().id.clone(), journal.run().command)).collect())
}

/// Abandons the `runs` from [`unfinished`], so that they can no longer change a role.
pub async fn abandon(shared: &Rejoin<'_>, runs: &[(String, Command)]) -> Result<()> {
    let Rejoin { pair: Pair { primary, standby, keys }, options, .. } = shared;
    let is_listed = |journal: &Journal| runs.iter().any(|(run, _)| *run == journal.run().id);
    for etcd in [standby, primary] {
        let open = async || Journal::open(etcd, keys, options.journal_folder.as_deref()).await;
        if open().await?.as_ref().is_some_and(is_listed) {
            let run_lock = RunLock::acquire(etcd, keys, &options.by).await?;
            let abandon = async {
                let Some(mut journal) = open().await? else { return Ok(()) };
                ensure!(is_listed(&journal), "another run has started. See `etcd-sync journal`");
                journal.abandon().await
            };
            let abandoned = run_lock.while_locked(abandon).await;
            run_lock.release().await;
            abandoned?;
        }
    }
    Ok(())
}

/// Finds the other links whose values were saved for the promotion at revision `promoted_at`.
pub async fn other_links(Pair { standby, keys, .. }: &Pair, promoted_at: StandbyRevision) -> Result<OtherLinks> {
    let mut found = OtherLinks::default();
    let links = others(standby, keys).await.context("the pairs of this cluster cannot be read")?;
    for link in links.into_iter().filter(|link| link.checkpoint.exists()) {
        let open = Journal::open(standby, &StateKeys::new(&link.name), None).await?;
        let run = open.as_ref().map(Journal::run).filter(|run| run.command == Command::Discard);
        let saved = run.and_then(|run| SavedLink::deserialize(run.note(Step::TakeRole)?).ok());
        match saved.filter(|saved| saved.promoted_at == promoted_at) {
            Some(saved) => found.saved.push(saved),
            None => found.unsaved.push(link.name),
        }
    }
    Ok(found)
}
