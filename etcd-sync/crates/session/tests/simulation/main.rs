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
mod regressions;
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
