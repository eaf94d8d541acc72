//! The condition that selects one row of each object, in the requested version. [`View::selects`] defines it.

use etcd_sync_catalog_core::query::Query;
use etcd_sync_catalog_core::version::{COPY_MARK, Inconvertible, View, copy_key};

use crate::database::{Parameters, Transaction};
use crate::error::Error;

/// Maximum number of resources of a query whose stored versions are looked up.
const PROBED_RESOURCES_MAX: usize = 32;

/// Uses the version index to check whether [`condition`] has the same value for all rows of the query's resources, and
/// returns that value. Omitting the condition allows an index-only scan.
pub(super) async fn constant_view_condition(
    transaction: &mut Transaction,
    query: &Query,
) -> Result<Option<bool>, Error> {
    if query.removed || !query.names.is_empty() || query.resources.len() > PROBED_RESOURCES_MAX {
        return Ok(None);
    }
    let index = transaction.engine().indexed_by("resources_version");
    let rows = format!("FROM resources AS r {index} WHERE r.\"group\" <> '' AND r.\"group\" = $1 AND r.resource = $2");
    let sql = format!(
        "WITH RECURSIVE stored (version) AS (
            SELECT (SELECT r.version {rows} ORDER BY r.version LIMIT 1)
            UNION ALL
            SELECT (SELECT r.version {rows} AND r.version > stored.version ORDER BY r.version LIMIT 1)
            FROM stored WHERE stored.version IS NOT NULL
        )
        SELECT version, coalesce((
            SELECT substr(r.etcd_key, 1, 1) {rows} AND r.version = stored.version
            AND substr(r.etcd_key, 1, 1) >= '{COPY_MARK}' ORDER BY substr(r.etcd_key, 1, 1) LIMIT 1
        ), '') = '{COPY_MARK}' FROM stored WHERE version IS NOT NULL"
    );
    let mut shared_value = None;
    for resource in &query.resources {
        let view = query.views.iter().find(|view| view.resource == *resource);
        let filter = view.filter(|view| view.inconvertible != Inconvertible::Include);
        let value = filter.is_none_or(|view| view.inconvertible == Inconvertible::Exclude);
        let is_core = resource.group.is_empty();
        if *shared_value.get_or_insert(value) != value
            || is_core && filter.is_some()
            || view.is_some_and(|view| !view.clusters_with_copies.is_empty())
        {
            return Ok(None);
        }
        if is_core {
            continue;
        }
        for row in transaction.run(&sql, &[(&resource.group).into(), (&resource.resource).into()]).await? {
            let version: String = row.get(0)?;
            let has_copies: bool = row.get(1)?;
            let converts = |view: &View| {
                view.source_versions.contains(&version)
                    || !query.clusters.is_empty()
                        && query.clusters.iter().all(|it| view.clusters_with_identical_versions.contains(it))
            };
            if has_copies || !filter.is_none_or(converts) {
                return Ok(None);
            }
        }
    }
    Ok(shared_value)
}

/// Builds the SQL condition that row `r` is selected by the query's views.
pub(super) fn condition<'a>(query: &'a Query, parameters: &mut Parameters<'a>) -> String {
    // The core group has no per-version copies, so it needs no condition. The database can then count or skip rows with
    // an index-only scan.
    let is_core = !query.resources.is_empty() && query.resources.iter().all(|resource| resource.group.is_empty());
    match (query.resources.as_slice(), query.views.as_slice()) {
        (_, views) if is_core && views.iter().all(|view| view.inconvertible == Inconvertible::Include) => {
            "TRUE".to_owned()
        }
        (_, []) => is_main(),
        ([only], [view]) if *only == view.resource => selects(view, parameters),
        (_, views) => {
            let case = |view: &'a View| {
                let group = parameters.bind(&view.resource.group);
                let resource = parameters.bind(&view.resource.resource);
                format!("WHEN r.resource = {resource} AND r.\"group\" = {group} THEN {} ", selects(view, parameters))
            };
            format!("(CASE {}ELSE {} END)", views.iter().map(case).collect::<String>(), is_main())
        }
    }
}

fn selects<'a>(view: &'a View, parameters: &mut Parameters<'a>) -> String {
    let mut source = is_main();
    if !view.clusters_with_copies.is_empty() {
        let prefix = copy_key(&view.version, "");
        let is_copied = parameters.one_of("r.cluster", &view.clusters_with_copies);
        let has_prefix = format!("substr(r.etcd_key, 1, {}) = {}", prefix.chars().count(), parameters.bind(prefix));
        source = format!("({is_copied} AND {has_prefix} OR NOT ({is_copied}) AND {source})");
    }
    let negation = match view.inconvertible {
        Inconvertible::Include => return source,
        Inconvertible::Exclude => "",
        Inconvertible::Only => "NOT ",
    };
    let mut tests = vec![parameters.one_of("r.version", &view.source_versions), "r.flag IS NOT NULL".to_owned()];
    tests.extend(
        (!view.clusters_with_identical_versions.is_empty())
            .then(|| parameters.one_of("r.cluster", &view.clusters_with_identical_versions)),
    );
    format!("({negation}({}) AND {source})", tests.join(" OR "))
}

fn is_main() -> String {
    format!("substr(r.etcd_key, 1, 1) <> '{COPY_MARK}'")
}
