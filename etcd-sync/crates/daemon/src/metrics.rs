//! `/metrics`, in Prometheus' text format. Every gauge is set from one state at the moment of the scrape.

use std::time::Duration;

use common_runtime::metrics::Registry;
use etcd_sync_config::certificates::ExpiryTimes;
use etcd_sync_core::link::state::Phase;

use super::health::{Health, Role, State};

pub struct Metrics(Registry);

/// The name and help text of each metric.
const DESCRIPTIONS: &[(&str, &str)] = &[
    ("etcd_sync_role", "1 for the state of this replica: starting, candidate or leader"),
    ("etcd_sync_phase", "1 for the current replication phase, as reported by the leader"),
    ("etcd_sync_paused", "1 while replication is paused; /readyz and the log have the reason"),
    ("etcd_sync_paused_kinds", "Kinds that are paused because the clusters have different versions or encryption keys"),
    ("etcd_sync_checkpoint_revision", "Revision of the primary that the standby is consistent with"),
    ("etcd_sync_lag_revisions", "Revisions of the primary not applied yet"),
    ("etcd_sync_lag_seconds", "Age of the oldest change of the primary that is not applied yet"),
    ("etcd_sync_history_headroom_revisions", "Revisions between the primary's compaction and the checkpoint"),
    ("etcd_sync_history_headroom_seconds", "Estimated time until the primary's compaction passes the checkpoint"),
    ("etcd_sync_rewind_earliest_timestamp_seconds", "The earliest moment that the undo log can restore"),
    ("etcd_sync_undo_log_bytes", "Compressed size of the undo log"),
    ("etcd_sync_undo_log_full", "1 if the undo log reached its size limit within the last --rewind-window"),
    ("etcd_sync_copy_keys_done", "Keys that the running copy has compared"),
    ("etcd_sync_copy_keys_expected", "Keys on the primary that the running copy must compare"),
    ("etcd_sync_local_keys", "Keys in scope that are recorded as local to the standby"),
    ("etcd_sync_holds", "Leases that keep the standby's controllers from acting"),
    ("etcd_sync_events_total", "Changes received from the primary"),
    ("etcd_sync_skipped_total", "Changes filtered (not in scope), by reason"),
    ("etcd_sync_transactions_total", "Transactions committed on the standby"),
    ("etcd_sync_puts_total", "Keys written"),
    ("etcd_sync_deletes_total", "Keys deleted"),
    ("etcd_sync_written_bytes_total", "Bytes of keys and values written"),
    ("etcd_sync_too_large_total", "Keys that are too large for a transaction of the standby"),
    ("etcd_sync_undecodable_total", "Values that could not be decoded and were synchronized unchanged"),
    ("etcd_sync_replays_total", "Keys repaired after they were deleted on the standby"),
    ("etcd_sync_lost_keys", "Keys deleted on the standby and not repaired yet"),
    ("etcd_sync_healed_total", "Keys repaired after another client changed them on the standby"),
    (
        "etcd_sync_harmed_keys",
        "Keys that another client deleted or changed on the standby and that are not repaired yet",
    ),
    (
        "etcd_sync_contested_keys",
        "Keys whose repair is delayed because another client keeps changing them on the standby",
    ),
    ("etcd_sync_vanishing_keys", "Keys that were deleted on the standby and repaired repeatedly within ten minutes"),
    ("etcd_sync_unreadable_kinds", "Kinds whose synchronized objects the standby's API server cannot read"),
    ("etcd_sync_kept_local_total", "Local keys kept on the standby although the primary deleted the same key"),
    ("etcd_sync_unknown_origin_total", "Surplus keys kept because their origin is unknown"),
    (
        "etcd_sync_certificate_expiry_timestamp_seconds",
        "Expiry time of a cluster's client certificate or CA certificate, whichever is earlier",
    ),
    ("etcd_sync_certificate_reload_failed", "1 while a cluster's certificate files cannot be loaded"),
];

impl Metrics {
    pub fn new() -> Self {
        Metrics(Registry::new("etcd_sync_build_info", DESCRIPTIONS))
    }

    pub fn render(&self, health: &Health, certificates: ExpiryTimes) -> String {
        certificates.set_gauges(
            &self.0,
            "etcd_sync_certificate_expiry_timestamp_seconds",
            "etcd_sync_certificate_reload_failed",
        );
        health.read(|state| self.set_gauges(state, health.lag(state)));
        self.0.render()
    }

