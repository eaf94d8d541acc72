//! Seeded simulation: two synchronizers, a primary and a standby, all modelled; anything that may happen happens, at any
//! moment, in any order. After every commit the standby must be exactly what its checkpoint says.
//!
//! `SIM_SEED=N cargo test -p etcd-sync-session --test simulation` replays one seed, `SIM_TRACE=KEY`
//! beside it shows what was written to the keys that hold the text; `SIM_SEEDS=N` runs more seeds. The digest printed at the
//! end stays the same as long as the synchronizer does the same: compare it before and after a refactoring.

mod brake;
mod controllers;
mod copy;
mod daemon;
mod digest;
mod healing;
mod histories;
mod links;
mod mass;
mod model;
mod objects;
mod pair;
mod random;
mod restored;
mod saving;
mod streams;
mod waiting;
mod world;

use histories::Histories;
use links::Links;
use world::World;

/// The seeds to run: 0 to 199, or in `make soak` 1,000 from `ETCD_SYNC_SEED` on. `SIM_SEEDS` sets their number.
fn seeds() -> std::ops::Range<u64> {
    let number =
        |name: &str| Some(std::env::var(name).ok()?.parse().unwrap_or_else(|_| panic!("{name} must be a number")));
    let is_soak = std::env::var_os("ETCD_SYNC_SOAK").is_some();
    let (first, count) = if is_soak { (number("ETCD_SYNC_SEED").unwrap_or(0), 1_000) } else { (0, 200) };
    first..first + number("SIM_SEEDS").unwrap_or(count)
}

#[test]
fn any_order_of_faults_leaves_the_standby_exact() {
    if let Ok(seed) = std::env::var("SIM_SEED") {
        let counts = World::new(seed.parse().expect("SIM_SEED is a number")).run();
        println!("seed {seed}: {counts}");
        return;
    }
    let seeds = seeds();
    let mut total = world::Counts::default();
    for seed in seeds.clone() {
        let run = std::panic::catch_unwind(|| World::new(seed).run());
        let Ok(counts) = run else {
            panic!("seed {seed} failed; replay: SIM_SEED={seed} cargo test -p etcd-sync-session --test simulation");
        };
        total += counts;
    }
    println!("seeds {seeds:?}: {total}");
    total.must_have_tried_everything();
}

#[test]
fn no_restore_loses_what_no_word_was_given_for() {
    if let Ok(seed) = std::env::var("SIM_SEED") {
        let counts = Histories::new(seed.parse().expect("SIM_SEED is a number")).run();
        println!("seed {seed}: {counts}");
        return;
    }
    let seeds = seeds();
    let mut total = world::Counts::default();
    for seed in seeds.clone() {
        let run = std::panic::catch_unwind(|| Histories::new(seed).run());
        let Ok(counts) = run else {
            panic!(
                "seed {seed} failed; replay: SIM_SEED={seed} cargo test -p etcd-sync-session --test simulation no_restore_loses"
            );
        };
        total += counts;
    }
    println!("seeds {seeds:?} with restores: {total}");
    histories::must_have_tried_everything(&total);
}

#[test]
fn the_promotion_of_one_link_ends_all() {
    let seeds = seeds();
    let one = std::env::var("SIM_SEED").ok().map(|text| text.parse().expect("SIM_SEED is a number"));
    let mut total = world::Counts::default();
    for seed in one.map_or(seeds, |seed| seed..seed + 1) {
        let run = std::panic::catch_unwind(|| Links::new(seed).run());
        let Ok(counts) = run else {
            panic!(
                "seed {seed} failed; replay: SIM_SEED={seed} cargo test -p etcd-sync-session --test simulation the_promotion"
            );
        };
        total += counts;
    }
    println!("two links: {total}");
    if one.is_none() {
        links::must_have_tried_everything(&total);
    }
}

/// A key with an older entry in the ledger of edited keys is edited during a copy, and again before the next session.
#[test]
fn an_edit_during_a_copy_is_still_repaired_by_the_next_session() {
    Histories::new(1_005_424).run();
}

/// The primary is restored again during an approved resync, and then creates a key that only the standby has.
#[test]
fn a_second_restore_during_a_resync_loses_no_value() {
    for seed in [1_033_249, 1_036_614] {
        Histories::new(seed).run();
    }
}

/// A value starts to wait while the ledger still lists its live copy as local, because the standby's watch is behind.
#[test]
fn an_outdated_ledger_entry_keeps_no_copy_live() {
    World::new(1_043_364).run();
}

/// A command restores a copy whose deletion is already applied, and the primary's next object of that name waits.
#[test]
fn a_restored_copy_does_not_outlive_its_deletion() {
    World::new(1_025_379).run();
}

/// A Job of the standby's own controller changes before the ledger lists it, and the primary has a Job of that name.
#[test]
fn an_unlisted_namesake_is_deleted_first() {
    World::new(1_041_889).run();
}
