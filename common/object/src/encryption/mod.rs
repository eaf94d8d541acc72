//! Decrypts and encrypts values as the API server does at rest. This module does no I/O, so the caller contacts KMS
//! plugins.
//!
//! An encrypted value consists of `k8s:enc:`, the provider, a version, the key's name and a provider-specific payload
//! (apiserver's `storage/value/encrypt`). Secrets never appear in errors or debug output.

mod aes;
mod config;
mod kms;
mod secretbox;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use thiserror::Error;
use zeroize::Zeroizing;

pub use config::{EncryptedResources, EncryptionConfig, EncryptionConfigError, KmsPlugin};
pub use kms::{KmsRequest, MAX_DATA_KEYS};

use aes::{Cbc, Gcm};
use config::{CipherName, Key, ProviderRef};
use kms::{DataKeys, Envelope};
use secretbox::Secretbox;

/// The keys that decrypt one cluster's values, with a thread-safe cache of KMS data keys. The default has no keys.
#[derive(Default)]
pub struct Keyring {
    has_config: bool,
    keys: Vec<NamedCipher>,
    plugins: Vec<Plugin>,
    data_keys: DataKeys,
    /// The key numbers of each configuration entry; `None` is the `identity` provider.
    entries: Vec<Vec<Option<usize>>>,
    resources: config::Resources,
}

/// Identifies a key or KMS plugin by number, because names need not be unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyUse {
    pub number: usize,
    /// The keys that encrypt new values in the configuration entries that list this key.
    pub write_keys: BTreeSet<usize>,
}

/// Which provider and key encrypted a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EncryptedBy {
    /// `aescbc`, `aesgcm`, `secretbox` or `kms v2`. Other providers include their version unless it is `v1`.
    pub provider: String,
    /// The name of the key or, for `kms`, of the plugin.
    pub key: String,
}

impl fmt::Display for EncryptedBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.provider.starts_with("kms") { "plugin" } else { "key" };
        write!(f, "{} {noun} {}", self.provider, self.key)
    }
}

/// The reason why a value cannot be decrypted. Contains no part of the value except the names in [`EncryptedBy`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Undecryptable {
    #[error(
        "it is encrypted ({0}), and there is no encryption configuration. Use kube-apiserver's \
         --encryption-provider-config file"
    )]
    NoConfig(EncryptedBy),
    /// The configuration has no such provider with a key of this name.
    #[error(
        "it is encrypted with {0}, which the encryption configuration does not have. Use the API servers' current file"
    )]
    UnknownKey(EncryptedBy),
    /// The key with this name fails to decrypt the value. The value may also be damaged, or copied from another etcd
    /// key.
    #[error(
        "it is encrypted with {0}, but the key with this name in the encryption configuration does not decrypt it. The \
         key is different, or the value is damaged. Compare the file with the one kube-apiserver reads"
    )]
    WrongKey(EncryptedBy),
    /// The configuration has the key, but not for this resource.
    #[error(
        "it is encrypted with {0}, which the encryption configuration does not list for this resource. Use the same \
         file on both clusters"
    )]
    NotListed(EncryptedBy),
    /// The value is plain, and the providers of its resource do not include identity.
    #[error(
        "it is not encrypted, and the encryption configuration has no identity provider for this resource. Use the \
         same file on both clusters"
    )]
    NotEncrypted,
    /// A KMS plugin must unwrap the data key first. Pass the result to [`Keyring::learn`].
    #[error("it is encrypted with a key that KMS plugin {} must unwrap first", .0.provider)]
    NeedsKms(KmsRequest),
    /// The value is damaged; no key helps.
    #[error("it has an encryption prefix ({0}), but the value is damaged. The API server cannot read it either")]
    Malformed(EncryptedBy),
}

impl Keyring {
    /// A keyring without keys, which accepts only unencrypted values.
    pub fn none() -> Keyring {
        Keyring::default()
    }

