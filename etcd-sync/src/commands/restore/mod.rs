//! `etcd-sync restore`: restores keys that were saved in a file or in etcd.

mod discard;
pub mod flags;
mod plan;
mod report;
mod restorer;
mod saved_values;
mod source;

use std::sync::Arc;

use anyhow::{Context, Error, Result};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::fence::ensure_standby;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_model::saved::FileHeader;
use etcd_sync_pair::cluster::space::{SpaceBudget, SpaceEstimate};
use etcd_sync_pair::compare::exact::CheckError;
use etcd_sync_pair::migrate::move_roles;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::role::role;
use etcd_sync_pair::record::snapshot::{applied_scope, read_snapshot};

use self::discard::DiscardSaved;
use self::flags::RestoreArgs;
use self::plan::{RestoreRefusal, State};
use self::report::RestoreReport;
use self::restorer::Restorer;
use self::source::Source;
use super::change::{self, Change};
use crate::output::text::{labelled, paragraph};
use crate::output::{CommandOutcome, Ending, OnRefusal, Question, refuse, show};
use crate::write_back::plan::NO_ADMISSION;
use crate::write_back::primary::PrimaryLookup;

/// The number of saved values that `--discard` lists without `--limit`.
const KEYS_SHOWN: usize = 100;

const NOT_RESTORED: &str = "nothing was restored";
const UNFINISHED: &str = "the restore did not finish; run the command again to restore the remaining keys";

/// Restores the saved keys. Exits with code 1 if refused, or if a key was not restored.
pub async fn run(config: Config, options: RestoreArgs) -> Result<Ending> {
    let pair = Pair::new(&config)?;
    let encryption = config.encryption()?;
    let role = role(&pair.standby).await.context("this cluster's role cannot be read")?;
    let scope = applied_scope(&pair.standby, &pair.keys, &config.scope).await;
    let scope = scope.context("this cluster's record cannot be read")?;
    let source = Source::read(&pair, &role, &scope, &encryption, &options.source()).await?;
    if options.discard {
        let discard = DiscardSaved { source: &source, limit: options.limit.unwrap_or(KEYS_SHOWN) };
        return Ok(change::run(&discard, options.confirm).await);
    }
    if let Some(from) = source.misplaced_lost_writes.clone() {
        let refusal = RestoreRefusal::LostWrites { from };
        if source.head.is_some() || source.items.is_empty() {
            return refuse(refusal).on_refusal(NOT_RESTORED);
        }
        show(&format!("NOTE: Some saved values are omitted: {refusal}\n"));
    }
    let restorer = Restorer {
        pair: &pair,
        source: &source,
        primary: &find_primary(&pair, &config, &source, &options).await?,
        scope: &config.scope,
        encryption: &encryption,
        allow_unproved_encryption: options.allow_unproved_encryption,
        space: SpaceBudget::new(&pair.standby),
        states: Default::default(),
        has_conflict: Default::default(),
    };
    let restore = Restore { restorer, source: &source, options: &options, config: &config };
    Ok(change::run(&restore, options.confirm).await)
}

/// Finds the primary of a standby, whose keys are not restored.
async fn find_primary<'a>(
    pair: &'a Pair,
    config: &'a Config,
    source: &Source,
    options: &RestoreArgs,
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

struct Restore<'a> {
    restorer: Restorer<'a>,
    source: &'a Source,
    options: &'a RestoreArgs,
    config: &'a Config,
}

struct Facts {
    /// The obstacle that the checks have found. It is reported after the plan.
    obstacle: Option<Error>,
    space: Option<SpaceEstimate>,
}

impl Change for Restore<'_> {
    type Facts = Facts;
    type Plan = RestoreReport;

    async fn read(&self) -> Result<Facts> {
        self.restorer.plan().await?;
        let obstacle = Box::pin(self.restorer.check()).await.err();
        Ok(Facts { obstacle, space: self.restorer.estimate_space().await? })
    }

    fn decide(&self, facts: &Facts) -> Result<RestoreReport> {
        Ok(RestoreReport {
            file: self.source.head.clone(),
            origins: self.source.values.origins(),
            plan: self.restorer.report(),
            space: facts.space,
            result: None,
            cleared: 0,
            limit: self.options.limit,
            scope: Arc::clone(&self.config.scope),
        })
    }

    fn plan_text(&self, report: &RestoreReport) -> String {
        let Restore { restorer, source, .. } = self;
        let mut text = String::new();
        if source.is_for_primary && source.items.iter().any(|item| restorer.scope.split(&item.key).is_some()) {
            text += &labelled("NOTE: ", NO_ADMISSION);
        }
        text += &(source.title() + &report.plan.text(&report.scope, report.limit));
        text.extend(report.space.map(|space| paragraph(&space.text())));
        text
    }

    async fn question(&self, facts: &mut Facts, _: &mut RestoreReport) -> Result<Option<Question>> {
        let Restore { restorer, source, .. } = self;
        if let Some(obstacle) = facts.obstacle.take() {
            return Err(obstacle);
        }
        facts.space.iter().try_for_each(SpaceEstimate::check).or_else(refuse)?;
        let count = restorer.with_state(|state| matches!(state, State::Absent | State::Reverted)).len() as u64;
        let postponed = restorer.with_state(|state| matches!(state, State::AwaitsPromotion | State::Skipped(_)));
        if count == 0 && postponed.is_empty() && source.head.is_none() && !source.items.is_empty() {
            show("Nothing to restore. To delete the saved values, run `etcd-sync restore --saved --discard`.\n");
        }
        let loss = match restorer.with_state(|state| state == State::Reverted).len() {
            0 => "Nothing is deleted or overwritten.".to_owned(),
            keys => format!("The saved edits replace {}.", common_text::count(keys as u64, "value")),
        };
        Ok((count > 0).then(|| Question::for_keys(count, "restore them").changing(&self.config.standby.label(), &loss)))
    }

    async fn execute(&self, _: Facts, report: &mut RestoreReport) -> Result<CommandOutcome> {
        let Restore { restorer, source, .. } = self;
        // The cluster may have changed while the prompt waited.
        Box::pin(restorer.check()).await?;
        restorer.estimate_space().await?.iter().try_for_each(SpaceEstimate::check).or_else(refuse)?;
        move_roles(&restorer.pair.standby).await?;
        let written = Box::pin(restorer.restore(&source.order)).await;
        let is_good = report.result.insert(restorer.report()).is_good();
        if self.config.log.detail {
            for (item, state) in source.items.iter().zip(restorer.states.borrow().iter()) {
                tracing::info!(key = %printable(&item.key), ?state, "restored");
            }
        }
        written.on_refusal("some keys may have been restored").context(UNFINISHED)?;
        // Keep the saved values of keys that were not restored.
        let restored = restorer.with_state(|state| matches!(state, State::Restored | State::Same));
        report.cleared = source.values.clear(&source.place, restored.into_iter()).await.context(UNFINISHED)?;
        Ok(CommandOutcome::success_if(is_good))
    }

    fn outcome_of_plan(&self, report: &RestoreReport) -> Result<CommandOutcome> {
        Ok(CommandOutcome::success_if(report.plan.is_good()))
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some(NOT_RESTORED)
    }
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
