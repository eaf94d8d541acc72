//! Decides from the gate whether the hub may write synchronized objects.

use std::future::pending;
use std::time::Duration;

use common_kube::{gate, role};
use etcd_sync_fleet_api::{StateLog, flags};
use kube::Client;
use tracing::info;

use crate::context::Hub;

/// The polling interval for the role. A watch could stall during a promotion.
const READ_INTERVAL: Duration = Duration::from_millis(500);
/// The role is unknown after this time without a successful read. One failed read does not restart the controllers.
const UNKNOWN_AFTER: Duration = Duration::from_secs(10);

/// The flags of a hub in a pair.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Role")]
pub struct RoleArgs {
    /// Where to read the cluster's role
    #[arg(long, value_name = "SOURCE", default_value = "gate")]
    role_from: RoleFrom,
    /// ID of the other cluster of this pair.
    ///
    /// The hub serves that cluster even on a standby, and marks its objects as cluster-local.
    #[arg(long, value_name = "ID", value_parser = flags::cluster_id)]
    pub peer_cluster_id: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum RoleFrom {
    /// Write unless the gate kube-public/etcd-sync exists
    Gate,
    /// The cluster is not part of a pair
    None,
}

/// The cluster's role, as far as the hub can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// The cluster has no gate.
    NoGate,
    /// The cluster has the gate.
    Standby,
    /// The gate cannot be read.
    Unreadable,
}

impl State {
    /// Reads the cluster's role once.
    pub async fn read(parent: &Client) -> Result<State, common_kube::Error> {
        let what = format!("read the gate {}/{}", gate::NAMESPACE, gate::NAME);
        let gate = common_kube::request("parent", &what, gate::read(parent.clone())).await?;
        Ok(if gate.is_some() { State::Standby } else { State::NoGate })
    }

    /// Whether the hub may write synchronized objects.
    pub fn allows_writes(self) -> bool {
        self == State::NoGate
    }

    /// Names the role, or the reason why it is unknown.
    pub fn describe(self) -> String {
        let gate = format!("{}/{}", gate::NAMESPACE, gate::NAME);
        match self {
            State::NoGate => format!("the cluster is not a standby, because it has no gate {gate}"),
            State::Standby => format!("the cluster is a standby, because it has the gate {gate}"),
            State::Unreadable => format!("the role is unknown, because the gate {gate} cannot be read"),
        }
    }
}

impl RoleArgs {
    /// Whether the flags tell the hub to write in any role.
    pub fn ignores_role(&self) -> bool {
        self.role_from == RoleFrom::None
    }
}

/// Reads the cluster's role. Returns a background task that keeps [`Hub::writable`] current.
pub async fn start(hub: &Hub, args: &RoleArgs) -> impl Future<Output = ()> {
    let mut log = StateLog::default();
    let mut current = None;
    if args.ignores_role() {
        hub.writable.send_replace(true);
    } else {
        let state = log.record(State::read(&hub.client).await).unwrap_or(State::Unreadable);
        apply(hub, &mut current, state);
    }
    async move {
        if args.ignores_role() {
            return pending().await;
        }
        let read = || State::read(&hub.client);
        let never = role::follow(read, READ_INTERVAL, UNKNOWN_AFTER, |result| {
            if let Some(state) = result.map_or(Some(State::Unreadable), |result| log.record(result)) {
                apply(hub, &mut current, state);
            }
        });
        match never.await {}
    }
}

/// Passes a changed state on to the controllers, the metrics and the log.
fn apply(hub: &Hub, current: &mut Option<State>, state: State) {
    if *current == Some(state) {
        return;
    }
    let allowed = state.allows_writes();
    hub.writable.send_if_modified(|writable| std::mem::replace(writable, allowed) != allowed);
    hub.set_role_known(state != State::Unreadable);
    info!("{}; writing {}", state.describe(), if allowed { "all objects" } else { "only cluster-local objects" });
    *current = Some(state);
}
