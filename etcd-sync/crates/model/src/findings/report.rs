//! Runs one check, so that a failed read cannot become a pass.
//!
//! A check gets the value of an [`Observed`] fact only from its [`Report`]. The report notes each unreadable fact, and
//! then drops the check's passes, whatever the check does with the error.

use std::fmt::{self, Display};

use super::{Check, Finding, Level, Warning, WarningId};
use crate::read_error::ReadError;

/// The result of a read. A shared reference, which is all that a check has, reveals nothing. So it must not be `Clone`.
pub struct Observed<T>(Result<T, Unreadable>);

/// The cause of a failed read.
#[derive(Clone, Debug)]
pub struct Unreadable {
    pub why: ReadError,
    /// The remedy, if the read knows a specific one.
    pub fix: Option<String>,
    /// The read was not needed, or one check reports its cause for all others.
    pub is_reported: bool,
}

/// Ends a check that lacks a fact.
pub struct Unread(());

pub type Checked = Result<(), Unread>;

/// The findings of one check.
pub struct Report {
    check: Check,
    is_failover: bool,
    findings: Vec<Finding>,
    lacks_fact: bool,
}

impl Report {
    /// Runs a check. If it lacks a fact, only its warnings and failures remain.
    pub fn run(check: Check, is_failover: bool, decide: impl FnOnce(&mut Report) -> Checked) -> Vec<Finding> {
        let mut report = Report { check, is_failover, findings: Vec::new(), lacks_fact: false };
        if decide(&mut report).is_err() || report.lacks_fact {
            report.findings.retain(|finding| finding.level != Level::Pass);
        }
        report.findings
    }

    /// Returns a fact. If it is unreadable, reports that the check could not run.
    pub fn require<'a, T>(&mut self, fact: &'a Observed<T>) -> Result<&'a T, Unread> {
        self.require_or(fact, |_, _| {})
    }

    /// Like [`Report::require`], with the warning "it is not known `what`". A failover does not show it.
    pub fn require_known<'a, T>(
        &mut self,
        fact: &'a Observed<T>,
        id: WarningId,
        what: &str,
        fix: &str,
    ) -> Result<&'a T, Unread> {
        self.require_or(fact, |report, cause| {
            if !cause.is_reported {
                let evidence = format!("it is not known {what} ({cause})");
                report.expected_in_failover(Level::Warn, id.about(&[cause]), evidence, fix);
            }
        })
    }

    /// Like [`Report::require`], but `describe` may add a more specific warning or failure instead.
    pub fn require_or<'a, T>(
        &mut self,
        fact: &'a Observed<T>,
        describe: impl FnOnce(&mut Report, &Unreadable),
    ) -> Result<&'a T, Unread> {
        fact.0.as_ref().map_err(|cause| {
            self.lacks_fact = true;
            let earlier = self.findings.len();
            describe(self, cause);
            if !cause.is_reported && super::worst(&self.findings[earlier..]) == Level::Pass {
                self.unfinished(cause);
            }
            Unread(())
        })
    }

    pub fn add(&mut self, findings: impl IntoIterator<Item = Finding>) {
        self.findings.extend(findings);
    }

    pub fn pass(&mut self, evidence: impl Into<String>) {
        self.findings.push(Finding::pass(self.check, evidence));
    }

    pub fn is_empty(&self) -> bool {
        self.findings.is_empty()
    }

    /// Passes if the check has found nothing so far.
    pub fn otherwise_pass(&mut self, evidence: impl Into<String>) {
        if self.is_empty() {
            self.pass(evidence);
        }
    }

    pub fn warn(&mut self, warning: Warning, evidence: impl Into<String>, fix: impl Into<String>) {
        self.raise(Level::Warn, warning, evidence, fix);
    }

    pub fn fail(&mut self, evidence: impl Into<String>, fix: impl Into<String>) {
        self.findings.push(Finding::fail(self.check, evidence, fix));
    }

    /// Adds a warning or a failure.
    pub fn raise(&mut self, level: Level, warning: Warning, evidence: impl Into<String>, fix: impl Into<String>) {
        self.findings.push(Finding::warn(self.check, warning, evidence, fix).with_level(level));
    }

    /// Adds a failure that must not stop a failover.
    pub fn fail_unless_failover(&mut self, warning: Warning, evidence: impl Into<String>, fix: impl Into<String>) {
        self.raise(if self.is_failover { Level::Warn } else { Level::Fail }, warning, evidence, fix);
    }

    /// Adds a finding that follows from the primary being down. In a failover it is a warning that is not shown.
    pub fn expected_in_failover(
        &mut self,
        level: Level,
        warning: Warning,
        evidence: impl Into<String>,
        fix: impl Into<String>,
    ) {
        let level = if self.is_failover { Level::Warn } else { level };
        let finding = Finding::warn(self.check, warning, evidence, fix).with_level(level);
        self.findings.push(Finding { is_expected_in_failover: self.is_failover, ..finding });
    }

    fn unfinished(&mut self, cause: &Unreadable) {
        let name = self.check.name();
        let warning = WarningId::Unfinished.about(&[&name, cause]);
        let evidence = format!("the {name} check {}", cause.outcome());
        let fix = cause.fix_or(match cause.why {
            ReadError::TimedOut(_) if !self.is_failover => "run the command again with a longer --timeout",
            _ => "check that the etcd clusters answer, then run the command again",
        });
        if matches!(self.check, Check::Encryption | Check::Prefix) {
            self.fail_unless_failover(warning, evidence, fix);
        } else {
            self.warn(warning, evidence, fix);
        }
    }
}

