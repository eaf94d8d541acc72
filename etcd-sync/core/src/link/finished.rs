//! Jobs that have run to their end: the standby runs its copies too, and removes them when they are done. They are on record beside the
//! mirrored keys that others have changed, and not put back: they would run again.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::link::foreign::header;
use crate::object::encryption::Keyring;
use crate::object::job;
use crate::object::object_key::ObjectKey;
use crate::scope::Scope;

/// The entry of such a key on the record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Finished {
    /// The UID of the Job: another one of the same name is to be run.
    pub finished_uid: String,
}

impl Finished {
    /// What to put on record of a key that somebody deleted on the standby, where it had this value; `None`: it has not run to its end.
    pub fn of(scope: &Scope, keyring: &Keyring, key: &[u8], value: &Bytes) -> Option<Finished> {
        let is_over = is_job(scope, key) && is_finished(keyring, key, value);
        let header = is_over.then(|| header(keyring, key, value)).flatten()?;
        Some(Finished { finished_uid: header.uid })
    }

    /// As it is stored.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).unwrap_or_default().into()
    }

    /// `None`: an entry of a key that is on record for another reason.
    pub fn decode(entry: &[u8]) -> Option<Finished> {
        serde_json::from_slice(entry).ok()
    }
}

/// Whether a key is a Job's.
fn is_job(scope: &Scope, key: &[u8]) -> bool {
    let object = scope.split(key).and_then(|(_, relative)| ObjectKey::parse(relative));
    object.is_some_and(|object| object.group.is_none() && object.resource == "jobs")
}

/// Whether the Job of this value has run to its end, as far as it can be read.
fn is_finished(keyring: &Keyring, key: &[u8], value: &Bytes) -> bool {
    keyring.decrypt(key, value).is_ok_and(|plain| job::has_ended(&plain))
}
