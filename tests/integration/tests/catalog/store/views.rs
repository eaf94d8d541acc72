//! Rows in several versions, compared with the naive evaluator.

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start, parse_fields};
use etcd_sync_catalog_core::row::{Change, Flag};
use etcd_sync_catalog_core::version::{Inconvertible, View, copy_key};
use serde_json::json;

use super::support::{Database, apply, feed, list, row};
use crate::reference::evaluate;

pub async fn views_match_the_evaluator(database: &Database) -> Result<()> {
    let (store, mut rows) = (database.writer().await?, Vec::new());
    let (widgets, pods) = (GroupResource::new("example.com", "widgets"), GroupResource::new("", "pods"));
    for cluster in ["copied", "other", "uniform"] {
        let objects =
            [("a", "v1", false), ("b", "v2", false), ("c", "", false), ("a", "v2", true), ("a", "v2beta1", true)];
        let changes = objects.map(|(name, version, is_copy)| {
            let mut new = row(&format!("{widgets}/lab/{name}"), 1, json!({"apiVersion": version}));
            (new.row.version, new.row.flag) = (version.to_owned(), version.is_empty().then_some(Flag::Undecodable));
            if is_copy {
                new.row.key = copy_key(version, &new.row.key);
            }
            Change::Put(Box::new(new))
        });
        apply(&store, &feed(cluster, 0, 1), &changes).await?;
        apply(&store, &feed(cluster, 0, 2), &[Change::Put(Box::new(row("pods/lab/p", 2, json!({}))))]).await?;
        rows.extend(store.snapshot(cluster).await?.rows_after("", 10).await?);
        assert_eq!([store.usage(cluster).await?.rows, store.object_usage(cluster).await?.rows], [6, 4]);
    }
    let view = View {
        clusters_with_copies: vec!["copied".into()],
        clusters_with_identical_versions: vec!["uniform".into()],
        ..View::new(&widgets, "example.com", "v2", &[])
    };
    let views = [Inconvertible::Include, Inconvertible::Exclude, Inconvertible::Only]
        .map(|it| vec![View { inconvertible: it, ..view.clone() }]);
    for views in views.into_iter().chain([Vec::new()]) {
        for resources in [vec![widgets.clone()], vec![widgets.clone(), pods.clone()]] {
            for selector in ["", "apiVersion=example.com/v2"] {
                let mut query =
                    Query { resources: resources.clone(), fields: parse_fields(selector)?, ..Query::default() };
                query.set_views(views.clone())?;
                let expected = Vec::from_iter(evaluate(&query, &rows).into_iter().cloned());
                ensure!(list(&store, &query, 2).await? == expected, "{query:?}");
                ensure!(store.count(&query, &Start::First).await? == expected.len() as u64, "{query:?}");
                let counted: u64 = store.count_by_version(&query).await?.iter().map(|count| count.rows).sum();
                ensure!(!selector.is_empty() || counted == expected.len() as u64 && counted > 0, "{query:?}");
            }
        }
    }
    // A query without a view must also omit the copies in additional API versions. The store can learn that such copies
    // exist only from its index of versions.
    let main = Query { resources: vec![widgets.clone()], ..Query::default() };
    assert_eq!(store.page(&main, &Start::Offset(1), 100).await?.rows.len(), 8);
    let key = rows.iter().map(|stored| stored.row.key.clone()).find(|key| key.contains("pods")).unwrap();
    apply(&store, &feed("other", 0, 3), &[Change::Delete { key, revision: 3 }]).await?;
    for (changes, entries) in [(vec![], 1), (vec![Change::Put(Box::new(row("pods/lab/p", 2, json!({}))))], 0)] {
        apply(&store, &feed("other", 0, 3), &changes).await?;
        store.revoke_deletions("other", ("", "~")).await?;
        assert_eq!(database.sql("SELECT count(*) FROM resource_history")?, entries.to_string());
    }
    store.forget_copies("copied", &widgets, ("@v2/", "@v20")).await?;
    assert_eq!([store.usage("copied").await?.rows, store.object_usage("copied").await?.rows], [5, 4]);
    Ok(())
}
