//! Values and assertions that the unit tests of several modules share.

use common_text::{UnixMs, WIDTH};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::{Promotion, PromotionKind};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::{Scope, ScopeConfig};

/// A failover by `run` that replaced the cluster `primary` at `revision`.
pub fn failover(run: &str, primary: ClusterId, revision: PrimaryRevision, at_ms: UnixMs) -> Promotion {
    let how = PromotionKind::Failover;
    Promotion {
        format: Promotion::FORMAT,
        run: run.into(),
        how,
        primary,
        revision,
        offset: 0,
        at_ms,
        promoted_revision: None,
    }
}

#[track_caller]
pub fn assert_fits_terminal(text: &str) {
    assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
}

pub fn scope() -> Scope {
    Scope::new(&ScopeConfig::default()).unwrap()
}
