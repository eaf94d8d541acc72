//! `etcd-sync accept`: shows the pending request and its losses, saves the affected values, and stores the approval.

pub mod flags;
pub mod plan;

use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use common_etcd::WriteError;
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Topic, is_same_request};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::Phase;
use etcd_sync_model::recovery::approval::approval_txn;
use etcd_sync_model::recovery::losses::Loss;
use etcd_sync_model::saved::SavedBy;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::{SpaceEstimate, growth_by};
use etcd_sync_pair::compare::losses::LossScan;
use etcd_sync_pair::dependents::{Dependents, Removal};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;
use serde::Serialize;
use serde_json::Value;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use self::flags::AcceptArgs;
use self::plan::{
    AcceptPlan, AcceptRefusal, AcceptResult, AfterApproval, PlanJson, TxnOutcome, check_role, txn_outcome,
};
use crate::commands::change::{Operation, perform};
use crate::output::site::Site;
use crate::output::{
    Answers, CommandOutcome, CommandReport, Decision, Ending, Next, OnRefusal, Question, SetOnFailure, dependents,
    refuse, to_json,
};
use crate::saved::backup::Backup;

/// Maximum attempts to write the approval. A write is retried after a transient error, or if the synchronizer has
/// stored the same request again.
const TRIES: usize = 5;
const PAUSE: Duration = Duration::from_millis(500);

/// How long to wait for replication to resume. A paused synchronizer polls every five seconds, then rereads both
/// histories.
const RESUME_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

const NOT_APPROVED: &str = "nothing was approved";

/// Approves the pending request. Exits with code 1 if refused or not confirmed.
pub async fn run(config: Config, options: AcceptArgs) -> Result<Ending> {
    let backup = Backup::new(SavedBy::Accept, &config.link, options.backup.clone(), options.in_pod);
    let pair = &Pair::new(&config)?;
    let command = Accept { pair, encryption: &OnceCell::new(), config: &config, options: &options, backup };
    let ending = match command.backup.check_terminal() {
        Err(refusal) if !options.confirm.dry_run => refusal.on_refusal(NOT_APPROVED).into(),
        _ => perform(&command, options.confirm).await,
    };
    Ok(ending.or_report(AcceptReport::default()))
}

#[derive(Default)]
struct AcceptReport {
    plan: Option<AcceptPlan>,
    result: AcceptResult,
}

impl CommandReport for AcceptReport {
    fn text(&self) -> String {
        if self.result.next.is_some() { format!("\n{}", self.result.text()) } else { String::new() }
    }

    fn json(&self) -> Value {
        to_json(AcceptJson {
            plan: self.plan.as_ref().map(AcceptPlan::json),
            refused: SetOnFailure,
            error: SetOnFailure,
            result: &self.result,
        })
    }
}

struct Accept<'a> {
    pair: &'a Pair,
    /// Loaded only for a request that needs a comparison.
    encryption: &'a OnceCell<Encryption>,
    config: &'a Config,
    options: &'a AcceptArgs,
    backup: Backup,
}

/// The standby's record, and the request in it.
struct RequestFacts<'a> {
    record: ClusterSnapshot,
    /// `None` if no approval is pending, or the cluster is not a standby.
    pending: Option<PendingRequest<'a>>,
}

/// A request and its losses.
struct PendingRequest<'a> {
    plan: AcceptPlan,
    primary: ClusterId,
    /// The primary's Raft position before the comparison.
    mark: Option<RaftMark>,
    /// `None` if the request is for another primary.
    scan: Option<LossScan<'a>>,
    /// The objects without a copy that the garbage collector would delete.
    dependents: Vec<KeyValue>,
    space: Option<SpaceEstimate>,
}

impl<'a> Operation for Accept<'a> {
    type Facts = RequestFacts<'a>;
    type Plan = AcceptReport;

    async fn read(&self) -> Result<Self::Facts> {
        let record = read_snapshot(&self.pair.standby, &self.pair.keys).await;
        let record = record.context("the standby's record cannot be read")?;
        let is_standby = check_role(record.role_value(), record.checkpoint.exists()).is_ok();
        let pending = if is_standby { self.read_request(&record).await? } else { None };
        Ok(RequestFacts { record, pending })
    }

