//! Runs the reads of each preflight check independently, so that one failure affects no other check.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use common_etcd::Error;
use common_text::causes;
use etcd_sync_core::link::side::Side;
use etcd_sync_model::findings::{Check, Finding, Level, WarningId};

/// A check whose reads failed or timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfinished {
    pub check: Check,
    pub cause: ReadFailure,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFailure {
    /// The reads together exceeded this limit.
    #[error("timed out after {0:?}")]
    TimedOut(Duration),
    /// One request timed out, with this error.
    #[error("timed out: {0}")]
    RequestTimedOut(String),
    /// One request failed, with this error.
    #[error("could not run: {0}")]
    Failed(String),
}

pub fn classify_error(error: &Error) -> ReadFailure {
    match error {
        Error::Timeout { .. } => ReadFailure::RequestTimedOut(error.to_string()),
        _ => ReadFailure::Failed(error.to_string()),
    }
}

/// Collects the failures of concurrent reads.
pub struct Reads {
    limit: Duration,
    failures: Mutex<Failures>,
}

#[derive(Default)]
pub struct Failures {
    pub unfinished: Vec<Unfinished>,
    pub first_error: Option<Error>,
}

impl Reads {
    /// Gives each call of [`Reads::run`] this time limit.
    pub fn within(limit: Duration) -> Self {
        Reads { limit, failures: Mutex::default() }
    }

    /// Returns the result of `read`. If there is none, it records the cause for `checks` and returns the default.
    pub async fn run<T: Default>(&self, checks: &[Check], read: impl Future<Output = Result<T, Error>>) -> T {
        let (cause, error) = match tokio::time::timeout(self.limit, read).await {
            Ok(Ok(found)) => return found,
            Ok(Err(error)) => (classify_error(&error), Some(error)),
            Err(_) => (ReadFailure::TimedOut(self.limit), None),
        };
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        failures.unfinished.extend(checks.iter().map(|&check| Unfinished { check, cause: cause.clone() }));
        failures.first_error = failures.first_error.take().or(error);
        T::default()
    }

    pub fn failures(self) -> Failures {
        self.failures.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The reason why a fact is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FactError {
    #[error("timed out after {0:?}")]
    TimedOut(Duration),
    /// A request failed. The text includes all causes.
    #[error("{0}")]
    Failed(String),
    /// Nothing was requested, because an earlier read of this cluster had failed.
    #[error("the {} does not answer", .0.name())]
    Unreachable(Side),
    /// Nothing was requested, for this other reason.
    #[error("{0}")]
    NotRead(&'static str),
}

/// Reads a fact within a time limit.
pub async fn read_fact<T, E: Into<anyhow::Error>>(
    limit: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, FactError> {
    match tokio::time::timeout(limit, request).await {
        Ok(answer) => answer.map_err(|error| FactError::Failed(causes(error.into().as_ref()))),
        Err(_) => Err(FactError::TimedOut(limit)),
    }
}

/// Replaces the passing findings of each unfinished check with the cause. Other checks keep their findings. Before a
/// failover the cause is only a warning.
pub fn report_unfinished(findings: &mut Vec<Finding>, unfinished: &[Unfinished], is_failover: bool) {
    for Unfinished { check, cause } in unfinished {
        findings.retain(|finding| finding.check != *check || finding.level != Level::Pass);
        let can_fail = matches!(check, Check::Encryption | Check::Prefix) && !is_failover;
        let fix = match cause {
            ReadFailure::TimedOut(_) if !is_failover => "run the command again with a longer --timeout",
            _ => "check that the etcd clusters answer, then run the command again",
        };
        let evidence = format!("the {} check {cause}", check.name());
        let error = match cause {
            ReadFailure::TimedOut(_) => cause.to_string(),
            ReadFailure::RequestTimedOut(error) | ReadFailure::Failed(error) => error.clone(),
        };
        let finding = Finding::warn(*check, WarningId::Unfinished.about(&[&check.name(), &error]), evidence, fix)
            .with_level(if can_fail { Level::Fail } else { Level::Warn });
        if !findings.contains(&finding) {
            findings.push(finding);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_affects_only_its_own_check() {
        for (is_failover, level) in [(false, Level::Fail), (true, Level::Warn)] {
            let mut findings = vec![Finding::pass(Check::Encryption, "fine"), Finding::pass(Check::Quota, "fine")];
            let cause = ReadFailure::TimedOut(Duration::from_secs(10));
            report_unfinished(&mut findings, &[Unfinished { check: Check::Encryption, cause }], is_failover);
            let found: Vec<_> = findings.iter().map(|finding| (finding.level, finding.evidence.as_str())).collect();
            assert_eq!(found, [(Level::Pass, "fine"), (level, "the encryption check timed out after 10s")]);
        }
    }
}
