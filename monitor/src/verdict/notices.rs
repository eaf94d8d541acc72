//! The problems that the dashboard shows below its verdict.

use std::time::Duration;

use common_text::{UnixMs, age, ago, count};
use etcd_sync_core::link::role::Role;
use etcd_sync_model::compare::check::SourceRole;
use etcd_sync_model::situation::Installation;
use etcd_sync_model::workloads::Group;
use serde::Serialize;

use crate::view::{Observed, Paused, Tone};

/// A standby that lags by more than this is consistent only with the past.
const LAG_MAX_SECONDS: f64 = 60.0;

/// With less history than this, an interruption may cause a resync. The chart in charts.js has a line there.
const HEADROOM_MIN_SECONDS: f64 = 120.0;

#[derive(Debug, Serialize)]
pub struct Notice {
    tone: Tone,
    pub title: String,
    pub text: String,
}

/// The most urgent notice is first.
pub fn all(observed: &Observed, installation: &Installation, now_ms: UnixMs) -> Vec<Notice> {
    let mut notices = Vec::new();
    let mut add = |tone, title: String, text: String| notices.push(Notice { tone, title, text });
    let details = format!("For the details, run: {}", installation.command(&["status"]));
    let is_promoted = observed.standby.role == Some(Role::Primary);
    if let Some(holds) = observed.guards.holds.filter(|holds| is_promoted && *holds > 0) {
        let title = format!("The promotion has not released {}", count(holds as u64, "hold"));
        add(Tone::Bad, title, format!("These controllers do not run. {details}"));
    }
    if is_promoted && observed.guards.pod_block == Some(true) {
        let title = "The promotion has not lifted the pod block".to_owned();
        add(Tone::Bad, title, format!("Copied workloads get no pods. {details}"));
    }
    if let Some(workloads) = observed.workloads.as_ref().filter(|workloads| !workloads.is_ready()) {
        let causes = Vec::from_iter(workloads.not_ready.iter().map(Group::line)).join("; ");
        add(Tone::Bad, format!("{} after the promotion", workloads.summary()), format!("{causes}. {details}"));
    }
    if let Some(role) = &observed.source_role
        && let Some(message) = role.message()
    {
        match role {
            SourceRole::Demoted => add(Tone::Bad, "The source was demoted".to_owned(), message),
            _ => add(Tone::Warn, "The source's role is unknown".to_owned(), message),
        }
    }
    if is_promoted {
        return notices;
    }
    if let Some(Paused { why, since_ms, holder }) = &observed.standby.paused {
        let title = format!("Replication was paused {}", ago(now_ms, *since_ms));
        add(Tone::Bad, title, format!("{why} (reported by {holder})."));
    }
    let time = |seconds| age(Duration::from_secs_f64(seconds));
    if let Some(lag) = observed.lag.seconds.filter(|lag| *lag > LAG_MAX_SECONDS) {
        let text = "A failover would lose the primary's writes of that time.";
        add(Tone::Warn, format!("The standby is {} behind", time(lag)), text.to_owned());
    }
    if let Some(left) = observed.headroom.seconds.filter(|left| *left < HEADROOM_MIN_SECONDS) {
        let text = "If replication is interrupted for longer than that, the primary's compaction passes the checkpoint \
                    and a resync follows.";
        add(Tone::Warn, format!("Only {} of history headroom", time(left)), text.to_owned());
    }
    notices
}
