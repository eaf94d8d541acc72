//! Changes the objects of a lost cluster that would fail or do harm in a new one.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::object::wire::{self, Message};
use etcd_sync_core::object::{Encoding, document};
use etcd_sync_core::scope::Scope;
use serde::Serialize;

use super::object::{self, VOLUMES};
use crate::fields::{Fields, MAGIC_BYTES, Path, RAW, RECLAIM_POLICY};

const RETAIN: &str = "Retain";

const SECRET_TYPE: Path = Path("/type", &[3]);
const SECRET_DATA: Path = Path("/data", &[2]);
const TOKEN_TYPE: &str = "kubernetes.io/service-account-token";
/// The entries that the token controller writes if they are absent.
const ISSUED_ENTRIES: [&str; 2] = ["token", "ca.crt"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Adjustment {
    /// A volume gets the policy `Retain`, so that no mistake during the recovery destroys its disk.
    Retained,
    /// A token Secret loses the token that the lost cluster has signed, so that the new one issues another.
    TokenRemoved,
}

impl Adjustment {
    /// The adjustment that a decrypted value needs, if any.
    pub fn of(scope: &Scope, plain: &KeyValue) -> Option<Adjustment> {
        let text = |path| Some(Fields::of(&Keyring::none(), plain)?.text(path));
        match object::directory(scope, &plain.key) {
            VOLUMES => (text(RECLAIM_POLICY)? != RETAIN).then_some(Adjustment::Retained),
            b"secrets" => (text(SECRET_TYPE)? == TOKEN_TYPE).then_some(Adjustment::TokenRemoved),
            _ => None,
        }
    }

    /// Returns the adjusted value, or `None` if it is malformed. CBOR becomes JSON, which every API server reads.
    pub fn apply(self, plain: &[u8]) -> Option<Bytes> {
        if Encoding::of(plain)? == Encoding::Protobuf {
            let (magic, envelope) = plain.split_at(MAGIC_BYTES);
            let envelope = replace(envelope, RAW, |object| self.apply_to_message(object))?;
            return Some([magic, &envelope].concat().into());
        }
        let mut object = document::parse(plain)?;
        match self {
            Adjustment::Retained => {
                object.get_mut("spec")?.as_object_mut()?.insert("persistentVolumeReclaimPolicy".into(), RETAIN.into());
            }
            Adjustment::TokenRemoved => {
                if let Some(data) = object.pointer_mut(SECRET_DATA.0).and_then(|data| data.as_object_mut()) {
                    data.retain(|name, _| !ISSUED_ENTRIES.contains(&name.as_str()));
                }
            }
        }
        Some(object.to_string().into())
    }

    fn apply_to_message(self, object: &[u8]) -> Option<Vec<u8>> {
        match self {
            Adjustment::Retained => {
                let [spec_tag, policy_tag] = *RECLAIM_POLICY.1 else { return None };
                replace(object, spec_tag, |spec| {
                    let others = retain(spec, |tag, _| tag != policy_tag)?;
                    Some([&others, Message::default().bytes(policy_tag, RETAIN).as_ref()].concat())
                })
            }
            Adjustment::TokenRemoved => retain(object, |tag, entry| {
                let name = || Fields::Bytes(Bytes::copy_from_slice(entry)).text(Path("", &[1]));
                SECRET_DATA.1 != [tag] || !ISSUED_ENTRIES.contains(&name().as_str())
            }),
        }
    }
}

/// Copies the fields of a message that `keep` accepts. It gets the tag, and the content of a string or a message.
fn retain(message: &[u8], keep: impl Fn(u32, &[u8]) -> bool) -> Option<Vec<u8>> {
    rewrite(message, |tag, content, encoded| Some(if keep(tag, content) { encoded.to_vec() } else { Vec::new() }))
}

/// Copies a message, with a new content for the field with this tag.
fn replace(message: &[u8], wanted: u32, new: impl Fn(&[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    rewrite(message, |tag, content, encoded| {
        Some(if tag == wanted {
            Message::default().bytes(tag, new(content)?).as_ref().to_vec()
        } else {
            encoded.to_vec()
        })
    })
}

/// Concatenates the results of `each`, which gets the tag, the content and the whole encoding of each field.
fn rewrite(message: &[u8], each: impl Fn(u32, &[u8], &[u8]) -> Option<Vec<u8>>) -> Option<Vec<u8>> {
    let mut rewritten = Vec::with_capacity(message.len());
    let mut fields = wire::fields(message);
    loop {
        let rest = fields.rest();
        let Some(field) = fields.next() else { return Some(rewritten) };
        let (tag, field) = field.ok()?;
        let encoded = &rest[..rest.len() - fields.rest().len()];
        rewritten.extend(each(tag, field.bytes().unwrap_or_default(), encoded)?);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn stored(object: Message) -> Vec<u8> {
        [b"k8s\0", Message::default().bytes(1, "type").bytes(RAW, object).bytes(4, "").as_ref()].concat()
    }

    #[test]
    fn only_the_policy_of_a_volume_changes() {
        let volume = |policy| {
            let spec = Message::default().bytes(2, "disk").number(20, 7).bytes(5, policy);
            stored(Message::default().bytes(1, "metadata").bytes(2, spec).bytes(3, "status"))
        };
        assert_eq!(Adjustment::Retained.apply(&volume("Delete")).unwrap(), volume("Retain"));
        assert_eq!(Adjustment::Retained.apply(&volume("Delete")[..20]), None);
    }

    #[test]
    fn a_secret_keeps_the_entries_that_no_controller_has_issued() {
        let secret = |names: &[&str]| {
            let add = |secret: Message, name| secret.bytes(2, Message::default().bytes(1, name).bytes(2, "value"));
            stored(names.iter().fold(Message::default().bytes(1, "metadata"), add).bytes(3, TOKEN_TYPE))
        };
        assert_eq!(Adjustment::TokenRemoved.apply(&secret(&["ca.crt", "own", "token"])).unwrap(), secret(&["own"]));

        let json = json!({"data": {"own": "YQ==", "token": "YQ=="}}).to_string();
        let adjusted: Value =
            serde_json::from_slice(&Adjustment::TokenRemoved.apply(json.as_bytes()).unwrap()).unwrap();
        assert_eq!(adjusted, json!({"data": {"own": "YQ=="}}));
    }
}
