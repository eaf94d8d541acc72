//! Keeps the list of the primary's pods with volumes up to date, so that a switch reads no Pods while the writers are stopped.

use std::cell::OnceCell;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use common_etcd::{Error, Etcd, Watch, WatchError, WatchMessage};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{Event, Revision};
use etcd_sync_core::link::pods::PodCensus;
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PODS;
use etcd_sync_model::journal::VolumePods;
use etcd_sync_pair::pair::Pair;
use tokio::sync::watch::{Receiver, Sender, channel};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tracing::debug;

use super::plan::{Claims, PodsByKey};
use super::reader::VolumeReader;

/// The time limit for the watch to reach a revision. A healthy one reports progress every second.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// The primary's pods that use synchronized or inline volumes. Dropping it ends its watch.
pub struct PodFollower {
    known: Receiver<KnownPods>,
    /// It runs in the background, because a prompt blocks the command's own thread.
    task: JoinSet<()>,
}

struct KnownPods {
    pods: PodsByKey,
    /// All changes up to this revision are applied.
    revision: Revision,
}

struct Task {
    primary: Etcd,
    scope: Arc<Scope>,
    encryption: Encryption,
    /// The claim of a deleted volume stays, because its pods may still have the volume mounted.
    claims: Claims,
    known: Sender<KnownPods>,
}

impl PodFollower {
    /// Reads the volumes and their pods, and follows their changes if the primary allows a watch. The same reading
    /// fills `census`.
    pub async fn start(
        pair: &Pair,
        scope: &Arc<Scope>,
        encryption: &Encryption,
        census: Option<&OnceCell<PodCensus>>,
    ) -> Result<PodFollower, Error> {
        let primary = pair.primary.clone();
        let revision = primary.identity().await?.revision;
        let ranges = [VOLUMES, PODS].map(|directory| scope.ranges_below(directory)).concat();
        let watch = primary.watch_ranges(&ranges, revision + 1).await;
        let reader = VolumeReader { scope, encryption };
        let claims = reader.primary_claims(pair).await?.with_inline_volumes(scope);
        let pods = if let Some(census) = census {
            let (pods, taken) = reader.pods_and_census(&primary, &claims, revision).await?;
            census.get_or_init(|| taken);
            pods
        } else {
            reader.pods_near(&primary, &claims, &claims).await?
        };
        let (sender, known) = channel(KnownPods { pods, revision });
        let task = Task { primary, scope: Arc::clone(scope), encryption: encryption.clone(), claims, known: sender };
        let follow = async move {
            let Err(error) = async { task.follow(watch?).await }.await;
            debug!(%error, "the primary's pods cannot be followed, so they will be read again");
        };
        Ok(PodFollower { known, task: JoinSet::from_iter([Box::pin(follow)]) })
    }

    pub fn has_failed(&mut self) -> bool {
        self.task.try_join_next();
        self.task.is_empty()
    }

    /// The pods as they were last seen.
    pub fn pods(&self) -> VolumePods {
        self.known.borrow().pods.list()
    }

    /// Waits until the changes up to `revision` are applied. Returns `false` if the watch has failed or hangs.
    pub async fn reaches(&mut self, revision: Revision) -> bool {
        let reached = self.known.wait_for(|known| known.revision >= revision);
        matches!(timeout(CATCH_UP_TIMEOUT, reached).await, Ok(Ok(_)))
    }
}

impl Task {
    async fn follow(mut self, mut watch: Watch) -> Result<!, WatchError> {
        loop {
            let reached = match watch.next().await? {
                WatchMessage::Progress { revision } => revision,
                WatchMessage::Events { events, complete, .. } => {
                    for event in &events {
                        self.apply(event).await?;
                    }
                    events.last().map_or(0, |last| last.revision() - Revision::from(!complete))
                }
            };
            self.known.send_modify(|known| known.revision = known.revision.max(reached));
        }
    }

    async fn apply(&mut self, event: &Event) -> Result<(), Error> {
        let Task { primary, scope, encryption, claims, known } = self;
        let Event::Put(stored) = event else {
            known.send_modify(|known| drop(known.pods.0.remove(event.key())));
            return Ok(());
        };
        let key = &stored.key;
        let is_in =
            |directory: &str| scope.split(key).is_some_and(|(_, relative)| relative.starts_with(directory.as_bytes()));
        if is_in(VOLUMES) {
            encryption.unwrap_keys(from_ref(stored)).await;
            let reader = VolumeReader { scope, encryption };
            let mut bound = Claims::default();
            reader.add_if_synchronized(&mut bound, stored);
            if claims.merge(&bound) {
                let found = reader.pods_near(primary, claims, &bound).await?;
                known.send_modify(|known| known.pods.0.extend(found.0));
            }
        } else if is_in(PODS) {
            encryption.unwrap_keys(from_ref(stored)).await;
            known.send_modify(|known| _ = known.pods.set(&encryption.keyring, claims, stored));
        }
        Ok(())
    }
}
