//! etcd's own users and roles.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

/// The authentication settings of a cluster, without passwords. The lists are empty if authentication is off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Accounts {
    pub is_enabled: bool,
    /// The roles of each user.
    pub users: BTreeMap<String, BTreeSet<String>>,
    /// The permissions of each role.
    pub roles: BTreeMap<String, BTreeSet<Permission>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Permission {
    /// etcd's permission type: 0 is read, 1 is write, and 2 is both.
    pub access: i32,
    /// The first key.
    pub key: Bytes,
    /// The end of the range; empty for a single key.
    pub range_end: Bytes,
}
