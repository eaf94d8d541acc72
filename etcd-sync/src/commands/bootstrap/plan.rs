//! Decides whether the chart's bootstrap Job lets an installation or upgrade proceed.

use common_text::UnixMs;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{BadRecord, Checkpoint, Phase, PrimaryContact};
use etcd_sync_model::observation::ObservedCluster;
use etcd_sync_model::situation::is_receiving;

/// The instruction for overriding a refusal.
pub const OVERRIDE_HINT: &str =
    "to change the installation anyway, set bootstrap.skipPreflight=true for this one change";

/// The reason why the installation is not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BootstrapRefusal {
    #[error(
        "the running synchronizer is connected to the primary, but this Job cannot connect, so these values would \
         stop replication. If the primary has just gone down, try again in a minute. Cause: {error}"
    )]
    Disconnects { error: String },
    #[error(
        "the running synchronizer is connected to the primary {connected}, but these values point to another cluster, \
         {found}"
    )]
    OtherPrimary { connected: ClusterId, found: ClusterId },
    #[error(
        "the pair {link} already replicates from this primary. Check whether --link (`link` in the chart) is missing \
         or misspelled. A second pair with another scope is allowed: {OVERRIDE_HINT}"
    )]
    OtherLink { link: String },
    /// The preflight failed while replication is running.
    #[error("{why}; the running replication continues unchanged; {OVERRIDE_HINT}")]
    FailsWhileReceiving { why: String },
    /// The preflight fails, and a copy is about to begin.
    #[error("{0}")]
    Fails(String),
    #[error("{0}. In the chart, these settings are below `config`, without the dashes")]
    Undecided(String),
    #[error("not renewed, because these Secrets were not created by this chart: {0}")]
    UnmanagedSecrets(String),
    #[error(
        "the new pods could not start. Create the Secret of monitor.tokenSecret, with the key `token`; {OVERRIDE_HINT}"
    )]
    NoMonitorToken,
    #[error("`{command}` would not start with these values, so nothing was changed: {error}")]
    InvalidSettings { command: String, error: String },
    #[error(
        "the primary cannot be read at {configured}, but it serves at {recorded}, where it was last reached. Correct \
         active_cluster_vip, or the value that has this address; {OVERRIDE_HINT}"
    )]
    WrongAddress { configured: String, recorded: String },
}

/// A link's state, as recorded in the standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub role: Role,
    pub checkpoint: Option<Checkpoint>,
    pub contact: Option<PrimaryContact>,
    pub has_synchronizer: bool,
}

