//! The etcd feed.
