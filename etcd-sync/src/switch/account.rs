//! Gathers the data for the loss report. An unreadable source marks the report as incomplete, and never stops a switch.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, from_printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_model::findings::comparison::Compared;
use etcd_sync_model::journal::account::{Account, Cause, Ledgers, LinkState};
use etcd_sync_model::verdict::CheckRecord;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::damage::Scanner;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::links;
use etcd_sync_pair::saved::reverted::saved_entries;
use futures_util::TryStreamExt;
use tokio::time::timeout;
use tracing::warn;

use crate::checks::Readiness;
use crate::checks::liveness::PRIMARY_TIMEOUT;
use crate::checks::liveness::position::record;

/// The ledger entries that one request reads.
const PAGE: i64 = 5_000;

/// The time limit for reading the record and its ledgers.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Reads the state of the link. If that fails, notes it in `account` and returns an empty state.
pub async fn link_state(pair: &Pair, link: &str, account: &mut Account) -> LinkState {
    let read = async {
        let links = async { Ok(links(&pair.standby).await?) };
        let (record, ledgers, links) = tokio::try_join!(record(pair), read_ledgers(pair), links)?;
        let other_links = links.into_iter().map(|other| other.name).filter(|name| name != link).collect();
        let checkpoint = record.checkpoint.get()?;
        let mut state = LinkState {
            is_paused: record.condition.is_some() || record.approval_request.exists(),
            approval_request: record.approval_request.known(),
            last_check: record.current_verdict(),
            unexamined: 0,
            sighting: record.current_sighting().and_then(|sighting| sighting.contact()),
            paused_kinds: record.paused_kinds,
            default_objects: record.default_objects,
            stored_elsewhere: record.stored_elsewhere,
            other_links,
            ledgers,
        };
        if let Some((check, checkpoint)) = state.last_check.as_ref().zip(checkpoint) {
            let present = present_keys(pair, check).await?;
            state.remove_resolved(&checkpoint, &present);
        }
        Ok(state)
    };
    or_incomplete(Box::pin(read), account).await
}

/// Reads the ledgers. If that fails, notes it in `account` and returns empty ones.
pub async fn ledgers(pair: &Pair, account: &mut Account) -> Ledgers {
    or_incomplete(Box::pin(read_ledgers(pair)), account).await
}

/// Updates the ledgers with the repairs that a scan of the standby's history found.
pub fn add_repairs(ledgers: &mut Ledgers, scanner: &Scanner<'_>) {
    ledgers.damaged.retain(|key, _| !scanner.is_repaired(key));
    ledgers.unverified.extend(scanner.unverified().cloned());
}

/// Adds the standby's record and the preflight's findings.
pub fn add_preflight(account: &mut Account, state: &LinkState, preflight: &Readiness) {
    let facts = &preflight.facts;
    match &facts.filtered {
        Ok(filtered) => account.add_filtered(filtered, |part| part.has_open_warning(&preflight.findings)),
        // Only a failover has a `position`. It cannot count filtered keys, so it reports only synchronized ones.
        Err(_) if account.position.is_some() => {}
        Err(_) => account.add(Cause::FilteredNotCounted),
    }
    account.add_link_state(state);
    match (&preflight.report, &facts.compared) {
        (Some(report), Compared::Now(_)) => {
            account.add_report(report, &state.ledgers);
            account.add_primary_revision(report.at.primary_head, facts.now_ms);
        }
        (_, compared) => account.add_last_comparison(compared.newest(), state),
    }
    if let (Ok(primary), Some(checkpoint)) = (&facts.primary, facts.checkpoint())
        && primary.cluster == checkpoint.primary
    {
        account.add_primary_revision(primary.revision, facts.now_ms);
    }
}

/// Updates a switchover's loss report with its final comparison.
pub async fn add_final_comparison(account: &mut Account, pair: &Pair, link: &str, report: &CheckReport) {
    // Keep only the entries that just the preflight can supply. Read the rest again, now that the writers have stopped.
    let is_from_preflight = |cause: &Cause| {
        matches!(
            cause,
            Cause::Filtered { .. }
                | Cause::Described { .. }
                | Cause::SiblingLink { .. }
                | Cause::OutsideNotCounted
                | Cause::FilteredNotCounted
        )
    };
    account.entries.retain(|entry| is_from_preflight(&entry.cause));
    let state = link_state(pair, link, account).await;
    account.add_link_state(&state);
    account.add_report(report, &state.ledgers);
}

/// Adds the current revision of a primary that still answers. `cluster` is the ID in the checkpoint.
pub async fn add_live_revision(account: &mut Account, pair: &Pair, cluster: ClusterId) {
    if let Ok(Ok(identity)) = timeout(PRIMARY_TIMEOUT, pair.primary.identity()).await
        && identity.cluster_id == cluster
    {
        account.add_primary_revision(PrimaryRevision(identity.revision), now_ms());
    }
}

/// Reads the modification revision of each surplus or mismatched key of `check` that is on the standby, live or waiting.
async fn present_keys(Pair { standby, keys, .. }: &Pair, check: &CheckRecord) -> Result<HashMap<String, Revision>> {
    let mut names = Vec::new();
    let mut requests = Vec::new();
    for listed in check.surplus.first.iter().chain(&check.mismatched.first) {
        let key = from_printable(&listed.key).context("the monitor's last result has an invalid key")?;
        for entry in [keys.waiting_entry(&key), key] {
            names.push(listed.key.clone());
            requests.push(ReadRange::single(entry, true, 0));
        }
    }
    let pages: Vec<_> = standby.read_many(requests).try_collect().await?;
    let mut present = HashMap::new();
    for (name, page) in names.into_iter().zip(pages) {
        if let Some(kv) = page.kvs.first() {
            // If a key is both live and waiting, it counts as changed only if both have changed.
            let revision = present.entry(name).or_insert(kv.mod_revision);
            *revision = kv.mod_revision.min(*revision);
        }
    }
    Ok(present)
}

async fn read_ledgers(Pair { standby, keys, .. }: &Pair) -> Result<Ledgers> {
    let mut ledgers = Ledgers::default();
    let ranges = [&keys.local_prefix, &keys.edited_prefix].map(|prefix| KeyRange::prefix(prefix));
    Scan::values(standby, ranges, PAGE).for_each(|entry| ledgers.add(keys, &entry)).await?;
    for (key, entry) in saved_entries(standby, keys).await? {
        ledgers.reverted.extend(entry.marker.map(|_| key.clone()));
        ledgers.saved.extend((!entry.is_from_installation).then_some(key));
    }
    Ok(ledgers)
}

async fn or_incomplete<T: Default>(read: impl Future<Output = Result<T>>, account: &mut Account) -> T {
    timeout(READ_TIMEOUT, read).await.context("the standby does not answer").flatten().unwrap_or_else(|error| {
        warn!(error = format!("{error:#}"), "cannot read the standby's ledgers, so the stated loss may be incomplete");
        account.add(Cause::RecordUnreadable);
        T::default()
    })
}
