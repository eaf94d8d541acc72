//! Takes one pair through the steps, and measures each job.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_sync_benches::measure::peak_rss;
use etcd_sync_core::etcd::kv::{Event, KeyRange, Revision};
use etcd_sync_core::link::pod_block;
use etcd_sync_harness::catalog::{PRIMARY, STANDBY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, clean_command};
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::{http, tools};
use etcd_sync_pair::Side;
use futures_util::future::try_join_all;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::meter::{Meter, Route};
use super::raw::{self, Operation, Work};
use super::shape::{ENCRYPTION_CONFIG, Group, Shape};
use super::steps::{Action, COMPLETE, Mark, Step};
use crate::catalog::server::{Engine, Server, Storage};
use crate::costs::{Cost, Measurement, Network, Outcome};
use crate::{Args, WAIT};

/// Longer than the five seconds after which the synchronizer stores its undo log.
const SETTLE_TIME: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(4);
/// The lines of a failed command's output that are shown.
const SHOWN_LINES: usize = 20;

/// These scheduled checks would add their reads to those of a job. All other settings are the defaults.
const MONITOR_FLAGS: [&str; 2] = ["--deep-check-interval=0", "--members-check-interval=0"];

/// The start of all paths of the catalog's API.
const CATALOG_API: &str = "/apis/clusterpedia.io/v1beta1";

pub struct Session<'a> {
    args: &'a Args,
    shape: &'a Shape,
    network: Network,
    time_limit: Duration,
    meter: Meter,
    command_route: Route,
    synchronizer_route: Route,
    monitor_route: Route,
    catalog_route: Route,
    synchronizer: Option<Daemon>,
    monitor: Option<Daemon>,
    catalog: Option<Server>,
    folder: TempDir,
    rewind_target: Revision,
    /// The counters at each mark that the last switch has reached.
    marks: RefCell<HashMap<Mark, Cost>>,
    /// Peak memory of the last command.
    command_rss: Cell<Option<u64>>,
}

impl<'a> Session<'a> {
    /// Starts and fills the clusters. `time_limit` applies to each step.
    pub async fn start(args: &'a Args, shape: &'a Shape, network: Network, time_limit: Duration) -> Result<Self> {
        let meter = Meter::start().await?;
        let session = Session {
            args,
            shape,
            network,
            time_limit,
            command_route: meter.route(network).await?,
            synchronizer_route: meter.route(network).await?,
            monitor_route: meter.route(network).await?,
            catalog_route: meter.route(network).await?,
            meter,
            synchronizer: None,
            monitor: None,
            catalog: None,
            folder: tempfile::tempdir()?,
            rewind_target: 0,
            marks: RefCell::default(),
            command_rss: Cell::default(),
        };
        fs::write(session.folder.path().join("encryption.yaml"), ENCRYPTION_CONFIG)?;
        session.write((Operation::Put, Side::Standby, Group::StandbySystem)).await?;
        for group in [Group::PrimarySystem, Group::Scope, Group::Pods, Group::Leases] {
            session.write((Operation::Put, Side::Primary, group)).await?;
        }
        Ok(session)
    }

    /// Returns a measurement for each job. A step that fails does not end the run.
    pub async fn run(mut self, steps: &[Step]) -> Result<Vec<Measurement>> {
        let mut measurements = Vec::new();
        let mut is_prepared = true;
        for step in steps {
            match step {
                Step::Prepare(action) => is_prepared &= self.attempt(*action).await == Outcome::Completed,
                Step::Measure(job) => {
                    let mut measurement = self.measure(job.action).await?;
                    // Without its preparation, a job may complete because it has nothing to do.
                    if !is_prepared {
                        measurement.outcome = Outcome::Failed;
                    }
                    is_prepared = true;
                    measurement.log(&job.name, self.network, self.shape.name);
                    measurements.push(measurement);
                }
            }
        }
        Ok(measurements)
    }

