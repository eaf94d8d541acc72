//! The checks before a copy, which test whether the two clusters are compatible. They also run before a switch.

pub mod alarms;
pub mod api_versions;
pub mod cluster_api;
mod context;
pub mod encryption;
pub mod etcd_versions;
pub mod ignore_lists;
pub mod installers;
pub mod links;
pub mod networks;
pub mod plugins;
pub mod prefix;
mod probe;
pub mod quota;
pub mod rules;
#[cfg(test)]
mod tests;
pub mod tokens;

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::findings::{Finding, Observed};
use etcd_sync_model::recovery::installers::Installer;
use futures_util::FutureExt;

use super::options::Clients;
use super::sources::api_servers::Discovery;
use super::sources::members::Members;
use super::sources::signer::Signer;

pub use self::context::CopyContext;
pub use self::probe::Prober;

crate::observation! {
    /// The facts that the checks before a copy use.
    pub struct CopyObservation(context: CopyContext<'_>) {
        is_first_sync: bool = context.clients.is_first_sync,
        encryption: Observed<encryption::Input> = encryption::read(context).await,
        prefixes: Observed<prefix::Input> = prefix::read(context).await,
        links: Observed<links::Input> = context.read(links::read(context.clients)).await,
        rules: Observed<rules::Input> = context.read(rules::read(context.clients)).await,
        cluster_api: Observed<cluster_api::Input> = context.read(cluster_api::read(context.clients)).await,
        plugins: Observed<plugins::Plugins> = context.read(plugins::read(context.clients)).await,
        ignore_lists: Observed<ignore_lists::IgnoreLists> = context.read(ignore_lists::read(context.clients)).await,
        installers: Observed<Vec<Installer>> = context.read(installers::read(context.clients)).await,
        /// `None` for an API server whose address is not set.
        primary_api: Observed<Option<Discovery>> = context.api(Side::Primary).await,
        standby_api: Observed<Option<Discovery>> = context.api(Side::Standby).await,
        networks: Observed<networks::Input> = networks::read(context).await,
        signers: Observed<Option<Sides<Signer>>> = tokens::read(context).await,
        primary_members: Observed<Members> = context.members(Side::Primary).await,
        standby_members: Observed<Members> = context.members(Side::Standby).await,
    }
}

/// Runs those checks of the program's list that apply before a copy.
pub type CopyChecks = fn(&CopyObservation) -> Vec<Finding>;

/// Reads both clusters, without an overall timeout. Fails if an etcd cluster cannot be read, but not if a single member
/// or an API server is unreachable.
pub async fn observe_before_copy(
    clients: Clients<'_>,
    allow_unproved_encryption: bool,
) -> Result<CopyObservation, Error> {
    let answers = Sides { primary: true, standby: true };
    let context = CopyContext::new(clients, allow_unproved_encryption, answers, Duration::MAX);
    let observation = CopyObservation::read(&context).boxed().await;
    context.first_error.into_inner().map_or(Ok(observation), Err)
}
