//! The monitor's Prometheus metrics.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use common_runtime::clock::now_ms;
use common_runtime::metrics::{Registry, info_metric};
use common_text::UnixMs;
use etcd_sync_config::certificates::ExpiryTimes;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_model::compare::check::ResourceCount;

use super::Server;
use crate::board::StatusBoard;
use crate::history::History;
use crate::view::{Consistency, Observed};

pub struct Metrics(Registry);

/// The name and help text of each metric.
const DESCRIPTIONS: &[(&str, &str)] = &[
    ("local_target_keys_count", "Keys in scope on the standby, as of the last comparison"),
    ("remote_target_keys_count", "Keys in scope on the primary, as of the last comparison"),
    ("etcd_sync_monitor_missed_keys", "Keys only on the primary, as of the last comparison"),
    ("etcd_sync_monitor_surplus_keys", "Keys only on the standby, as of the last comparison"),
    ("etcd_sync_monitor_mismatched_keys", "Keys whose values differ other than by lag, as of the last deep comparison"),
    ("etcd_sync_monitor_own_status_keys", "Keys that differ only in status, as of the last deep comparison"),
    ("etcd_sync_monitor_oldest_difference_seconds", "Age of the oldest known difference, or 0 if there is none"),
    ("etcd_sync_monitor_oldest_missed_seconds", "Age of the oldest known missed key, or 0 if there is none"),
    ("etcd_sync_monitor_check_duration_seconds", "How long the last comparison took"),
    ("etcd_sync_monitor_checked_keys", "Keys compared by the last comparison"),
    ("etcd_sync_monitor_checks_total", "Comparisons, by outcome"),
    ("etcd_sync_monitor_last_success_timestamp_seconds", "When the last completed comparison ended"),
    ("etcd_sync_monitor_protected", "1 while the standby follows the primary, and could take over and serve"),
    ("etcd_sync_monitor_reachable", "1 while the cluster answers"),
    ("etcd_sync_monitor_followed", "1 while this cluster serves users and the other one is its standby"),
    ("etcd_sync_monitor_role", "1 for the standby's role: standby, primary, or none"),
    ("etcd_sync_monitor_leader", "1 while a synchronizer is the leader"),
    ("etcd_sync_monitor_members_agree", "1 while all members of the cluster's etcd hold the same data, 0 if not"),
    ("etcd_sync_monitor_paused", "1 while replication is paused"),
    ("etcd_sync_monitor_holds", "Leases that keep this cluster's controllers from acting"),
    ("etcd_sync_monitor_pod_block", "1 while this cluster refuses the pods of copied workloads"),
    ("etcd_sync_monitor_starting_workloads", "Workloads after a promotion, by state, until all have been ready"),
    ("etcd_sync_monitor_open_run", "1 while a run of a switch, rejoin, discard or undo is unfinished"),
    (
        "etcd_sync_monitor_old_primary_writes",
        "1 while this cluster is promoted and the old primary is still written to",
    ),
    ("etcd_sync_monitor_lag_revisions", "Revisions of the primary not applied on the standby yet"),
    ("etcd_sync_monitor_lag_seconds", "Age of the oldest change of the primary that is not applied yet"),
    (
        "etcd_sync_monitor_history_headroom_seconds",
        "Time until compaction passes the checkpoint, at the primary's current write rate",
    ),
    (
        "etcd_sync_monitor_certificate_expiry_timestamp_seconds",
        "When the monitor's client certificate for a side or its CA certificate expires, whichever is first",
    ),
    ("etcd_sync_monitor_certificate_reload_failed", "1 while the monitor cannot load its certificate files for a side"),
];

impl Metrics {
    pub fn new() -> Self {
        Metrics(Registry::new("etcd_sync_build_info", DESCRIPTIONS))
    }

    fn render(&self, board: &StatusBoard, certificates: ExpiryTimes) -> String {
        certificates.set_gauges(
            &self.0,
            "etcd_sync_monitor_certificate_expiry_timestamp_seconds",
            "etcd_sync_monitor_certificate_reload_failed",
        );
        for side in [Side::Primary, Side::Standby] {
            let agree = board.members_agree(side).map_or(f64::NAN, f64::from);
            self.0.gauge("etcd_sync_monitor_members_agree", Some(("side", side.name())), agree);
        }
        board.history(|history| self.set_comparison_metrics(history));
        self.set_cluster_metrics(board.last_observed().as_ref());
        self.0.render()
    }

