//! The ID of an etcd cluster.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The ID of an etcd cluster. As text and in JSON, it is hexadecimal, as in etcdctl's tables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u64);

impl ClusterId {
    /// The ID in a record that names no cluster. Its text is empty.
    pub const UNKNOWN: ClusterId = ClusterId(0);

    pub fn is_unknown(self) -> bool {
        self == ClusterId::UNKNOWN
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_unknown() { Ok(()) } else { write!(f, "{:x}", self.0) }
    }
}

impl FromStr for ClusterId {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<ClusterId, ParseIntError> {
        if text.is_empty() { Ok(ClusterId::UNKNOWN) } else { u64::from_str_radix(text, 16).map(ClusterId) }
    }
}

impl Serialize for ClusterId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ClusterId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ClusterId, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(|_| de::Error::custom("expected a cluster ID of up to 16 hexadecimal digits"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_what_every_release_stored() {
        for (id, text) in [(0, ""), (0xa, "a"), (0xcdf8_18a1_94e3_a8f1, "cdf818a194e3a8f1")] {
            assert_eq!(ClusterId(id).to_string(), text);
            assert_eq!(text.parse(), Ok(ClusterId(id)));
        }
        assert!("east".parse::<ClusterId>().is_err());
    }
}
