//! Decodes whole Kubernetes objects as etcd stores them, and redacts their credentials.
//!
//! Protobuf, JSON and CBOR are read into one kind of [tree](node::Node). The catalog builds its rows from that tree, and
//! `etcd-sync rewind show` prints a [`View`] of it. `common-object` reads only an object's header, which is much faster.
//!
//! ```
//! use common_decode::{Credentials, View};
//! use common_object::object_key::ObjectKey;
//!
//! let key = ObjectKey::parse(b"secrets/shop/login").unwrap();
//! let value = br#"{"apiVersion": "v1", "kind": "Secret", "metadata": {}, "data": {"password": "c2VjcmV0"}}"#;
//! assert_eq!(View::new(&key, value, Credentials::Hidden).object["data"]["password"], "");
//! ```

mod annotations;
mod cbor;
pub mod convert;
pub mod json;
pub mod kind;
pub mod kinds;
pub mod mark;
pub mod node;
mod parsed;
pub mod path;
pub mod policy;
mod protobuf;
mod redact;
mod schema;
pub mod time;
mod view;
pub mod write;

pub use annotations::is_harmless_annotation;
pub use parsed::{LAST_APPLIED, Parsed, protobuf_to_value};
pub use protobuf::UNKNOWN_FIELD_PREFIX;
pub use view::{Credentials, View};
