//! Reads of one cluster's data, history and space. They do not depend on its role.

pub mod api_servers;
pub mod changes;
pub mod directories;
pub mod distribution;
pub mod headroom;
pub mod history_size;
pub mod lanes;
pub mod listing;
pub mod mirror;
pub mod platform;
pub mod pod_families;
pub mod prefixes;
pub mod read;
pub mod reconnect;
pub mod sample;
pub mod space;
pub mod stored_elsewhere;
pub mod workload_clusters;
