//! Samples the stored values of each resource, to see their encryption and API version.

use bytes::Bytes;
use common_etcd::Error;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::object::encryption::{EncryptedBy, EncryptionConfig, KeyUse, Keyring, Undecryptable};
use etcd_sync_core::object::header;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::readable::check_entry;

use crate::cluster::sample::read_sample;
use crate::preflight::options::Clients;
use crate::{ENCRYPTED, SampleTarget, resource};

/// The encryption and API version of one stored value. The value itself is not kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    pub key: String,
    /// The part of the key that names the resource: `secrets`, `example.com/widgets`.
    pub resource: String,
    /// Written by this cluster's own API server, not by a synchronizer.
    pub is_written_locally: bool,
    /// `None` if the value is not encrypted.
    pub encrypted_by: Option<EncryptedBy>,
    pub decrypts: Decrypts,
    /// The key in `--encryption-config` that decrypts the value.
    pub key_use: Option<KeyUse>,
    /// `None` for a custom resource, or if the value cannot be decoded.
    pub api_version: Option<String>,
}

/// Whether an API server that uses `--encryption-config` can read a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Decrypts {
    /// `--encryption-config` is not set.
    #[default]
    NotTried,
    Yes,
    No(String),
    /// A temporary failure, such as a KMS plugin that does not answer.
    Unknown(String),
}

/// Samples the primary's values in scope, and the standby's own values. Without `has_primary`, the standby's copies take
/// the place of the primary's values.
pub async fn read(clients: Clients<'_>, has_primary: bool) -> Result<Sides<Vec<Sample>>, Error> {
    let Clients { primary, standby, scope, encryption, .. } = clients;
    let source = if has_primary { primary } else { standby };
    let mut samples = Sides::<Vec<Sample>>::default();
    // Copied values are no evidence of the standby's own configuration.
    let own = |kv: &KeyValue| clients.is_first_sync || !scope.in_scope(&kv.key);
    let wanted = if clients.is_first_sync { SampleTarget::Any } else { SampleTarget::OutOfScope };
    for prefix in scope.kubernetes_prefixes() {
        let (of_primary, of_standby) = tokio::try_join!(
            read_sample(source, prefix, scope, SampleTarget::InScope),
            read_sample(standby, prefix, scope, wanted)
        )?;
        tokio::join!(encryption.unwrap_keys(&of_primary), encryption.unwrap_keys(&of_standby));
        let in_scope = of_primary.iter().filter(|kv| scope.in_scope(&kv.key) && kv.lease == 0);
        samples.primary.extend(in_scope.filter_map(|kv| sample(prefix, kv, true, encryption)));
        let of_standby = of_standby.iter().filter(|kv| has_primary || own(kv));
        samples.standby.extend(of_standby.filter_map(|kv| sample(prefix, kv, own(kv), encryption)));
    }
    Ok(samples)
}

pub fn sample(prefix: &str, kv: &KeyValue, own: bool, encryption: &Encryption) -> Option<Sample> {
    let resource = resource(prefix, &kv.key)?;
    let decrypted = encryption.keyring.decrypt(&kv.key, &kv.value);
    let api_version = decrypted.as_ref().ok().and_then(|plain| Some(header(plain).ok()?.api_version));
    let encrypted_by = encrypted_by(&kv.value);
    let decrypts = match (&encryption.config, decrypted) {
        (None, _) => Decrypts::NotTried,
        (Some(_), Err(error)) => describe_error(&error),
        (Some(config), Ok(_)) if encrypted_by.is_none() => {
            accepts_unencrypted(config, prefix, kv, api_version.as_deref())
        }
        (Some(_), Ok(plain)) => {
            let name = kv.key.strip_prefix(prefix.as_bytes()).and_then(ObjectKey::parse);
            let checked = name
                .zip(header(&plain).ok())
                .map(|(name, header)| check_entry(&encryption.keyring, &name, &header, kv));
            checked.and_then(Result::err).map_or(Decrypts::Yes, |error| describe_error(&error))
        }
    };
    let api_version = api_version.filter(|_| is_built_in(resource));
    let key_use = encryption.keyring.key_use(&kv.key, &kv.value);
    Some(Sample {
        key: printable(&kv.key),
        resource: printable(resource),
        is_written_locally: own,
        encrypted_by,
        decrypts,
        key_use,
        api_version,
    })
}

fn encrypted_by(value: &Bytes) -> Option<EncryptedBy> {
    let unknown = || EncryptedBy { provider: "an unknown provider's".to_owned(), key: "unknown".to_owned() };
    value.starts_with(ENCRYPTED).then(|| Keyring::encrypted_by(value).unwrap_or_else(unknown))
}

fn describe_error(error: &Undecryptable) -> Decrypts {
    match error {
        Undecryptable::NeedsKms(request) => {
            Decrypts::Unknown(format!("the KMS plugin {} did not unwrap its key", request.provider))
        }
        Undecryptable::UnknownKey(_) | Undecryptable::NoConfig(_) => {
            Decrypts::No("the file has no such key".to_owned())
        }
        Undecryptable::WrongKey(_) => Decrypts::No("the file has a different key with this name".to_owned()),
        Undecryptable::NotListed(_) | Undecryptable::NotEncrypted => {
            Decrypts::No("the file does not list that provider for this resource".to_owned())
        }
        Undecryptable::Malformed(_) => Decrypts::No("the value is malformed".to_owned()),
    }
}

/// Whether an API server accepts an unencrypted value.
fn accepts_unencrypted(config: &EncryptionConfig, prefix: &str, kv: &KeyValue, api_version: Option<&str>) -> Decrypts {
    let key = kv.key.strip_prefix(prefix.as_bytes()).and_then(ObjectKey::parse);
    let Some(key) = key else { return Decrypts::Yes };
    // The key of a built-in object has no group, so the group comes from its `apiVersion`.
    let group = key.group.or_else(|| Some(api_version?.rsplit_once('/').map_or("", |(group, _)| group)));
    match group {
        Some(group) if !config.reads_plain(key.resource, group) => {
            Decrypts::No(format!("the file does not list the identity provider for {}", key.resource))
        }
        _ => Decrypts::Yes,
    }
}

/// Whether a resource is built into the API server. The versions of custom resources need no check, because CRDs are
/// synchronized together with their objects.
fn is_built_in(resource: &[u8]) -> bool {
    let group = resource.split(|&byte| byte == b'/').next().unwrap_or_default();
    !group.contains(&b'.') || matches!(group, b"apiextensions.k8s.io" | b"apiregistration.k8s.io")
}
