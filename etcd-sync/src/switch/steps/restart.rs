//! The steps that restart services which cache old state.

use anyhow::{Context as _, Result};
use common_runtime::shell;
use common_text::count;
use etcd_sync_model::journal::redact::redacted_command;
use etcd_sync_model::journal::{Action, Details, SkipReason, Step, StepOutcome};

use crate::kubernetes::restart::plan::{ELASTICSEARCH, OwnerReport};
use crate::kubernetes::restart::{self, Search};
use crate::switch::Context;
use crate::switch::journal::Journal;
use crate::switch::plan::RestartNote;

/// The action of [`Step::RestartFirst`] or [`Step::RestartServices`].
pub fn plan(context: &Context<'_>, step: Step) -> Result<Action, SkipReason> {
    context.standby.as_ref().map_err(SkipReason::clone)?;
    let config = &context.procedure.restart;
    let mut selectors = context.restart_labels().to_vec();
    let command = context.procedure.before_elasticsearch_command.as_deref().map(redacted_command);
    if step == Step::RestartFirst {
        let selector = selectors.into_iter().find(|selector| selector == ELASTICSEARCH);
        return Ok(Action::RestartIfInstalled {
            selectors: vec![selector.ok_or(SkipReason::NothingToRestart)?],
            command,
        });
    }
    let workload_clusters = Some(config.workload_kubeconfig.len() as u64).filter(|clusters| *clusters > 0);
    match workload_clusters {
        None if selectors.is_empty() => return Err(SkipReason::NothingToRestart),
        None => {}
        // Add an empty placeholder, because the last selector is always read as that of the workload clusters.
        Some(_) if config.workload_labels().is_empty() => selectors.push(String::new()),
        Some(_) => selectors.extend_from_slice(config.workload_labels()),
    }
    Ok(Action::Restart { selectors, workload_clusters, command })
}

/// Executes [`Step::RestartFirst`] or [`Step::RestartServices`]. The pods are recorded before the first deletion, so a
/// later attempt deletes no others. It searches again only in clusters that did not respond.
pub async fn restart_services(context: &Context<'_>, step: Step, journal: &mut Journal) -> Result<StepOutcome> {
    let config = &context.procedure.restart;
    let standby = match (&context.standby, plan(context, step)) {
        (Ok(standby), Ok(_)) => standby,
        (Err(reason), _) => return Ok(reason.clone().into()),
        (_, Err(reason)) => return Ok(reason.into()),
    };
    let elasticsearch = [ELASTICSEARCH.to_owned()];
    let labels = if step == Step::RestartFirst { &elasticsearch[..] } else { context.restart_labels() };
    let mut search = Search::new(config.namespace());
    search.add(standby, labels);
    if step != Step::RestartFirst {
        search.add_workloads(&config.workload_kubeconfig, config.workload_labels()).await;
    }
    let mut restart_note: RestartNote = match journal.run().note(step) {
        Some(note) => serde_json::from_value(note.clone()).context("the journal's list of pods cannot be read")?,
        None => RestartNote::default(),
    };
    let found = search.plan_remaining_clusters(&restart_note.plan).await;
    if !found.clusters.is_empty() {
        restart_note.plan.merge(found);
        journal.note(serde_json::to_value(&restart_note)?).await?;
    }
    if restart_note.plan.finds_nothing() {
        return Ok(StepOutcome::skipped(Details::NoPod, format!("no pods match {}", labels.join("; "))));
    }
    let hook_error = before_elasticsearch(context, &mut restart_note, journal).await?;
    let plan = restart_note.plan;
    let report = restart::execute(&search.clusters(), &plan, config.restart_timeout).await?;
    let mut problems: Vec<String> = Vec::new();
    for part in &plan.clusters {
        problems.extend(part.error.as_ref().map(|error| format!("{}: {error}", part.cluster)));
        problems.extend(part.manual_pods().map(|pod| format!("{}/{} {}", pod.namespace, pod.name, pod.reason.text())));
    }
    let describe = |(cluster, owner): (&str, &OwnerReport)| {
        format!("{cluster}: {}: {}", owner.title(), owner.waiting().unwrap_or_default())
    };
    problems.extend(report.waiting().map(describe));
    problems.extend(report.failed().iter().map(|cluster| format!("{cluster}: not all pods could be deleted")));
    let restarted = if problems.is_empty() {
        format!("{} restarted and ready", count(plan.count(), "pod"))
    } else {
        format!(
            "some pods were not restarted or are not ready: {}. See `etcd-sync restart-services`",
            problems.join("; ")
        )
    };
    let details = Details::Restarted {
        pods: plan.count(),
        problems: problems.len() as u64,
        command_failed: hook_error.is_some(),
    };
    Ok(match hook_error {
        Some(error) => StepOutcome::warned(details, format!("{error}; {restarted}")),
        None if problems.is_empty() => StepOutcome::done(details, restarted),
        None => StepOutcome::warned(details, restarted),
    })
}

/// Runs `--before-elasticsearch-command` if Elasticsearch has pods and the command has not succeeded yet. Returns a
/// warning if it fails.
async fn before_elasticsearch(
    context: &Context<'_>,
    noted: &mut RestartNote,
    journal: &mut Journal,
) -> Result<Option<String>> {
    let Some(command) = &context.procedure.before_elasticsearch_command else { return Ok(None) };
    if !noted.has_elasticsearch() || noted.prepared == Some(true) {
        return Ok(None);
    }
    let name = "before-elasticsearch-command";
    let variables = [("ETCD_SYNC_RUN", journal.run().id.clone())];
    let ended = shell::run(command, name, &[], &variables, context.procedure.restart.restart_timeout).await;
    noted.prepared = Some(ended.is_ok());
    journal.note(serde_json::to_value(&noted)?).await?;
    Ok(ended
        .err()
        .map(|error| format!("{} {error}. Run it again when Elasticsearch is ready", redacted_command(command))))
}
