//! Resource usage of processes, disk latency, and simple statistics.

use std::io::{Seek, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

/// Kernel ticks per second in /proc: USER_HZ, 100 on every Linux that etcd runs on.
const TICKS_PER_SECOND: u64 = 100;

/// Resource usage of a process since its start.
#[derive(Clone, Copy, Debug)]
pub struct Usage {
    /// Peak resident memory (VmHWM).
    pub rss_bytes: u64,
    /// User and system time.
    pub cpu: Duration,
}

/// Peak resident memory (VmHWM) of a running process, in bytes.
pub fn peak_rss(id: u32) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).context("read a process's status")?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no VmHWM: has it ended?")?;
    let kib: u64 = peak.trim().trim_end_matches(" kB").parse().context("VmHWM is no number")?;
    Ok(kib * 1024)
}

/// Reads the usage of a running process.
pub fn usage(id: u32) -> Result<Usage> {
    let rss_bytes = peak_rss(id)?;
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat")).context("read a process's times")?;
    // The process name in parentheses may contain spaces. Field 3 follows it, and fields 14 and 15 are the CPU times.
    let (_, fields) = stat.rsplit_once(") ").context("no name in the times")?;
    let ticks: u64 = fields.split(' ').skip(11).take(2).filter_map(|field| field.parse::<u64>().ok()).sum();
    // Take the larger value, because both are lower bounds: ticks are rounded down, and the scheduler's clock omits
    // threads that have ended.
    let cpu = Duration::from_millis(ticks * 1_000 / TICKS_PER_SECOND).max(thread_cpu(id)?);
    Ok(Usage { rss_bytes, cpu })
}

/// Current anonymous memory of a process, in bytes.
pub fn anonymous_memory(id: u32) -> Result<u64> {
    let status = std::fs::read_to_string(format!("/proc/{id}/status")).context("read a process's status")?;
    let anonymous =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no RssAnon: has it ended?")?;
    let kib: u64 = anonymous.trim().trim_end_matches(" kB").parse().context("RssAnon is no number")?;
    Ok(kib * 1024)
}

/// The bytes that a process has passed to write calls.
pub fn written_bytes(id: u32) -> Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{id}/io")).context("read a process's I/O counters")?;
    Ok(counters.lines().find_map(|line| line.strip_prefix("wchar: ")).context("no wchar")?.parse()?)
}

/// Peak anonymous memory while `work` runs, sampled every 50 ms.
pub async fn peak_memory<T>(id: u32, work: impl Future<Output = Result<T>>) -> Result<(T, u64)> {
    let mut most = anonymous_memory(id)?;
    let mut timer = tokio::time::interval(Duration::from_millis(50));
    tokio::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return Ok((done?, most.max(anonymous_memory(id)?))),
            _ = timer.tick() => most = most.max(anonymous_memory(id)?),
        }
    }
}

/// Describes the machine in one line: its cores, and the time to sync 2 KiB to disk.
pub fn machine() -> Result<String> {
    let cores = std::thread::available_parallelism().map_or(0, usize::from);
    let mut file = tempfile::tempfile().context("make a file to measure the disk")?;
    let mut times = Vec::new();
    for _ in 0..200 {
        file.rewind()?;
        file.write_all(&[7; 2048])?;
        let since = Instant::now();
        file.sync_data()?;
        times.push(since.elapsed().as_secs_f64() * 1e3);
    }
    let p50 = percentile(&mut times, 50.0);
    let p99 = percentile(&mut times, 99.0);
    Ok(format!("{cores} cores; fdatasync of 2 KiB takes {p50:.2} ms (p99 {p99:.2} ms)"))
}

pub fn median(values: impl Iterator<Item = f64>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let half = values.len() / 2;
    match values.len() {
        0 => None,
        odd if odd % 2 == 1 => Some(values[half]),
        _ => Some((values[half - 1] + values[half]) / 2.0),
    }
}

pub fn maximum(values: impl Iterator<Item = f64>) -> Option<f64> {
    values.reduce(f64::max)
}

/// The nearest-rank percentile, or 0 if there are no values.
pub fn percentile(values: &mut [f64], percent: f64) -> f64 {
    values.sort_by(f64::total_cmp);
    let rank = (values.len() as f64 * percent / 100.0).ceil() as usize;
    values.get(rank.saturating_sub(1)).copied().unwrap_or(0.0)
}

/// CPU time of a process's current threads, from the scheduler's nanosecond clock.
fn thread_cpu(id: u32) -> Result<Duration> {
    let threads = std::fs::read_dir(format!("/proc/{id}/task")).context("list a process's threads")?;
    let nanos = threads.filter_map(|thread| {
        let counters = std::fs::read_to_string(thread.ok()?.path().join("schedstat")).ok()?;
        counters.split(' ').next()?.parse::<u64>().ok()
    });
    Ok(Duration::from_nanos(nanos.sum()))
}
