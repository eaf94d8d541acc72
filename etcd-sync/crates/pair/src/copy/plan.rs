//! Prepares the plan of a copy. `etcd-sync plan` and the preflight both take their conflicts from it.

use std::collections::HashSet;
use std::sync::Arc;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, successor};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::provenance::{Origin, OriginBounds};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_core::scope::rules::Rule;
use etcd_sync_core::walk::{Chunk, WalkOptions};
use etcd_sync_model::compare::plan::CopyPlan;
use etcd_sync_model::snapshot::ClusterSnapshot;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::Mutex;

use super::names;
use super::own_claims::OwnClaims;
use super::skew::SkewReader;
use crate::chunks::walked_ranges;
use crate::cluster::read::Scan;
use crate::cluster::workload_clusters;
use crate::definitions::learn_copied_kinds;
use crate::pair::Pair;
use crate::record::ledgers::{filtered_owners, local_keys};

/// Values in the first page of each range of the standby.
const PAGE: i64 = 250;

/// Keys in a page of pods or Events.
const KEYS_PAGE: usize = 1_000;

/// The CRDs that are in memory at once.
const DEFINITIONS_AT_ONCE: usize = 100;

/// A plan, and the state of the link that it needs for each chunk.
pub struct Planning<'a> {
    pub plan: CopyPlan,
    /// The scope as a copy would apply it.
    pub scope: Arc<Scope>,
    encryption: &'a Encryption,
    origin_bounds: Option<OriginBounds>,
    local: HashSet<Bytes>,
}

