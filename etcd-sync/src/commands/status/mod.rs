//! `etcd-sync status`: reads the record in the standby, so it needs no running synchronizer.

pub mod report;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use common_runtime::clock::now_ms;
use common_runtime::flags::Switch;
use common_text::wrap;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::hook_record::HookRecord;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_model::situation::{self, AdviceReport};
use etcd_sync_pair::guards::gate::Gates;
use etcd_sync_pair::guards::holds::Holds;
use etcd_sync_pair::guards::pods::PodBlock;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::{damaged_keys, waiting_keys};
use etcd_sync_pair::record::links::{Link, demoted_source, others};
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::count_saved;
use etcd_sync_pair::saved::reverted::reverted_edits;
use etcd_sync_pair::situation::Observer;
use etcd_sync_pair::undo_log;
use serde::Serialize;
use serde_json::Value;

use self::report::{Candidate, Head, HeadError, Status, StatusJson};
use crate::flags::output::OutputArgs;
use crate::kubernetes::volumes::plan::{standby_remedy, standby_summary};
use crate::kubernetes::volumes::standby_pods;
use crate::output::{CommandOutcome, CommandReport, Ending, palette, to_json};

/// The timeout for reading the primary, so that an outage does not delay the report.
const PRIMARY_TIMEOUT: Duration = Duration::from_secs(3);

/// `etcd-sync status`.
#[derive(Clone, Copy, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct StatusArgs {
    #[command(flatten)]
    pub output: OutputArgs,

    /// Also show epochs, cluster IDs and revisions
    #[arg(long, switch = false)]
    pub verbose: bool,
}

