//! The JSON encoding of the values that a link stores, and of enums with fixed names.

/// Gives a type with a `format` field its `FORMAT`, `encode` and `decode`. Error messages call it by `name`.
#[macro_export]
macro_rules! versioned_record {
    ($record:ty, name: $name:literal, format: $format:literal) => {
        impl $record {
            /// The format that this program writes, and the newest that it reads.
            pub const FORMAT: u32 = $format;

            pub fn encode(&self) -> ::bytes::Bytes {
                ::serde_json::to_vec(self).expect("it has only plain fields").into()
            }

            pub fn decode(value: &[u8]) -> Result<Self, $crate::link::state::BadRecord> {
                $crate::link::state::BadRecord::decode($name, Self::FORMAT, value)
            }
        }
    };
}

/// Gives a type without a `format` field its `encode` and `decode`.
macro_rules! unversioned_entry {
    ($entry:ty) => {
        impl $entry {
            pub fn encode(&self) -> ::bytes::Bytes {
                ::serde_json::to_vec(self).expect("it has only plain fields").into()
            }

            /// Returns `None` for an entry of another type.
            pub fn decode(entry: &[u8]) -> Option<Self> {
                ::serde_json::from_slice(entry).ok()
            }
        }
    };
}

pub(crate) use unversioned_entry;

/// Defines an enum whose variants have fixed names. `Enum::method` names the method that returns the serialized name.
#[macro_export]
macro_rules! named_enum {
    ($(#[$attribute:meta])* $enum:ident::$method:ident { $($(#[$each:meta])* $variant:ident = $name:literal,)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
        $(#[$attribute])*
        pub enum $enum {
            $($(#[$each])* #[serde(rename = $name)] $variant,)*
        }

        impl $enum {
            /// All variants, in the order of their definition.
            pub const ALL: [$enum; [$($name),*].len()] = [$($enum::$variant),*];

            pub fn $method(self) -> &'static str {
                match self {
                    $($enum::$variant => $name,)*
                }
            }
        }
    };
}
