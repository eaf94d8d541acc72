//! What a switch leaves to people, once the new primary works.

use common_text::wrap;
use serde::{Deserialize, Serialize};

use super::{Command, Outcome, Restarting, Run, State, Step};
use crate::restart::{ELASTICSEARCH, SERVICES_AT_ONCE};

/// What the platform's procedure runs before each restart of Elasticsearch.
const SCRIPT: &str = "ensure-asm-template.sh";

/// Ends the API server of a control-plane node, where kubelet runs what lies in a folder.
pub const STOP_API_SERVER: &str =
    "mkdir -p /etc/kubernetes/stopped && mv /etc/kubernetes/manifests/kube-apiserver.yaml /etc/kubernetes/stopped/";

/// Something that a command cannot do, or has not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Left {
    /// What to do.
    pub what: String,
    /// Users are not served as they should be before it is done.
    pub urgent: bool,
}

impl Run {
    /// What is left to people, the urgent things first; nothing before the run is complete.
    pub fn left(&self) -> Vec<Left> {
        if self.state != State::Completed || self.command == Command::Rejoin {
            return Vec::new();
        }
        let mut left = Vec::new();
        let mut add = |urgent: bool, what: String| left.push(Left { what, urgent });
        let is_not_planned = |step| self.plan.iter().any(|planned| planned.step == step && planned.is_skipped());
        let warned = |step| match self.outcome(step) {
            Some(Outcome::Warned(what)) => Some(what.as_str()),
            _ => None,
        };
        if is_not_planned(Step::DnsSwitch) {
            let domain = if self.without_platform { "your domain" } else { "the platform's domain" };
            add(true, format!("point {domain} at this cluster: users still reach the old one"));
        }
        for step in [Step::DnsVerify, Step::DnsInside] {
            warned(step).into_iter().for_each(|what| add(true, format!("see to the domain: {what}")));
        }
        if is_not_planned(Step::RestartServices) && !self.without_platform {
            let delete = format!("kubectl -n cpaas-system delete pod -l '{SERVICES_AT_ONCE}'");
            add(
                true,
                format!(
                    "restart what holds old state, where it runs (if Elasticsearch does, run {SCRIPT} first): {delete}"
                ),
            );
        }
        if self.accepted.stale_clients && self.without_platform {
            add(true, "restart the clients that watch this cluster from outside: they keep the old cluster's objects, without an error".into());
        } else if self.accepted.stale_clients {
            add(
                true,
                "restart what watches this platform from outside of this cluster: it goes on with the old cluster's objects, and no error \
                 tells it. In workload clusters: kubectl -n cpaas-system rollout restart deployments"
                    .into(),
            );
        }
        warned(Step::RestartServices).into_iter().for_each(|what| add(true, what.to_owned()));
        warned(Step::Activate).into_iter().for_each(|what| add(true, what.to_owned()));
        let restarted = self.note(Step::RestartServices).and_then(|note| Restarting::deserialize(note).ok());
        if restarted.is_some_and(|restarted| restarted.has_elasticsearch() && restarted.prepared.is_none()) {
            add(
                false,
                format!(
                    "run the platform's {SCRIPT}, which must not be skipped, then restart Elasticsearch once more: kubectl -n cpaas-system \
                     delete pod -l {ELASTICSEARCH} (next time: --before-elasticsearch-command)"
                ),
            );
        }
        if !self.without_platform {
            add(false, "clear the browser's cache, then open the platform's page".into());
        }
        if self.command == Command::Failover {
            add(false, "if the old primary is back within minutes, and users are still on it: `etcd-sync undo`".into());
        }
        let stop = match self.without_kubernetes {
            true => "keep all writers away from it".to_owned(),
            false => format!("stop its API servers before anybody uses it (on each node: {STOP_API_SERVER})"),
        };
        add(
            false,
            format!(
                "this cluster has no standby now. When the old primary is back, {stop}, and make it the standby: `etcd-sync rejoin`, here"
            ),
        );
        if !self.without_platform {
            add(
            false,
            "if the old primary never comes back: stop forwarding port 2379 on the virtual IPs. `rejoin` and the synchronizer need it".into(),
        );
        }
        left
    }

    /// Whether users are not served as they should be before people have done something.
    pub fn is_urgent(&self) -> bool {
        self.left().iter().any(|left| left.urgent)
    }

    /// The list for people; nothing where there is none.
    pub fn left_text(&self) -> String {
        Left::text(&self.left())
    }
}

impl Left {
    /// All of them for people.
    pub fn text(left: &[Left]) -> String {
        let mut text = if left.is_empty() { String::new() } else { "\nLEFT TO YOU\n".to_owned() };
        for (index, Left { what, urgent }) in left.iter().enumerate() {
            let now = if *urgent { "NOW: " } else { "" };
            text += &wrap(&format!("{now}{what}"), &format!("  {}  ", index + 1), "     ");
        }
        if left.iter().any(|left| left.urgent) {
            text += "Exit code 3: users wait for what is marked NOW.\n";
        }
        text
    }
}
