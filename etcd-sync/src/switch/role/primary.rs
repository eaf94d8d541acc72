//! Makes a cluster the primary: the role first, then the waiting objects, then the guards.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use common_etcd::Etcd;
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use common_text::count;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::fence::other_role;
use etcd_sync_core::link::reclaim::Reclaim;
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::migrate::roles::promotion_ops;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::journal::{Details, LateWrites, StepOutcome, StepStatus};
use etcd_sync_model::role_change::RoleChange;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::guards::pairs_of_same_primary;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::{Link, leaders, links};
use etcd_sync_pair::record::role_change::{Committed, commit, migrated};
use etcd_sync_pair::record::snapshot::{applied_scope, read_snapshot};
use etcd_sync_undo_log::Moment;
use futures_util::future::{try_join, try_join_all};
use tokio::time::sleep;
use tracing::warn;

use crate::output::refuse;
use crate::switch::plan::{SwitchRefusal, rewind_record};
use crate::switch::start::{Activated, Progress, PromotedPair, StartRequest, Started};
use crate::write_back::undo_log::expire_if_promoted;

/// Maximum attempts at the promotion. An attempt fails if the synchronizer updates the checkpoint at the same time.
const TRIES: usize = 20;
const PAUSE: Duration = Duration::from_millis(200);

/// The cluster that becomes the primary.
#[derive(Clone, Copy)]
pub struct BecomePrimary<'a> {
    pub config: &'a Config,
    pub etcd: &'a Etcd,
    pub keys: &'a StateKeys,
    pub encryption: &'a Encryption,
}

/// The properties of a promotion.
#[derive(Clone, Copy)]
pub struct PromotionRequest<'a> {
    pub how: PromotionKind,
    /// The ID of the run, or the name that stands for a command without one.
    pub run: &'a str,
    /// The moment to which this run has rewound the standby. It becomes the point of divergence.
    pub rewound: Option<Moment>,
    /// The decision relies on the synchronizer having no new contact with the primary.
    pub needs_silence: bool,
}

impl<'a> PromotionRequest<'a> {
    pub fn new(how: PromotionKind, run: &'a str) -> Self {
        PromotionRequest { how, run, rewound: None, needs_silence: false }
    }
}

impl<'a> BecomePrimary<'a> {
    /// The operation for the standby of `pair`.
    pub fn new(config: &'a Config, pair: &'a Pair, encryption: &'a Encryption) -> Self {
        BecomePrimary { config, etcd: &pair.standby, keys: &pair.keys, encryption }
    }

    /// Promotes the standby, unless this run has done so already. `validate` can refuse a snapshot and its checkpoint.
    /// `validate` runs again if the cluster changes before the commit. [`BecomePrimary::activate`] must follow.
    pub async fn promote(
        &self,
        request: PromotionRequest<'_>,
        mut validate: impl AsyncFnMut(&ClusterSnapshot, &Checkpoint) -> Result<()>,
    ) -> Result<StepOutcome> {
        let mut last_error = "its checkpoint keeps changing".to_owned();
        for _ in 0..TRIES {
            let record = read_snapshot(self.etcd, self.keys).await.context("the standby's record cannot be read")?;
            match record.role() {
                Role::Standby => {}
                Role::Primary => return existing_promotion_outcome(&record, request.run),
                Role::None | Role::Demoted { .. } | Role::Other(_) => {
                    let found = other_role(record.role_value()).unwrap_or_default();
                    let message = format!("the role of this cluster is {found}, not \"standby\"");
                    return Ok(StepOutcome::failed(Details::UnexpectedRole, message));
                }
            }
            let checkpoint = record.checkpoint.get()?.context("this standby was never synchronized")?;
            validate(&record, &checkpoint).await?;
            let Some(decided) = migrated(self.etcd, self.keys, &record).await? else { continue };
            let (change, last) = self.promotion(request, &record, checkpoint).await?;
            match commit(self.etcd, &decided, &change).await {
                Ok(Committed::Applied(revision)) => {
                    return Ok(promotion_outcome((last.phase, last.revision, last.offset), revision));
                }
                Ok(Committed::Outdated) => {}
                // The next iteration reads whether the write was applied.
                Err(failure) if failure.error().is_transient() => {
                    warn!(error = %failure.error(), "the promotion may not have been applied; checking");
                    last_error = failure.error().to_string();
                    sleep(retry::jitter(PAUSE)).await;
                }
                Err(failure) => return Err(failure.error().clone()).context("the standby cannot be promoted"),
            }
        }
        let message = format!("the standby was not promoted: {last_error}. Run the same command again");
        Ok(StepOutcome::failed(Details::RetriesExhausted, message))
    }

