//! Checks that the platform's workload clusters are copied, and that the objects of its cluster `global` are not.

use common_etcd::Error;
use common_text::first;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::rules::Rule;
use etcd_sync_planner::cluster_api::{CLUSTERS, GROUPS, NAMESPACE, PlatformObjects, SECRETS};
use etcd_sync_planner::preflight::{Check, Finding, WarningId};

use super::context::CopyContext;
use crate::options::Clients;

const EXAMPLE: &str = "docs/examples/bare-metal.rules";

/// The objects in one request. The Secrets include large Helm releases.
const PAGE: i64 = 50;

/// The most objects that a finding names.
const NAMED_MAX: usize = 10;

pub async fn gather(context: &CopyContext<'_>) -> PlatformObjects {
    context.read(Check::Rules, Box::pin(read(context.clients))).await
}

pub fn decide(objects: &PlatformObjects) -> Vec<Finding> {
    let mut findings = Vec::new();
    let copied = objects.copied_global_objects();
    if !copied.is_empty() {
        let evidence = format!(
            "objects of the cluster global would be copied, and would act on the standby's own hosts: {}",
            first(&copied, copied.len() as u64, NAMED_MAX)
        );
        let fix = format!("include only the objects of workload clusters, as in {EXAMPLE}");
        findings.push(Finding::fail(Check::Rules, evidence, fix));
    }
    for cluster in objects.uncopied_workload_clusters() {
        let evidence =
            format!("the workload cluster {cluster} is not copied, so the standby could not manage its hosts");
        let fix = format!("include its objects in {NAMESPACE}, as in {EXAMPLE}");
        findings.push(Finding::warn(Check::Rules, WarningId::WorkloadCluster.about(&[&cluster]), evidence, fix));
    }
    findings
}

async fn read(clients: Clients<'_>) -> Result<PlatformObjects, Error> {
    let scope = clients.scope;
    let is_excluded = scope.excluded_namespaces().iter().any(|name| name == NAMESPACE);
    let may_copy = !is_excluded || scope.rules().iter().any(Rule::includes);
    let directories: &[&str] = if may_copy { &GROUPS } else { &[CLUSTERS] };
    let ranges: Vec<KeyRange> = directories.iter().flat_map(|directory| scope.ranges_below(directory)).collect();
    let mut objects = PlatformObjects::default();
    add_objects(clients, ranges, &mut objects).await?;
    if may_copy && !objects.is_empty() {
        add_objects(clients, scope.ranges_below(SECRETS), &mut objects).await?;
    }
    Ok(objects)
}

async fn add_objects(clients: Clients<'_>, ranges: Vec<KeyRange>, objects: &mut PlatformObjects) -> Result<(), Error> {
    for range in ranges {
        let mut pages = clients.primary.pages(ReadRange { range, limit: PAGE, keys_only: false, revision: 0 });
        while let Some(page) = pages.next().await? {
            clients.encryption.unwrap_keys(&page.kvs).await;
            page.kvs.iter().for_each(|stored| objects.add(clients.scope, &clients.encryption.keyring, stored));
        }
    }
    Ok(())
}
