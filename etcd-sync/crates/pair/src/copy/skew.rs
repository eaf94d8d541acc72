//! Finds the resources that must be [paused](etcd_sync_core::link::paused) because of version skew. Read-only.

use std::sync::Arc;

use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::link::foreign::definition;
use etcd_sync_core::link::paused::{Pause, Paused, Served, Skew};
use etcd_sync_core::object::definition::{Definition, version_name};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::content::{self, CRDS, crd_name};
use etcd_sync_core::scope::directory::directory_of;
use etcd_sync_core::scope::readable::check_readable;
use etcd_sync_core::scope::{Decision, Scope};
use futures_util::TryStreamExt;
use futures_util::future::try_join_all;

use crate::cluster::read::Scan;
use crate::pair::Pair;
use crate::record::ledgers::is_link_write;
use crate::record::snapshot::read_checkpoint;

/// Objects read at once.
const PAGE: i64 = 100;

/// Compares the resource versions of both clusters.
#[derive(Clone)]
pub struct SkewReader {
    pub pair: Pair,
    pub scope: Arc<Scope>,
    pub encryption: Encryption,
}

impl SkewReader {
    /// The CRDs among these values of the primary that must not replace the standby's.
    pub async fn find_crds_to_pause(&self, values: &[KeyValue]) -> Result<Paused, Error> {
        let is_candidate = |kv: &&KeyValue| !kv.value.is_empty() && self.may_pause(&kv.key);
        let definitions: Vec<(&str, &KeyValue)> =
            values.iter().filter(is_candidate).filter_map(|kv| Some((crd_name(&self.scope, &kv.key)?, kv))).collect();
        let keys: Vec<_> = definitions.iter().map(|(_, kv)| kv.key.clone()).collect();
        let mut on_standby = self.pair.standby.get_many(keys, 0);
        let mut checks = Vec::new();
        for (resource, primary) in definitions {
            if let Some(standby) = on_standby.try_next().await?.flatten().filter(|kv| kv.value != primary.value) {
                checks.push(async move {
                    let pause = self.compare_definitions(resource, primary, standby, None).await?;
                    Ok::<_, Error>(pause.map(|pause| (resource.to_owned(), pause)))
                });
            }
        }
        Ok(Paused(try_join_all(checks).await?.into_iter().flatten().collect()))
    }

    /// Updates `previous` with the versions that the standby serves, if available, and drops the pauses whose cause is
    /// gone.
    pub async fn recheck_pauses(&self, previous: &Skew, served: Option<Served>) -> Result<Skew, Error> {
        let served = served.or_else(|| previous.served.clone());
        let mut paused = Paused::default();
        for (resource, pause) in &previous.paused.0 {
            let now = match pause {
                Pause::Unserved { stored } if served.as_ref().is_some_and(|served| served.reads(resource, stored)) => {
                    None
                }
                Pause::Unreadable { key, .. } if key.as_bytes() == self.pair.keys.paused_kinds => None,
                Pause::Unreadable { key, .. } => self.pause_if_unreadable(resource, key).await?,
                Pause::Unserved { .. } => self.has_objects(resource).await?.then(|| pause.clone()),
                Pause::NewerDefinition { .. } | Pause::DroppedVersion { .. } => self
                    .recheck_definition(resource, pause)
                    .await?
                    .map(|now| if now.admits_more_versions_than(pause) { now } else { now.merged_with(pause) }),
            };
            paused.0.extend(now.map(|pause| (resource.clone(), pause)));
        }
        Ok(Skew { served, paused, ..previous.clone() })
    }

    async fn recheck_definition(&self, resource: &str, previous: &Pause) -> Result<Option<Pause>, Error> {
        for prefix in self.scope.kubernetes_prefixes() {
            if let Some(kv) = self.primary_value(format!("{prefix}{CRDS}{resource}").as_bytes()).await? {
                if !self.may_pause(&kv.key) {
                    return Ok(None);
                }
                let standby = self.pair.standby.get(&kv.key).await?.0;
                let Some(standby) = standby.filter(|standby| standby.value != kv.value) else { return Ok(None) };
                return self.compare_definitions(resource, &kv, standby, Some(previous)).await;
            }
        }
        Ok(None)
    }

    /// Whether the CRD with this key can be paused. A CRD that a rule includes by name is never paused.
    fn may_pause(&self, key: &[u8]) -> bool {
        self.scope.in_scope(key) && !self.scope.includes_by_name(key)
    }

