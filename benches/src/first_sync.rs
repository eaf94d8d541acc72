//! Compares first syncs over loopback with the baseline clients, make-mirror and the standby's ingest rate.

use anyhow::Result;
use etcd_sync_benches::data::{self, Layout};
use etcd_sync_benches::measure::usage;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use futures_util::stream;
use tempfile::NamedTempFile;

use crate::fixtures::{Fixtures, Pair, VALUE_BYTES};
use crate::report::Section;
use crate::report::Target::{AtLeast, AtMost};
use crate::run::{Run, copy, etcd_sync, etcd_sync_into, timed};
use crate::{Args, WAIT, fenced, peers, production_options};

/// Number of keys for benchmarks that run at only one size.
const KEYS: usize = 100_000;
/// The numbers of profiles and rules in a large scope.
const PROFILES: usize = 1_000;
const RULES: usize = 100;
/// Above this number of keys, the fenced baseline is skipped: it is slow, and no target depends on it.
const FENCED_KEYS_MAX: usize = 100_000;
/// Data sets above this size are skipped, because they exceed etcd's recommended database size.
const SHAPE_BYTES_MAX: usize = 2_000_000_000;

/// Measures a first sync of each size against a raw copy, and keeps the synchronized clusters for reuse.
pub async fn sizes(args: &Args, fixtures: &mut Fixtures) -> Result<Section> {
    let mut section = Section::new(format!("First sync by size, with values of {VALUE_BYTES} bytes"));
    let mut rss_bytes = 0;
    let mut times = Vec::new();
    for keys in args.sizes() {
        let mut pair = fixtures.take_pair(keys).await?;
        let label = format!("{} keys", thousands(keys as f64));
        let run = compare_with_baseline_copies(&mut section, args, &mut pair, &label).await?;
        rss_bytes = rss_bytes.max(run.rss_bytes);
        if keys == args.keys_or(KEYS) {
            compare_with_large_scope(&mut section, args, &pair.link.primary, keys, &label).await?;
        }
        times.push((label, run.wall * 1e6 / keys as f64));
        fixtures.keep_pair(pair);
    }
    if let [.., (smaller, baseline), (largest, micros)] = &times[..] {
        section
            .add(format!("{largest}: time per key"), *micros, "µs", "")
            .with_baseline(smaller, *baseline)
            .target(AtMost(1.15))
            .omit_from_summary();
    }
    section.add_memory("synchronizer", rss_bytes);
    Ok(section)
}

/// Measures larger values and other key layouts beside the raw pipe.
pub async fn shapes(args: &Args) -> Result<Section> {
    let mut section = Section::new("First sync with other value sizes and key layouts");
    let mut rss_bytes = 0;
    for (value_bytes, layout, shape) in [
        (1_024, Layout::DEFAULT, "of 1 KiB"),
        (8_192, Layout::DEFAULT, "of 8 KiB"),
        (VALUE_BYTES, Layout { kinds: 1, ..Layout::DEFAULT }, "of one kind"),
        (VALUE_BYTES, Layout { kinds: 1, namespaces: 1 }, "of one kind in one namespace"),
    ] {
        for keys in args.sizes().into_iter().filter(|keys| keys * value_bytes <= SHAPE_BYTES_MAX) {
            let mut pair = Pair::start(production_options(), data::with_namespaces(keys, value_bytes, layout)).await?;
            let label = format!("{} keys {shape}", thousands(keys as f64));
            rss_bytes =
                rss_bytes.max(compare_with_baseline_copies(&mut section, args, &mut pair, &label).await?.rss_bytes);
        }
    }
    section.add_memory("synchronizer", rss_bytes);
    Ok(section)
}

