//! A snapshot with the scope and the selection that apply to it.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Etcd;
use common_kms::Encryption;
use common_text::{UnixMs, escape};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_planner::write_back::Selection;
use etcd_sync_recovery::object::is_crd;
use etcd_sync_snapshot_file::{Index, Location, Snapshot};

use super::source::SnapshotFacts;
use super::target::Target;

/// The end of the year 9999, after which a time cannot be printed.
const LAST_SECOND: u64 = 253_402_300_799;

pub(super) struct OpenSnapshot {
    pub file: Snapshot,
    pub scope: Arc<Scope>,
    /// The operator's selection, with the names from the snapshot's CRDs.
    pub selection: Selection,
    pub facts: SnapshotFacts,
    encryption: Encryption,
}

impl OpenSnapshot {
    /// Returns `None` if the file is no snapshot.
    pub(super) async fn open(
        config: &Config,
        encryption: &Encryption,
        path: &Path,
        selection: Selection,
    ) -> Result<Option<Self>> {
        let file = Snapshot::open(path).with_context(|| format!("cannot read {}", escape(&path.to_string_lossy())))?;
        let Some(mut file) = file else { return Ok(None) };
        file.survey.prefixes.retain(|prefix, system| system.is_some() || !contradicts(&config.scope, prefix));
        let prefixes = Vec::from_iter(file.survey.prefixes.keys().cloned());
        let scope = Arc::new(config.scope.for_snapshot(&prefixes, &selection.namespaces));
        let facts = SnapshotFacts {
            revision: file.survey.revision,
            has_checksum: file.has_checksum(),
            prefixes: prefixes.iter().map(|prefix| escape(prefix)).collect(),
            newest_object_ms: None,
            other_cluster: None,
        };
        let mut snapshot = OpenSnapshot { file, scope, selection, facts, encryption: encryption.clone() };
        snapshot.facts.newest_object_ms = snapshot.newest_object_ms().await?;
        snapshot.complete_selection(&config.scope).await?;
        Ok(Some(snapshot))
    }

    pub(super) fn selected(&self) -> Result<Index> {
        Ok(self.file.index(|key| self.selection.matches(&self.scope, key))?)
    }

    /// Reads a value, and unwraps its data key.
    pub(super) async fn read(&self, location: Location) -> Result<KeyValue> {
        let kv = self.file.read(location)?;
        self.encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
        Ok(kv)
    }

    /// The prefixes that have a cluster of their own. One etcd can serve several.
    pub(super) fn cluster_prefixes(&self) -> impl Iterator<Item = &str> {
        self.file.survey.prefixes.iter().filter(|(_, system)| system.is_some()).map(|(prefix, _)| prefix.as_str())
    }

    /// Records whether the snapshot is of the target. Its standby counts too, because that may be the former primary.
    pub(super) async fn identify(&mut self, target: &Target) -> Result<()> {
        let is_same = self.is_of(&target.pair.primary).await?
            || (target.has_standby() && self.is_of(&target.pair.standby).await?);
        self.facts.other_cluster = Some(!is_same);
        Ok(())
    }

    /// Compares the UIDs of `kube-system`. A snapshot of plain keys has nothing to compare.
    async fn is_of(&self, etcd: &Etcd) -> Result<bool> {
        let overlaps = |prefix: &[u8], below: &Bytes| below.starts_with(prefix) || prefix.starts_with(below);
        let has_several = self.cluster_prefixes().count() > 1;
        for (prefix, system) in &self.file.survey.prefixes {
            if has_several && !self.selection.below.iter().any(|below| overlaps(prefix.as_bytes(), below)) {
                continue;
            }
            let key = content::kube_system_key(prefix);
            let live = etcd.get(&key).await.context("the cluster's identity cannot be read")?.0;
            self.encryption.unwrap_keys(live.as_slice()).await;
            let uid = |kv: &KeyValue| self.header(kv).map(|header| header.uid);
            let is_same = match (system, live) {
                (Some(location), Some(live)) => {
                    uid(&self.read(*location).await?).is_some_and(|own| uid(&live) == Some(own))
                }
                (None, None) => true,
                _ => false,
            };
            if !is_same {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn newest_object_ms(&self) -> Result<Option<UnixMs>> {
        let mut newest = None;
        for location in self.file.survey.newest.values() {
            newest = newest.max(self.header(&self.read(*location).await?).and_then(|header| header.created));
        }
        Ok(newest
            .and_then(|seconds| u64::try_from(seconds).ok())
            .filter(|&seconds| seconds <= LAST_SECOND)
            .map(|seconds| UnixMs(seconds * 1000)))
    }

    async fn complete_selection(&mut self, configured: &Scope) -> Result<()> {
        if self.selection.below.is_empty() && self.cluster_prefixes().count() > 1 {
            let own = configured.kubernetes_prefixes().filter(|prefix| self.file.survey.prefixes.contains_key(*prefix));
            self.selection.below = own.map(|prefix| Bytes::from(prefix.to_owned())).collect();
        }
        if !self.selection.kinds.is_empty() {
            for location in self.file.index(|key| is_crd(&self.scope, key))?.into_values() {
                let crd = self.read(location).await?;
                self.selection.learn_kind(&self.encryption.keyring, &crd);
            }
        }
        Ok(())
    }

    fn header(&self, kv: &KeyValue) -> Option<Header> {
        content::header(&self.encryption.keyring, kv)
    }
}

/// Whether the configuration has another prefix for the keys below one that was only guessed.
fn contradicts(configured: &Scope, guessed: &str) -> bool {
    let start = guessed.as_bytes();
    !configured.kubernetes_prefixes().any(|prefix| prefix == guessed)
        && configured.ranges().iter().any(|range| range.contains(start) || range.start.starts_with(start))
}
