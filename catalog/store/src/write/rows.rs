//! Writes a list of changes to `resources` and `resource_history`.

use std::collections::HashMap;

use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::row::Change;

use super::ledger::Ledger;
use super::plan::{Context, Plan, RowMetadata, Version, key_of, plan};
use crate::database::{Engine, Parameters, Transaction, Value};
use crate::error::Failure;
use crate::log;
use crate::record::{self, COLUMNS, ENDED_COLUMNS};
use crate::retention::HISTORY_ROW_BYTES;
use crate::store::Store;

/// The columns that an in-place update sets. Omitting the others avoids most index updates.
const UPDATED: &str = "version, kind, timeline, revision, create_revision, synced_ms, deleted_ms, in_scope, \
    scope_rule, flag, object_bytes, labels, object";

/// Applies changes to the rows and to the ledger, which the caller has locked and will save.
pub(super) async fn write(
    store: &Store,
    transaction: &mut Transaction,
    ledger: &mut Ledger,
    context: Context<'_>,
    changes: &[Change],
) -> Result<(), Failure> {
    if changes.is_empty() {
        return Ok(());
    }
    let existing_rows = read_row_metadata(transaction, context, changes).await?;
    let rewrites = |key: &str| store.memory().fills.rewrites(context.cluster, key);
    let plan = plan(context, changes, &existing_rows, &mut ledger.log, rewrites);
    write_history(transaction, ledger, context, &plan).await?;
    save_omitted_versions(transaction, context, &plan).await?;

    let engine = transaction.engine();
    let added = plan.outcomes.values().filter(|outcome| outcome.stored.is_none() && outcome.current.is_some());
    let mut new_ids = allocate_ids(transaction, added.count() as i64).await?.into_iter();
    let mut deletes = Vec::new();
    let mut inserts = Vec::new();
    let mut updates = Vec::new();
    for (key, outcome) in &plan.outcomes {
        let id = outcome.stored.map(|existing| existing.id).or_else(|| outcome.current.and_then(|_| new_ids.next()));
        let Some(id) = id else { continue };
        if outcome.has_put {
            store.memory().fills.mark(context.cluster, key, id);
        }
        let new = match outcome.current {
            Some(Version::Stored(_)) => continue,
            Some(Version::New { row, synced_ms }) => Some((row, synced_ms)),
            None => None,
        };
        let in_place =
            outcome.stored.zip(new).is_some_and(|(existing, (new, _))| existing.has_same_indexed_columns(&new.row));
        if let Some(existing) = outcome.stored {
            ledger.count(-1, existing.object_bytes, existing.flagged);
            deletes.extend((!in_place).then_some(id));
        }
        if let Some((new, synced_ms)) = new {
            ledger.count(1, new.row.object.0.len() as i64, new.row.flag.is_some());
            let values = record::values(context.cluster, new, context.timeline, synced_ms);
            let list = if in_place { &mut updates } else { &mut inserts };
            list.push([id.into()].into_iter().chain(values).collect());
        }
    }
    if !deletes.is_empty() {
        let sql = format!("DELETE FROM resources WHERE {}", engine.is_in("id", "$1"));
        transaction.run(&sql, &[Value::Integers(deletes)]).await?;
    }
    let target = format!("resources (id, {COLUMNS})");
    transaction.load(&target, &inserts).await?;
    let update =
        format!("ON CONFLICT (id) DO UPDATE SET ({UPDATED}) = (excluded.{})", UPDATED.replace(", ", ", excluded."));
    transaction.insert(&target, &updates, &update).await.map(drop)
}

