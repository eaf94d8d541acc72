//! Test harness that runs the real binaries against real etcd clusters and control planes. Provides fault injection,
//! realistic data and exact comparisons. Its messages never include stored values.

pub mod addresses;
pub mod bind;
pub mod black_hole;
pub mod browser;
pub mod cases;
#[cfg(feature = "catalog")]
pub mod catalog;
pub mod certs;
pub mod client;
pub mod compare;
pub mod daemon;
pub mod data;
pub mod docs;
pub mod etcd;
pub mod exact;
pub mod exposition;
pub mod firewall;
pub mod fleet;
pub mod haproxy;
pub mod http;
pub mod isolation;
pub mod kms_plugin;
pub mod kube;
pub mod link;
pub mod load;
pub mod network;
pub mod ports;
pub mod postgres;
pub mod process;
pub mod recorder;
pub mod relay;
pub mod saved_keys;
pub mod sites;
pub mod soak;
pub mod terminal;
pub mod tools;
pub mod toxiproxy;
pub mod transcript;
pub mod virtual_ip;
mod watchdog;
