//! The raw client: it knows all keys in advance, and reads or writes only those that a job needs.
//!
//! It has its own clusters, in which each group of keys has a prefix. So its ranges contain no other keys.

use std::collections::HashMap;

use anyhow::Result;
use bytes::Bytes;
use common_etcd::Etcd;
use etcd_sync_benches::data::Items;
use etcd_sync_core::etcd::kv::{KeyRange, Revision, successor};
use etcd_sync_core::etcd::request::{Op, ReadRange, Txn};
use etcd_sync_pair::Side;
use futures_util::future::try_join_all;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::meter::Meter;
use super::shape::{Group, Shape};
use crate::costs::{Cost, Network};
use crate::peers::{IN_FLIGHT, SLOW_LINK_PAGES_AT_ONCE, TXN_PUTS, gzip_client};

/// The limits of a page of keys, of a page of values, and of a transaction.
const KEY_PAGE: Limit = Limit { keys: 10_000, bytes: usize::MAX };
const VALUE_PAGE: Limit = Limit { keys: 2_000, bytes: 2 << 20 };
const TXN: Limit = Limit { keys: TXN_PUTS, bytes: 1 << 20 };

/// An operation on all keys of a group, on one cluster.
pub type Work = (Operation, Side, Group);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Operation {
    ReadKeys,
    ReadValues,
    Put,
    Delete,
}

#[derive(Clone, Copy)]
struct Limit {
    keys: usize,
    bytes: usize,
}

/// Applies an operation to the items. Reads need sorted items, and use `revision`.
pub async fn apply(etcd: &Etcd, operation: Operation, items: &[(Bytes, Bytes)], revision: Revision) -> Result<()> {
    let read = async |page: &[(Bytes, Bytes)]| {
        let range = KeyRange { start: page[0].0.clone(), end: successor(&page[page.len() - 1].0) };
        etcd.read(ReadRange { range, limit: 0, keys_only: operation == Operation::ReadKeys, revision }).await?;
        anyhow::Ok(())
    };
    let write = async |batch: &[(Bytes, Bytes)]| {
        let op = |(key, value)| {
            if operation == Operation::Put { Op::Put { key, value, lease: 0 } } else { Op::Delete { key } }
        };
        etcd.txn(Txn { success: batch.iter().cloned().map(op).collect(), ..Txn::default() }).await?;
        anyhow::Ok(())
    };
    let batches = |limit| stream::iter(split(items, limit)).map(Ok);
    match operation {
        Operation::ReadKeys => batches(KEY_PAGE).try_for_each_concurrent(SLOW_LINK_PAGES_AT_ONCE, read).await,
        Operation::ReadValues => batches(VALUE_PAGE).try_for_each_concurrent(SLOW_LINK_PAGES_AT_ONCE, read).await,
        Operation::Put | Operation::Delete => batches(TXN).try_for_each_concurrent(IN_FLIGHT, write).await,
    }
}

pub struct RawClient<'a> {
    shape: &'a Shape,
    meter: Meter,
    /// The groups that each cluster has, with a revision at which they are complete.
    stored: HashMap<(Side, Group), Revision>,
    known: HashMap<(Vec<Work>, Network), Cost>,
}

impl<'a> RawClient<'a> {
    pub async fn start(shape: &'a Shape) -> Result<Self> {
        Ok(RawClient { shape, meter: Meter::start().await?, stored: HashMap::new(), known: HashMap::new() })
    }

    /// The cost of a need. Equal needs share a measurement, and so do both links unless the need uses the primary.
    pub async fn cost(&mut self, need: &[Work], network: Network) -> Result<Cost> {
        let uses_primary = need.iter().any(|(_, side, _)| *side == Side::Primary);
        let key = (need.to_vec(), if uses_primary { network } else { Network::Loopback });
        if let Some(cost) = self.known.get(&key) {
            return Ok(*cost);
        }
        let cost = self.measure(need, key.1).await?;
        self.known.insert(key, cost);
        Ok(cost)
    }

    /// Does all parts of the need at once, over new connections.
    async fn measure(&mut self, need: &[Work], network: Network) -> Result<Cost> {
        let route = self.meter.route(network).await?;
        let primary = match network {
            Network::Loopback => self.meter.link.primary.store(Side::Primary)?,
            Network::Slow => gzip_client(&route.url)?,
        };
        let standby = self.meter.link.standby.store(Side::Standby)?;
        // Each measurement has its own folder, so that its puts create keys.
        let folder = format!("{:05}", self.known.len());
        let mut parts = Vec::new();
        for &(operation, side, group) in need {
            let etcd = if side == Side::Primary { &primary } else { &standby };
            if operation == Operation::Put {
                parts.push((etcd, operation, self.items(&folder, group), 0));
            } else {
                parts.push((etcd, operation, self.items("given", group), self.store(side, group).await?));
            }
        }
        let before = self.meter.read_before(&route).await?;
        try_join_all(parts.iter().map(|(etcd, operation, items, revision)| apply(etcd, *operation, items, *revision)))
            .await?;
        let cost = self.meter.read(&route).await?.since(before);
        self.stored.retain(|&(side, group), _| !need.contains(&(Operation::Delete, side, group)));
        Ok(cost)
    }

    /// Writes a group unless the cluster has it, and returns its revision.
    async fn store(&mut self, side: Side, group: Group) -> Result<Revision> {
        if let Some(revision) = self.stored.get(&(side, group)) {
            return Ok(*revision);
        }
        let cluster = self.meter.cluster(side);
        apply(&cluster.store(side)?, Operation::Put, &self.items("given", group), 0).await?;
        let revision = cluster.revision().await?;
        self.stored.insert((side, group), revision);
        Ok(revision)
    }

    /// The group's sorted items. Their prefix is as long as the `/registry/` that it replaces.
    fn items(&self, folder: &str, group: Group) -> Items {
        let prefix = format!("/{folder}/{:02}/", group as u8);
        let moved = |(key, value): &(Bytes, Bytes)| {
            (Bytes::from([prefix.as_bytes(), &key[prefix.len()..]].concat()), value.clone())
        };
        let mut items: Items = self.shape.items(group).iter().map(moved).collect();
        items.sort_unstable();
        items
    }
}

/// Splits the items into batches within the limit. Each has at least one item.
fn split(mut items: &[(Bytes, Bytes)], limit: Limit) -> Vec<&[(Bytes, Bytes)]> {
    let mut batches = Vec::new();
    while !items.is_empty() {
        let mut bytes = 0;
        let fitting = items.iter().take(limit.keys).take_while(|(key, value)| {
            bytes += key.len() + value.len();
            bytes <= limit.bytes
        });
        let (batch, rest) = items.split_at(fitting.count().max(1));
        batches.push(batch);
        items = rest;
    }
    batches
}