    fn decide(&self, RequestFacts { record, pending }: &Self::Facts, _: &Answers) -> Result<Decision<AcceptReport>> {
        check_role(record.role_value(), record.checkpoint.exists()).or_else(refuse).on_refusal(NOT_APPROVED)?;
        let Some(PendingRequest { plan, primary, space, .. }) = pending else {
            let text = vec!["No approval is pending for this pair.\n".to_owned()];
            return Ok(Decision { plan: AcceptReport::default(), text, next: Ok(Next::Nothing) });
        };
        if *primary != plan.request.primary {
            let refusal = AcceptRefusal::OtherPrimary { asked: plan.request.primary, found: *primary };
            return refuse(refusal).on_refusal(NOT_APPROVED);
        }
        let text = plan.text(self.options.limit, &Site::standby(self.config)) + &Backup::space_text(space.as_ref());
        Ok(Decision::new(AcceptReport { plan: Some(plan.clone()), ..AcceptReport::default() }, text, |_, _| {
            self.backup.check_space(space.as_ref())?;
            let expected = plan.confirmation();
            let prompt = format!("Type {expected} to approve this, anything else to leave replication paused: ");
            let loss = "It loses the values that the plan counts; they are saved first.";
            Ok(Next::Confirm(Question { prompt, expected }.changing(&self.config.standby.label(), loss)))
        }))
    }

    async fn execute(
        &self,
        RequestFacts { record, pending }: Self::Facts,
        report: &mut AcceptReport,
    ) -> Result<CommandOutcome> {
        let PendingRequest { scan, mut plan, mark, dependents, .. } = pending.context("no approval is pending")?;
        plan.now_ms = now_ms();
        let approval = plan.approval(mark, record.approval.known().as_ref(), &self.options.by);
        if let Some(scan) = scan.filter(|_| plan.count() > 0) {
            self.save(scan, &plan, &approval, &dependents, &mut report.result).await?;
        }
        self.store_approval(&record, &plan.request, &approval).await?;
        report.result.given = true;
        report.result.next = Some(self.wait_until_used(&approval, &plan.request).await);
        Ok(CommandOutcome::Success)
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some(NOT_APPROVED)
    }
}