impl<'a> Planning<'a> {
    /// Reads what the plan must know before its first chunk: the ledger and the primary's names. The plan
    /// keeps `keys_max` keys of each group. The standby's own claims are searched unless `own_claims` has them.
    pub async fn start(
        config: &Config,
        pair: &Pair,
        encryption: &'a Encryption,
        record: &ClusterSnapshot,
        keys_max: usize,
        own_claims: Option<HashSet<Bytes>>,
    ) -> Result<Planning<'a>, Error> {
        let (mut planning, names) = tokio::try_join!(
            Planning::new(config, pair, encryption, record, keys_max),
            names::of_primary(config, pair)
        )?;
        planning.plan.conflicts.primary_names = names;
        let claims =
            OwnClaims { standby: &pair.standby, scope: &config.scope, encryption, record, local: &planning.local };
        let own_claims = match own_claims {
            Some(known) => known,
            None => Box::pin(claims.find(&pair.primary, &Box::pin(claims.waiting(&pair.keys)).await?)).await?,
        };
        planning.plan.own_claims = own_claims;
        planning.plan.kinds.platform = workload_clusters::read_pair(pair, &config.scope, encryption).await?;
        Ok(planning)
    }

    /// Reads the primary's CRDs, for a caller that has chunks for [`Planning::add_chunk`].
    pub async fn read_definitions(&mut self, pair: &Pair) -> Result<(), Error> {
        let others = Box::pin(learn_copied_kinds(pair, &self.scope, self.encryption, &mut self.plan.kinds)).await?;
        let mut batches = pair.primary.get_many(others, 0).chunks(DEFINITIONS_AT_ONCE);
        while let Some(batch) = batches.next().await {
            let found: Vec<Option<KeyValue>> = batch.into_iter().collect::<Result<_, _>>()?;
            let definitions = Vec::from_iter(found.into_iter().flatten());
            self.load_definitions(pair, &definitions, &definitions).await?;
        }
        Ok(())
    }

    /// Plans the whole scope, with the CRDs first, like a copy. Both clusters are read at their newest revisions.
    /// The caller must first unwrap any KMS data keys.
    pub async fn add_scope(&mut self, pair: &Pair) -> Result<(), Error> {
        let scope = Arc::clone(&self.scope);
        let options = WalkOptions::new(Side::Primary);
        let definitions = scope.ranges_below(CRDS);
        let others = Vec::from_iter(walked_ranges(&scope).iter().flat_map(|range| range.without(&definitions)));
        let mut chunks = pair.walk(definitions, options);
        while let Some(chunk) = chunks.next().await? {
            let differs = |kv: &&KeyValue| chunk.follow.iter().any(|own| own.key == kv.key && own.value != kv.value);
            let differing = Vec::from_iter(chunk.lead.iter().filter(differs).cloned());
            self.load_definitions(pair, &chunk.lead, &differing).await?;
            self.add_chunk(chunk);
        }
        let mut chunks = pair.walk(others, options).skip_bulk(&scope);
        while let Some(chunk) = chunks.next().await? {
            self.add_chunk(chunk);
        }
        self.count_bulk(&pair.primary).await
    }

    /// Learns the kinds of the primary's CRDs, and finds those of the `candidates` among them that a sync would pause.
    async fn load_definitions(
        &mut self,
        pair: &Pair,
        definitions: &[KeyValue],
        candidates: &[KeyValue],
    ) -> Result<(), Error> {
        let encryption = self.encryption;
        encryption.unwrap_keys(definitions).await;
        self.plan.load_crds(definitions, &self.scope, |kv| decrypt(encryption, kv));
        let skew = SkewReader { pair: pair.clone(), scope: Arc::clone(&self.scope), encryption: encryption.clone() };
        self.plan.paused.0.extend(skew.find_crds_to_pause(candidates).await?.0);
        Ok(())
    }

    /// Counts the primary's pods and Events by the reason for which they are filtered. Only the keys that the plan names
    /// are read, unless a rule can match some.
    async fn count_bulk(&mut self, primary: &Etcd) -> Result<(), Error> {
        let Planning { plan, scope, .. } = self;
        let limit = plan.keys_max().clamp(1, KEYS_PAGE) as i64;
        let parts = Vec::from_iter(scope.bulk_out_of_scope().iter().flat_map(|range| cut_at_exclusions(scope, range)));
        let request = |range: KeyRange| ReadRange { range, limit, keys_only: true, revision: 0 };
        let mut first_pages = primary.read_many(parts.iter().cloned().map(request).collect());
        for part in parts {
            let Some(page) = first_pages.try_next().await? else { break };
            let needs_all = plan.keys_max() > KEYS_PAGE || has_rule(scope, &part);
            if let Some(rest) = page.rest(part).filter(|_| needs_all) {
                plan.add_filtered(scope, &page.kvs, 0);
                let mut pages = Scan::keys(primary, [rest], KEYS_PAGE as i64);
                while let Some(page) = pages.next().await? {
                    plan.add_filtered(scope, &page.kvs, 0);
                }
            } else {
                plan.add_filtered(scope, &page.kvs, page.count.unsigned_abs().saturating_sub(page.kvs.len() as u64));
            }
        }
        Ok(())
    }

    /// Like [`Planning::start`], but reads only the standby.
    pub async fn without_primary(
        config: &Config,
        pair: &Pair,
        encryption: &'a Encryption,
        record: &ClusterSnapshot,
        keys_max: usize,
    ) -> Result<Planning<'a>, Error> {
        let mut planning = Planning::new(config, pair, encryption, record, keys_max).await?;
        let local = &planning.local;
        let claims = OwnClaims { standby: &pair.standby, scope: &config.scope, encryption, record, local };
        let waiting = Box::pin(claims.waiting(&pair.keys)).await?;
        planning.plan.own_claims = waiting.intersection(local).cloned().collect();
        Ok(planning)
    }

    async fn new(
        config: &Config,
        pair: &Pair,
        encryption: &'a Encryption,
        record: &ClusterSnapshot,
        keys_max: usize,
    ) -> Result<Planning<'a>, Error> {
        let checkpoint = record.checkpoint.known();
        let bounds = checkpoint.as_ref().map(|checkpoint| record.origin_bounds(Some(checkpoint), &config.scope));
        let mut plan = CopyPlan::new(keys_max);
        plan.paused.0.extend(record.paused_kinds.0.clone());
        if checkpoint.as_ref().is_some_and(|checkpoint| config.scope.matches(&checkpoint.scope)) {
            plan.kinds.filtered_owners = filtered_owners(&pair.standby, &pair.keys).await?;
        }
        let local = local_keys(&pair.standby, &pair.keys).await?;
        let scope = PodRules::wanted(&config.scope, checkpoint.as_ref()).apply(&config.scope);
        Ok(Planning { plan, scope: Arc::new(scope), encryption, origin_bounds: bounds, local })
    }

    /// Adds a chunk of keys and values, in which `lead` is the primary. The caller must first unwrap any KMS data keys.
    pub fn add_chunk(&mut self, chunk: Chunk) {
        let Planning { plan, scope, encryption, origin_bounds: bounds, local } = self;
        plan.chunk(chunk, scope, *bounds, |key| local.contains(key), |kv| decrypt(encryption, kv));
    }

    /// Plans `ranges` without reading the primary, by treating the standby's replicated and waiting values as the
    /// primary's.
    pub async fn add_copies(&mut self, pair: &Pair, ranges: Vec<KeyRange>) -> Result<(), Error> {
        let encryption = self.encryption;
        let planning = Mutex::new(self);
        try_join_all(ranges.into_iter().map(|range| add_range(&planning, pair, encryption, range))).await.map(drop)
    }

    /// Adds live keys of the standby and the waiting values of the same range, both in key order.
    fn add_standby(&mut self, range: &KeyRange, live: Vec<KeyValue>, waiting: Vec<KeyValue>) {
        let is_copy = |kv: &&KeyValue| {
            let origin = |bounds: OriginBounds| bounds.origin(self.local.contains(&kv.key), kv);
            self.scope.in_scope(&kv.key)
                && self.origin_bounds.is_some_and(|bounds| origin(bounds) != Origin::Local)
                && waiting.binary_search_by(|entry| entry.key.cmp(&kv.key)).is_err()
        };
        let mut lead: Vec<KeyValue> = live.iter().filter(is_copy).cloned().collect();
        lead.extend(waiting);
        lead.sort_by(|a, b| a.key.cmp(&b.key));
        let chunk = Chunk { range: range.clone(), lead, follow: live, lead_revision: 0, follow_revision: 0 };
        self.plan.load_crds(&chunk.lead, &self.scope, |kv| decrypt(self.encryption, kv));
        self.add_chunk(chunk);
    }
}

