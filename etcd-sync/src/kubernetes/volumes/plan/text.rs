//! Names the pods that use volumes, and explains how to stop them.

use std::collections::BTreeMap;

use common_text::{quoted, wrap};
use etcd_sync_model::journal::{Pod, PodOwner, VolumePods};

use crate::output::site::Site;
use crate::output::task::{ManualTask, command_text};

const CORDON: &str = "kubectl cordon $(kubectl get nodes -o name)";

/// Stops a pod without an API server. A running kubelet would start it again.
const STOP_ON_NODE: &str =
    "systemctl stop kubelet && crictl stopp $(crictl pods -q --namespace '^NAMESPACE$' --name '^POD$')";

/// Describes the primary's pods before a switch.
pub fn primary_summary(found: &VolumePods) -> String {
    format!("pods on the primary may use volumes that the standby will activate: {found}")
}

/// Describes the pods of a standby.
pub fn standby_summary(found: &VolumePods) -> String {
    if found.pods.is_empty() {
        "the standby's pods could not all be read, so some may run with a waiting volume".to_owned()
    } else {
        format!("pods run on the standby with a waiting volume, which the primary also uses: {found}")
    }
}

/// The remedy for [`standby_summary`].
pub fn standby_remedy(found: &VolumePods) -> String {
    if found.pods.is_empty() {
        "check --encryption-config, and that the standby's etcd user may read pods".to_owned()
    } else {
        format!("on the standby, run: {}", standby_command(found))
    }
}

/// The instructions that precede those for the primary's API servers.
pub fn stop_instructions(found: &VolumePods, primary: &Site) -> String {
    let paragraph = |text: &str| wrap(text, "     ", "     ");
    let command = |text: &String| command_text(text, "       ");
    let owned_by = |owner| found.pods.iter().filter(move |pod| pod.owner == owner);
    let on_primary = primary.after("on");

    let mut text = paragraph(&format!(
        "First stop the pods that use volumes, or both clusters will write to them. Do not scale workloads down, \
         because that is replicated, and never force a deletion. On {}, run:",
        primary.or("the primary")
    ));
    text += &command(&CORDON.to_owned());
    text.extend(delete_commands(owned_by(PodOwner::Workload)).iter().map(command));
    if found.incomplete {
        text += &paragraph(&format!(
            "Some pods{on_primary} could not be read. Delete those with a claim or network storage too."
        ));
    }
    let without_owner = delete_commands(owned_by(PodOwner::None));
    if !without_owner.is_empty() {
        text += &paragraph(&format!(
            "These pods have no owner, so no cluster creates them again. Save their YAML, then run{on_primary}:"
        ));
        text.extend(without_owner.iter().map(command));
    }
    let of_daemon_sets: Vec<String> = owned_by(PodOwner::DaemonSet).map(Pod::with_node).collect();
    if !of_daemon_sets.is_empty() {
        text += &paragraph(&format!(
            "A cordon does not stop these DaemonSet pods{on_primary}: {}. When the API servers have stopped, run this \
             on each pod's node:",
            of_daemon_sets.join(", ")
        ));
        text += &command(&STOP_ON_NODE.to_owned());
    }
    text
}

/// The warning before the operator confirms that these pods are stopped.
pub fn still_listed_text(found: &VolumePods, primary: &Site) -> String {
    let warning = format!(
        "WARNING: these pods{} may still write to their volumes: {found}. To stop one now, run on its node:",
        primary.after("of")
    );
    wrap(&warning, "     ", "     ") + &command_text(STOP_ON_NODE, "       ")
}

/// The task after a promotion while these pods of the old primary may run.
pub(crate) fn unstopped_task(found: &VolumePods, primary: &Site) -> Option<ManualTask> {
    let description = format!(
        "Stop these pods of {}, because both clusters can write to their volumes: {found}. On each pod's node, run:",
        primary.or("the old primary")
    );
    (!found.is_empty()).then(|| ManualTask::urgent(description).with_command(STOP_ON_NODE))
}

/// The task for the pods of a cluster that has just become the standby.
pub fn new_standby_task(found: &VolumePods, standby: &Site) -> Option<ManualTask> {
    let cluster = standby.or("the standby");
    if found.pods.is_empty() {
        let description = format!("Check with `etcd-sync status` that no pod runs on {cluster} with a waiting volume.");
        return found.incomplete.then(|| ManualTask::later(description));
    }
    let description = format!(
        "These pods of {cluster} may still write to the primary's volumes: {found}. As soon as its API servers \
         are up and `etcd-sync status` shows streaming, run this there. Then start any kubelets that you stopped, \
         and wait until the pods are gone:"
    );
    Some(ManualTask::later(description).with_command(standby_command(found)))
}

/// The task for pods with volumes whose Pods a command has deleted on the new standby.
pub fn deleted_pods_task(found: &VolumePods, standby: &Site) -> Option<ManualTask> {
    let cluster = standby.or("the standby");
    let description = format!(
        "These pods of {cluster} are deleted, but their containers may still write to the primary's volumes: \
         {found}. Start its API servers, and any kubelets that you stopped. Give it access to the storage only when \
         `crictl ps` shows none of them on its nodes."
    );
    (!found.pods.is_empty()).then(|| ManualTask::later(description))
}

/// Deletes the pods without waiting, because their kubelets may be stopped.
fn standby_command(found: &VolumePods) -> String {
    let commands = delete_commands(&found.pods).into_iter();
    commands.map(|command| format!("{command} --wait=false --ignore-not-found")).collect::<Vec<_>>().join(" && ")
}

/// The task after a failover that has not stopped these pods of the old primary.
pub(crate) fn fencing_task(found: &VolumePods, primary: &Site) -> Option<ManualTask> {
    let names = if found.pods.is_empty() { String::new() } else { format!(": {found}") };
    let description = format!(
        "If nodes of {} still run, cut its access to the storage at once. Before you power it on, do \
         that or keep its kubelets stopped. Otherwise its pods write to the volumes{names}.",
        primary.or("the old primary")
    );
    (!found.is_empty()).then(|| ManualTask::later(description))
}

/// One command for each namespace. kubectl waits until the pods are gone.
fn delete_commands<'a>(pods: impl IntoIterator<Item = &'a Pod>) -> Vec<String> {
    let mut by_namespace: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for pod in pods {
        by_namespace.entry(&pod.namespace).or_default().push(quoted(&pod.name));
    }
    let command = |(namespace, names): (&str, Vec<String>)| {
        format!("kubectl -n {} delete pod {}", quoted(namespace), names.join(" "))
    };
    by_namespace.into_iter().map(command).collect()
}
