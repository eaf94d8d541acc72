//! The steps that `failover --to` adds: they stop the primary and replication, save the newer values, and rewind.

mod record;
mod write;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use common_text::count;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::role::PromotionKind;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::account::Cause;
use etcd_sync_model::journal::{
    Action, Details, Place, PlannedStep, REWIND_STEPS, RewindTarget, SkipReason, Step, StepOutcome,
};
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_model::rewind::{Change, RewindInput, RewindPlan, Stored};
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::{SpaceBudget, SpaceEstimate, growth, growth_by};
use etcd_sync_pair::dependents::Dependents;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::waiting_keys;
use etcd_sync_pair::record::waiting::activation_growth;
use etcd_sync_pair::undo_log::{ForeignWatch, LoadedLog};
use etcd_sync_pair::write_back::{ROUNDS_MAX, SETTLE_TIME};
use etcd_sync_undo_log::{EarlierValue, Recorder, Target, Version};
use futures_util::TryStreamExt;
use serde_json::json;

use self::write::StoppedStandby;
use super::{demote, promote, writers};
use crate::flags::output::FileOrStdout;
use crate::output::site::Site;
use crate::output::{refuse, show};
use crate::saved::backup::Backup;
use crate::switch::flags::WriterFlags;
use crate::switch::journal::Journal;
use crate::switch::plan::{SwitchRefusal, rewind_text};
use crate::switch::role::PromotionRequest;
use crate::switch::{Context, space};
use crate::write_back::undo_log;

pub use self::record::{Released, release_rewind};

/// The state of one attempt of a rewind.
pub struct RewindSteps<'a> {
    pub target: RewindTarget,
    /// `None` if the primary is not stopped, because it is down.
    pub writers: Option<&'a WriterFlags>,
    backup: Option<FileOrStdout>,
    in_pod: bool,
    /// The plan whose values this attempt has saved.
    saved: Option<Planned>,
}

/// A plan, with the state from which it was made.
pub struct Planned {
    pub plan: RewindPlan,
    pub earlier: BTreeMap<Bytes, EarlierValue>,
    /// The standby's revision at which the undo log ended.
    revision: StandbyRevision,
    /// The recorder at that revision, which knows the local keys.
    recorder: Recorder,
    is_complete: bool,
}

impl<'a> RewindSteps<'a> {
    pub fn new(
        target: RewindTarget,
        writers: Option<&'a WriterFlags>,
        backup: Option<FileOrStdout>,
        in_pod: bool,
    ) -> Self {
        RewindSteps { target, writers, backup, in_pod, saved: None }
    }

    pub fn stops_primary(&self) -> bool {
        self.writers.is_some()
    }

    /// Inserts the steps into the plan of a failover.
    pub fn add_to(&self, context: &Context<'_>, plan: &mut Vec<PlannedStep>) {
        let writers = self.writers.ok_or(SkipReason::PrimaryDown);
        let actions = [
            writers.clone().and_then(|flags| demote::plan(context, Some(flags))),
            writers.map(|flags| writers::plan(Some(flags))),
            Ok(Action::StopReplication),
            Ok(Action::SaveNewer),
            Ok(Action::Rewind(self.target.clone())),
        ];
        let steps = REWIND_STEPS
            .into_iter()
            .zip(actions)
            .map(|(step, action)| PlannedStep { step, action: action.unwrap_or_else(Action::from) });
        let promotion = plan.iter().position(|planned| planned.step == Step::Promote).unwrap_or(0);
        plan.splice(promotion..promotion, steps);
    }

    /// Compares the values at the target with the standby's present ones.
    pub async fn plan(&self, context: &Context<'_>, loaded: LoadedLog) -> Result<Planned> {
        let LoadedLog { log, record, recorder, is_complete, .. } = loaded;
        let revision = self.target.moment.revision;
        if revision < log.earliest.revision || revision > log.latest {
            log.resolve(Target::Revision(revision)).or_else(refuse)?;
        }
        let earlier = log.replay(revision).or_else(refuse)?;
        let mut plan = self.compare(context, &earlier, |key| recorder.is_local(key)).await?;
        if let Some(key) = &plan.undecryptable {
            return refuse(SwitchRefusal::UndecryptableKept { key: printable(key) });
        }
        let Context { pair, scope, encryption, .. } = context;
        let removed = plan.removed_objects(scope, &encryption.keyring);
        let has_copy = |key: &[u8]| scope.in_scope(key) && !recorder.is_local(key);
        plan.dependents = Dependents { pair, scope, encryption }.without_known_copy(removed, has_copy).await?;
        Ok(Planned { plan, earlier, revision: record.revision, recorder, is_complete })
    }

