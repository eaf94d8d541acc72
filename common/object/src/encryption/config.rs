//! Parses the file of kube-apiserver's `--encryption-provider-config`.
//!
//! Validation is as strict as in the API server (`options/encryptionconfig` and `apis/apiserver/validation`).

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use common_text::yaml::{self, YamlError};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use zeroize::Zeroizing;

/// An encryption configuration: every key and every KMS plugin of all its entries, in their order.
#[derive(Clone, Debug)]
pub struct EncryptionConfig {
    pub(super) keys: Vec<Key>,
    plugins: Vec<KmsPlugin>,
    /// The providers of each entry, in file order.
    pub(super) entries: Vec<Vec<ProviderRef>>,
    /// The entries for each resource.
    pub(super) resources: Resources,
}

/// Maps a resource name to the indexes of the entries that list it.
#[derive(Clone, Debug, Default)]
pub(super) struct Resources(BTreeMap<String, Vec<usize>>);

impl Resources {
    /// The entries for a resource. `group` is empty for the core group.
    pub(super) fn entries(&self, resource: &str, group: &str) -> Option<&[usize]> {
        look_up(&self.0, resource, group).map(Vec::as_slice)
    }
}

/// The resource names and wildcards of a configuration, each with whether its entries have a key or a KMS plugin.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptedResources(pub BTreeMap<String, bool>);

impl EncryptedResources {
    /// Whether etcd can have encrypted values of a resource. `group` is empty for the core group.
    pub fn contains(&self, resource: &str, group: &str) -> bool {
        !self.0.is_empty() && look_up(&self.0, resource, group) == Some(&true)
    }
}

/// Finds a resource by exact name, else by `*.group`, else by `*.*`.
fn look_up<'a, T>(names: &'a BTreeMap<String, T>, resource: &str, group: &str) -> Option<&'a T> {
    let qualified_resource = if group.is_empty() { resource.to_owned() } else { format!("{resource}.{group}") };
    [qualified_resource, format!("*.{group}"), "*.*".to_owned()].iter().find_map(|name| names.get(name))
}

/// A key or provider in an entry of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProviderRef {
    /// An index into `keys`.
    Key(usize),
    /// An index into `plugins`.
    Plugin(usize),
    /// The `identity` provider.
    Plain,
}

#[derive(Clone)]
pub(super) struct Key {
    pub cipher: CipherName,
    pub name: String,
    pub secret: Zeroizing<Vec<u8>>,
}

impl Key {
    /// Whether the cipher, name and secret are equal.
    pub fn is_same_as(&self, other: &Key) -> bool {
        (self.cipher, &self.name, &self.secret) == (other.cipher, &other.name, &other.secret)
    }
}

/// A provider whose keys are in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CipherName {
    AesCbc,
    AesGcm,
    Secretbox,
}

impl CipherName {
    /// The provider's name in the file and in value prefixes.
    pub fn as_str(self) -> &'static str {
        match self {
            CipherName::AesCbc => "aescbc",
            CipherName::AesGcm => "aesgcm",
            CipherName::Secretbox => "secretbox",
        }
    }

    fn key_lengths(self) -> &'static [usize] {
        match self {
            CipherName::AesCbc | CipherName::AesGcm => &[16, 24, 32],
            CipherName::Secretbox => &[32],
        }
    }
}

/// A KMS v2 plugin of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KmsPlugin {
    /// The name, which also appears in the prefix of stored values.
    pub name: String,
    /// Path of the Unix socket. A leading `@` selects Linux's abstract namespace.
    pub socket: String,
    /// Timeout of one call.
    pub timeout: Duration,
}

/// An invalid encryption configuration. The error never contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EncryptionConfigError {
    /// Invalid YAML or structure. The parser's message is omitted, because it quotes the file.
    #[error(
        "line {line}, column {column} is not valid in an EncryptionConfiguration. Correct the file, or compare it with \
         the one kube-apiserver reads"
    )]
    Syntax {
        /// Starts at 1; 0 if unknown.
        line: u64,
        /// Starts at 1; 0 if unknown.
        column: u64,
    },
    /// The YAML has several documents, or is too deep or large.
    #[error("{0}")]
    Shape(String),
    /// The file is not an EncryptionConfiguration.
    #[error(
        "it is not an EncryptionConfiguration of apiserver.config.k8s.io/v1. Use kube-apiserver's \
         --encryption-provider-config file"
    )]
    Kind,
    /// A field has a value that kube-apiserver would reject.
    #[error("{at} {problem}. Correct the file")]
    Field {
        /// The field's path, such as `resources[0].providers[1].aescbc.keys[0].secret`.
        at: String,
        problem: &'static str,
    },
    /// KMS v1, which kube-apiserver itself only reads behind a feature gate.
    #[error(
        "{at} is a KMS v1 provider, which is not supported: migrate to KMS v2 (apiVersion: v2) and rewrite \
             the values"
    )]
    KmsV1 { at: String },
}