    async fn measure(&mut self, action: Action) -> Result<Measurement> {
        if let Action::Phase(start, end) = action {
            let marks = self.marks.borrow();
            let cost = marks.get(&start).zip(marks.get(&end)).map(|(start, end)| end.since(*start));
            let outcome = if cost.is_some() { Outcome::Completed } else { Outcome::Failed };
            return Ok(Measurement { outcome, cost: cost.unwrap_or_default(), rss_bytes: None });
        }
        let before = self.meter.read_before(self.program(action).0).await?;
        let outcome = self.attempt(action).await;
        let (route, daemon) = self.program(action);
        let cost = self.meter.read(route).await?.since(before);
        let rss_bytes = self.command_rss.take().or_else(|| peak_rss(daemon?.id()).ok());
        Ok(Measurement { outcome, cost, rss_bytes })
    }

    /// The route of the program that performs a job, and its process unless it is a command.
    fn program(&self, action: Action) -> (&Route, Option<&Daemon>) {
        match action {
            Action::Command(..) | Action::Switch(_) | Action::CatalogCommand(..) | Action::CheckCatalog => {
                (&self.command_route, None)
            }
            Action::StartCatalog | Action::List(_) | Action::Discover => {
                (&self.catalog_route, self.catalog.as_ref().map(|server| &server.catalog.process))
            }
            Action::StartSynchronizer => (&self.synchronizer_route, self.synchronizer.as_ref()),
            _ => (&self.monitor_route, self.monitor.as_ref()),
        }
    }

    /// Performs an action within the time limit, and prints the cause of a failure.
    async fn attempt(&mut self, action: Action) -> Outcome {
        let cause = match timeout(self.time_limit, Box::pin(self.perform(action))).await {
            Ok(Ok(())) => return Outcome::Completed,
            Ok(Err(error)) => format!("{error:#}"),
            Err(_) => format!("timed out after {:?}", self.time_limit),
        };
        eprintln!("{action:?} on the {} shape, {} link: {cause}", self.shape.name, self.network.name());
        if is_timeout(&cause) { Outcome::TimedOut } else { Outcome::Failed }
    }

    async fn perform(&mut self, action: Action) -> Result<()> {
        let link = &self.meter.link;
        match action {
            Action::Command(line, codes) => self.command(line, codes).await?,
            Action::Switch(line) => self.switch(line).await?,
            Action::Phase(..) => {}
            Action::StartSynchronizer => {
                let url = &self.synchronizer_route.url;
                let daemon = self.args.start_daemon(url, &link.standby, &[&self.encryption_flag()])?;
                self.synchronizer.insert(daemon).wait_line("Start Sync update", WAIT).await?;
            }
            Action::StartMonitor => {
                let flags = [self.flags(&self.monitor_route), Vec::from(MONITOR_FLAGS.map(str::to_owned))].concat();
                let monitor = self.monitor.insert(Daemon::start_monitor("127.0.0.1", &flags, &[])?);
                await_ready(monitor, 200, "answering", WAIT).await?;
                self.get("/check").await?;
            }
            Action::Get(path) => self.get(path).await?,
            Action::BeginCheck => {
                let mut events = open_events(self.monitor_port()?).await?;
                let status = http::post(self.monitor_port()?, "/api/check", "", WAIT).await?.status;
                ensure!(status == 202, "status {status}");
                await_event(&mut events, "running").await?;
                await_event(&mut events, "result").await?;
            }
            Action::OpenEvents => drop(open_events(self.monitor_port()?).await?),
            Action::Stop => {
                for daemon in [self.monitor.take(), self.synchronizer.take()].into_iter().flatten() {
                    daemon.terminate(WAIT).await?;
                }
            }
            Action::Write(work) => self.write(work).await?,
            Action::Settle => {
                link.await_caught_up(WAIT).await?;
                sleep(SETTLE_TIME).await;
            }
            Action::SetRewindTarget => self.rewind_target = link.primary.revision().await?,
            Action::AwaitApprovalRequest => {
                let is_stored = || async { Ok(link.standby.get(&link.keys.approval_request).await?.is_some()) };
                await_true("the brake asks for an approval", WAIT, is_stored).await?;
            }
            Action::KillPrimary => {
                link.primary.kill_all()?;
                self.meter.is_primary_down = true;
            }
            Action::RestartPrimary => {
                link.primary.restart_all().await?;
                self.meter.is_primary_down = false;
            }
            Action::StartCatalog => {
                let server =
                    Server::start(&Storage::new(Engine::Sqlite).await?, self.catalog_flags(&self.catalog_route))?;
                let process = &self.catalog.insert(server).catalog.process;
                for cluster in [PRIMARY, STANDBY] {
                    process.wait_line(&format!("read all objects cluster={cluster:?}"), WAIT).await?;
                }
            }
            Action::AwaitCatalog => self.server()?.catalog.await_pair(link).await?,
            Action::StopCatalog => self.server()?.catalog.stop().await?,
            Action::CatalogCommand(line, codes) => self.catalog_command(line, Vec::new(), codes).await?,
            Action::CheckCatalog => {
                self.catalog_command("check", self.catalog_flags(&self.command_route), COMPLETE).await?
            }
            Action::List(path) => {
                let list = self.server()?.api.need(&format!("{CATALOG_API}/{path}")).await?;
                ensure!(list["items"][0].is_object(), "the list is empty");
            }
            Action::Discover => discover(self.server()?).await?,
        }
        Ok(())
    }

