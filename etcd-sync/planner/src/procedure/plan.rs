//! What a run is going to do, step by step, in words that leave nothing to decide.

use super::{Command, Planned, Step};
use crate::redact::redacted_command;

/// What the operator asked for. A run that goes on must be asked for the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intent {
    /// The command.
    pub command: Command,
    /// The endpoints of the primary's etcd.
    pub primary: String,
    /// The endpoints of the standby's etcd.
    pub standby: String,
    /// Mark the primary as demoted.
    pub mark_primary_demoted: bool,
    /// How the primary's writers are stopped.
    pub writers: WritersHow,
    /// The domain; else why it is not switched.
    pub dns: Result<Domain, String>,
    /// Where the domain is looked up inside the cluster, if a pod is known; else why no API server is asked.
    pub inside: Result<Option<String>, String>,
    /// What is restarted before the rest; empty: no API server is known.
    pub restart_first: Vec<String>,
    /// What is restarted in the end.
    pub restart: Vec<String>,
    /// The operator's command that comes before a restart of Elasticsearch.
    pub before_elasticsearch: Option<String>,
}

/// The domain and what it is going to point at.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Domain {
    /// Its name.
    pub name: String,
    /// The new addresses.
    pub addresses: Vec<String>,
    /// How it is changed.
    pub how: DnsHow,
}

/// How the domain is changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DnsHow {
    /// A signed update to this server.
    Update {
        /// The server.
        server: String,
    },
    /// This command does it.
    Command(String),
    /// The operator does it.
    Manual,
}

/// How the primary's writers are stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WritersHow {
    /// The operator does it.
    Manual,
    /// This command does it.
    Command(String),
}

/// Stored phrases, and the phrases that are shown in their place.
///
/// A resumed run compares its stored plan with the new one word by word. If the stored wording changed, a run of an
/// earlier release would be refused, or would repeat finished steps. So only the displayed wording may change.
const SHOWN_AS: [(&str, &str); 15] = [
    ("show how to stop the primary's API servers", "ask you to stop the primary's writers"),
    ("check everything that must hold", "run the preflight checks"),
    ("=false is given", "=false is set"),
    ("put in place what waits: volumes, unbound claims", "activate waiting objects (volumes, unbound claims)"),
    ("see whether the old primary's etcd can be reached", "check whether the old primary's etcd is reachable"),
    ("nobody writes to its etcd any more", "writes stop"),
    ("nobody writes to the primary's etcd any more", "writes stop"),
    ("wait until the standby has the primary's last revision", "wait until the standby has caught up"),
    ("compare all keys and values, exactly", "compare all keys and values"),
    ("every name server answers", "every name server returns"),
    (", where it is installed", ", if installed"),
    ("no API server of the standby is known (--standby-api-server)", "--standby-api-server is not set"),
    ("no --domain is given", "--domain is not set"),
    ("no --lookup-pod is given", "--lookup-pod is not set"),
    ("nothing is to be restarted", "nothing to restart"),
];

/// The displayed form of a planned step's stored description.
pub(super) fn shown(stored: &str) -> String {
    SHOWN_AS.iter().fold(stored.to_owned(), |text, (stored, shown)| text.replace(stored, shown))
}

/// The plan of a switchover or a failover. Its wording is stored and compared, so it must not change.
pub fn plan(intent: &Intent) -> Vec<Planned> {
    let steps = intent.command.steps().iter();
    steps.filter_map(|&step| Some(Planned { step, what: what(intent, step)? })).collect()
}

/// What a step does; `None`: it is no step of a switch.
fn what(intent: &Intent, step: Step) -> Option<String> {
    Some(match step {
        Step::Preflight => "check everything that must hold".into(),
        Step::RestartFirst if intent.restart_first.is_empty() => no_cluster(intent),
        Step::RestartFirst => {
            format!(
                "restart {}, where it is installed{}",
                intent.restart_first.join("; "),
                before_elasticsearch(intent)
            )
        }
        Step::MarkPrimaryDemoted | Step::StopWriters | Step::Drain | Step::Compare => hand_over(intent, step)?,
        Step::Promote => format!("make the standby ({}) primary", intent.standby),
        Step::Activate => "put in place what waits: volumes, unbound claims".into(),
        Step::ClientPort => "see whether the old primary's etcd can be reached".into(),
        Step::DnsSwitch | Step::DnsVerify | Step::DnsInside => dns(intent, step)?,
        Step::RestartServices if intent.restart.is_empty() => no_cluster(intent),
        Step::RestartServices => format!("restart {}{}", intent.restart.join("; "), before_elasticsearch(intent)),
        _ => return None,
    })
}

/// What the living primary does.
fn hand_over(intent: &Intent, step: Step) -> Option<String> {
    Some(match step {
        Step::MarkPrimaryDemoted if !intent.mark_primary_demoted => {
            format!("{}--mark-primary-demoted=false is given", Planned::SKIPPED)
        }
        Step::MarkPrimaryDemoted => {
            format!("mark the primary ({}) as demoted", intent.primary)
        }
        Step::StopWriters => match &intent.writers {
            WritersHow::Manual => {
                "show how to stop the primary's API servers, and wait until nobody writes to its etcd any more".into()
            }
            WritersHow::Command(command) => {
                format!(
                    "run {}, and wait until nobody writes to the primary's etcd any more",
                    redacted_command(command)
                )
            }
        },
        Step::Drain => "wait until the standby has the primary's last revision".into(),
        Step::Compare => "compare all keys and values, exactly".into(),
        _ => return None,
    })
}

fn dns(intent: &Intent, step: Step) -> Option<String> {
    let Domain { name, addresses, how } = match &intent.dns {
        Ok(domain) => domain,
        Err(why) => return Some(format!("{}{why}", Planned::SKIPPED)),
    };
    let to = addresses.join(", ");
    Some(match (step, how) {
        (Step::DnsSwitch, DnsHow::Update { server }) => format!("point {name} at {to}, through {server}"),
        (Step::DnsSwitch, DnsHow::Command(command)) => {
            format!("point {name} at {to}: run {}", redacted_command(command))
        }
        (Step::DnsSwitch, DnsHow::Manual) => format!("show the change that points {name} at {to}, and wait for it"),
        (Step::DnsVerify, _) => format!("wait until every name server answers {to}"),
        (Step::DnsInside, _) => match &intent.inside {
            Err(_) => no_cluster(intent),
            Ok(None) => format!("{}no --lookup-pod is given", Planned::SKIPPED),
            Ok(Some(pod)) => format!("look {name} up in {pod}, restarting CoreDNS while the answer is old"),
        },
        _ => return None,
    })
}

fn before_elasticsearch(intent: &Intent) -> String {
    let command = intent.before_elasticsearch.as_deref().map(redacted_command);
    command.map_or_else(String::new, |command| format!("; before Elasticsearch run {command}"))
}

fn no_cluster(intent: &Intent) -> String {
    let why = intent.inside.as_ref().err().map_or("nothing is to be restarted", String::as_str);
    format!("{}{why}", Planned::SKIPPED)
}
