//! Runs the preflight before a copy, and logs its warnings.

use std::collections::BTreeSet;

use etcd_sync_core::link::pause_reason::PauseReason;
use etcd_sync_model::findings::{Check, Level, refusal};
use etcd_sync_pair::preflight::{Clients, CopyReport, apply_reviews, before_copy};
use tracing::{info, warn};

use super::Daemon;
use super::drive::SessionOutcome;

impl Daemon {
    pub(super) async fn run_preflight_checks(&self, first: bool) -> Result<CopyReport, SessionOutcome> {
        let Daemon { primary, standby, scope, api_servers, encryption, keys, .. } = self;
        let clients = Clients { primary, standby, scope, api_servers, encryption, keys, is_first_sync: first };
        before_copy(clients, self.run.allow_unproved_encryption).await.map_err(SessionOutcome::Failed)
    }

    /// Runs the preflight, and pauses replication if a check fails. The only write is a temporary Secret that tests the
    /// encryption. `earlier_report` is reused if it is for the same type of copy.
    pub(super) async fn preflight(
        &mut self,
        earlier_report: Option<CopyReport>,
        first: bool,
    ) -> Result<(), SessionOutcome> {
        let mut report = match earlier_report.filter(|report| report.is_for_first_sync() == first) {
            Some(report) => report,
            None => self.run_preflight_checks(first).await?,
        };
        let Daemon { primary, standby, scope, api_servers, encryption, keys, .. } = self;
        let clients = Clients { primary, standby, scope, api_servers, encryption, keys, is_first_sync: first };
        self.prober.recheck_with_test_secret(clients, &mut report).await;
        let mut findings = report.findings;
        apply_reviews(&mut findings, &self.reviewed);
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
