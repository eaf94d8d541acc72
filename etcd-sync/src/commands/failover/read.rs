//! Reads the facts of a failover: whether the primary is down, and what the standby lacks.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::findings::Purpose;
use etcd_sync_model::journal::account::{Account, Cause};
use etcd_sync_model::journal::{RewindTarget, Run};
use etcd_sync_model::promotion::{Alive, Consent, Despite, Risks, UncheckedReason};
use etcd_sync_pair::damage::Scanner;
use etcd_sync_pair::record::links::links;
use etcd_sync_undo_log::Moment;
use futures_util::TryStreamExt;

use super::flags::{FailoverFlags, RewindFlags};
use super::plan::FailoverFacts;
use crate::checks::Readiness;
use crate::checks::liveness::PrimaryProbe;
use crate::checks::liveness::position::{self, FinalPosition};
use crate::switch::partition::probe_workloads;
use crate::switch::plan::WorkloadReachability;
use crate::switch::preflight::{run_preflight, run_preflight_without_primary};
use crate::switch::promotion::read_standby;
use crate::switch::{Context, facts};

/// A preflight that began longer ago is repeated.
const EARLY_PREFLIGHT_AGE_MAX: Duration = Duration::from_secs(15);

pub(super) struct Failover<'a> {
    pub context: &'a Context<'a>,
    pub flags: &'a FailoverFlags,
    pub rewind: &'a RewindFlags,
    /// The target of the unfinished run, if that is a rewind.
    pub resumed: Option<RewindTarget>,
}

/// The ways in which a rewind changes the facts.
#[derive(Clone, Copy)]
pub(super) struct Rewound<'a> {
    pub target: Moment,
    /// The run will stop the primary, so it need not be down.
    pub stops_primary: bool,
    /// The keys that the rewind gives their values, so that their present state does not matter.
    pub settled_keys: &'a HashSet<String>,
}

/// The result of watching the primary.
pub(super) struct Watched {
    pub alive: Option<Alive>,
    position: FinalPosition,
    workloads: Option<WorkloadReachability>,
}

impl Failover<'_> {
    pub(super) fn is_rewind(&self) -> bool {
        self.rewind.to.is_some() || self.resumed.is_some()
    }

    /// Reads the facts, and notes the loss in the run. It does not read the standby if a refusal is already certain.
    pub(super) async fn read_facts(
        &self,
        run: &mut Run,
        scanner: &mut Scanner<'_>,
        rewound: Option<Rewound<'_>>,
    ) -> Result<FailoverFacts> {
        let began = Instant::now();
        let watched = async {
            facts::check_role(self.context).await?;
            if !rewound.is_some_and(|rewound| rewound.stops_primary) {
                return self.watch_primary().await;
            }
            Ok(Watched { alive: None, position: FinalPosition::now(&self.context.pair).await?, workloads: None })
        };
        let (Watched { alive, position, workloads }, early) =
            tokio::try_join!(watched, Box::pin(self.early_preflight()))?;
        let FinalPosition { checkpoint, mut loss, .. } = position;
        if let Some(rewound) = rewound {
            loss.rewind_to(rewound.target);
        }
        let mut account = Account::at(loss);
        if alive.as_ref().is_some_and(Alive::serves) {
            account.add(Cause::LivePrimary);
        }
        run.set_account(account.clone());
        let known = Risks { phase: checkpoint.phase, ..Risks::of_primary(alive) };
        if known.decide(self.widest_consent()).is_err() {
            let risks = Risks { unchecked: Some(UncheckedReason::NoComparison), ..known };
            return Ok(FailoverFacts { risks: Some(risks), ..FailoverFacts::default() });
        }

        let is_primary_silent = self.context.primary_silent_at.get().is_some();
        let preflight = match early.filter(|_| is_primary_silent && began.elapsed() < EARLY_PREFLIGHT_AGE_MAX) {
            Some(preflight) if self.has_final_checkpoint(&preflight).await? => preflight,
            _ => run_preflight(self.context, Purpose::Failover).await?,
        };
        run.leased_keys = self.last_leased_keys().await?;
        preflight.record_in(run);
        let space = preflight.facts.space;
        let pair = &self.context.pair;
        let settled = rewound.map(|rewound| rewound.settled_keys);
        let (risks, mut standby) =
            read_standby(pair, known.phase, preflight, scanner, Duration::MAX, settled, &mut account).await;
        run.set_account(account);
        // The search reads the whole standby, so it runs only if the keys are not accepted yet.
        let only_keys = Risks { unchecked: None, mismatched: 0, ..risks.clone() };
        if only_keys.decide(self.flags.consent()).is_err() {
            let missing = &mut standby.missing;
            (missing.doomed, missing.unreadable) = facts::find_orphans(self.context, &standby.repair.lost).await?;
        }
        let risks = Risks { alive: known.alive, ..risks };
        Ok(FailoverFacts { risks: Some(risks), standby: Some(standby), workloads, space, rewind: None })
    }

    /// Watches the primary until it is known to be down, and probes the workload clusters meanwhile.
    pub(super) async fn watch_primary(&self) -> Result<Watched> {
        let Context { config, pair, procedure, .. } = self.context;
        let probe = PrimaryProbe::new(config, pair).await?;
        // A primary that only responds may still turn out to serve.
        let tolerated = self.flags.consent().despite.max(Despite::Responding);
        let workloads = async { Ok(probe_workloads(&procedure.restart.workload_kubeconfig).await) };
        let ((alive, position), workloads) =
            tokio::try_join!(probe.watch(self.flags.outage.silent_for, tolerated), workloads)?;
        self.context.known_contacts.replace(position.contacts.clone());
        self.context.primary_silent_at.set(alive.is_none().then(Instant::now));
        let workloads = (!alive.as_ref().is_some_and(Alive::serves)).then_some(workloads);
        Ok(Watched { alive, position, workloads })
    }

    /// The consent of the flags, and of an answer about the primary if there can be one.
    fn widest_consent(&self) -> Consent {
        let consent = self.flags.consent();
        let answered = if self.context.procedure.confirm.yes { Despite::Silence } else { Despite::Responding };
        Consent { despite: consent.despite.max(answered), ..consent }
    }

    /// Runs the preflight while the primary is probed, if the leader has already seen it down for long enough. The probe
    /// waits for its time limit if packets to the primary are dropped, and the standby is read meanwhile.
    async fn early_preflight(&self) -> Result<Option<Readiness>> {
        let probe = PrimaryProbe::new(self.context.config, &self.context.pair).await;
        // The search for the final position reports a record that cannot be read.
        let Ok(probe) = probe else { return Ok(None) };
        if !probe.expects_full_credit(self.flags.outage.silent_for).await {
            return Ok(None);
        }
        run_preflight_without_primary(self.context).await.map(Some)
    }

    /// Reads the records of all links, because the promotion applies to all.
    async fn last_leased_keys(&self) -> Result<LeasedKeys> {
        let standby = &self.context.pair.standby;
        let keys = links(standby).await?.into_iter().map(|link| StateKeys::new(&link.name).leased_keys);
        let stored: Vec<_> = standby.get_many(Vec::from_iter(keys), 0).try_collect().await?;
        let mut leased = LeasedKeys::default();
        stored.iter().flatten().filter_map(|kv| LeasedKeys::decode(&kv.value)).for_each(|one| leased.extend(one));
        Ok(leased)
    }

    async fn has_final_checkpoint(&self, preflight: &Readiness) -> Result<bool> {
        let (_, checkpoint) = position::record_with_checkpoint(&self.context.pair).await?;
        Ok(preflight.facts.checkpoint() == Some(&checkpoint))
    }
}
