//! `etcd-sync restore`: restores keys that were saved in a file or in etcd.

pub mod flags;
mod report;
mod restorer;
mod reverted;
mod saved_values;
mod source;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::fence::ensure_standby;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_pair::link::compare::CheckError;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::role::{keys_for_writes, role};
use etcd_sync_pair::link::snapshot::{applied_scope, read_snapshot};
use etcd_sync_planner::restore::{Item, RestoreRefusal, State};
use etcd_sync_planner::write_back::plan::NO_ADMISSION;
use etcd_sync_state::saved::FileHeader;

use self::flags::{RestoreConfig, RestoreSource};
use self::report::{DiscardReport, RestoreReport};
use self::restorer::Restorer;
use self::saved_values::SavedValues;
use self::source::Source;
use crate::executor::primary::PrimaryLookup;
use crate::output::{Ending, OnRefusal, Outcome, refuse, show};

const NOT_RESTORED: &str = "nothing was restored";
const UNFINISHED: &str = "the restore did not finish; run the command again to restore the remaining keys";

/// Restores the saved keys. Exits with code 1 if refused, or if a key was not restored.
pub async fn run(config: Config, options: RestoreConfig) -> Result<Ending> {
    let mut pair = Pair::new(&config)?;
    let encryption = config.encryption()?;
    let unreadable = "this cluster's role cannot be read";
    pair.keys = keys_for_writes(&pair.standby, &pair.keys).await.context(unreadable)?;
    let role = role(&pair.standby).await.context(unreadable)?;
    let scope = applied_scope(&pair.standby, &pair.keys, &config.scope).await;
    let scope = scope.context("this cluster's record cannot be read")?;
    let source = Source::read(&pair, &role, &scope, &encryption, &options.source).await?;
    if options.source == (RestoreSource::Saved { discard: true }) {
        return discard(&source.place, &source.values, &source.items, &options).await;
    }
    let restorer = Restorer {
        pair: &pair,
        is_primary: source.is_for_primary,
        primary: &find_primary(&pair, &config, &source, &options).await?,
        scope: &config.scope,
        encryption: &encryption,
        values: &source.values,
        items: &source.items,
        superseded: &source.superseded,
        markers: &source.markers,
        allow_unproved_encryption: options.allow_unproved_encryption,
        states: Default::default(),
        has_conflict: Default::default(),
    };

    restorer.plan().await?;
    let checked = Box::pin(restorer.check()).await;
    let mut report = show_plan(&restorer, &source, options.limit);

    let result = async {
        checked.on_refusal(NOT_RESTORED)?;
        if !confirm(&restorer, &source, &options).await.on_refusal(NOT_RESTORED)? {
            return Ok(Outcome::success_if(report.plan.is_good()));
        }
        execute(&restorer, &source, config.log.detail, &mut report).await
    }
    .await;
    Ok(Ending::new(report, result))
}

/// Finds the primary of a standby, whose keys are not restored.
async fn find_primary<'a>(
    pair: &'a Pair,
    config: &'a Config,
    source: &Source,
    options: &RestoreConfig,
) -> Result<PrimaryLookup<'a>> {
    if source.is_for_primary {
        return Ok(PrimaryLookup::none(&pair.primary, &config.scope));
    }
    let checkpoint = check_standby(pair, config, source.head.as_ref(), options.accept_other_cluster).await?;
    // A dry run must be able to list reverted edits while the primary is down.
    let may_be_silent = options.without_primary || options.confirm.dry_run && !source.markers.is_empty();
    let found = PrimaryLookup::find(&pair.primary, &config.scope, checkpoint.primary, may_be_silent).await;
    found.or_else(refuse).on_refusal(NOT_RESTORED)
}

fn show_plan(restorer: &Restorer<'_>, source: &Source, limit: usize) -> RestoreReport {
    let plan = restorer.report();
    if source.is_for_primary && source.items.iter().any(|item| restorer.scope.split(&item.key).is_some()) {
        show(&common_text::wrap(NO_ADMISSION, "NOTE: ", "      "));
    }
    show(&source.title());
    show(&plan.text(limit));
    RestoreReport { file: source.head.clone(), origins: source.values.origins(), plan, result: None, cleared: 0, limit }
}

