//! Counts the keys of a snapshot by namespace and kind.

use std::collections::BTreeMap;

use common_text::{count, wide_table};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::object;
use serde::Serialize;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Inventory {
    objects: Vec<Objects>,
    plain_keys: Vec<PlainKeys>,
}

#[derive(Serialize)]
struct Objects {
    /// `None` for cluster-scoped objects.
    namespace: Option<String>,
    resource: String,
    count: u64,
}

/// The other keys that have the same first directory.
#[derive(Serialize)]
struct PlainKeys {
    prefix: String,
    count: u64,
}

impl Inventory {
    pub fn new<'a>(scope: &Scope, keys: impl Iterator<Item = &'a [u8]>) -> Inventory {
        let mut objects = BTreeMap::new();
        let mut plain = BTreeMap::new();
        for key in keys {
            if let Some(name) = object::name(scope, key) {
                let namespace = name.namespace.filter(|it| !it.is_empty()).map(|it| printable(it.as_bytes()));
                *objects.entry((namespace, printable(name.resource_name().as_bytes()))).or_insert(0) += 1;
            } else {
                let start = scope.split(key).map_or(1, |(prefix, _)| prefix.len());
                let end = key.iter().skip(start).position(|byte| *byte == b'/').map_or(key.len(), |at| start + at + 1);
                *plain.entry(printable(&key[..end])).or_insert(0) += 1;
            }
        }
        let objects = objects.into_iter().map(|((namespace, resource), count)| Objects { namespace, resource, count });
        let plain_keys = plain.into_iter().map(|(prefix, count)| PlainKeys { prefix, count });
        Inventory { objects: objects.collect(), plain_keys: plain_keys.collect() }
    }

    /// Lists at most `limit` namespaces, each with all of its kinds, and at most `limit` prefixes.
    pub fn text(&self, limit: usize) -> String {
        let objects = Vec::from_iter(self.objects.iter().map(|Objects { namespace, resource, count }| {
            [namespace.as_deref().unwrap_or("(cluster)").to_owned(), resource.clone(), count.to_string()]
        }));
        let plain = Vec::from_iter(self.plain_keys.iter().map(|row| [row.prefix.clone(), row.count.to_string()]));
        let tables =
            table(["NAMESPACE", "KIND", "OBJECTS"], &objects, limit) + &table(["PREFIX", "KEYS"], &plain, limit);
        if tables.is_empty() { "\nNo key matches.\n".to_owned() } else { tables }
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
