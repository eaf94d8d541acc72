//! The keys for encrypted values, which can change while a feed runs.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use common_etcd_core::kv::KeyValue;
use common_kms::Encryption;
use common_object::encryption::{EncryptedResources, Undecryptable};
use tokio::time::sleep;
use tracing::{info, warn};

use crate::error::Error;

/// The pause before a failed KMS plugin is tried again.
const KMS_RETRY: Duration = Duration::from_secs(6);

/// The interval at which the file is checked for other resources.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The current content of `--encryption-config`.
#[derive(Clone, Debug)]
pub(crate) struct Decryption {
    file: Option<PathBuf>,
    encryption: Encryption,
    /// The last error of reading the file, so that it is logged once.
    file_error: Option<String>,
    /// A value whose key a KMS plugin did not unwrap, and the time of the last attempt.
    kms_failure: Option<(KeyValue, Instant)>,
}

impl Decryption {
    pub fn load(file: Option<PathBuf>) -> Result<Decryption, Error> {
        common_kms::warn_if_world_readable(file.as_deref());
        let encryption = Encryption::load(file.as_deref()).map_err(|error| Error::Encryption(error.to_string()))?;
        Ok(Decryption { file, encryption, file_error: None, kms_failure: None })
    }

    pub fn is_configured(&self) -> bool {
        self.file.is_some()
    }

    /// The resources that the file encrypts.
    pub fn resources(&self) -> EncryptedResources {
        self.encryption.config.as_ref().map(|config| config.encrypted_resources()).unwrap_or_default()
    }

    /// Waits until the file encrypts other resources.
    pub async fn await_other_resources(mut self) {
        let known = self.resources();
        while self.resources() == known {
            sleep(POLL_INTERVAL).await;
            self.reload();
        }
    }

    /// Asks the KMS plugins for the keys of these values, if any are needed.
    pub async fn prepare<'a>(&self, values: impl Iterator<Item = &'a KeyValue> + Send) {
        let needed = values.filter(|kv| self.encryption.needs_kms(std::iter::once(*kv)));
        let needed: Vec<KeyValue> = needed.cloned().collect();
        if !needed.is_empty() {
            self.encryption.unwrap_keys(&needed).await;
        }
    }

    /// Decrypts a value that the API server stored at `live_key`.
    pub fn decrypt(&mut self, live_key: &[u8], kv: &KeyValue) -> Result<Bytes, Undecryptable> {
        self.encryption.keyring.decrypt(live_key, &kv.value).inspect_err(|error| {
            if matches!(error, Undecryptable::NeedsKms(_)) && self.kms_failure.is_none() {
                // Copy the value, because it is a slice that would keep the whole page in memory.
                let sample = KeyValue { key: Bytes::new(), value: Bytes::copy_from_slice(&kv.value), ..*kv };
                self.kms_failure = Some((sample, Instant::now()));
            }
        })
    }

    /// Reads the file again and retries a failed KMS plugin. Returns whether more values may now be decryptable.
    pub async fn refresh(&mut self) -> bool {
        let is_new = self.reload();
        let Some((sample, tried)) = self.kms_failure.as_mut().filter(|(_, tried)| tried.elapsed() >= KMS_RETRY) else {
            return is_new;
        };
        self.encryption.unwrap_keys(std::slice::from_ref(sample)).await;
        *tried = Instant::now();
        let has_recovered = !self.encryption.needs_kms(std::iter::once(&*sample));
        if has_recovered {
            self.kms_failure = None;
        }
        is_new || has_recovered
    }

    /// Reads the file again, and returns whether it has changed. An invalid file leaves the previous keys in use.
    pub fn reload(&mut self) -> bool {
        let renewed = self.encryption.reload_if_changed(self.file.as_deref());
        let error = renewed.as_ref().err().map(ToString::to_string);
        if let Some(error) = error.as_ref().filter(|_| error != self.file_error) {
            warn!("the previous encryption keys stay in use: {error}");
        }
        self.file_error = error;
        let Ok(Some(encryption)) = renewed else { return false };
        info!("loaded the changed encryption configuration");
        self.encryption = encryption;
        true
    }
}
