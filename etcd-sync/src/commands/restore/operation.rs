//! Reads the facts of a restore, saves the values that it replaces, and writes the earlier ones.

use std::collections::HashMap;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::saved::{Location, SavedBy};
use etcd_sync_pair::cluster::space::{self, SpaceBudget, SpaceEstimate};
use etcd_sync_pair::migrate::move_roles;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_undo_log::Blob;

use super::decision::{ClusterFacts, Request, RestoreFacts, decide, growth};
use super::flags::WriteBackArgs;
use super::report::{Command, RestoreReport, TargetName};
use crate::commands::change::{Operation, perform};
use crate::output::{Answers, CommandOutcome, Decision, Ending, OnRefusal, show_paragraph};
use crate::saved::backup::Backup;
use crate::write_back::Selection;
use crate::write_back::destination::{Destination, Target};
use crate::write_back::plan::{Item, Options, Origin, State, WriteBackPlan};
use crate::write_back::primary::keys_on_primary;
use crate::write_back::read::ObjectReader;
use crate::write_back::source::Offer;
use crate::write_back::write::write;

const NOT_RESTORED: &str = "nothing was restored";

/// Earlier values, with the cluster where they belong.
pub struct Source {
    pub destination: Destination,
    pub offer: Offer,
    pub scope: Arc<Scope>,
    pub selection: Selection,
}

/// Restores the values that `open` returns. Exits with code 1 if refused, if a wanted object was not restored, or if
/// the source has a gap.
pub async fn restore(
    config: &Config,
    encryption: &Encryption,
    command: Command,
    args: &WriteBackArgs,
    open: impl AsyncFn() -> Result<Source>,
) -> Ending {
    let request = Request { command, args, link: &config.link, keyring: &encryption.keyring };
    perform(&Restore { config, encryption, request, open }, args.confirm).await
}

struct Restore<'a, F> {
    config: &'a Config,
    encryption: &'a Encryption,
    request: Request<'a>,
    open: F,
}

impl<F: AsyncFn() -> Result<Source>> Operation for Restore<'_, F> {
    type Facts = (Destination, RestoreFacts);
    type Plan = RestoreReport;

    async fn read(&self) -> Result<Self::Facts> {
        let mut source = Box::pin((self.open)()).await.on_refusal(NOT_RESTORED)?;
        let target = match &source.destination {
            Destination::Primary(target) => {
                source.offer.notes.extend(target.warning());
                TargetName { role: "primary", label: target.label.clone(), endpoints: target.endpoints.clone() }
            }
            Destination::Standby(_) => {
                let standby = &self.config.standby;
                TargetName { role: "standby", label: standby.label(), endpoints: standby.endpoints().join(",") }
            }
        };
        let selected = self.select(&mut source).await;
        let (selected, matches_nothing) = selected.with_context(|| format!("the {} cannot be read", target.role))?;
        let Source { destination, offer, scope, .. } = source;
        let (cluster, space) = self.read_cluster(&destination, &scope, &selected).await?;
        let target = Arc::new(target);
        Ok((
            destination,
            RestoreFacts { target, offer: Arc::new(offer), scope, selected, matches_nothing, cluster, space },
        ))
    }

    fn decide(&self, (_, facts): &Self::Facts, answers: &Answers) -> Result<Decision<RestoreReport>> {
        Ok(decide(&self.request, facts, answers))
    }

    async fn read_again(&self, (destination, facts): &mut Self::Facts) -> Result<()> {
        // No prompt has waited.
        if self.request.args.confirm.yes {
            return Ok(());
        }
        if let Destination::Primary(target) = destination {
            target.verify(self.config).await?;
        }
        let (mut cluster, space) = self.read_cluster(destination, &facts.scope, &facts.selected).await?;
        if let (ClusterFacts::Primary { objects, .. }, ClusterFacts::Primary { objects: before, .. }) =
            (&mut cluster, &facts.cluster)
        {
            objects.seen_before = before.objects.keys().chain(&before.seen_before).cloned().collect();
        }
        facts.cluster = cluster;
        facts.space = space;
        Ok(())
    }

    async fn execute(&self, (destination, facts): Self::Facts, report: &mut RestoreReport) -> Result<CommandOutcome> {
        match &destination {
            Destination::Primary(target) => report.saved_in = self.save_replaced(target, report).await?,
            Destination::Standby(pair) => _ = move_roles(&pair.standby).await?,
        }
        report.is_begun = true;
        let written = write(&destination, &facts.scope, self.encryption, &mut report.chosen).await;
        for item in report.chosen.items.iter().filter(|_| self.config.log.detail) {
            tracing::info!(key = %printable(&item.earlier.key), state = ?item.state, "restored");
        }
        written?;
        let live = report.chosen.items.iter().filter_map(|item| Some((&item.earlier.key, live_value(item)?)));
        let live: HashMap<&Bytes, Blob> = live.collect();
        for store in &facts.offer.stores {
            match store.delete_restored(&live).await {
                Ok(cleared) => report.cleared += cleared,
                Err(error) => {
                    tracing::warn!(error = format!("{error:#}"), "the restored values also stay among the saved ones")
                }
            }
        }
        self.outcome_of_plan(report)
    }

    fn outcome_of_plan(&self, report: &RestoreReport) -> Result<CommandOutcome> {
        Ok(CommandOutcome::success_if(report.is_complete()))
    }

    fn refusal_effect(_: &RestoreReport) -> Option<&'static str> {
        Some(NOT_RESTORED)
    }
}

