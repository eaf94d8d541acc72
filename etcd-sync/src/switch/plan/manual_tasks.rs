//! The manual tasks that remain after a switch.

use common_text::style::Palette;
use etcd_sync_core::distribution::Distribution;
use etcd_sync_model::journal::{Action, Command, Run, State, Step, StepOutcome, StepStatus};
use serde::Deserialize;

use super::RestartNote;
use crate::kubernetes::restart::plan::{COMBINED_SELECTOR, ELASTICSEARCH};
use crate::kubernetes::volumes::plan::{fencing_task, unstopped_task};
use crate::output::site::Site;
use crate::output::task::ManualTask;
use crate::switch::start;

/// The script that the platform requires before each restart of Elasticsearch.
const SCRIPT: &str = "ensure-asm-template.sh";

/// The task that starts the API servers of `cluster`, if restarting its service would leave them disabled.
pub fn enable_api_servers_task(distribution: Distribution, cluster: &str) -> Option<ManualTask> {
    let data = distribution.data();
    let description = format!("If you stopped the API servers of {cluster}, run on each of its control plane nodes:");
    data.etcd.service.is_some().then(|| ManualTask::later(description).with_command(&data.api_server.start))
}

/// The tasks for a promoted cluster that does not serve.
fn start_tasks(run: &Run) -> Vec<ManualTask> {
    let new = run.standby_name.as_deref().unwrap_or("the new primary");
    let start = format!(
        "Start the API servers of {new}. If they were stopped for a rejoin, run on each of its control plane nodes:"
    );
    let again = format!(
        "Run the same `etcd-sync {}` again. It finishes the run, and lists the other tasks.",
        run.command.name()
    );
    let command = &run.distribution.data().api_server.start;
    let mut tasks = vec![ManualTask::urgent(start).with_command(command), ManualTask::urgent(again)];
    tasks.extend(unstopped_task(&run.unstopped_pods, &Site::new(run.primary_name.as_deref())));
    tasks
}

/// The manual tasks, urgent ones first. Empty until only the step `start` is left, unless the run waits for an API server.
pub fn manual_tasks(run: &Run) -> Vec<ManualTask> {
    if run.lacks_api_server() {
        return start_tasks(run);
    }
    let is_starting = run.state == State::Open && run.next() == Some(Step::Start);
    if run.state != State::Completed && !is_starting || !run.command.is_switch() {
        return Vec::new();
    }
    let old_site = Site::new(run.primary_name.as_deref());
    let new_site = Site::new(run.standby_name.as_deref());
    let old = old_site.or("the old primary");
    let new = new_site.or("this cluster");
    let on_new = new_site.after("on");
    let mut tasks = Vec::from_iter(unstopped_task(&run.unstopped_pods, &old_site));
    tasks.extend(leased_keys_warning(run).map(ManualTask::urgent));

    let is_not_planned = |step| run.plan.iter().any(|planned| planned.step == step && planned.is_skipped());
    let warned = |step| match run.outcome(step) {
        Some(StepOutcome { status: StepStatus::Warned, message, .. }) => Some(message.as_str()),
        _ => None,
    };
    if is_not_planned(Step::DnsSwitch) {
        tasks.push(ManualTask::urgent(redirection(run)));
    }
    for description in [Step::DnsVerify, Step::DnsInside].into_iter().filter_map(warned) {
        tasks.push(ManualTask::urgent(format!("Check DNS: {description}")));
    }
    if is_not_planned(Step::RestartServices) && !run.without_platform {
        let description = format!(
            "Restart the services{on_new} that cache old state. If Elasticsearch is installed, run {SCRIPT} first. \
             Then run:"
        );
        tasks.push(
            ManualTask::urgent(description)
                .with_command(format!("kubectl -n cpaas-system delete pod -l '{COMBINED_SELECTOR}'")),
        );
    }
    if run.accepted.stale_clients {
        let description =
            format!("Restart the external clients that watch {new}. Otherwise they miss changes and report no error.");
        tasks.push(if run.without_kubernetes {
            ManualTask::urgent(format!("Restart clients that watch keys{on_new}, or they will silently miss changes."))
        } else if run.without_platform {
            ManualTask::urgent(description)
        } else {
            ManualTask::urgent(format!("{description} In each workload cluster, run:"))
                .with_command("kubectl -n cpaas-system rollout restart deployments")
        });
    }
    for description in [Step::RestartServices, Step::Activate].into_iter().filter_map(warned) {
        tasks.push(ManualTask::urgent(description));
    }
    tasks.extend(run.start_summary().map(start::tasks).unwrap_or_default());
    let restarted = run.note(Step::RestartServices).and_then(|note| RestartNote::deserialize(note).ok());
    if restarted.is_some_and(|restarted| restarted.has_elasticsearch() && restarted.prepared.is_none()) {
        let description = format!(
            "Run the platform's {SCRIPT}{on_new}. Do not skip it (--before-elasticsearch-command can run it next \
             time). Then restart Elasticsearch again:"
        );
        tasks.push(
            ManualTask::later(description)
                .with_command(format!("kubectl -n cpaas-system delete pod -l {ELASTICSEARCH}")),
        );
    }
    if !run.without_platform {
        tasks.push(ManualTask::later("Clear the browser cache, then open the platform's page."));
    }
    if run.command == Command::Failover {
        tasks.push(ManualTask::later(format!("If users stayed on {old}, run `etcd-sync status`, not `rejoin`.")));
    }
    if run.status(Step::StopWriters) != Some(StepStatus::Done) {
        tasks.extend(fencing_task(&run.volume_pods, &old_site));
    }
    tasks.push(if run.without_kubernetes {
        ManualTask::later(format!("Keep clients from writing to {old}."))
    } else {
        ManualTask::later(format!(
            "When {old} is available, stop its API servers before anyone uses it. On each of its control plane nodes, \
             run:"
        ))
        .with_command(&run.primary_distribution.unwrap_or(run.distribution).data().api_server.stop)
    });
    let purpose = old_site.after("to bring back");
    tasks.push(ManualTask::later(format!(
        "Then run `etcd-sync rejoin` here{purpose}. Until then, {new} has no standby."
    )));
    if !run.without_platform {
        tasks.push(ManualTask::later(format!(
            "If {old} will never return, stop forwarding port 2379 on the virtual IPs. Otherwise keep it: `rejoin` \
             and the synchronizer need it."
        )));
    }
    tasks
}

