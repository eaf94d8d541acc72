//! Decodes the checkpoint and the reason for a pause.

use serde_json::{Map, Value};

use crate::link::format::Completeness;
use crate::link::state::{BadRecord, Checkpoint, Condition};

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
    use serde_json::json;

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
            }
        }
    }
}
