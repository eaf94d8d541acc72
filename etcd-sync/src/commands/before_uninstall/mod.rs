//! `etcd-sync before-uninstall`: the chart's pre-delete hook. It activates the waiting objects and lifts the guards
//! if a failover would need no flag. Otherwise it blocks the uninstallation while objects or programs wait, so that they
//! are not left behind. It never blocks the removal of an installation that has never worked.

pub mod flags;
mod plan;
mod record;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use common_runtime::retry::{self, Retryable};
use common_text::causes;
use common_text::style::Palette;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::role::{Promotion, PromotionKind, Role};
use etcd_sync_core::link::state::{Checkpoint, StateKeys};
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::hook_record::HookResult;
use etcd_sync_model::journal::account::Account;
use etcd_sync_model::journal::{StartSummary, loss_report};
use etcd_sync_model::promotion::{Despite, Risks};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::damage::{History, Scanner};
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links;
use etcd_sync_pair::record::snapshot::read_snapshot;
use tracing::warn;

use self::flags::BeforeUninstallArgs;
use self::plan::{Task, UninstallRefusal, WaitingState};
use super::activate::{ensure_primary_is_gone, is_promoted_through};
use super::bootstrap::owners;
use crate::checks::liveness::{PrimaryProbe, share_sighting};
use crate::checks::{ReadinessConfig, SwitchOptions, without_primary};
use crate::output::guards::staying_text;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandOutcome, Refused, print, refuse};
use crate::switch::plan::SwitchRefusal;
use crate::switch::promotion::read_standby;
use crate::switch::role::{BecomePrimary, PromotionRequest};
use crate::switch::start::{self, StartRequest};

/// The time limit for reading the standby's etcd, which may be electing a leader.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The time limit for scanning the standby's history. Helm does not wait long for its hook.
const SCAN_TIMEOUT: Duration = Duration::from_secs(20);

/// Activates the waiting objects if this cluster takes over. Exit code 1 blocks the uninstallation.
pub async fn run(config: Config, options: BeforeUninstallArgs) -> Result<CommandOutcome> {
    let waiting = match read_state(&config).await {
        Ok(waiting) => waiting,
        Err(error) => return Ok(allow_unchecked(&causes(error.as_ref()))),
    };
    let ended = handle_waiting_objects(&config, waiting, options.outage.silent_for).await;
    if let Err(error) = record::store(&config, &ended).await {
        warn!(error = format!("{error:#}"), "this result could not be stored for `etcd-sync status`");
    }
    if let Some(release) = &options.release {
        if ended.is_err() {
            print(&release.rollback_advice());
        } else if let Err(error) = Box::pin(owners::assign(&config, &release.namespace)).await {
            print(&format!("The other credentials stay. Delete them yourself (docs/upgrades.md): {error:#}\n"));
        }
    }
    ended.map(|_| CommandOutcome::Success)
}

async fn handle_waiting_objects(config: &Config, waiting: WaitingState, silent_for: Duration) -> Result<HookResult> {
    if waiting.is_rewinding {
        return refuse(SwitchRefusal::Rewinding { link: waiting.link });
    }
    let task = waiting.task();
    if let Task::Nothing(reason) = task {
        return Ok(allow(&waiting, &reason.to_string()));
    }
    // Load the encryption configuration before anything changes, because the activation needs it.
    let pair = Pair::new(config)?;
    let encryption = config.encryption()?;
    let operation = BecomePrimary::new(config, &pair, &encryption);
    if task == Task::Promote {
        match promote(operation, &pair, &waiting, silent_for).await {
            Err(error) if is_primary_alive(&error) && !waiting.has_pending() => {
                return Ok(allow(
                    &waiting,
                    "nothing waits, and the primary is not down, so this cluster stays a standby",
                ));
            }
            promoted => print(&format!("{}.\n", promoted?)),
        }
    } else if !is_promoted_through(&pair).await? {
        ensure_primary_is_gone(config, &pair, silent_for, Despite::Silence).await?;
    }
    let api_server = start::usable(config.api_servers.standby_cluster().await);
    let (done, started) = Box::pin(operation.activate_and_start(StartRequest::brief(api_server.as_ref()))).await?;
    print(done.gate_text());
    if let Some(started) = started {
        print(&(paragraph(&started.message()) + &started.causes_text()));
        if started.pods_blocked {
            return refuse(UninstallRefusal::WebhooksDown);
        }
        // The hook does not wait for the workloads, so those that are still starting are no task.
        let tasks = start::tasks(&StartSummary { ready: started.workloads.wanted, ..started.summary() });
        print(&ManualTask::list(&tasks, Palette::PLAIN));
    }
    if !done.is_complete() {
        return refuse(UninstallRefusal::NotActivated { done: done.to_string() });
    }
    print(&format!("{done}. The synchronizer can be uninstalled.\n"));
    Ok(HookResult::Activated)
}

