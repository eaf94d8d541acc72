//! Combines the decisions for all clusters.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::action::{Action, Change, Kind, shorten};
use super::input::{Input, Installed, Metadata, Subscription};
use super::install::Installer;
use super::intent::{Intent, Request};
use super::problem::Problem;
use super::progress::{self, Progress};
use super::{feeds, uninstall};
use crate::distribution::model::{Reference, SubscriptionStatus};
use crate::distribution::names::FINALIZER;

/// The number of clusters that a Subscription's status names for each problem.
const NAMED_CLUSTERS: usize = 3;

/// The next writes.
#[derive(Debug, Default)]
pub struct Plan {
    /// The pull Secrets that the input lacks. If there are any, add them and plan again.
    pub unread_secrets: BTreeSet<Reference>,
    /// The change of the Subscription's finalizer, which must succeed before any other write.
    pub finalizer: Option<Action>,
    /// The writes in each dedicated namespace, in order. A failure ends only its own list.
    pub clusters: BTreeMap<String, Vec<Action>>,
    /// The Subscription's status, which is written last.
    pub report: Report,
}

/// The progress and the problems of a Subscription.
#[derive(Debug, Default)]
pub struct Report {
    status: SubscriptionStatus,
    /// The dedicated namespaces that have each problem.
    problems: BTreeMap<String, Vec<String>>,
    /// The dedicated namespaces whose deployer has yet to confirm a removal.
    uninstalling: Vec<String>,
}

/// Plans one Subscription, which may be missing.
pub fn plan(input: &Input) -> Plan {
    let (mut plan, request, nothing) = (Plan::default(), Request::of(input), Installed::default());
    let mut namespaces: BTreeSet<&str> = input.installed.keys().map(String::as_str).collect();
    let items = match &request {
        Request::Deploy(selection) => {
            namespaces.extend(&selection.namespaces);
            let bindings = selection.namespaces.iter().map(|&name| format!("{name}/{}", input.clusters[name].name));
            plan.report.status.binding_clusters = bindings.collect();
            plan.report.status.desired_releases = selection.namespaces.len() as i64;
            feeds::resolve(input, selection.subscription, selection.feeds)
        }
        Request::Delete { .. } => Ok(Vec::new()),
        Request::Unusable(problem) => Err(problem.clone()),
    };
    if let Err(problem) = &items {
        plan.report.add(None, &problem.to_string());
    }
    let mut is_uninstalling = false;
    for namespace in namespaces {
        let installed = input.installed.get(namespace).unwrap_or(&nothing);
        let (actions, problem) = match request.intent(input, namespace, installed) {
            Intent::Keep(problem) => (Vec::new(), Some(problem)),
            Intent::Uninstall => {
                is_uninstalling = true;
                (
                    uninstall::all(installed),
                    (!input.clusters.contains_key(namespace)).then_some(Problem::MissingCluster),
                )
            }
            Intent::Install(selection) => {
                let installer = Installer::new(input, selection.subscription, namespace, installed);
                installer.actions(selection.feeds, items.as_deref())
            }
        };
        if let Some(Problem::MissingSecret(secret)) = &problem
            && !input.secrets.contains_key(secret)
        {
            plan.unread_secrets.insert(secret.clone());
        }
        plan.add_cluster(namespace, installed, actions, problem);
    }
    let is_finished = matches!(request, Request::Delete { .. }) && !is_uninstalling;
    plan.finalizer = input.subscription.as_ref().and_then(|stored| finalizer(&stored.metadata, is_finished));
    plan
}

impl Plan {
    fn add_cluster(
        &mut self,
        namespace: &str,
        installed: &Installed,
        mut actions: Vec<Action>,
        problem: Option<Problem>,
    ) {
        // Any write makes the deployers' statuses obsolete, and causes another plan.
        let progress = match problem {
            Some(problem) => Progress::Failed(shorten(&problem.to_string())),
            None if actions.is_empty() => progress::of(installed),
            None => Progress::Installing,
        };
        self.report.status.completed_releases += i64::from(progress == Progress::Deployed);
        let reason = match &progress {
            Progress::Failed(reason) => reason,
            _ => "",
        };
        if progress == Progress::Uninstalling {
            self.report.uninstalling.push(namespace.to_owned());
        }
        if !reason.is_empty() {
            self.report.add(Some(namespace), reason);
        }
        if actions.is_empty() {
            actions.extend(progress::helm_status(installed));
            if let Some(base) = installed.base.as_ref().filter(|base| base.status.reason != reason) {
                actions.push(Action::report(Kind::Base, &base.metadata, json!({}), &base.status.reason, reason));
            }
        }
        if !actions.is_empty() {
            self.clusters.insert(namespace.to_owned(), actions);
        }
    }
}

impl Report {
    /// The report of a Subscription whose input could not be read. No cluster counts as completed.
    pub fn unplanned(subscription: &Subscription, error: &str) -> Report {
        let status = SubscriptionStatus { completed_releases: 0, ..subscription.status.clone() };
        Report { status, problems: [(shorten(error), Vec::new())].into(), uninstalling: Vec::new() }
    }

    /// Records a problem of one cluster, or of the whole Subscription.
    pub fn add(&mut self, namespace: Option<&str>, problem: &str) {
        self.problems.entry(shorten(problem)).or_default().extend(namespace.map(str::to_owned));
    }

    /// Whether any problem was recorded.
    pub fn has_problems(&self) -> bool {
        !self.problems.is_empty()
    }

    /// The write of the Subscription's status, if it differs.
    pub fn action(&self, Subscription { metadata, status: old, .. }: &Subscription) -> Option<Action> {
        let describe = |text: &str, namespaces: &[String]| match namespaces.len() {
            0 => text.to_owned(),
            count => format!("{}: {text}", common_text::first(namespaces, count as u64, NAMED_CLUSTERS)),
        };
        let problems = self.problems.iter().map(|(problem, namespaces)| describe(problem, namespaces));
        let waiting = (!self.uninstalling.is_empty()).then(|| describe("uninstalling", &self.uninstalling));
        let reason = shorten(&problems.chain(waiting).collect::<Vec<_>>().join(". "));
        let new = SubscriptionStatus { reason, observed_generation: metadata.generation, ..self.status.clone() };
        let mut action = Action::report(Kind::Subscription, metadata, json!(new), &old.reason, &new.reason);
        action.events.retain(|_| self.has_problems());
        (new != *old).then_some(action)
    }
}

fn finalizer(subscription: &Metadata, is_finished: bool) -> Option<Action> {
    let mut finalizers = subscription.finalizers.clone();
    match (finalizers.iter().any(|name| name == FINALIZER), subscription.deletion_timestamp.is_some()) {
        (false, false) => finalizers.push(FINALIZER.to_owned()),
        (true, true) if is_finished => finalizers.retain(|name| name != FINALIZER),
        _ => return None,
    }
    Some(Action::new(Kind::Subscription, subscription, Change::Patch(json!({"metadata": {"finalizers": finalizers}}))))
}
