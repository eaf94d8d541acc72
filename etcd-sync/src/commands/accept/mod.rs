//! `etcd-sync accept`: shows the pending request and its losses, saves the affected values, and stores the approval.

pub mod flags;

use std::io::IsTerminal;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use common_etcd::WriteError;
use common_runtime::clock::now_ms;
use common_runtime::retry;
use etcd_sync_compat::approvals::{decode_request, encode_approval};
use etcd_sync_config::Config;
use etcd_sync_core::link::approval::{Approval, ApprovalRequest, Topic, is_same_request};
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::history::RaftMark;
use etcd_sync_core::link::state::{Phase, cluster_id_text};
use etcd_sync_inspect::losses::LossScan;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::Record;
use etcd_sync_planner::accept::{AcceptResult, AfterApproval, Plan, Refusal, TxnOutcome, check_role, txn_outcome};
use etcd_sync_recovery::approval::approval_txn;
use etcd_sync_state::saved::{FORMAT, FileHeader, Location, SavedBy, file_name};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use self::flags::AcceptArgs;
use crate::executor::save_to::SaveTo;
use crate::executor::saved_file::SavedFileWriter;
use crate::flags::output::BackupDestination;
use crate::output::{Ending, OnRefusal, Outcome, Report, refuse, show};

/// Maximum attempts to write the approval. A write is retried after a transient error, or if the synchronizer has
/// stored the same request again.
const TRIES: usize = 5;
const PAUSE: Duration = Duration::from_millis(500);

/// How long to wait for replication to resume. A paused synchronizer polls every five seconds, then rereads both
/// histories.
const RESUME_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Approves the pending request. Exits with code 1 if refused or not confirmed.
pub async fn run(config: Config, options: AcceptArgs) -> Result<Ending> {
    let command = Command { pair: Pair::new(&config)?, config: &config, options: &options };
    let mut report = AcceptReport::default();
    let approved = command.approve(&mut report).await.on_refusal("nothing was approved");
    Ok(Ending::new(report, approved.map(|()| Outcome::Success)))
}

#[derive(Default)]
struct AcceptReport {
    plan: Option<Plan>,
    result: AcceptResult,
}

impl Report for AcceptReport {
    fn text(&self) -> String {
        if self.result.next.is_some() { format!("\n{}", self.result.text()) } else { String::new() }
    }

    fn json(&self) -> Value {
        json!({ "plan": self.plan.as_ref().map(Plan::json), "refused": null, "error": null, "result": self.result.json() })
    }
}

struct Command<'a> {
    pair: Pair,
    config: &'a Config,
    options: &'a AcceptArgs,
}

/// A pending request, and the state in which it was read.
struct PendingRequest {
    record: Record,
    request: ApprovalRequest,
    mod_revision: i64,
    /// The primary's Raft position before the comparison.
    mark: Option<RaftMark>,
}

