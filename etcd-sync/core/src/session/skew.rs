//! Pausing the kinds that the standby cannot take while the two clusters run different versions ([`crate::link::paused`]).

use bytes::Bytes;

use super::commit::Changes;
use super::shared::Shared;
use super::{Ended, Note, Refusal};
use crate::etcd::request::Op;
use crate::link::format;
use crate::link::paused::Pause;
use crate::object::Header;
use crate::object::object_key::ObjectKey;

impl Shared {
    /// Pauses a resource for the rest of the session.
    pub(super) fn pause_kind(&mut self, resource: &str, pause: Pause) -> Result<(), Ended> {
        let why = pause.line(resource);
        if self.skew.format < format::PAUSED_KINDS {
            return Err(Ended::Refused(Refusal::OlderReplica { why }));
        }
        let pause = match self.skew.paused.0.get(resource) {
            Some(before) => pause.with(before),
            None => pause,
        };
        if self.skew.paused.0.insert(resource.to_owned(), pause).is_none() {
            self.out.note(Note::KindPaused { why });
        }
        Ok(())
    }

    /// Whether a value of the primary is passed over.
    pub(super) fn is_paused(&mut self, key: &Bytes, object: &ObjectKey<'_>, header: &Header) -> Result<bool, Ended> {
        if !self.skew.paused.covers(&self.ctx.scope, key, header) {
            if self.skew.served.as_ref().is_none_or(|served| served.reads(object.resource, &header.api_version)) {
                return Ok(false);
            }
            self.pause_kind(&object.resource_name(), Pause::Unserved { stored: header.api_version.clone() })?;
        }
        if let Some(kept) = self.skew.paused.0.get_mut(&object.resource_name()).and_then(Pause::kept_mut) {
            kept.lacks_objects = true;
        }
        // Its copy, if there is one, proves nothing about the primary from now on.
        self.standby.edited.add_edited(Bytes::copy_from_slice(key), 0);
        *self.out.stats.skipped.entry("paused_kind").or_default() += 1;
        Ok(true)
    }

    /// Records what is paused, if that has changed: before the checkpoint passes what was passed over. Only while nothing is under way.
    pub(super) fn try_commit_paused(&mut self) -> bool {
        if self.skew.recorded == self.skew.paused {
            return false;
        }
        self.skew.recorded = self.skew.paused.clone();
        let key = self.ctx.fence.keys.paused_kinds.clone();
        let op = match self.skew.paused.is_empty() {
            true => Op::Delete { key },
            false => Op::Put { key, value: self.skew.paused.encode(), lease: 0 },
        };
        self.commit_checkpoint(self.standby.checkpoint.clone(), Changes { ops: vec![op], ..Changes::default() });
        true
    }
}
