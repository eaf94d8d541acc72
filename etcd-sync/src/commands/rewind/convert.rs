//! Turns the values of a snapshot into those that the live cluster needs.

use std::collections::HashMap;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::Etcd;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::directory::keys_omit_group;
use etcd_sync_core::scope::readable::check_readable;
use etcd_sync_model::recovery::adjust::Adjustment;
use etcd_sync_model::recovery::object;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::spool::Spool;

use super::flags::RestoreArgs;
use super::snapshot::OpenSnapshot;
use crate::output::refuse;
use crate::write_back::plan::{Candidate, Origin, SnapshotValue};

/// The resources that are searched for a data key, after the value's own.
const USUALLY_ENCRYPTED: [&[u8]; 3] = [b"secrets", b"configmaps", b"namespaces"];
/// The number of values that are read from each of them.
const SEARCHED_VALUES: usize = 500;
const VALUES_PAGE: i64 = 32;

#[derive(Debug, thiserror::Error)]
#[error(
    "{0} needs a data key of the KMS plugin, and no live value has one that the plugin unwraps. Check the plugin, create \
     one such object with kubectl, and repeat the command"
)]
struct NoDataKey(String);

pub(super) struct Converter<'a> {
    snapshot: &'a OpenSnapshot,
    etcd: &'a Etcd,
    live: &'a Encryption,
    options: &'a RestoreArgs,
    /// A live value of each KMS plugin, by the plugin's number.
    kms_samples: HashMap<usize, KeyValue>,
    spool: Spool,
}

impl<'a> Converter<'a> {
    pub fn new(snapshot: &'a OpenSnapshot, etcd: &'a Etcd, live: &'a Encryption, options: &'a RestoreArgs) -> Self {
        Converter { snapshot, etcd, live, options, kms_samples: HashMap::new(), spool: Spool::default() }
    }

    /// The decrypted object as it should return, with its adjustment. `None` if the value is no readable object.
    pub fn plain(&self, kv: &KeyValue) -> Option<(KeyValue, Option<Adjustment>)> {
        let plain = self.snapshot.decrypt(kv)?;
        let applies = |adjustment: &Adjustment| match adjustment {
            // In its own cluster, the controller has destroyed the disk of a deleted volume.
            Adjustment::Retained => self.is_other_cluster() && self.options.other_cluster_gone,
            Adjustment::TokenRemoved => self.is_other_cluster(),
        };
        let Some(adjustment) = Adjustment::of(&self.snapshot.scope, &plain).filter(applies) else {
            return Some((plain, None));
        };
        Some((KeyValue { value: adjustment.apply(&plain.value)?, ..plain }, Some(adjustment)))
    }

    /// A value that cannot be converted stays as it is, and the plan decides about it.
    pub async fn candidate(&mut self, kv: KeyValue) -> Result<Candidate> {
        let mut facts = SnapshotValue {
            has_lease: kv.lease != 0,
            is_transient: self.snapshot.is_transient(&kv),
            is_of_running_cluster: self.is_other_cluster() && !self.options.other_cluster_gone,
            ..SnapshotValue::default()
        };
        let mut value = kv.value.clone();
        if let Some((plain, adjustment)) = self.plain(&kv)
            && (adjustment.is_some() || !self.keeps_encryption(&kv))
            && let Some(converted) = self.encrypt(&plain).await?
        {
            facts.adjustment = adjustment;
            facts.is_encrypted_again = is_encrypted(&kv.value) || is_encrypted(&converted);
            value = converted;
        }
        let earlier = Some(self.spool.keep(&value));
        Ok(Candidate {
            key: Bytes::copy_from_slice(&kv.key),
            earlier,
            origin: Origin::Snapshot(facts),
            ..Candidate::default()
        })
    }

    fn is_other_cluster(&self) -> bool {
        self.snapshot.facts.other_cluster == Some(true)
    }

    /// Whether one configuration serves the snapshot and the cluster, and lets the API servers read this value. A
    /// Secret never stays unencrypted in a cluster that encrypts new ones.
    fn keeps_encryption(&self, kv: &KeyValue) -> bool {
        self.options.source.snapshot.snapshot_encryption_config.is_none()
            && (is_encrypted(&kv.value) || object::directory(&self.snapshot.scope, &kv.key) != b"secrets")
            && check_readable(&self.snapshot.scope, &self.live.keyring, kv).is_ok()
    }

    /// Encrypts as the live API servers would. `None` for an object of an aggregated API server, which has its own keys.
    async fn encrypt(&mut self, plain: &KeyValue) -> Result<Option<Bytes>> {
        let name = object::name(&self.snapshot.scope, &plain.key);
        let Some((name, header)) = name.zip(self.snapshot.header(plain)) else { return Ok(None) };
        let group = header.api_version.split_once('/').map_or("", |(group, _)| group);
        if name.group.is_none() && !keys_omit_group(group) {
            return Ok(None);
        }
        let keyring = &self.live.keyring;
        let Some(number) = keyring.write_key(name.resource, group) else { return Ok(Some(plain.value.clone())) };
        if let Some(encrypted) = keyring.encrypt(number, &plain.key, &plain.value) {
            return Ok(Some(encrypted));
        }
        if !self.kms_samples.contains_key(&number) {
            let found = self.find_kms_sample(number, &plain.key).await.context("the primary cannot be read")?;
            self.kms_samples.extend(found.map(|sample| (number, sample)));
        }
        let like = |sample: &KeyValue| keyring.encrypt_like((&sample.key, &sample.value), &plain.key, &plain.value);
        match self.kms_samples.get(&number).and_then(like) {
            Some(encrypted) => Ok(Some(encrypted)),
            None => refuse(NoDataKey(printable(&plain.key))),
        }
    }

    /// Finds a recent live value of this plugin. Like the API server, the restore derives each value's key from its seed.
    async fn find_kms_sample(&self, number: usize, key: &[u8]) -> Result<Option<KeyValue>> {
        let Some((prefix, own)) = object::resource(&self.snapshot.scope, key) else { return Ok(None) };
        let is_of_plugin =
            |kv: &KeyValue| self.live.keyring.key_use(&kv.key, &kv.value).is_some_and(|it| it.number == number);
        let mut newest = None;
        for directory in [own].into_iter().chain(USUALLY_ENCRYPTED) {
            let range = KeyRange::prefix(&[prefix.as_bytes(), directory, b"/"].concat());
            let mut pages = Scan::objects(self.etcd, self.live, [range], VALUES_PAGE);
            let mut read = 0;
            while read < SEARCHED_VALUES
                && let Some(page) = pages.next().await?
            {
                read += page.kvs.len();
                newest = page.kvs.into_iter().filter(is_of_plugin).chain(newest).max_by_key(|kv| kv.mod_revision);
            }
        }
        Ok(newest)
    }
}

fn is_encrypted(value: &[u8]) -> bool {
    Keyring::encrypted_by(value).is_some()
}
