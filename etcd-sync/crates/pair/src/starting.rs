//! Reports the workloads of a promoted cluster, until all have been ready once.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::fence::is_primary;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::workloads::WorkloadReport;
use tracing::debug;

use crate::guards::Guards;
use crate::pair::Pair;
use crate::workloads::{WorkloadReader, unready_on_primary};

/// Follows the start of the workloads after the promotion of `pair.standby`.
pub struct StartWatch<'a> {
    pair: &'a Pair,
    scope: &'a Scope,
    encryption: &'a Encryption,
    reader: Option<WorkloadReader<'a>>,
}

impl<'a> StartWatch<'a> {
    pub fn new(pair: &'a Pair, scope: &'a Scope, encryption: &'a Encryption) -> Self {
        StartWatch { pair, scope, encryption, reader: None }
    }

    /// Returns `None` unless a start is unfinished. The first reader that finds all workloads ready ends the start.
    pub async fn report(&mut self) -> Result<Option<WorkloadReport>, Error> {
        let Pair { standby, keys, .. } = self.pair;
        let found = standby.get_all([keys.starting.clone(), keys.role.clone()]).await?.gets;
        if !matches!(&found[..], [Some(_), role] if Role::of_key(role.as_ref()) == Role::Primary) {
            self.reader = None;
            return Ok(None);
        }
        let reader = match &mut self.reader {
            Some(reader) => reader,
            empty => {
                let guards = Guards::new(standby, keys, self.encryption, self.scope);
                let scope = guards.scope_for(self.scope, &PodRules::all_running()).await?;
                empty.insert(WorkloadReader::new(standby, self.encryption, scope))
            }
        };
        let workloads = reader.read().await?;
        let problems = reader.explain(workloads.problems()).await?;
        let on_primary = unready_on_primary(standby, keys).await?.unwrap_or_default();
        let report = WorkloadReport::new(workloads.wanted().count(), problems, &on_primary);
        if report.is_ready()
            && let Err(error) = set_marker(standby, keys, &keys.starting, false).await
        {
            debug!(%error, "cannot record that all workloads are ready");
        }
        Ok(Some(report))
    }
}

/// Writes or deletes a marker of a start, if the cluster is still the primary.
pub async fn set_marker(etcd: &Etcd, keys: &StateKeys, marker: &Bytes, is_set: bool) -> Result<(), Error> {
    let key = marker.clone();
    let op = if is_set { Op::Put { key, value: Bytes::new(), lease: 0 } } else { Op::Delete { key } };
    let txn = Txn { compares: vec![is_primary(keys)], success: vec![op], failure: Vec::new() };
    etcd.txn(txn).await.map(drop).map_err(|failure| failure.error().clone())
}
