//! The explanation for two sides that report one cluster ID.

use std::fmt;

use crate::etcd::cluster_id::ClusterId;

/// The ID that etcd derives from its default peer URL and its default token.
const DEFAULT_ID: ClusterId = ClusterId(0xcdf8_1819_4e3a_8c32);

pub const SAME_ID_REMEDY: &str = "check --primary-endpoints and --standby-endpoints. If they name two clusters, both began \
    with the same peer URL and token. A standby without data can then start again with another --initial-cluster-token. \
    With Debian's package, run there: `systemctl stop etcd`, `mv /var/lib/etcd/default /var/lib/etcd-old`, `echo \
    ETCD_INITIAL_CLUSTER_TOKEN=standby >>/etc/default/etcd`, `systemctl start etcd`";

/// The ID that both sides report. etcd derives it from the first peer URLs and the token, so two clusters can share one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SameId(pub ClusterId);

impl SameId {
    pub fn evidence(self) -> String {
        let SameId(id) = self;
        if id == DEFAULT_ID {
            format!(
                "primary and standby have the same cluster ID ({id}), which every etcd gets that first starts with the \
                 default peer URL (http://localhost:2380) and token"
            )
        } else {
            format!("primary and standby are the same etcd cluster (id {id}), or have one ID")
        }
    }
}

impl fmt::Display for SameId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {SAME_ID_REMEDY}", self.evidence())
    }
}