impl<'a> Accept<'a> {
    /// Reads the pending request, if any, and compares the clusters to find its losses.
    async fn read_request(&self, record: &ClusterSnapshot) -> Result<Option<PendingRequest<'a>>> {
        let Some(request) = record.approval_request.get()? else { return Ok(None) };
        let reading = self.pair.primary.raft_reading().await.context("the primary cannot be read")?;
        let mark = reading.as_ref().map(RaftMark::of);
        let primary = self.pair.primary.identity().await.context("the primary cannot be read")?.cluster_id;
        let scope = &self.config.scope;
        let checkpoint = record.checkpoint.get()?;
        let mut plan = AcceptPlan::new(&self.config.link, request.clone(), now_ms());
        plan.is_first_sync = checkpoint.as_ref().is_none_or(|checkpoint| checkpoint.phase == Phase::FirstSync);
        plan.standby_revision = record.revision;
        let valid = record.approval.known().filter(|approval| approval.approves(&request, plan.now_ms));
        plan.approved = valid.map(|approval| (approval.given_ms, approval.by));
        if primary != request.primary {
            return Ok(Some(PendingRequest { plan, primary, mark, scan: None, dependents: Vec::new(), space: None }));
        }
        let encryption = self.encryption.get_or_try_init(async || self.config.encryption()).await?;
        let mut scan = LossScan::begin(self.pair, scope, encryption, record, checkpoint.as_ref(), &request).await?;
        let mut saved_growth = 0;
        let mut removal = Removal::default();
        let count = |standby: &KeyValue, loss: Loss| {
            let keys = if loss == Loss::Replaced { &mut removal.replaced } else { &mut removal.removed };
            keys.insert(Bytes::copy_from_slice(&standby.key));
            saved_growth += growth_by([standby]);
            plan.add(scope, standby, loss, self.options.limit);
            anyhow::Ok(())
        };
        match record.streaming().filter(|checkpoint| request.topic == Topic::Brake && checkpoint.primary == primary) {
            Some(checkpoint) => {
                let reported = request.losses.iter().flat_map(|losses| losses.groups.keys().cloned());
                let groups = scan.unapplied_groups(checkpoint.applied()).await?.into_iter().chain(reported);
                scan.losses_in(groups.collect(), count).await?;
            }
            None => scan.all_losses(count).await?,
        }
        let dependents = Dependents { pair: self.pair, scope, encryption }.without_copy(&removal).await?;
        plan.dependents = dependents::keys(&dependents);
        let space = self.backup.estimate_space(self.pair, saved_growth + growth_by(&dependents)).await?;
        Ok(Some(PendingRequest { plan, primary, mark, scan: Some(scan), dependents, space }))
    }

    /// Saves the current value of every affected key that the approval covers, and the `dependents`.
    async fn save(
        &self,
        mut scan: LossScan<'_>,
        plan: &AcceptPlan,
        approval: &Approval,
        dependents: &[KeyValue],
        result: &mut AcceptResult,
    ) -> Result<()> {
        let mut file = self.backup.begin_for(&self.pair.standby, plan.count() + dependents.len() as u64).await?;
        let groups = approval.groups.iter().cloned().collect();
        let scanned = scan.losses_in(groups, |standby, _| file.add(standby, Reason::Approved)).await;
        scanned.context("cannot save the values, so nothing was approved")?;
        dependents.iter().try_for_each(|kv| file.add(kv, Reason::Dependent))?;
        result.saved = file.keys();
        result.saved_in = self.backup.finish(file, self.pair, &is_standby(&self.pair.keys)).await?;
        Ok(())
    }

    /// Stores the approval, unless the request or the cluster's role has changed.
    async fn store_approval(
        &self,
        record: &ClusterSnapshot,
        request: &ApprovalRequest,
        approval: &Approval,
    ) -> Result<()> {
        let Pair { standby, keys, .. } = self.pair;
        let mut revision = record.approval_request.mod_revision();
        let mut has_role = record.role_entry.is_some();
        for _ in 0..TRIES {
            let error = match standby.txn(approval_txn(keys, has_role, revision, approval.encode())).await {
                Ok(reply) => match txn_outcome(&reply, request).or_else(refuse)? {
                    TxnOutcome::Stored => return Ok(()),
                    TxnOutcome::RequestedAgain { revision: again, has_role: now } => {
                        revision = again;
                        has_role = now;
                        continue;
                    }
                },
                // A retry is safe. If the first write was applied and used, the request no longer exists.
                Err(WriteError::NotApplied(error) | WriteError::Unknown(error)) => error,
            };
            if !error.is_transient() {
                return Err(error).context("cannot write the approval");
            }
            sleep(retry::jitter(PAUSE)).await;
        }
        bail!("could not confirm that the approval was written; check `etcd-sync status`, then run the command again")
    }

    /// Waits until a synchronizer has used the approval.
    async fn wait_until_used(&self, approval: &Approval, request: &ApprovalRequest) -> AfterApproval {
        let deadline = Instant::now() + RESUME_TIMEOUT;
        loop {
            // Ignore read errors, because the approval is already stored.
            if let Ok(record) = read_snapshot(&self.pair.standby, &self.pair.keys).await {
                if record.candidates.is_empty() {
                    return AfterApproval::NoSynchronizer;
                }
                let stored_approval = record.approval.known();
                let is_used = stored_approval.is_none_or(|given| given.given_ms != approval.given_ms);
                match record.approval_request.known() {
                    Some(now) if !is_same_request(&now, request) => return AfterApproval::NeedsApproval(now.topic),
                    Some(_) if !is_used => {}
                    _ => return AfterApproval::Continues,
                }
            }
            if Instant::now() > deadline {
                return AfterApproval::Waits;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// The JSON document of `accept`.
#[derive(Serialize)]
struct AcceptJson<'a> {
    plan: Option<PlanJson<'a>>,
    refused: SetOnFailure,
    error: SetOnFailure,
    result: &'a AcceptResult,
}
