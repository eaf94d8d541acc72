//! The one observation of a pair. Its status, its advice, its direction and the monitor's view are pure functions of it.

mod cluster;
mod state;
#[cfg(test)]
pub(crate) mod tests;

use common_text::UnixMs;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};

use crate::compare::check::SourceRole;
use crate::read_error::ReadError;
use crate::snapshot::ClusterSnapshot;
use crate::status::Head;

pub use self::cluster::{ObservedCluster, PromotionEvidence};

/// Both clusters, by their side in the configuration.
pub type Clusters = Sides<Result<ObservedCluster, ReadError>>;

/// One reading of both clusters.
#[derive(Clone, Debug)]
pub struct Observation {
    pub clusters: Clusters,
    /// The primary's newest revision. It is known also if its etcd user may not read the record.
    pub head: Result<Head, ReadError>,
    /// The origin of a cluster's demotion mark. It is known only if the other cluster is a standby.
    pub demotion: Option<Demotion>,
    /// The time at which the reading ended.
    pub now_ms: UnixMs,
}

/// The origin of a demotion mark, according to the journals of a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demotion {
    /// A switchover to this standby, perhaps on another link.
    ForStandby,
    /// A switchover on this link, which was abandoned before its promotion.
    Abandoned,
    /// A switchover to a third cluster.
    ForOther,
}

impl Observation {
    /// A cluster, if it was read.
    pub fn cluster(&self, side: Side) -> Option<&ObservedCluster> {
        self.clusters.get(side).as_ref().ok()
    }

    /// A cluster's record, if it was read.
    pub fn record(&self, side: Side) -> Option<&ClusterSnapshot> {
        self.cluster(side).map(|cluster| &cluster.record)
    }

    /// The role of the standby's source, if a switch has replaced it. `None` also if there is no standby.
    pub fn former_primary(&self) -> Result<Option<Role>, ReadError> {
        if self.clusters.standby.as_ref().map_err(ReadError::clone)?.role() != Role::Standby {
            return Ok(None);
        }
        let role = self.clusters.primary.as_ref().map_err(ReadError::clone)?.role();
        Ok((role == Role::Standby || self.demotion == Some(Demotion::ForOther)).then_some(role))
    }

    /// [`Observation::former_primary`] for the report of a comparison. `None` if there is no standby.
    pub fn source_role(&self) -> Option<SourceRole> {
        let may_be_standby = self.cluster(Side::Standby).is_none_or(|cluster| cluster.role() == Role::Standby);
        may_be_standby.then(|| match self.former_primary() {
            Ok(None) => SourceRole::NotDemoted,
            Ok(Some(_)) => SourceRole::Demoted,
            Err(error) => SourceRole::Unknown(error.to_string()),
        })
    }
}
