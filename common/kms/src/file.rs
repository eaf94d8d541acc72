//! The file of `--encryption-config`, and the keys that decrypt values with it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use common_etcd_core::kv::{Event, KeyValue};
use common_object::encryption::{EncryptionConfig, EncryptionConfigError, Keyring};
use common_runtime::input::{CONFIG_BYTES_MAX, read_text};
use tracing::warn;
use zeroize::Zeroizing;

use crate::plugin::Kms;

/// Back-off after a plugin failure. Without it, every page and event would wait for the plugin.
const KMS_PAUSE: Duration = Duration::from_secs(5);

/// Minimum interval between log lines for the same failure.
const LOG_REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// Keys that decrypt stored values. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// Decrypts values. [`Encryption::unwrap_keys`] adds the data keys from KMS plugins.
    pub keyring: Arc<Keyring>,
    /// The parsed file, if one is configured.
    pub config: Option<Arc<EncryptionConfig>>,
    kms: Option<Arc<Plugins>>,
    /// Hash of the file's text, to detect changes.
    digest: u64,
}

#[derive(Debug)]
struct Plugins {
    kms: Kms,
    last_failure_at: Mutex<Option<Instant>>,
    /// The last failure that was logged, and when.
    last_logged: Mutex<Option<(String, Instant)>>,
}

#[derive(Debug, thiserror::Error)]
pub enum EncryptionError {
    #[error(
        "cannot read {} (--encryption-config): {source}. This process needs read access to kube-apiserver's \
         --encryption-provider-config file", file.display()
    )]
    Unreadable { file: PathBuf, source: std::io::Error },
    #[error("{} (--encryption-config): {source}", file.display())]
    Malformed { file: PathBuf, source: EncryptionConfigError },
}

impl Encryption {
    /// No keys, so that only unencrypted values can be read.
    pub fn none() -> Encryption {
        Encryption { keyring: Arc::new(Keyring::none()), config: None, kms: None, digest: 0 }
    }

    /// Reads and validates the file, if one is configured.
    pub fn load(file: Option<&Path>) -> Result<Encryption, EncryptionError> {
        let Some(file) = file else { return Ok(Encryption::none()) };
        Encryption::parse(file, &read(file)?)
    }

    /// Reloads the file. Returns `None` if it is unchanged, so that the caller keeps the cached data keys.
    pub fn reload_if_changed(&self, file: Option<&Path>) -> Result<Option<Encryption>, EncryptionError> {
        let Some(file) = file else { return Ok(None) };
        let text = read(file)?;
        if digest(&text) == self.digest {
            return Ok(None);
        }
        Encryption::parse(file, &text).map(Some)
    }

    fn parse(file: &Path, text: &str) -> Result<Encryption, EncryptionError> {
        let malformed = |source| EncryptionError::Malformed { file: file.to_owned(), source };
        let config = EncryptionConfig::parse(text).map_err(malformed)?;
        let keyring = Arc::new(Keyring::new(&config).map_err(malformed)?);
        let plugins = || {
            Arc::new(Plugins {
                kms: Kms::new(&config),
                last_failure_at: Mutex::default(),
                last_logged: Mutex::default(),
            })
        };
        let kms = (!config.kms_plugins().is_empty()).then(plugins);
        Ok(Encryption { keyring, config: Some(Arc::new(config)), kms, digest: digest(text) })
    }

    /// Whether a KMS must be asked before these values can be decrypted.
    pub fn needs_kms<'a>(&self, mut values: impl Iterator<Item = &'a KeyValue>) -> bool {
        self.kms.is_some() && values.any(|kv| self.keyring.kms_request(&kv.value).is_some())
    }

    /// Unwraps the data keys of these values through the KMS plugins. A failure is only logged, and makes decryption
    /// fail later.
    pub async fn unwrap_keys(&self, values: &[KeyValue]) {
        let Some(plugins) = &self.kms else { return };
        let failed = *plugins.last_failure_at.lock().unwrap_or_else(PoisonError::into_inner);
        if failed.is_some_and(|at| at.elapsed() < KMS_PAUSE) {
            return;
        }
        let outcome = plugins.kms.unwrap_keys(&self.keyring, values).await;
        *plugins.last_failure_at.lock().unwrap_or_else(PoisonError::into_inner) = outcome.is_err().then(Instant::now);
        if let Err(error) = outcome.as_ref().map_err(ToString::to_string)
            && plugins.should_log(&error)
        {
            warn!(%error, "cannot unwrap the data keys, so the encrypted values are not decrypted");
        }
    }
}

impl Plugins {
    /// Whether to log a failure. Repeats within [`LOG_REPEAT_INTERVAL`] are suppressed.
    fn should_log(&self, error: &str) -> bool {
        let mut last_logged = self.last_logged.lock().unwrap_or_else(PoisonError::into_inner);
        let recently_logged =
            last_logged.as_ref().is_some_and(|(known, at)| known == error && at.elapsed() < LOG_REPEAT_INTERVAL);
        if !recently_logged {
            *last_logged = Some((error.to_owned(), Instant::now()));
        }
        !recently_logged
    }
}

fn read(file: &Path) -> Result<Zeroizing<String>, EncryptionError> {
    let unreadable = |source| EncryptionError::Unreadable { file: file.to_owned(), source };
    read_text(file, CONFIG_BYTES_MAX).map(Zeroizing::new).map_err(unreadable)
}

fn digest(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// The key-value pairs of the put events.
pub fn values(events: &[Event]) -> impl Iterator<Item = &KeyValue> {
    events.iter().filter_map(|event| match event {
        Event::Put(kv) => Some(kv),
        Event::Delete { .. } => None,
    })
}

/// Warns if every user of the machine can read the key file.
pub fn warn_if_world_readable(file: Option<&Path>) {
    let mode = file.and_then(|file| Some((file, std::fs::metadata(file).ok()?.permissions().mode())));
    if let Some((file, mode)) = mode.filter(|(_, mode)| mode & 0o004 != 0) {
        let mode = format!("{:04o}", mode & 0o7777);
        warn!(file = %file.display(), mode, "every user of this machine can read the encryption keys in this file: run chmod 0600");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_again_only_when_it_has_changed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let write = |name: &str| {
            let text = format!(
                "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
                 providers:\n  - aescbc: {{keys: [{{name: {name}, secret: dGVzdC1vbmx5LWFlc2NiYw==}}]}}\n"
            );
            std::fs::write(file.path(), text).unwrap();
        };
        write("one");
        let known = Encryption::load(Some(file.path())).unwrap();
        assert!(known.reload_if_changed(Some(file.path())).unwrap().is_none());
        write("two");
        let renewed = known.reload_if_changed(Some(file.path())).unwrap().unwrap();
        assert!(renewed.reload_if_changed(Some(file.path())).unwrap().is_none());
        std::fs::write(file.path(), "nonsense").unwrap();
        assert!(renewed.reload_if_changed(Some(file.path())).is_err());
        assert!(Encryption::load(None).unwrap().reload_if_changed(None).unwrap().is_none());
    }

    #[test]
    fn the_same_failure_is_logged_once() {
        let config = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n- resources: [secrets]\n  \
                      providers:\n  - identity: {}\n";
        let kms = Kms::new(&EncryptionConfig::parse(config).unwrap());
        let plugins = Plugins { kms, last_failure_at: Mutex::default(), last_logged: Mutex::default() };
        assert_eq!(["a", "a", "b", "a"].map(|error| plugins.should_log(error)), [true, false, true, true]);
    }
}
