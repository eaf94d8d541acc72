//! A naive evaluator of queries, which defines the results that the SQL must return.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use etcd_sync_catalog_core::query::{Column, Owner, OwnerId, Query, matches};
use etcd_sync_catalog_core::row::{Ended, Position, StoredRow};

/// Filters and sorts rows. Rows with `ended` set are treated as past versions.
pub fn evaluate<'a>(query: &Query, rows: &'a [StoredRow]) -> Vec<&'a StoredRow> {
    let current: Vec<_> = rows.iter().filter(|stored| stored.ended.is_none()).collect();
    let owners = query.owner.as_ref().map(|owner| owner_uids(owner, &query.namespaces, &current));
    let mut found = if query.removed { removed(rows) } else { current };
    found.retain(|stored| {
        owners.as_ref().is_none_or(|owners| owners.contains(&(stored.cluster.as_str(), stored.row.owner_uid.as_str())))
            && matches(query, stored)
    });
    found.sort_by(|a, b| compare(query, a, b));
    found
}

/// The last version of each key that is deleted now, unless the object has only moved.
fn removed(rows: &[StoredRow]) -> Vec<&StoredRow> {
    let mut oldest_first: Vec<_> = rows.iter().collect();
    oldest_first.sort_by_key(|stored| (stored.ended.is_none(), stored.timeline, stored.row.revision));
    let newest: BTreeMap<_, _> =
        oldest_first.into_iter().map(|stored| ((&stored.cluster, &stored.row.key), stored)).collect();
    let deleted = newest.into_values().filter(|stored| stored.ended.is_some_and(|ended| ended.deleted));
    deleted.filter(|old| !rows.iter().any(|new| has_moved(old, new))).collect()
}

/// Whether `new` is the object of `old` after a move between waiting and live.
fn has_moved(old: &StoredRow, new: &StoredRow) -> bool {
    let Some(Ended { position: deletion, .. }) = old.ended else { return false };
    let (from, to) = (&old.row, &new.row);
    let is_same_revision = deletion == Position { timeline: new.timeline, revision: to.create_revision };
    (&old.cluster, &from.resource, &from.namespace, &from.name) == (&new.cluster, &to.resource, &to.namespace, &to.name)
        && from.waiting != to.waiting
        && (is_same_revision || !from.uid.is_empty() && from.uid == to.uid)
        && new.ended.is_none_or(|ended| ended.position > deletion)
}

/// The clusters and UIDs of the objects whose children are selected.
fn owner_uids<'a>(owner: &'a Owner, namespaces: &[String], current: &[&'a StoredRow]) -> BTreeSet<(&'a str, &'a str)> {
    let with_uid = || current.iter().filter(|stored| !stored.row.uid.is_empty());
    let identify = |stored: &&'a StoredRow| (stored.cluster.as_str(), stored.row.uid.as_str());
    let mut generation: BTreeSet<_> = match &owner.id {
        OwnerId::Uid(uid) => current.iter().map(|stored| (stored.cluster.as_str(), uid.as_str())).collect(),
        OwnerId::Name { name, resource } => with_uid()
            .filter(|stored| {
                stored.row.name == *name && resource.as_ref().is_none_or(|only| *only == stored.row.resource)
            })
            .filter(|stored| {
                stored.row.namespace.is_empty() || namespaces.is_empty() || namespaces.contains(&stored.row.namespace)
            })
            .map(identify)
            .collect(),
    };
    let mut owners = BTreeSet::new();
    for seniority in 0..=*owner.seniority.end() {
        if owner.seniority.contains(&seniority) {
            owners.extend(&generation);
        }
        let is_child = |stored: &&&StoredRow| generation.contains(&(&stored.cluster, &stored.row.owner_uid));
        generation = with_uid().filter(is_child).map(identify).collect();
    }
    owners
}

fn compare(query: &Query, a: &StoredRow, b: &StoredRow) -> Ordering {
    let requested = query.order.iter().map(|order| {
        if order.descending { compare_column(order.column, b, a) } else { compare_column(order.column, a, b) }
    });
    let default = [Column::Namespace, Column::Name, Column::Cluster].map(|column| compare_column(column, a, b));
    requested.chain(default).fold(Ordering::Equal, Ordering::then).then_with(|| a.row.key.cmp(&b.row.key))
}

fn compare_column(column: Column, a: &StoredRow, b: &StoredRow) -> Ordering {
    match column {
        Column::Cluster => a.cluster.cmp(&b.cluster),
        Column::Namespace => a.row.namespace.cmp(&b.row.namespace),
        Column::Name => a.row.name.cmp(&b.row.name),
        Column::Group => a.row.resource.group.cmp(&b.row.resource.group),
        Column::Resource => a.row.resource.resource.cmp(&b.row.resource.resource),
        Column::Kind => a.row.kind.cmp(&b.row.kind),
        Column::CreatedAt => a.row.created_ms.cmp(&b.row.created_ms),
        Column::SyncedAt => a.synced_ms.cmp(&b.synced_ms),
        Column::ResourceVersion => a.row.revision.cmp(&b.row.revision),
    }
}

mod tests {
    use etcd_sync_catalog_core::query::Order;
    use etcd_sync_catalog_core::row::Row;

    use super::*;

    fn stored(name: &str, owner: &str, revision: i64) -> StoredRow {
        let [key, name, uid, owner_uid] = [name, name, name, owner].map(str::to_owned);
        StoredRow { row: Row { key, name, uid, owner_uid, revision, ..Row::default() }, ..StoredRow::default() }
    }

    fn names(query: &Query, rows: &[StoredRow]) -> String {
        evaluate(query, rows).iter().map(|stored| stored.row.name.as_str()).collect()
    }

    #[test]
    fn owner_query_selects_descendants_at_requested_depth() {
        let rows = [stored("d", "", 9), stored("r", "d", 10), stored("p", "r", 2), stored("x", "", 1)];
        for (seniority, expected) in [(0..=0, "r"), (1..=1, "p"), (0..=16, "rp"), (2..=2, "")] {
            let owner = Some(Owner { id: OwnerId::Name { name: "d".into(), resource: None }, seniority });
            let order = vec![Order { column: Column::ResourceVersion, descending: true }];
            assert_eq!(names(&Query { owner, order, ..Query::default() }, &rows), expected);
        }
    }

    #[test]
    fn query_for_removed_objects_excludes_recreated_ones() {
        let deleted = |name, revision| {
            let ended = Ended { position: Position { timeline: 0, revision }, time_ms: 0, deleted: true };
            StoredRow { ended: Some(ended), ..stored(name, "", revision - 1) }
        };
        let rows = [deleted("a", 2), stored("a", "", 3), deleted("b", 5), deleted("b", 7), deleted("c", 4)];
        let query = Query { removed: true, ..Query::default() };
        assert_eq!(names(&query, &rows), "bc");
        assert_eq!(names(&Query { changed_after: Some(Position { timeline: 0, revision: 6 }), ..query }, &rows), "b");
    }
}