impl Command<'_> {
    async fn approve(&self, report: &mut AcceptReport) -> Result<()> {
        let saves_to_stdout = self.options.backup == Some(BackupDestination::Stdout) && !self.options.confirm.dry_run;
        if saves_to_stdout && std::io::stdout().is_terminal() {
            return refuse(Refusal::Terminal);
        }
        let Some(pending) = self.read_request().await? else {
            show("No approval is pending for this link.\n");
            return Ok(());
        };
        let encryption = self.config.encryption()?;
        let scan = self.prepare_scan(&pending, &encryption).await?;
        let limit = self.options.limit;
        let plan = report.plan.insert(Plan::new(&self.config.link, pending.request.clone(), now_ms()));
        plan.is_first_sync = pending.record.checkpoint()?.is_none_or(|checkpoint| checkpoint.phase == Phase::FirstSync);
        let earlier = pending.record.approval().ok().flatten();
        let valid = earlier.as_ref().filter(|approval| approval.approves(&pending.request, plan.now_ms));
        plan.approved = valid.map(|approval| (approval.given_ms, approval.by.clone()));
        if let Some(scan) = &scan {
            plan.compared = true;
            scan.losses(|standby, loss| {
                plan.add(&self.config.scope, standby, loss, limit);
                Ok(())
            })
            .await?;
        }
        show(&plan.text(limit));
        if self.options.confirm.dry_run {
            return Ok(());
        }
        let expected = plan.confirmation();
        let prompt = format!("Type {expected} to approve this, anything else to leave replication paused: ");
        self.options.confirm.ask(&prompt, &expected)?.or_refuse()?;
        if let Some(scan) = scan.as_ref().filter(|_| plan.count() > 0) {
            self.save(scan, plan, &mut report.result).await?;
        }
        plan.now_ms = now_ms();
        let approval = plan.approval(pending.mark, earlier.as_ref(), &self.options.by);
        self.store_approval(&pending, &approval).await?;
        report.result.next = Some(self.wait_until_used(&approval, &pending.request).await);
        Ok(())
    }

    /// Reads the pending request, if any, and checks that it is for the current primary.
    async fn read_request(&self) -> Result<Option<PendingRequest>> {
        let Pair { primary, standby, keys } = &self.pair;
        let record = Record::read(standby, keys).await.context("the standby's record cannot be read")?;
        check_role(record.role.as_ref().map(|role| &role.value[..]), record.checkpoint.is_some()).or_else(refuse)?;
        let (Some(request), Some(kv)) = (record.approval_request()?, &record.approval_request) else { return Ok(None) };
        let mod_revision = kv.mod_revision;
        let reading = primary.raft_reading().await.context("the primary cannot be read")?;
        let identity = primary.identity().await.context("the primary cannot be read")?;
        let found = cluster_id_text(identity.cluster_id);
        if found != request.primary {
            return refuse(Refusal::OtherPrimary { asked: request.primary, found });
        }
        Ok(Some(PendingRequest { record, request, mod_revision, mark: reading.as_ref().map(RaftMark::of) }))
    }

    /// Prepares the comparison. Returns `None` if the approval cannot remove anything.
    async fn prepare_scan<'b>(
        &'b self,
        pending: &PendingRequest,
        encryption: &'b common_kms::Encryption,
    ) -> Result<Option<LossScan<'b>>> {
        let checkpoint = pending.record.checkpoint()?;
        if pending.request.topic == Topic::StandbyRestored {
            return Ok(None);
        }
        let PendingRequest { record, request, .. } = pending;
        Ok(Some(
            LossScan::begin(&self.pair, &self.config.scope, encryption, record, checkpoint.as_ref(), request).await?,
        ))
    }

    /// Saves the current value of every affected key.
    async fn save(&self, scan: &LossScan<'_>, plan: &Plan, given: &mut AcceptResult) -> Result<()> {
        let at = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let identity = self.pair.standby.identity().await?;
        let path = match &self.options.backup {
            Some(BackupDestination::File(path)) => Some(path.clone()),
            Some(BackupDestination::Stdout) | None => None,
        };
        let to_stdout = self.options.backup == Some(BackupDestination::Stdout);
        let place = SaveTo::new(path, self.options.in_pod, || file_name(SavedBy::Accept, &self.config.link, &at));
        let head = FileHeader {
            etcd_sync_saved_keys: FORMAT,
            what: SavedBy::Accept,
            link: self.config.link.clone(),
            cluster: cluster_id_text(identity.cluster_id),
            revision: identity.revision,
            at,
            keys: plan.count(),
        };
        let mut file =
            if to_stdout { SavedFileWriter::to_stdout(&head)? } else { SavedFileWriter::create(&place.path, &head)? };
        let mut saved = 0;
        scan.losses(|standby, _| {
            saved += 1;
            file.add(standby, head.what.reason())
        })
        .await
        .context("cannot save the values, so nothing was approved")?;
        file.finish()?;
        given.saved = saved;
        given.saved_in = Some(match to_stdout {
            true => Location::Stdout,
            false => place.persist(&place.path, &self.pair, &is_standby(&self.pair.keys), Refusal::InPod).await?,
        });
        Ok(())
    }

    /// Stores the approval, unless the request or the cluster's role has changed.
    async fn store_approval(&self, pending: &PendingRequest, approval: &Approval) -> Result<()> {
        let Pair { standby, keys, .. } = &self.pair;
        let mut revision = pending.mod_revision;
        let mut has_role = pending.record.role.is_some();
        for _ in 0..TRIES {
            let error = match standby.txn(approval_txn(keys, has_role, revision, encode_approval(approval))).await {
                Ok(reply) => match txn_outcome(&reply, &pending.request, decode_request).or_else(refuse)? {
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
            if let Ok(record) = Record::read(&self.pair.standby, &self.pair.keys).await {
                if record.candidates.is_empty() {
                    return AfterApproval::NoSynchronizer;
                }
                let stored_approval = record.approval().ok().flatten();
                let is_used = stored_approval.is_none_or(|given| given.given_ms != approval.given_ms);
                match record.approval_request().ok().flatten() {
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
