//! Encryption at rest: reads the file of `--encryption-config`, and calls the KMS v2 plugins that it names over their Unix sockets, as
//! kube-apiserver does. Keys and values never reach an error or a log line.
//!
//! ```no_run
//! use common_etcd_core::kv::KeyValue;
//! use common_kms::Encryption;
//!
//! # async fn decrypt(page: &[KeyValue]) -> Result<(), Box<dyn std::error::Error>> {
//! let encryption = Encryption::load(Some("encryption.yaml".as_ref()))?;
//! encryption.unwrap_keys(page).await;
//! for kv in page {
//!     let plain = encryption.keyring.decrypt(&kv.key, &kv.value)?;
//!     println!("{}", common_object::header(&plain)?.kind);
//! }
//! # Ok(())
//! # }
//! ```

mod file;
mod plugin;

pub use file::{Encryption, EncryptionError, values, warn_if_world_readable};
pub use plugin::{Kms, KmsError};