    pub fn new(config: &EncryptionConfig) -> Result<Keyring, EncryptionConfigError> {
        let keys = config.keys.iter().map(NamedCipher::new).collect::<Result<_, _>>()?;
        let plugins = config.kms_plugins().iter().map(|plugin| Plugin {
            prefix: format!("{ENCRYPTED}kms:v2:{}:", plugin.name),
            by: EncryptedBy { provider: "kms v2".to_owned(), key: plugin.name.clone() },
        });
        // Duplicate keys share one number.
        let first =
            |place: usize| config.keys.iter().position(|key| key.is_same_as(&config.keys[place])).unwrap_or(place);
        let number = |member: &ProviderRef| match member {
            ProviderRef::Key(place) => Some(first(*place)),
            ProviderRef::Plugin(place) => Some(config.keys.len() + place),
            ProviderRef::Plain => None,
        };
        let entries = config.entries.iter().map(|entry| entry.iter().map(number).collect()).collect();
        Ok(Keyring {
            has_config: true,
            keys,
            plugins: plugins.collect(),
            data_keys: DataKeys::default(),
            entries,
            resources: config.resources.clone(),
        })
    }

    /// Finds the key that decrypts a value. Returns `None` if the value is unencrypted or no key fits.
    pub fn key_use(&self, key: &[u8], value: &Bytes) -> Option<KeyUse> {
        let number = match self.plugins.iter().position(|plugin| value.starts_with(plugin.prefix.as_bytes())) {
            Some(plugin) => self.decrypt(key, value).ok().map(|_| self.keys.len() + plugin),
            None => self.keys.iter().position(|cipher| cipher.decrypts(key, value)),
        }?;
        let listed = self.entries.iter().filter(|entry| entry.contains(&Some(number)));
        Some(KeyUse { number, write_keys: listed.filter_map(|entry| *entry.first()?).collect() })
    }

    /// Decrypts a value, or returns it unchanged if it is not encrypted. `key` must be the full etcd key, which some
    /// providers authenticate.
    pub fn decrypt(&self, key: &[u8], value: &Bytes) -> Result<Bytes, Undecryptable> {
        if !is_encrypted(value) {
            return Ok(value.clone());
        }
        if !self.has_config {
            return Err(Undecryptable::NoConfig(encrypted_by_or_unknown(value)));
        }
        if let Some((plugin, message)) = self.plugin_of(value) {
            return self.decrypt_envelope(key, plugin, message);
        }
        let mut reason = None;
        // Several keys may share a name. Try each, as the API server does.
        for cipher in &self.keys {
            if let Some(encrypted) = value.strip_prefix(cipher.prefix.as_bytes()) {
                match cipher.cipher.decrypt(key, encrypted) {
                    Ok(plain) => {
                        cipher.used.store(true, Relaxed);
                        return Ok(plain);
                    }
                    Err(failure) => reason = Some(failure.into_error(&cipher.by)),
                }
            }
        }
        Err(reason.unwrap_or_else(|| match Keyring::encrypted_by(value) {
            Some(by) => Undecryptable::UnknownKey(by),
            None => Undecryptable::Malformed(encrypted_by_or_unknown(value)),
        }))
    }

    /// The number of the key or plugin that encrypts new values of a resource. `None` if they are not encrypted. `group`
    /// is empty for the core.
    pub fn write_key(&self, resource: &str, group: &str) -> Option<usize> {
        let entry = *self.resources.entries(resource, group)?.first()?;
        *self.entries[entry].first()?
    }

    /// Encrypts `plain` for the etcd key `key` with the key of this number. Returns `None` for a KMS plugin, whose data key
    /// must come from a stored value: see [`Keyring::encrypt_like`].
    pub fn encrypt(&self, number: usize, key: &[u8], plain: &[u8]) -> Option<Bytes> {
        let cipher = self.keys.get(number)?;
        Some([cipher.prefix.as_bytes(), &cipher.cipher.encrypt(key, plain)?].concat().into())
    }

    /// Encrypts `plain` for the etcd key `key` with the provider and the key of another stored value, so that an API
    /// server that reads one also reads the other. If that value is not encrypted, neither is the result. Returns `None`
    /// if it cannot be decrypted.
    pub fn encrypt_like(&self, (other_key, other): (&[u8], &[u8]), key: &[u8], plain: &[u8]) -> Option<Bytes> {
        if !is_encrypted(other) {
            return Some(Bytes::copy_from_slice(plain));
        }
        let (prefix, encrypted) = if let Some((plugin, message)) = self.plugin_of(other) {
            let envelope = Envelope::read(&plugin.by.key, message)?;
            let source = self.data_keys.get(&envelope.request)?;
            envelope.decrypt(other_key, &source).ok()?;
            (&plugin.prefix, envelope.encrypt(key, &source, plain)?)
        } else {
            let cipher = self.keys.iter().find(|cipher| cipher.decrypts(other_key, other))?;
            (&cipher.prefix, cipher.cipher.encrypt(key, plain)?)
        };
        Some([prefix.as_bytes(), &encrypted].concat().into())
    }

