//! Decodes the header of a protobuf object: `runtime.Unknown` around a message whose first field is its `ObjectMeta`.
//!
//! Tags are those of apimachinery's `runtime/generated.proto` and `meta/v1/generated.proto`. As protobuf specifies,
//! duplicate messages are merged, and the last duplicate of a scalar field wins.

use super::{DecodeError, Encoding, Header, LOCK_KINDS, Owner, is_kept};
use crate::wire::{Field, WireError, fields, lossy};

/// Decodes the bytes after the magic prefix.
pub(super) fn header(envelope: &[u8]) -> Result<Header, DecodeError> {
    let mut header = Header::default();
    let mut object = None;
    for field in fields(envelope) {
        let (tag, field) = field.map_err(|_| ENVELOPE)?;
        match tag {
            1 => type_meta(&mut header, field).map_err(|_| ENVELOPE)?,
            2 => object = Some(field.bytes().map_err(|_| ENVELOPE)?),
            3 if !field.bytes().map_err(|_| ENVELOPE)?.is_empty() => return Err(ENCODED),
            _ => {}
        }
    }
    let has_metadata = match object {
        Some(object) => metadata_of(&mut header, object).map_err(|_| METADATA)?,
        None => false,
    };
    if header.kind.is_empty() || !has_metadata {
        return Err(DecodeError::NotAnObject(Encoding::Protobuf));
    }
    Ok(header)
}

const ENVELOPE: DecodeError = DecodeError::Malformed("protobuf (its envelope)");
const ENCODED: DecodeError = DecodeError::Malformed("protobuf (a content encoding, which no API server uses)");
const METADATA: DecodeError = DecodeError::Malformed("protobuf (the object's fields or its metadata)");

fn type_meta(header: &mut Header, message: Field) -> Result<(), WireError> {
    for field in fields(message.bytes()?) {
        match field? {
            (1, text) => header.api_version = text.text()?,
            (2, text) => header.kind = text.text()?,
            _ => {}
        }
    }
    Ok(())
}

/// Reads an object's metadata, and skips its other fields. Returns false if there is no metadata.
fn metadata_of(header: &mut Header, object: &[u8]) -> Result<bool, WireError> {
    let mut found = false;
    for field in fields(object) {
        if let (1, message) = field? {
            found = true;
            metadata(header, message.bytes()?)?;
        }
    }
    Ok(found)
}

fn metadata(header: &mut Header, message: &[u8]) -> Result<(), WireError> {
    for field in fields(message) {
        match field? {
            (1, text) => header.name = text.text()?,
            (3, text) => header.namespace = text.text()?,
            (5, text) => header.uid = text.text()?,
            (8, time) => header.created = seconds(time)?,
            (9, time) => {
                time.bytes()?;
                header.deleting = true;
            }
            (11, entry) => {
                let (key, value) = pair(entry)?;
                header.labels.push((lossy(key), lossy(value)));
            }
            (12, entry) => {
                let (key, value) = pair(entry)?;
                if LOCK_KINDS.contains(&header.kind.as_str()) {
                    header.annotation_names.push(lossy(key));
                }
                if is_kept(key) {
                    header.annotations.push((lossy(key), lossy(value)));
                }
            }
            (13, message) => header.owners.push(owner(message)?),
            (14, text) => header.finalizers.push(text.text()?),
            _ => {}
        }
    }
    Ok(())
}

/// Decodes a `Time`. The zero time is encoded as an empty message.
fn seconds(time: Field) -> Result<Option<i64>, WireError> {
    let mut seconds = None;
    for field in fields(time.bytes()?) {
        if let (1, number) = field? {
            seconds = Some(number.number()?.cast_signed());
        }
    }
    Ok(seconds)
}

/// The key and the value of a map's entry.
pub(crate) fn pair<'a>(entry: Field<'a>) -> Result<(&'a [u8], &'a [u8]), WireError> {
    let mut pair: (&'a [u8], &'a [u8]) = (&[], &[]);
    for field in fields(entry.bytes()?) {
        match field? {
            (1, key) => pair.0 = key.bytes()?,
            (2, value) => pair.1 = value.bytes()?,
            _ => {}
        }
    }
    Ok(pair)
}

fn owner(message: Field) -> Result<Owner, WireError> {
    let mut owner = Owner::default();
    for field in fields(message.bytes()?) {
        match field? {
            (1, text) => owner.kind = text.text()?,
            (3, text) => owner.name = text.text()?,
            (4, text) => owner.uid = text.text()?,
            (5, text) => owner.api_version = text.text()?,
            (6, flag) => owner.controller = flag.number()? != 0,
            (7, flag) => owner.block_owner_deletion = flag.number()? != 0,
            _ => {}
        }
    }
    Ok(owner)
}
