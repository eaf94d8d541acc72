//! `etcd-sync status`: reads the record in the standby, so it needs no running synchronizer.

pub mod flags;
mod report;

use std::time::Duration;

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::hook_record::HookRecord;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::situation::AdviceReport;
use etcd_sync_model::workloads::WorkloadReport;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::observe::observe_within;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::damaged_keys;
use etcd_sync_pair::record::links::{Link, others};
use etcd_sync_pair::saved::count_saved;
use etcd_sync_pair::saved::reverted::reverted_edits;
use etcd_sync_pair::sighting::share_observation;
use etcd_sync_pair::situation::Observer;
use etcd_sync_pair::starting::StartWatch;
use etcd_sync_pair::undo_log;
use serde_json::{Value, json};

use self::flags::StatusArgs;
use self::report::Status;
use crate::kubernetes::volumes::plan::{standby_remedy, standby_summary};
use crate::kubernetes::volumes::standby_pods;
use crate::output::text::{labelled, paragraph};
use crate::output::{CommandOutcome, CommandReport, Ending, palette};

const PODS_PAGE: i64 = 1_000;

/// Reports the link's status. Exits with code 1 unless it is replicating, and with `--fail` protected.
pub async fn run(config: Config, options: StatusArgs) -> Result<Ending> {
    let pair = Pair::new(&config)?;
    let encryption = config.encryption_or_none();
    let mut observer = Observer::for_command(&config)?;
    // Each request has its own time limit, and a slow standby must still get its report.
    let observation = Box::pin(observe_within(&pair, Duration::MAX, Duration::MAX)).await;
    let record = observation.clusters.standby.clone().context("the standby's record cannot be read")?.record;
    record.checkpoint.get()?;
    let guards = Guards::new(&pair.standby, &pair.keys, &encryption, &config.scope);
    let Pair { standby, keys, .. } = &pair;
    let read_waiting = async {
        let (waiting, _) = standby.count(&KeyRange::prefix(&keys.waiting_prefix)).await?;
        let has_volumes =
            record.role() == Role::Standby && waiting > 0 && may_have_volume_pods(&pair, &config.scope).await;
        let volume_pods = if has_volumes { standby_pods(&config, &pair).await } else { VolumePods::default() };
        anyhow::Ok((waiting, volume_pods))
    };
    let mut start = StartWatch::new(&pair, &config.scope, &encryption);
    let read_start = async { if record.role() == Role::Primary { start.report().await } else { Ok(None) } };
    let (guards, rewind, saved, damage, reverted, others, waiting, workloads, hook, advice, ()) = tokio::join!(
        Box::pin(guards.read()),
        Box::pin(undo_log::reach(standby, keys, &record)),
        Box::pin(count_saved(standby, keys)),
        Box::pin(damaged_keys(standby, keys)),
        Box::pin(reverted_edits(standby, keys)),
        Box::pin(others(standby, keys)),
        Box::pin(read_waiting),
        Box::pin(read_start),
        standby.get(&keys.uninstall_hook),
        observer.report_of(&observation),
        share_observation(&config, &pair, &observation)
    );
    let guards = guards.context("the standby's guards cannot be read")?;
    let rewind = rewind.context("the undo log cannot be read")?;
    let saved = saved.context("the saved values cannot be read")?;
    let damage = damage.context("the standby's record cannot be read")?;
    let reverted = reverted.context("the saved values cannot be read")?;
    let others = others.context("the standby's other pairs cannot be read")?;
    let (waiting, volume_pods) = waiting.context("the waiting objects cannot be read")?;
    let workloads = workloads.context("the workloads cannot be read")?;
    let (hook, _) = hook.context("the standby's record cannot be read")?;
    let hook = hook.map(|stored| HookRecord::decode(&stored.value));
    let (primary, former_primary) = match observation.former_primary() {
        Ok(role) => (observation.head, role),
        // The primary's etcd user may be limited to the synchronized prefixes.
        Err(ReadError::Denied(_)) => (observation.head, None),
        Err(error) => (Err(error), None),
    };
    let status = Status {
        standby_name: config.names().standby,
        link: config.link,
        others: others.iter().map(Link::text).collect(),
        record,
        guards,
        rewind,
        primary,
        former_primary,
        saved,
        reverted,
        damage: damage.into_iter().map(|(key, damage)| (printable(&key), damage)).collect(),
        waiting: waiting.unsigned_abs(),
        now_ms: observation.now_ms,
    };
    let outcome = CommandOutcome::success_if(if options.fail { advice.protected } else { status.is_replicating() });
    let report = StatusReport { status, advice, workloads, volume_pods, hook, is_verbose: options.verbose };
    Ok(Ending::new(report, Ok(outcome)))
}

/// Whether the standby may have a pod beside a synchronized claim. Most have none, so their volumes need not be read.
async fn may_have_volume_pods(pair: &Pair, scope: &Scope) -> bool {
    let is_excluded = |(_, namespace): (&str, &str)| scope.excluded_namespaces().iter().any(|name| name == namespace);
    let has_exceptions = scope.rules().iter().any(|rule| rule.includes());
    let may_use = |pod: &KeyValue| has_exceptions || !scope.prefix_and_namespace(&pod.key).is_some_and(is_excluded);
    Scan::keys(&pair.standby, scope.ranges_below(PODS), PODS_PAGE).any(may_use).await.unwrap_or(true)
}

struct StatusReport {
    status: Status,
    advice: AdviceReport,
    /// The workloads after a promotion, until all have been ready.
    workloads: Option<WorkloadReport>,
    /// The pods that run on the standby with a waiting volume.
    volume_pods: VolumePods,
    hook: Option<Result<HookRecord, BadRecord>>,
    is_verbose: bool,
}

impl CommandReport for StatusReport {
    fn text(&self) -> String {
        let mut notes = String::new();
        if let Some(workloads) = &self.workloads {
            notes += &format!("WORKLOADS: {}\n{}", workloads.summary(), workloads.causes_text());
        }
        match &self.hook {
            Some(Ok(hook)) => notes += &paragraph(&hook.text(self.status.now_ms)),
            Some(Err(error)) => notes += &labelled("WARNING: ", &error.to_string()),
            None => {}
        }
        if !self.volume_pods.is_empty() {
            notes += &labelled("WARNING: ", &standby_summary(&self.volume_pods));
            notes += &format!("         -> {}\n", standby_remedy(&self.volume_pods));
        }
        self.status.text(&self.advice, &notes, self.is_verbose, palette())
    }

    fn json(&self) -> Value {
        let mut document = self.status.json();
        document["situation"] = json!(self.advice);
        document["workloads"] = json!(self.workloads);
        document["standbyVolumePods"] = json!(self.volume_pods);
        document["uninstallHook"] = match &self.hook {
            None => Value::Null,
            Some(Ok(record)) => json!(record),
            Some(Err(_)) => json!({"result": "unknown"}),
        };
        document
    }
}
