//! Seeded simulation of two synchronizers, a primary and a standby, with faults at random moments. After every commit,
//! the standby must match its checkpoint exactly.
//!
//! `SIM_SEED=N cargo test -p etcd-sync-session --test simulation` replays one seed. Add `SIM_TRACE=TEXT` to print the
//! writes that contain the text. `SIM_SEEDS=N` runs more seeds. The printed digest changes only if the behaviour does,
//! so compare it before and after a refactoring.

mod brake;
mod controllers;
mod copy;
mod daemon;
mod digest;
mod histories;
mod killed_copy;
mod links;
mod loss;
mod mass_deletion;
mod model;
mod new_standby;
mod objects;
mod pair;
mod random;
mod repair;
mod restored;
mod rewind;
mod saving;
mod seeds;
mod streams;
mod waiting;
mod world;

use histories::Histories;
use links::Links;
use world::World;

#[test]
fn standby_converges_under_random_faults() {
    seeds::run("standby_converges_under", |seed| World::new(seed).run(), world::Counts::assert_coverage);
}

#[test]
fn rewind_to_any_revision_equals_the_primary() {
    seeds::run("rewind_to_any_revision", rewind::run, rewind::assert_coverage);
}

#[test]
fn no_restore_loses_data_without_approval() {
    seeds::run("no_restore_loses", |seed| Histories::new(seed).run(), histories::assert_coverage);
}

#[test]
fn the_promotion_of_one_link_stops_all_links() {
    seeds::run("the_promotion_of_one_link", |seed| Links::new(seed).run(), links::assert_coverage);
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
fn deferring_an_object_removes_its_live_copy_even_if_wrongly_listed_as_local() {
    World::new(1_043_364).run();
}

/// A command restores a copy whose deletion is already applied, and the primary's next object of that name waits.
#[test]
fn restored_key_is_removed_if_the_primary_deleted_it() {
    World::new(1_025_379).run();
}

/// A Job of the standby's own controller changes before the ledger lists it, and the primary has a Job of that name.
#[test]
fn untracked_standby_job_is_deleted_before_same_name_primary_job_is_copied() {
    World::new(1_041_889).run();
}

/// A value is sent twice and then deleted by another client. The transaction that restores it arrives late.
#[test]
fn delayed_repair_of_a_deleted_key_is_not_flagged_as_a_duplicate_write() {
    World::new(2_053_682).run();
}

/// A new recorder starts between the creation of a local key and its next edit, before the ledger lists that key.
#[test]
fn rewind_leaves_a_new_local_key_alone_after_the_log_is_continued() {
    for seed in [1_760, 4_089] {
        rewind::run(seed);
    }
}

/// An audit reads the standby just before a new key is written.
#[test]
fn new_key_that_an_audit_missed_is_not_uncertain_in_a_rewind() {
    rewind::run(6_179);
}

/// Another client replaces a copy that the primary created after the rewind's target. The replacement is local, and stays.
#[test]
fn rewind_keeps_the_replacement_of_a_newer_copy() {
    rewind::run(20_280_954);
}

/// A command restores a replaced copy after the primary has deleted its key. The next resync deletes that copy.
#[test]
fn resync_deletes_a_restored_copy_that_overwrote_its_replacement() {
    World::new(20_270_881).run();
}
