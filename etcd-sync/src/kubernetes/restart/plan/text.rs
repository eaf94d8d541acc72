//! Renders the plan and the result of a restart.

use std::time::Duration;

use common_text::{count, span, wrap};

use super::{
    ClusterPlan, ClusterReport, OwnerReport, Progress, RestartCondition, RestartPlan, RestartReport, ServicePlan,
    SkipReason, SkippedPod,
};
use crate::output::text::paragraph;

impl RestartPlan {
    pub fn text(&self) -> String {
        let mut text = match self.count() {
            0 => "No pods to restart.\n".to_owned(),
            pods => {
                let owners = self.clusters.iter().flat_map(ClusterPlan::restart_conditions).count() as u64;
                let message = format!(
                    "{} of {} will be deleted, so that new ones start:",
                    count(pods, "pod"),
                    count(owners, "owner")
                );
                paragraph(&message)
            }
        };
        self.clusters.iter().for_each(|cluster| cluster.write(&mut text));
        text
    }
}

impl ClusterPlan {
    fn write(&self, text: &mut String) {
        text.push('\n');
        if let Some(error) = &self.error {
            text.push_str(&wrap(&format!("NOT PLANNED in {}: {error}", self.cluster), "", "  "));
            return;
        }
        text.push_str(&format!("{}\n", self.cluster));
        for RestartCondition { namespace, owner, uids, .. } in self.restart_conditions() {
            text.push_str(&format!("  {namespace}/{}/{}\n", owner.kind, owner.name));
            for pod in self.pods().filter(|pod| uids.contains(&pod.uid)) {
                text.push_str(&format!("    {}{}\n", pod.name, if pod.ready { "" } else { " (not ready)" }));
            }
        }
        for ServicePlan { selection, pods, left } in &self.services {
            if pods.is_empty() && left.is_empty() {
                text.push_str(&wrap(&format!("Skipped: no pod has {}.", selection.selector), "  ", "    "));
            }
            for SkippedPod { namespace, name, reason } in left {
                let severity = if reason.needs_manual_restart() { "Warning" } else { "Note" };
                let message = format!("{severity}: {namespace}/{name} is not restarted: {}.", reason.text());
                text.push_str(&wrap(&message, "  ", "    "));
            }
        }
    }
}

impl SkipReason {
    pub fn text(self) -> &'static str {
        match self {
            SkipReason::Blocked => {
                "its StatefulSet would not create it again, because it or an earlier pod is terminating or on a lost node; \
                 repair or delete that node, then run `etcd-sync restart-services`"
            }
            SkipReason::NoOwner => {
                "no controller owns it, so nothing would recreate it; delete it by hand if you can recreate it"
            }
            SkipReason::Static => {
                "it is a static pod, so deleting it through the API has no effect; restart it on its node"
            }
            SkipReason::Job => "its Job would count it as failed; restart the Job by hand if it is needed",
            SkipReason::Ended => "it has terminated",
            SkipReason::Deleting => "it is already being deleted",
            SkipReason::PlannedAbove => "another label selector already includes it",
        }
    }
}

impl RestartReport {
    pub fn text(&self) -> String {
        let mut text = String::new();
        self.clusters.iter().for_each(|part| part.write(&mut text, self.limit_ms));
        if self.is_complete() && self.clusters.iter().any(|part| !part.owners.is_empty()) {
            text.push_str(&format!(
                "All deleted pods were replaced in {}.\n",
                span(Duration::from_millis(self.took_ms))
            ));
        }
        text
    }
}

impl ClusterReport {
    fn write(&self, text: &mut String, limit_ms: u64) {
        let name = &self.cluster;
        if self.owners.is_empty() && self.failed.is_empty() && self.error.is_none() {
            return;
        }
        let mut done = format!("{name}: {} deleted", count(self.deleted, "pod"));
        if self.gone > 0 {
            done.push_str(&format!(", {} already gone", self.gone));
        }
        text.push_str(&wrap(&format!("{done}."), "", "  "));
        for pod in &self.failed {
            text.push_str(&wrap(&format!("Not deleted: {}/{}: {}", pod.namespace, pod.name, pod.why), "  ", "    "));
        }
        self.owners.iter().for_each(|owner| owner.write(text, limit_ms));
        if let Some(error) = &self.error {
            text.push_str(&wrap(&format!("API request failed: {error}"), "  ", "    "));
        }
    }
}

impl OwnerReport {
    /// Namespace, kind and name.
    pub fn title(&self) -> String {
        format!("{}/{}/{}", self.namespace, self.kind, self.name)
    }

    /// Describes what the owner still waits for, if anything.
    pub fn waiting(&self) -> Option<String> {
        let Progress::Waiting { ready, needed, missing, unready, deleting } = &self.progress else { return None };
        let mut parts = vec![format!("{ready} of {needed} ready")];
        if !deleting.is_empty() {
            parts.push(format!("still being deleted: {}", deleting.join(", ")));
        }
        if !unready.is_empty() {
            let pod = |(name, why): &(String, Option<String>)| match why {
                Some(why) => format!("{name} ({why})"),
                None => name.clone(),
            };
            parts.push(format!("not ready: {}", unready.iter().map(pod).collect::<Vec<_>>().join(", ")));
        }
        if *missing > 0 {
            parts.push(format!("not yet created: {}", count(*missing, "pod")));
        }
        Some(parts.join("; "))
    }

    fn write(&self, text: &mut String, limit_ms: u64) {
        let title = self.title();
        let line = match (&self.progress, self.waiting()) {
            (Progress::Gone, _) => format!("{title}: deleted since the plan was made; nothing to wait for"),
            (Progress::Restarted { ready, pods }, _) if ready < pods => {
                format!("{title}: {ready} of {pods} ready, as many as before")
            }
            (Progress::Restarted { ready, .. }, _) => format!("{title}: {ready} ready"),
            (_, waiting) => format!(
                "{title}: NOT READY within {}: {}",
                span(Duration::from_millis(limit_ms)),
                waiting.unwrap_or_default()
            ),
        };
        text.push_str(&wrap(&line, "  ", "    "));
        if !self.progress.is_finished() {
            // Commands stay on one line, so that they can be copied.
            let OwnerReport { namespace, kind, name, selector, .. } = self;
            text.push_str(&format!("    kubectl -n {namespace} get pods -l '{selector}'\n"));
            text.push_str(&format!("    kubectl -n {namespace} describe {} {name}\n", kind.to_lowercase()));
        }
    }
}
