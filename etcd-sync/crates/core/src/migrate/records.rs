//! Decodes the checkpoint and the reason for a pause, and raises the format of a stored checkpoint.

use bytes::Bytes;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::etcd::kv::KeyValue;
use crate::link::fact::Fact;
use crate::link::format::Completeness;
use crate::link::state::{BadRecord, Checkpoint, Condition};
use crate::revision::StandbyRevision;

/// The fields of a stored checkpoint that decoding does not keep.
#[derive(Deserialize)]
struct Stored {
    format: u32,
    /// The `mod_revision` from before the format was raised. The next write of the checkpoint drops it.
    committed_at: Option<StandbyRevision>,
}

impl Stored {
    fn of(entry: &KeyValue) -> Option<Stored> {
        serde_json::from_slice(&entry.value).ok()
    }
}

impl Fact<Checkpoint> {
    /// Whether a release that cannot lift every guard would still promote this standby.
    pub fn has_earlier_format(&self) -> bool {
        self.entry().and_then(Stored::of).is_some_and(|stored| stored.format < Checkpoint::FORMAT)
    }

    /// The value that replaces a checkpoint of an earlier format. An unfinished rewind stays with the release that began it.
    pub fn raised(&self) -> Option<Bytes> {
        let known = self.known().filter(|known| self.has_earlier_format() && !known.is_rewinding())?;
        let mut value = json!(Checkpoint { writes: known.writes + 1, ..known });
        value["committed_at"] = self.mod_revision().into();
        Some(value.to_string().into())
    }

    /// The revision of the last commit, or 0. Raising the format is none, because the keys that other clients created
    /// before it would lose their origin.
    pub fn committed_at(&self) -> StandbyRevision {
        let before_raising = self.entry().and_then(Stored::of).and_then(|stored| stored.committed_at);
        before_raising.unwrap_or(StandbyRevision(self.mod_revision()))
    }
}

impl Checkpoint {
    /// Decodes a copy of the value. Read a cluster's key with [`Checkpoint::read`].
    pub fn decode(value: &[u8]) -> Result<Checkpoint, BadRecord> {
        let stored: Checkpoint = BadRecord::decode("checkpoint", Checkpoint::FORMAT, value)?;
        // Up to 4, the number of the format was the completeness.
        let completeness = Completeness::try_from(stored.format).unwrap_or(stored.completeness);
        Ok(Checkpoint { format: Checkpoint::FORMAT, completeness, ..stored })
    }
}

impl Condition {
    pub fn decode(value: &[u8]) -> serde_json::Result<Condition> {
        let mut fields: Map<String, Value> = serde_json::from_slice(value)?;
        // The name of the field in release 14450b8.
        if let Some(reason) = fields.remove("held") {
            fields.entry("paused").or_insert(reason);
        }
        serde_json::from_value(fields.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_of_every_format_keeps_its_completeness_and_is_written_in_format_6() {
        use Completeness::*;
        let cases = [(1, Complete, 1), (2, PausedKinds, 2), (3, PausedKinds, 2), (4, Rewinding, 4)];
        for (number, expected, written) in cases {
            for (format, base_format) in [(number, None), (5, Some(number)), (6, Some(number))] {
                let mut stored = json!({
                    "format": format, "primary": "1", "phase": "streaming", "revision": 1, "offset": 0, "epoch": 1,
                    "writes": 1, "scope": "", "seen": 1, "base": 1, "at_ms": 1,
                });
                if let Some(base_format) = base_format {
                    stored["base_format"] = base_format.into();
                }
                let checkpoint = Checkpoint::decode(stored.to_string().as_bytes()).unwrap();
                assert_eq!(checkpoint.completeness, expected, "{stored}");
                let rewritten: Value = serde_json::from_slice(&checkpoint.encode()).unwrap();
                assert_eq!((&rewritten["format"], &rewritten["base_format"]), (&json!(6), &json!(written)));

                let read = |value: Bytes, mod_revision| {
                    Checkpoint::read(Some(&KeyValue {
                        key: Bytes::new(),
                        value,
                        create_revision: 1,
                        mod_revision,
                        lease: 0,
                    }))
                };
                let raised = read(stored.to_string().into(), 7).raised().map(|value| read(value, 9));
                assert_eq!(raised.is_some(), format < 6 && expected != Rewinding, "{stored}");
                let Some(raised) = raised else { continue };
                assert_eq!((raised.has_earlier_format(), raised.committed_at()), (false, StandbyRevision(7)));
                let decoded = raised.known().unwrap();
                assert_eq!(decoded, Checkpoint { writes: 2, ..checkpoint });
                assert_eq!(read(decoded.encode(), 11).committed_at(), StandbyRevision(11));
            }
        }
    }
}
