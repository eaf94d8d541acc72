//! Deserializes a header from JSON or CBOR, as leniently as the API server reads a stored custom resource. A metadata
//! field of the wrong type counts as absent, and `null` as the zero value. Keys are case-sensitive, and the last
//! duplicate wins.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::{DecodeError, Encoding, Header, Owner, is_kept};
use crate::stored::unix_seconds;

/// The parts of an object that a header is made of.
#[derive(Default)]
pub(super) struct Object {
    api_version: String,
    kind: String,
    metadata: Option<Header>,
}

impl Object {
    /// The header, if the value is an object.
    pub fn into_header(self, form: Encoding) -> Result<Header, DecodeError> {
        match self.metadata {
            Some(metadata) if !self.kind.is_empty() => {
                Ok(Header { api_version: self.api_version, kind: self.kind, ..metadata })
            }
            _ => Err(DecodeError::NotAnObject(form)),
        }
    }
}

/// A value read as a `T`; none when it is of another type.
pub(super) struct Loose<T>(pub Option<T>);

/// Builds a value from the JSON types that it accepts. `null` gives the default.
pub(super) trait LenientDecode: Default {
    fn text(_: &str) -> Option<Self> {
        None
    }

    fn flag(_: bool) -> Option<Self> {
        None
    }

    fn list<'de, A: SeqAccess<'de>>(mut list: A) -> Result<Option<Self>, A::Error> {
        while list.next_element::<IgnoredAny>()?.is_some() {}
        Ok(None)
    }

    fn map<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<Self>, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(None)
    }
}

impl LenientDecode for String {
    fn text(text: &str) -> Option<String> {
        Some(text.to_owned())
    }
}

impl LenientDecode for bool {
    fn flag(flag: bool) -> Option<bool> {
        Some(flag)
    }
}

/// Whether a timestamp field is set.
#[derive(Default)]
struct IsSet(bool);

impl LenientDecode for IsSet {
    fn text(text: &str) -> Option<IsSet> {
        Some(IsSet(!text.is_empty()))
    }
}

impl<T: LenientDecode> LenientDecode for Vec<T> {
    fn list<'de, A: SeqAccess<'de>>(mut list: A) -> Result<Option<Vec<T>>, A::Error> {
        let mut all = Some(Vec::new());
        while let Some(Loose(element)) = list.next_element()? {
            all = all.zip(element).map(|(mut all, element)| {
                all.push(element);
                all
            });
        }
        Ok(all)
    }
}

/// A time, in Unix seconds; none when it cannot be read.
#[derive(Default)]
struct Seconds(Option<i64>);

impl LenientDecode for Seconds {
    fn text(text: &str) -> Option<Seconds> {
        Some(Seconds(unix_seconds(text)))
    }
}

/// A map of strings. With `ANNOTATIONS`, it has only the keys in [`crate::ANNOTATIONS_KEPT`].
#[derive(Default)]
struct Pairs<const ANNOTATIONS: bool>(Vec<(String, String)>);

impl<const ANNOTATIONS: bool> LenientDecode for Pairs<ANNOTATIONS> {
    fn map<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<Self>, A::Error> {
        let mut pairs = Pairs::default();
        let mut is_valid = true;
        while let Some(Key(key)) = map.next_key()? {
            if ANNOTATIONS && !is_kept(key.as_bytes()) {
                map.next_value::<IgnoredAny>()?;
                continue;
            }
            match map.next_value()? {
                Loose(Some(value)) => pairs.0.push((key, value)),
                Loose(None) => is_valid = false,
            }
        }
        Ok(is_valid.then_some(pairs))
    }
}

/// Assigns a map's values to fields by key. A value of the wrong type is skipped, and makes the result false.
macro_rules! fields {
    ($map:ident, $($key:literal => $place:expr),* $(,)?) => {{
        let mut is_valid = true;
        while let Some(Key(key)) = $map.next_key()? {
            match key.as_str() {
                $($key => match $map.next_value()? {
                    Loose(Some(value)) => $place = value,
                    Loose(None) => is_valid = false,
                },)*
                _ => {
                    $map.next_value::<IgnoredAny>()?;
                }
            }
        }
        is_valid
    }};
}

impl LenientDecode for Object {
    fn map<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<Object>, A::Error> {
        let mut object = Object::default();
        fields!(map,
            "apiVersion" => object.api_version,
            "kind" => object.kind,
            "metadata" => object.metadata,
        );
        Ok(Some(object))
    }
}

impl<T: LenientDecode> LenientDecode for Option<T> {
    fn map<'de, A: MapAccess<'de>>(map: A) -> Result<Option<Option<T>>, A::Error> {
        Ok(T::map(map)?.map(Some))
    }
}

impl LenientDecode for Header {
    fn map<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<Header>, A::Error> {
        let mut header = Header::default();
        let mut created = Seconds(None);
        let mut deleting = IsSet(false);
        let mut labels = Pairs::<false>::default();
        let mut annotations = Pairs::<true>::default();
        fields!(map,
            "name" => header.name,
            "namespace" => header.namespace,
            "uid" => header.uid,
            "creationTimestamp" => created,
            "deletionTimestamp" => deleting,
            "labels" => labels,
            "annotations" => annotations,
            "ownerReferences" => header.owners,
            "finalizers" => header.finalizers,
        );
        Ok(Some(Header {
            created: created.0,
            deleting: deleting.0,
            labels: labels.0,
            annotations: annotations.0,
            ..header
        }))
    }
}

impl LenientDecode for Owner {
    fn map<'de, A: MapAccess<'de>>(mut map: A) -> Result<Option<Owner>, A::Error> {
        let mut owner = Owner::default();
        let is_valid = fields!(map,
            "apiVersion" => owner.api_version,
            "kind" => owner.kind,
            "name" => owner.name,
            "uid" => owner.uid,
            "controller" => owner.controller,
            "blockOwnerDeletion" => owner.block_owner_deletion,
        );
        Ok(is_valid.then_some(owner))
    }
}

impl<'de, T: LenientDecode> Deserialize<'de> for Loose<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Loose<T>, D::Error> {
        from.deserialize_any(LooseVisitor(PhantomData)).map(Loose)
    }
}

struct LooseVisitor<T>(PhantomData<T>);

impl<'de, T: LenientDecode> Visitor<'de> for LooseVisitor<T> {
    type Value = Option<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<Option<T>, E> {
        Ok(Some(T::default()))
    }

    fn visit_bool<E>(self, flag: bool) -> Result<Option<T>, E> {
        Ok(T::flag(flag))
    }

    fn visit_i64<E>(self, _: i64) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Option<T>, E> {
        Ok(None)
    }

    fn visit_str<E>(self, text: &str) -> Result<Option<T>, E> {
        Ok(T::text(text))
    }

    fn visit_bytes<E>(self, text: &[u8]) -> Result<Option<T>, E> {
        Ok(T::text(&String::from_utf8_lossy(text)))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Option<T>, A::Error> {
        T::list(list)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Option<T>, A::Error> {
        T::map(map)
    }
}

/// A map key. CBOR keys that are not strings match no field.
struct Key(String);

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Key, D::Error> {
        Ok(Key(Loose::deserialize(from)?.0.unwrap_or_default()))
    }
}
