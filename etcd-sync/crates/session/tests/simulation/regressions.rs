//! Rare scenarios in which the simulation has found a fault. The simulation counts each under its name here, and its test
//! fails unless the scenario still occurs. A scenario that can be scripted with `Pair` needs no seed, and does not belong here.

use crate::histories::Histories;
use crate::rewind;
use crate::seeds::run_until;

/// A key with an older entry in the ledger of edited keys is edited during a copy, and the next session finds the edit.
pub const EDIT_DURING_COPY: &str = "edited during a copy, with an older entry";

#[test]
fn an_edit_during_a_copy_is_still_repaired_by_the_next_session() {
    run_until(EDIT_DURING_COPY, 33, |seed| Histories::new(seed).run());
}

/// The primary is restored again during a resync, and then writes a key whose value only the standby has.
pub const SECOND_RESTORE: &str = "overwritten after a second restore";

#[test]
fn a_second_restore_during_a_resync_loses_no_value() {
    run_until(SECOND_RESTORE, 237, |seed| Histories::new(seed).run());
}

/// A new recorder starts between the creation of a local key and its next edit, before the ledger lists that key.
pub const UNLISTED_AT_NEW_RECORDER: &str = "local key edited after a new recorder began";

#[test]
fn rewind_leaves_a_new_local_key_alone_after_the_log_is_continued() {
    run_until(UNLISTED_AT_NEW_RECORDER, 1_760, rewind::run);
}