    /// Checks that an API server can read a value that [`Keyring::decrypt`] has accepted. It uses only the providers of the resource's own
    /// entry, or identity if there is none. `group` is empty for the core.
    ///
    /// # Errors
    /// [`Undecryptable::NotListed`] or [`Undecryptable::NotEncrypted`].
    pub fn check_entry(&self, resource: &str, group: &str, key: &[u8], value: &Bytes) -> Result<(), Undecryptable> {
        let entries = if self.has_config { self.resources.entries(resource, group) } else { None };
        let lists = |provider| entries.unwrap_or_default().iter().any(|&entry| self.entries[entry].contains(&provider));
        if !is_encrypted(value) {
            return if entries.is_none() || lists(None) { Ok(()) } else { Err(Undecryptable::NotEncrypted) };
        }
        let prefixes =
            self.keys.iter().map(|cipher| &cipher.prefix).chain(self.plugins.iter().map(|plugin| &plugin.prefix));
        let mut matching_prefixes = prefixes.enumerate().filter(|(_, prefix)| value.starts_with(prefix.as_bytes()));
        let number = match (matching_prefixes.next(), matching_prefixes.next()) {
            (Some((only, _)), None) => Some(only),
            // The prefix does not identify one key, so find the key by decrypting the value.
            _ => self.key_use(key, value).map(|used| used.number),
        };
        if number.is_some() && lists(number) {
            Ok(())
        } else {
            Err(Undecryptable::NotListed(encrypted_by_or_unknown(value)))
        }
    }

    /// The keys that have decrypted a value so far. KMS plugins are excluded, because they rotate their own keys.
    pub fn used(&self) -> BTreeSet<EncryptedBy> {
        self.keys.iter().filter(|cipher| cipher.used.load(Relaxed)).map(|cipher| cipher.by.clone()).collect()
    }

    /// Which provider and key encrypted a value, without decrypting it; `None` when it is not encrypted, or names no key. A key
    /// name with a colon is cut there.
    pub fn encrypted_by(value: &[u8]) -> Option<EncryptedBy> {
        let mut parts = value.strip_prefix(ENCRYPTED.as_bytes())?.splitn(4, |byte| *byte == b':');
        let provider = name(parts.next()?)?;
        let version = name(parts.next()?)?;
        let key = name(parts.next()?)?;
        parts.next()?;
        let provider = match (provider, version) {
            (provider, "v1") if provider != "kms" => provider.to_owned(),
            (provider, version) => format!("{provider} {version}"),
        };
        Some(EncryptedBy { provider, key: key.to_owned() })
    }

    /// The KMS request needed to decrypt this value, if any. Other providers' values cost only a prefix check.
    pub fn kms_request(&self, value: &[u8]) -> Option<KmsRequest> {
        let (plugin, message) = self.plugin_of(value)?;
        let request = Envelope::read(&plugin.by.key, message)?.request;
        self.data_keys.get(&request).is_none().then_some(request)
    }

    /// Caches an unwrapped data key, and evicts the oldest beyond [`MAX_DATA_KEYS`].
    pub fn learn(&self, request: &KmsRequest, unwrapped: Zeroizing<Vec<u8>>) {
        self.data_keys.put(request, unwrapped);
    }

    fn plugin_of<'a>(&self, value: &'a [u8]) -> Option<(&Plugin, &'a [u8])> {
        let mut plugins = self.plugins.iter();
        plugins.find_map(|plugin| Some((plugin, value.strip_prefix(plugin.prefix.as_bytes())?)))
    }

    fn decrypt_envelope(&self, key: &[u8], plugin: &Plugin, message: &[u8]) -> Result<Bytes, Undecryptable> {
        let envelope =
            Envelope::read(&plugin.by.key, message).ok_or_else(|| Undecryptable::Malformed(plugin.by.clone()))?;
        match self.data_keys.get(&envelope.request) {
            Some(source) => envelope.decrypt(key, &source).map_err(|failure| failure.into_error(&plugin.by)),
            None => Err(Undecryptable::NeedsKms(envelope.request)),
        }
    }
}

