//! Derives a Link's status from the responses of a monitor. All ages are measured with the monitor's clock.

use common_text::{UnixMs, moment};
use serde::Deserialize;

use super::fields::{ConsistencyResult, LinkStatus, NAME_CHARS_MAX, REASON_CHARS_MAX, truncate};

/// The age at which the monitor's data is stale. It normally refreshes every few seconds.
const OBSERVATION_AGE_MAX_MS: u64 = 30_000;

/// A result is stale after two check intervals plus this grace period, as on the dashboard.
const RESULT_GRACE_MS: u64 = 30_000;

/// The monitor may list two comparisons out of order if their end times differ by at most this much.
const REORDER_TOLERANCE_MS: u64 = 1_000;

/// The response of `/api/state`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MonitorState {
    link: String,
    now_ms: u64,
    check_interval_ms: u64,
    observed: Option<Observed>,
    /// The comparisons, in order of completion.
    results: Vec<Comparison>,
}

/// The response of `/check?last=1`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LastCheck {
    ended_ms: Option<u64>,
    #[serde(default)]
    deep: bool,
    missed: u64,
    surplus: u64,
    mismatched: u64,
    waiting: Option<u64>,
}

impl MonitorState {
    /// The name of the link.
    pub fn link(&self) -> String {
        truncate(&self.link, NAME_CHARS_MAX)
    }

    /// The status of the link. `last` may be from before an outage, so it supplies only the counts.
    pub fn status(&self, last: Option<&LastCheck>) -> LinkStatus {
        let mut status = self.observed.as_ref().map(Observed::status).unwrap_or_default();
        let last_value_comparison =
            newest(self.results.iter().filter(|result| result.deep && result.mismatched.is_some()));
        let mismatched = last_value_comparison.and_then(|result| result.mismatched);
        if let Some(last) = last {
            status.missed = Some(last.missed);
            status.surplus = Some(last.surplus);
            status.waiting = last.waiting;
            // A keys-only comparison reports zero mismatches without reading the values. In that case, use the count of
            // the last comparison that read them.
            status.mismatched = Some(last.mismatched).filter(|&count| last.deep || count > 0).or(mismatched);
            status.verdict_at = last.ended_ms.map(UnixMs).map(moment);
        }
        (status.verdict, status.message) = match self.verdict() {
            Ok(_) if mismatched > Some(0) => (Some(ConsistencyResult::NotConsistent), None),
            Ok(verdict) => (Some(verdict), None),
            Err(reason) => (Some(ConsistencyResult::CannotTell), Some(redact_keys(reason))),
        };
        status
    }

