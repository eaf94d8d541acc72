//! The clients of both clusters.

use common_etcd::{Error, Etcd};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::walk::WalkOptions;

use crate::chunks::Chunks;

/// The two clusters of a link.
#[derive(Clone, Debug)]
pub struct Pair {
    /// The cluster that serves users.
    pub primary: Etcd,
    /// The replication target.
    pub standby: Etcd,
    /// The link's state keys.
    pub keys: StateKeys,
}

impl Pair {
    /// Creates the clients of both clusters, without connecting.
    pub fn new(config: &Config) -> Result<Pair, Error> {
        Ok(Pair {
            primary: config.primary.etcd()?,
            standby: config.standby.etcd()?,
            keys: StateKeys::new(&config.link),
        })
    }

    /// The same clusters with their roles exchanged.
    pub fn reversed(&self) -> Pair {
        Pair { primary: self.standby.clone(), standby: self.primary.clone(), keys: self.keys.clone() }
    }

    /// Reads disjoint ranges of both clusters, in key order.
    pub fn walk(&self, ranges: Vec<KeyRange>, options: WalkOptions) -> Chunks<'_> {
        Chunks::new(Sides { primary: &self.primary, standby: &self.standby }, ranges, options)
    }

    pub fn etcd(&self, side: Side) -> &Etcd {
        match side {
            Side::Primary => &self.primary,
            Side::Standby => &self.standby,
        }
    }
}
