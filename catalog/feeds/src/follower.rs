//! The life of one feed: it loads its state, connects, runs a session, and starts over after every interruption.

use std::pin::pin;
use std::time::Duration;

use common_etcd::WatchError;
use common_runtime::Shutdown;
use common_runtime::clock::now_ms;
use common_runtime::retry::Backoff;
use etcd_sync_catalog_core::feed::{Source, TimelineStart};
use etcd_sync_catalog_core::fill::{EvidenceTracker, HistoryMatch};
use etcd_sync_catalog_core::row::Position;
use etcd_sync_catalog_store::{Error as StoreError, Space, Store};
use tokio::time::{Instant, sleep};
use tracing::{error, info, warn};

use crate::connect::{Connection, connect};
use crate::decryption::Decryption;
use crate::error::Interruption;
use crate::lag;
use crate::mirror::Mirror;
use crate::roles::Roles;
use crate::rows::RowBuilder;
use crate::session::{self, Plan, TICK};
use crate::site::{ClusterFeedConfig, SILENCE_MAX};
use crate::writer::{Writer, now};

const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(3);

/// The timeline reason recorded after a restore announced by `etcd-sync revisions --prepare`.
const BAND_REASON: &str = "band";

/// The feed of one cluster of the pair.
pub(crate) struct Follower {
    site: ClusterFeedConfig,
    store: Store,
    rows: RowBuilder,
    mirror: Mirror,
    roles: Roles,
    /// The reason why the last session suspected an etcd restore.
    divergence: Option<String>,
    backoff: Backoff,
    /// The last interruption that was logged.
    last_logged_error: Option<String>,
}

impl Follower {
    pub fn new(site: ClusterFeedConfig, store: Store, decryption: Decryption, roles: Roles) -> Follower {
        let rows = RowBuilder::new(decryption);
        let backoff = Backoff::exponential(RETRY_FIRST, RETRY_MAX);
        Follower {
            site,
            store,
            rows,
            mirror: Mirror::default(),
            roles,
            divergence: None,
            backoff,
            last_logged_error: None,
        }
    }

    /// Runs until the shutdown. Changes that are not committed by then are read again after a restart.
    pub async fn run(mut self, mut shutdown: Shutdown) {
        let mut writer = None;
        tokio::select! {
            never = self.follow_forever(&mut writer) => match never {},
            () = shutdown.requested() => {}
        }
        if let Some(writer) = &mut writer
            && let Err(error) = writer.wait_for_commit().await
        {
            self.log(&error.into());
        }
    }

    async fn follow_forever(&mut self, writer: &mut Option<Writer>) -> ! {
        loop {
            let interruption = match self.load().await {
                Ok(loaded) => {
                    let Err(error) = self.follow(writer.insert(loaded)).await;
                    error.into()
                }
                Err(interruption) => interruption,
            };
            self.log(&interruption);
            // The database has the last committed position, and the feed continues from there.
            if let Some(mut writer) = writer.take() {
                let _ = writer.wait_for_commit().await;
            }
            sleep(self.backoff.next_pause()).await;
        }
    }

    /// Reads the stored state, and applies the changes of settings that need no contact with the cluster.
    async fn load(&mut self) -> Result<Writer, Interruption> {
        let site = &self.site;
        let feeds = self.store.feeds().await?;
        self.roles.restore(&feeds);
        let stored = feeds.into_iter().find(|feed| feed.cluster == site.name);
        if stored.as_ref().is_some_and(|feed| feed.source == Source::Kubernetes) {
            return Err(Interruption::NameTaken(site.name.clone()));
        }
        let mut writer = Writer::new(self.store.clone(), site, stored);
        writer.set_alias(site, &self.roles);
        writer.resume.update_settings(site);
        // Only add to the list here: a resource that is no longer excluded still has no rows until the next fill.
        writer.feed.excluded_resources.extend(site.excluded_resources());
        writer.feed.excluded_resources.sort();
        writer.feed.excluded_resources.dedup();
        // Retry the values that could not be decrypted, because the encryption keys may have changed while the catalog
        // was not running.
        writer.resume.rewrite |= writer.resume.undecrypted && self.rows.decryption.is_configured();
        writer.commit().await?;
        writer.purge(site).await?;
        if !writer.resume.purge.is_empty() {
            warn!(cluster = site.name, "values that are no longer redacted stay empty until the cluster is read again");
        }
        self.mirror = Mirror::default();
        let kinds = self.store.kinds().await?;
        self.rows.reset_kinds(kinds.iter().filter(|(cluster, _)| *cluster == site.name).map(|(_, kind)| kind));
        Ok(writer)
    }

    /// Runs sessions until the database fails.
    async fn follow(&mut self, writer: &mut Writer) -> Result<!, StoreError> {
        loop {
            let started = Instant::now();
            let Err(interruption) = self.run_session(writer).await;
            if let Interruption::Store(error) = interruption {
                return Err(error);
            }
            if started.elapsed() > 2 * RETRY_MAX {
                self.backoff.reset();
            }
            self.log(&interruption);
            writer.set_problem(Some(interruption.to_string()));
            // Commit pending changes, because they may be the last ones received before the cluster failed.
            writer.commit().await?;
            match interruption {
                Interruption::Diverged(proof) => self.divergence = Some(proof.to_string()),
                Interruption::Etcd(error) | Interruption::Watch(WatchError::Client(error)) if error.is_transient() => {
                    self.mirror.fill_if_needed(&self.site, writer, &mut self.rows).await?;
                }
                _ => {}
            }
            while_disconnected(&self.site, writer, &self.roles, sleep(self.backoff.next_pause())).await?;
        }
    }

