//! CPU profiles of first syncs and their baselines, by `perf`.

use std::process::Command;

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Items, Layout};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::process::Process;
use nix::sys::signal::Signal;
use tempfile::NamedTempFile;

use crate::fixtures::{Pair, VALUE_BYTES};
use crate::load::under_load;
use crate::report::Section;
use crate::run::collect_garbage;
use crate::{Args, WAIT, distance, fenced, peers, production_options};

const SAMPLES_PER_SECOND: u32 = 499;

/// Named groups of functions. A sample belongs to the first group with a function on its stack. For Rust, which has no
/// frame pointers, only the innermost function is known.
type Groups = &'static [(&'static str, &'static [&'static str])];

/// Sample counts by process and group.
type Samples = [Vec<u32>; 3];

const GC_FUNCTIONS: &[&str] = &["runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep"];
const PROCESSES: [(&str, Groups); 3] = [
    (
        "the primary's etcd",
        &[
            ("garbage", GC_FUNCTIONS),
            ("counting", &["(*treeIndex).Revisions"]),
            ("reading", &[").rangeKeys"]),
            ("gzip", &["compress/"]),
        ],
    ),
    (
        "the standby's etcd",
        &[
            ("garbage", GC_FUNCTIONS),
            ("reading", &["_KV_Range_Handler", "(*RangeResponse)"]),
            ("writing", &["(*EtcdServer).applyAll", "bbolt.(*Tx).Commit", "(*WAL).Save"]),
        ],
    ),
    (
        "the client",
        &[
            ("kernel", &["entry_SYSCALL", "page_fault", "el0_"]),
            ("memory", &["alloc", "free", "unlink_chunk", "memmove", "memcpy"]),
            ("logic", &["etcd_sync_core", "etcd_sync_session", "common_etcd_core", "common_object"]),
            ("gRPC", &["prost", "h2::", "hyper", "tonic", "tokio", "bytes::", "zlib"]),
        ],
    ),
];

/// Profiles one first sync of each size on loopback, and one over the slow link under load.
pub async fn measure(args: &Args, real_objects: &Items) -> Result<Section> {
    let mut section = Section::new("Profile of a first sync: CPU time per key, with the baseline's in parentheses");
    let probe = Command::new("perf").args(["stat", "--event=cpu-clock:k", "true"]).output();
    ensure!(
        probe.is_ok_and(|probe| probe.status.success()),
        "the profile needs the package linux-perf, and root or kernel.perf_event_paranoid=1"
    );
    for keys in args.sizes() {
        let Pair { link, items } =
            Pair::start(production_options(), data::with_namespaces(keys, VALUE_BYTES, Layout::DEFAULT)).await?;
        let primary = &link.primary;
        let pages = peers::pages(&items, false);
        let pipe = sample(primary, async |standby| {
            peers::raw_pipe(primary, standby, &pages).await.map(|()| std::process::id())
        })
        .await?;
        let ours = sample(primary, async |standby| first_sync(args, &primary.endpoint(0), standby).await).await?;
        add(&mut section, keys, "keys", ours, ("raw pipe", pipe));
    }

    let primary = Pair::start(production_options(), real_objects.clone()).await?.link.primary;
    let proxy = distance::slow_link_to(&primary).await?;
    let url = distance::url(&proxy);
    let pages = peers::pages(real_objects, false);
    let sweep = peers::pages(real_objects, true);
    let pipe = sample(&primary, async |standby| {
        under_load(&primary, real_objects, fenced::gzip_pipe(&url, standby, &pages, &sweep)).await?;
        Ok(std::process::id())
    })
    .await?;
    let ours =
        sample(&primary, async |standby| under_load(&primary, real_objects, first_sync(args, &url, standby)).await)
            .await?;
    add(
        &mut section,
        real_objects.len(),
        "real objects over the slow link under load",
        ours,
        ("gzip pipe (fenced)", pipe),
    );
    Ok(section)
}

/// Adds one figure for each of [`PROCESSES`].
fn add(section: &mut Section, keys: usize, case: &str, ours: Samples, (peer, pipe): (&str, Samples)) {
    let micros = |samples: u32| f64::from(samples) * 1e6 / f64::from(SAMPLES_PER_SECOND) / keys as f64;
    for (((process, groups), ours), pipe) in PROCESSES.iter().zip(ours).zip(pipe) {
        let names = groups.iter().map(|(name, _)| *name).chain(["other"]);
        let used = names.zip(ours.iter().zip(&pipe)).filter(|(_, (ours, pipe))| *ours + *pipe > 0);
        let parts: Vec<String> =
            used.map(|(name, (&ours, &pipe))| format!("{name} {:.1} ({:.1})", micros(ours), micros(pipe))).collect();
        let description = format!("{} {case}: {process}", thousands(keys as f64));
        section
            .add(description, micros(ours.iter().sum()), "µs", parts.join(", "))
            .with_baseline(peer, micros(pipe.iter().sum()));
    }
}

/// Runs a first sync, and returns the synchronizer's process ID.
async fn first_sync(args: &Args, url: &str, standby: &Cluster) -> Result<u32> {
    let daemon = args.start_daemon(url, standby, &[])?;
    daemon.wait_line("Start Sync update", WAIT).await.map(|_| daemon.id())
}

/// Counts the samples of each of [`PROCESSES`] by group, with ungrouped samples last. `work` fills a new standby, and
/// returns the client's process ID.
async fn sample(primary: &Cluster, work: impl AsyncFnOnce(&Cluster) -> Result<u32>) -> Result<Samples> {
    let standby = Cluster::start(production_options()).await?;
    let file = NamedTempFile::new()?;
    collect_garbage(primary).await?;
    let etcds = [primary.process_id(0)?, standby.process_id(0)?];
    let mut record = Command::new("perf");
    record.args(["record", "-g", "--event=cpu-clock", "--no-buildid-cache", "--output"]).arg(file.path());
    // Child processes are sampled too.
    record.arg(format!("--freq={SAMPLES_PER_SECOND}")).arg(format!(
        "--pid={},{},{}",
        etcds[0],
        etcds[1],
        std::process::id()
    ));
    // perf reports its start only if a delay is set.
    let log = NamedTempFile::new()?;
    record.arg("--delay=1").stderr(log.reopen()?);
    let mut perf = Process::spawn("perf", record)?;
    await_true("perf has begun", WAIT, || async { Ok(std::fs::read_to_string(&log)?.contains("Events enabled")) })
        .await?;
    let ids = [etcds[0], etcds[1], work(&standby).await?].map(|id| id.to_string());
    perf.signal(Signal::SIGINT)?;
    perf.wait(WAIT).await?;

    let script = Command::new("perf")
        .args(["script", "--fields=pid,ip,sym", "--no-inline", "--input"])
        .arg(file.path())
        .output()?;
    ensure!(script.status.success(), "perf script: {}", String::from_utf8_lossy(&script.stderr));
    let mut samples = PROCESSES.map(|(_, groups)| vec![0; groups.len() + 1]);
    for stack in String::from_utf8_lossy(&script.stdout).split("\n\n") {
        let Some(process) = ids.iter().position(|id| stack.split_whitespace().next() == Some(id)) else { continue };
        let groups = PROCESSES[process].1;
        let group = groups.iter().position(|(_, functions)| functions.iter().any(|function| stack.contains(function)));
        samples[process][group.unwrap_or(groups.len())] += 1;
    }
    ensure!(
        samples.iter().all(|groups| groups.iter().any(|&count| count > 0)),
        "perf has no sample of one process; use more keys"
    );
    Ok(samples)
}
