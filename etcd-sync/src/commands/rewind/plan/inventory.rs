//! Counts the keys of a snapshot by namespace and kind.

use std::collections::BTreeMap;

use common_text::{count, wide_table};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object;
use serde::Serialize;

#[derive(Default)]
pub struct Inventory {
    /// The number of objects by namespace and resource. The namespace is empty for cluster-scoped objects.
    objects: BTreeMap<(String, String), u64>,
    /// The number of other keys by their first directory.
    plain: BTreeMap<String, u64>,
}

impl Inventory {
    pub fn add(&mut self, scope: &Scope, key: &[u8]) {
        let counter = match object::name(scope, key) {
            Some(name) => {
                let namespace = printable(name.namespace.unwrap_or_default().as_bytes());
                self.objects.entry((namespace, printable(name.resource_name().as_bytes()))).or_default()
            }
            None => {
                let start = scope.split(key).map_or(1, |(prefix, _)| prefix.len());
                let end = key.iter().skip(start).position(|byte| *byte == b'/').map_or(key.len(), |at| start + at + 1);
                self.plain.entry(printable(&key[..end])).or_default()
            }
        };
        *counter += 1;
    }

    /// Lists at most `limit` namespaces, each with all of its kinds, and at most `limit` prefixes.
    pub fn text(&self, limit: usize) -> String {
        let objects = Vec::from_iter(self.objects.iter().map(|((namespace, resource), count)| {
            let namespace = if namespace.is_empty() { "(cluster)" } else { namespace };
            [namespace.to_owned(), resource.clone(), count.to_string()]
        }));
        let plain = Vec::from_iter(self.plain.iter().map(|(prefix, count)| [prefix.clone(), count.to_string()]));
        let tables =
            table(["NAMESPACE", "KIND", "OBJECTS"], &objects, limit) + &table(["PREFIX", "KEYS"], &plain, limit);
        if tables.is_empty() { "\nNo key matches.\n".to_owned() } else { tables }
    }

    pub fn json(&self) -> InventoryJson<'_> {
        let objects = self.objects.iter().map(|((namespace, resource), count)| ObjectsJson {
            namespace: Some(namespace).filter(|it| !it.is_empty()),
            resource,
            count: *count,
        });
        let plain = self.plain.iter().map(|(prefix, count)| PlainKeysJson { prefix, count: *count });
        InventoryJson { objects: objects.collect::<Vec<_>>(), plain_keys: plain.collect::<Vec<_>>() }
    }
}

/// Shows the rows for the first `limit` values of the first column.
fn table<const COLUMNS: usize>(header: [&str; COLUMNS], rows: &[[String; COLUMNS]], limit: usize) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let shown: usize = rows.chunk_by(|one, other| one[0] == other[0]).take(limit).map(<[_]>::len).sum();
    let mut text = format!("\n{}", wide_table(&[&[header.map(str::to_owned)], &rows[..shown]].concat()));
    if shown < rows.len() {
        text += &format!("Not shown: {}. --limit 0 shows all.\n", count((rows.len() - shown) as u64, "row"));
    }
    text
}

/// An [`Inventory`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct InventoryJson<'a> {
    objects: Vec<ObjectsJson<'a>>,
    plain_keys: Vec<PlainKeysJson<'a>>,
}

#[derive(Serialize)]
struct ObjectsJson<'a> {
    namespace: Option<&'a String>,
    resource: &'a str,
    count: u64,
}

#[derive(Serialize)]
struct PlainKeysJson<'a> {
    prefix: &'a str,
    count: u64,
}