    async fn run_session(&mut self, writer: &mut Writer) -> Result<!, Interruption> {
        if self.store.space() == Space::Full {
            return Err(Interruption::NoSpace);
        }
        let feed = writer.feed.clone();
        let resume = writer.resume.clone();
        let connecting = connect(&self.site, &self.store, &feed, &resume, &mut self.rows);
        let connection = while_disconnected(&self.site, writer, &self.roles, connecting).await??;
        let plan = self.plan(writer, connection);
        if plan.fill {
            info!(cluster = self.site.name, revision = writer.feed.position.revision, "reading all objects");
            writer.begin_fill(&self.site, writer.resume.rewrite).await?;
        } else {
            info!(cluster = self.site.name, revision = writer.feed.position.revision, "following the changes");
        }
        self.last_logged_error = None;
        metrics::counter!("etcd_sync_catalog_unknown_fields_total", "cluster" => self.site.name.clone()).increment(0);
        session::run(&self.site, &plan, writer, &mut self.rows, &self.roles).await
    }

    /// Decides whether to resume the watch, read all objects, or start a new timeline, and updates the feed's state
    /// accordingly.
    fn plan(&mut self, writer: &mut Writer, connection: Connection) -> Plan {
        let Connection { etcd, identity, head, history, has_gap, observed_keys, raft, link, band } = connection;
        let Writer { feed, resume, tracker, .. } = writer;
        let cluster = &self.site.name;
        let mut fill = true;
        let mut watch_after = head;
        let timeline_reason = match (self.divergence.take().map(HistoryMatch::Different).or(history), &resume.evidence)
        {
            (Some(HistoryMatch::Same | HistoryMatch::SameUpTo(_)), Some(evidence)) if has_gap => {
                info!(cluster, "etcd has compacted changes that the catalog missed");
                *tracker = EvidenceTracker::after_gap(evidence, &observed_keys, now_ms());
                None
            }
            (Some(HistoryMatch::Same), Some(evidence)) if feed.fill.is_none() && !resume.rewrite => {
                fill = false;
                watch_after = evidence.watch_after();
                None
            }
            (Some(HistoryMatch::Same | HistoryMatch::SameUpTo(_)), _) => {
                watch_after = feed.position.revision;
                None
            }
            (Some(HistoryMatch::AnnouncedRevisionBump), _) => {
                info!(cluster, "the cluster's revisions were raised as announced; starting a new timeline");
                Some(BAND_REASON.to_owned())
            }
            (Some(HistoryMatch::Different(reason)), _) => {
                warn!(cluster, "the cluster may have been restored, so a new timeline starts: {reason}");
                Some(reason)
            }
            (None, _) if feed.source == Source::Mirror => {
                // Delete the history after the fill. It would otherwise hold the standby's copies, which never existed
                // in this cluster.
                resume.purge.insert("*".to_owned());
                Some("the cluster's own objects replaced the standby's copies".to_owned())
            }
            (None, _) if feed.position != Position::default() => Some("the feed's state was unreadable".to_owned()),
            (None, _) => None,
        };
        if let Some(reason) = timeline_reason {
            feed.timeline_reason = reason;
            *tracker = EvidenceTracker::default();
            feed.position.timeline += 1;
            feed.timeline_start = Some(TimelineStart { revision: head, time_ms: now() });
        }
        if fill {
            feed.position.revision = watch_after;
        }
        tracker.raft = tracker.raft.or(raft);
        feed.source = Source::Etcd;
        feed.local = self.site.is_local();
        feed.last_contact_ms = now();
        feed.etcd_cluster_id = identity.cluster_id.clone();
        feed.link = Some(link);
        resume.identity = Some(identity);
        resume.band = band;
        Plan { etcd, head, watch_after, fill }
    }

    fn log(&mut self, interruption: &Interruption) {
        let cluster = &self.site.name;
        let text = interruption.to_string();
        if self.last_logged_error.as_ref() == Some(&text) {
            return;
        }
        match interruption {
            Interruption::NewKeys => info!(cluster, "{text}"),
            Interruption::Etcd(_) | Interruption::Watch(_) | Interruption::Diverged(_) => {
                warn!(cluster, "the feed is interrupted, and tries again: {text}");
            }
            _ => error!(cluster, "the feed has stopped, and continues when this is corrected: {text}"),
        }
        self.last_logged_error = Some(text);
    }
}

/// Awaits `work`, and keeps the feed's alias, problem and metrics current meanwhile.
async fn while_disconnected<T>(
    site: &ClusterFeedConfig,
    writer: &mut Writer,
    roles: &Roles,
    work: impl Future<Output = T>,
) -> Result<T, StoreError> {
    let mut work = pin!(work);
    let mut role_changes = roles.subscribe();
    let started = Instant::now();
    loop {
        let before = (writer.feed.alias, writer.feed.problem.is_some());
        writer.set_alias(site, roles);
        if writer.feed.problem.is_none() && started.elapsed() > SILENCE_MAX {
            writer.set_problem(Some("the catalog is connecting to the cluster's etcd".to_owned()));
        }
        if before != (writer.feed.alias, writer.feed.problem.is_some()) || writer.due() <= Instant::now() {
            writer.commit().await?;
        }
        let last_contact_ms = writer.feed.last_contact_ms;
        if last_contact_ms > 0 {
            lag::publish(&site.name, None, Duration::from_millis((now() - last_contact_ms).max(0).cast_unsigned()));
        }
        tokio::select! {
            result = &mut work => return Ok(result),
            _ = role_changes.changed() => {}
            () = sleep(TICK) => {}
        }
    }
}