/// Prints the key names, but no secrets.
impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.keys.iter().map(|key| &key.by).chain(self.plugins.iter().map(|plugin| &plugin.by));
        f.debug_struct("Keyring").field("keys", &names.collect::<Vec<_>>()).finish_non_exhaustive()
    }
}

/// The prefix of all encrypted values.
const ENCRYPTED: &str = "k8s:enc:";

/// A longer name in a value's prefix indicates a damaged value.
const MAX_NAME_BYTES: usize = 253;

struct Plugin {
    prefix: String,
    by: EncryptedBy,
}

struct NamedCipher {
    prefix: String,
    by: EncryptedBy,
    cipher: Cipher,
    used: AtomicBool,
}

enum Cipher {
    Cbc(Box<Cbc>),
    Gcm(Gcm),
    Secretbox(Secretbox),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    TooShort,
    WrongKey,
}

impl Failure {
    fn into_error(self, by: &EncryptedBy) -> Undecryptable {
        match self {
            Failure::TooShort => Undecryptable::Malformed(by.clone()),
            Failure::WrongKey => Undecryptable::WrongKey(by.clone()),
        }
    }
}

impl NamedCipher {
    fn new(key: &Key) -> Result<NamedCipher, EncryptionConfigError> {
        let cipher = match key.cipher {
            CipherName::AesCbc => Cbc::new(&key.secret).map(|cipher| Cipher::Cbc(Box::new(cipher))),
            CipherName::AesGcm => Gcm::new(&key.secret).map(Cipher::Gcm),
            CipherName::Secretbox => Secretbox::new(&key.secret).map(Cipher::Secretbox),
        };
        let provider = key.cipher.as_str();
        let cipher = cipher.ok_or_else(|| EncryptionConfigError::Field {
            at: format!("{provider} key {}", key.name),
            problem: "is not a valid key for its provider",
        })?;
        let encrypted_by = EncryptedBy { provider: provider.to_owned(), key: key.name.clone() };
        let prefix = format!("{ENCRYPTED}{provider}:v1:{}:", key.name);
        Ok(NamedCipher { prefix, by: encrypted_by, cipher, used: AtomicBool::new(false) })
    }

    fn decrypts(&self, key: &[u8], value: &[u8]) -> bool {
        value.strip_prefix(self.prefix.as_bytes()).is_some_and(|encrypted| self.cipher.decrypt(key, encrypted).is_ok())
    }
}

impl Cipher {
    fn encrypt(&self, key: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        match self {
            Cipher::Cbc(cbc) => cbc.encrypt(plain),
            Cipher::Gcm(gcm) => gcm.encrypt(key, plain),
            Cipher::Secretbox(secretbox) => secretbox.encrypt(plain),
        }
    }

    fn decrypt(&self, key: &[u8], encrypted: &[u8]) -> Result<Bytes, Failure> {
        match self {
            Cipher::Cbc(cbc) => cbc.decrypt(encrypted),
            Cipher::Gcm(gcm) => gcm.decrypt(key, encrypted),
            Cipher::Secretbox(secretbox) => secretbox.decrypt(encrypted),
        }
    }
}

/// Random bytes for a nonce.
fn random<const LENGTH: usize>() -> Option<[u8; LENGTH]> {
    let mut bytes = [0; LENGTH];
    aws_lc_rs::rand::fill(&mut bytes).ok().map(|()| bytes)
}

/// Whether a stored value is encrypted.
pub fn is_encrypted(value: &[u8]) -> bool {
    value.starts_with(ENCRYPTED.as_bytes())
}

fn encrypted_by_or_unknown(value: &[u8]) -> EncryptedBy {
    let unknown = || EncryptedBy { provider: "unknown provider,".to_owned(), key: "unknown".to_owned() };
    Keyring::encrypted_by(value).unwrap_or_else(unknown)
}

/// Parses a segment of an encryption prefix as a name; `None` if it is invalid.
fn name(part: &[u8]) -> Option<&str> {
    let name = str::from_utf8(part).ok()?;
    (1..=MAX_NAME_BYTES).contains(&name.len()).then_some(name).filter(|name| !name.contains(char::is_control))
}