    /// Like [`BecomePrimary::promote`], for a command without a journal. Returns the message of the promotion.
    pub async fn promote_or_fail(
        &self,
        request: PromotionRequest<'_>,
        validate: impl AsyncFnMut(&ClusterSnapshot, &Checkpoint) -> Result<()>,
    ) -> Result<String> {
        match self.promote(request, validate).await? {
            StepOutcome { status: StepStatus::Done, message, .. } => Ok(message),
            other => bail!("{}", other.message()),
        }
    }

    /// Makes a demoted cluster the primary again. It has no waiting objects, and its guards must be lifted first.
    pub async fn reclaim(&self, demoted: &ClusterSnapshot, reclaim: &Reclaim) -> Result<Committed> {
        let Some(decided) = migrated(self.etcd, self.keys, demoted).await? else { return Ok(Committed::Outdated) };
        let committed = commit(self.etcd, &decided, &RoleChange::reclaim(self.keys, reclaim)).await;
        committed.context("the role may not have been changed (run this command again)")
    }

    /// Activates the waiting objects, and then lets the pods and the controllers start. Objects that must keep waiting
    /// do not keep the guards, because the cluster could not serve with them. [`BecomePrimary::start`] must follow.
    pub async fn activate(&self) -> Result<Activated> {
        let (own, others) = self.pairs().await?;
        let mut done = Activated::default();
        for pair in std::iter::once(own).chain(others) {
            Box::pin(pair.activate(&mut done)).await?;
        }
        Ok(done)
    }

    /// Starts the workloads, and returns the result of this pair. The others belong to other API servers.
    pub async fn start(&self, request: StartRequest<'_>, progress: &Progress) -> Result<Option<Started>> {
        let (own, others) = self.pairs().await?;
        let start_other = async |other: &PromotedPair<'_>| {
            let request = StartRequest { api_server: None, awaits_readiness: false, ..request };
            let started = Box::pin(other.start(request, &Progress::default())).await?;
            if let Some(started) = started.filter(|started| !started.webhooks_down.is_empty()) {
                let prefixes = Vec::from_iter(other.scope.kubernetes_prefixes()).join(", ");
                warn!(prefixes, "{}. Run `etcd-sync activate` for that pair", started.webhooks_down[0].line());
            }
            Ok(())
        };
        let started = try_join(Box::pin(own.start(request, progress)), try_join_all(others.iter().map(start_other)));
        Ok(started.await.context("the start of the workloads has stopped (run the command again)")?.0)
    }

    /// Activates and starts, for a command that ends here. A switch expires the undo log after its last step.
    pub async fn activate_and_start(&self, request: StartRequest<'_>) -> Result<(Activated, Option<Started>)> {
        let done = self.activate().await?;
        let progress = Progress::default();
        let start = progress.follow(self.start(request, &progress), "");
        let (started, ()) = tokio::join!(Box::pin(start), expire_if_promoted(self.config, self.etcd));
        Ok((done, started?))
    }

    /// This pair, and the others of the same primary.
    async fn pairs(&self) -> Result<(PromotedPair<'a>, Vec<PromotedPair<'a>>)> {
        let BecomePrimary { config, etcd, keys, encryption } = *self;
        let scope = applied_scope(etcd, keys, &config.scope).await.context("cannot read the pair's record")?;
        let others = pairs_of_same_primary(etcd, keys).await.context("cannot read the other pairs' records")?;
        let other = |(keys, scope)| PromotedPair { etcd, encryption, keys, scope, has_settings: false };
        let own = PromotedPair { etcd, encryption, keys: keys.clone(), scope, has_settings: true };
        Ok((own, others.into_iter().map(other).collect()))
    }

    /// Builds the change, and returns it with the last checkpoint. Any unfinished rewind but this run's refuses the
    /// promotion, because the role applies to all links.
    async fn promotion(
        &self,
        request: PromotionRequest<'_>,
        record: &ClusterSnapshot,
        checkpoint: Checkpoint,
    ) -> Result<(RoleChange, Checkpoint)> {
        let keys = self.keys;
        let links = links(self.etcd).await?;
        ensure_links_are_readable(&links)?;
        let is_rewinding = |link: &&Link| link.checkpoint.known().is_some_and(|found| found.is_rewinding());
        let is_own_rewind = |link: &&Link| request.rewound.is_some() && StateKeys::new(&link.name) == *keys;
        if let Some(link) = links.iter().find(|link| is_rewinding(link) && !is_own_rewind(link)) {
            return refuse(SwitchRefusal::Rewinding { link: link.name.clone() });
        }
        let finished = request.rewound.map(|target| rewind_record::finished(&checkpoint, &record.paused_kinds, target));
        let finish =
            finished.as_ref().map(|next| Op::Put { key: keys.checkpoint.clone(), value: next.encode(), lease: 0 });
        let last = finished.unwrap_or(checkpoint);
        let promotion = Promotion {
            format: Promotion::FORMAT,
            promoted_revision: None,
            run: request.run.to_owned(),
            how: request.how,
            primary: last.primary,
            revision: last.revision,
            offset: last.offset,
            at_ms: now_ms(),
        };
        let mut change = RoleChange::promote(keys, &promotion, leaders(self.etcd, &links).await?)
            .with_writes(promotion_ops(keys, &promotion))
            .with_writes(finish);
        if request.needs_silence {
            let key = keys.primary_contact.clone();
            change = change.with_condition(Compare::ModRevision { key, revision: record.contact_revision.get() });
        }
        Ok((change, last))
    }
}