impl<T> Observed<T> {
    pub fn into_result(self) -> Result<T, ReadError> {
        self.0.map_err(|cause| cause.why)
    }

    pub fn get_mut(&mut self) -> Option<&mut T> {
        self.0.as_mut().ok()
    }
}

impl<T, E: Into<Unreadable>> From<Result<T, E>> for Observed<T> {
    fn from(result: Result<T, E>) -> Self {
        Observed(result.map_err(Into::into))
    }
}

impl Unreadable {
    pub fn with_fix(why: ReadError, fix: impl Into<String>) -> Unreadable {
        Unreadable { fix: Some(fix.into()), ..why.into() }
    }

    /// Marks a cause that one check always reports.
    pub fn reported(cause: impl Into<Unreadable>) -> Unreadable {
        Unreadable { is_reported: true, ..cause.into() }
    }

    pub fn fix_or<'a>(&'a self, general: &'a str) -> &'a str {
        self.fix.as_deref().unwrap_or(general)
    }

    /// The predicate of a sentence whose subject is the check.
    pub fn outcome(&self) -> String {
        match &self.why {
            ReadError::TimedOut(limit) => format!("timed out after {limit:?}"),
            ReadError::RequestTimedOut(error) => format!("timed out: {error}"),
            error => format!("could not run: {error}"),
        }
    }
}

impl From<ReadError> for Unreadable {
    /// The check `role` reports a cluster that does not answer.
    fn from(why: ReadError) -> Self {
        Unreadable { is_reported: matches!(why, ReadError::Unreachable(_) | ReadError::Skipped(_)), why, fix: None }
    }
}

impl Display for Unreadable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.why.fmt(formatter)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn timed_out() -> Observed<bool> {
        Err(ReadError::TimedOut(Duration::from_secs(10))).into()
    }

    #[test]
    fn check_that_ignores_a_failed_read_does_not_pass() {
        let findings = Report::run(Check::Quota, false, |report| {
            report.pass("before");
            let is_full = report.require_or(&timed_out(), |report, _| report.pass("instead")).is_ok_and(|full| *full);
            report.pass(format!("full: {is_full}"));
            Ok(())
        });
        let found: Vec<_> = findings.iter().map(|finding| (finding.level, finding.evidence.as_str())).collect();
        assert_eq!(found, [(Level::Warn, "the quota check timed out after 10s")]);
    }

    #[test]
    fn failed_read_keeps_earlier_failures_and_stops_no_failover() {
        for (is_failover, level) in [(false, Level::Fail), (true, Level::Warn)] {
            let findings = Report::run(Check::Encryption, is_failover, |report| {
                report.fail("wrong key", "add it");
                report.require(&timed_out()).map(drop)
            });
            assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.level)), [Level::Fail, level]);
        }
    }
}
