//! The guards of the other pairs of the same two clusters. A role applies to all pairs, but a command has the settings of
//! only one.

use std::collections::BTreeSet;

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::request::{Compare, Op};
use etcd_sync_core::link::overlap::kubernetes_prefixes;
use etcd_sync_core::link::state::{Checkpoint, Phase, StateKeys};
use etcd_sync_core::scope::content::NAMESPACES;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_core::scope::{Scope, ScopeConfig};
use etcd_sync_model::status::GuardStatus;
use futures_util::future::join_all;

use super::pods::may_be_same_object;
use super::{GuardError, Guards, PAGE};
use crate::cluster::prefixes::{holds_kubernetes, other_prefixes};
use crate::cluster::read::{Scan, link_names};
use crate::pair::Pair;
use crate::record::links::{Link, links};
use crate::record::snapshot::read_checkpoint;

/// A Kubernetes pair whose primary gets the guards after a switchover.
pub struct DemotedPair {
    pub pair: Pair,
    pub scope: Scope,
    pub rules: PodRules,
}

/// The other complete pairs that have copied from the same primary, which a promotion replaces for them too. Their settings
/// are not recorded, so each gets the default scope of its prefixes.
pub async fn pairs_of_same_primary(standby: &Etcd, keys: &StateKeys) -> Result<Vec<(StateKeys, Scope)>, Error> {
    let (own, others): (Vec<Link>, _) =
        links(standby).await?.into_iter().partition(|link| StateKeys::new(&link.name) == *keys);
    let primary = own.first().and_then(|link| link.checkpoint.known()).map(|checkpoint| checkpoint.primary);
    let with_scope = |link: &Link| {
        let is_complete = |checkpoint: &Checkpoint| checkpoint.phase == Phase::Streaming && !checkpoint.is_rewinding();
        link.checkpoint.known().filter(|checkpoint| is_complete(checkpoint) && Some(checkpoint.primary) == primary)?;
        let prefixes = kubernetes_prefixes(&link.prefix_list()?).cloned().collect();
        Some((StateKeys::new(&link.name), scope_of(prefixes, Vec::new())?))
    };
    Ok(others.iter().filter_map(with_scope).collect())
}

impl DemotedPair {
    /// All pairs that a promotion of this pair's standby releases there. `scope` is that of `pair`.
    pub async fn all(pair: &Pair, scope: &Scope, encryption: &Encryption) -> Result<Vec<DemotedPair>, Error> {
        let mut scopes = Vec::from_iter(scope.has_kubernetes().then(|| (pair.keys.clone(), scope.clone())));
        for (keys, default) in pairs_of_same_primary(&pair.standby, &pair.keys).await? {
            let copied = copied_scope(pair, &keys, &default, encryption).await?;
            scopes.extend(copied.map(|scope| (keys, scope)));
        }
        let mut all = Vec::new();
        for (keys, scope) in scopes {
            let rules = PodRules::of_new_standby(&scope, read_checkpoint(&pair.standby, &keys).await?.known().as_ref());
            let pair = Pair { primary: pair.primary.clone(), standby: pair.standby.clone(), keys };
            all.push(DemotedPair { pair, scope, rules });
        }
        Ok(all)
    }

    pub fn guards<'a>(&'a self, encryption: &'a Encryption) -> Guards<'a> {
        Guards::new(&self.pair.primary, &self.pair.keys, encryption, &self.scope)
    }
}

impl Guards<'_> {
    /// Records where this link's guards will be, so that the command of any pair can lift them.
    pub async fn record_prefixes(&self, fence: &[Compare]) -> Result<(), GuardError> {
        let value = serde_json::to_vec(&self.prefixes).expect("the prefixes are strings").into();
        self.commit(fence, vec![Op::Put { key: self.keys.guarded_prefixes.clone(), value, lease: 0 }]).await.map(drop)
    }

    /// Lifts the guards of every link of a demoted cluster.
    pub async fn lift_for_all_links(&self, fence: &[Compare]) -> Result<GuardStatus, GuardError> {
        let mut lifted = self.lift(fence).await?;
        for other in self.of_other_links().await? {
            lifted.add(other.lift(fence).await?);
        }
        Ok(lifted)
    }

    /// Wakes the workloads of every link after [`Guards::lift_for_all_links`]. `scope` is that of this link.
    pub async fn wake_for_all_links(&self, scope: &Scope) -> Result<(), Error> {
        let rules = &PodRules::all_running();
        let wake_other = async |other: &Guards<'_>| {
            if let Some(scope) = scope_of(other.prefixes.clone(), Vec::new()) {
                other.wake_workloads(&scope, rules, &[]).await;
            }
        };
        let others = async {
            join_all(self.of_other_links().await?.iter().map(wake_other)).await;
            Ok(())
        };
        tokio::join!(Box::pin(self.wake_workloads(scope, rules, &[])), Box::pin(others)).1
    }

    /// The prefixes of a link that has not recorded them are searched.
    async fn of_other_links(&self) -> Result<Vec<Self>, Error> {
        let mut others = Vec::new();
        let names = link_names(self.etcd, 0).await?;
        for keys in names.iter().map(|name| StateKeys::new(name)).filter(|keys| *keys != self.keys) {
            let (stored, _) = self.etcd.get(&keys.guarded_prefixes).await?;
            let prefixes = match stored.and_then(|stored| serde_json::from_slice(&stored.value).ok()) {
                Some(recorded) => recorded,
                None => other_prefixes(self.etcd, &Vec::from_iter(self.prefixes.iter().map(String::as_str))).await?,
            };
            others.push(Guards { keys, prefixes, ..*self });
        }
        Ok(others)
    }
}

/// Narrows the default scope of another pair to the namespaces that it has copied, so that the primary's own programs keep
/// running. Returns `None` for a pair of plain keys.
async fn copied_scope(
    Pair { primary, standby, .. }: &Pair,
    keys: &StateKeys,
    default: &Scope,
    encryption: &Encryption,
) -> Result<Option<Scope>, Error> {
    let mut prefixes = Vec::new();
    for prefix in default.kubernetes_prefixes() {
        if holds_kubernetes(primary, prefix.as_bytes()).await? {
            prefixes.push(prefix.to_owned());
        }
    }
    let Some(scope) = scope_of(prefixes.clone(), Vec::new()) else { return Ok(None) };
    let namespaces = Scan::keys(primary, scope.ranges_below(NAMESPACES), PAGE);
    let namespaces: Vec<Bytes> = namespaces.filter_map(|kv| scope.in_scope(&kv.key).then_some(kv.key)).await?;
    let pods = Guards::new(primary, keys, encryption, &scope).pods(&scope);
    let copied = pods.on_both(standby, namespaces.clone(), may_be_same_object).await?;
    let name = |key: &Bytes| Some(scope.object_key(key)?.name.to_owned());
    let copied: BTreeSet<String> = copied.iter().filter_map(name).collect();
    let excluded: BTreeSet<String> = namespaces.iter().filter_map(name).filter(|name| !copied.contains(name)).collect();
    Ok(scope_of(prefixes, Vec::from_iter(excluded)).or(Some(scope)))
}

fn scope_of(prefixes: Vec<String>, excluded_namespaces: Vec<String>) -> Option<Scope> {
    Scope::new(&ScopeConfig { prefixes, excluded_namespaces, ..ScopeConfig::default() })
        .ok()
        .filter(Scope::has_kubernetes)
}