/// Refuses if a link's checkpoint is unreadable. A newer release may be rewinding that link, or hold its controllers.
pub fn ensure_links_are_readable(links: &[Link]) -> Result<()> {
    let unreadable = links.iter().find_map(|link| Some((link.name.clone(), link.checkpoint.problem()?)));
    unreadable.map_or(Ok(()), |(link, problem)| refuse(SwitchRefusal::UnreadableLink { link, problem }))
}

/// The outcome for a cluster that is already the primary. It is a failure unless this run promoted it.
pub fn existing_promotion_outcome(record: &ClusterSnapshot, run: &str) -> Result<StepOutcome> {
    let Some((promotion, promoted_at)) = record.promotion.get()?.zip(record.promoted_at()) else {
        let message = "the standby has the role primary, but no promotion record. Find out who wrote the role";
        return Ok(StepOutcome::failed(Details::UnexpectedRole, message));
    };
    Ok(if promotion.run == run {
        // The checkpoint does not change after the promotion.
        let phase = record.checkpoint.get()?.map_or(Phase::Streaming, |checkpoint| checkpoint.phase);
        promotion_outcome((phase, promotion.revision, promotion.offset), promoted_at)
    } else {
        let message = format!("the standby was already promoted by run {}", promotion.run);
        StepOutcome::failed(Details::OtherRun { run: promotion.run }, message)
    })
}

fn promotion_outcome(
    (phase, revision, offset): (Phase, PrimaryRevision, u64),
    promoted_at: StandbyRevision,
) -> StepOutcome {
    let position = match (phase, offset) {
        (Phase::Streaming, 0) => format!("consistent with revision {revision} of the old primary"),
        (Phase::Streaming, _) => {
            let first = count(offset, "change");
            format!(
                "with everything before revision {revision} of the old primary and the first {first} of that revision"
            )
        }
        _ => format!("during a {}, so not consistent with any single revision of the old primary", phase.name()),
    };
    let message = format!("promoted at its revision {promoted_at}, {position}");
    let details = Details::Promoted {
        promoted_revision: promoted_at,
        revision,
        offset,
        phase,
        late_writes: LateWrites::Unchecked,
    };
    StepOutcome::done(details, message)
}
