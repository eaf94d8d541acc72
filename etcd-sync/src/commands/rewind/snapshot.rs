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
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::policy::ADD_ON;
use etcd_sync_core::scope::{Decision, Reason, Scope};
use etcd_sync_model::recovery::object::{self, is_crd};
use etcd_sync_snapshot::file::{Checksum, Index, Location, Snapshot};

use super::flags::{SnapshotArgs, SourceArgs};
use crate::commands::restore::flags::SelectionArgs;
use crate::output::refuse;
use crate::write_back::Selection;
use crate::write_back::destination::Target;
use crate::write_back::moment::When;
use crate::write_back::source::SnapshotFacts;

/// The end of the year 9999, after which a time cannot be printed.
const LAST_SECOND: u64 = 253_402_300_799;

#[derive(Debug, thiserror::Error)]
#[error("the snapshot has several clusters. Choose one with --prefix, such as {0}")]
struct SeveralClusters(String);

pub(super) struct OpenSnapshot {
    pub file: Snapshot,
    pub scope: Arc<Scope>,
    /// The scope for any cluster.
    portable_scope: Arc<Scope>,
    /// The scope for the cluster that the snapshot was taken from.
    own_scope: Arc<Scope>,
    /// The operator's selection, with the names from the snapshot's CRDs.
    pub selection: Selection,
    pub facts: SnapshotFacts,
    /// The keys of the snapshot's values.
    pub encryption: Encryption,
}

impl OpenSnapshot {
    /// Returns `None` if the source is no snapshot. `live` has the keys of `--encryption-config`.
    pub(super) async fn of_source(config: &Config, live: &Encryption, source: &SourceArgs) -> Result<Option<Self>> {
        let Some(path) = source.file() else { return Ok(None) };
        OpenSnapshot::open(config, live, path, source.to.as_ref(), &source.snapshot, &source.selection).await
    }

    /// Returns `None` if the file is no snapshot.
    pub(super) async fn open(
        config: &Config,
        live: &Encryption,
        path: &Path,
        to: Option<&When>,
        options: &SnapshotArgs,
        selection: &SelectionArgs,
    ) -> Result<Option<Self>> {
        let selection = Selection::from(selection);
        let unreadable = || format!("cannot read {}", display_name(path));
        let file = Snapshot::open(path, options.skip_hash_check).with_context(unreadable)?;
        let Some(mut file) = file else { return Ok(None) };
        if let Some(to) = to {
            let revision = to.plain_revision().context(
                "a snapshot has no times, so --to needs revision:N. `etcd-sync rewind list --from FILE` shows the revisions",
            )?;
            file.go_back_to(revision.get()).with_context(unreadable)?;
        }
        let encryption = match &options.snapshot_encryption_config {
            Some(path) => Encryption::load(Some(path)).context("--snapshot-encryption-config cannot be used")?,
            None => live.clone(),
        };
        file.survey.prefixes.retain(|prefix, system| system.is_some() || !contradicts(&config.scope, prefix));
        let prefixes = Vec::from_iter(file.survey.prefixes.keys().cloned());
        let scope = Arc::new(config.scope.for_snapshot(&prefixes, &selection.namespaces));
        let own_scope = Arc::new(config.scope.for_own_snapshot(&prefixes, &selection.namespaces));
        let facts = SnapshotFacts {
            revision: file.survey.revision,
            has_checksum: file.checksum != Checksum::Absent,
            has_wrong_checksum: file.checksum == Checksum::Wrong,
            prefixes: prefixes.iter().map(|prefix| escape(prefix)).collect(),
            newest_object_ms: None,
            other_cluster: None,
        };
        let mut snapshot =
            OpenSnapshot { file, portable_scope: Arc::clone(&scope), scope, own_scope, selection, facts, encryption };
        snapshot.facts.newest_object_ms = snapshot.newest_object_ms().await?;
        snapshot.complete_selection(&config.scope).await?;
        Ok(Some(snapshot))
    }

    /// Refuses a selection that could mix the objects of several clusters.
    pub(super) fn ensure_one_cluster(&self) -> Result<()> {
        match self.cluster_prefixes().nth(1) {
            Some(second) if self.selection.below.is_empty() => refuse(SeveralClusters(escape(second))),
            _ => Ok(()),
        }
    }

