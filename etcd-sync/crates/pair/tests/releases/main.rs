//! Tests that the current build opens what each release stored, from its recordings in `tests/testdata/`. `make soak`
//! also runs the releases' programs. The scenarios that make the recordings also show the current build's interface.

mod build;
mod guarded_scenario;
mod guards;
mod interface;
mod journal;
mod live;
mod record_release;
mod recorder;
mod recording;
mod records;
mod removed_settings;
mod roles;
mod scenario;
mod short_help;
mod undo_log;

/// The release with a role for each link.
const FIRST: &str = "14450b8";

/// The release with a role for each cluster.
const SECOND: &str = "c497b89";

/// The last release that stored sentences as evidence.
const THIRD: &str = "082be663";

/// The first release with an undo log.
const FOURTH: &str = "35ce0624";

/// Version 0.5.0, the last release without holds.
const FIFTH: &str = "080524d9";

/// Version 0.6.0, the last release without a pod block.
const SIXTH: &str = "8e7b747c";

/// Version 0.7.0.
const SEVENTH: &str = "c69e705d";

const RELEASES: [&str; 7] = [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH];

/// The releases that also have a recording of the scenario with guards.
const GUARDED_RELEASES: [&str; 1] = [SEVENTH];

/// The release whose replicas run beside the current build's during an upgrade.
const LAST: &str = RELEASES[RELEASES.len() - 1];