    async fn command(&self, line: &str, codes: &[i32]) -> Result<()> {
        self.execute(&tools::etcd_sync()?, line, self.flags(&self.command_route), codes).await
    }

    async fn catalog_command(&self, line: &str, mut flags: Vec<String>, codes: &[i32]) -> Result<()> {
        flags.push(format!("--database={}", self.server()?.catalog.database.url()));
        self.execute(&tools::etcd_sync_catalog()?, line, flags, codes).await
    }

    /// Runs a command in a new directory, in which it saves its values.
    async fn execute(&self, program: &Path, line: &str, flags: Vec<String>, codes: &[i32]) -> Result<()> {
        let directory = tempfile::tempdir()?;
        let log = directory.path().join("output");
        let output = File::create(&log)?;
        let mut command = clean_command(program, &[]);
        command.args(self.arguments(line)).args(flags);
        command.current_dir(directory.path()).env("XDG_STATE_HOME", self.folder.path());
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let mut process = Process::spawn(line, command)?;
        let status = loop {
            // A process that has just ended has no memory to read.
            self.command_rss.set(peak_rss(process.id()).ok().or(self.command_rss.get()));
            sleep(POLL_INTERVAL).await;
            if let Some(status) = process.exited()? {
                break status;
            }
        };
        let output = fs::read_to_string(log)?;
        let lines = Vec::from_iter(output.lines());
        // A check that runs out of time may only warn.
        let shown = match lines.iter().find(|line| is_timeout(line)) {
            Some(line) => (*line).to_owned(),
            None if status.code().is_some_and(|code| codes.contains(&code)) => return Ok(()),
            None => lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n"),
        };
        bail!("{status}\n{shown}")
    }

    /// Runs a switch, and reads the counters at each mark.
    async fn switch(&self, line: &str) -> Result<()> {
        self.marks.borrow_mut().clear();
        let revision = self.meter.link.standby.revision().await?;
        let (running, end) = watch::channel(());
        let command = async {
            let result = self.command(line, COMPLETE).await;
            drop(running);
            result
        };
        let read_at = async |mark: Mark| {
            let mut end = end.clone();
            tokio::select! {
                biased;
                reached = self.await_mark(mark, revision + 1) => reached?,
                _ = end.changed() => return Ok(()),
            }
            let counters = self.meter.read(&self.command_route).await?;
            self.marks.borrow_mut().insert(mark, counters);
            anyhow::Ok(())
        };
        let marks = try_join_all([Mark::WritersStopped, Mark::Promoted, Mark::PodsReleased].map(read_at));
        let (result, marks) = tokio::join!(command, marks);
        marks.and(result)
    }

