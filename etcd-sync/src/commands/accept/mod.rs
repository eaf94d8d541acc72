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
use etcd_sync_pair::cluster::space::growth_by;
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
    AcceptPlan, AcceptRefusal, AcceptResult, AfterApproval, PlanJson, ResultJson, TxnOutcome, check_role, txn_outcome,
};
use crate::commands::change::{self, Change};
use crate::output::site::Site;
use crate::output::{
    CommandOutcome, CommandReport, Ending, OnRefusal, Question, SetOnFailure, dependents, refuse, to_json,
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
    let command =
        Accept { pair: &Pair::new(&config)?, encryption: &OnceCell::new(), config: &config, options: &options };
    Ok(change::run(&command, options.confirm).await.or_report(AcceptReport::default()))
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
            result: self.result.json(),
        })
    }
}

struct Accept<'a> {
    pair: &'a Pair,
    /// Loaded only for a request that needs a comparison.
    encryption: &'a OnceCell<Encryption>,
    config: &'a Config,
    options: &'a AcceptArgs,
}

/// A pending request, and the state in which it was read.
struct PendingRequest {
    record: ClusterSnapshot,
    request: ApprovalRequest,
    mod_revision: i64,
    /// The primary's Raft position before the comparison.
    mark: Option<RaftMark>,
}

/// A pending request and its losses.
struct Losses<'a> {
    pending: PendingRequest,
    /// `None` if the approval cannot remove anything.
    scan: Option<LossScan<'a>>,
    plan: AcceptPlan,
    /// The objects without a copy that the garbage collector would delete.
    dependents: Vec<KeyValue>,
    /// The space that the affected values need if they are saved in etcd.
    saved_growth: u64,
}

impl<'a> Change for Accept<'a> {
    type Facts = Option<Losses<'a>>;
    type Plan = AcceptReport;

    async fn read(&self) -> Result<Self::Facts> {
        if !self.options.confirm.dry_run {
            self.backup().check_terminal().on_refusal(NOT_APPROVED)?;
        }
        let Some(pending) = self.read_request().await.on_refusal(NOT_APPROVED)? else { return Ok(None) };
        let PendingRequest { record, request, .. } = &pending;
        let scope = &self.config.scope;
        let checkpoint = record.checkpoint.get()?;
        let mut plan = AcceptPlan::new(&self.config.link, request.clone(), now_ms());
        plan.is_first_sync = checkpoint.as_ref().is_none_or(|checkpoint| checkpoint.phase == Phase::FirstSync);
        let valid = record.approval.known().filter(|approval| approval.approves(request, plan.now_ms));
        plan.approved = valid.map(|approval| (approval.given_ms, approval.by));
        if request.topic == Topic::StandbyRestored {
            return Ok(Some(Losses { pending, scan: None, plan, dependents: Vec::new(), saved_growth: 0 }));
        }
        let encryption = self.encryption.get_or_try_init(async || self.config.encryption()).await?;
        let scan = LossScan::begin(self.pair, scope, encryption, record, checkpoint.as_ref(), request).await?;
        plan.compared = true;
        let mut saved_growth = 0;
        let mut removal = Removal::default();
        scan.losses(|standby, loss| {
            let keys = if loss == Loss::Replaced { &mut removal.replaced } else { &mut removal.removed };
            keys.insert(Bytes::copy_from_slice(&standby.key));
            saved_growth += growth_by([standby]);
            plan.add(scope, standby, loss, self.options.limit);
            Ok(())
        })
        .await?;
        let dependents = Dependents { pair: self.pair, scope, encryption }.without_copy(&removal).await?;
        plan.dependents = dependents::keys(&dependents);
        saved_growth += growth_by(&dependents);
        Ok(Some(Losses { pending, scan: Some(scan), plan, dependents, saved_growth }))
    }

    fn decide(&self, losses: &Self::Facts) -> Result<AcceptReport> {
        Ok(AcceptReport { plan: losses.as_ref().map(|losses| losses.plan.clone()), result: AcceptResult::default() })
    }

