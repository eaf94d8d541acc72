//! The checks before a copy, which test whether the two clusters are compatible. They also run before a switch.

mod alarms;
mod api_versions;
mod cluster_api;
mod context;
mod encryption;
mod etcd_versions;
mod ignore_lists;
mod installers;
mod links;
mod networks;
mod plugins;
mod prefix;
mod probe;
mod quota;
mod rules;
#[cfg(test)]
mod tests;
mod tokens;

use std::time::Duration;

use common_etcd::Error;
use etcd_sync_model::compare::conflicts::ServedVersions;
use etcd_sync_model::findings::Finding;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};

use super::options::Clients;

pub use self::context::CopyContext;
pub use self::links::overlap_failure;
pub use self::prefix::without_primary as prefix_without_primary;
pub use self::probe::Prober;

/// Runs all checks concurrently. Register a new check here.
pub async fn run_checks(context: &CopyContext<'_>) -> Vec<Finding> {
    let checks = [
        check(encryption::gather(context), encryption::decide),
        check(prefix::gather(context), prefix::decide),
        check(links::gather(context), links::decide),
        check(rules::gather(context), rules::decide),
        check(cluster_api::gather(context), cluster_api::decide),
        check(plugins::gather(context), plugins::decide),
        check(ignore_lists::gather(context), ignore_lists::decide),
        check(installers::gather(context), installers::decide),
        check(api_versions::gather(context), api_versions::decide),
        check(networks::gather(context), networks::decide),
        check(tokens::gather(context), tokens::decide),
        check(context.members(), etcd_versions::decide),
        check(quota::gather(context), quota::decide),
        check(context.members(), alarms::decide),
    ];
    join_all(checks).await.concat()
}

fn check<'a, T: 'a>(
    gather: impl Future<Output = T> + Send + 'a,
    decide: fn(&T) -> Vec<Finding>,
) -> BoxFuture<'a, Vec<Finding>> {
    gather.map(move |input| decide(&input)).boxed()
}

/// The result of the preflight before a copy.
pub struct CopyReport {
    pub findings: Vec<Finding>,
    /// The versions that the standby's API server serves, if it answered.
    pub served: Option<ServedVersions>,
    encryption: encryption::Input,
}

impl CopyReport {
    /// Whether the checks ran for a first sync.
    pub fn is_for_first_sync(&self) -> bool {
        self.encryption.is_first_sync
    }
}

/// Checks both clusters, without an overall timeout. Fails if an etcd cluster cannot be read, but not if a single
/// member or an API server is unreachable.
pub async fn before_copy(clients: Clients<'_>, allow_unproved_encryption: bool) -> Result<CopyReport, Error> {
    let context = CopyContext::new(clients, allow_unproved_encryption, true, Duration::MAX);
    let report = CopyReport {
        findings: run_checks(&context).await,
        served: context.served().await,
        encryption: encryption::gather(&context).await,
    };
    context.reads.failures().first_error.map_or(Ok(report), Err)
}