    fn set_comparison_metrics(&self, history: &History) {
        // An unknown value is NaN, so that alerts do not mistake it for zero.
        let gauge = |name, value: Option<f64>| self.0.gauge(name, None, value.unwrap_or(f64::NAN));
        let latest = history.latest().map(|(_, report)| report);
        let deep = history.latest_deep().map(|(_, report)| report);
        let sum = |side: fn(&ResourceCount) -> u64| {
            // A result adopted from a previous monitor has no counts by resource.
            let latest = latest.filter(|report| !report.resources.is_empty() || report.compared == 0);
            latest.map(|report| report.resources.iter().map(side).sum::<u64>() as f64)
        };
        gauge("local_target_keys_count", sum(|count| count.standby));
        gauge("remote_target_keys_count", sum(|count| count.primary));
        gauge("etcd_sync_monitor_missed_keys", latest.map(|report| report.missed.count as f64));
        gauge("etcd_sync_monitor_surplus_keys", latest.map(|report| report.surplus.count as f64));
        gauge("etcd_sync_monitor_mismatched_keys", deep.map(|report| report.mismatched_without_lag() as f64));
        gauge("etcd_sync_monitor_own_status_keys", deep.map(|report| report.status.count as f64));
        gauge("etcd_sync_monitor_check_duration_seconds", latest.map(|report| report.at.took_ms as f64 / 1_000.0));
        gauge("etcd_sync_monitor_checked_keys", latest.map(|report| report.compared as f64));
        let age = |oldest: Option<UnixMs>| oldest.map_or(0.0, |since| now_ms().ms_since(since) as f64 / 1_000.0);
        gauge("etcd_sync_monitor_oldest_difference_seconds", latest.map(|_| age(history.oldest_ms())));
        gauge("etcd_sync_monitor_oldest_missed_seconds", latest.map(|_| age(history.oldest_missed_ms())));
        let success = history.last_success_ms().map(|at| at.get() as f64 / 1_000.0);
        gauge("etcd_sync_monitor_last_success_timestamp_seconds", success);
        for verdict in Consistency::ALL {
            for (deep, depth) in [(false, "keys"), (true, "values")] {
                let labels = [("depth", depth), ("verdict", verdict.name())];
                self.0.counter("etcd_sync_monitor_checks_total", &labels, history.count(verdict, deep));
            }
        }
    }

    fn set_cluster_metrics(&self, observed: Option<&Observed>) {
        let Some(observed) = observed else { return };
        let primary = &observed.primary;
        let standby = &observed.standby;
        for (side, reachable) in [("primary", primary.reachable), ("standby", standby.reachable)] {
            self.0.gauge("etcd_sync_monitor_reachable", Some(("side", side)), f64::from(reachable));
        }
        let known = |value: bool| if standby.reachable { f64::from(value) } else { f64::NAN };
        for (name, role) in [("standby", Role::Standby), ("primary", Role::Primary), ("none", Role::None)] {
            self.0.gauge("etcd_sync_monitor_role", Some(("role", name)), known(standby.role == Some(role)));
        }
        self.0.gauge("etcd_sync_monitor_protected", None, f64::from(observed.protected == Some(true)));
        self.0.gauge("etcd_sync_monitor_followed", None, observed.followed.map_or(f64::NAN, f64::from));
        self.0.gauge("etcd_sync_monitor_leader", None, known(standby.leader.is_some()));
        self.0.gauge("etcd_sync_monitor_paused", None, known(standby.paused.is_some()));
        self.0.gauge("etcd_sync_monitor_open_run", None, known(standby.open_run));
        self.0.gauge(
            "etcd_sync_monitor_old_primary_writes",
            None,
            observed.old_primary_writes.map_or(f64::NAN, f64::from),
        );
        let gauge = |name, value: Option<f64>| self.0.gauge(name, None, value.unwrap_or(f64::NAN));
        gauge("etcd_sync_monitor_holds", observed.guards.holds.map(|holds| holds as f64));
        gauge("etcd_sync_monitor_pod_block", observed.guards.pod_block.map(f64::from));
        let workloads = observed.workloads.as_ref();
        for (state, number) in [("wanted", workloads.map(|all| all.wanted)), ("ready", workloads.map(|all| all.ready))]
        {
            let number = number.map_or(f64::NAN, |number| number as f64);
            self.0.gauge("etcd_sync_monitor_starting_workloads", Some(("state", state)), number);
        }
        gauge("etcd_sync_monitor_lag_revisions", observed.lag.revisions.map(|lag| lag as f64));
        gauge("etcd_sync_monitor_lag_seconds", observed.lag.seconds);
        // Report infinite headroom while the primary is idle, because compaction then never passes the checkpoint.
        let headroom_if_idle = observed.headroom.revisions.map(|_| f64::INFINITY);
        gauge("etcd_sync_monitor_history_headroom_seconds", observed.headroom.seconds.or(headroom_if_idle));
    }
}

/// `/metrics`, in Prometheus' text format.
pub async fn metrics(State(server): State<Arc<Server>>) -> Response {
    let certificates = server.certificates.expiry_times().await;
    let Sides { primary, standby } = server.config.shared.labels();
    let state = server.board.last_observed().and_then(|observed| observed.state).unwrap_or("unknown");
    let pair = info_metric(
        "etcd_sync_monitor_pair_info",
        "1, with the state of the pair, and the name or endpoint of its source and target",
        &[("state", state), ("source", &primary), ("target", &standby)],
    );
    let page = server.metrics.render(&server.board, certificates) + &pair;
    (StatusCode::OK, [("content-type", common_runtime::metrics::CONTENT_TYPE)], page).into_response()
}
