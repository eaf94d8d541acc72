//! Lists the links that have state in a cluster.

use bytes::Bytes;
use common_etcd::{Error, Etcd};
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, from_printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::fact::Fact;
use etcd_sync_core::link::overlap::{self, OtherLink, Overlap, ScopeRecord};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, StateKeys};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::observation::Demotion;
use etcd_sync_model::situation::is_receiving;
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_model::status::former_primary_text;
use futures_util::future::try_join_all;

use super::role::{demotion, role};
use super::snapshot::{read_checkpoint, read_snapshot};
use crate::cluster::read::link_names;
use crate::pair::Pair;

#[derive(Clone, Debug)]
pub struct Link {
    pub name: String,
    /// The recorded scope, undecoded; `None` if the link never recorded one.
    pub scope: Option<KeyValue>,
    pub checkpoint: Fact<Checkpoint>,
}

impl Link {
    /// The recorded prefixes, if any.
    pub fn prefix_list(&self) -> Option<Vec<String>> {
        Some(ScopeRecord::decode(&self.scope.as_ref()?.value).ok()?.prefixes)
    }

    /// The prefixes, for display.
    pub fn prefixes(&self) -> Option<String> {
        Some(self.prefix_list()?.join(", "))
    }

    /// The name and prefixes, for display.
    pub fn text(&self) -> String {
        match self.prefixes() {
            Some(prefixes) => format!("{} ({prefixes})", self.name),
            None => self.name.clone(),
        }
    }

    /// False for a link that was refused before it recorded anything.
    fn has_started(&self) -> bool {
        self.scope.is_some() || self.checkpoint.exists()
    }
}

/// Lists the links that have started on a cluster, sorted by name. The cost does not depend on the size of their
/// ledgers.
pub async fn links(etcd: &Etcd) -> Result<Vec<Link>, Error> {
    let names = link_names(etcd, 0).await?;
    let reads: Vec<_> = names.iter().map(|name| link(etcd, name)).collect();
    let mut links = try_join_all(reads).await?;
    links.retain(Link::has_started);
    Ok(links)
}

async fn link(etcd: &Etcd, name: &str) -> Result<Link, Error> {
    let keys = StateKeys::new(name);
    let ((scope, _), checkpoint) = tokio::try_join!(etcd.get(&keys.scope), read_checkpoint(etcd, &keys))?;
    Ok(Link { name: name.to_owned(), scope, checkpoint })
}

/// The name and primary cluster ID of each other link that is still receiving changes.
pub async fn other_receiving_links(standby: &Etcd, keys: &StateKeys) -> Result<Vec<(String, ClusterId)>, Error> {
    let mut links = Vec::new();
    for other in others(standby, keys).await? {
        let record = read_snapshot(standby, &StateKeys::new(&other.name)).await?;
        if is_receiving(record.primary_contact.as_ref(), !record.candidates.is_empty(), now_ms()) {
            let checkpoint = record.checkpoint.known();
            links.push((other.name, checkpoint.map_or(ClusterId::UNKNOWN, |checkpoint| checkpoint.primary)));
        }
    }
    Ok(links)
}

/// The records of the other links that synchronize from the same primary as this one, by name.
pub async fn from_same_primary(standby: &Etcd, keys: &StateKeys) -> Result<Vec<(String, ClusterSnapshot)>, Error> {
    let primary = |record: &ClusterSnapshot| record.checkpoint.known().map(|checkpoint| checkpoint.primary);
    let mut links = Vec::new();
    let others = others(standby, keys).await?;
    if others.is_empty() {
        return Ok(links);
    }
    let this_primary = primary(&read_snapshot(standby, keys).await?);
    for other in others {
        let record = read_snapshot(standby, &StateKeys::new(&other.name)).await?;
        if primary(&record).is_none_or(|other_primary| Some(other_primary) == this_primary) {
            links.push((other.name, record));
        }
    }
    Ok(links)
}

/// Whether a link has a leader, is not paused, and has finished its copy.
pub fn is_streaming(record: &ClusterSnapshot) -> bool {
    !record.candidates.is_empty() && record.condition.is_none() && record.streaming().is_some()
}

