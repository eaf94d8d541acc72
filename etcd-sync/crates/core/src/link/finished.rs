//! Finished Jobs. The standby also runs its copy of a Job, and removes it afterwards. Such a Job is recorded in the
//! ledger of edited keys and is not repaired, because it would run again.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::codec::unversioned_entry;
use crate::link::foreign::header;
use crate::object::encryption::Keyring;
use crate::object::job;
use crate::scope::Scope;

/// Ledger entry of a Job that the standby has finished and removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Finished {
    /// The UID distinguishes the Job from a later one with the same name, which must run.
    pub finished_uid: String,
}

unversioned_entry!(Finished);

impl Finished {
    /// The entry for a key that was deleted on the standby, if its last `value` was a finished Job.
    pub fn of(scope: &Scope, keyring: &Keyring, key: &[u8], value: &Bytes) -> Option<Finished> {
        let has_finished = is_job(scope, key) && is_finished(keyring, key, value);
        let header = has_finished.then(|| header(keyring, key, value)).flatten()?;
        Some(Finished { finished_uid: header.uid })
    }
}

fn is_job(scope: &Scope, key: &[u8]) -> bool {
    let object = scope.object_key(key);
    object.is_some_and(|object| object.group.is_none() && object.resource == "jobs")
}

/// Whether the Job has ended. False if it cannot be decrypted.
fn is_finished(keyring: &Keyring, key: &[u8], value: &Bytes) -> bool {
    keyring.decrypt(key, value).is_ok_and(|plain| job::has_ended(&plain))
}