    fn plan_text(&self, report: &AcceptReport) -> String {
        match &report.plan {
            Some(plan) => plan.text(self.options.limit, &Site::standby(self.config)),
            None => "No approval is pending for this pair.\n".to_owned(),
        }
    }

    async fn question(&self, losses: &mut Self::Facts, report: &mut AcceptReport) -> Result<Option<Question>> {
        if let Some(losses) = losses {
            self.backup().show_and_check_space(self.pair, losses.saved_growth).await?;
        }
        Ok(report.plan.as_ref().map(AcceptPlan::confirmation).map(|expected| {
            Question {
                prompt: format!("Type {expected} to approve this, anything else to leave replication paused: "),
                expected,
            }
            .changing(&self.config.standby.label(), "It loses the values that the plan counts; they are saved first.")
        }))
    }

    async fn execute(&self, losses: Self::Facts, report: &mut AcceptReport) -> Result<CommandOutcome> {
        let Losses { pending, scan, mut plan, dependents, .. } = losses.context("no approval is pending")?;
        if let Some(scan) = scan.as_ref().filter(|_| plan.count() > 0) {
            self.save(scan, &plan, &dependents, &mut report.result).await?;
        }
        plan.now_ms = now_ms();
        let approval = plan.approval(pending.mark, pending.record.approval.known().as_ref(), &self.options.by);
        self.store_approval(&pending, &approval).await?;
        report.result.next = Some(self.wait_until_used(&approval, &pending.request).await);
        Ok(CommandOutcome::Success)
    }

    fn refusal_effect(_: &Self::Plan) -> Option<&'static str> {
        Some(NOT_APPROVED)
    }
}

impl Accept<'_> {
    fn backup(&self) -> Backup {
        Backup::new(SavedBy::Accept, &self.config.link, self.options.backup.clone(), self.options.in_pod)
    }

    /// Saves the current value of every affected key, and the `dependents`.
    async fn save(
        &self,
        scan: &LossScan<'_>,
        plan: &AcceptPlan,
        dependents: &[KeyValue],
        result: &mut AcceptResult,
    ) -> Result<()> {
        let backup = self.backup();
        let mut file = backup.begin_for(&self.pair.standby, plan.count() + dependents.len() as u64).await?;
        let scanned = scan.losses(|standby, _| file.add(standby, Reason::Approved)).await;
        scanned.context("cannot save the values, so nothing was approved")?;
        dependents.iter().try_for_each(|kv| file.add(kv, Reason::Dependent))?;
        result.saved = file.keys();
        result.saved_in = backup.finish(file, self.pair, &is_standby(&self.pair.keys)).await?;
        Ok(())
    }

    /// Reads the pending request, if any, and checks that it is for the current primary.
    async fn read_request(&self) -> Result<Option<PendingRequest>> {
        let Pair { primary, standby, keys } = self.pair;
        let record = read_snapshot(standby, keys).await.context("the standby's record cannot be read")?;
        check_role(record.role_value(), record.checkpoint.exists()).or_else(refuse)?;
        let (Some(request), Some(kv)) = (record.approval_request.get()?, record.approval_request.entry()) else {
            return Ok(None);
        };
        let mod_revision = kv.mod_revision;
        let reading = primary.raft_reading().await.context("the primary cannot be read")?;
        let identity = primary.identity().await.context("the primary cannot be read")?;
        let found = identity.cluster_id;
        if found != request.primary {
            return refuse(AcceptRefusal::OtherPrimary { asked: request.primary, found });
        }
        Ok(Some(PendingRequest { record, request, mod_revision, mark: reading.as_ref().map(RaftMark::of) }))
    }

    /// Stores the approval, unless the request or the cluster's role has changed.
    async fn store_approval(&self, pending: &PendingRequest, approval: &Approval) -> Result<()> {
        let Pair { standby, keys, .. } = self.pair;
        let mut revision = pending.mod_revision;
        let mut has_role = pending.record.role_entry.is_some();
        for _ in 0..TRIES {
            let error = match standby.txn(approval_txn(keys, has_role, revision, approval.encode())).await {
                Ok(reply) => match txn_outcome(&reply, &pending.request, ApprovalRequest::decode).or_else(refuse)? {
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
    result: ResultJson<'a>,
}