    async fn compare(
        &self,
        Context { pair, scope, encryption, .. }: &Context<'_>,
        earlier: &BTreeMap<Bytes, EarlierValue>,
        is_local: impl Fn(&[u8]) -> bool,
    ) -> Result<RewindPlan> {
        let unreadable = "the standby's values cannot be read";
        let waiting_keys = waiting_keys(&pair.standby, &pair.keys).await.context(unreadable)?;
        let entries = earlier.keys().filter(|key| waiting_keys.contains(*key)).map(|key| pair.keys.waiting_entry(key));
        let mut live = pair.standby.get_many(earlier.keys().cloned(), 0);
        let mut waiting = pair.standby.get_many(entries, 0);
        let mut keys = Vec::with_capacity(earlier.len());
        for (key, value) in earlier {
            let live = live.try_next().await.context(unreadable)?.flatten();
            let entry = if waiting_keys.contains(key) { waiting.try_next().await.context(unreadable)? } else { None };
            let waiting = entry.flatten().map(|kv| KeyValue { key: key.clone(), ..kv });
            let stored = Stored { live, waiting, is_local: is_local(key) };
            let wanted = value.version.as_ref().map(|version| key_value(key, &version.value));
            encryption
                .unwrap_keys(&Vec::from_iter(stored.live.iter().chain(&stored.waiting).cloned().chain(wanted)))
                .await;
            keys.push((key.clone(), value.clone(), stored));
        }
        let keyring = &encryption.keyring;
        let destroyed_max = self.target.destroyed_max;
        Ok(RewindPlan::new(RewindInput { scope, keyring, keys, destroyed_max }))
    }

    /// Estimates the space that the rewind needs. Refuses if the newer values could not be saved.
    pub async fn room(
        &self,
        context: &Context<'_>,
        plan: &RewindPlan,
        removed: &[&KeyValue],
    ) -> Result<Option<SpaceEstimate>> {
        let size = |change: &Change| change.key.len() + change.wanted.as_ref().map_or(0, |wanted| wanted.value.len());
        let written = growth(plan.changes.iter().map(size));
        let backup = self.backup(context);
        let removed = &Vec::from_iter(removed.iter().copied().chain(&plan.dependents));
        backup.check_room(&context.pair, removed, written).await?;
        let saved = if backup.location() == Location::Etcd { growth_by(removed.iter().copied()) } else { 0 };
        let Pair { standby, keys, .. } = &context.pair;
        let activated = activation_growth(standby, keys).await.context("the waiting objects cannot be read")?;
        Ok(SpaceBudget::for_promotion(standby).estimate_unless_negligible(written + saved + activated).await)
    }

    fn backup(&self, context: &Context<'_>) -> Backup {
        Backup::new(SavedBy::Rewind, &context.config.link, self.backup.clone(), self.in_pod)
    }

    /// Demotes the primary or stops its writers, if it is up.
    pub(super) async fn stop_primary(
        &self,
        context: &Context<'_>,
        step: Step,
        journal: &mut Journal,
    ) -> Result<StepOutcome> {
        match self.writers {
            None => Ok(SkipReason::PrimaryDown.into()),
            Some(flags) if step == Step::MarkPrimaryDemoted => demote::demote(context, flags, journal).await,
            Some(flags) => writers::stop_writers(context, flags, &mut Default::default(), journal).await,
        }
    }

    pub(super) async fn stop_replication(&self, context: &Context<'_>, journal: &Journal) -> Result<StepOutcome> {
        record::stop_replication(context, &journal.run().id, self.target.moment).await
    }

    /// Saves the values that the rewind removes. It runs once, because a later attempt finds some of them already removed.
    pub(super) async fn save_newer(&mut self, context: &Context<'_>, journal: &mut Journal) -> Result<StepOutcome> {
        let Context { pair, scope, encryption, .. } = context;
        let planned = self.plan_stopped(context).await?;
        let backup = self.backup(context);
        let path = json!(backup.file().map(std::path::absolute).transpose()?.map(|path| path.display().to_string()));
        // An interrupted attempt may have left an incomplete file. Nothing was removed yet.
        if let Some(file) = backup.file().filter(|file| file.exists())
            && journal.run().note(Step::SaveNewer) == Some(&path)
        {
            std::fs::remove_file(file).with_context(|| format!("{} cannot be replaced", file.display()))?;
        }
        let mut account = journal.run().account();
        let removed: Vec<&KeyValue> = planned.plan.removed(scope, &encryption.keyring).collect();
        rewind_text::add_to_account(&planned.plan, &mut account, &removed);
        let is_new = backup.file().is_some_and(|file| !file.exists());
        journal
            .update(|run| {
                run.set_note(if is_new { path } else { json!(null) });
                run.set_account(account);
            })
            .await?;
        let dependents = planned.plan.dependents.iter().map(|kv| (kv, Reason::Dependent));
        let to_save = Vec::from_iter(dependents.chain(removed.iter().map(|kv| (*kv, Reason::Rewound))));
        let outcome = if to_save.is_empty() {
            SkipReason::NothingToSave.into()
        } else {
            // A live primary may have written more since the first check.
            let estimate = self.room(context, &planned.plan, &removed).await?;
            show(&space::text(estimate.as_ref()));
            space::check_unless_accepted(estimate.as_ref(), &Site::standby(context.config), &context.procedure.accept)?;
            let location = backup.save_all(pair, &pair.standby, &to_save, &is_standby(&pair.keys)).await?;
            let values = to_save.len() as u64;
            let message = format!("{} saved in {}", count(values, "value"), location.describe());
            StepOutcome::done(Details::Saved { values, place: Place::from_name(location.name()) }, message)
        };
        self.saved = Some(planned);
        Ok(outcome)
    }

