//! `etcd-sync activate`: activates the objects that still wait after a promotion, and starts the workloads.

pub mod flags;

use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::link::waiting::is_webhook_configuration;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::waiting_keys;
use etcd_sync_pair::record::role::role;
use serde::Serialize;
use tracing::warn;

use self::flags::ActivateArgs;
use crate::checks::liveness::evidence::{Alive, Liveness, SERVES_NOTHING, Server};
use crate::checks::liveness::{PrimaryProbe, position};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::output::text::paragraph;
use crate::output::{CommandOutcome, CommandReport, Ending, palette, refuse, to_json};
use crate::switch::role::BecomePrimary;
use crate::switch::start::{self, Activated, ActivatedJson, StartRequest, Started};

/// The proof that a primary whose role cannot be read is down.
#[derive(Clone, Copy, Debug)]
pub enum Proof {
    /// One probe must not find it serving. The promotion had the full proof, or nothing will be activated.
    OneProbe,
    /// As in a failover, it must not respond for this time, unless the operator confirms that it serves nothing.
    Needed { silent_for: Duration, serves_nothing: bool },
}

/// Activates the waiting objects. Exits with code 1 if any remain, and with 3 if workloads are not ready.
pub async fn run(config: Config, options: ActivateArgs) -> Result<Ending> {
    let etcd = config.standby.etcd()?;
    let keys = StateKeys::new(&config.link);
    let encryption = config.encryption()?;
    let guards = Guards::new(&etcd, &keys, &encryption, &config.scope).read().await;
    let guards = guards.context("the guards cannot be read")?;
    let is_held = guards.stops_programs();
    // A webhook configuration that waits for its backend shares nothing with the old primary.
    let is_webhook = |key: &Bytes| is_webhook_configuration(&config.scope, key);
    let has_waiting = !waiting_keys(&etcd, &keys).await?.iter().all(is_webhook);
    if promoting_link(&Pair::new(&config)?).await? == Some(PromotingLink::This) {
        // A rejoin needs the old primary's etcd, and refuses until the guards are lifted. So that etcd may run then.
        if !is_held && has_waiting {
            refuse_if_primary_serves(&config, Proof::OneProbe).await?;
        }
    } else {
        let will_activate = (is_held || has_waiting) && role(&etcd).await? == Role::Primary;
        let serves_nothing = options.despite_live_primary.is_some();
        let needed = Proof::Needed { silent_for: options.outage.silent_for, serves_nothing };
        refuse_if_primary_serves(&config, if will_activate { needed } else { Proof::OneProbe }).await?;
    }
    let api_server = start::usable(config.api_servers.standby_cluster().await);
    let request = StartRequest { args: options.start, api_server: api_server.as_ref(), awaits_readiness: true };
    let operation = BecomePrimary { config: &config, etcd: &etcd, keys: &keys, encryption: &encryption };
    let (done, started) = Box::pin(operation.activate_and_start(request)).await?;
    let tasks = started.as_ref().map(|started| start::tasks(&started.summary())).unwrap_or_default();
    let outcome = match CommandOutcome::success_if(done.is_complete()) {
        CommandOutcome::Success if tasks.iter().any(|task| task.urgent) => CommandOutcome::ActionRequired,
        outcome => outcome,
    };
    Ok(Ending::new(ActivateReport { done, started, tasks }, Ok(outcome)))
}

/// The link through which a cluster was promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotingLink {
    This,
    Other,
}

/// Reads which link has promoted the standby. `None` if no promotion is recorded.
pub async fn promoting_link(pair: &Pair) -> Result<Option<PromotingLink>> {
    let record = position::record(pair).await?;
    let Some((promotion, checkpoint)) = record.promotion.get()?.zip(record.checkpoint.get()?) else { return Ok(None) };
    Ok(Some(if promotion.primary == checkpoint.primary { PromotingLink::This } else { PromotingLink::Other }))
}

/// After a failover of another link, this link's primary may still run and manage the same volumes.
pub async fn refuse_if_primary_serves(config: &Config, proof: Proof) -> Result<()> {
    if matches!(role_of_primary(config, proof).await?, Some(Role::None | Role::Primary)) {
        return refuse(format!(
            "the primary of pair {0} is still running and uses the volumes that are waiting here. Stop {1} first. To \
             keep it running instead, remove this pair and its waiting objects with `etcd-sync unlink {0}`",
            config.link,
            Site::primary(config).or("that primary")
        ));
    }
    Ok(())
}

/// Reads the role of the link's primary. `None` if its etcd does not serve.
async fn role_of_primary(config: &Config, proof: Proof) -> Result<Option<Role>> {
    let pair = Pair::new(config)?;
    let error = match role(&pair.primary).await {
        Ok(role) => return Ok(Some(role)),
        Err(error) => error,
    };
    let probe = PrimaryProbe::new(config, &pair).await?;
    let mut liveness = probe.once().await;
    if let Proof::Needed { silent_for, .. } = proof {
        liveness = probe.repeat_for(liveness, "primary", silent_for).await;
    }
    match liveness {
        Liveness::Serving(Server::RecordedEtcd(endpoint)) => {
            let found = role(&config.primary.at(&endpoint).etcd()?).await;
            found.map(Some).with_context(|| format!("the primary serves at {endpoint}, but its role cannot be read"))
        }
        Liveness::Serving(Server::Etcd | Server::Observed) => {
            role(&pair.primary).await.map(Some).context("the primary serves, but its role cannot be read")
        }
        Liveness::Unreachable => Ok(None),
        Liveness::Serving(Server::Api(url)) => refuse(format!(
            "{}. It may still use the volumes that are waiting here. Stop {} first. If it is no longer the primary, \
             make its etcd reachable, so that its role can be read",
            Alive::Api(url),
            Site::primary(config).or("it")
        )),
        Liveness::Responding(_) | Liveness::Unknown(_) => match (proof, liveness.evidence(false)) {
            (Proof::Needed { serves_nothing: false, .. }, Some(alive)) => refuse(format!(
                "{alive}. It may still use the volumes that are waiting here. If it does not, run `etcd-sync activate \
                 --despite-live-primary=\"{SERVES_NOTHING}\"`"
            )),
            _ => {
                warn!(%error, "the primary responds, but it is not known whether it still uses the waiting volumes");
                Ok(None)
            }
        },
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
