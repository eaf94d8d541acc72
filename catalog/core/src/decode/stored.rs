//! Determines which rules stored rows were redacted with, and redacts them again without reading the cluster.

use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;

use super::{Decoder, rows};
use crate::feed::Feed;
use crate::kind::GroupResource;
use crate::row::{Flag, Json, NewRow, Row};
use common_decode::json;
use common_decode::mark::add_marks;
use common_decode::policy::{Options, Secrets, fingerprint};

/// Increases when a release redacts more with the same options. Stored rows are then cleaned in place.
pub const REDACTION_REVISION: u32 = 1;

/// Decoders with only the built-in rules, for each value of `--secrets`.
static KEYS: LazyLock<Decoder> = LazyLock::new(|| with_secrets(Secrets::Keys));
static WHOLE: LazyLock<Decoder> = LazyLock::new(|| with_secrets(Secrets::Whole));
static OMIT: LazyLock<Decoder> = LazyLock::new(|| with_secrets(Secrets::Omit));

/// Fingerprints of the rules that do not count as redaction: `--secrets=whole` and `--secrets=omit`.
static NOT_REDACTED: LazyLock<[String; 2]> = LazyLock::new(|| [Secrets::Whole, Secrets::Omit].map(secrets_fingerprint));

/// Whether a cluster's objects of a resource are stored with emptied values. The reader's own options do not matter.
pub fn is_redacted(feed: &Feed, resource: &GroupResource) -> bool {
    let name = resource.to_string();
    let has_encryption_rules = recorded_options(feed).is_some_and(|options| {
        options.encrypted.contains(&resource.resource, &resource.group)
            && built_in(options.secrets).policy.hides_all_if_encrypted(resource)
    });
    match recorded_fingerprint(feed, &name) {
        _ if has_encryption_rules => true,
        _ if resources_with_changed_rules(feed).any(|other| other == name) => true,
        Some(recorded) => !recorded.is_empty() && !NOT_REDACTED.iter().any(|other| other == recorded),
        None => KEYS.policy.rules_for(resource).is_some(),
    }
}

impl Decoder {
    /// The decoder for a feed's stored rows. It empties no path that the feed's options keep.
    ///
    /// An etcd feed records its options. A PediaCluster's feed records only fingerprints, which show that a resource has
    /// emptied paths, but not which. All objects of such a resource count as redacted.
    pub fn of_feed(feed: &Feed) -> Decoder {
        let recorded_decoder = recorded_options(feed).and_then(|it| Decoder::new(&it).ok());
        let mut decoder = recorded_decoder.unwrap_or_else(|| match recorded_fingerprint(feed, "secrets") {
            Some(found) if !found.is_empty() && found != secrets_fingerprint(Secrets::Keys) => {
                with_secrets(Secrets::Whole)
            }
            _ => with_secrets(Secrets::Keys),
        });
        let decoder_fingerprints = decoder.fingerprints();
        let has_different_rules = |name: &&str| {
            recorded_fingerprint(feed, name).is_some_and(|found| {
                !found.is_empty() && decoder_fingerprints.get(*name).is_none_or(|own| own != found)
            })
        };
        let maps = [&feed.resume["settings"]["redaction"], &feed.resume["forms"]];
        let names = maps.into_iter().filter_map(Value::as_object).flat_map(|map| map.keys().map(String::as_str));
        for name in
            names.filter(has_different_rules).chain(resources_with_changed_rules(feed)).filter(|name| *name != "*")
        {
            let (resource, group) = name.split_once('.').unwrap_or((name, ""));
            decoder.policy.assume_redacted(GroupResource::new(group, resource));
        }
        decoder
    }

    /// A digest of all rules that empty values.
    pub fn redaction_digest(&self) -> String {
        let rules = self.policy.fingerprints().into_iter().map(|(name, rules)| format!(",{name}={rules}"));
        let encrypted = self.policy.encrypted.0.iter().map(|(name, has_key)| format!(";{name}={has_key}"));
        fingerprint(&format!("{REDACTION_REVISION}{}", rules.chain(encrypted).collect::<String>()))
    }

    /// Whether [`Decoder::redact_stored`] can change the rows of a resource that are not flagged.
    pub fn has_rules_for(&self, resource: &GroupResource) -> bool {
        self.policy.rules_for_object(resource, false).next().is_some()
    }

    /// Redacts a stored row as if its object were read again. `None`: the row already satisfies the rules.
    pub fn redact_stored(&self, cluster: &str, stored: &Row) -> Option<NewRow> {
        if stored.flag.is_none() && !self.has_rules_for(&stored.resource) {
            return None;
        }
        let mut object = match json::parse(stored.object.0.as_bytes(), 1) {
            Ok(object) => object,
            Err(problem) => return Some(rows::flagged(cluster, stored, Flag::CannotBeStored, &problem.to_string())),
        };
        // Exempt a flagged row's annotations from redaction, because the catalog generated them.
        let flag_annotations =
            object.get_mut("metadata").filter(|_| stored.flag.is_some()).and_then(|it| it.take("annotations"));
        let is_redacted = self.redact(&stored.resource, false, &mut object);
        match flag_annotations {
            Some(annotations) => object.get_mut("metadata")?.set("annotations", annotations),
            None if is_redacted => {}
            None => return None,
        }
        add_marks(&mut object, &stored.resource);
        // Revision 0 preserves the object's `resourceVersion`, which for a PediaCluster can differ from the row's
        // revision.
        let row = Row { object: Json::default(), revision: 0, ..stored.clone() };
        let mut new = rows::complete(cluster, row, object, stored.object.0.len() + 256);
        new.row.revision = stored.revision;
        (new.row.object != stored.object).then_some(new)
    }
}

fn with_secrets(secrets: Secrets) -> Decoder {
    Decoder::new(&Options { secrets, ..Options::default() }).expect("the built-in rules are valid")
}

fn built_in(secrets: Secrets) -> &'static Decoder {
    match secrets {
        Secrets::Keys => &KEYS,
        Secrets::Whole => &WHOLE,
        Secrets::Omit => &OMIT,
    }
}

fn secrets_fingerprint(secrets: Secrets) -> String {
    built_in(secrets).fingerprints().remove("secrets").unwrap_or_default()
}

/// Returns the redaction fingerprint that a feed recorded for a resource. It is empty if no rule applies, and `None` if
/// the feed records no fingerprints.
fn recorded_fingerprint<'f>(feed: &'f Feed, name: &str) -> Option<&'f str> {
    match (&feed.resume["settings"]["redaction"], &feed.resume["forms"]) {
        (all @ Value::Object(_), _) => Some(all[name].as_str().unwrap_or_default()),
        (_, forms @ Value::Object(_)) => {
            let combined_fingerprint = forms[name]["redaction"].as_str().unwrap_or_default();
            Some(combined_fingerprint.split_once('/').map_or("", |(_, own)| own))
        }
        _ => None,
    }
}

/// The resources whose rows were written with redaction options that have since changed.
fn resources_with_changed_rules(feed: &Feed) -> impl Iterator<Item = &str> {
    feed.resume["purge"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

fn recorded_options(feed: &Feed) -> Option<Options> {
    Options::deserialize(&feed.resume["settings"]["decoder"]).ok()
}
