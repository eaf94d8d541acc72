//! The controllers of ClusterImportPolicies and PediaClusterLifecycles.
