//! Translates a query into SQL.

use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{FieldPath, Operator, PathStep, Query, Requirement, Start, Waiting};

use super::indexes::{Access, EACH_STRIPE, FIELD_INDEXES, STRIPE};
use super::order::SortKey;
use super::{json, owner, views};
use crate::database::{Engine, Parameters, Transaction, Value};
use crate::error::Error;
use crate::record::Table;

/// The number of rows below which a label is always rare enough to start a search with.
const RARE_LABEL_ROWS: i64 = 1_000;

/// Threshold for choosing the label index. Sorting a label's `n` rows costs O(n), and scanning for a page costs O(rows
/// / n). They break even when `n * n` is this multiple of `rows`.
const LABEL_BREAK_EVEN: i64 = 64;

/// Maximum number of values of a label to look up in its index for each row. With more, reading the row's labels is
/// faster.
const PROBED_VALUES_MAX: usize = 8;

/// The number of versions in the history below which a resource's deletions are found among them, and then sorted.
const RARE_RESOURCE_VERSIONS: i64 = 1_000;

/// A condition that always holds, but lets a search of all clusters use an index that starts with the cluster.
const IN_ANY_CLUSTER: &str = "r.cluster IN (SELECT cluster FROM catalog_feeds)";

/// The condition that the history's row `r` is the last version of a key that is deleted now.
const IS_REMOVED: &str = "r.removed
    AND NOT EXISTS (SELECT 1 FROM resources AS c WHERE c.cluster = r.cluster AND c.etcd_key = r.etcd_key)
    AND NOT EXISTS (SELECT 1 FROM resource_history AS h WHERE h.cluster = r.cluster AND h.etcd_key = r.etcd_key
        AND (h.timeline, h.revision) > (r.timeline, r.revision))";

/// The condition that the row `m` is the object of `r` after a move between waiting and live.
const IS_MOVED: &str = "m.cluster = r.cluster AND m.\"group\" = r.\"group\" AND m.resource = r.resource
    AND m.namespace = r.namespace AND m.name = r.name AND m.waiting <> r.waiting
    AND (m.uid = r.uid AND m.uid <> '' OR m.timeline = r.ended_timeline AND m.create_revision = r.ended_revision)";

/// The rows of a query, under the name `r`.
pub(super) struct Selection<'a> {
    /// The clauses `FROM` and `WHERE`.
    pub sql: String,
    pub parameters: Parameters<'a>,
    pub order: SortKey,
}

struct Builder<'a> {
    query: &'a Query,
    parameters: Parameters<'a>,
    conditions: Vec<String>,
    access: Access,
}

impl<'a> Selection<'a> {
    /// Selects the rows after the cursor, if `start` is one. An offset is left to the caller.
    pub async fn new(
        transaction: &mut Transaction,
        query: &'a Query,
        start: &'a Start,
    ) -> Result<Selection<'a>, Error> {
        let constant = match start {
            Start::Offset(1..) => views::constant_view_condition(transaction, query).await?,
            _ => None,
        };
        Selection::build(transaction, query, start, constant, Access::scan(query, Some(&SortKey::of(query)))).await
    }

    /// Like [`Selection::new`], but optimized for statements that count rows.
    pub async fn for_count(
        transaction: &mut Transaction,
        query: &'a Query,
        start: &'a Start,
    ) -> Result<Selection<'a>, Error> {
        let constant = views::constant_view_condition(transaction, query).await?;
        // The order is irrelevant for a count, but its index can narrow a period of creation times.
        let order = query.since_ms.or(query.before_ms).map(|_| SortKey::of(query));
        Selection::build(transaction, query, start, constant, Access::scan(query, order.as_ref())).await
    }

    /// Selects the rows of `resource_totals` that add up to a query's count, if the query asks for whole resources.
    pub async fn totals(transaction: &mut Transaction, query: &'a Query) -> Result<Option<Selection<'a>>, Error> {
        let Query { resources, clusters, views, waiting, order, .. } = query.clone();
        let is_whole = *query == Query { resources, clusters, views, waiting, order, ..Query::default() };
        if !is_whole || views::constant_view_condition(transaction, query).await? != Some(true) {
            return Ok(None);
        }
        let mut builder = Builder::new(query, transaction.engine(), Access::scan(query, None));
        builder.resources();
        builder.columns();
        builder.finish("resource_totals AS r").map(Some)
    }

    async fn build(
        transaction: &mut Transaction,
        query: &'a Query,
        start: &'a Start,
        views_select: Option<bool>,
        scan: Access,
    ) -> Result<Selection<'a>, Error> {
        let mut builder = Builder::new(query, transaction.engine(), scan);
        if let Start::After(cursor) = start {
            builder.conditions.push(SortKey::of(query).after(cursor, &mut builder.parameters)?);
        }
        builder.resources();
        builder.columns();
        builder.conditions.push(match views_select {
            Some(constant) => constant.to_string(),
            None => views::condition(query, &mut builder.parameters),
        });
        query.fields.iter().for_each(|field| builder.field(field));
        if !query.any_field.is_empty() {
            builder.conditions.push(json::any_field(&query.any_field, &mut builder.parameters));
        }
        for label in &query.labels {
            builder.label(transaction, label).await?;
        }
        if query.removed {
            builder.choose_history_index(transaction).await?;
        }
        let tables = builder.tables();
        builder.finish(&tables)
    }
}

