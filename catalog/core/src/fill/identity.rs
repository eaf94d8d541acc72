//! The marks by which a feed recognizes its cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The identifiers of a cluster. Each can change or be absent while the cluster stays the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Identity {
    /// The etcd cluster ID in hexadecimal, which a restore can change.
    pub cluster_id: String,
    /// The UID of the namespace `kube-system`.
    pub kube_system_uid: Option<String>,
    /// The value of `/etcd-sync/identity`, which only a current or former standby has.
    pub sync_id: Option<String>,
}

impl Identity {
    /// Whether any identifier is the same in both.
    pub fn matches(&self, other: &Identity) -> bool {
        let same = |a: &Option<String>, b: &Option<String>| a.is_some() && a == b;
        self.cluster_id == other.cluster_id
            || same(&self.kube_system_uid, &other.kube_system_uid)
            || same(&self.sync_id, &other.sync_id)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "etcd cluster {}", self.cluster_id)?;
        for (name, value) in [("kube-system UID", &self.kube_system_uid), ("etcd-sync identity", &self.sync_id)] {
            if let Some(value) = value {
                write!(f, ", {name} {}", value.escape_debug())?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(cluster_id: &str, uid: Option<&str>, sync_id: Option<&str>) -> Identity {
        Identity {
            cluster_id: cluster_id.into(),
            kube_system_uid: uid.map(Into::into),
            sync_id: sync_id.map(Into::into),
        }
    }

    #[test]
    fn one_identifier_is_enough_and_absent_ones_do_not_match() {
        let known = identity("a", Some("uid"), Some("id"));
        for same in [identity("a", None, None), identity("b", Some("uid"), None), identity("b", Some("x"), Some("id"))]
        {
            assert!(known.matches(&same), "{same}");
        }
        assert!(!known.matches(&identity("b", Some("x"), Some("y"))));
        assert!(!identity("a", None, None).matches(&identity("b", None, None)));
    }
}