/// Measures a first sync beside `etcdctl make-mirror`.
pub async fn beside_make_mirror(args: &Args) -> Result<Section> {
    let keys = args.keys_or(KEYS);
    let mut section = Section::new(format!("First sync of {} keys of 1 KiB", thousands(keys as f64)));
    let Pair { link, mut items } =
        Pair::start(production_options(), data::with_namespaces(keys, 1_024, Layout::DEFAULT)).await?;
    items.sort();
    let mut ours = Vec::new();
    let mut mirror = Vec::new();
    for _ in 0..args.rounds {
        mirror.push(mirror_until(&link.primary, &items[items.len() - 1].0).await?);
        ours.push(etcd_sync(args, &link.primary, &link.primary.endpoint(0), &[]).await?);
    }
    let ours = Run::median(ours);
    let mirror = Run::median(mirror);
    section
        .add("Rate", keys as f64 / ours.wall, "keys/s", ours.profile_beside(&mirror))
        .with_baseline("make-mirror", keys as f64 / mirror.wall)
        .target(AtLeast(10.0));
    section.add_memory("synchronizer", ours.rss_bytes).omit_from_summary();
    Ok(section)
}

/// Measures how fast a standby accepts puts from memory, beside the batching that etcd-sync uses.
pub async fn ingest(args: &Args) -> Result<Section> {
    let keys = args.keys_or(KEYS);
    let mut section = Section::new(format!("Ingest of {} keys of 1 KiB from memory", thousands(keys as f64)));
    let Pair { link, items: unsorted } =
        Pair::start(production_options(), data::with_namespaces(keys, 1_024, Layout::DEFAULT)).await?;
    let mut sorted = unsorted.clone();
    sorted.sort();
    let puts = peers::TXN_PUTS;
    let at_once = peers::IN_FLIGHT;
    let variants = [
        ("sorted", &sorted, puts, at_once),
        ("unsorted", &unsorted, puts, at_once),
        ("sorted", &sorted, 32, at_once),
        ("sorted", &sorted, puts, 1),
        ("sorted", &sorted, puts, 32),
    ];
    let mut runs = variants.map(|_| Vec::new());
    for _ in 0..args.rounds {
        for ((_, items, puts, at_once), runs) in variants.into_iter().zip(&mut runs) {
            let items = stream::iter(items.iter().cloned().map(Ok));
            let write = async |standby: &Cluster| peers::write(&standby.client(), items, puts, at_once).await;
            runs.push(copy(&link.primary, write).await?);
        }
    }
    let runs = runs.map(Run::median);
    for ((order, _, puts, at_once), run) in variants.into_iter().zip(runs).skip(1) {
        let description = format!("{puts} puts per transaction, {at_once} at once, {order}");
        section
            .add(description, keys as f64 / run.wall, "keys/s", run.profile_beside(&runs[0]))
            .with_baseline("etcd-sync's batching", keys as f64 / runs[0].wall);
    }
    Ok(section)
}

