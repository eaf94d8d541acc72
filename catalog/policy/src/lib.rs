//! Creates PediaClusters from the objects of other platforms, as ClusterImportPolicies describe.
//!
//! Each policy has its own task, so a slow or broken policy does not delay the others. There are no finalizers, because they
//! would block deletions on a standby: the garbage collector removes the objects of a deleted policy.
//!
//! | Module | Job |
//! |---|---|
//! | `task` | Validates one policy, schedules its passes and writes its status |
//! | `reconciler`, `plan` | Select the sources, and decide which lifecycles exist |
//! | `lifecycle` | Writes one lifecycle and its PediaCluster |
//! | `templates`, `output` | Render the templates and validate their output |
//! | `watches`, `resources` | Share one watch for each resource |

mod api;
mod client;
mod inputs;
mod lifecycle;
mod object;
mod output;
mod plan;
mod reconciler;
mod resources;
mod status;
mod task;
mod templates;
mod watches;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

pub use api::{PolicySpec, pedia_clusters};
use tokio::task::JoinSet;

use crate::object::Object;
use crate::watches::Watches;

/// Runs the policy controllers in the local cluster. Dropping the future cancels all their tasks.
pub async fn run(local: kube::Client) -> Infallible {
    let watches = Arc::new(Watches::new(local));
    let policies = watches.watch(api::policies());
    // Dropping a `JoinSet` cancels its task.
    let mut tasks = BTreeMap::<_, (Arc<Object>, JoinSet<()>)>::new();
    let mut state = policies.state.clone();
    while state.changed().await.is_ok() {
        tasks
            .retain(|key, (old, _)| policies.get(key).is_some_and(|new| new.has_same_spec(old) && !new.is_terminating));
        for policy in policies.list().into_iter().filter(|policy| !policy.is_terminating) {
            tasks.entry(policy.key()).or_insert_with(|| {
                let task = task::run(watches.clone(), policies.clone(), policy.clone());
                (policy, JoinSet::from_iter([task]))
            });
        }
    }
    std::future::pending().await
}
