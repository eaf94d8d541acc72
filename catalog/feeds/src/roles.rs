//! Decides from the records of both clusters which one is the primary.

use etcd_sync_catalog_core::feed::{Alias, Feed, LinkRecord};
use etcd_sync_core::link::reclaim::Reclaim;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::side::Side;
use tokio::sync::watch;

/// The last known roles of a pair. Clones share them, so that each feed sees the record of the other.
#[derive(Clone, Debug)]
pub(crate) struct Roles {
    local_name: Option<String>,
    remote_name: Option<String>,
    claims: watch::Sender<Claims>,
}

/// The claim of each cluster; `None` until its record has been read. A cluster that is down keeps its last claim.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Claims {
    local: Option<Claim>,
    remote: Option<Claim>,
}

/// A cluster's claim to be the primary, weakest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Standby,
    /// The cluster has no role, was demoted, or has not been read. It is the primary if the other one is a standby.
    #[default]
    Undecided,
    /// The cluster was promoted or reclaimed. An old primary keeps this role after a failover, so the later one wins.
    Primary {
        since_ms: Option<i64>,
    },
}

impl Roles {
    pub fn new(local_name: Option<&str>, remote_name: Option<&str>) -> Roles {
        Roles {
            local_name: local_name.map(str::to_owned),
            remote_name: remote_name.map(str::to_owned),
            claims: watch::Sender::default(),
        }
    }

    /// Takes the roles that are still unknown from the stored feeds. Skips a feed that belongs to the other side,
    /// because `--primary-name` and `--standby-name` may be swapped.
    pub fn restore(&self, feeds: &[Feed]) {
        let stored = |name: &Option<String>, is_local: bool| {
            let feed = feeds.iter().find(|feed| Some(&feed.cluster) == name.as_ref() && feed.local == is_local)?;
            feed.link.as_ref().map(Claim::of)
        };
        self.claims.send_modify(|claims| {
            claims.local = claims.local.or_else(|| stored(&self.local_name, true));
            claims.remote = claims.remote.or_else(|| stored(&self.remote_name, false));
        });
    }

    /// Takes a cluster's role from the feed that follows it.
    pub fn update(&self, feed: &Feed) {
        let Some(claim) = feed.link.as_ref().map(Claim::of) else { return };
        self.claims.send_if_modified(|claims| {
            let known = if feed.local { &mut claims.local } else { &mut claims.remote };
            known.replace(claim) != Some(claim)
        });
    }

    /// The alias of the cluster that the flags of `side` configure. The flags decide if the records do not.
    pub fn alias(&self, side: Side) -> Alias {
        let Claims { local, remote } = *self.claims.borrow();
        let primary =
            if local.unwrap_or_default() > remote.unwrap_or_default() { Side::Standby } else { Side::Primary };
        if side == primary { Alias::Primary } else { Alias::Standby }
    }

    /// A receiver that wakes when a role may have changed.
    pub fn subscribe(&self) -> watch::Receiver<Claims> {
        self.claims.subscribe()
    }
}

impl Claim {
    fn of(record: &LinkRecord) -> Claim {
        match record.role() {
            Role::Standby => Claim::Standby,
            Role::None | Role::Demoted { .. } | Role::Other(_) => Claim::Undecided,
            Role::Primary => {
                let entry = |name: &str| record.entries.get(name).map(String::as_bytes);
                let promotion = entry("promotion").and_then(|value| Promotion::decode(value).ok());
                let reclaim = entry("reclaim").and_then(|value| Reclaim::decode(value).ok());
                let promoted_at = promotion.map(|promotion| promotion.at_ms.signed());
                let reclaimed_at = reclaim.map(|reclaim| reclaim.at_ms.signed());
                Claim::Primary { since_ms: promoted_at.max(reclaimed_at) }
            }
        }
    }
}
