//! Runs both deployers for a changing set of children.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use etcd_sync_fleet_api::apps::{Description, HelmRelease};
use futures_util::future::join4;
use futures_util::stream;
use kube::{Api, Client};
use tokio::sync::{Semaphore, watch};

use crate::child::{Access, Child};
use crate::controller::{self, Reconciler};
use crate::error::{Error, Result};
use crate::helm::Helm;
use crate::observer::{Observed, observe};
use crate::parent::{Kind, Parent};
use crate::removal::lists;
use crate::slots::{KeyedSemaphore, Slots};
use crate::{generic, release};

/// The maximum number of Descriptions that are deployed at once. Each child uses at most one of these slots, and an
/// unreachable child uses none.
const MAX_DESCRIPTIONS: usize = 32;
/// The maximum number of concurrent observations, of Descriptions and HelmReleases together.
const MAX_OBSERVATIONS: usize = 32;

/// The source of credentials for children.
pub trait Children: Send + Sync + 'static {
    /// Returns the current address and credentials of the child with this dedicated namespace.
    fn access(&self, namespace: &str) -> impl Future<Output = Result<Access>> + Send;
}

/// The children to deploy to, by dedicated namespace. Removing one cancels the work for it.
pub type Targets = BTreeMap<String, Target>;

/// A child to deploy to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// The labels of events in its dedicated namespace.
    pub labels: BTreeMap<String, String>,
    /// Whether the child has an open tunnel. A change retries all failed deployments immediately.
    pub has_tunnel: bool,
}

/// The settings of both deployers.
pub struct Deployer<C> {
    /// The client of the parent.
    pub parent: Client,
    /// The only dedicated namespace to watch; `None` for all.
    pub namespace: Option<String>,
    /// The component name reported in Events.
    pub component: &'static str,
    /// The children to deploy to.
    pub targets: watch::Receiver<Targets>,
    /// Provides the credentials of the children.
    pub children: C,
    /// The `helm` program.
    pub helm: Helm,
}

impl<C: Children> Deployer<C> {
    /// Deploys until the future is dropped, which also kills its `helm` processes.
    pub async fn run(self) {
        let descriptions = Slots::new(MAX_DESCRIPTIONS);
        let running = Arc::new(RunningDeployer { settings: self, queues: KeyedSemaphore::new(1), descriptions });
        let observer = Arc::new(Observer { running: running.clone(), permits: Semaphore::new(MAX_OBSERVATIONS) });
        join4(
            running.control::<Description, _>(running.clone()),
            running.control::<HelmRelease, _>(running.clone()),
            running.control::<Description, _>(observer.clone()),
            running.control::<HelmRelease, _>(observer),
        )
        .await;
    }
}

struct RunningDeployer<C> {
    settings: Deployer<C>,
    /// One permit for each dedicated namespace and queue.
    queues: KeyedSemaphore,
    descriptions: Slots,
}

/// Reports the health of deployed objects. It has queues of its own, because Helm can run for an hour.
struct Observer<C> {
    running: Arc<RunningDeployer<C>>,
    permits: Semaphore,
}

impl<C: Children> RunningDeployer<C> {
    async fn control<K: Kind, R: Reconciler<K>>(&self, reconciler: Arc<R>) {
        let Deployer { parent, namespace, targets, .. } = &self.settings;
        let api = match namespace {
            Some(namespace) => Api::namespaced(parent.clone(), namespace),
            None => Api::all(parent.clone()),
        };
        let changes = stream::unfold(targets.clone(), |mut targets| async {
            targets.changed().await.ok().map(|()| ((), targets))
        });
        controller::run::<K, _>(api, changes, reconciler).await;
    }

    fn parent(&self, namespace: &str) -> Parent {
        let Deployer { parent, component, targets, .. } = &self.settings;
        let labels = targets.borrow().get(namespace).map(|target| target.labels.clone()).unwrap_or_default();
        Parent { client: parent.clone(), namespace: namespace.to_owned(), component, labels }
    }

