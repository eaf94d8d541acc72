//! Reads from a cluster's etcd whether its [workloads](etcd_sync_model::workloads) run.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::holds::name as namespaced_name;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::pods::{NamespacePods, PODS, WORKLOADS};
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::workloads::on_primary::UnreadyOnPrimary;
use etcd_sync_model::workloads::{Pod, Problem, Workload, Workloads};
use futures_util::future::try_join_all;

use crate::cluster::mirror::Mirror;
use crate::cluster::read::Scan;

/// The number of workloads whose events are read.
const EXPLAINED_MAX: usize = 200;
const EVENTS_PAGE: i64 = 100;

/// Polls the workloads and pods of the synchronized namespaces that the block does not cover.
pub struct WorkloadReader<'a> {
    etcd: &'a Etcd,
    encryption: &'a Encryption,
    scope: Scope,
    workloads: Mirror<Workload>,
    pods: Mirror<Pod>,
}

impl<'a> WorkloadReader<'a> {
    /// `scope` has the rules and the origins that the guards apply.
    pub fn new(etcd: &'a Etcd, encryption: &'a Encryption, scope: Scope) -> Self {
        let directories = WORKLOADS.iter().chain(&["deployments/"]);
        let ranges = directories.flat_map(|directory| scope.ranges_below(directory)).collect();
        let pods = Mirror::new(scope.ranges_below(PODS), Pod::decode);
        WorkloadReader { etcd, encryption, workloads: Mirror::new(ranges, Workload::decode), pods, scope }
    }

    pub async fn read(&mut self) -> Result<Workloads, Error> {
        let WorkloadReader { etcd, encryption, scope, workloads, pods } = self;
        let scope = &*scope;
        let may_run = |key: &[u8]| {
            scope.prefix_and_namespace(key).is_some_and(|(prefix, namespace)| {
                scope.namespace_pods(prefix, namespace) != NamespacePods::Local && !scope.blocks_pods(prefix, namespace)
            })
        };
        tokio::try_join!(workloads.refresh(etcd, encryption, may_run), pods.refresh(etcd, encryption, may_run))?;
        let with_origin = |workload: &Workload| {
            let namespace = content::namespace_key(scope, &workload.key).unwrap_or_default();
            let is_own = !scope.in_scope(&workload.key) || scope.origins().own.contains_key(&printable(&namespace));
            Workload { is_own, ..workload.clone() }
        };
        Ok(Workloads::new(workloads.objects().map(with_origin).collect(), pods.objects().cloned()))
    }

    /// Adds the causes that only events show.
    pub async fn explain(&self, mut problems: Vec<Problem>) -> Result<Vec<Problem>, Error> {
        let unexplained = problems.iter_mut().filter(|problem| problem.needs_events()).take(EXPLAINED_MAX);
        try_join_all(Vec::from_iter(unexplained.map(|problem| self.add_events(problem)))).await?;
        Ok(problems)
    }

    async fn add_events(&self, problem: &mut Problem) -> Result<(), Error> {
        let (key, _) = &problem.subject;
        let Some((prefix, _)) = self.scope.split(key) else { return Ok(()) };
        let range = KeyRange::prefix(format!("{prefix}events/{}.", namespaced_name(key)).as_bytes());
        let events: Vec<KeyValue> =
            Scan::objects(self.etcd, self.encryption, [range], EVENTS_PAGE).map(|event| event).await?;
        problem.add_events(&self.encryption.keyring, events);
        Ok(())
    }
}

/// Reads the leader's record of the primary's workloads. `None` if there is none, or it cannot be decoded.
pub async fn unready_on_primary(standby: &Etcd, keys: &StateKeys) -> Result<Option<UnreadyOnPrimary>, Error> {
    let (stored, _) = standby.get(&keys.unready_workloads).await?;
    Ok(stored.and_then(|stored| serde_json::from_slice(&stored.value).ok()))
}