impl<'a> Builder<'a> {
    fn new(query: &'a Query, engine: Engine, access: Access) -> Builder<'a> {
        Builder { query, parameters: Parameters::new(engine), conditions: vec!["TRUE".to_owned()], access }
    }

    fn finish(self, tables: &str) -> Result<Selection<'a>, Error> {
        self.parameters.refuse_nul()?;
        let sql = format!("FROM {tables} WHERE {}", join_conditions(&self.conditions));
        Ok(Selection { sql, parameters: self.parameters, order: SortKey::of(self.query) })
    }

    fn resources(&mut self) {
        let Builder { query, parameters, conditions, .. } = self;
        match query.resources.as_slice() {
            [] => {}
            [only] => {
                conditions.push(format!("r.\"group\" = {}", parameters.bind(&only.group)));
                conditions.push(format!("r.resource = {}", parameters.bind(&only.resource)));
            }
            several => {
                // The condition on the resource names alone is redundant, but it is cheap and gives PostgreSQL a usable
                // row estimate.
                let names =
                    parameters.bind(Value::Texts(several.iter().map(|it| it.resource.as_str().into()).collect()));
                conditions.push(parameters.engine.is_in("r.resource", &names));
                let pairs = several.iter().map(|it| format!("{}/{}", it.group, it.resource).into());
                let pairs = parameters.bind(Value::Texts(pairs.collect()));
                conditions.push(parameters.engine.is_in("(r.\"group\" || '/' || r.resource)", &pairs));
            }
        }
    }

    fn columns(&mut self) {
        let Builder { query, parameters, conditions, access } = self;
        for (column, values) in
            [("r.cluster", &query.clusters), ("r.namespace", &query.namespaces), ("r.name", &query.names)]
        {
            conditions.extend((!values.is_empty()).then(|| parameters.one_of(column, values)));
        }
        if !query.names.is_empty() {
            *access = Access::by_name(query);
        }
        conditions.extend(query.name_contains.iter().map(|part| json::contains("r.name", part, parameters)));
        conditions.extend(query.since_ms.map(|since| format!("r.created_ms >= {}", parameters.bind(since))));
        conditions.extend(query.before_ms.map(|before| format!("r.created_ms < {}", parameters.bind(before))));
        if let Some(after) = query.changed_after {
            let columns = if query.removed { "r.ended_timeline, r.ended_revision" } else { "r.timeline, r.revision" };
            let timeline = parameters.bind(after.timeline);
            let revision = parameters.bind(after.revision);
            conditions.push(format!("({columns}) > ({timeline}, {revision})"));
            // This condition is redundant, but `resources_list` has its columns, so unchanged rows are not read.
            let later = format!("SELECT cluster FROM catalog_feeds WHERE timeline > {timeline}");
            conditions.extend((!query.removed).then(|| format!("(r.revision > {revision} OR r.cluster IN ({later}))")));
        }
        match query.waiting {
            Waiting::Exclude => conditions.push("NOT r.waiting".to_owned()),
            Waiting::Include => {}
            Waiting::Only => conditions.push("r.waiting".to_owned()),
        }
        if query.removed {
            let [current, history] =
                ["resources_list", "history_object"].map(|index| parameters.engine.indexed_by(index));
            conditions.push(format!(
                "{IS_REMOVED} AND NOT EXISTS (SELECT 1 FROM resources AS m {current} WHERE {IS_MOVED})
                AND NOT EXISTS (SELECT 1 FROM resource_history AS m {history} WHERE {IS_MOVED}
                    AND (m.ended_timeline, m.ended_revision) > (r.ended_timeline, r.ended_revision))"
            ));
        }
    }

