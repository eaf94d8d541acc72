//! The controller of ClusterImportPolicies.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures_util::StreamExt;
use kube::Api;
use kube::runtime::controller::{Action, Error};
use kube::runtime::{Controller, watcher};

use crate::api::{self, Key};
use crate::client::Client;
use crate::generation::Generation;
use crate::object::Object;
use crate::watches::{self, Cache, FailureLog, Watches};

/// Runs the policy controllers in the local cluster. Dropping the future cancels all their tasks.
pub async fn run(local: kube::Client) -> ! {
    let resource = api::policies();
    let watches = Watches::new(local.clone());
    let controller =
        Controller::new_with(Api::all_with(local.clone(), &resource), watcher::Config::default(), resource.clone())
            .trigger_backoff(watches::backoff())
            .reconcile_all_on(watches.changes());
    let mut log = FailureLog::new(&resource);
    let policies = Cache { client: Client { local, resource }, store: controller.store() };
    let context = Arc::new(Context { watches, policies, generations: Mutex::default() });
    let mut results = pin!(controller.run(reconcile, |_, never, _| match *never {}, context.clone()));
    while let Some(result) = results.next().await {
        match result {
            Err(Error::QueueError(error)) => drop(log.record(&error)),
            // Ends the watches of a deleted policy.
            Err(Error::ObjectNotFound(deleted)) => drop(context.generations().remove(&Key::named(&deleted.name))),
            _ => {}
        }
    }
    std::future::pending().await
}

struct Context {
    watches: Watches,
    policies: Cache,
    /// The state of each policy between its reconciliations.
    generations: Mutex<BTreeMap<Key, Generation>>,
}

impl Context {
    fn generations(&self) -> MutexGuard<'_, BTreeMap<Key, Generation>> {
        self.generations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn reconcile(policy: Arc<Object>, context: Arc<Context>) -> Result<Action, !> {
    let key = policy.key();
    // Keep the previous generation alive until this function returns, so that the new one can reuse its watches.
    let mut previous = context.generations().remove(&key);
    if policy.is_terminating {
        return Ok(Action::await_change());
    }
    let unchanged_generation = previous.take_if(|previous| previous.object.has_same_spec(&policy));
    let mut generation = unchanged_generation.unwrap_or_else(|| Generation::new(policy));
    let pause = generation.reconcile(&context.watches, &context.policies).await;
    context.generations().insert(key, generation);
    Ok(Action::requeue(pause))
}