/// Lets the uninstallation go through without a change.
fn allow(waiting: &WaitingState, reason: &str) -> HookResult {
    print(&format!("The synchronizer can be uninstalled: {reason}.\n{}", staying_text(&waiting.guards)));
    HookResult::Allowed
}

/// Whether the hook has refused because the primary is not proved to be down.
fn is_primary_alive(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Refused>()
        .is_some_and(|refused| matches!(refused.as_ref(), Some(UninstallRefusal::Alive { .. })))
}

/// Reports that the check failed, and allows the uninstallation. Most likely, this installation has never worked.
pub fn allow_unchecked(reason: &str) -> CommandOutcome {
    print(&format!(
        "The synchronizer can be uninstalled, but the check for waiting volumes failed: {reason}\n\
         If this cluster was synchronized, its objects keep waiting and its guards and credentials stay. If it must take \
         over, promote it with `etcd-sync failover`.\n"
    ));
    CommandOutcome::Success
}

async fn read_state(config: &Config) -> Result<WaitingState> {
    let standby = config.standby.etcd()?;
    let keys = StateKeys::new(&config.link);
    let began = Instant::now();
    let all = ReadRange { range: KeyRange::prefix(&keys.waiting_prefix), limit: 1, keys_only: true, revision: 0 };
    let encryption = &config.encryption_or_none();
    let read = || async {
        let guards = Guards::new(&standby, &keys, encryption, &config.scope);
        let (record, found) = tokio::try_join!(read_snapshot(&standby, &keys), guards.read())?;
        let rules = PodRules::current(&config.scope, record.checkpoint.known().as_ref());
        // The block of a demotion or an unfinished discard is not in the checkpoint, and covers more namespaces.
        let rules = PodRules { is_restarting: rules.is_restarting || record.role() != Role::Standby, ..rules };
        let blocks_pods =
            found.has_pod_block && guards.pods(&guards.scope_for(&config.scope, &rules).await?).are_wanted().await?;
        Ok((record, standby.read(all.clone()).await?.count, found, blocks_pods))
    };
    let (record, objects, guards, blocks_pods) = read
        .retry(retry::constant(RETRY_DELAY))
        .when(|error: &common_etcd::Error| error.is_transient() && began.elapsed() < READ_TIMEOUT)
        .notify(|error, _| warn!(%error, "the standby's etcd cannot be read: trying again"))
        .await
        .context("the standby's etcd cannot be read")?;
    let checkpoint = record.checkpoint.get()?;
    let is_rewinding = checkpoint.as_ref().is_some_and(Checkpoint::is_rewinding);
    let phase = checkpoint.map(|checkpoint| checkpoint.phase);
    let role = record.role();
    Ok(WaitingState {
        link: config.link.clone(),
        objects: objects.unsigned_abs(),
        guards,
        blocks_pods,
        role,
        phase,
        is_rewinding,
    })
}

/// Promotes this cluster if a failover would need no flag. After that, no synchronizer can write to it.
async fn promote(
    operation: BecomePrimary<'_>,
    pair: &Pair,
    waiting: &WaitingState,
    silent_for: Duration,
) -> Result<String> {
    let BecomePrimary { config, encryption, .. } = operation;
    let probe = PrimaryProbe::new(config, pair).await?;
    let (alive, position) = probe.watch(silent_for, Despite::Silence).await?;
    share_sighting(pair, alive.as_ref()).await;
    waiting.decide(&Risks::of_primary(alive), &[]).or_else(refuse)?;
    let readiness = ReadinessConfig::default();
    let options = SwitchOptions::new(config, encryption, &readiness);
    let options = SwitchOptions { standby: Some(&pair.standby), is_emergency: true, ..options };
    let preflight = Box::pin(without_primary(&options)).await?;
    let mut scanner =
        Scanner::new(History { standby: &pair.standby, keys: &pair.keys, scope: &config.scope, encryption });
    let mut account = Account::at(position.loss);
    let phase = position.checkpoint.phase;
    let (risks, standby) =
        Box::pin(read_standby(pair, phase, preflight, &mut scanner, SCAN_TIMEOUT, None, &mut account)).await;
    // The hook repairs nothing.
    let risks = Risks { missed: risks.missed + risks.repairable, repairable: 0, ..risks };
    let precondition = async |record: &ClusterSnapshot, checkpoint: &Checkpoint| {
        let open_run = record.open_run.as_ref().map(|run| printable(&run.value));
        let other =
            links::other_receiving_links(&pair.standby, &pair.keys).await?.into_iter().next().map(|(name, _)| name);
        waiting.ensure_alone(open_run, other).or_else(refuse)?;
        let alive = probe.recheck(&position.contacts, record, false).await;
        waiting.decide(&Risks { alive, phase: checkpoint.phase, ..risks.clone() }, &standby.findings).or_else(refuse)
    };
    let request = PromotionRequest::new(PromotionKind::Failover, Promotion::BY_UNINSTALLATION);
    let message = operation.promote_or_fail(PromotionRequest { needs_silence: true, ..request }, precondition).await?;
    Ok(format!("{}\n{message}", loss_report::text(&account)))
}
