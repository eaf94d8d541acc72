//! The flags that the hub and the agent share.

use common_kube::election::{self, ElectionArgs, Settings, TimingError};
use common_runtime::config::Sources;
use common_runtime::flags;
use common_runtime::logging::{LogArgs, LogConfig};
use etcd_sync_fleet_core::names;
use tracing::warn;

use crate::error::SettingError;

/// The environment variables and the configuration file of both programs.
pub const SOURCES: Sources = Sources { confirmations: &["key"], ..Sources::new("ETCD_SYNC_") };

/// The feature gates as given.
#[derive(Clone, Debug, clap::Args)]
pub struct GateArgs {
    /// Feature gates, all off by default.
    ///
    /// Both programs: SocketConnection (the tunnel) and MultiClusterService. Hub: Deployer and ShadowAPI. Agent: AppPusher.
    #[arg(long, value_name = "NAME=BOOL", value_delimiter = ',', value_parser = flags::feature_gate)]
    feature_gates: Vec<(String, bool)>,
}

/// The state of the feature gates. All are off by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gates {
    /// `SocketConnection` enables the tunnel.
    pub socket_connection: bool,
    /// `Deployer` makes the hub distribute Subscriptions.
    pub deployer: bool,
    /// `ShadowAPI` makes the hub serve the shadow API.
    pub shadow_api: bool,
    /// `AppPusher` makes the agent let the hub deploy.
    pub app_pusher: bool,
    /// `MultiClusterService` enables service discovery.
    pub multi_cluster_service: bool,
}

/// This help text mentions only the hub, because an agent remains the leader until another replica takes its Lease.
const RENEW_DEADLINE_HELP: &str =
    "Time after which a hub that cannot renew its Lease stops leading. Must be shorter than the lease duration";

/// The flags of the leader election, with shorter defaults than in Kubernetes.
#[derive(Clone, Debug, clap::Args)]
#[command(
    next_help_heading = "Leader election",
    mut_arg("leader_elect_lease_duration", |arg| arg.default_value("10s")),
    mut_arg("leader_elect_renew_deadline", |arg| arg.default_value("7s").help(RENEW_DEADLINE_HELP)),
    mut_arg("leader_elect_retry_period", |arg| arg.default_value("1s"))
)]
pub struct LeaseArgs {
    /// Namespace of the Lease, and of the agent's Secrets
    #[arg(long, value_name = "NAMESPACE", default_value = names::SYSTEM_NAMESPACE, value_parser = namespace)]
    pub leader_elect_resource_namespace: String,
    #[command(flatten)]
    timing: ElectionArgs,
}

impl GateArgs {
    /// Evaluates the gates, and logs a warning for each unknown one.
    pub fn gates(&self) -> Gates {
        let mut gates = Gates::default();
        for (name, enabled) in &self.feature_gates {
            match name.as_str() {
                "SocketConnection" => gates.socket_connection = *enabled,
                "Deployer" => gates.deployer = *enabled,
                "ShadowAPI" => gates.shadow_api = *enabled,
                "AppPusher" => gates.app_pusher = *enabled,
                "MultiClusterService" => gates.multi_cluster_service = *enabled,
                _ => warn!(gate = ?name, "ignoring an unknown feature gate"),
            }
        }
        gates
    }
}

impl LeaseArgs {
    /// The settings of an election with the Lease `name`.
    pub fn settings(&self, name: &str) -> Result<Settings, TimingError> {
        self.timing.settings(&self.leader_elect_resource_namespace, name, election::identity(name))
    }
}

/// The settings of the log. kube's own lines are hidden, because it repeats them on every retry.
pub fn log_config(args: LogArgs) -> LogConfig {
    LogConfig { debug_only: &["kube_client", "kube_runtime"], ..args.into() }
}

/// Parses the name of a namespace.
pub fn namespace(text: &str) -> Result<String, SettingError> {
    names::is_dns_label(text).then(|| text.to_owned()).ok_or(SettingError::Namespace)
}

/// Parses a cluster ID.
pub fn cluster_id(text: &str) -> Result<String, SettingError> {
    Some(text.trim().to_ascii_lowercase()).filter(|id| names::is_cluster_id(id)).ok_or(SettingError::ClusterId)
}

/// Parses the hash of a CA's public key.
pub fn ca_hash(text: &str) -> Result<String, SettingError> {
    let text = text.trim().to_ascii_lowercase();
    let digits = text.strip_prefix("sha256:").unwrap_or(&text);
    let is_valid = digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_valid.then(|| format!("sha256:{digits}")).ok_or(SettingError::CaHash)
}

/// Parses hashes that are separated by commas or white space.
pub fn ca_hashes(text: &str) -> Result<Vec<String>, SettingError> {
    text.split(',').flat_map(str::split_whitespace).map(ca_hash).collect()
}