    fn verdict(&self) -> Result<ConsistencyResult, &str> {
        let is_recent = |observed: &&Observed| self.now_ms.saturating_sub(observed.at_ms) <= OBSERVATION_AGE_MAX_MS;
        let observed = self.observed.as_ref().filter(is_recent);
        let observed = observed.ok_or("the monitor has not read the clusters recently")?;
        if !observed.standby.reachable {
            return Err("the monitor cannot read the standby");
        }
        if !observed.primary.reachable {
            return Err("the monitor cannot read the primary");
        }
        let result = newest(self.results.iter()).ok_or("the first comparison has not ended yet")?;
        let age_max = self.check_interval_ms.saturating_mul(2).saturating_add(RESULT_GRACE_MS);
        if self.now_ms.saturating_sub(result.ended_ms()) > age_max {
            return Err("the last comparison is out of date");
        }
        match result.verdict.as_str() {
            "consistent" => Ok(ConsistencyResult::Consistent),
            "different" => Ok(ConsistencyResult::NotConsistent),
            _ => Err(result.error.as_deref().unwrap_or("the last comparison has no result")),
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Observed {
    at_ms: u64,
    primary: Side,
    standby: Side,
    lag: Distance,
    headroom: Distance,
    followed: Option<bool>,
    source_role: Option<SourceRole>,
}

#[derive(Debug, Deserialize)]
struct Side {
    reachable: bool,
    role: Option<String>,
    phase: Option<String>,
    leader: Option<String>,
    paused: Option<Paused>,
}

#[derive(Debug, Deserialize)]
struct Paused {
    why: String,
}

#[derive(Debug, Deserialize)]
struct Distance {
    revisions: Option<u64>,
    seconds: Option<f64>,
}

#[derive(Debug, Deserialize)]
struct SourceRole {
    state: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Comparison {
    started_ms: u64,
    took_ms: u64,
    deep: bool,
    verdict: String,
    error: Option<String>,
    mismatched: Option<u64>,
}

impl Observed {
    fn status(&self) -> LinkStatus {
        let empty_status = LinkStatus { observed_at: Some(moment(UnixMs(self.at_ms))), ..LinkStatus::default() };
        // The monitor repeats the last known values of a cluster that it cannot read. Omit these stale values.
        if !self.standby.reachable {
            return empty_status;
        }
        let name = |name: &Option<String>| name.as_deref().map(|name| truncate(name, NAME_CHARS_MAX));
        let is_primary = self.standby.role.as_deref() == Some("primary");
        let has_source = self.primary.reachable && !is_primary;
        let seconds =
            |of: &Distance| of.seconds.filter(|_| has_source).and_then(|s| (s.round() as i64).try_into().ok());
        LinkStatus {
            role: name(&self.standby.role),
            phase: name(&self.standby.phase),
            leader: name(&self.standby.leader),
            paused_reason: self.standby.paused_reason().as_deref().map(redact_keys),
            lag_seconds: seconds(&self.lag),
            lag_revisions: self.lag.revisions.filter(|_| has_source),
            headroom_seconds: seconds(&self.headroom),
            source_demoted: self.source_role.as_ref().and_then(|role| (role.state == "demoted").then_some(true)),
            followed: self.followed.filter(|_| is_primary),
            ..empty_status
        }
    }
}

impl Side {
    /// Returns why replication is paused. A pause caused by the role is inferred, because that role prevents the
    /// synchronizer from recording it.
    fn paused_reason(&self) -> Option<String> {
        match self.role.as_deref() {
            None if self.phase.is_some() => Some("the standby's role is missing".to_owned()),
            None | Some("standby" | "primary") => self.paused.as_ref().map(|paused| paused.why.clone()),
            Some(role) => Some(format!("the standby's role is {role}")),
        }
    }
}

impl Comparison {
    fn ended_ms(&self) -> u64 {
        self.started_ms.saturating_add(self.took_ms)
    }
}

/// Returns the comparison that started last. The end time is not used, because a slow comparison can end later although
/// it read older data.
fn newest<'a>(results: impl Iterator<Item = &'a Comparison>) -> Option<&'a Comparison> {
    results.reduce(|newest, next| {
        let clock_was_set_back = next.ended_ms().saturating_add(REORDER_TOLERANCE_MS) < newest.ended_ms();
        if next.started_ms >= newest.started_ms || clock_was_set_back { next } else { newest }
    })
}

/// Replaces every word with a slash, because reasons may name etcd keys and objects.
fn redact_keys(reason: &str) -> String {
    let words: Vec<&str> = reason.split(' ').map(|word| if word.contains('/') { "[omitted]" } else { word }).collect();
    truncate(&words.join(" "), REASON_CHARS_MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn result(started_ms: u64, took_ms: u64, verdict: &str, mismatched: Option<u64>) -> Value {
        json!({"startedMs": started_ms, "tookMs": took_ms, "verdict": verdict, "deep": mismatched.is_some(), "mismatched": mismatched})
    }

    /// The status of a healthy link after one change to the monitor's state.
    fn status(pointer: &str, value: Value) -> LinkStatus {
        let mut state = json!({
            "link": "default", "nowMs": 200_000, "checkIntervalMs": 60_000,
            "results": [result(190_000, 0, "consistent", None)],
            "observed": {
                "atMs": 199_000, "primary": {"reachable": true}, "lag": {"seconds": 0.2}, "headroom": {}, "sourceRole": null,
                "standby": {"reachable": true, "role": "standby", "paused": null},
            },
        });
        *state.pointer_mut(pointer).unwrap() = value;
        let last = LastCheck { ended_ms: Some(0), deep: false, missed: 0, surplus: 0, mismatched: 0, waiting: None };
        MonitorState::deserialize(state).unwrap().status(Some(&last))
    }

    #[test]
    fn consistency_is_unknown_if_monitor_data_is_stale_or_missing() {
        assert_eq!(status("/results/0/startedMs", json!(50_000)).verdict, Some(ConsistencyResult::Consistent));
        for (pointer, value) in [
            ("/results/0/startedMs", json!(49_999)),
            ("/results/0/verdict", json!("unknown")),
            ("/results", json!([])),
            ("/observed", Value::Null),
            ("/observed/atMs", json!(0)),
            ("/observed/primary/reachable", json!(false)),
            ("/observed/standby/reachable", json!(false)),
        ] {
            let status = status(pointer, value);
            assert_eq!((status.verdict, status.missed), (Some(ConsistencyResult::CannotTell), Some(0)), "{pointer}");
        }
    }

    #[test]
    fn link_status_omits_values_of_an_unreachable_cluster() {
        let down = status("/observed/primary/reachable", json!(false));
        assert_eq!((down.lag_seconds, down.headroom_seconds, down.mismatched), (None, None, None));
        assert_eq!(status("/observed/standby/reachable", json!(false)).role, None);
    }

    #[test]
    fn older_or_keys_only_comparison_does_not_mask_an_inconsistency() {
        let slow = json!([result(180_000, 0, "different", None), result(170_000, 20_000, "consistent", Some(0))]);
        assert_eq!(status("/results", slow).verdict, Some(ConsistencyResult::NotConsistent));
        let keys_only = json!([result(100_000, 0, "different", Some(2)), result(190_000, 0, "consistent", None)]);
        let status = status("/results", keys_only);
        assert_eq!((status.verdict, status.mismatched), (Some(ConsistencyResult::NotConsistent), Some(2)));
    }

    #[test]
    fn a_demotion_of_either_cluster_is_reported() {
        let reason = status("/observed/standby/role", json!("demoted:1")).paused_reason;
        assert_eq!(reason.unwrap(), "the standby's role is demoted:1");
        assert_eq!(status("/observed/sourceRole", json!({"state": "demoted"})).source_demoted, Some(true));
    }

    #[test]
    fn etcd_keys_are_redacted_from_pause_reason() {
        let paused = json!({"why": "the value of /registry/secrets/a/b cannot be decrypted"});
        let reason = status("/observed/standby/paused", paused).paused_reason;
        assert_eq!(reason.unwrap(), "the value of [omitted] cannot be decrypted");
    }
}
