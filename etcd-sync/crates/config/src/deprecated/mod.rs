//! Flags and scopes of earlier releases. Their stored records are decoded by `etcd_sync_pair::compat`.

pub(crate) mod flags;
pub(crate) mod scope;