    /// The pause for a CRD that differs between the clusters, if it needs one.
    ///
    /// The standby's history shows whether its CRD is its own or a copy. If that history is compacted, the CRD counts
    /// as a copy only if it has the primary's UID and a lower generation.
    async fn compare_definitions(
        &self,
        resource: &str,
        primary: &KeyValue,
        standby: KeyValue,
        previous: Option<&Pause>,
    ) -> Result<Option<Pause>, Error> {
        self.encryption.unwrap_keys(std::slice::from_ref(&standby)).await;
        let read = |kv: &KeyValue| definition(&self.encryption.keyring, &kv.key, &kv.value);
        let Some((standby_crd, primary_crd)) = read(&standby).zip(read(primary)) else { return Ok(None) };
        // Pause only if the standby itself upgraded the CRD. Its CRD also looks newer after the primary has removed a
        // version, and that removal must be replicated.
        let was_newer_on_standby = matches!(previous, Some(Pause::NewerDefinition { .. }));
        if standby_crd.is_newer_than(&primary_crd)
            && (was_newer_on_standby
                || self
                    .is_local_change(StandbyRevision(standby.mod_revision))
                    .await?
                    .unwrap_or(!standby_crd.precedes(&primary_crd)))
        {
            return Ok(Some(Pause::NewerDefinition { kept: standby_crd.versions.into() }));
        }
        if standby_crd.versions.iter().all(|version| primary_crd.versions.contains(version)) {
            return Ok(None);
        }
        let object = self.find_object_in_dropped_version(resource, &primary_crd).await?;
        Ok(object.map(|object| Pause::DroppedVersion { kept: standby_crd.versions.into(), object }))
    }

    /// Whether another client of the standby wrote the CRD at this revision. `None` if the history is compacted, or if
    /// the session has seen the change and found no upgrade in it.
    async fn is_local_change(&self, written: StandbyRevision) -> Result<Option<bool>, Error> {
        let Pair { standby, keys, .. } = &self.pair;
        let Some(is_synchronized) = is_link_write(standby, keys, written).await? else { return Ok(None) };
        if is_synchronized {
            return Ok(Some(false));
        }
        let checkpoint = read_checkpoint(standby, keys).await?.known();
        Ok(checkpoint.is_some_and(|checkpoint| written > checkpoint.seen).then_some(true))
    }

    /// Finds an object of the standby whose version the new CRD lacks, and that the primary will not replace.
    async fn find_object_in_dropped_version(
        &self,
        resource: &str,
        defined: &Definition,
    ) -> Result<Option<String>, Error> {
        let mut pages = Scan::objects(&self.pair.standby, &self.encryption, self.ranges_of(resource), PAGE);
        while let Some(page) = pages.next().await? {
            let has_dropped_version = |kv: &&KeyValue| {
                content::header(&self.encryption.keyring, kv).is_some_and(|header| {
                    defined.versions.iter().all(|version| version != version_name(&header.api_version))
                })
            };
            let affected_keys: Vec<_> = page.kvs.iter().filter(has_dropped_version).map(|kv| kv.key.clone()).collect();
            let on_primary = self.pair.primary.exist(affected_keys.clone()).await?;
            let mut objects = affected_keys.iter().zip(on_primary);
            if let Some((key, _)) = objects.find(|(key, on_primary)| !on_primary || !self.scope.in_scope(key)) {
                return Ok(Some(printable(key)));
            }
        }
        Ok(None)
    }

    /// Returns a pause if the primary has a value of this resource that the standby cannot read. The key `previous` is
    /// tried first.
    async fn pause_if_unreadable(&self, resource: &str, previous: &str) -> Result<Option<Pause>, Error> {
        let pause_for = |kv: &KeyValue| {
            let error = check_readable(&self.scope, &self.encryption.keyring, kv).err()?;
            let is_wanted = self.scope.decide_kv(kv) == Decision::InScope;
            is_wanted.then(|| Pause::Unreadable { key: printable(&kv.key), problem: error.to_string() })
        };
        if let Some(pause) = self.primary_value(previous.as_bytes()).await?.as_ref().and_then(pause_for) {
            return Ok(Some(pause));
        }
        Scan::objects(&self.pair.primary, &self.encryption, self.ranges_of(resource), PAGE).find_map(pause_for).await
    }

    /// Whether the primary has any object of this resource in scope.
    async fn has_objects(&self, resource: &str) -> Result<bool, Error> {
        Scan::keys(&self.pair.primary, self.ranges_of(resource), PAGE).any(|kv| self.scope.in_scope(&kv.key)).await
    }

    fn ranges_of(&self, resource: &str) -> Vec<KeyRange> {
        directory_of(resource).map(|directory| self.scope.ranges_below(&directory)).unwrap_or_default()
    }

    async fn primary_value(&self, key: &[u8]) -> Result<Option<KeyValue>, Error> {
        let (found, _) = self.pair.primary.get(key).await?;
        self.encryption.unwrap_keys(found.as_slice()).await;
        Ok(found)
    }
}
