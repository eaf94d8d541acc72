//! The results of the preflight. The list of its checks is in the program's `checks/before_switch/mod.rs`.

pub mod comparison;
pub mod filtered;
mod ids;
pub mod members;
pub mod read_back;
mod report;
mod risks;

use std::fmt::Display;

use common_text::style::Tone;
use etcd_sync_core::named_enum;
use serde::{Serialize, Serializer};

pub use self::ids::{Check, WarningId};
pub use self::report::{Checked, Observed, Report, Unread, Unreadable};

/// Names the safety checks that are skipped if etcd denies Status requests.
pub const WITHOUT_STATUS: &str = "Its version, size and alarms are not checked, and its Raft log cannot be used to \
                              detect a restore from a backup";

/// One result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    pub check: Check,
    pub level: Level,
    pub evidence: String,
    /// The remedy. `None` if the check passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
    /// The finding only reports that the primary is down, which is expected before a failover.
    #[serde(skip)]
    pub is_expected_in_failover: bool,
    #[serde(rename = "id", skip_serializing_if = "Option::is_none")]
    pub warning: Option<Warning>,
}

/// Identifies a warning for `--reviewed`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Warning {
    pub id: WarningId,
    /// The variable parts of the warning, such as a resource or an error.
    pub subjects: Vec<String>,
}

impl Serialize for Warning {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.id.name())
    }
}

impl WarningId {
    pub fn about(self, subjects: &[&dyn Display]) -> Warning {
        Warning { id: self, subjects: subjects.iter().map(ToString::to_string).collect() }
    }
}

named_enum! {
    /// The names appear in JSON.
    Level::name {
        Pass = "pass",
        Warn = "warn",
        /// Blocks the copy or the switch.
        Fail = "fail",
    }
}

/// The most severe level, or `Pass` if there are no findings.
pub fn worst(findings: &[Finding]) -> Level {
    findings.iter().map(|finding| finding.level).max().unwrap_or(Level::Pass)
}

/// The names of the checks of sorted findings, each once.
pub fn check_names<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Vec<&'static str> {
    let mut names = Vec::from_iter(findings.into_iter().map(|finding| finding.check.name()));
    names.dedup();
    names
}

/// Joins all failures into one message. `None` if nothing failed.
pub fn refusal(findings: &[Finding]) -> Option<String> {
    let failed = findings.iter().filter(|finding| finding.level == Level::Fail);
    let texts: Vec<String> = failed.map(Finding::text).collect();
    (!texts.is_empty()).then(|| texts.join(". Also: "))
}

impl Finding {
    /// Evidence and remedy in one line, as two sentences.
    pub fn text(&self) -> String {
        match &self.fix {
            Some(fix) => {
                let mut fix = fix.clone();
                if let Some(first) = fix.get_mut(..1) {
                    first.make_ascii_uppercase();
                }
                format!("{}. {fix}", self.evidence)
            }
            None => self.evidence.clone(),
        }
    }

    pub fn new(check: Check, level: Level, evidence: impl Into<String>, fix: Option<String>) -> Finding {
        Finding { check, level, evidence: evidence.into(), fix, is_expected_in_failover: false, warning: None }
    }

    pub fn pass(check: Check, evidence: impl Into<String>) -> Finding {
        Finding::new(check, Level::Pass, evidence, None)
    }

    pub fn warn(check: Check, warning: Warning, evidence: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding { warning: Some(warning), ..Finding::new(check, Level::Warn, evidence, Some(fix.into())) }
    }

    /// Changes the severity. Drops the warning ID at other levels, because only warnings can be reviewed.
    pub fn with_level(self, level: Level) -> Finding {
        Finding { level, warning: self.warning.filter(|_| level == Level::Warn), ..self }
    }

    pub fn fail(check: Check, evidence: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding::new(check, Level::Fail, evidence, Some(fix.into()))
    }
}

impl Level {
    pub fn tone(self) -> Tone {
        match self {
            Level::Pass => Tone::Good,
            Level::Warn => Tone::Warning,
            Level::Fail => Tone::Bad,
        }
    }
}

/// The reason for running the preflight, which decides the severity of some findings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// `etcd-sync preflight`, with no switch following.
    #[default]
    Standalone,
    /// A planned switch: both clusters must answer.
    Switchover,
    /// The primary may be down, so checks that need it only warn.
    Failover,
    Drill,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_serializes_with_stable_fields() {
        let finding = Finding::warn(Check::ApiVersions, WarningId::VersionSkew.about(&[]), "seen", "do");
        let json = serde_json::to_string(&finding).unwrap();
        assert_eq!(json, r#"{"check":"api-versions","level":"warn","evidence":"seen","fix":"do","id":"version-skew"}"#);
        let failed = serde_json::to_string(&finding.with_level(Level::Fail)).unwrap();
        assert_eq!(failed, r#"{"check":"api-versions","level":"fail","evidence":"seen","fix":"do"}"#);
        let passed = serde_json::to_string(&Finding::pass(Check::Quota, "fine")).unwrap();
        assert_eq!(passed, r#"{"check":"quota","level":"pass","evidence":"fine"}"#);
    }
}