impl Link {
    /// Whether no copy is about to begin: the link is streaming, or the cluster is not a standby. A failed preflight
    /// must not block emergency changes to such an installation.
    pub fn needs_no_copy(&self) -> bool {
        !matches!(self.role, Role::Standby | Role::None)
            || self.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.phase == Phase::Streaming)
    }

    /// Whether a synchronizer had contact with the primary a moment ago.
    pub fn is_receiving(&self, now_ms: UnixMs) -> bool {
        is_receiving(self.contact.as_ref(), self.has_synchronizer, now_ms)
    }

    /// Whether this link has never run. The cluster may still be a standby on another link.
    pub fn is_new(&self) -> bool {
        matches!(self.role, Role::None | Role::Standby) && self.checkpoint.is_none()
    }

    /// Refuses to point a running synchronizer at a cluster (`found`) other than its recorded primary.
    pub fn ensure_same_primary(&self, found: ClusterId, now_ms: UnixMs) -> Result<(), BootstrapRefusal> {
        match &self.checkpoint {
            Some(Checkpoint { primary, .. }) if self.is_receiving(now_ms) && *primary != found => {
                Err(BootstrapRefusal::OtherPrimary { connected: *primary, found: found.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Whether this link of a standby copies from the cluster `primary` now.
    pub fn copies_from(&self, primary: ClusterId, now_ms: UnixMs) -> bool {
        self.role == Role::Standby
            && self.is_receiving(now_ms)
            && self.checkpoint.as_ref().is_some_and(|checkpoint| checkpoint.primary == primary)
    }
}

/// The run that promoted `other` over the cluster `own`, unless `own` has become the primary again or a standby since.
pub fn superseding_run(own: &ObservedCluster, other: &ObservedCluster) -> Result<Option<String>, BadRecord> {
    let promotion = other.record.promotion.get()?;
    let reclaim = own.record.stored_reclaim()?;
    let promotion = promotion.filter(|promotion| other.role() == Role::Primary && promotion.primary == own.id);
    let Some(promotion) = promotion else { return Ok(None) };
    let is_superseded = match own.role() {
        _ if reclaim.is_some_and(|reclaim| reclaim.overrides(&promotion)) => false,
        Role::None | Role::Primary => own.record.promotion.known().is_none() || !own.is_promoted_later(other)?,
        // An earlier attempt may have ended before the guards were set.
        Role::Demoted { token } => token == promotion.run,
        Role::Standby | Role::Other(_) => false,
    };
    Ok(is_superseded.then_some(promotion.run))
}

/// A preflight result that lets the installation proceed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreflightDecision {
    Passed,
    /// The preflight failed, but no copy is about to begin.
    FailureIgnored,
}

/// Decides whether the preflight blocks the installation. `why` is its failure, or `None` if it passed.
pub fn evaluate_preflight(
    why: Option<String>,
    link: &Link,
    now_ms: UnixMs,
) -> Result<PreflightDecision, BootstrapRefusal> {
    match why {
        None => Ok(PreflightDecision::Passed),
        Some(why) if link.needs_no_copy() && link.is_receiving(now_ms) => {
            Err(BootstrapRefusal::FailsWhileReceiving { why })
        }
        Some(_) if link.needs_no_copy() => Ok(PreflightDecision::FailureIgnored),
        Some(why) => Err(BootstrapRefusal::Fails(why)),
    }
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::link::fixture::checkpoint;
    use etcd_sync_core::revision::PrimaryRevision;

    use super::*;

    const NOW: UnixMs = UnixMs(1_000_000);

    fn link(role: Role, phase: Phase, contact_ms: Option<UnixMs>) -> Link {
        let checkpoint = Checkpoint { phase, ..checkpoint() };
        let contact = contact_ms.map(|at_ms| PrimaryContact { revision: PrimaryRevision(1), at_ms, stalled: false });
        Link { role, checkpoint: Some(checkpoint), contact, has_synchronizer: true }
    }

    #[test]
    fn running_link_refuses_a_different_primary() {
        let running = link(Role::Standby, Phase::Streaming, Some(NOW - 1_000));
        assert!(
            running.ensure_same_primary(ClusterId(0xc1), NOW).is_ok()
                && running.ensure_same_primary(ClusterId(0xc2), NOW).is_err()
        );
        let silent = link(Role::Standby, Phase::Streaming, Some(NOW - 30_000));
        assert!(silent.ensure_same_primary(ClusterId(0xc2), NOW).is_ok());
        let stopped = Link { has_synchronizer: false, ..running.clone() };
        assert!(
            stopped.ensure_same_primary(ClusterId(0xc2), NOW).is_ok() && !stopped.copies_from(ClusterId(0xc1), NOW)
        );
        assert!(running.copies_from(ClusterId(0xc1), NOW) && !running.copies_from(ClusterId(0xc2), NOW));
    }

    #[test]
    fn failed_preflight_blocks_install_only_if_replicating_or_about_to_copy() {
        let fails = || Some("it fails".to_owned());
        let running = link(Role::Standby, Phase::Streaming, Some(NOW));
        assert_eq!(evaluate_preflight(None, &running, NOW), Ok(PreflightDecision::Passed));
        assert!(matches!(
            evaluate_preflight(fails(), &running, NOW),
            Err(BootstrapRefusal::FailsWhileReceiving { .. })
        ));
        let silent = link(Role::Standby, Phase::Streaming, None);
        assert_eq!(evaluate_preflight(fails(), &silent, NOW), Ok(PreflightDecision::FailureIgnored));
        assert_eq!(
            evaluate_preflight(fails(), &link(Role::Primary, Phase::FirstSync, None), NOW),
            Ok(PreflightDecision::FailureIgnored)
        );
        let copying = link(Role::Standby, Phase::FirstSync, None);
        assert_eq!(evaluate_preflight(fails(), &copying, NOW), Err(BootstrapRefusal::Fails("it fails".into())));
        let new = Link { role: Role::None, checkpoint: None, contact: None, has_synchronizer: false };
        assert!(new.is_new() && !new.needs_no_copy());
    }
}
