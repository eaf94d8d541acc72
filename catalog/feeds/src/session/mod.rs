//! One watch on a cluster, with a fill if the feed needs one.

mod probes;
mod steps;

use std::future::pending;
use std::pin::pin;
use std::time::{Duration, Instant};

use common_etcd::{Error, Etcd, WatchMessage};
use common_etcd_core::kv::Revision;
use etcd_sync_catalog_core::fill::Sequencer;
use etcd_sync_catalog_store::Space;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{MissedTickBehavior, interval, sleep, sleep_until};
use tracing::info;

use self::probes::Probe;
use self::steps::StepWriter;
use crate::error::Interruption;
use crate::lag::{self, Lag};
use crate::page_reader::{PageReader, TimedPage};
use crate::roles::Roles;
use crate::rows::RowBuilder;
use crate::scan::PAGE_BYTES;
use crate::site::{ClusterFeedConfig, SILENCE_MAX};
use crate::writer::{Writer, now};

/// The interval of the metrics, the checks of health and space, and the polls of the synchronizer's state.
pub(crate) const TICK: Duration = Duration::from_secs(1);

/// The parameters for starting a watch session.
#[derive(Debug)]
pub(crate) struct Plan {
    pub etcd: Etcd,
    /// The cluster's revision when the feed connected.
    pub head: Revision,
    /// The watch starts after this revision.
    pub watch_after: Revision,
    pub fill: bool,
}

/// The result of the fill's current activity.
enum FillEvent {
    /// The synchronizer is copying, so the fill may not start.
    Blocked,
    /// The next read may be sent.
    Ready,
    Response(Result<TimedPage, Error>),
}

struct Session<'a> {
    site: &'a ClusterFeedConfig,
    plan: &'a Plan,
    /// The standby's etcd, until the fill has started.
    standby: Option<Etcd>,
    sequencer: Sequencer,
    steps: StepWriter<'a>,
    is_blocked: bool,
    /// Whether the read in flight can be repeated with fewer keys.
    can_shrink: bool,
    reader: PageReader<'a>,
    /// Whether the synchronizer was copying at the last check.
    is_copying: bool,
    last_answer: Instant,
    lag: Lag,
}

/// Follows the cluster until something interrupts it.
pub(crate) async fn run(
    site: &ClusterFeedConfig,
    plan: &Plan,
    writer: &mut Writer,
    rows: &mut RowBuilder,
    roles: &Roles,
) -> Result<!, Interruption> {
    let layout = site.layout.clone();
    let revision = writer.feed.position.revision;
    let mut watch = plan.etcd.watch_ranges(&layout.watched_ranges(), plan.watch_after + 1).await?;
    let mut session = Session {
        site,
        plan,
        standby: site.standby.as_ref().filter(|_| plan.fill).map(Etcd::renewed).transpose()?,
        sequencer: if plan.fill {
            Sequencer::with_fill(layout, revision, PAGE_BYTES)
        } else {
            Sequencer::new(layout, revision)
        },
        steps: StepWriter::new(site, writer, rows, plan.head),
        is_blocked: false,
        can_shrink: false,
        reader: PageReader::new(&site.limits, &plan.etcd),
        is_copying: false,
        last_answer: Instant::now(),
        lag: Lag::default(),
    };
    let mut probes = pin!(probes::stream(&plan.etcd));
    let mut role_changes = roles.subscribe();
    let standby = session.standby.clone().or_else(|| site.is_local().then(|| plan.etcd.clone()));
    let mut copies = pin!(probes::copies(standby.filter(|_| site.limits.is_adaptive()), &site.keys));
    let mut activity: Option<BoxFuture<'_, FillEvent>> = None;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        while let Some(step) = session.sequencer.next_step() {
            session.steps.write(step, session.sequencer.progress()).await?;
        }
        session.update_state(roles);
        if activity.is_none() && session.sequencer.wants_page() {
            activity = Some(session.wait_until_read_allowed());
        }
        let due = session.steps.writer.due();
        tokio::select! {
            message = watch.next(), if session.sequencer.wants_events() => session.on_message(message?)?,
            event = finish(&mut activity) => activity = session.on_fill_event(event)?,
            Some(probe) = probes.next() => session.on_probe(probe),
            Some(is_copying) = copies.next(), if session.is_reading() => session.on_copy_check(is_copying),
            () = sleep_until(due) => session.steps.writer.start_commit().await?,
            _ = role_changes.changed() => {}
            _ = ticks.tick() => session.on_tick().await?,
        }
    }
}