    fn set_gauges(&self, state: &State, lag: Option<Duration>) {
        for (name, role) in [("starting", Role::Starting), ("candidate", Role::Candidate), ("leader", Role::Leader)] {
            self.0.gauge("etcd_sync_role", Some(("role", name)), f64::from(state.role == role));
        }
        for phase in [Phase::FirstSync, Phase::Resync, Phase::Streaming] {
            let now = state.phase == Some(phase);
            self.0.gauge("etcd_sync_phase", Some(("phase", phase.name())), f64::from(now));
        }
        self.0.gauge("etcd_sync_paused", None, f64::from(state.paused.is_some()));
        self.0.gauge("etcd_sync_paused_kinds", None, state.paused_kinds.0.len() as f64);
        let leader = state.role == Role::Leader;
        // An unknown value is NaN, so that alerts do not mistake it for zero.
        let known = |value: Option<f64>| value.filter(|_| leader).unwrap_or(f64::NAN);
        self.0.gauge("etcd_sync_checkpoint_revision", None, known(Some(state.checkpoint.get() as f64)));
        self.0.gauge("etcd_sync_lag_revisions", None, known(state.lag_revisions().map(|lag| lag as f64)));
        self.0.gauge("etcd_sync_lag_seconds", None, known(lag.map(|lag| lag.as_secs_f64())));
        let (revisions, time) = state.headroom().unzip();
        self.0.gauge("etcd_sync_history_headroom_revisions", None, known(revisions.map(|value| value as f64)));
        let time = time.map(|time| time.map_or(f64::INFINITY, |time| time.as_secs_f64()));
        self.0.gauge("etcd_sync_history_headroom_seconds", None, known(time));
        let rewind = state.rewind.as_ref();
        let earliest = rewind.and_then(|reach| reach.earliest).map(|moment| moment.at_ms.get() as f64 / 1e3);
        self.0.gauge("etcd_sync_rewind_earliest_timestamp_seconds", None, known(earliest));
        self.0.gauge("etcd_sync_undo_log_bytes", None, known(rewind.map(|reach| reach.bytes as f64)));
        self.0.gauge("etcd_sync_undo_log_full", None, known(rewind.map(|reach| f64::from(reach.full_ms.is_some()))));
        self.0.gauge("etcd_sync_copy_keys_done", None, state.current.copied.0 as f64);
        self.0.gauge("etcd_sync_copy_keys_expected", None, state.current.copied.1 as f64);
        self.0.gauge("etcd_sync_holds", None, known(state.holds.map(|holds| holds as f64)));
        let totals = state.totals();
        self.0.gauge("etcd_sync_local_keys", None, totals.local_keys as f64);
        self.0.counter("etcd_sync_events_total", &[], totals.events);
        for (reason, count) in &totals.skipped {
            self.0.counter("etcd_sync_skipped_total", &[("reason", reason)], *count);
        }
        self.0.counter("etcd_sync_transactions_total", &[], totals.transactions);
        self.0.counter("etcd_sync_puts_total", &[], totals.puts);
        self.0.counter("etcd_sync_deletes_total", &[], totals.deletes);
        self.0.counter("etcd_sync_written_bytes_total", &[], totals.bytes);
        self.0.counter("etcd_sync_too_large_total", &[], totals.too_large);
        self.0.counter("etcd_sync_undecodable_total", &[], totals.undecodable);
        self.0.counter("etcd_sync_replays_total", &[], totals.repaired_deletions);
        self.0.counter("etcd_sync_healed_total", &[], totals.repaired_edits);
        self.0.gauge("etcd_sync_harmed_keys", None, totals.damaged.total() as f64);
        self.0.gauge("etcd_sync_contested_keys", None, totals.contested.total() as f64);
        self.0.gauge("etcd_sync_lost_keys", None, totals.lost as f64);
        self.0.gauge("etcd_sync_vanishing_keys", None, totals.repeatedly_deleted as f64);
        self.0.gauge("etcd_sync_unreadable_kinds", None, known(state.unreadable.map(|kinds| kinds as f64)));
        self.0.counter("etcd_sync_kept_local_total", &[], totals.kept_local);
        self.0.counter("etcd_sync_unknown_origin_total", &[], totals.unknown_origin);
    }
}
