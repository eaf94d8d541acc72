//! JSON documents that a resource stores in base64.

use std::fmt;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

/// The bytes of a JSON document. They can contain Secrets, so `Debug` prints only the length.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Raw(pub Arc<[u8]>);

impl Raw {
    /// Encodes a document.
    pub fn of(value: &Value) -> Raw {
        Raw(value.to_string().into_bytes().into())
    }

    /// Decodes the document. The parser's error is dropped, because it can quote the contents.
    pub fn parse<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_slice(&self.0).ok()
    }
}

impl fmt::Debug for Raw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Raw({} bytes)", self.0.len())
    }
}

impl Serialize for Raw {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Raw {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Raw, D::Error> {
        let bytes = BASE64_STANDARD.decode(String::deserialize(input)?);
        bytes.map(|bytes| Raw(bytes.into())).map_err(|_| D::Error::custom("invalid base64"))
    }
}