    /// Writes the earlier values, and repairs what the standby's controllers delete meanwhile.
    pub(super) async fn rewind(&mut self, context: &Context<'_>, journal: &mut Journal) -> Result<StepOutcome> {
        let Context { pair, scope, encryption, .. } = context;
        let Planned { plan, mut earlier, revision, recorder, mut is_complete } = match self.saved.take() {
            Some(planned) => planned,
            None => self.plan_stopped(context).await?,
        };
        let standby = StoppedStandby::new(context).await?;
        let mut changes = plan.changes;
        let mut since = revision;
        let mut rounds = 0;
        let rewound = changes.len() as u64;
        while rounds < ROUNDS_MAX && !changes.is_empty() {
            let mut watch = ForeignWatch::open(&pair.standby, &pair.keys, scope, since).await;
            watch.during(standby.apply(&changes)).await?;
            if changes.iter().any(|change| change.involves_controllers(scope, &encryption.keyring)) {
                watch.during(tokio::time::sleep(SETTLE_TIME)).await;
            }
            let Some((foreign, until)) = watch.finish().await? else {
                is_complete = false;
                changes = Vec::new();
                break;
            };
            // The first known value counts. A controller may have created the key earlier, or replaced the newer value just
            // before the rewind did.
            let touched = foreign.into_iter().filter(|(key, _)| !plan.kept.contains(key)).map(|(key, before)| {
                let copy = before.filter(|kv| kv.lease == 0 && !recorder.is_local(&key));
                let version = copy.map(|kv| Version { value: kv.value, is_waiting: false });
                let found = EarlierValue { version, is_displaced: true, is_uncertain: false };
                let version = earlier.entry(key.clone()).or_insert_with(|| found.clone()).version.clone();
                (key, EarlierValue { version, ..found })
            });
            changes = self.compare(context, &touched.collect(), |_| false).await?.changes;
            since = until;
            rounds += 1;
        }
        if !is_complete || !changes.is_empty() {
            let mut account = journal.run().account();
            account.add_named(Cause::Unverified, changes.iter().map(|change| printable(&change.key)));
            if !is_complete {
                account.add(Cause::HistoryGap);
            }
            journal.update(|run| run.set_account(account)).await?;
        }
        let done = format!("{} returned to revision {}", count(rewound, "key"), self.target.moment.revision);
        let contested = changes.len() as u64;
        let details = Details::Rewound { revision: self.target.moment.revision, keys: rewound, contested };
        Ok(match contested {
            0 => StepOutcome::done(details, done),
            _ => {
                let message = format!("{done}; the standby's controllers keep changing {}", count(contested, "key"));
                StepOutcome::warned(details, message)
            }
        })
    }

    pub(super) async fn promote(&self, context: &Context<'_>, journal: &mut Journal) -> Result<StepOutcome> {
        let accepted = journal.run().accepted.clone();
        let validate = async |record: &ClusterSnapshot, checkpoint: &Checkpoint| {
            if !checkpoint.is_rewinding() {
                return refuse(SwitchRefusal::RewindReleased);
            }
            if self.stops_primary() || accepted.live_primary {
                return Ok(());
            }
            context.ensure_still_down(record, &accepted).await
        };
        let run = journal.run().id.clone();
        let request = PromotionRequest {
            rewound: Some(self.target.moment),
            ..PromotionRequest::new(PromotionKind::Failover, &run)
        };
        let outcome = context.become_primary().promote(request, validate).await?;
        promote::record_final_loss(context, journal).await?;
        Ok(outcome)
    }

    /// Plans the rewind of a standby whose replication this run has stopped.
    async fn plan_stopped(&self, context: &Context<'_>) -> Result<Planned> {
        let loaded = undo_log::load(context.config, &context.pair).await?;
        if !loaded.recorder.checkpoint().is_rewinding() {
            return refuse(SwitchRefusal::RewindReleased);
        }
        self.plan(context, loaded).await
    }
}
