//! Reconciles all sources of a policy. Results are kept, so that a pass renders only for objects that have changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::json;

use crate::api::Key;
use crate::lifecycle::{self, Outcome, Policy, SOURCE_CLUSTER};
use crate::object::Object;
use crate::output;
use crate::plan::{DesiredLifecycle, plan};
use crate::status::Problem;

/// The PediaCluster name rendered for a source; `None` if the source is not selected.
type Name = Result<Option<String>, Problem>;

/// Reconciles an import policy, and caches results between passes.
#[derive(Default)]
pub struct Reconciler {
    /// The version and name of each source.
    names: BTreeMap<Key, (String, Name)>,
    /// The version and source of each of the policy's lifecycles.
    lifecycles: BTreeMap<String, (String, Key)>,
    outcomes: BTreeMap<String, (DesiredLifecycle, Outcome)>,
}

impl Reconciler {
    /// Runs one pass, and returns the problems that belong in the policy's condition.
    ///
    /// A pass over many sources takes long, so it stops as soon as the policy is edited or deleted.
    pub async fn run(&mut self, policy: &Policy<'_>) -> Result<Vec<Problem>, Problem> {
        let existing = self.existing(policy).await?;
        let mut selected = self.select(policy).await?;
        for (name, source) in existing.iter().filter(|(_, source)| !self.names.contains_key(source)) {
            if was_in_other_cluster(policy, name).await? {
                let message = format!(
                    "this source is absent, perhaps since a failover. Create it here, or delete the \
                     PediaClusterLifecycle {name}"
                );
                selected.insert(source.clone(), Err(Problem::new("SourceNotFound", message)));
            }
        }
        let mut plan = plan(&selected, &existing);
        for name in &plan.obsolete {
            policy.policies.current(policy.object)?;
            let found = policy.resources.lifecycles.get(&Key::named(name));
            if let Some(found) = found.filter(|found| found.is_owned_by(policy.object) && !found.is_terminating) {
                plan.problems.extend(lifecycle::delete(policy.resources, &found).await.err());
            }
        }
        let mut previous = std::mem::take(&mut self.outcomes);
        for (name, wanted) in plan.wanted {
            policy.policies.current(policy.object)?;
            let outcome = match previous.remove(&name) {
                Some((before, outcome)) if before == wanted && outcome.inputs.are_current() => outcome,
                _ => lifecycle::reconcile(policy, &name, &wanted).await,
            };
            if let Some(problem) = outcome.problem.clone() {
                plan.problems.push(Problem { message: format!("{}: {}", wanted.source, problem.message), ..problem });
            }
            self.outcomes.insert(name, (wanted, outcome));
        }
        Ok(plan.problems)
    }

    /// Whether a lifecycle has a transient problem.
    pub fn needs_retry(&self) -> bool {
        self.outcomes.values().any(|(_, outcome)| outcome.needs_retry)
    }

    /// Makes the next pass repeat the steps with a transient problem.
    pub fn retry(&mut self) {
        self.names.retain(|_, (_, name)| !name.as_ref().is_err_and(|problem| problem.is_transient));
        self.outcomes.retain(|_, (_, outcome)| !outcome.needs_retry);
    }

    async fn select(&mut self, policy: &Policy<'_>) -> Result<BTreeMap<Key, Result<String, Problem>>, Problem> {
        let mut previous = std::mem::take(&mut self.names);
        let mut selected = BTreeMap::new();
        for source in policy.resources.sources.store.state() {
            policy.policies.current(policy.object)?;
            let key = source.key();
            let (version, name) = match previous.remove(&key) {
                Some(known) if known.0 == source.version() => known,
                _ => (source.version().to_owned(), render_name(policy, &source).await),
            };
            selected.extend(name.clone().transpose().map(|name| (key.clone(), name)));
            self.names.insert(key, (version, name));
        }
        Ok(selected)
    }

    async fn existing(&mut self, policy: &Policy<'_>) -> Result<BTreeMap<String, Key>, Problem> {
        let watch = &policy.resources.lifecycles;
        let mut current = BTreeMap::new();
        for lifecycle in watch.store.state() {
            let name = lifecycle.key().name;
            let source = match self.lifecycles.get(&name) {
                _ if !lifecycle.is_owned_by(policy.object) => continue,
                Some((version, source)) if version == lifecycle.version() => source.clone(),
                _ => Key::deserialize(&watch.client.load(&lifecycle).await?["spec"]["source"]).unwrap_or_default(),
            };
            current.insert(name, (lifecycle.version().to_owned(), source));
        }
        self.lifecycles = current;
        Ok(self.lifecycles.iter().map(|(name, (_, source))| (name.clone(), source.clone())).collect())
    }
}

/// Whether a lifecycle's source was last seen in another or an unknown cluster. Its absence then may not be a deletion, because
/// lifecycles are replicated and some sources are not.
async fn was_in_other_cluster(policy: &Policy<'_>, name: &str) -> Result<bool, Problem> {
    let watch = &policy.resources.lifecycles;
    let Some(lifecycle) = watch.get(&Key::named(name)) else { return Ok(false) };
    let content = watch.client.load(&lifecycle).await?;
    Ok(content["metadata"]["annotations"][SOURCE_CLUSTER]
        .as_str()
        .is_none_or(|uid| uid != policy.resources.cluster_uid))
}

async fn render_name(policy: &Policy<'_>, source: &Object) -> Name {
    let content = policy.resources.sources.client.load(source).await?;
    let data = Arc::new(json!({"source": content}));
    if let Some(selector) = &policy.templates.selector
        && !selector.is_true(&data).await?
    {
        return Ok(None);
    }
    policy.templates.name.render(&data, output::name).await.map(Some)
}
