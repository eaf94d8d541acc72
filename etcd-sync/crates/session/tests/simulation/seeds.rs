//! Chooses the seeds and runs a scenario with each of them.

use std::ops::Range;

use crate::world::Counts;

/// The number of seeds between two progress lines.
const PROGRESS_INTERVAL: u64 = 1_000;
/// A run continues after a failure, so that a long run finds every rare one. It stops at this number of failures.
const MAX_FAILURES: usize = 10;

/// The number of seeds in which a rare scenario must occur.
const SEARCHED_SEEDS_MAX: u64 = 3_000;

fn variable(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

/// The seeds to run. The default is 0 to 199. `make soak` runs 1,000 seeds, starting at `ETCD_SYNC_SEED`. `SIM_SEEDS`
/// overrides the number of seeds.
fn range() -> Range<u64> {
    let is_soak = std::env::var_os("ETCD_SYNC_SOAK").is_some();
    let (first, count) = if is_soak { (variable("ETCD_SYNC_SEED").unwrap_or(0), 1_000) } else { (0, 200) };
    first..first + variable("SIM_SEEDS").unwrap_or(count)
}

/// Runs `scenario` with the seeds from `first` on, until one reaches the event `name`.
///
/// Any change of behaviour gives a seed another course. The search then takes longer, and prints the seed to start with.
pub fn run_until(name: &str, first: u64, scenario: fn(u64) -> Counts) {
    let reaches = |seed: &u64| {
        let counts = std::panic::catch_unwind(|| scenario(*seed));
        counts.unwrap_or_else(|_| panic!("seed {seed} failed")).has_reached(name)
    };
    let seed = (first..first + SEARCHED_SEEDS_MAX).find(reaches);
    println!("{name}: seed {}", seed.unwrap_or_else(|| panic!("no seed tried: {name}")));
}

/// Runs `scenario` with every seed and passes the total counts to `assert_coverage`. With `SIM_SEED`, only replays that seed.
///
/// `test` is the filter that selects the calling test.
pub fn run(test: &str, scenario: fn(u64) -> Counts, assert_coverage: fn(&Counts)) {
    if let Some(seed) = variable("SIM_SEED") {
        println!("{test}, seed {seed}: {}", scenario(seed));
        return;
    }
    let (seeds, mut total, mut failed) = (range(), Counts::default(), Vec::new());
    for (done, seed) in (1_u64..).zip(seeds.clone()) {
        if let Ok(counts) = std::panic::catch_unwind(|| scenario(seed)) {
            total += counts;
        } else {
            println!(
                "To replay this failure: SIM_SEED={seed} cargo test -p etcd-sync-session --test simulation {test}"
            );
            failed.push(seed);
        }
        if failed.len() == MAX_FAILURES {
            break;
        }
        if done.is_multiple_of(PROGRESS_INTERVAL) {
            println!("{test}: {done} of {} seeds run, {} failed", seeds.end - seeds.start, failed.len());
        }
    }
    assert!(failed.is_empty(), "these seeds failed: {failed:?}");
    println!("{test}, seeds {seeds:?}: {total}");
    assert_coverage(&total);
}
