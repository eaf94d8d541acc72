//! Runs several named cases in one test, so that they share its servers.
//!
//! Each test is a process in its own network namespace, and cannot use the servers of another test.

use std::panic::AssertUnwindSafe;
use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, join_all};

/// A named part of a test. It starts only when [`run_in_turn`] or [`run_concurrently`] runs it.
pub struct Case<'a> {
    name: &'static str,
    work: LocalBoxFuture<'a, Result<()>>,
}

impl<'a> Case<'a> {
    pub fn new(name: &'static str, work: impl Future<Output = Result<()>> + 'a) -> Case<'a> {
        Case { name, work: work.boxed_local() }
    }

    /// Prints the duration, and returns the failure if there is one.
    async fn run(self) -> Option<String> {
        let Case { name, work } = self;
        let started = Instant::now();
        let result = AssertUnwindSafe(work).catch_unwind().await;
        let result = result.unwrap_or_else(|_| Err(anyhow!("it panicked; the message is above")));
        println!("{name}: {} s{}", started.elapsed().as_secs(), if result.is_err() { ", FAILED" } else { "" });
        result.err().map(|error| format!("CASE {name}: {error:#}"))
    }
}

impl std::fmt::Debug for Case<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Case").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Runs the cases in their order, also after a failure, and reports every failed case.
pub async fn run_in_turn(cases: impl IntoIterator<Item = Case<'_>>) -> Result<()> {
    let mut failures = Vec::new();
    for case in cases {
        failures.extend(case.run().await);
    }
    report(&failures)
}

/// Runs the cases at once, and reports every failed case.
pub async fn run_concurrently(cases: impl IntoIterator<Item = Case<'_>>) -> Result<()> {
    let results = join_all(cases.into_iter().map(Case::run)).await;
    report(&Vec::from_iter(results.into_iter().flatten()))
}

fn report(failures: &[String]) -> Result<()> {
    ensure!(failures.is_empty(), "{}", failures.join("\n\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cases() -> [Case<'static>; 3] {
        [
            Case::new("panics", async { panic!("on purpose") }),
            Case::new("passes", async { Ok(()) }),
            Case::new("fails", async { Err(anyhow!("on purpose")) }),
        ]
    }

    #[tokio::test]
    async fn every_failed_case_is_reported_by_name() {
        for result in [run_in_turn(cases()).await, run_concurrently(cases()).await] {
            let expected = "CASE panics: it panicked; the message is above\n\nCASE fails: on purpose";
            assert_eq!(result.unwrap_err().to_string(), expected);
        }
    }
}
