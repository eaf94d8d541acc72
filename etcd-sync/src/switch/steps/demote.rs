//! Sets and clears the primary's demotion mark, and the guards that go with it.

use std::time::Duration;

use anyhow::{Context, Result};
use common_etcd::{Error, Etcd, WriteError};
use common_runtime::retry::{self, Retryable};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_model::journal::{Action, Details, SkipReason, StepOutcome};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::migrate::RoleError;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role_change::{commit, migrated};
use etcd_sync_pair::record::snapshot::read_snapshot;
use tokio::sync::Notify;
use tracing::warn;

use crate::switch::flags::WriterFlags;
use crate::switch::journal::Journal;
use crate::switch::role::DemotedPrimary;

const TRIES: usize = 5;

const READ_RETRIES: usize = 2;
const READ_PAUSE: Duration = Duration::from_millis(200);

/// Plans the step. Without `flags`, the plan shows the defaults.
pub fn plan(context: &super::Context<'_>, flags: Option<&WriterFlags>) -> Result<Action, SkipReason> {
    if flags.is_none_or(|flags| flags.mark_primary_demoted) {
        Ok(Action::Demote { endpoints: context.config.primary.endpoints().to_vec() })
    } else {
        Err(SkipReason::DemotionDisabled)
    }
}

/// Executes the step, unless it is turned off.
pub async fn demote(context: &super::Context<'_>, flags: &WriterFlags, journal: &Journal) -> Result<StepOutcome> {
    if !flags.mark_primary_demoted {
        return Ok(SkipReason::DemotionDisabled.into());
    }
    let outcome = mark_primary_demoted(&context.pair, journal).await?;
    if outcome.details == Details::Demoted
        && let Err(error) = Box::pin(context.demoted_primary().record_successor()).await
    {
        warn!(
            error = format!("{error:#}"),
            "the old primary has no record of the new one's members, so `undo --reclaim` can probe only the configured \
             addresses"
        );
    }
    Ok(outcome)
}

/// Marks the primary as demoted by this run. Never replaces another run's mark.
async fn mark_primary_demoted(pair: &Pair, journal: &Journal) -> Result<StepOutcome> {
    let token = journal.run().id.clone();
    let primary = &pair.primary;
    let keys = &pair.keys;
    let mut found = read(pair).await?;
    let mut tries = 0;
    loop {
        match found.role() {
            Role::Demoted { token: other } if other == token => {
                return Ok(StepOutcome::done(Details::Demoted, "the primary is marked as demoted"));
            }
            Role::Demoted { token: other } => {
                let message = format!(
                    "run {other} marked the primary as demoted. Finish that run. If it was abandoned, `etcd-sync \
                     journal --abandon` clears its mark"
                );
                return Ok(StepOutcome::failed(Details::OtherRun { run: other }, message));
            }
            Role::Standby => {
                let message =
                    "the primary is itself a standby of this pair. Check --primary-endpoints and --standby-endpoints";
                return Ok(StepOutcome::failed(Details::UnexpectedRole, message));
            }
            Role::Other(other) => {
                let message = format!("the primary has the unknown role \"{other}\"");
                return Ok(StepOutcome::failed(Details::UnexpectedRole, message));
            }
            Role::None | Role::Primary if tries == TRIES => {
                let message = "another client keeps changing the primary's role";
                return Ok(StepOutcome::failed(Details::RetriesExhausted, message));
            }
            Role::None | Role::Primary => {}
        }
        tries += 1;
        // Check separately that the run is still open. The mark's transaction cannot do that, because it runs on the
        // primary and the journal is in the standby.
        let open = pair.standby.get(&pair.keys.open_run).await.context("the journal cannot be read")?.0;
        if open.is_none_or(|open| open.value != token) {
            return Ok(StepOutcome::failed(Details::Abandoned, "this run was abandoned"));
        }
        let written = match migrated(primary, keys, &found).await {
            Ok(Some(decided)) => write(primary, &decided, &RoleChange::demote(keys, &token)).await?,
            Ok(None) => WriteResult::Sent,
            Err(RoleError::Etcd(Error::NoSpace { .. })) => WriteResult::Full,
            Err(error) => {
                return Err(error).context(
                    "the primary's role must be migrated first, which needs a user that may write /etcd-sync/",
                );
            }
        };
        match written {
            WriteResult::Sent => {}
            WriteResult::Forbidden => {
                let message = format!(
                    "the primary's user may not write the role key. Grant it readwrite {} (docs/security.md), or \
                     pass --mark-primary-demoted=false",
                    printable(&keys.role)
                );
                return Ok(StepOutcome::failed(Details::PermissionDenied, message));
            }
            // A primary that is out of space must not block the switchover. etcd still applies the first write that
            // exceeds its quota, so read the role to see whether the mark was written.
            WriteResult::Full if read(pair).await?.role_entry == found.role_entry => {
                let message =
                    "the primary is not marked: its etcd is out of space (alarm NOSPACE) and accepts no writes";
                return Ok(StepOutcome::warned(Details::NoSpace, message));
            }
            WriteResult::Full => {}
        }
        found = read(pair).await?;
    }
}

