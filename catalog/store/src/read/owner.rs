//! Finds the descendants of a controller.

use etcd_sync_catalog_core::query::{Owner, OwnerId, Query};

use crate::database::{Engine, Parameters};
use crate::record::Table;

/// Builds the `FROM` tables and `WHERE` condition that select an owner's descendants in `table`, aliased as `r`.
pub(super) fn descendants<'a>(
    query: &'a Query,
    owner: &'a Owner,
    table: Table,
    parameters: &mut Parameters<'a>,
) -> (String, String) {
    let engine = parameters.engine;
    let mut first = match &owner.id {
        OwnerId::Uid(uid) => {
            let collation = if engine == Engine::Postgres { "COLLATE \"C\"" } else { "" };
            format!("SELECT s.cluster, {} {collation}, 0 FROM catalog_feeds AS s WHERE TRUE", parameters.bind(uid))
        }
        OwnerId::Name { name, resource } => {
            let index = engine.indexed_by("resources_name");
            let name = parameters.bind(name);
            let mut sql = format!("SELECT s.cluster, s.uid, 0 FROM resources AS s {index} WHERE s.name = {name}");
            if let Some(only) = resource {
                let group = parameters.bind(&only.group);
                let resource = parameters.bind(&only.resource);
                sql += &format!(" AND s.\"group\" = {group} AND s.resource = {resource}");
            }
            if !query.namespaces.is_empty() {
                sql += &format!(" AND (s.namespace = '' OR {})", parameters.one_of("s.namespace", &query.namespaces));
            }
            sql
        }
    };
    if !query.clusters.is_empty() {
        first += &format!(" AND {}", parameters.one_of("s.cluster", &query.clusters));
    }
    let [least, most] =
        [owner.seniority.start(), owner.seniority.end()].map(|depth| parameters.bind(i64::from(*depth)));
    let (generation, is_child) = children(engine, Table::Current, "c");
    let (rows, condition) = children(engine, table, "r");
    let tables = format!(
        "(WITH RECURSIVE owners (cluster, uid, depth) AS ({first} UNION
            SELECT c.cluster, c.uid, o.depth + 1 FROM owners AS o CROSS JOIN {generation}
            WHERE {is_child} AND o.depth < {most})
        SELECT DISTINCT cluster, uid FROM owners WHERE depth >= {least}) AS o CROSS JOIN {rows}"
    );
    (tables, condition)
}

/// The table and the condition that join an owner `o` with its children, by one lookup for each owner.
fn children(engine: Engine, table: Table, name: &str) -> (String, String) {
    let (index, removed) = match table {
        Table::Current => ("resources_owner", ""),
        Table::History => ("history_owner", " AND removed"),
    };
    let condition =
        format!("{name}.owner_uid = o.uid AND {name}.cluster = o.cluster AND {name}.owner_uid <> ''{removed}");
    let table = table.name();
    match engine {
        Engine::Sqlite => (format!("{table} AS {name} INDEXED BY {index}"), condition),
        // `OFFSET` keeps the planner from merging the subquery.
        Engine::Postgres => (
            format!("LATERAL (SELECT * FROM {table} AS {name} WHERE {condition} OFFSET 0) AS {name}"),
            "TRUE".to_owned(),
        ),
    }
}
