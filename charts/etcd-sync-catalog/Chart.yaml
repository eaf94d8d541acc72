apiVersion: v2
name: etcd-sync-catalog
description: Stores the objects of a primary and its standby in a database, so that they can be searched after a cluster has failed.
type: application
# Both are the version of the workspace (Cargo.toml); a test compares them.
version: 0.8.0
appVersion: 0.8.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, disaster-recovery, search, clusterpedia]
annotations:
  category: Disaster recovery