impl EncryptionConfig {
    pub fn parse(text: &str) -> Result<EncryptionConfig, EncryptionConfigError> {
        let file = yaml::parse::<File>(text).map_err(|error| match error {
            YamlError::Invalid { place: (line, column), .. } => EncryptionConfigError::Syntax { line, column },
            other => EncryptionConfigError::Shape(other.to_string()),
        })?;
        let file = file.ok_or(EncryptionConfigError::Kind)?;
        let kind = (file.api_version.as_str(), file.kind.as_str());
        // The second pair is a legacy name that kube-apiserver still accepts.
        if !matches!(kind, ("apiserver.config.k8s.io/v1", "EncryptionConfiguration") | ("v1", "EncryptionConfig")) {
            return Err(EncryptionConfigError::Kind);
        }
        let mut config = EncryptionConfig {
            keys: Vec::new(),
            plugins: Vec::new(),
            entries: Vec::new(),
            resources: Resources::default(),
        };
        let entries = file.resources.unwrap_or_default();
        check(!entries.is_empty(), "resources", "has no entry")?;
        for (index, entry) in entries.into_iter().enumerate() {
            let at = format!("resources[{index}]");
            let resources = entry.resources.unwrap_or_default();
            check(!resources.is_empty(), &format!("{at}.resources"), "is empty")?;
            let providers = entry.providers.unwrap_or_default();
            check(!providers.is_empty(), &format!("{at}.providers"), "is empty")?;
            for resource in resources {
                // A resource that two entries list gets the providers of both.
                config.resources.0.entry(resource).or_default().push(index);
            }
            config.entries.push(Vec::new());
            for (index, provider) in providers.into_iter().enumerate() {
                config.add(provider, &format!("{at}.providers[{index}]"))?;
            }
        }
        Ok(config)
    }

    /// The KMS plugins that hold keys, in the order of the file.
    pub fn kms_plugins(&self) -> &[KmsPlugin] {
        &self.plugins
    }

    /// The resources that can have encrypted values. A key after `identity` counts, because older values may use it.
    pub fn encrypted_resources(&self) -> EncryptedResources {
        let has_key = |&entry: &usize| self.entries[entry].iter().any(|provider| *provider != ProviderRef::Plain);
        let names = self.resources.0.iter().map(|(name, entries)| (name.clone(), entries.iter().any(has_key)));
        EncryptedResources(names.collect())
    }

    /// Whether an API server with this file can read unencrypted values of a resource: no entry matches the resource,
    /// or its entry has the `identity` provider. `group` is empty for the core group.
    pub fn reads_plain(&self, resource: &str, group: &str) -> bool {
        let has_identity = |&entry: &usize| self.entries[entry].contains(&ProviderRef::Plain);
        self.resources.entries(resource, group).is_none_or(|entries| entries.iter().any(has_identity))
    }

    fn add(&mut self, provider: Provider, at: &str) -> Result<(), EncryptionConfigError> {
        let ciphers = [
            (CipherName::AesCbc, provider.aescbc),
            (CipherName::AesGcm, provider.aesgcm),
            (CipherName::Secretbox, provider.secretbox),
        ];
        let mut found = usize::from(provider.identity.is_some());
        if found == 1 {
            self.list(ProviderRef::Plain);
        }
        for (cipher, keys) in ciphers {
            if let Some(keys) = keys {
                found += 1;
                self.add_keys(cipher, keys, &format!("{at}.{}.keys", cipher.as_str()))?;
            }
        }
        if let Some(kms) = provider.kms {
            found += 1;
            self.add_plugin(kms, &format!("{at}.kms"))?;
        }
        check(found == 1, at, "must be exactly one of aescbc, aesgcm, secretbox, kms and identity")
    }

    /// Appends to the entry that is being parsed.
    fn list(&mut self, member: ProviderRef) {
        self.entries.last_mut().expect("an entry is being read").push(member);
    }

