//! One watch on a cluster, with a fill if the feed needs one.

mod probes;
mod steps;

use std::pin::pin;
use std::time::{Duration, Instant};

use common_etcd::{Error, Etcd, WatchMessage};
use common_etcd_core::kv::Revision;
use common_etcd_core::pager::ReadId;
use common_etcd_core::request::Page;
use common_runtime::task;
use etcd_sync_catalog_core::fill::Sequencer;
use etcd_sync_catalog_store::Space;
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep, sleep_until};
use tracing::info;

use self::probes::Probe;
use self::steps::StepWriter;
use crate::error::Interruption;
use crate::lag::{self, Lag};
use crate::pacer::Pacer;
use crate::roles::Roles;
use crate::rows::RowBuilder;
use crate::site::{ClusterFeedConfig, SILENCE_MAX};
use crate::writer::{Writer, now};

/// The interval of the metrics, the checks of health and space, and the polls of the synchronizer's state.
pub(crate) const TICK: Duration = Duration::from_secs(1);

/// The usual size of a page. As JSON, it fits into one batch.
const PAGE_BYTES: usize = 1 << 20;

/// Maximum page size. A larger page is read again with fewer keys.
const PAGE_BYTES_MAX: usize = 8 << 20;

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

/// The end of one of the fill's reads.
struct Response {
    id: ReadId,
    /// Whether the read can be repeated with fewer keys.
    can_shrink: bool,
    took: Duration,
    result: Result<Page, Error>,
}

struct Session<'a> {
    site: &'a ClusterFeedConfig,
    plan: &'a Plan,
    /// The standby's etcd, until the fill has started.
    standby: Option<Etcd>,
    sequencer: Sequencer,
    steps: StepWriter<'a>,
    is_blocked: bool,
    /// Whether the fill must wait for the limits or the synchronizer before it sends more reads.
    must_wait: bool,
    /// They are tasks, so that their responses arrive while the session waits for the database.
    reads: JoinSet<Response>,
    pacer: Pacer<'a>,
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
        must_wait: true,
        reads: JoinSet::new(),
        pacer: Pacer::new(&site.limits, &plan.etcd),
        is_copying: false,
        last_answer: Instant::now(),
        lag: Lag::default(),
    };
    let mut probes = pin!(probes::stream(&plan.etcd));
    let mut role_changes = roles.subscribe();
    let standby = session.standby.clone().or_else(|| site.is_local().then(|| plan.etcd.clone()));
    let mut copies = pin!(probes::copies(standby.filter(|_| site.limits.is_adaptive()), &site.keys));
    let mut wait = None;
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        while let Some(step) = session.sequencer.next_step() {
            session.steps.write(step, session.sequencer.progress()).await?;
        }
        session.update_state(roles);
        if wait.is_none() && session.sequencer.progress().is_some() {
            if std::mem::take(&mut session.must_wait) {
                wait = Some(session.wait_until_read_allowed());
            } else {
                session.send_reads();
            }
        }
        let due = session.steps.writer.due();
        tokio::select! {
            message = watch.next(), if session.sequencer.wants_events() => session.on_message(message?)?,
            Some(is_blocked) = OptionFuture::from(wait.as_mut()) => {
                wait = None;
                session.on_wait_ended(is_blocked);
            }
            Some(ended) = session.reads.join_next() => session.on_response(task::output(ended).await)?,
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
    /// The future returns whether the synchronizer's copy blocks the fill.
    fn wait_until_read_allowed(&mut self) -> BoxFuture<'a, bool> {
        if self.is_copying {
            self.pacer.pace.give_way();
        }
        let site = self.site;
        let throttle = self.pacer.throttle();
        let was_blocked = self.is_blocked;
        let standby = self.standby.clone();
        Box::pin(async move {
            throttle.await;
            let Some(standby) = standby else { return false };
            if was_blocked {
                sleep(TICK).await;
            }
            probes::is_copying(&standby, &site.keys).await
        })
    }

    fn on_wait_ended(&mut self, is_blocked: bool) {
        if is_blocked && !self.is_blocked {
            info!(cluster = self.site.name, "the full read waits until the synchronizer has finished its copy");
        }
        self.is_blocked = is_blocked;
        self.must_wait |= is_blocked;
        self.standby.take_if(|_| !is_blocked);
    }

    /// Sends the reads that are due. A fixed rate allows only one at a time, because a read is charged when it ends.
    fn send_reads(&mut self) {
        while (self.reads.is_empty() || !self.site.limits.has_fixed_rate)
            && let Some((id, request)) = self.sequencer.next_read()
        {
            if !request.keys_only {
                self.pacer.start_probe();
            }
            let can_shrink = request.limit > 1;
            let request = self.pacer.shrink_if_busy(request);
            let bytes_max = if request.limit > 1 { PAGE_BYTES_MAX } else { common_etcd::MAX_RESPONSE_BYTES };
            let etcd = self.plan.etcd.clone();
            self.reads.spawn(async move {
                let started_at = Instant::now();
                let result = etcd.read_within(request, bytes_max).await;
                Response { id, can_shrink, took: started_at.elapsed(), result }
            });
        }
    }

    fn on_response(&mut self, Response { id, can_shrink, took, result }: Response) -> Result<(), Interruption> {
        self.must_wait = true;
        match result {
            Ok(page) => {
                self.record_contact();
                self.pacer.record(&page);
                self.sequencer.on_page(id, page, took.as_millis() as u64)?;
            }
            Err(Error::MessageTooLarge { .. }) if can_shrink => self.sequencer.on_too_large(id),
            Err(Error::Timeout { .. }) if can_shrink => {
                self.pacer.pace.record_overload();
                self.sequencer.on_timeout(id);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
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
