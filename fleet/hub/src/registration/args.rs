//! The flags of the registration.

use std::time::Duration;

use common_runtime::flags;
use etcd_sync_fleet_core::registration::hub::{CLUSTERS_MAX, PENDING_MAX, Policy};

/// The flags of the registration and the heartbeats.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Registration")]
pub struct RegistrationArgs {
    /// How new clusters are approved.
    ///
    /// A new key for a known cluster always needs manual approval.
    #[arg(long, value_name = "MODE", default_value = "auto")]
    approval: Approval,
    /// Deny new clusters when this many are registered
    #[arg(long, value_name = "N", default_value_t = CLUSTERS_MAX as u64, value_parser = flags::number(1, CLUSTERS_MAX as u64))]
    max_clusters: u64,
    /// Deny new requests when this many wait for approval
    #[arg(long, value_name = "N", default_value_t = PENDING_MAX as u64, value_parser = flags::number(1, PENDING_MAX as u64))]
    max_pending_requests: u64,
    /// Lifetime of the children's tokens.
    ///
    /// The hub renews each token after two thirds of its lifetime.
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = flags::duration("10m", "24h"))]
    pub token_lifetime: Duration,
    /// Set Ready=Unknown after this time without a heartbeat
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = flags::duration("1s", "1h"))]
    pub heartbeat_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Approval {
    /// Approve the first request for an unknown ID
    Auto,
    /// Wait for `etcd-sync-hub approve`
    Manual,
}

impl RegistrationArgs {
    pub(super) fn policy(&self) -> Policy {
        Policy {
            auto_approve: self.approval == Approval::Auto,
            clusters_max: self.max_clusters as usize,
            pending_max: self.max_pending_requests as usize,
        }
    }
}