    fn field(&mut self, field: &'a Requirement<FieldPath>) {
        let indexed = match &field.operator {
            Operator::In(values) if !values.iter().any(String::is_empty) => {
                self.indexed_field_expression(&field.key).zip(Some(values))
            }
            _ => None,
        };
        let condition = match indexed {
            Some((expression, values)) => self.parameters.one_of(&expression, values),
            None => json::field(field, &mut self.parameters),
        };
        self.conditions.push(condition);
    }

    /// The column or the indexed expression with a field's text. Its index is used unless a lookup is chosen already.
    fn indexed_field_expression(&mut self, path: &FieldPath) -> Option<String> {
        let [PathStep::Key(outer), PathStep::Key(inner)] = path.0.as_slice() else { return None };
        let (expression, access) = match [outer.as_str(), inner.as_str()] {
            ["metadata", "namespace"] => return Some("r.namespace".to_owned()),
            ["metadata", "name"] => ("r.name".to_owned(), Access::by_name(self.query)),
            ["metadata", "uid"] => ("r.uid".to_owned(), Access::Striped("resources_uid")),
            keys => {
                let is_only = |resource| self.query.resources == [GroupResource::new("", resource)];
                let (resource, [outer, inner], access, column) =
                    FIELD_INDEXES.iter().find(|it| is_only(it.0) && it.1 == keys)?;
                // An index is used only if its expression and its condition appear literally.
                self.conditions.push(format!("r.\"group\" = '' AND r.resource = '{resource}'"));
                match self.parameters.engine {
                    Engine::Sqlite => (format!("(r.object ->> '$.{outer}.{inner}')"), *access),
                    Engine::Postgres if self.query.removed => {
                        (format!("(r.object -> '{outer}' ->> '{inner}')"), *access)
                    }
                    Engine::Postgres => ((*column).to_owned(), *access),
                }
            }
        };
        if let Access::Scan(_) = self.access {
            self.access = access;
        }
        Some(expression)
    }