impl<F> Restore<'_, F> {
    /// Takes the offer's candidates, and compares the selected ones with the destination. Also returns whether none is
    /// selected, although one is expected.
    async fn select(&self, source: &mut Source) -> Result<(WriteBackPlan, bool)> {
        let Source { destination, offer, scope, selection } = source;
        let Request { command, args, keyring, .. } = self.request;
        let reader = ObjectReader { etcd: destination.etcd(), scope, encryption: self.encryption };
        reader.resolve_kinds(selection, offer.values()).await?;
        let candidates = std::mem::take(&mut offer.candidates);
        let expects_match = (offer.moment.is_some() || !selection.is_empty()) && !offer.paused.lacks_objects();
        let matches_nothing = expects_match && !candidates.iter().any(|one| selection.matches(scope, &one.key));
        let options = Options {
            scope,
            keyring,
            selection,
            revert_edits: args.revert_edits,
            takes_other_values: command.is_restore() && candidates.iter().all(|one| one.origin != Origin::LostWrite),
            is_standby: matches!(destination, Destination::Standby(_)),
            paused: &offer.paused,
            now_ms: now_ms(),
        };
        let mut plan = Box::pin(reader.plan(options, candidates, &offer.unread)).await?;
        plan.unselected += offer.unread_deleted;
        // A snapshot offers only some of its other keys, so their number would mislead.
        if offer.snapshot.is_some() {
            plan.unselected = 0;
        }
        Ok((plan, matches_nothing))
    }

    /// Reads the facts that the writes themselves do not compare.
    async fn read_cluster(
        &self,
        destination: &Destination,
        scope: &Scope,
        plan: &WriteBackPlan,
    ) -> Result<(ClusterFacts, Option<SpaceEstimate>)> {
        let args = self.request.args;
        let etcd = destination.etcd();
        let budget = SpaceBudget::new(etcd);
        match destination {
            Destination::Primary(target) => {
                let objects = ObjectReader { etcd, scope, encryption: self.encryption }.primary_facts(plan).await;
                let cluster = ClusterFacts::Primary {
                    objects: Box::new(objects.context("the primary cannot be read")?),
                    is_unchecked: target.is_unchecked(),
                    stores_backup: args.in_pod && args.backup.is_none() && !target.has_standby(),
                };
                let space = budget.estimate(growth(plan, &cluster)).await;
                Ok((cluster, Some(space)))
            }
            Destination::Standby(pair) => {
                let record = read_snapshot(etcd, &pair.keys).await.context("the standby's record cannot be read")?;
                let primary = keys_on_primary(&pair.primary, scope, plan.planned().map(|item| &item.earlier.key)).await;
                let cluster = ClusterFacts::Standby { record: Box::new(record), primary };
                let space = budget.estimate_unless_negligible(growth(plan, &cluster)).await;
                Ok((cluster, space))
            }
        }
    }

    /// Saves the present values of the planned keys. In a pod, they go to the standby's etcd, or else to the target's.
    async fn save_replaced(&self, target: &Target, report: &RestoreReport) -> Result<Option<Location>> {
        let args = self.request.args;
        let replaced: Vec<&KeyValue> = report.chosen.planned().filter_map(|item| item.current.as_ref()).collect();
        if replaced.is_empty() {
            return Ok(None);
        }
        let (pair, role) = if target.has_standby() {
            (target.pair.clone(), is_standby(&target.pair.keys))
        } else {
            (target.pair.reversed(), target.fence())
        };
        let backup = Backup::new(SavedBy::Rewind, &self.config.link, args.backup.clone(), args.in_pod);
        let restored_growth = space::growth(report.chosen.planned().map(|item| item.earlier.size()));
        backup.check_room(&pair, &replaced, restored_growth).await?;
        // A second restore of saved values must not swap the values back.
        let reason = if report.offer.moment.is_some() { Reason::Rewound } else { Reason::Replaced };
        let values = Vec::from_iter(replaced.into_iter().map(|kv| (kv, reason)));
        let location = backup.save_all(&pair, &target.pair.primary, &values, &role).await?;
        show_paragraph(&format!("The replaced values are saved in {}.", location.describe()));
        Ok(Some(location))
    }
}

/// The key's value now, if it is the wanted one. That of an unchanged object can have another status.
fn live_value(item: &Item) -> Option<Blob> {
    match (item.state, &item.current) {
        (State::Same, Some(current)) => Some(current.value.clone().into()),
        (State::Restored | State::Reverted | State::Same, _) => Some(item.earlier.value.clone()),
        _ => None,
    }
}
