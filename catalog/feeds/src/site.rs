//! The fixed settings of one cluster's feed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Etcd, Options};
use etcd_sync_catalog_core::decode::{self, Decoder};
use etcd_sync_catalog_core::fill::Layout;
use etcd_sync_catalog_core::query::parse_group_resource;
use etcd_sync_config::{Config, Connection};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;

use crate::args::PairArgs;
use crate::error::Error;
use crate::limits::ReadLimits;

/// A cluster that has not answered for this long counts as down. Its watch is asked for progress 15 times meanwhile.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(6);

/// The feed configuration for the primary or standby cluster.
#[derive(Debug)]
pub(crate) struct ClusterFeedConfig {
    pub name: String,
    /// Whether the `--primary-*` or `--standby-*` flags configure this cluster. Its current role may differ after a
    /// failover.
    pub side: Side,
    pub etcd: Etcd,
    /// The standby's etcd, if this is the primary and the standby has a feed too.
    pub standby: Option<Etcd>,
    pub link: String,
    pub keys: StateKeys,
    pub scope: Arc<Scope>,
    pub layout: Layout,
    pub decoder_options: decode::Options,
    pub decoder: Decoder,
    /// The decoder's fingerprints.
    pub redaction: BTreeMap<String, String>,
    pub limits: ReadLimits,
}

impl ClusterFeedConfig {
    /// The cluster on one side; `None` if it has no feed. Nothing is sent yet.
    pub fn new(
        args: &PairArgs,
        config: &Config,
        side: Side,
        options: &decode::Options,
    ) -> Result<Option<ClusterFeedConfig>, Error> {
        let Some(name) = args.name(side) else { return Ok(None) };
        let client =
            |connection: &Connection| Etcd::new(Options { watch_silence: SILENCE_MAX, ..connection.options() });
        let has_standby = side == Side::Primary && args.name(Side::Standby).is_some();
        let keys = StateKeys::new(&config.link);
        let decoder = Decoder::new(options)?;
        Ok(Some(ClusterFeedConfig {
            name: name.to_owned(),
            side,
            etcd: client(if side == Side::Primary { &config.primary } else { &config.standby })?,
            standby: has_standby.then(|| client(&config.standby)).transpose()?,
            link: config.link.clone(),
            layout: Layout::new(config.scope.kubernetes_prefixes(), &keys),
            keys,
            scope: Arc::clone(&config.scope),
            decoder_options: options.clone(),
            redaction: decoder.fingerprints(),
            decoder,
            limits: ReadLimits::new(args.read_keys_per_second, args.read_bytes_per_second),
        }))
    }

    /// Whether the catalog runs in this cluster.
    pub fn is_local(&self) -> bool {
        self.side == Side::Standby
    }

    /// The resources that get no rows, named as in the decoder's fingerprints.
    pub fn excluded_resources(&self) -> impl Iterator<Item = String> {
        let is_excluded = |name: &&String| self.decoder.excludes(&parse_group_resource(name));
        self.redaction.keys().filter(is_excluded).cloned()
    }
}
