//! Rare scenarios in which the simulation has found a fault. The simulation counts each under its name here, and its test
//! fails unless the scenario still occurs.

use crate::histories::Histories;
use crate::rewind;
use crate::seeds::run_until;
use crate::world::World;

/// A key with an older entry in the ledger of edited keys is edited during a copy, and the next session finds the edit.
pub const EDIT_DURING_COPY: &str = "edited during a copy, with an older entry";

#[test]
fn an_edit_during_a_copy_is_still_repaired_by_the_next_session() {
    run_until(EDIT_DURING_COPY, 1_005_424, |seed| Histories::new(seed).run());
}

/// The primary is restored again during a resync, and then writes a key whose value only the standby has.
pub const SECOND_RESTORE: &str = "overwritten after a second restore";

#[test]
fn a_second_restore_during_a_resync_loses_no_value() {
    run_until(SECOND_RESTORE, 1_033_249, |seed| Histories::new(seed).run());
}

/// A value starts to wait while the ledger still lists its live copy as local, because the standby's watch is behind.
pub const WAITS_WHILE_LISTED: &str = "starts to wait while listed as local";

#[test]
fn deferring_an_object_removes_its_live_copy_even_if_wrongly_listed_as_local() {
    run_until(WAITS_WHILE_LISTED, 1_043_364, |seed| World::new(seed).run());
}

/// A command restores a copy whose deletion is already applied, and the primary's next object of that name waits.
pub const RESTORED_BEFORE_WAITING: &str = "restored after its deletion, and the next object waits";

#[test]
fn restored_key_is_removed_if_the_primary_deleted_it() {
    run_until(RESTORED_BEFORE_WAITING, 1_025_379, |seed| World::new(seed).run());
}

/// A Job of the standby's own controller changes before the ledger lists it, and is deleted for the primary's Job.
pub const UNLISTED_JOB_EDITED: &str = "own Job edited before it was listed";

#[test]
fn untracked_standby_job_is_deleted_before_same_name_primary_job_is_copied() {
    run_until(UNLISTED_JOB_EDITED, 1_041_889, |seed| World::new(seed).run());
}

/// A value is sent twice and then changed by another client. The transaction that restores it arrives late.
pub const LATE_REPAIR: &str = "late repair of a repeated write";

#[test]
fn delayed_repair_of_a_deleted_key_is_not_flagged_as_a_duplicate_write() {
    run_until(LATE_REPAIR, 2_053_682, |seed| World::new(seed).run());
}

/// A new recorder starts between the creation of a local key and its next edit, before the ledger lists that key.
pub const UNLISTED_AT_NEW_RECORDER: &str = "local key edited after a new recorder began";

#[test]
fn rewind_leaves_a_new_local_key_alone_after_the_log_is_continued() {
    run_until(UNLISTED_AT_NEW_RECORDER, 1_760, rewind::run);
}

/// An audit reads the standby just before a new key is written, and so suspects that key. A rewind then changes the key.
pub const MISSED_BY_AUDIT: &str = "rewind of a key that an audit missed";

#[test]
fn new_key_that_an_audit_missed_is_not_uncertain_in_a_rewind() {
    run_until(MISSED_BY_AUDIT, 6_179, rewind::run);
}

/// Another client replaces a copy that the primary created after the rewind's target. The replacement is local, and stays.
pub const REPLACED_NEWER_COPY: &str = "rewind to before a copy that was replaced";

#[test]
fn rewind_keeps_the_replacement_of_a_newer_copy() {
    run_until(REPLACED_NEWER_COPY, 20_280_954, rewind::run);
}

/// A command restores a replaced copy after the primary has deleted its key. The next resync deletes that copy.
pub const RESTORED_OVER_REPLACEMENT: &str = "restored over its replacement, and swept";

#[test]
fn resync_deletes_a_restored_copy_that_overwrote_its_replacement() {
    run_until(RESTORED_OVER_REPLACEMENT, 20_270_881, |seed| World::new(seed).run());
}