    /// Whether a key must not return even to the cluster that had it, as a pod or an Event.
    pub(super) fn is_transient_key(&self, key: &[u8]) -> bool {
        let is_present_state = match self.portable_scope.decide(key) {
            Decision::Out(Reason::ClusterLocal { reason: "catalog", .. }) => true,
            // Network plugins keep their allocations of addresses in such objects.
            Decision::Out(Reason::ClusterLocal { reason: ADD_ON | "platform", .. }) => {
                object::name(&self.scope, key).is_some_and(|name| name.group.is_some() && name.namespace.is_none())
                    && !is_crd(&self.scope, key)
            }
            _ => false,
        };
        is_present_state
            || !matches!(self.own_scope.decide(key), Decision::InScope | Decision::Out(Reason::ExcludedNamespace(_)))
    }

    /// Like [`Self::is_transient_key`], but it also looks at the value.
    pub(super) fn is_transient(&self, kv: &KeyValue) -> bool {
        let is_transient_object = |header: Header| {
            let decision = content::decide(&self.own_scope, &Kinds::default(), &kv.key, &header);
            // A wider selection would bring these objects back, so skipping them is no success.
            !matches!(
                decision,
                Decision::InScope
                    | Decision::Out(Reason::ClaimOutOfScope | Reason::ReferenceOutOfScope | Reason::NoWorkloadCluster)
            )
        };
        self.is_transient_key(&kv.key)
            || (object::name(&self.own_scope, &kv.key).is_some() && self.header(kv).is_some_and(is_transient_object))
    }

    /// The decrypted object. `None` for a plain key, and for a value that cannot be decrypted.
    pub(super) fn decrypt(&self, kv: &KeyValue) -> Option<KeyValue> {
        self.scope.split(&kv.key)?;
        Some(KeyValue { value: self.encryption.keyring.decrypt(&kv.key, &kv.value).ok()?, ..kv.clone() })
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
    pub(super) async fn identify(&mut self, target: &Target, live: &Encryption) -> Result<()> {
        let is_own = self.is_of(&target.pair.primary, live).await?;
        let is_same = is_own || (target.has_standby() && self.is_of(&target.pair.standby, live).await?);
        self.facts.other_cluster = Some(!is_same);
        // A prefix alone would also bring back the stale state of network and storage plugins.
        let Selection { namespaces, kinds, names, .. } = &self.selection;
        if is_own && !(namespaces.is_empty() && kinds.is_empty() && names.is_empty()) {
            self.scope = Arc::clone(&self.own_scope);
        }
        Ok(())
    }

    /// Compares the UIDs of `kube-system`. A snapshot of plain keys has nothing to compare.
    async fn is_of(&self, etcd: &Etcd, encryption: &Encryption) -> Result<bool> {
        let overlaps = |prefix: &[u8], below: &Bytes| below.starts_with(prefix) || prefix.starts_with(below);
        let has_several = self.cluster_prefixes().count() > 1;
        for (prefix, system) in &self.file.survey.prefixes {
            if has_several && !self.selection.below.iter().any(|below| overlaps(prefix.as_bytes(), below)) {
                continue;
            }
            let key = content::kube_system_key(prefix);
            let live = etcd.get(&key).await.context("the cluster's identity cannot be read")?.0;
            encryption.unwrap_keys(live.as_slice()).await;
            let is_same = match (system, live) {
                (Some(location), Some(live)) => {
                    let own = self.header(&self.read(*location).await?);
                    own.zip(content::header(&encryption.keyring, &live)).is_some_and(|(own, live)| own.uid == live.uid)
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

    pub(super) fn header(&self, kv: &KeyValue) -> Option<Header> {
        content::header(&self.encryption.keyring, kv)
    }
}

/// Whether the configuration has another prefix for the keys below one that was only guessed.
fn contradicts(configured: &Scope, guessed: &str) -> bool {
    let start = guessed.as_bytes();
    !configured.kubernetes_prefixes().any(|prefix| prefix == guessed)
        && configured.ranges().iter().any(|range| range.contains(start) || range.start.starts_with(start))
}

/// The path for messages. A URL may hold credentials.
fn display_name(path: &Path) -> String {
    match &*path.to_string_lossy() {
        "-" => "standard input".to_owned(),
        url if url.contains("://") => "the value of --from".to_owned(),
        name => escape(name),
    }
}
