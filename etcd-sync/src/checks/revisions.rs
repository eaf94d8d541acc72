//! Decides whether clients can resume their watches after a switch.

use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::band::{bump, is_above};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};

/// The current revisions of both clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revisions {
    pub primary: PrimaryRevision,
    pub standby: StandbyRevision,
}

impl Revisions {
    /// Whether clients can resume their watches after a switch.
    pub fn watches_can_resume(&self) -> bool {
        is_above(self.standby, self.primary)
    }

    /// The amount by which to raise the standby's revision.
    pub fn bump(&self) -> Revision {
        bump(self.standby, self.primary)
    }

    pub fn line(&self) -> String {
        let Revisions { primary, standby } = self;
        if self.watches_can_resume() {
            format!("clients can resume their watches after a switch (standby revision {standby}, primary {primary})")
        } else {
            format!(
                "clients with watches must be restarted after a switch. A resumed watch would get neither \
                     changes nor an error (standby revision {standby}, primary {primary})"
            )
        }
    }
}