/// The links that replicate into this cluster, if it is a standby. A standby must not be used as a primary.
pub async fn standby_links(etcd: &Etcd) -> Result<Vec<String>, Error> {
    if role(etcd).await? != Role::Standby {
        return Ok(vec![]);
    }
    let names: Vec<String> = links(etcd).await?.into_iter().map(|link| link.name).collect();
    Ok(if names.is_empty() { vec!["none on record".to_owned()] } else { names })
}

/// An explanation for the operator, if a switch to another standby has demoted the source or made it a standby.
pub async fn demoted_source(Pair { primary, standby, keys }: &Pair) -> Result<Option<String>, Error> {
    let role = role(primary).await?;
    let is_former = match &role {
        Role::Demoted { token } => demotion(standby, keys, token).await? == Demotion::ForOther,
        role => *role == Role::Standby,
    };
    Ok(is_former.then(|| former_primary_text(&role)))
}

/// The names of the links that have a checkpoint, regardless of the cluster's current role.
pub async fn links_with_checkpoint(standby: &Etcd) -> Result<Vec<String>, Error> {
    let links = links(standby).await?.into_iter();
    Ok(links.filter(|link| link.checkpoint.exists()).map(|link| link.name).collect())
}

/// All links of a standby except the one with these `keys`.
pub async fn others(standby: &Etcd, keys: &StateKeys) -> Result<Vec<Link>, Error> {
    let links = links(standby).await?.into_iter();
    Ok(links.filter(|link| StateKeys::new(&link.name).root != keys.root).collect())
}

/// The ranges that the standby's other links synchronize. A link without recorded prefixes is assumed to cover all
/// keys.
pub async fn other_ranges(standby: &Etcd, keys: &StateKeys) -> Result<Vec<KeyRange>, Error> {
    let range = |prefix: &String| {
        from_printable(prefix)
            .filter(|prefix| !prefix.is_empty())
            .map_or(KeyRange::all(), |prefix| KeyRange::prefix(&prefix))
    };
    let ranges = |link: Link| match link.prefix_list() {
        Some(prefixes) => prefixes.iter().map(range).collect(),
        None => vec![KeyRange::all()],
    };
    Ok(others(standby, keys).await?.into_iter().flat_map(ranges).collect())
}

/// The disjoint ranges of all links of a standby. A promotion ends every link, so a switchover waits for writes to stop
/// in all of them.
pub async fn ranges_of_all_links(standby: &Etcd, keys: &StateKeys, scope: &Scope) -> Result<Vec<KeyRange>, Error> {
    let mut ranges = scope.ranges().to_vec();
    for other in other_ranges(standby, keys).await? {
        ranges.extend(other.without(&ranges));
    }
    Ok(ranges)
}

/// The election keys of these links.
pub async fn leaders(standby: &Etcd, links: &[Link]) -> Result<Vec<Bytes>, Error> {
    let mut leaders = Vec::new();
    for link in links {
        let range = KeyRange::prefix(&StateKeys::new(&link.name).leader_prefix);
        let page = standby.read(ReadRange { range, limit: 0, keys_only: true, revision: 0 }).await?;
        leaders.extend(page.kvs.into_iter().map(|kv| kv.key));
    }
    Ok(leaders)
}

/// Finds an earlier link among `others` whose scope overlaps this link's.
pub async fn overlap(
    standby: &Etcd,
    keys: &StateKeys,
    scope: &Scope,
    others: &[Link],
) -> Result<Option<Overlap>, Error> {
    let with_scope = |link: &Link| Some(OtherLink { link: link.name.clone(), scope: link.scope.clone()? });
    let others: Vec<OtherLink> = others.iter().filter_map(with_scope).collect();
    if others.is_empty() {
        return Ok(None);
    }
    let recorded = standby.get(&keys.scope).await?.0;
    Ok(overlap::overlap(&ScopeRecord::of(scope), recorded.as_ref(), &others))
}