/// Adds the standby's live and waiting values in one range to the plan.
async fn add_range(
    planning: &Mutex<&mut Planning<'_>>,
    Pair { standby, keys, .. }: &Pair,
    encryption: &Encryption,
    mut rest: KeyRange,
) -> Result<(), Error> {
    let request = |range| ReadRange { range, limit: PAGE, keys_only: false, revision: 0 };
    let mut live_pages = standby.pages(request(rest.clone()));
    while let Some(page) = live_pages.next().await? {
        let end = page.rest(rest.clone()).map_or(rest.end.clone(), |next| next.start);
        let range = KeyRange { start: std::mem::replace(&mut rest.start, end.clone()), end };
        let mut live = page.kvs;
        encryption.unwrap_keys(&live).await;
        let entries = keys.waiting_range(&range);
        let mut waiting_pages = standby.pages(request(entries));
        while let Some(page) = waiting_pages.next().await? {
            let with_live_key = |kv: KeyValue| KeyValue { key: kv.key.slice(keys.waiting_prefix.len()..), ..kv };
            let waiting: Vec<KeyValue> = page.kvs.into_iter().map(with_live_key).collect();
            encryption.unwrap_keys(&waiting).await;
            let next = waiting.last().filter(|_| page.more).map(|last| successor(&last.key));
            let later = live.split_off(next.map_or(live.len(), |next| live.partition_point(|kv| kv.key < next)));
            planning.lock().await.add_standby(&range, std::mem::replace(&mut live, later), waiting);
        }
    }
    Ok(())
}

/// Splits the directory of a resource, so that each excluded namespace is a part of its own.
fn cut_at_exclusions(scope: &Scope, directory: &KeyRange) -> Vec<KeyRange> {
    let range_of = |name: &String| KeyRange::prefix(&[&directory.start[..], name.as_bytes(), b"/"].concat());
    let excluded = Vec::from_iter(scope.excluded_namespaces().iter().map(range_of));
    [directory.without(&excluded), excluded].concat()
}

/// Whether a rule can match a key of this range by its name.
fn has_rule(scope: &Scope, range: &KeyRange) -> bool {
    let overlaps = |other: &KeyRange| other.contains(&range.start) || range.contains(&other.start);
    let can_match = |rule: &Rule| !rule.needs_content() && scope.ranges_of(rule).iter().any(overlaps);
    scope.rules().iter().any(can_match)
}

fn decrypt(encryption: &Encryption, kv: &KeyValue) -> Option<Bytes> {
    encryption.keyring.decrypt(&kv.key, &kv.value).ok()
}
