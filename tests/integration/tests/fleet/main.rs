//! The hub, the agent and the import policies against real control planes.

mod distribution;
mod failover;
mod links;
mod policies;
mod proxy;
mod registration;
mod tunnel;

/// The ConfigMap that marks a cluster as a standby.
fn gate() -> serde_json::Value {
    etcd_sync_harness::kube::objects::config_map(common_kube::gate::NAMESPACE, common_kube::gate::NAME, &[])
}
