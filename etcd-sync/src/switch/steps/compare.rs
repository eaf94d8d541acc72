//! The step `compare`: compares all keys and values.

use anyhow::{Context as _, Result};
use common_text::count;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_model::compare::check::{CheckReport, Finding};
use etcd_sync_model::journal::{Details, Run, Step, StepOutcome};
use etcd_sync_pair::compare::timed::compare as compare_pair;
use serde::{Deserialize, Serialize};

use super::since::written_since;
use crate::output::site::Site;
use crate::switch::Context;
use crate::switch::account::add_final_comparison;
use crate::switch::incremental::IncrementalComparison;
use crate::switch::journal::Journal;

/// The maximum number of keys listed in a failure.
const NAMED_MAX: usize = 5;

/// Compares both clusters, incrementally if possible, and notes the revisions for the promotion.
pub async fn compare(
    context: &Context<'_>,
    accept_mismatched: Option<u64>,
    incremental: IncrementalComparison,
    journal: &mut Journal,
) -> Result<StepOutcome> {
    let Context { pair, scope, encryption, procedure, .. } = context;
    let error_context = "cannot check whether keys are missed";
    let (report, method) = match incremental.finish().await {
        Ok(report) => {
            (report, "incremental comparison, because all changes since the preflight were watched".to_owned())
        }
        Err(lost) => {
            let method = format!("full comparison, because {}", lost.summary());
            let report = compare_pair(pair, scope, encryption, true, None, procedure.timeout, error_context).await;
            (report.with_context(|| method.clone())?, method)
        }
    };
    let revisions = ComparedRevisions { primary: report.at.primary_revision, standby: report.at.standby_revision };
    let note = serde_json::to_value(revisions)?;
    let mut account = journal.run().account();
    add_final_comparison(&mut account, pair, &context.config.link, &report).await;
    let record = |run: &mut Run| {
        run.set_note(note);
        run.set_account(account);
    };
    journal.update(record).await?;
    if let Some(write) = written_since(context, report.at.primary_revision).await? {
        let site = Site::primary(context.config);
        let message = format!("{} accepted another write ({write}). Stop its API servers", site.or("the primary"));
        return Ok(StepOutcome::failed(Details::NotIdle, message));
    }
    Ok(comparison_outcome(&report, accept_mismatched, &method, &Site::standby(context.config)))
}

/// Repeats the full comparison before the writers stop, if the incremental one was lost. A difference turns `outcome`
/// into a failure, so that users have no downtime for a switchover that cannot finish.
pub async fn refresh_comparison(
    context: &Context<'_>,
    accept_mismatched: Option<u64>,
    incremental: &mut IncrementalComparison,
    outcome: StepOutcome,
) -> StepOutcome {
    if outcome.is_finished()
        && let Some(report) = incremental.restart_if_lost(context).await
    {
        let method = "the preflight's comparison was repeated";
        let repeated = comparison_outcome(&report, accept_mismatched, method, &Site::standby(context.config));
        if !repeated.is_finished() {
            return repeated;
        }
    }
    outcome
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ComparedRevisions {
    pub primary: PrimaryRevision,
    pub standby: StandbyRevision,
}

pub fn compared_revisions(journal: &Journal) -> Option<ComparedRevisions> {
    serde_json::from_value(journal.run().note(Step::Compare)?.clone()).ok()
}

fn comparison_outcome(
    report: &CheckReport,
    accept_mismatched: Option<u64>,
    method: &str,
    standby: &Site,
) -> StepOutcome {
    let is_or_are = |number: u64| if number == 1 { "is" } else { "are" };
    let at = &report.at;
    if let Some(paused) = &at.paused {
        return StepOutcome::failed(Details::Paused, format!("replication is paused: {paused}"));
    }
    let revision = at.primary_revision;
    let different = Details::Different { revision, missed: report.missed.count, mismatched: report.mismatched.count };
    if report.missed.count > 0 {
        let message = format!(
            "{} {} missed ({}); {method}. Restart a synchronizer pod{} to start a repair",
            count(report.missed.count, "key"),
            is_or_are(report.missed.count),
            key_list(&report.missed.first, report.missed.count),
            standby.after("on")
        );
        return StepOutcome::failed(different, message);
    }
    if report.unproved > 0 {
        let message = format!(
            "the comparison did not examine {}; {method}. Increase --timeout",
            count(report.unproved, "difference")
        );
        return StepOutcome::failed(Details::Unexamined { differences: report.unproved }, message);
    }
    let keys = count(report.compared, "key");
    let verb = is_or_are(report.compared);
    let values = count(report.mismatched.count, "value");
    let equal = format!("{keys} {verb} equal at the primary's last revision in scope ({})", at.primary_revision);
    match report.mismatched.count {
        0 => {
            let message = format!("{equal}, values included; {method}");
            StepOutcome::done(Details::Equal { revision, keys: report.compared }, message)
        }
        differ if accept_mismatched == Some(differ) => {
            StepOutcome::warned(different, format!("{equal}, except for {values} that you accepted; {method}"))
        }
        differ => {
            let message = format!(
                "{values} {} ({}); {method}. See `etcd-sync check --deep`. To continue anyway, pass \
                 --accept-mismatched {differ}",
                if differ == 1 { "differs" } else { "differ" },
                key_list(&report.mismatched.first, differ)
            );
            StepOutcome::failed(different, message)
        }
    }
}

fn key_list(findings: &[Finding], count: u64) -> String {
    let shown = findings.len().min(NAMED_MAX);
    let keys: Vec<&str> = findings[..shown].iter().map(|finding| &*finding.key).collect();
    let more = if count > shown as u64 { ", …" } else { "" };
    format!("{}{more}", keys.join(", "))
}
