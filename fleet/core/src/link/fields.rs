//! The spec and status of a Link. Unknown values are omitted, and times are in RFC 3339.

use common_text::UnixMs;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The longest name, role or phase.
pub const NAME_CHARS_MAX: usize = 253;

/// The longest reason or message.
pub const REASON_CHARS_MAX: usize = 1_024;

/// The names of a link and its clusters, as the child gives them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSpec {
    /// The synchronizer's `--link`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The cluster that is copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub primary: Option<String>,
    /// The agent's cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<String>,
}

/// The state of a link according to its monitor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkStatus {
    /// The role of the agent's cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// `first-sync`, `resync` or `streaming`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// Present while replication is paused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused_reason: Option<String>,
    /// The leading synchronizer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Age of the oldest change that is not applied yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_seconds: Option<u64>,
    /// Revisions that are not applied yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag_revisions: Option<u64>,
    /// Time until compaction passes the checkpoint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub headroom_seconds: Option<u64>,
    /// Whether a switchover to another standby has demoted the link's primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_demoted: Option<bool>,
    /// With the role `primary`: whether the other cluster is this one's standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub followed: Option<bool>,
    /// The time at which the monitor read the fields above.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_at: Option<String>,
    /// Keys that are only on the primary.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<u64>,
    /// Keys that are only on the standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub surplus: Option<u64>,
    /// Keys whose values differ.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mismatched: Option<u64>,
    /// The number of objects that are deferred until the standby is promoted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waiting: Option<u64>,
    /// The end of the last completed comparison, which gave the counts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict_at: Option<String>,
    /// The result of the newest comparison, completed or not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verdict: Option<ConsistencyResult>,
    /// The reason for [`ConsistencyResult::CannotTell`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The result of comparing a standby with its primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConsistencyResult {
    /// There is no difference.
    Consistent,
    /// Keys or values differ.
    NotConsistent,
    /// There is no current result.
    CannotTell,
}

/// The validated content of a Link.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// Empty if the Link is invalid.
    pub spec: LinkSpec,
    /// Empty if the Link is invalid or has no status yet.
    pub status: LinkStatus,
    /// The reason why the Link is invalid.
    #[serde(skip)]
    pub problem: Option<String>,
}

/// The reason why the fields of a Link are discarded.
#[derive(Debug, thiserror::Error)]
enum InvalidField {
    #[error("spec has an invalid value")]
    Spec,
    #[error("status has an invalid value")]
    Status,
    #[error("{field} is longer than {chars_max} characters")]
    TooLong { field: &'static str, chars_max: usize },
    #[error("status.{field} is not a valid time")]
    Time { field: &'static str },
}

impl LinkStatus {
    /// The status of a link about which nothing is known.
    pub fn cannot_tell(reason: &str) -> LinkStatus {
        let message = Some(truncate(reason, REASON_CHARS_MAX));
        LinkStatus { verdict: Some(ConsistencyResult::CannotTell), message, ..LinkStatus::default() }
    }

    /// `observedAt` in Unix milliseconds.
    pub fn observed_ms(&self) -> Option<u64> {
        parse_time(self.observed_at.as_deref()?)
    }

    /// `verdictAt` in Unix milliseconds.
    pub fn verdict_ms(&self) -> Option<u64> {
        parse_time(self.verdict_at.as_deref()?)
    }
}

impl Report {
    /// Reads the fields of a Link that a child wrote. The result has a bounded size.
    pub fn parse(spec: &Value, status: &Value) -> Report {
        validate(spec, status).unwrap_or_else(|error| Report { problem: Some(error.to_string()), ..Report::default() })
    }
}

/// Shortens a text to at most `chars_max` characters, and marks the cut.
pub fn truncate(text: &str, chars_max: usize) -> String {
    match text.chars().nth(chars_max) {
        None => text.to_owned(),
        Some(_) => text.chars().take(chars_max - 1).chain(['…']).collect(),
    }
}

fn validate(spec: &Value, status: &Value) -> Result<Report, InvalidField> {
    // The parser's errors quote the input, which may be huge.
    let spec = Option::<LinkSpec>::deserialize(spec).map_err(|_| InvalidField::Spec)?.unwrap_or_default();
    let status = Option::<LinkStatus>::deserialize(status).map_err(|_| InvalidField::Status)?;
    let mut status = status.unwrap_or_default();
    for (field, text, chars_max) in [
        ("spec.link", &spec.link, NAME_CHARS_MAX),
        ("spec.primary", &spec.primary, NAME_CHARS_MAX),
        ("spec.standby", &spec.standby, NAME_CHARS_MAX),
        ("status.role", &status.role, NAME_CHARS_MAX),
        ("status.phase", &status.phase, NAME_CHARS_MAX),
        ("status.leader", &status.leader, NAME_CHARS_MAX),
        ("status.pausedReason", &status.paused_reason, REASON_CHARS_MAX),
        ("status.message", &status.message, REASON_CHARS_MAX),
    ] {
        if text.as_ref().is_some_and(|text| text.chars().count() > chars_max) {
            return Err(InvalidField::TooLong { field, chars_max });
        }
    }
    for (field, time) in [("observedAt", &mut status.observed_at), ("verdictAt", &mut status.verdict_at)] {
        if let Some(text) = time {
            // Normalize the timestamp, because browsers accept fewer formats than this parser.
            *text = common_text::moment(UnixMs(parse_time(text).ok_or(InvalidField::Time { field })?));
        }
    }
    Ok(Report { spec, status, problem: None })
}

fn parse_time(text: &str) -> Option<u64> {
    text.parse::<jiff::Timestamp>().ok()?.as_millisecond().try_into().ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn link_names_and_messages_over_the_length_limit_are_rejected() {
        let problem = |name, reason| {
            Report::parse(&json!({"primary": "é".repeat(name)}), &json!({"message": "é".repeat(reason)})).problem
        };
        assert_eq!(problem(253, 1_024), None);
        assert_eq!(problem(254, 1).unwrap(), "spec.primary is longer than 253 characters");
        assert_eq!(problem(1, 1_025).unwrap(), "status.message is longer than 1024 characters");
        assert_eq!(LinkStatus::cannot_tell(&"é".repeat(2_000)).message.unwrap().chars().count(), 1_024);
    }

    #[test]
    fn malformed_link_status_is_discarded_and_reported() {
        for status in [
            json!("fine"),
            json!({"verdict": "Great"}),
            json!({"verdict": "Consistent", "missed": -1}),
            json!({"verdict": "Consistent", "observedAt": "0001-01-01T00:00:00Z"}),
        ] {
            let report = Report::parse(&Value::Null, &status);
            assert!(report.problem.is_some() && report.status == LinkStatus::default(), "{status}");
        }
        assert_eq!(Report::parse(&Value::Null, &json!({"fieldOfLaterRelease": 1})), Report::default());
    }
}