    fn has_tunnel(&self, namespace: &str) -> Option<bool> {
        self.settings.targets.borrow().get(namespace).map(|target| target.has_tunnel)
    }

    /// Connects to the child and runs `work`, serialized per child and queue. Cancels it if the child is removed from
    /// the targets.
    async fn run_serialized<F: Future<Output = Result<()>>>(
        &self,
        namespace: &str,
        queue: &str,
        work: impl FnOnce(Parent, Result<Child>) -> F,
    ) -> Result<()> {
        let Deployer { targets, children, .. } = &self.settings;
        let queued_work = async {
            let _permit = self.queues.acquire(format!("{namespace}/{queue}")).await;
            let parent = self.parent(namespace);
            // Box the large futures, so that work that waits in the queue uses little memory.
            let child = Box::pin(async { connect(children.access(namespace).await?).await }).await;
            Box::pin(work(parent, child)).await
        };
        let target_removed = async { _ = targets.clone().wait_for(|targets| !targets.contains_key(namespace)).await };
        tokio::select! {
            biased;
            () = target_removed => Err(Error::Unavailable("this process no longer deploys to the child".into())),
            result = queued_work => result,
        }
    }
}

impl<C: Children> Reconciler<Description> for RunningDeployer<C> {
    fn state(&self, namespace: &str) -> Option<bool> {
        self.has_tunnel(namespace)
    }

    async fn reconcile(&self, namespace: &str, name: &str) -> Result<()> {
        let work = |parent, child| async move {
            let mut slot = self.descriptions.acquire(name.to_owned(), format!("{namespace}/{name}")).await?;
            slot.interruptible(Box::pin(generic::reconcile(&parent, child, name))).await
        };
        self.run_serialized(namespace, "descriptions", work).await
    }
}

impl<C: Children> Reconciler<HelmRelease> for RunningDeployer<C> {
    fn state(&self, namespace: &str) -> Option<bool> {
        self.has_tunnel(namespace)
    }

    async fn reconcile(&self, namespace: &str, name: &str) -> Result<()> {
        let work = |parent, child| async move { release::reconcile(&parent, child, &self.settings.helm, name).await };
        self.run_serialized(namespace, "releases", work).await
    }
}

impl<C: Children, K: Observed> Reconciler<K> for Observer<C> {
    const RESYNC: Duration = Duration::from_secs(30);
    const REFRESHES: bool = true;

    fn state(&self, namespace: &str) -> Option<bool> {
        self.running.has_tunnel(namespace)
    }

    async fn reconcile(&self, namespace: &str, name: &str) -> Result<()> {
        let Some(object) = self.running.parent(namespace).get::<K>(name).await?.filter(K::has_objects) else {
            return Ok(());
        };
        if object.reported().map(|(generation, _)| generation) != object.meta().generation {
            return Err(Error::Postponed);
        }
        let work = |parent, child| async move {
            let _permit = self.permits.acquire().await;
            observe(&parent, child, &object).await
        };
        self.running.run_serialized(namespace, &format!("{} observations", K::kind(&())), work).await
    }
}

/// Connects to a child. On a standby, it also discovers the custom groups in the rules, because a CRD can have any plural.
async fn connect(access: Access) -> Result<Child> {
    let mut child = Child::connect(access).await?;
    let Some(mut standby) = child.standby.take() else { return Ok(child) };
    let groups = standby.custom_groups();
    if !groups.is_empty() {
        let kinds = lists::kinds_of(&child, |group| groups.iter().any(|named| named == group)).await?;
        let kinds = kinds.ok_or_else(|| Error::Unavailable("cannot discover the kinds in the child's gate".into()))?;
        standby.plurals.extend(kinds.into_iter().map(|it| ((it.id.group().to_owned(), it.id.kind), it.plural)));
    }
    child.standby = Some(standby);
    Ok(child)
}