/// Adds the rate, and our and the primary's CPU time, and returns etcd-sync's median. The pair ends up synchronized.
async fn compare_with_baseline_copies(section: &mut Section, args: &Args, pair: &mut Pair, label: &str) -> Result<Run> {
    let pages = peers::pages(&pair.items, false);
    let sweep = peers::pages(&pair.items, true);
    let primary = &pair.link.primary;
    let mut ours = Vec::new();
    let mut raw = Vec::new();
    let mut safe = Vec::new();
    let mut earlier = Vec::new();
    for _ in 0..args.rounds {
        pair.link.standby = Cluster::start(production_options()).await?;
        raw.push(copy(primary, async |standby| peers::raw_pipe(primary, standby, &pages).await).await?);
        if pair.items.len() <= FENCED_KEYS_MAX {
            safe.push(copy(primary, async |standby| fenced::pipe(primary, standby, &pages, &sweep).await).await?);
        }
        if let Some(args) = args.for_earlier_release() {
            earlier.push(etcd_sync(&args, primary, &primary.endpoint(0), &[]).await?);
        }
        ours.push(etcd_sync_into(args, primary, &pair.link.standby, &primary.endpoint(0), &[]).await?);
    }
    let keys = pair.items.len() as f64;
    let micros = |run: &Run| run.cpu[0] * 1e6 / keys;
    let rounds = |runs: &[Run]| runs.iter().map(|run| format!("{:.2}", micros(run))).collect::<Vec<_>>().join(", ");
    let cpu_note = format!("rounds: {}; baseline: {}", rounds(&ours), rounds(&raw));
    let [ours, raw] = [ours, raw].map(Run::median);
    let mut note = ours.profile_beside(&raw);
    if !safe.is_empty() {
        note += &format!("; the fenced pipe's ratio is {:.2}", raw.wall / Run::median(safe).wall);
    }
    section
        .add(format!("{label}: rate"), keys / ours.wall, "keys/s", note)
        .with_baseline("raw pipe", keys / raw.wall)
        .target(AtLeast(0.8));
    section
        .add(format!("{label}: primary's CPU time per key"), micros(&ours), "µs", cpu_note)
        .with_baseline("raw pipe", micros(&raw))
        .target(AtMost(1.25));
    section
        .add(format!("{label}: our CPU time per key"), ours.cpu[2] * 1e6 / keys, "µs", "")
        .with_baseline("the standby's etcd, for plain writes", raw.cpu[1] * 1e6 / keys)
        .target(AtMost(0.35));
    if !earlier.is_empty() {
        let earlier = Run::median(earlier);
        section.add_beside_release(
            &format!("{label}: rate"),
            [ours, earlier, raw].map(|run| keys / run.wall),
            "keys/s",
        );
        let cpu = [ours.cpu[2], earlier.cpu[2], raw.cpu[1]].map(|seconds| seconds * 1e6 / keys);
        section.add_beside_release(&format!("{label}: our CPU time per key"), cpu, "µs");
    }
    Ok(ours)
}

/// Adds the CPU time with many profiles and rules, none of which excludes a key.
async fn compare_with_large_scope(
    section: &mut Section,
    args: &Args,
    primary: &Cluster,
    keys: usize,
    label: &str,
) -> Result<()> {
    let profile = |number: usize| {
        let resource = if number % 10 < 3 { "*" } else { "widgets" };
        let class = ["local", "passive", "acts-outside"][number % 3];
        format!("- {{resources: ['{resource}.group-{number}.example.com'], class: {class}, why: A benchmark.}}\n")
    };
    let rule = |number: usize| match number % 4 {
        0 => format!("--rule=exclude * namespace=scratch-{number}"),
        1 => format!("--rule=exclude secrets namespace=team-{number:03} name=local-*"),
        2 => format!("--rule=exclude gears.group-{number}.example.com"),
        _ => format!("--rule=exclude configmaps name=cache-{number}-*"),
    };
    let file = NamedTempFile::new()?;
    std::fs::write(&file, String::from_iter((0..PROFILES).map(profile)))?;
    let mut flags = Vec::from_iter((0..RULES).map(rule));
    flags.push(format!("--profiles-file={}", file.path().display()));
    let flags = Vec::from_iter(flags.iter().map(String::as_str));
    let mut large = Vec::new();
    let mut default = Vec::new();
    for _ in 0..args.rounds {
        default.push(etcd_sync(args, primary, &primary.endpoint(0), &[]).await?);
        large.push(etcd_sync(args, primary, &primary.endpoint(0), &flags).await?);
    }
    let [large, default] = [large, default].map(|runs| Run::median(runs).cpu[2] * 1e6 / keys as f64);
    let what = format!("{label}: the same with {} more profiles and {RULES} rules", thousands(PROFILES as f64));
    section.add(what, large, "µs", "").with_baseline("without them", default).target(AtMost(1.05));
    Ok(())
}

/// Measures until make-mirror, which copies in key order, has reached `last`.
async fn mirror_until(primary: &Cluster, last: &[u8]) -> Result<Run> {
    let standby = Cluster::start(production_options()).await?;
    let mirror = async {
        let process = peers::make_mirror(&primary.endpoint(0), &standby)?;
        await_true("make-mirror has copied the key", WAIT, || async { Ok(standby.get(last).await?.is_some()) }).await?;
        Ok(process)
    };
    let (mut run, process) = timed(primary, &standby, std::process::id(), mirror).await?;
    run.cpu[2] = usage(process.id())?.cpu.as_secs_f64();
    Ok(run)
}