    async fn label(&mut self, transaction: &mut Transaction, label: &'a Requirement<String>) -> Result<(), Error> {
        let test = |parameters: &mut Parameters<'a>| {
            let name = parameters.bind(&label.key);
            format!("l.name = {name} AND {}", json::unnegated_condition("l.value", &label.operator, parameters))
        };
        let entries = |parameters: &mut Parameters<'a>| {
            let table = format!("{EACH_STRIPE} resource_labels AS l");
            format!("SELECT l.resource_id FROM {table} WHERE l.stripe = s.stripe AND {}", test(parameters))
        };
        let engine = self.parameters.engine;
        let is_negative = json::is_negative(&label.operator);
        let has_table = engine == Engine::Sqlite && !self.query.removed;
        if has_table && !is_negative && self.query.owner.is_none() && matches!(self.access, Access::Scan(_)) {
            let mut parameters = Parameters::new(engine);
            // Estimate the number of rows by the highest ID, because counting them would need a scan.
            let rows = transaction.number("SELECT max(id) FROM resources", &[]).await?;
            let rare_label_threshold = rows.saturating_mul(LABEL_BREAK_EVEN).max(0).isqrt().max(RARE_LABEL_ROWS);
            let sql = format!(
                "SELECT count(*) FROM ({} LIMIT {})",
                entries(&mut parameters),
                parameters.bind(rare_label_threshold)
            );
            if transaction.number(&sql, &parameters.values).await? < rare_label_threshold {
                self.conditions.push(format!("r.id IN ({})", entries(&mut self.parameters)));
                self.access = Access::Label;
                return Ok(());
            }
        }
        let has_nul = |values: &[String]| values.iter().chain([&label.key]).any(|text| text.contains('\0'));
        let condition = match &label.operator {
            // Comparing `EXISTS` with a boolean keeps SQLite from turning the subquery into a join, which could change
            // the plan.
            Operator::In(values) | Operator::NotIn(values) if has_table && values.len() <= PROBED_VALUES_MAX => {
                let own_labels = format!("resource_labels AS l WHERE l.stripe = {STRIPE} AND l.resource_id = r.id");
                format!("EXISTS (SELECT 1 FROM {own_labels} AND {}) = {}", test(&mut self.parameters), !is_negative)
            }
            Operator::In(values) if engine == Engine::Postgres && !has_nul(values) => {
                let pairs = values.iter().map(|value| serde_json::json!({&label.key: value}).to_string().into());
                format!("r.labels @> ANY({}::jsonb[])", self.parameters.bind(Value::Texts(pairs.collect())))
            }
            _ => json::label(label, &mut self.parameters),
        };
        self.conditions.push(condition);
        Ok(())
    }

    /// Chooses the index for deleted objects. `history_removed` has the order, but mixes all resources, so a search for
    /// a rare resource would read all of it.
    async fn choose_history_index(&mut self, transaction: &mut Transaction) -> Result<(), Error> {
        self.access = Access::Scan("history_removed");
        if self.query.resources.len() != 1 || self.query.owner.is_some() {
            return Ok(());
        }
        let engine = self.parameters.engine;
        let mut versions = Builder::new(self.query, engine, self.access);
        versions.resources();
        versions.conditions.push(IN_ANY_CLUSTER.to_owned());
        let versions = versions.finish(&format!("resource_history AS r {}", engine.indexed_by("history_object")))?;
        let sql = format!("SELECT count(*) FROM (SELECT 1 {} LIMIT {RARE_RESOURCE_VERSIONS}) AS found", versions.sql);
        if transaction.number(&sql, &versions.parameters.values).await? < RARE_RESOURCE_VERSIONS {
            self.conditions.push(IN_ANY_CLUSTER.to_owned());
            self.access = Access::Lookup("history_object");
        }
        Ok(())
    }

    /// Builds the `FROM` table list.
    fn tables(&mut self) -> String {
        let engine = self.parameters.engine;
        let table = if self.query.removed { Table::History } else { Table::Current };
        if let Some(owner) = &self.query.owner {
            let (tables, condition) = owner::descendants(self.query, owner, table, &mut self.parameters);
            self.conditions.push(condition);
            return tables;
        }
        let index = match self.access {
            Access::Label => "NOT INDEXED".to_owned(),
            Access::Striped(index) if engine == Engine::Sqlite => {
                // The plus sign removes the column's type affinity, which would rule out an index on an expression.
                self.conditions.push(format!("{STRIPE} = +s.stripe"));
                return format!("{EACH_STRIPE} resources AS r INDEXED BY {index}");
            }
            Access::Lookup(index) | Access::Striped(index) | Access::Scan(index) => engine.indexed_by(index),
        };
        format!("{} AS r {index}", table.name())
    }
}

/// Joins conditions as a balanced tree, because SQLite limits the depth of an expression to 1,000.
fn join_conditions(conditions: &[String]) -> String {
    match conditions.split_at(conditions.len() / 2) {
        (first, second) if first.len() > 16 => {
            format!("({}) AND ({})", join_conditions(first), join_conditions(second))
        }
        _ => conditions.join(" AND "),
    }
}
