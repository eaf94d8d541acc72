//! Builds the command line of an action, for a host or a pod.

use common_text::quoted;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::site_names::SiteNames;

use super::action::{Action, Step, Switched};
use crate::promotion::LOSE_ITS_WRITES;

/// How a link is installed, and how its commands are run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Installation {
    /// One endpoint of each cluster, by its side in the configuration.
    pub endpoints: Sides<String>,
    pub names: SiteNames,
    pub link: String,
    /// The arguments that select the link, such as `--config FILE`.
    pub arguments: Vec<String>,
    /// The shell words that run a command in the chart's console pod.
    pub console: Option<String>,
    /// The programs run in pods, which belong to the cluster of `--standby-endpoints`.
    pub in_pod: bool,
    /// `--follow-roles` is set.
    pub follows_roles: bool,
}

impl Installation {
    /// The name of a cluster, or else its endpoint.
    pub fn label(&self, side: Side) -> &str {
        self.names.get(side).as_ref().unwrap_or(self.endpoints.get(side))
    }

    /// The program and the arguments of a step. `None` for a task without a command.
    pub fn arguments(&self, step: Step) -> Option<Vec<String>> {
        let is_service = matches!(step.action, Action::StartSynchronizer | Action::StartMonitor);
        let mut words = match step.action {
            _ if is_service && self.in_pod => return None,
            Action::StartMonitor => vec!["etcd-sync-monitor"],
            action => vec!["etcd-sync", action.subcommand()?],
        };
        let moment;
        match step.action {
            Action::FailoverTo(revision) => {
                moment = format!("revision:{revision}");
                words.extend(["--to", &moment]);
            }
            Action::Failover { despite_live_primary, during_resync, .. } => {
                if despite_live_primary {
                    words.extend(["--despite-live-primary", LOSE_ITS_WRITES]);
                }
                if during_resync {
                    words.extend(["--accept-unchecked", "--accept", "synchronizer"]);
                }
            }
            Action::Rejoin(Switched::OverReplacedCluster) => words.push("--accept-other-cluster"),
            Action::Rejoin(Switched::BackByHand) => words.push("--switched-back"),
            Action::Rejoin(Switched::ByReclaim) => words.extend(["--loser", self.endpoints.get(step.cluster)]),
            Action::Reclaim => words.push("--reclaim"),
            Action::Discard => words.extend(["--cluster", self.endpoints.get(step.cluster)]),
            Action::RestoreDeleted => words.push("restore"),
            Action::Abandon => words.push("--abandon"),
            Action::Unlink => words.push(&self.link),
            _ => {}
        }
        if step.is_reversed() && !self.in_pod && !self.follows_roles {
            words.push("--follow-roles");
        }
        Some(words.into_iter().map(str::to_owned).chain(self.arguments.iter().cloned()).collect())
    }

    /// The words of a step's shell command, quoted. A flag and its value count as one word.
    pub fn shell_words(&self, step: Step) -> Option<Vec<String>> {
        Some(self.quote(self.arguments(step)?))
    }

    /// The shell command that runs `etcd-sync` with these arguments for this pair.
    pub fn command(&self, arguments: &[&str]) -> String {
        let own = ["etcd-sync"].iter().chain(arguments).map(|&word| word.to_owned());
        self.quote(own.chain(self.arguments.iter().cloned()).collect()).join(" ")
    }

    fn quote(&self, arguments: Vec<String>) -> Vec<String> {
        let mut words: Vec<String> = self.console.iter().cloned().collect();
        let mut takes_value = false;
        for argument in arguments {
            let is_flag = argument.starts_with("--");
            let word = match argument.split_once('=').filter(|_| is_flag) {
                Some((flag, value)) => format!("{flag}={}", quoted(value)),
                None => quoted(&argument),
            };
            match words.last_mut().filter(|_| takes_value && !is_flag) {
                Some(flag) => *flag += &format!(" {word}"),
                None => words.push(word),
            }
            takes_value = is_flag && !argument.contains('=');
        }
        words
    }

    /// Whether a step must be run in the installation of the other cluster.
    pub(super) fn is_remote(&self, step: Step) -> bool {
        self.in_pod && step.is_reversed()
    }
}