/// Names the locks that the new primary lacks, and the order in which their application can move safely.
pub fn leased_keys_warning(run: &Run) -> Option<String> {
    let keys = Some(&run.leased_keys).filter(|keys| !keys.is_empty())?;
    let found = if run.status(Step::StopWriters) == Some(StepStatus::Done) {
        "An application may still hold the leases of these keys"
    } else {
        "These keys were last seen with a lease"
    };
    let old = run.primary_name.as_deref().unwrap_or("the old primary");
    let place = Site::new(run.standby_name.as_deref()).place();
    Some(format!(
        "{found} on {old}: {keys}. They are locks that no longer exist {place}, so the first node to arrive can take \
         them. Stop or pause all nodes of that application before you move it. Otherwise, move its leader first."
    ))
}

/// Asks the operator to send users to the promoted cluster, and gives its address.
fn redirection(run: &Run) -> String {
    let endpoints = run.plan.iter().find_map(|planned| match &planned.action {
        Action::Promote { endpoints } if !endpoints.is_empty() => Some(endpoints.join(", ")),
        _ => None,
    });
    let users = if run.without_platform { "your domain or your clients" } else { "the platform's domain" };
    let old = run.primary_name.as_deref().unwrap_or("the old primary");
    let new = run.standby_name.as_deref().unwrap_or("this cluster");
    match endpoints {
        Some(endpoints) if run.without_kubernetes => format!("Point your clients at {new}: {endpoints}"),
        // Kubernetes clients use the API server, whose address the run does not know.
        Some(endpoints) => format!("Point {users} at {new}, whose etcd is {endpoints}. Users still reach {old}."),
        None => format!("Point {users} at {new}. Users still reach {old}."),
    }
}

pub fn has_urgent_tasks(run: &Run) -> bool {
    manual_tasks(run).iter().any(|task| task.urgent)
}

/// The tasks that must not wait for the step `start`.
pub fn urgent_tasks_text(run: &Run, palette: Palette) -> String {
    let mut tasks = manual_tasks(run);
    tasks.retain(|task| task.urgent);
    ManualTask::list(&tasks, palette)
}

pub fn manual_tasks_text(run: &Run, palette: Palette) -> String {
    ManualTask::text(&manual_tasks(run), palette)
}
