//! `etcd-sync activate`: activates the objects that still wait after a promotion, and starts the workloads.

pub mod flags;

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::waiting::is_webhook_configuration;
use etcd_sync_model::promotion::{Alive, Consent, Despite, Objection, Risks, SERVES_NOTHING};
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::waiting_keys;
use etcd_sync_pair::record::role::role;
use serde::Serialize;
use tracing::warn;

use self::flags::ActivateArgs;
use crate::checks::liveness::{PrimaryProbe, position};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandOutcome, CommandReport, Ending, palette, refuse, to_json};
use crate::switch::role::BecomePrimary;
use crate::switch::start::{self, Activated, ActivatedJson, StartRequest, Started};

/// Activates the waiting objects. Exits with code 1 if any remain, and with 3 if workloads are not ready.
pub async fn run(config: Config, options: ActivateArgs) -> Result<Ending> {
    let pair = Pair::new(&config)?;
    let Pair { standby: etcd, keys, .. } = &pair;
    let encryption = config.encryption()?;
    let guards = Guards::new(etcd, keys, &encryption, &config.scope).read().await;
    let guards = guards.context("the guards cannot be read")?;
    let is_held = guards.stops_programs();
    // A webhook configuration that waits for its backend shares nothing with the old primary.
    let is_webhook = |key: &Bytes| is_webhook_configuration(&config.scope, key);
    let has_waiting = !waiting_keys(etcd, keys).await?.iter().all(is_webhook);
    let is_proved = is_promoted_through(&pair).await?;
    if !is_proved && (is_held || has_waiting) && role(etcd).await? == Role::Primary {
        let despite = Despite::of_phrase(options.despite_live_primary.as_deref());
        ensure_primary_is_gone(&config, &pair, options.outage.silent_for, despite).await?;
    } else if !is_proved || (!is_held && has_waiting) {
        // The promotion had the full proof, or nothing will be activated. While the guards are set, the old primary's
        // etcd may run, because a rejoin needs it and refuses until they are lifted.
        ensure_primary_is_gone(&config, &pair, Duration::ZERO, Despite::Responding).await?;
    }
    let api_server = start::usable(config.api_servers.standby_cluster().await);
    let request = StartRequest { args: options.start, api_server: api_server.as_ref(), awaits_readiness: true };
    let operation = BecomePrimary::new(&config, &pair, &encryption);
    let (done, started) = Box::pin(operation.activate_and_start(request)).await?;
    let tasks = started.as_ref().map(|started| start::tasks(&started.summary())).unwrap_or_default();
    let outcome = match CommandOutcome::success_if(done.is_complete()) {
        CommandOutcome::Success if tasks.iter().any(|task| task.urgent) => CommandOutcome::ActionRequired,
        outcome => outcome,
    };
    Ok(Ending::new(ActivateReport { done, started, tasks }, Ok(outcome)))
}

/// Whether the cluster was promoted through this link, and so with the evidence that this link's primary is down.
pub async fn is_promoted_through(pair: &Pair) -> Result<bool> {
    let record = position::record(pair).await?;
    let recorded = record.promotion.get()?.zip(record.checkpoint.get()?);
    Ok(recorded.is_some_and(|(promotion, checkpoint)| promotion.primary == checkpoint.primary))
}

/// Refuses unless the link's primary is down for `silent_for`, or has given up its role. After a failover of another
/// link, it may still run and manage the same volumes.
pub async fn ensure_primary_is_gone(
    config: &Config,
    pair: &Pair,
    silent_for: Duration,
    despite: Despite,
) -> Result<()> {
    let (alive, found) = match role(&pair.primary).await {
        Ok(found) => (Some(Alive::Etcd), Some(found)),
        Err(_) => {
            let (alive, _) = PrimaryProbe::new(config, pair).await?.watch_site("primary", silent_for).await?;
            let found = match &alive {
                Some(Alive::Etcd) => Some(role(&pair.primary).await),
                Some(Alive::RecordedEtcd(endpoint)) => Some(role(&config.primary.at(endpoint).etcd()?).await),
                _ => None,
            };
            (alive, found.transpose().context("the primary serves, but its role cannot be read")?)
        }
    };
    let alive = alive.filter(|_| matches!(found, None | Some(Role::None | Role::Primary)));
    let primary = Site::primary(config);
    match Risks::of_primary(alive.clone()).decide(Consent { despite, ..Consent::default() }) {
        Ok(()) => {
            if let Some(alive) = alive {
                warn!("{alive}. It is not known whether it still uses the waiting volumes");
            }
            Ok(())
        }
        Err(_) if found.is_some() => refuse(format!(
            "the primary of pair {0} is still running and uses the volumes that are waiting here. Stop {1} first. To \
             keep it running instead, remove this pair and its waiting objects with `etcd-sync unlink {0}`",
            config.link,
            primary.or("that primary")
        )),
        Err(Objection::MayServe(alive)) => refuse(format!(
            "{alive}. It may still use the volumes that are waiting here. If it does not, run `etcd-sync activate \
             --despite-live-primary=\"{SERVES_NOTHING}\"`"
        )),
        Err(objection) => refuse(format!(
            "{objection}. It may still use the volumes that are waiting here. Stop {} first. If it is no longer the \
             primary, make its etcd reachable, so that its role can be read",
            primary.or("it")
        )),
    }
}

struct ActivateReport {
    done: Activated,
    started: Option<Started>,
    tasks: Vec<ManualTask>,
}

impl CommandReport for ActivateReport {
    fn text(&self) -> String {
        let ActivateReport { done, started, tasks } = self;
        let start = started.as_ref().map(|started| paragraph(&started.message()) + &started.causes_text());
        format!("{done}\n{}{}{}", done.gate_text(), start.unwrap_or_default(), ManualTask::text(tasks, palette()))
    }

    fn json(&self) -> serde_json::Value {
        to_json(ActivateJson { done: self.done.json(), start: self.started.as_ref() })
    }
}

/// The JSON document of `activate`.
#[derive(Serialize)]
struct ActivateJson<'a> {
    #[serde(flatten)]
    done: ActivatedJson<'a>,
    start: Option<&'a Started>,
}
