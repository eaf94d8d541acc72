//! Reads the objects on which a plan depends.

use std::collections::HashSet;
use std::io;

use anyhow::Result;
use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::waiting::volume_of;
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, Kinds, crd_name, header};
use etcd_sync_model::recovery::object::{is_crd, key_value};
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_undo_log::Blob;
use futures_util::{StreamExt, TryStreamExt};

use super::plan::{Candidate, Item, Links, Options, PrimaryFacts, Sample, WriteBackPlan};
use super::{Selection, kinds};

const VALUES_PAGE: i64 = 32;
const KEYS_PAGE: i64 = 2_000;

/// The number of values of each resource whose encryption is looked at first, and at most.
const FIRST_SAMPLES: i64 = 4;
const SAMPLES_MAX: i64 = 500;

/// The cluster that is written to, with the link's settings.
#[derive(Clone, Copy)]
pub struct ObjectReader<'a> {
    pub etcd: &'a Etcd,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
}

impl ObjectReader<'_> {
    /// Lets a selection know the names from the cluster's CRDs, and from those among `earlier` values.
    pub async fn resolve_kinds<'v>(
        self,
        selection: &mut Selection,
        earlier: impl IntoIterator<Item = (&'v Bytes, &'v Blob)>,
    ) -> Result<()> {
        if !selection.may_name_custom_kind() {
            return Ok(());
        }
        let keyring = &self.encryption.keyring;
        let live = selection.crds_to_read(self.scope, &self.crd_keys().await?);
        for (key, value) in earlier.into_iter().filter(|(key, _)| is_crd(self.scope, key)) {
            selection.learn_kind(keyring, &load_object(self.encryption, key, value).await?);
        }
        Ok(self.read_each(live, |crd| selection.learn_kind(keyring, crd)).await?)
    }

    /// Compares the selected candidates and their relatives with the present values. Few values are in memory at a time.
    /// `unread` has further keys that are not selected.
    pub async fn plan(
        self,
        options: Options<'_>,
        candidates: Vec<Candidate>,
        unread: &[Bytes],
    ) -> Result<WriteBackPlan> {
        let (related, mut restorable) = self.narrow(options, candidates).await?;
        restorable.extend_from_slice(unread);
        let mut present = self.etcd.get_many(Vec::from_iter(related.iter().map(|one| one.key.clone())), 0);
        let mut items = Vec::new();
        for candidate in related {
            let current = present.try_next().await?.flatten();
            items.extend(self.item(options, Candidate { current, ..candidate }).await?);
        }
        let mut plan = WriteBackPlan::new(options, items);
        plan.unselected += self.etcd.exist(restorable).await?.into_iter().filter(|exists| !exists).count() as u64;
        Ok(plan)
    }

    /// Reads all that the checks for a serving primary need, whichever of the planned objects are skipped later.
    pub async fn primary_facts(self, plan: &WriteBackPlan) -> Result<PrimaryFacts, Error> {
        let ObjectReader { etcd, scope, encryption } = self;
        let keyring = &encryption.keyring;
        let kinds = self.owner_kinds(plan.planned().filter_map(Item::header)).await?;
        let mut facts = PrimaryFacts::default();
        let needed = Vec::from_iter(plan.needed_keys(scope, keyring, &kinds));
        self.read_each(needed, |kv| facts.add(scope, keyring, kv)).await?;
        let claims = plan.claims_of_terminating_namespaces(scope, keyring, &facts);
        let volume = |claim: KeyValue| volume_of(scope, &claim.key, &header(keyring, &claim)?);
        facts.released_volumes = Scan::objects(etcd, encryption, claims, VALUES_PAGE).filter_map(volume).await?;
        self.read_each(facts.released_volumes.clone(), |kv| facts.add(scope, keyring, kv)).await?;
        facts.samples = self.samples(plan).await?;
        Ok(facts)
    }

    /// Returns the candidates that a plan may take, and the keys of the others that could be restored if they are absent.
    async fn narrow(self, options: Options<'_>, candidates: Vec<Candidate>) -> Result<(Vec<Candidate>, Vec<Bytes>)> {
        if options.selection.is_empty() {
            return Ok((candidates, Vec::new()));
        }
        let mut links = Vec::new();
        for candidate in &candidates {
            links.push(Links::new(self.scope, &candidate.key, self.item(options, candidate.clone()).await?));
        }
        let may_be_taken = Links::may_be_taken(self.scope, options.selection, &links);
        let mut related = Vec::new();
        let mut restorable = Vec::new();
        for ((candidate, links), is_related) in candidates.into_iter().zip(links).zip(may_be_taken) {
            if is_related {
                related.push(candidate);
            } else if links.is_restorable {
                restorable.push(candidate.key);
            }
        }
        Ok((related, restorable))
    }

    async fn item(self, options: Options<'_>, candidate: Candidate) -> io::Result<Option<Item>> {
        let earlier = candidate.earlier.as_ref().map(Blob::load).transpose()?;
        let values = earlier.iter().chain(&candidate.last).map(|value| key_value(&candidate.key, value));
        self.encryption.unwrap_keys(&Vec::from_iter(values.chain(candidate.current.clone()))).await;
        Item::new(options, candidate)
    }

    /// Reads the CRDs in the API groups of these objects' owners.
    pub async fn owner_kinds<'h>(self, objects: impl IntoIterator<Item = &'h Header>) -> Result<Kinds, Error> {
        let owners = objects.into_iter().flat_map(|header| &header.owners);
        let groups = owners.filter_map(|owner| Some(owner.api_version.split_once('/')?.0));
        let groups: HashSet<&str> = groups.filter(|group| group.contains('.')).collect();
        let mut known = Kinds::default();
        if !groups.is_empty() {
            let mut crds = self.crd_keys().await?;
            crds.retain(|key| {
                crd_name(self.scope, key)
                    .and_then(|name| kinds::split(name).1)
                    .is_some_and(|group| groups.contains(group))
            });
            let keyring = &self.encryption.keyring;
            self.read_each(crds, |kv| keyring.decrypt(&kv.key, &kv.value).iter().for_each(|crd| known.learn(crd)))
                .await?;
        }
        Ok(known)
    }

    /// Reads all planned resources together. More than their first values are read only if those leave a doubt.
    async fn samples(self, plan: &WriteBackPlan) -> Result<Vec<Sample>, Error> {
        let sample = |kv: &KeyValue| Sample::of(self.scope, &self.encryption.keyring, kv);
        let (whole, mut ranges) = plan.needed_ranges(self.scope);
        let mut samples: Vec<Sample> =
            Scan::objects(self.etcd, self.encryption, whole, VALUES_PAGE).map(|kv| sample(&kv)).await?;
        for limit in [FIRST_SAMPLES, SAMPLES_MAX - FIRST_SAMPLES] {
            let request = |range: &KeyRange| ReadRange { range: range.clone(), limit, keys_only: true, revision: 0 };
            let pages: Vec<_> = self.etcd.read_many(ranges.iter().map(request).collect()).try_collect().await?;
            let keys = pages.iter().flat_map(|page| &page.kvs).map(|kv| kv.key.clone()).collect();
            self.read_each(keys, |kv| samples.push(sample(kv))).await?;
            if plan.is_proved_by(self.scope, &samples) {
                break;
            }
            ranges = pages.iter().zip(ranges).filter_map(|(page, range)| page.rest(range)).collect();
        }
        Ok(samples)
    }

    async fn crd_keys(self) -> Result<Vec<Bytes>, Error> {
        Scan::keys(self.etcd, self.scope.ranges_below(CRDS), KEYS_PAGE).map(|kv| kv.key).await
    }

    /// Passes on the values of the keys that exist, with their data keys unwrapped.
    async fn read_each(self, keys: Vec<Bytes>, mut each: impl FnMut(&KeyValue)) -> Result<(), Error> {
        let mut pages = self.etcd.get_many(keys, 0).chunks(VALUES_PAGE as usize);
        while let Some(page) = pages.next().await {
            let found: Vec<KeyValue> = page.into_iter().filter_map(Result::transpose).collect::<Result<_, Error>>()?;
            self.encryption.unwrap_keys(&found).await;
            found.iter().for_each(&mut each);
        }
        Ok(())
    }
}

/// Loads an earlier value, and unwraps its data key.
pub async fn load_object(encryption: &Encryption, key: &Bytes, value: &Blob) -> io::Result<KeyValue> {
    let kv = key_value(key, &value.load()?);
    encryption.unwrap_keys(std::slice::from_ref(&kv)).await;
    Ok(kv)
}
