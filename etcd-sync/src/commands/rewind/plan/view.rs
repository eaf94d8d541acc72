//! Stored values as `rewind show` and `rewind diff` present them.

use base64::prelude::{BASE64_STANDARD, Engine};
use common_decode::View;
use common_decode::node::DecodeError;
use common_text::escape_json;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::{Keyring, Undecryptable};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::fields::RECLAIM_POLICY;
use etcd_sync_model::recovery::object;
use serde_json::{Value, json};

pub use common_decode::Credentials;

/// The fields that an export omits. An owner gets a new UID too, so the garbage collector would delete its dependents.
const SERVER_METADATA: [&str; 9] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "managedFields",
    "selfLink",
    "ownerReferences",
];
/// With these, the volume controller takes a new claim for one that has lost its volume.
const BINDING_ANNOTATIONS: [&str; 2] = ["pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller"];

#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    pub scope: &'a Scope,
    pub keyring: &'a Keyring,
    /// Plain values count as credentials, because nothing is known about them.
    pub credentials: Credentials,
}

/// An object, or a plain key with its value.
pub struct Document {
    pub content: Value,
    pub omission: Option<Omission>,
}

/// The reason why a document lacks a part of its object.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Omission {
    #[error(
        "only the name is shown, because the value cannot be decrypted ({0}). Pass the --encryption-config of that time, or --snapshot-encryption-config"
    )]
    Undecryptable(Undecryptable),
    #[error("only the metadata is shown, because the rest cannot be decoded: {0}")]
    Undecodable(DecodeError),
    #[error("fields that this release does not know are not shown")]
    UnknownFields,
}

/// An earlier value that the cluster no longer has.
pub struct Difference {
    pub earlier: Document,
    /// `None` if the key was deleted.
    pub live: Option<Document>,
    /// Whether the parts that the documents do not show differ. `None` if a value cannot be decrypted or decoded.
    pub hidden_values_differ: Option<bool>,
}

impl Viewer<'_> {
    /// The document of a value, with its `resourceVersion` if that is known.
    pub fn show(self, kv: &KeyValue) -> Document {
        let mut document = self.document(kv);
        if let Some(metadata) = document.content.get_mut("metadata").filter(|_| kv.mod_revision > 0) {
            metadata["resourceVersion"] = json!(kv.mod_revision.to_string());
        }
        document
    }

    /// Returns `None` if the values are equal, apart from their encryption and their managed fields.
    pub fn compare(self, earlier: &KeyValue, live: Option<&KeyValue>) -> Option<Difference> {
        let Some(live) = live else {
            return Some(Difference { earlier: self.document(earlier), live: None, hidden_values_differ: Some(false) });
        };
        let both = [earlier, live];
        let plaintexts = both.map(|kv| match self.scope.split(&kv.key) {
            Some(_) => self.keyring.decrypt(&kv.key, &kv.value).ok(),
            None => Some(kv.value.clone()),
        });
        if earlier.value == live.value || (plaintexts[0].is_some() && plaintexts[0] == plaintexts[1]) {
            return None;
        }
        let whole = both.map(|kv| Viewer { credentials: Credentials::Shown, ..self }.document(kv));
        let is_whole_equal = whole[0].content == whole[1].content;
        if is_whole_equal && whole.iter().all(|document| document.omission.is_none()) {
            return None;
        }
        let [earlier, live] = both.map(|kv| self.document(kv));
        let differs =
            is_whole_equal || differs_unseen([&whole[0].content, &whole[1].content], [&earlier.content, &live.content]);
        let is_known = if differs {
            plaintexts.iter().all(Option::is_some)
        } else {
            whole.iter().all(|document| document.omission.is_none())
        };
        let hidden_values_differ = is_known.then_some(differs);
        Some(Difference { earlier, live: Some(live), hidden_values_differ })
    }

    fn document(self, kv: &KeyValue) -> Document {
        let Some(key) = object::name(self.scope, &kv.key) else {
            return Document { content: self.plain(kv), omission: None };
        };
        let plaintext = self.keyring.decrypt(&kv.key, &kv.value);
        let view = View::new(&key, plaintext.as_deref().unwrap_or_default(), self.credentials);
        let omission = match (plaintext, view.problem) {
            (Err(cause), _) => Some(Omission::Undecryptable(cause)),
            (_, Some(cause)) => Some(Omission::Undecodable(cause)),
            _ => (view.unknown_fields > 0).then_some(Omission::UnknownFields),
        };
        Document { content: view.object, omission }
    }

    fn plain(self, kv: &KeyValue) -> Value {
        let key = printable(&kv.key);
        match (self.credentials, str::from_utf8(&kv.value)) {
            (Credentials::Hidden, _) => json!({"key": key, "redacted": true}),
            (Credentials::Shown, Ok(text)) => json!({"key": key, "value": text}),
            (Credentials::Shown, Err(_)) => json!({"key": key, "valueBase64": BASE64_STANDARD.encode(&kv.value)}),
        }
    }
}

impl Document {
    /// Removes the fields that the server sets, and those that name old UIDs. A volume gets the policy `Retain`.
    pub fn export(&mut self) {
        let is_volume = self.content["kind"] == "PersistentVolume";
        let binding: &[(&str, &[&str])] = match self.content["kind"].as_str() {
            Some("PersistentVolume") => &[("/spec/claimRef", &["uid", "resourceVersion"])],
            Some("PersistentVolumeClaim") => &[("/metadata/annotations", &BINDING_ANNOTATIONS)],
            _ => &[],
        };
        let of_every_kind: [(&str, &[&str]); 2] = [("", &["status"]), ("/metadata", &SERVER_METADATA)];
        for (pointer, names) in of_every_kind.iter().chain(binding) {
            if let Some(fields) = self.content.pointer_mut(pointer).and_then(Value::as_object_mut) {
                fields.retain(|name, _| !names.contains(&name.as_str()));
            }
        }
        if let Some(policy) = self.content.pointer_mut(RECLAIM_POLICY.0).filter(|_| is_volume) {
            *policy = json!("Retain");
        }
    }

    /// The content as YAML, without control characters.
    pub fn yaml(&self) -> String {
        // YAML has escapes only in double quotes. JSON is valid YAML, and quotes every string.
        let is_safe = |yaml: &String| escape_json(yaml) == *yaml;
        let yaml = serde_saphyr::to_string(&self.content).ok().filter(is_safe);
        yaml.unwrap_or_else(|| escape_json(&format!("{:#}\n", self.content)))
    }
}

/// Whether two `whole` values differ in a part where their `shown` forms are equal.
fn differs_unseen(whole: [&Value; 2], shown: [&Value; 2]) -> bool {
    match whole {
        [one, other] if one == other => false,
        _ if shown[0] == shown[1] => true,
        [Value::Object(fields), _] => {
            fields.keys().any(|key| differs_unseen(whole.map(|it| &it[key]), shown.map(|it| &it[key])))
        }
        [Value::Array(items), _] => {
            (0..items.len()).any(|at| differs_unseen(whole.map(|it| &it[at]), shown.map(|it| &it[at])))
        }
        _ => false,
    }
}
