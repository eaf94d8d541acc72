apiVersion: v2
name: etcd-sync-fleet
description: Registers clusters with a hub, which shows the state of their replication and reaches them through a tunnel.
type: application
# Both are the version of the workspace (Cargo.toml); a test compares them.
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, disaster-recovery, multi-cluster, clusternet]
annotations:
  category: Disaster recovery