/// Returns whether there is something to write. An operator's "no" is a refusal.
async fn confirm(restorer: &Restorer<'_>, source: &Source, options: &RestoreConfig) -> Result<bool> {
    let count = restorer.with_state(|state| matches!(state, State::Absent | State::Reverted)).len() as u64;
    let postponed = restorer.with_state(|state| matches!(state, State::AwaitsPromotion | State::Skipped(_)));
    if count == 0 && postponed.is_empty() && source.head.is_none() && !source.items.is_empty() {
        show("Nothing to restore. To delete the saved values, run `etcd-sync restore --saved --discard`.\n");
    }
    if options.confirm.dry_run || count == 0 {
        return Ok(false);
    }
    options.confirm.ask_count(count, "restore them")?.or_refuse()?;
    // The cluster may have changed while the prompt waited.
    Box::pin(restorer.check()).await?;
    Ok(true)
}

async fn execute(
    restorer: &Restorer<'_>,
    source: &Source,
    logs_keys: bool,
    report: &mut RestoreReport,
) -> Result<Outcome> {
    let written = Box::pin(restorer.restore(&source.order)).await;
    let is_good = report.result.insert(restorer.report()).is_good();
    if logs_keys {
        for (item, state) in source.items.iter().zip(restorer.states.borrow().iter()) {
            tracing::info!(key = %printable(&item.key), ?state, "restored");
        }
    }
    written.context(UNFINISHED)?;
    // Keep the saved values of keys that were not restored.
    let restored = restorer.with_state(|state| matches!(state, State::Restored | State::Same));
    report.cleared = source.values.clear(&source.place, restored.into_iter()).await.context(UNFINISHED)?;
    Ok(Outcome::success_if(is_good))
}

/// Deletes everything that is saved on the standby.
async fn discard(pair: &Pair, values: &SavedValues, items: &[Item], options: &RestoreConfig) -> Result<Ending> {
    let mut report = DiscardReport { saved: items.iter().map(|item| printable(&item.key)).collect(), discarded: None };
    show(&report.plan_text(options.limit));
    if options.confirm.dry_run || items.is_empty() {
        return Ok(Ending::new(report, Ok(Outcome::Success)));
    }
    let confirmed = options.confirm.ask_count(items.len() as u64, "delete the saved values permanently")?.or_refuse();
    if let Err(refusal) = confirmed.on_refusal("nothing was deleted") {
        return Ok(Ending::new(report, Err(refusal)));
    }
    let discarded = values.clear(pair, 0..items.len()).await?;
    report.discarded = Some(discarded);
    Ok(Ending::new(report, Ok(Outcome::success_if(discarded == items.len() as u64))))
}

/// Checks that the keys may be restored into this standby, and returns its checkpoint.
async fn check_standby(
    pair: &Pair,
    config: &Config,
    head: Option<&FileHeader>,
    accept_other_cluster: bool,
) -> Result<Checkpoint> {
    let record = read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    ensure_standby(record.role_value()).or_else(refuse)?;
    let found = pair.standby.identity().await?.cluster_id;
    if let Some(head) = head.filter(|head| head.cluster != found && !accept_other_cluster) {
        return refuse(RestoreRefusal::OtherCluster { saved: head.cluster, found });
    }
    let Some(checkpoint) = record.checkpoint.get()? else {
        return refuse(RestoreRefusal::NeverSynchronized { link: config.link.clone() });
    };
    match checkpoint.phase {
        phase @ (Phase::FirstSync | Phase::Resync) => refuse(RestoreRefusal::Copying { phase }),
        Phase::Streaming if !config.scope.matches(&checkpoint.scope) => refuse(CheckError::OtherScope),
        Phase::Streaming => Ok(checkpoint),
    }
}
