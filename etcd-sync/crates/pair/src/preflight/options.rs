//! The inputs that callers give to the checks before a copy.

use common_etcd::Etcd;
use common_kms::Encryption;
use etcd_sync_config::{ApiServers, Config};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::Scope;

use crate::pair::Pair;

/// The clients and settings that the checks before a copy need.
#[derive(Clone, Copy)]
pub struct Clients<'a> {
    pub primary: &'a Etcd,
    pub standby: &'a Etcd,
    pub scope: &'a Scope,
    pub api_servers: &'a ApiServers,
    pub encryption: &'a Encryption,
    /// The link's state keys, in the standby.
    pub keys: &'a StateKeys,
    /// No synchronizer has ever written into this standby.
    pub is_first_sync: bool,
}

impl<'a> Clients<'a> {
    pub fn new(config: &'a Config, pair: &'a Pair, encryption: &'a Encryption, is_first_sync: bool) -> Clients<'a> {
        Clients {
            primary: &pair.primary,
            standby: &pair.standby,
            scope: &config.scope,
            api_servers: &config.api_servers,
            encryption,
            keys: &pair.keys,
            is_first_sync,
        }
    }
}