async fn read_row_metadata(
    transaction: &mut Transaction,
    context: Context<'_>,
    changes: &[Change],
) -> Result<HashMap<String, RowMetadata>, Failure> {
    let mut parameters = Parameters::new(transaction.engine());
    let status_excluded_resources = context.retention.exclusions.iter().filter(|exclusion| exclusion.only_status);
    let status_excluded_resources = parameters
        .bind(Value::Texts(status_excluded_resources.map(|it| it.resource.resource.as_str().into()).collect()));
    let keys = parameters.bind(Value::Texts(changes.iter().map(key_of).collect()));
    let cluster = parameters.bind(context.cluster);
    // Force an index lookup per key, because the planner's statistics are outdated while a cluster is being filled.
    let rows = match transaction.engine() {
        Engine::Sqlite => format!(
            "resources INDEXED BY resources_key WHERE cluster = {cluster} AND {}",
            Engine::Sqlite.is_in("etcd_key", &keys)
        ),
        Engine::Postgres => format!(
            "unnest({keys}) AS wanted, LATERAL
            (SELECT * FROM resources WHERE cluster = {cluster} AND etcd_key = wanted LIMIT 1) AS r"
        ),
    };
    let sql = format!(
        "SELECT etcd_key, id, timeline, revision, \"group\", resource, namespace, name, uid, owner_uid, created_ms,
        synced_ms, object_bytes, flag IS NOT NULL, waiting, in_scope, CASE WHEN {} THEN CAST(object AS TEXT) END FROM {rows}",
        transaction.engine().is_in("resource", &status_excluded_resources)
    );
    let mut existing_rows = HashMap::new();
    for row in transaction.run(&sql, &parameters.values).await? {
        let existing = RowMetadata {
            id: row.get(1)?,
            position: record::position(&row, 2)?,
            resource: GroupResource { group: row.get(4)?, resource: row.get(5)? },
            namespace: row.get(6)?,
            name: row.get(7)?,
            uid: row.get(8)?,
            owner_uid: row.get(9)?,
            created_ms: row.get(10)?,
            synced_ms: row.get(11)?,
            object_bytes: row.get(12)?,
            flagged: row.get(13)?,
            waiting: row.get(14)?,
            in_scope: row.get(15)?,
            object: row.get(16)?,
        };
        existing_rows.insert(row.get(0)?, existing);
    }
    Ok(existing_rows)
}

/// Copies stored versions within the database, and inserts those that began and ended in this list of changes.
async fn write_history(
    transaction: &mut Transaction,
    ledger: &mut Ledger,
    context: Context<'_>,
    plan: &Plan<'_>,
) -> Result<(), Failure> {
    // A replayed change may already have its version in the history, so conflicts are ignored.
    const TAIL: &str = "ON CONFLICT DO NOTHING RETURNING object_bytes";
    let target = format!("resource_history ({ENDED_COLUMNS}, {COLUMNS})");
    let mut stored = Vec::new();
    let mut transient = Vec::new();
    for (version, ended) in &plan.history {
        match *version {
            Version::Stored(existing) => stored.push([existing.id, ended.position.revision, ended.deleted.into()]),
            Version::New { row, synced_ms } => {
                let values = record::values(context.cluster, row, context.timeline, synced_ms);
                transient.push(record::ended_values(*ended).into_iter().chain(values).collect());
            }
        }
    }
    let mut added = Vec::new();
    if !stored.is_empty() {
        let ends = match transaction.engine() {
            Engine::Sqlite => "json_each($3) AS e CROSS JOIN resources AS r",
            Engine::Postgres => "jsonb_array_elements($3::jsonb) AS e CROSS JOIN resources AS r",
        };
        let [id, revision, deleted] = [0, 1, 2].map(|index| format!("CAST(e.value ->> {index} AS BIGINT)"));
        let sql = format!(
            "INSERT INTO {target} SELECT $1, {revision}, $2, {deleted} = 1, {COLUMNS} FROM {ends} WHERE r.id = {id} {TAIL}"
        );
        let values = [context.timeline.into(), context.now_ms.into(), serde_json::json!(stored).to_string().into()];
        added = transaction.run(&sql, &values).await?;
    }
    added.extend(transaction.insert(&target, &transient, TAIL).await?);
    for row in added {
        ledger.history_bytes += row.get::<i64>(0)? + HISTORY_ROW_BYTES;
    }
    plan.unrecorded_changes.iter().for_each(|ended| ledger.advance_horizon(*ended));
    Ok(())
}

/// Copies the ended versions that the history lacks to the change log.
async fn save_omitted_versions(
    transaction: &mut Transaction,
    context: Context<'_>,
    plan: &Plan<'_>,
) -> Result<(), Failure> {
    let mut stored = Vec::new();
    let mut transient = Vec::new();
    for version in &plan.omitted {
        match *version {
            Version::Stored(existing) => stored.push(existing.id),
            Version::New { row, synced_ms } => {
                transient.push(record::values(context.cluster, row, context.timeline, synced_ms));
            }
        }
    }
    log::save_versions(transaction, stored, transient).await
}

async fn allocate_ids(transaction: &mut Transaction, count: i64) -> Result<Vec<i64>, Failure> {
    match transaction.engine() {
        _ if count == 0 => Ok(Vec::new()),
        Engine::Sqlite => {
            let last = transaction.number("SELECT max(id) FROM resources", &[]).await?;
            Ok((last + 1..=last + count).collect())
        }
        Engine::Postgres => {
            let sql = "SELECT nextval('resources_id_seq') FROM generate_series(1, $1)";
            transaction.run(sql, &[count.into()]).await?.iter().map(|row| Ok(row.get(0)?)).collect()
        }
    }
}
