//! A source of a cluster's members outside that cluster.

use std::fmt::Debug;
use std::pin::Pin;

use common_etcd_core::cluster_id::ClusterId;

/// The members of a cluster, as an earlier client has seen them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordedMembers {
    /// A member that answers with another ID is not used.
    pub cluster_id: ClusterId,
    pub endpoints: Vec<String>,
}

/// A place outside the cluster that knows its members.
pub trait MemberRecord: Debug + Send + Sync {
    /// Returns `None` if the record cannot be read, or names no members that may be used.
    fn read(&self) -> Pin<Box<dyn Future<Output = Option<RecordedMembers>> + Send + '_>>;

    /// Takes the members that the cluster has just listed. They are empty if the endpoints belong to a load balancer.
    fn update(&self, members: RecordedMembers);
}
