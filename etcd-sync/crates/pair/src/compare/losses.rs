//! Compares both clusters to find the values that an approval would remove from the standby.

use std::collections::HashSet;

use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::approval::{ApprovalRequest, Topic};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, Kinds, NAMESPACES};
use etcd_sync_core::walk::{Chunk, Joined, Walk, WalkOptions, join};
use etcd_sync_model::recovery::losses::{Loss, LossClassifier, Replaced, Terminating};
use etcd_sync_model::snapshot::ClusterSnapshot;

use crate::cluster::workload_clusters;
use crate::pair::Pair;
use crate::record::ledgers::{edited_keys, local_keys, waiting_values};

pub struct LossScan<'a> {
    pair: &'a Pair,
    encryption: &'a Encryption,
    classifier: LossClassifier<'a>,
}

impl<'a> LossScan<'a> {
    /// Reads the ledgers, CRDs and Namespaces that the scan needs. `checkpoint` is `None` before the first sync.
    pub async fn begin(
        pair: &'a Pair,
        scope: &'a Scope,
        encryption: &'a Encryption,
        record: &ClusterSnapshot,
        checkpoint: Option<&Checkpoint>,
        request: &ApprovalRequest,
    ) -> Result<LossScan<'a>, Error> {
        let classifier = LossClassifier {
            scope,
            keyring: &encryption.keyring,
            kinds: Kinds::default(),
            origin_bounds: record.origin_bounds(checkpoint, scope),
            local: local_keys(&pair.standby, &pair.keys).await?,
            edited: edited_keys(&pair.standby, &pair.keys).await?,
            replaced: checkpoint.map_or(Replaced::All, |checkpoint| Replaced::of(request, checkpoint)),
            terminating: None,
        };
        let mut scan = LossScan { pair, encryption, classifier };
        let platform = workload_clusters::read_pair(pair, scope, encryption).await;
        let mut kinds = Kinds::with_platform(platform?);
        let mut terminating = Terminating::default();
        scan.pages::<Error>(&scope.ranges_below(CRDS), |chunk| {
            let plaintexts = chunk.follow.iter().filter_map(|kv| encryption.keyring.decrypt(&kv.key, &kv.value).ok());
            plaintexts.for_each(|plain| kinds.learn(&plain));
            for joined in join(chunk) {
                match joined {
                    Joined::Both(_, primary) => terminating.add_if_marked(scope, &encryption.keyring, &primary),
                    Joined::Lead(standby) => terminating.add(scope, &standby.key),
                    Joined::Follow(_) => {}
                }
            }
            Ok(())
        })
        .await?;
        scan.classifier.kinds = kinds;
        // Cascading deletions count towards the brake's limits, but not towards those of a copy.
        if request.topic == Topic::Brake {
            scan.pages::<Error>(&scope.ranges_below(NAMESPACES), |chunk| {
                chunk.follow.iter().for_each(|kv| terminating.add_if_marked(scope, &encryption.keyring, kv));
                Ok(())
            })
            .await?;
            scan.classifier.terminating = Some(terminating);
        }
        Ok(scan)
    }

    /// Changes which differing values count as lost.
    pub fn set_replaced(&mut self, replaced: Replaced) {
        self.classifier.replaced = replaced;
    }

    /// Calls `each` for every value that the standby would lose. A waiting value is reported under its object's key,
    /// and takes precedence over a live object there, because a key is saved only once.
    pub async fn losses<E: From<Error>>(
        &self,
        mut each: impl FnMut(&KeyValue, Loss) -> Result<(), E>,
    ) -> Result<(), E> {
        let classifier = &self.classifier;
        let waiting = waiting_values(&self.pair.standby, &self.pair.keys).await?;
        let ranges = classifier.scope.scanned_ranges_with(|range| waiting.iter().any(|kv| range.contains(&kv.key)));
        self.pages(&ranges, |mut chunk| {
            let mut reported = HashSet::new();
            let first = waiting.partition_point(|kv| kv.key < chunk.range.start);
            for kv in waiting[first..].iter().take_while(|kv| chunk.range.contains(&kv.key)) {
                let loss = match chunk.follow.binary_search_by(|primary| primary.key.cmp(&kv.key)) {
                    Ok(index) => classifier.classify(kv, Some(&chunk.follow[index])),
                    Err(_) => Some(Loss::Deleted),
                };
                if let Some(loss) = loss {
                    each(kv, loss)?;
                    reported.insert(&kv.key);
                }
            }
            chunk.lead.retain(|kv| classifier.is_in_scope(kv) && !reported.contains(&kv.key));
            chunk.follow.retain(|kv| classifier.is_in_scope(kv));
            for joined in join(chunk) {
                let (standby, primary) = match joined {
                    Joined::Both(standby, primary) => (standby, Some(primary)),
                    Joined::Lead(standby) => (standby, None),
                    Joined::Follow(_) => continue,
                };
                if let Some(loss) = classifier.classify(&standby, primary.as_ref()) {
                    each(&standby, loss)?;
                }
            }
            Ok(())
        })
        .await
    }

    /// Reads both clusters in lockstep at their newest revisions, the standby first.
    async fn pages<E: From<Error>>(
        &self,
        ranges: &[KeyRange],
        mut each: impl FnMut(Chunk) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut walk = Walk::new(ranges, WalkOptions::new(Side::Standby));
        let mut chunks = self.pair.chunks(&mut walk);
        while let Some(chunk) = chunks.next().await? {
            self.encryption.unwrap_keys(&chunk.follow).await;
            each(chunk)?;
        }
        Ok(())
    }
}
