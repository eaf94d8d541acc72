//! Reads the objects on which a plan depends.

use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::waiting::volume_of;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, header};
use etcd_sync_model::recovery::object::key_value;
use etcd_sync_pair::cluster::read::{Scan, get_existing};
use futures_util::TryStreamExt;

use super::plan::{Candidate, PrimaryFacts, WriteBackPlan};

const VALUES_PAGE: i64 = 32;

/// The number of values of each resource whose encryption keys are looked at.
const SAMPLE_VALUES: usize = 500;

/// The cluster that is written to, with the link's settings.
#[derive(Clone, Copy)]
pub struct ObjectReader<'a> {
    pub etcd: &'a Etcd,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
}

impl ObjectReader<'_> {
    /// Adds the present value to each candidate, and unwraps the data keys of both values.
    pub async fn add_current(self, candidates: &mut [Candidate]) -> Result<(), Error> {
        let mut present = self.etcd.get_many(Vec::from_iter(candidates.iter().map(|one| one.key.clone())), 0);
        for Candidate { key, earlier, last, current, .. } in candidates {
            *current = present.try_next().await?.flatten();
            let values = earlier.iter().chain(&*last).map(|value| key_value(key, value));
            self.encryption.unwrap_keys(&Vec::from_iter(values.chain(current.clone()))).await;
        }
        Ok(())
    }

    /// Reads all that the checks for a serving primary need, whichever of the planned objects are skipped later.
    pub async fn primary_facts(self, plan: &WriteBackPlan) -> Result<PrimaryFacts, Error> {
        let ObjectReader { etcd, scope, encryption } = self;
        let keyring = &encryption.keyring;
        let mut facts = PrimaryFacts::default();
        if plan.planned().any(|item| item.has_owners()) {
            let learn =
                |kv: KeyValue| keyring.decrypt(&kv.key, &kv.value).iter().for_each(|crd| facts.kinds.learn(crd));
            read_values(etcd, encryption, scope.ranges_below(CRDS), usize::MAX, learn).await?;
        }
        facts.objects = self.read_keys(plan.needed_keys(scope, keyring, &facts.kinds)).await?;
        let claims = plan.claims_of_terminating_namespaces(scope, keyring, &facts);
        let volume = |claim: KeyValue| volume_of(scope, &claim.key, &header(keyring, &claim)?);
        facts.released_volumes = Scan::objects(etcd, encryption, claims, VALUES_PAGE).filter_map(volume).await?;
        facts.objects.extend(self.read_keys(facts.released_volumes.iter().cloned().collect()).await?);
        for (range, is_whole) in plan.needed_ranges(scope) {
            let limit = if is_whole { usize::MAX } else { SAMPLE_VALUES };
            read_values(etcd, encryption, vec![range], limit, |kv| facts.samples.push(kv)).await?;
        }
        Ok(facts)
    }

    async fn read_keys(self, keys: BTreeSet<Bytes>) -> Result<HashMap<Bytes, KeyValue>, Error> {
        let found = get_existing(self.etcd, Vec::from_iter(keys), 0).await?;
        self.encryption.unwrap_keys(&found).await;
        Ok(found.into_iter().map(|kv| (kv.key.clone(), kv)).collect())
    }
}

/// Passes on the values of ranges with their data keys unwrapped, until a page reaches `limit`.
pub async fn read_values(
    etcd: &Etcd,
    encryption: &Encryption,
    ranges: Vec<KeyRange>,
    limit: usize,
    mut each: impl FnMut(KeyValue),
) -> Result<(), Error> {
    let mut scan = Scan::objects(etcd, encryption, ranges, VALUES_PAGE);
    let mut read = 0;
    while read < limit
        && let Some(page) = scan.next().await?
    {
        read += page.kvs.len();
        page.kvs.into_iter().for_each(&mut each);
    }
    Ok(())
}