/// Reports the link's status. Exits with code 1 unless it is replicating.
pub async fn run(config: Config, options: StatusArgs) -> Result<Ending> {
    let pair = Pair::new(&config)?;
    let record = read_snapshot(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    let checkpoint = record.checkpoint.get()?;
    let saved = count_saved(&pair.standby, &pair.keys).await.context("the saved values cannot be read")?;
    let damage = damaged_keys(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    let reverted = reverted_edits(&pair.standby, &pair.keys).await.context("the saved values cannot be read")?;
    let others = others(&pair.standby, &pair.keys).await.context("the standby's other links cannot be read")?;
    let waiting = waiting_keys(&pair.standby, &pair.keys).await.context("the waiting objects cannot be read")?;
    let encryption = &config.encryption_or_none();
    let holds = Holds { etcd: &pair.standby, keys: &pair.keys, encryption }
        .names()
        .await
        .context("the holds cannot be read")?;
    let gates = Gates::new(&pair.standby, &pair.keys, encryption, &config.scope);
    let has_gate = gates.exist().await.context("the gate cannot be read")?;
    let block = PodBlock::new(&pair.standby, &config.scope);
    let has_pod_block = block.exists().await.context("the pod block cannot be read")?;
    let rewind = undo_log::reach(&pair.standby, &pair.keys, &record).await.context("the undo log cannot be read")?;
    let mut observer = Observer::for_command(&config)?.with_standby_record(record.clone());
    let is_standby = record.role() == Role::Standby;
    let read_pods = async {
        if is_standby && !waiting.is_empty() { standby_pods(&config, &pair).await } else { VolumePods::default() }
    };
    let read_hook = pair.standby.get(&pair.keys.uninstall_hook);
    let (primary, advice, volume_pods, hook) =
        tokio::join!(read_primary(&pair, is_standby), observer.report(), read_pods, read_hook);
    let (hook, _) = hook.context("the standby's record cannot be read")?;
    let hook = hook.map(|stored| HookRecord::decode(&stored.value));
    let (primary, demoted_source) = match primary {
        Ok((head, demoted_source)) => (Ok(head), demoted_source),
        Err(error) => (Err(error), None),
    };
    let verdict = record.current_verdict();
    let status = Status {
        link: config.link,
        others: others.iter().map(Link::text).collect(),
        role: record.role(),
        role_text: record.role_entry.as_ref().map(|kv| printable(&kv.value)),
        checkpoint,
        promotion: record.promotion.known(),
        copied: record.copied.as_ref().and_then(|kv| serde_json::from_slice(&kv.value).ok()),
        approval_request: record.approval_request.known(),
        approval: record.approval.known(),
        saved,
        reverted,
        damage: damage.into_iter().map(|(key, damage)| (printable(&key), damage)).collect(),
        waiting: waiting.len() as u64,
        holds,
        has_gate,
        has_pod_block,
        rewind,
        candidates: record.candidates.into_iter().map(candidate).collect(),
        condition: record.condition,
        read_back: record.read_back,
        paused_kinds: record.paused_kinds,
        last_check: verdict,
        primary,
        demoted_source,
        contact: record.primary_contact,
        standby_revision: record.revision,
        now_ms: now_ms(),
    };
    let outcome = CommandOutcome::success_if(status.is_replicating());
    Ok(Ending::new(StatusReport { status, advice, volume_pods, hook, is_verbose: options.verbose }, Ok(outcome)))
}

/// Reads the primary's position and, for a standby, whether that primary was demoted.
async fn read_primary(pair: &Pair, is_standby: bool) -> Result<(Head, Option<String>), HeadError> {
    let identity = tokio::time::timeout(PRIMARY_TIMEOUT, pair.primary.identity()).await;
    let identity = identity.map_err(|_| HeadError::TimedOut(PRIMARY_TIMEOUT))?;
    let identity = identity.map_err(|error| HeadError::Failed(error.to_string()))?;
    let head = Head { cluster: identity.cluster_id, revision: PrimaryRevision(identity.revision) };
    if !is_standby {
        return Ok((head, None));
    }
    match demoted_source(pair).await {
        Ok(demoted) => Ok((head, demoted)),
        // The primary's etcd user may be limited to the synchronized prefixes.
        Err(common_etcd::Error::PermissionDenied { .. }) => Ok((head, None)),
        Err(error) => Err(HeadError::Failed(error.to_string())),
    }
}

struct StatusReport {
    status: Status,
    advice: AdviceReport,
    /// The pods that run on the standby with a waiting volume.
    volume_pods: VolumePods,
    hook: Option<Result<HookRecord, BadRecord>>,
    is_verbose: bool,
}

impl CommandReport for StatusReport {
    fn text(&self) -> String {
        let mut text = self.status.text(&self.advice, self.is_verbose, palette());
        match &self.hook {
            Some(Ok(hook)) => text += &wrap(&hook.text(self.status.now_ms), "", ""),
            Some(Err(error)) => text += &wrap(&error.to_string(), "WARNING: ", "         "),
            None => {}
        }
        if !self.volume_pods.is_empty() {
            text += &wrap(&standby_summary(&self.volume_pods), "WARNING: ", "         ");
            text += &format!("         -> {}\n", standby_remedy(&self.volume_pods));
        }
        text
    }

    fn json(&self) -> Value {
        let hook = self.hook.as_ref().map(|hook| match hook {
            Ok(record) => HookJson::Read(record),
            Err(_) => HookJson::Unreadable { result: "unknown" },
        });
        etcd_sync_pair::compat::output::status(to_json(StatusReportJson {
            status: self.status.json(),
            situation: &self.advice,
            standby_volume_pods: &self.volume_pods,
            uninstall_hook: hook,
        }))
    }
}

fn candidate(found: etcd_sync_model::snapshot::Candidate) -> Candidate {
    Candidate { holder: found.holder, epoch: found.epoch }
}

/// The JSON document of `status`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StatusReportJson<'a> {
    #[serde(flatten)]
    status: StatusJson<'a>,
    situation: &'a situation::AdviceReport,
    standby_volume_pods: &'a VolumePods,
    uninstall_hook: Option<HookJson<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum HookJson<'a> {
    Read(&'a HookRecord),
    Unreadable { result: &'static str },
}
