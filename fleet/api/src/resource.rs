//! Defines resource types that [tolerate](crate::tolerant) malformed objects.

use kube::api::ObjectMeta;
use serde::Deserialize;
use serde_json::value::RawValue;

/// Defines a type with `metadata`, `spec` and an optional `status`, for use with [`kube::Api`].
macro_rules! resource {
    ($(#[$doc:meta])* $kind:ident($spec:ty, $status:ty), $group:literal, $version:literal, $plural:literal, $scope:ident) => {
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct $kind {
            /// The metadata, without managed fields.
            pub metadata: kube::api::ObjectMeta,
            /// The spec. It means nothing if `is_malformed` is set.
            pub spec: $spec,
            /// The status, unless it is absent or malformed.
            pub status: Option<$status>,
            /// Whether the stored spec cannot be read, so that its content is unknown.
            pub is_malformed: bool,
        }

        impl<'de> serde::Deserialize<'de> for $kind {
            fn deserialize<D: serde::Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
                let parts = <crate::resource::Parts as serde::Deserialize>::deserialize(input)?;
                let spec = parts.spec.as_deref().map(crate::tolerant::parse::<$spec>);
                Ok($kind {
                    metadata: parts.metadata,
                    is_malformed: matches!(spec, Some(None)),
                    spec: spec.flatten().unwrap_or_default(),
                    status: parts.status.as_deref().and_then(crate::tolerant::parse::<$status>),
                })
            }
        }

        crate::resource::api_type!($kind, stringify!($kind), $group, $version, $plural, $scope);

        impl serde::Serialize for $kind {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeMap;
                let mut map = serializer.serialize_map(None)?;
                map.serialize_entry("apiVersion", <Self as k8s_openapi::Resource>::API_VERSION)?;
                map.serialize_entry("kind", stringify!($kind))?;
                map.serialize_entry("metadata", &self.metadata)?;
                map.serialize_entry("spec", &self.spec)?;
                if let Some(status) = &self.status {
                    map.serialize_entry("status", status)?;
                }
                map.end()
            }
        }
    };
}
/// Implements the traits of [`kube::Api`] for a type that has the field `metadata`.
macro_rules! api_type {
    ($kind:ident, $name:expr, $group:literal, $version:literal, $plural:literal, $scope:ident) => {
        impl k8s_openapi::Resource for $kind {
            const API_VERSION: &'static str = concat!($group, "/", $version);
            const GROUP: &'static str = $group;
            const KIND: &'static str = $name;
            const VERSION: &'static str = $version;
            const URL_PATH_SEGMENT: &'static str = $plural;
            type Scope = k8s_openapi::$scope;
        }

        impl k8s_openapi::Metadata for $kind {
            type Ty = kube::api::ObjectMeta;

            fn metadata(&self) -> &Self::Ty {
                &self.metadata
            }

            fn metadata_mut(&mut self) -> &mut Self::Ty {
                &mut self.metadata
            }
        }
    };
}

pub(crate) use {api_type, resource};

/// An object's metadata, with its spec and status still unparsed.
#[derive(Deserialize)]
pub(crate) struct Parts {
    #[serde(default, deserialize_with = "crate::tolerant::metadata")]
    pub metadata: ObjectMeta,
    pub spec: Option<Box<RawValue>>,
    pub status: Option<Box<RawValue>>,
}