    async fn await_mark(&self, mark: Mark, from: Revision) -> Result<()> {
        let link = &self.meter.link;
        let await_event = async |key: Bytes, is_awaited: fn(&Event) -> bool| {
            let mut watch = link.standby.client().watch(KeyRange::single(key), from).await?;
            while !watch.next().await?.iter().any(is_awaited) {}
            Ok(())
        };
        match mark {
            Mark::WritersStopped => {
                while !self.folder.path().join("stopped").exists() {
                    sleep(POLL_INTERVAL).await;
                }
                Ok(())
            }
            Mark::Promoted => await_event(link.keys.role.clone(), |event| event.value() == Some(&b"primary"[..])).await,
            Mark::PodsReleased => {
                let [_, binding] = pod_block::keys("/registry/");
                await_event(binding, |event| event.value().is_none()).await
            }
        }
    }

    async fn get(&self, path: &str) -> Result<()> {
        let response = http::get(self.monitor_port()?, path, &[], WAIT).await?;
        ensure!(response.status == 200, "status {}: {}", response.status, response.body);
        Ok(())
    }

    async fn write(&self, (operation, side, group): Work) -> Result<()> {
        raw::apply(&self.meter.cluster(side).store(side)?, operation, self.shape.items(group), 0).await
    }

    /// Splits a command line. The value of a flag may contain spaces.
    fn arguments(&self, line: &str) -> Vec<String> {
        let mut parts = line.split(" --");
        let words = parts.next().unwrap_or_default().split(' ').map(str::to_owned);
        let fill = |argument: String| {
            argument
                .replace("{to}", &format!("revision:{}", self.rewind_target))
                .replace("{folder}", &self.folder.path().to_string_lossy())
                .replace("{standby}", &self.meter.link.standby.endpoint(0))
        };
        words.chain(parts.map(|flag| format!("--{flag}"))).map(fill).collect()
    }

    fn flags(&self, route: &Route) -> Vec<String> {
        let mut flags = vec![format!("--primary-endpoints={}", route.url), self.encryption_flag()];
        flags.extend(self.meter.link.standby.flags(Side::Standby));
        flags
    }

    fn catalog_flags(&self, route: &Route) -> Vec<String> {
        [self.flags(route), vec![format!("--primary-name={PRIMARY}"), format!("--standby-name={STANDBY}")]].concat()
    }

    fn encryption_flag(&self) -> String {
        format!("--encryption-config={}", self.folder.path().join("encryption.yaml").display())
    }

    fn monitor_port(&self) -> Result<u16> {
        Ok(self.monitor.as_ref().context("the monitor does not run")?.port())
    }

    fn server(&self) -> Result<&Server> {
        self.catalog.as_ref().context("the catalog was not started")
    }
}

fn is_timeout(text: &str) -> bool {
    text.contains("timed out")
}

async fn discover(server: &Server) -> Result<()> {
    let root = format!("{CATALOG_API}/resources/apis");
    for group in server.api.need(&root).await?["groups"].as_array().context("no API groups")? {
        let version = group["preferredVersion"]["groupVersion"].as_str().context("a group has no version")?;
        server.api.need(&format!("{root}/{version}")).await?;
    }
    Ok(())
}

/// Subscribes to the monitor's events, and reads them up to the verdict.
async fn open_events(port: u16) -> Result<BufReader<TcpStream>> {
    let mut stream = BufReader::new(TcpStream::connect(("127.0.0.1", port)).await?);
    stream.write_all(b"GET /api/events HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").await?;
    await_event(&mut stream, "verdict").await?;
    Ok(stream)
}

async fn await_event(stream: &mut BufReader<TcpStream>, name: &str) -> Result<()> {
    let mut lines = stream.lines();
    while lines.next_line().await?.context("the events have ended")?.strip_prefix("event: ") != Some(name) {}
    Ok(())
}
