//! Where the cycles of a first sync go, by `perf`, beside those of the raw pipe.

use std::process::Command;

use anyhow::{Result, ensure};
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::process::Process;
use nix::sys::signal::Signal;
use tempfile::NamedTempFile;

use crate::report::Section;
use crate::{Args, WAIT, distance, objects, peers, real};

const SAMPLES_A_SECOND: u32 = 499;

/// A sample counts for the first of these that its stack has a function of. Rust keeps no frame pointers: there it is the innermost one.
type Groups = &'static [(&'static str, &'static [&'static str])];

const GARBAGE: &[&str] = &["runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep"];
const PROCESSES: [(&str, Groups); 3] = [
    (
        "the primary's etcd",
        &[
            ("garbage", GARBAGE),
            ("counting", &["(*treeIndex).Revisions"]),
            ("reading", &[").rangeKeys"]),
            ("gzip", &["compress/"]),
        ],
    ),
    (
        "the standby's etcd",
        &[
            ("garbage", GARBAGE),
            ("reading", &["_KV_Range_Handler", "(*RangeResponse)"]),
            ("writing", &["(*EtcdServer).applyAll", "bbolt.(*Tx).Commit", "(*WAL).Save"]),
        ],
    ),
    (
        "what copies",
        &[
            ("kernel", &["entry_SYSCALL", "page_fault", "el0_"]),
            ("memory", &["alloc", "free", "unlink_chunk", "memmove", "memcpy"]),
            ("logic", &["etcd_sync_core", "etcd_sync_session", "common_etcd_core", "common_object"]),
            ("gRPC", &["prost", "h2::", "hyper", "tonic", "tokio", "bytes::", "zlib"]),
        ],
    ),
];

/// On loopback and over a link. Without `perf` the section stays empty.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("Profile of a first sync: CPU time a key, in brackets the pipe's", "links");
    if !Command::new("perf")
        .args(["stat", "--event=cpu-clock:k", "true"])
        .output()
        .is_ok_and(|ran| ran.status.success())
    {
        eprintln!("no profile: it needs the package linux-perf, and root or kernel.perf_event_paranoid=1");
        return Ok(section);
    }
    for (keys, is_far) in
        [(100_000, false)].into_iter().chain(args.full.then_some((1_000_000, false))).chain([(100_000, true)])
    {
        let items = if is_far { objects::real(keys).await? } else { data::items(keys, 256, Layout::USUAL) };
        let (primary, pages) = (Cluster::start(real()).await?, peers::pages(&items, false));
        peers::fill(&primary, &items).await?;
        let way = distance::way_to(&primary).await?;
        let url = if is_far { distance::url(&way) } else { primary.endpoint(0) };
        let raw = sample(&primary, async |standby| {
            match is_far {
                true => peers::far_pipe(&url, standby, &pages).await?,
                false => peers::raw_pipe(&primary, standby, &pages).await?,
            }
            Ok(std::process::id())
        })
        .await?;
        let ours = sample(&primary, async |standby| {
            let daemon = args.daemon(&url, standby, &[])?;
            daemon.wait_line("Start Sync update", WAIT).await.map(|_| daemon.id())
        })
        .await?;
        let case = format!("{} {}", thousands(keys as f64), if is_far { "objects at 100 ms" } else { "× 256 B" });
        let micros = |samples: u32| f64::from(samples) * 1e6 / f64::from(SAMPLES_A_SECOND) / keys as f64;
        for (((process, groups), ours), raw) in PROCESSES.iter().zip(ours).zip(raw) {
            let names = groups.iter().map(|(name, _)| *name).chain(["other"]);
            let used = names.zip(ours.iter().zip(&raw)).filter(|(_, (ours, raw))| *ours + *raw > 0);
            let parts: Vec<String> =
                used.map(|(name, (&ours, &raw))| format!("{name} {:.1} ({:.1})", micros(ours), micros(raw))).collect();
            section
                .add(format!("{case}: {process}"), micros(ours.iter().sum()), "µs", parts.join(", "))
                .beside("raw pipe", micros(raw.iter().sum()));
        }
    }
    Ok(section)
}

/// The samples of each of [`PROCESSES`] by group, the rest last, while `work` fills a new standby. It gives the id of the process that did.
async fn sample(primary: &Cluster, work: impl AsyncFnOnce(&Cluster) -> Result<u32>) -> Result<[Vec<u32>; 3]> {
    let (standby, file) = (Cluster::start(real()).await?, NamedTempFile::new()?);
    let etcds = [primary.process_id(0)?, standby.process_id(0)?];
    let mut record = Command::new("perf");
    record.args(["record", "-g", "--event=cpu-clock", "--no-buildid-cache", "--output"]).arg(file.path());
    // What this process starts is sampled too.
    record.arg(format!("--freq={SAMPLES_A_SECOND}")).arg(format!(
        "--pid={},{},{}",
        etcds[0],
        etcds[1],
        std::process::id()
    ));
    // Only after a delay does it tell that it has begun.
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
    ensure!(samples.iter().all(|groups| groups.iter().any(|&count| count > 0)), "perf has missed a process");
    Ok(samples)
}
