//! Runs the preflight before a copy, and logs its warnings.

use std::collections::BTreeSet;

use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_model::findings::{Check, Level, refusal};
use etcd_sync_pair::preflight::{Clients, CopyObservation, apply_reviews, observe_before_copy};
use tracing::{info, warn};

use super::Daemon;
use super::drive::SessionOutcome;

impl Daemon {
    pub(super) async fn observe_for_preflight(&self, first: bool) -> Result<CopyObservation, SessionOutcome> {
        let Daemon { primary, standby, scope, api_servers, encryption, keys, .. } = self;
        let clients = Clients { primary, standby, scope, api_servers, encryption, keys, is_first_sync: first };
        observe_before_copy(clients, self.run.allow_unproved_encryption).await.map_err(SessionOutcome::Failed)
    }

    /// Runs the preflight, and pauses replication if a check fails. The only write is a temporary Secret that tests the
    /// encryption. `earlier` is reused if it is for the same type of copy.
    pub(super) async fn preflight(
        &mut self,
        earlier: Option<CopyObservation>,
        first: bool,
    ) -> Result<(), SessionOutcome> {
        let mut seen = match earlier.filter(|seen| seen.is_first_sync == first) {
            Some(seen) => seen,
            None => self.observe_for_preflight(first).await?,
        };
        let Daemon { primary, standby, scope, api_servers, encryption, keys, .. } = self;
        let clients = Clients { primary, standby, scope, api_servers, encryption, keys, is_first_sync: first };
        self.prober.add_test_secret(clients, &mut seen).await;
        let mut findings = (self.checks)(&seen);
        apply_reviews(&mut findings, &self.config.reviewed);
        let warned = findings.iter().filter(|finding| finding.level == Level::Warn);
        // Skip the warnings about etcd versions, because they were logged at startup.
        let warned = warned.filter(|finding| finding.check != Check::EtcdVersions);
        let warned: BTreeSet<String> = warned.map(|finding| finding.text()).collect();
        for text in warned.difference(&self.logged_warnings) {
            warn!("preflight: {text}");
        }
        self.logged_warnings = warned;
        match refusal(&findings) {
            Some(why) => Err(SessionOutcome::Paused(PauseReason::Preflight, why)),
            None => {
                info!(warnings = self.logged_warnings.len(), "preflight passed");
                Ok(())
            }
        }
    }
}