/// Guards the old primary, if `run` has demoted it and promoted the standby. Before that, the old primary may have to
/// serve again, so none of its pods may end. A failure only warns, because the rejoin sets the guards too.
///
/// The pods end once the new primary's may start, or the attempt has `ended`, so that users do not wait for that traffic.
pub async fn guard_demoted(context: &super::Context<'_>, run: &str, ended: &Notify) {
    let demoted = context.demoted_primary();
    let pods_may_start = async {
        context.activated.notified().await;
        demoted.await_successors_pods().await;
    };
    let released = async {
        tokio::select! {
            () = Box::pin(pods_may_start) => {}
            () = ended.notified() => {}
        }
    };
    let guard = async {
        let record = context.record().await?;
        let is_from_run = record.promotion.get()?.is_some_and(|promotion| promotion.run == run);
        if record.role() != Role::Primary || !is_from_run {
            return Ok(());
        }
        let found = read(&context.pair).await?;
        match found.role() {
            Role::Demoted { token } if token == run => {
                demoted.guard(&found, run, context.pod_census.get(), released).await
            }
            _ => Ok(()),
        }
    };
    if let Err(error) = Box::pin(guard).await {
        warn!(
            error = format!("{error:#}"),
            "programs on the old primary can act if its API servers start. Keep them stopped until `etcd-sync rejoin`"
        );
    }
}

/// Lifts the guards and clears the demotion mark of the run `token`. Returns the resulting role.
pub async fn clear_demoted(demoted: DemotedPrimary<'_>, token: &str) -> Result<Role> {
    let (role, was_blocked) = clear_without_waking(demoted, token).await?;
    if was_blocked {
        demoted.wake_workloads().await;
    }
    Ok(role)
}

/// Like [`clear_demoted`], but leaves the waking to the caller. Also returns whether pods were blocked.
pub async fn clear_without_waking(demoted: DemotedPrimary<'_>, token: &str) -> Result<(Role, bool)> {
    let pair = demoted.pair;
    let mut was_blocked = false;
    let primary = &pair.primary;
    let keys = &pair.keys;
    for _ in 0..TRIES {
        let found = read(pair).await?;
        match found.role() {
            Role::Demoted { token: other } if other == token => {
                let Some(found) = migrated(primary, keys, &found).await? else { continue };
                was_blocked |= Box::pin(demoted.lift_guards(&found)).await?;
                match write(primary, &found, &RoleChange::clear_demotion(keys, &found)).await? {
                    WriteResult::Sent => {}
                    WriteResult::Forbidden => anyhow::bail!(
                        "the primary's user may not write the role key. Grant it readwrite {} (docs/security.md)",
                        printable(&keys.role)
                    ),
                    WriteResult::Full => {
                        anyhow::bail!("the primary's etcd is out of space (alarm NOSPACE). Free space there first")
                    }
                }
            }
            role => return Ok((role, was_blocked)),
        }
    }
    anyhow::bail!("another client keeps changing the primary's role")
}

/// The run that marked the primary as demoted.
pub async fn demoted_by(pair: &Pair) -> Result<Option<String>> {
    match read(pair).await?.role() {
        Role::Demoted { token } => Ok(Some(token)),
        _ => Ok(None),
    }
}

/// Reads the primary's role. Retries a brief failure, because this read also confirms a write that was just made.
async fn read(pair: &Pair) -> Result<ClusterSnapshot> {
    let stored = (|| read_snapshot(&pair.primary, &pair.keys))
        .retry(retry::constant(READ_PAUSE).with_max_times(READ_RETRIES))
        .when(|error| matches!(error, Error::Broken { .. } | Error::LostQuorum { .. }))
        .await;
    stored.context("the primary's role cannot be read")
}

enum WriteResult {
    /// The write may have been applied. The caller reads the key to find out.
    Sent,
    /// The user lacks the permission.
    Forbidden,
    /// etcd is out of space, but may have applied the write.
    Full,
}

async fn write(etcd: &Etcd, decided: &ClusterSnapshot, change: &RoleChange) -> Result<WriteResult> {
    match commit(etcd, decided, change).await {
        Err(WriteError::Unknown(Error::NoSpace { .. })) => Ok(WriteResult::Full),
        Ok(_) | Err(WriteError::Unknown(_)) => Ok(WriteResult::Sent),
        Err(WriteError::NotApplied(Error::PermissionDenied { .. })) => Ok(WriteResult::Forbidden),
        Err(WriteError::NotApplied(error)) if error.is_transient() => Ok(WriteResult::Sent),
        Err(WriteError::NotApplied(error)) => Err(error).context("the primary's role cannot be written"),
    }
}
