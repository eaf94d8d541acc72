apiVersion: v2
name: etcd-sync
description: Keeps a standby Kubernetes cluster's etcd synchronized with its primary's, and proves at any moment that nothing is missing.
type: application
# Both are the version of the workspace (Cargo.toml); a test compares them.
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, disaster-recovery, synchronization]
annotations:
  category: Disaster recovery