impl<'a> Session<'a> {
    fn on_message(&mut self, message: WatchMessage) -> Result<(), Interruption> {
        self.record_contact();
        match message {
            WatchMessage::Events { events, complete, .. } => self.sequencer.on_events(events, complete)?,
            WatchMessage::Progress { revision } => self.sequencer.on_progress(revision),
        }
        Ok(())
    }

    /// Waits for the read limits, and before the first read also for the synchronizer. The watch continues meanwhile.
    fn wait_until_read_allowed(&mut self) -> BoxFuture<'a, FillEvent> {
        if self.is_copying {
            self.reader.pace.give_way();
        }
        let site = self.site;
        let throttle = self.reader.throttle();
        let was_blocked = self.is_blocked;
        let standby = self.standby.clone();
        Box::pin(async move {
            throttle.await;
            let Some(standby) = standby else { return FillEvent::Ready };
            if was_blocked {
                sleep(TICK).await;
            }
            if probes::is_copying(&standby, &site.keys).await { FillEvent::Blocked } else { FillEvent::Ready }
        })
    }

    /// Advances the full read. Returns the future of the next page request, if one was started.
    fn on_fill_event(&mut self, event: FillEvent) -> Result<Option<BoxFuture<'a, FillEvent>>, Interruption> {
        match event {
            FillEvent::Blocked if self.is_blocked => {}
            FillEvent::Blocked => {
                info!(cluster = self.site.name, "the full read waits until the synchronizer has finished its copy");
                self.is_blocked = true;
            }
            FillEvent::Ready => {
                self.is_blocked = false;
                self.standby = None;
                let Some(request) = self.sequencer.next_read() else { return Ok(None) };
                self.can_shrink = request.limit > 1;
                let request = self.reader.shrink_if_busy(request);
                return Ok(Some(self.reader.read(request).map(FillEvent::Response).boxed()));
            }
            FillEvent::Response(result) => match self.reader.record(result) {
                Ok((page, took_ms)) => {
                    self.record_contact();
                    self.sequencer.on_page(page, took_ms)?;
                }
                Err(Error::MessageTooLarge { .. }) if self.can_shrink => self.sequencer.on_too_large(),
                Err(Error::Timeout { .. }) if self.can_shrink => self.sequencer.on_timeout(),
                Err(error) => return Err(error.into()),
            },
        }
        Ok(None)
    }

    /// Whether a fill has started to read, and has not finished.
    fn is_reading(&self) -> bool {
        self.standby.is_none() && self.sequencer.progress().is_some()
    }

    fn on_copy_check(&mut self, is_copying: bool) {
        if is_copying && !self.is_copying {
            info!(cluster = self.site.name, "the full read stays at its base rate while the synchronizer copies");
        }
        self.is_copying = is_copying;
    }

    fn on_probe(&mut self, probe: Probe) {
        self.lag.observe(probe.revision, Instant::now());
        // Ignore a Raft position that contradicts the recorded one. It comes from a restored cluster, and the watch
        // will soon fail.
        if let (Some(mark), Some(reading)) = (&mut self.steps.writer.tracker.raft, probe.raft)
            && mark.contradiction(&reading).is_none()
        {
            mark.update(&reading);
        }
    }

    async fn on_tick(&mut self) -> Result<(), Interruption> {
        let StepWriter { writer, rows, .. } = &mut self.steps;
        let (revisions, time) = self.lag.behind(writer.feed.position.revision, Instant::now());
        lag::publish(&self.site.name, Some(revisions), time);
        if writer.store.space() == Space::Full {
            return Err(Interruption::NoSpace);
        }
        if rows.decryption.refresh().await && writer.resume.undecrypted {
            writer.resume.rewrite = true;
            return Err(Interruption::NewKeys);
        }
        Ok(())
    }

    fn record_contact(&mut self) {
        self.last_answer = Instant::now();
        self.steps.writer.feed.last_contact_ms = now();
    }

    /// Derives the feed's problem and alias.
    fn update_state(&mut self, roles: &Roles) {
        let writer = &mut *self.steps.writer;
        let problem = if writer.feed.position.revision < self.plan.head {
            Some("the catalog is reading the changes that it missed")
        } else if self.last_answer.elapsed() > SILENCE_MAX {
            Some("the cluster's etcd does not answer")
        } else if self.is_blocked {
            Some("the catalog waits until the synchronizer has finished its copy")
        } else {
            None
        };
        writer.set_problem(problem.map(str::to_owned));
        roles.update(&writer.feed);
        writer.set_alias(self.site, roles);
    }
}

/// Awaits the pending fill operation, or forever if there is none. Cancel safe.
async fn finish(activity: &mut Option<BoxFuture<'_, FillEvent>>) -> FillEvent {
    match activity {
        Some(activity) => activity.await,
        None => pending().await,
    }
}
