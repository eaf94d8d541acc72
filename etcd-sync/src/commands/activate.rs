//! `etcd-sync activate`: activates the objects that still wait after a promotion.

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_pair::link::gate::Gates;
use etcd_sync_pair::link::holds::Holds;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::waiting_keys;
use etcd_sync_pair::link::role::role;
use etcd_sync_planner::procedure::liveness::{Alive, Liveness, Server};
use tracing::warn;

use crate::executor::procedure::facts;
use crate::executor::procedure::liveness::probe_primary;
use crate::executor::role::{Activated, BecomePrimary};
use crate::output::{Ending, Outcome, Report, refuse, to_json};

/// Activates the waiting objects. Exits with code 1 if any remain.
pub async fn run(config: Config) -> Result<Ending> {
    let etcd = config.standby.etcd()?;
    let keys = StateKeys::new(&config.link);
    let encryption = config.encryption()?;
    // A rejoin needs the old primary's etcd, and refuses until the holds are released. So that etcd may run then.
    let holds = Holds { etcd: &etcd, keys: &keys, encryption: &encryption }.list().await;
    let has_holds = !holds.context("the holds cannot be read")?.is_empty();
    let has_gate = Gates::new(&etcd, &keys, &encryption, &config.scope).exist().await?;
    let is_only_gate_left = has_gate && waiting_keys(&etcd, &keys).await?.is_empty();
    if !(has_holds || is_only_gate_left) || promoting_link(&Pair::new(&config)?).await? != Some(PromotingLink::This) {
        refuse_if_primary_serves(&config).await?;
    }
    let done = BecomePrimary { config: &config, etcd: &etcd, keys: &keys, encryption: &encryption }
        .activate_and_finish()
        .await?;
    let outcome = Outcome::success_if(done.is_complete());
    Ok(Ending::new(done, Ok(outcome)))
}

/// The link through which a cluster was promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PromotingLink {
    This,
    Other,
}

/// Reads which link has promoted the standby. `None` if no promotion is recorded.
pub async fn promoting_link(pair: &Pair) -> Result<Option<PromotingLink>> {
    let record = facts::record(pair).await?;
    let Some((promotion, checkpoint)) = record.promotion.get()?.zip(record.checkpoint.get()?) else { return Ok(None) };
    Ok(Some(if promotion.primary == checkpoint.primary { PromotingLink::This } else { PromotingLink::Other }))
}

/// After a failover of another link, this link's primary may still run and manage the same volumes.
pub async fn refuse_if_primary_serves(config: &Config) -> Result<()> {
    if matches!(role_of_primary(config).await?, Some(Role::None | Role::Primary)) {
        return refuse(format!(
            "the primary of link {0} is still running and uses the volumes that are waiting here. Stop that primary \
             first. To keep it running instead, remove this link and its waiting objects with `etcd-sync unlink {0}`",
            config.link
        ));
    }
    Ok(())
}

/// Reads the role of the link's primary. `None` if its etcd does not serve.
async fn role_of_primary(config: &Config) -> Result<Option<Role>> {
    let pair = Pair::new(config)?;
    let error = match role(&pair.primary).await {
        Ok(role) => return Ok(Some(role)),
        Err(error) => error,
    };
    match probe_primary(config, &pair).await? {
        Liveness::Serving(Server::RecordedEtcd(endpoint)) => {
            let found = role(&config.primary.at(&endpoint).etcd()?).await;
            found.map(Some).with_context(|| format!("the primary serves at {endpoint}, but its role cannot be read"))
        }
        Liveness::Serving(Server::Etcd) => {
            role(&pair.primary).await.map(Some).context("the primary serves, but its role cannot be read")
        }
        Liveness::Unreachable => Ok(None),
        Liveness::Serving(Server::Api(url)) => refuse(format!(
            "{}. It may still use the volumes that are waiting here. Stop it first. If it is no longer the primary, make \
             its etcd reachable, so that its role can be read",
            Alive::Api(url)
        )),
        Liveness::Responding(_) | Liveness::Unknown(_) => {
            warn!(%error, "the primary responds, but it is not known whether it still uses the waiting volumes");
            Ok(None)
        }
    }
}

impl Report for Activated {
    fn text(&self) -> String {
        format!("{self}\n{}", self.gate_text())
    }

    fn json(&self) -> serde_json::Value {
        to_json(Activated::json(self))
    }
}