    fn add_keys(&mut self, cipher: CipherName, keys: Keys, at: &str) -> Result<(), EncryptionConfigError> {
        let keys = keys.keys.unwrap_or_default();
        check(!keys.is_empty(), at, "is empty")?;
        for (index, key) in keys.into_iter().enumerate() {
            let at = format!("{at}[{index}]");
            check(!key.name.is_empty(), &format!("{at}.name"), "is empty")?;
            let at = format!("{at}.secret");
            let secret = key.secret.decode();
            check(secret.is_some(), &at, "is not base64")?;
            let secret = secret.unwrap_or_default();
            let problem = match cipher {
                CipherName::Secretbox => "must be 32 bytes long",
                _ => "must be 16, 24 or 32 bytes long",
            };
            check(cipher.key_lengths().contains(&secret.len()), &at, problem)?;
            self.list(ProviderRef::Key(self.keys.len()));
            self.keys.push(Key { cipher, name: key.name, secret });
        }
        Ok(())
    }

    fn add_plugin(&mut self, kms: Kms, at: &str) -> Result<(), EncryptionConfigError> {
        match kms.api_version.as_deref().unwrap_or_default() {
            "v2" => {}
            "" | "v1" => return Err(EncryptionConfigError::KmsV1 { at: at.to_owned() }),
            _ => check(false, &format!("{at}.apiVersion"), "is neither v1 nor v2")?,
        }
        let name_at = format!("{at}.name");
        check(!kms.name.is_empty(), &name_at, "is empty")?;
        check(!kms.name.contains(':'), &name_at, "contains a colon")?;
        check(self.plugins.iter().all(|other| other.name != kms.name), &name_at, "is the name of another provider")?;
        check(kms.cachesize.is_none(), &format!("{at}.cachesize"), "is only for KMS v1")?;
        let path = kms.endpoint.strip_prefix("unix://").filter(|path| path.starts_with('/') && path.len() > 1);
        check(path.is_some(), &format!("{at}.endpoint"), "is not unix:///path/of/a/socket")?;
        let path = path.unwrap_or_default();
        let socket = if path.starts_with("/@") { &path[1..] } else { path };
        let timeout = kms.timeout.as_deref().map_or(Some(DEFAULT_TIMEOUT), positive_duration);
        check(timeout.is_some(), &format!("{at}.timeout"), "must be a positive duration, such as 3s")?;
        let timeout = timeout.unwrap_or(DEFAULT_TIMEOUT);
        self.list(ProviderRef::Plugin(self.plugins.len()));
        self.plugins.push(KmsPlugin { name: kms.name, socket: socket.to_owned(), timeout });
        Ok(())
    }
}

/// The timeout of a KMS call if the file sets none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("cipher", &self.cipher).field("name", &self.name).finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct File {
    api_version: String,
    kind: String,
    resources: Option<Vec<Entry>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    resources: Option<Vec<String>>,
    providers: Option<Vec<Provider>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Provider {
    aescbc: Option<Keys>,
    aesgcm: Option<Keys>,
    secretbox: Option<Keys>,
    identity: Option<Identity>,
    kms: Option<Kms>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Identity {}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    keys: Option<Vec<NamedSecret>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NamedSecret {
    #[serde(default)]
    name: String,
    #[serde(default)]
    secret: Secret,
}

/// A base64-encoded secret.
#[derive(Default, Deserialize)]
#[serde(transparent)]
struct Secret(Zeroizing<String>);

impl Secret {
    /// Decodes base64 like Go, which ignores line breaks and trailing bits. An empty secret is invalid.
    fn decode(&self) -> Option<Zeroizing<Vec<u8>>> {
        let config = GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true);
        let engine = GeneralPurpose::new(&STANDARD, config);
        let text: Zeroizing<Vec<u8>> =
            self.0.bytes().filter(|byte| !matches!(byte, b'\r' | b'\n')).collect::<Vec<_>>().into();
        engine.decode(&*text).ok().filter(|secret| !secret.is_empty()).map(Zeroizing::new)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Kms {
    api_version: Option<String>,
    #[serde(default)]
    name: String,
    #[serde(default)]
    endpoint: String,
    timeout: Option<String>,
    cachesize: Option<i32>,
}

fn check(is_right: bool, at: &str, problem: &'static str) -> Result<(), EncryptionConfigError> {
    if is_right { Ok(()) } else { Err(EncryptionConfigError::Field { at: at.to_owned(), problem }) }
}

/// Parses a duration such as `3s`, `1m30s` or `1.5s`. Returns `None` for zero.
fn positive_duration(text: &str) -> Option<Duration> {
    humantime::parse_duration(text).ok().filter(|duration| !duration.is_zero())
}
