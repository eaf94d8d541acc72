//! Tests compatibility with each earlier release: against its recorded state and interface (`tests/testdata/`), and in
//! `make soak` against its binaries.

mod accept_flags;
mod approvals;
mod build;
mod flags;
mod live;
mod passive;
mod plans;
mod recording;
mod records;
mod roles;
mod runs;
mod scenario;
mod short_help;
mod surface;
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

const RELEASES: [&str; 6] = [FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH];
