//! Turns etcd values into rows: decrypts and decodes them, and decides their scope.

use std::collections::HashSet;

use common_etcd_core::kv::KeyValue;
use common_object::encryption::is_encrypted;
use etcd_sync_catalog_core::decode::{self, Decoded, Origin};
use etcd_sync_catalog_core::fill::row_key;
use etcd_sync_catalog_core::kind::{GroupResource, Kind};
use etcd_sync_catalog_core::row::Row;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Reason};
use serde_json::json;

use crate::decryption::Decryption;
use crate::site::ClusterFeedConfig;

/// The state of decoding one cluster's values.
#[derive(Debug)]
pub(crate) struct RowBuilder {
    pub decryption: Decryption,
    /// The custom resources, for finding the keys of owners.
    custom_kinds: Kinds,
    /// The resources that have discovery data in the database.
    discovered: HashSet<GroupResource>,
}

impl RowBuilder {
    pub fn new(decryption: Decryption) -> RowBuilder {
        RowBuilder { decryption, custom_kinds: Kinds::default(), discovered: HashSet::new() }
    }

    /// Starts over with the discovery data that the database has.
    pub fn reset_kinds<'a>(&mut self, kinds: impl IntoIterator<Item = &'a Kind>) {
        (self.custom_kinds, self.discovered) = Default::default();
        kinds.into_iter().for_each(|kind| self.register_kind(kind));
    }

    /// Decodes a value. Returns `None` if the key is not an object key or its resource is excluded. Call
    /// `Decryption::prepare` first.
    pub fn build(&mut self, site: &ClusterFeedConfig, kv: &KeyValue) -> Option<Decoded> {
        let place = site.layout.parse_key(&kv.key)?;
        let plaintext = self.decryption.decrypt(place.live_key, kv).map_err(|error| error.to_string());
        let origin = Origin {
            cluster: &site.name,
            key: &row_key(&kv.key),
            relative_key: &row_key(place.relative),
            revision: kv.mod_revision,
            create_revision: kv.create_revision,
            is_encrypted: is_encrypted(&kv.value),
        };
        let mut decoded = site.decoder.etcd_value(origin, plaintext.as_deref().map_err(String::as_str))?;
        let decision = match site.scope.decide(place.live_key) {
            Decision::InScope if kv.lease != 0 => Decision::Out(Reason::LeaseBound),
            // As in the synchronizer, an unreadable object stays in scope.
            Decision::InScope => match plaintext.ok().and_then(|plain| common_object::header(&plain).ok()) {
                Some(header) => content::decide(&site.scope, &self.custom_kinds, place.live_key, &header),
                None => Decision::InScope,
            },
            out => out,
        };
        let row = &mut decoded.row.row;
        row.waiting = place.waiting;
        row.in_scope = Some(decision == Decision::InScope);
        row.scope_rule = match (decision, site.scope.rule_of(place.live_key, None)) {
            (Decision::Out(reason), _) => reason.to_string(),
            (Decision::InScope, Some(index)) => format!("included by the rule: {}", site.scope.rules()[index].text()),
            (Decision::InScope, None) => String::new(),
        };
        Some(decoded)
    }

    /// The discovery data that the database needs because of this object.
    pub fn new_kinds(&mut self, site: &ClusterFeedConfig, decoded: &Decoded) -> Vec<Kind> {
        let row = &decoded.row.row;
        let row_kind = (!self.discovered.contains(&row.resource)).then(|| decode::kind_of(row));
        let mut kinds: Vec<Kind> = row_kind.into_iter().chain(decoded.defines.clone()).collect();
        kinds.iter().for_each(|kind| self.register_kind(kind));
        // The kind of an unreadable object is unknown, so let the next object of this resource correct the discovery
        // data.
        if kinds.first().is_some_and(|kind| kind.kind.is_empty()) {
            self.discovered.remove(&row.resource);
        }
        kinds.retain(|kind| !site.decoder.excludes(&kind.resource));
        kinds
    }

    fn register_kind(&mut self, kind: &Kind) {
        self.discovered.insert(kind.resource.clone());
        if decode::built_in(&kind.resource).is_none() {
            let scope = if kind.namespaced { "Namespaced" } else { "Cluster" };
            let names = json!({ "kind": kind.kind, "plural": kind.resource.resource });
            let crd = json!({ "spec": { "group": kind.resource.group, "scope": scope, "names": names } });
            self.custom_kinds.learn(crd.to_string().as_bytes());
        }
    }
}

/// Whether two rows have the same object. `None` if one of them is flagged, and so has no content.
pub(crate) fn same_content(a: &Row, b: &Row) -> Option<bool> {
    if a.flag.is_some() || b.flag.is_some() {
        None
    } else if a.object == b.object {
        Some(true)
    } else {
        // PostgreSQL may return the same JSON in another notation.
        Some(decode::to_value(&a.object)? == decode::to_value(&b.object)?)
    }
}
