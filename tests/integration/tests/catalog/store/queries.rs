//! Random changes and random queries, compared with a list in memory and the naive evaluator.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{
    Column, Cursor, FieldPath, Operator, Order, Owner, OwnerId, PathStep, Query, Requirement, SortValue, Start, Waiting,
};
use etcd_sync_catalog_core::row::{Change, Ended, Flag, Position, StoredRow};
use etcd_sync_catalog_store::{Error, Store};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::support::{Database, apply, delete, feed, list, on_both_engines, put, row, summarize, summary, versions};
use super::views::views_match_the_evaluator;
use crate::reference::evaluate;

on_both_engines!(
    results: random_queries_match_the_evaluator, views_match_the_evaluator, queries_at_the_size_limits_succeed, invalid_queries_are_refused,
    pages_are_bounded, selectable_fields_apply_only_to_their_resource,
);

const CLUSTERS: [&str; 3] = ["a", "B", "c'--"];
const RESOURCES: [&str; 5] = ["pods", "events", "deployments.apps", "pods.example.com", "nodes"];
const NAMESPACES: [&str; 4] = ["", "shop", "Shop", "shop-2"];
/// Names that differ between collations, and that mean something in SQL, `LIKE`, `GLOB`, JSON or `COPY`.
const NAMES: [&str; 10] =
    ["web", "web-1", "Web", "w_b", "w%", "ü", "w*[b]?", "x'); DROP TABLE resources; --", "a\\b\"", "t\t\n$1"];
const KEYS: [&str; 8] = ["a", "b", "a.b/c", "0", "", "q\"\\", "']) OR 1=1 --", "$[0]\n"];
const VALUES: [&str; 14] =
    ["", "x", "X", "5", "-7", "007", "+5", "1.5", "true", "null", "-", "1234567890123456789", "%_\\'\"", "{}"];

async fn selectable_fields_apply_only_to_their_resource(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let mut unreadable = row("pods/shop/k", 1, json!({}));
    unreadable.row.flag = Some(Flag::CannotBeDecrypted);
    let changes = [
        put("pods/shop/a", 1, json!({"spec": {"nodeName": "n"}, "status": {"podIPs": [{"ip": "::1"}]}})),
        put("pods/shop/b", 1, json!({"spec": {"hostNetwork": true}})),
        put("pods.example.com/shop/c", 1, json!({"spec": {"host": "n"}, "status": {"successful": 2}})),
        put("jobs.batch/shop/d", 1, json!({"status": {}})),
        put("jobs.batch/shop/e", 1, json!({"status": {"succeeded": 2}})),
        put("nodes/shop/f", 1, json!({})),
        put("events/shop/g", 1, json!({"source": {"component": "x"}, "reportingComponent": "y"})),
        put("events/shop/h", 1, json!({"source": {"component": ""}, "reportingComponent": "y"})),
        Change::Put(Box::new(unreadable)),
    ];
    apply(&store, &feed("c", 1, 1), &changes).await?;
    let rows = list(&store, &Query::default(), 100).await?;
    for (selector, expected) in [
        ("spec.hostNetwork=false", "a"),
        ("spec.hostNetwork!=false", "bcdefghk"),
        ("spec.hostNetwork", "b"),
        ("spec.host=n", "ac"),
        ("spec.unschedulable in (false,true)", "f"),
        ("status.successful=2", "ce"),
        ("status.successful<1", "d"),
        ("status.succeeded=2", "e"),
        ("status.podIPs>0", ""),
        ("status.podIPs[].ip=::1", "a"),
        ("source=y", "h"),
        ("source.component=x", "g"),
    ] {
        let query = Query { fields: etcd_sync_catalog_core::query::parse_fields(selector)?, ..Query::default() };
        let found = list(&store, &query, 100).await?;
        assert_eq!(found.iter().map(|stored| stored.row.name.as_str()).collect::<String>(), expected, "{selector}");
        assert_eq!(evaluate(&query, &rows), Vec::from_iter(&found), "{selector}");
    }
    Ok(())
}

async fn random_queries_match_the_evaluator(database: &Database) -> Result<()> {
    let store = database.writer_with(|flags| flags.history_exclude.clear()).await?;
    let mut random = Random::new(soak::seed()?);
    let rows = populate(&store, &mut random).await?;
    for cluster in CLUSTERS {
        let current: Vec<_> =
            rows.iter().filter(|it| it.cluster == cluster && it.ended.is_none()).map(|it| &it.row).collect();
        let (usage, bytes) = (store.usage(cluster).await?, current.iter().map(|row| row.object.0.len()).sum::<usize>());
        let flagged = current.iter().filter(|row| row.flag.is_some()).count();
        assert_eq!([usage.rows, usage.flagged, usage.bytes], [current.len(), flagged, bytes].map(|it| it as u64));
    }
    for sample in rows.iter().step_by(40) {
        let same = |it: &&StoredRow| (&it.cluster, &it.row.key) == (&sample.cluster, &sample.row.key);
        let expected: Vec<_> = rows.iter().rev().filter(same).cloned().collect();
        assert_eq!(versions(&store, &sample.cluster, &sample.row.key["/registry/".len()..]).await?, expected);
        assert_eq!(
            store.row(&sample.cluster, &sample.row.key).await?.as_ref(),
            expected.iter().find(|it| it.ended.is_none())
        );
    }

    let (rounds, mut with_rows) = (soak::rounds(300, 20_000), 0);
    for _ in 0..rounds {
        let query = random_query(&mut random, &rows);
        let expected: Vec<_> = evaluate(&query, &rows).into_iter().cloned().collect();
        with_rows += usize::from(!expected.is_empty());
        let page_size = random.range(expected.len() / 4 + 1..expected.len() + 2) as u32;
        let found = list(&store, &query, page_size).await.with_context(|| format!("{query:?}"))?;
        ensure!(found == expected, "{query:?}\nfound: {:?}\nexpected: {:?}", summarize(&found), summarize(&expected));
        if random.one_in(4) {
            let offset = random.range(0..expected.len() + 2);
            let (start, rest) = (Start::Offset(offset as u64), expected.get(offset..).unwrap_or_default());
            assert_eq!(store.count(&query, &start).await?, rest.len() as u64, "{query:?}");
            let page = store.page(&query, &start, 3).await?;
            assert_eq!(page.rows, rest[..rest.len().min(3)], "{query:?}");
            if let Some(cursor) = page.next {
                assert_eq!(store.count(&query, &Start::After(cursor)).await?, rest.len() as u64 - 3, "{query:?}");
            }
        }
    }
    assert!(with_rows > rounds / 3, "only {with_rows} queries selected rows");

    // The SQLite store switches to another query strategy for labels that a thousand rows have.
    let labelled =
        |n: i64| json!({"metadata": {"labels": {"common": if n % 50 == 0 { "y" } else { "x" }, "n": n.to_string()}}});
    let changes: Vec<_> = (1..=1100).map(|n| put(&format!("secrets/many/{n}"), n, labelled(n))).collect();
    apply(&store, &feed("many", 1, 1100), &changes).await?;
    for (selector, expected) in [("common=x", 1078), ("common", 1100), ("common=x,n<101", 98), ("common!=x,n>50", 21)] {
        let query = Query { labels: etcd_sync_catalog_core::query::parse_labels(selector)?, ..Query::default() };
        assert_eq!(store.count(&query, &Start::First).await?, expected, "{selector}");
    }
    Ok(())
}

async fn queries_at_the_size_limits_succeed(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let nested = (0..16).fold(json!(5), |inner, _| json!({"a": [inner]}));
    let object = json!({"metadata": {"labels": {"k": "v1999"}}, "a": nested["a"]});
    apply(&store, &feed("a", 1, 1), &[put("pods/shop/web", 1, object)]).await?;
    let path = FieldPath((0..16).flat_map(|_| [PathStep::Key("a".into()), PathStep::Each]).collect());
    let label = |values| Requirement { key: "k".to_owned(), operator: Operator::In(values) };
    for query in [
        Query { fields: vec![Requirement { key: path, operator: Operator::GreaterThan(4) }; 100], ..Query::default() },
        Query { labels: vec![label(vec!["v1999".into()]); 100], ..Query::default() },
        Query { labels: vec![label((0..2000).map(|n| format!("v{n}")).collect())], ..Query::default() },
        Query { name_contains: vec!["we".to_owned(); 2000], ..Query::default() },
    ] {
        assert_eq!(summary(&store, &query).await?, "web@1");
    }
    assert!(store.page(&Query::default(), &Start::Offset(u64::MAX), u32::MAX).await?.rows.is_empty());
    Ok(())
}

async fn invalid_queries_are_refused(database: &Database) -> Result<()> {
    let (store, nul) = (database.writer().await?, || vec!["a\0b".to_owned()]);
    let after = |values: Vec<SortValue>| (Query::default(), Start::After(Cursor(values)));
    for (query, start) in [
        (Query { names: nul(), ..Query::default() }, Start::First),
        (
            Query { labels: vec![Requirement { key: "a".into(), operator: Operator::In(nul()) }], ..Query::default() },
            Start::First,
        ),
        after(Vec::new()),
        after(vec![SortValue::Integer(1); 4]),
        after(vec![SortValue::Text("\0".into()); 4]),
    ] {
        let result = store.page(&query, &start, 1).await;
        assert!(matches!(result, Err(Error::BadQuery(_))), "{query:?} {start:?}: {result:?}");
    }
    Ok(store.ping().await?)
}

async fn pages_are_bounded(database: &Database) -> Result<()> {
    let store = database.writer().await?;
    let changes: Vec<_> =
        (1..=3).map(|n| put(&format!("configmaps/shop/{n}"), n, json!({"data": "x".repeat(2 << 20)}))).collect();
    apply(&store, &feed("a", 1, 3), &changes).await?;
    assert_eq!(store.page(&Query::default(), &Start::First, 500).await?.rows.len(), 2);
    assert_eq!(summary(&store, &Query::default()).await?, "1@1 2@2 3@3");
    Ok(())
}

/// Applies random batches, and returns every version that they wrote, oldest first.
async fn populate(store: &Store, random: &mut Random) -> Result<Vec<StoredRow>> {
    let mut rows: Vec<StoredRow> = Vec::new();
    for cluster in CLUSTERS {
        for batch in 0..6 {
            // The second timeline starts with low revisions again.
            let (timeline, first, now_ms) = (1 + batch / 3, batch % 3 * 60, 1000 + batch);
            let mut changes = Vec::new();
            for revision in first + 1..=first + 60 {
                let path = format!("{}/{}/{}", random.pick(&RESOURCES), random.pick(&NAMESPACES), random.pick(&NAMES));
                let recent =
                    rows.iter().rev().nth(random.range(0..80)).map(|it| it.row.key["/registry/".len()..].to_owned());
                let change = match (random.range(0..5), recent) {
                    (0, Some(recent)) => delete(&recent, revision),
                    (1, Some(recent)) => random_put(random, &recent, revision, &rows),
                    _ => random_put(random, &path, revision, &rows),
                };
                let (key, new) = match &change {
                    Change::Put(new) => (&new.row.key, Some(new.row.clone())),
                    Change::Delete { key, .. } => (key, None),
                };
                if let Some(old) =
                    rows.iter_mut().find(|it| it.cluster == cluster && it.row.key == *key && it.ended.is_none())
                {
                    old.ended = Some(Ended {
                        position: Position { timeline, revision },
                        time_ms: now_ms,
                        deleted: new.is_none(),
                    });
                }
                rows.extend(new.map(|row| StoredRow {
                    cluster: cluster.into(),
                    timeline,
                    synced_ms: now_ms,
                    ended: None,
                    row,
                }));
                changes.push(change);
            }
            let mut feed = feed(cluster, timeline, first + 60);
            feed.last_contact_ms = now_ms;
            apply(store, &feed, &changes).await?;
        }
    }
    Ok(rows)
}

fn random_put(random: &mut Random, path: &str, revision: i64, rows: &[StoredRow]) -> Change {
    let labels: serde_json::Map<_, _> =
        (0..random.range(0..5)).map(|_| (pick(random, &KEYS), json!(pick(random, &VALUES)))).collect();
    let mut object = json!({"metadata": {"labels": labels}, "data": random_value(random, 3)});
    if !random.one_in(4) {
        object["spec"] = json!({"nodeName": pick(random, &VALUES[..4])});
        object["involvedObject"] = json!({"name": pick(random, &VALUES[..4]), "uid": pick(random, &VALUES[..4])});
    }
    let mut new = row(path, revision, object);
    let owner = rows.iter().rev().nth(random.range(0..12)).filter(|_| !random.one_in(4));
    new.row.owner_uid = owner.map(|owner| owner.row.uid.clone()).unwrap_or_default();
    new.row.created_ms = random.range(0..8) as i64 * 1000;
    new.row.deleted_ms = random.one_in(5).then_some(revision);
    new.row.create_revision = revision / 2;
    new.row.waiting = random.one_in(8);
    new.row.in_scope = *random.pick(&[None, Some(true), Some(false)]);
    new.row.scope_rule = pick(random, &NAMES);
    new.row.flag = random.one_in(10).then(|| *random.pick(&Flag::ALL));
    Change::Put(Box::new(new))
}

fn random_value(random: &mut Random, depth: usize) -> Value {
    match random.range(if depth == 0 { 0..2 } else { usize::from(depth == 3) * 3..5 }) {
        0 => json!(pick(random, &VALUES)),
        1 => random.pick(&[json!(5), json!(-7), json!(1.5), json!(true), json!(null), json!(i64::MAX)]).clone(),
        2 | 3 => (0..random.range(0..4)).map(|_| random_value(random, depth - 1)).collect(),
        _ => Value::Object(
            (0..random.range(0..4)).map(|_| (pick(random, &KEYS), random_value(random, depth - 1))).collect(),
        ),
    }
}

fn random_query(random: &mut Random, rows: &[StoredRow]) -> Query {
    let mut query =
        Query { waiting: *random.pick(&[Waiting::Exclude, Waiting::Include, Waiting::Exclude]), ..Query::default() };
    let resource = |text: &str| {
        text.split_once('.').map_or(GroupResource::new("", text), |(name, group)| GroupResource::new(group, name))
    };
    if !random.one_in(4) {
        query.resources = pick_random_subset(random, &RESOURCES).iter().map(|text| resource(text)).collect();
    }
    for _ in 0..random.range(1..4) {
        let sample = &random.pick(rows).row;
        match random.range(0..20) {
            0 => query.clusters = pick_random_subset(random, &CLUSTERS),
            1 | 2 => query.namespaces = pick_random_subset(random, &NAMESPACES),
            3 => query.names = pick_random_subset(random, &NAMES),
            4 => query.name_contains.push(pick(random, &["w", "W", "eb", "_", "%", "\\", "*", "'", "ü", ""])),
            5 => query.since_ms = Some(sample.created_ms),
            6 => query.before_ms = Some(sample.created_ms),
            7 => {
                query.changed_after = Some(Position { timeline: random.range(1..3) as i64, revision: sample.revision })
            }
            8 => query.waiting = Waiting::Only,
            9 => query.removed = true,
            10 | 11 => query.labels.push(Requirement { key: pick(random, &KEYS), operator: random_operator(random) }),
            12..15 => query.fields.push(random_field(random, rows)),
            15 => query.any_field = vec![random_field(random, rows), random_field(random, rows)],
            16 | 17 => {
                let (only, keys, value) = match random.range(0..6) {
                    0 => ("pods", ["spec", "nodeName"], pick(random, &VALUES[..4])),
                    1 => ("events", ["involvedObject", "name"], pick(random, &VALUES[..4])),
                    2 => ("events", ["involvedObject", "uid"], pick(random, &VALUES[..4])),
                    3 => ("pods", ["metadata", "name"], sample.name.clone()),
                    4 => ("pods", ["metadata", "namespace"], sample.namespace.clone()),
                    _ => (sample.resource.resource.as_str(), ["metadata", "uid"], sample.uid.clone()),
                };
                query.resources = vec![resource(only)];
                let values = [value].into_iter().chain(random.one_in(2).then(|| "x".to_owned())).collect();
                let key = FieldPath(keys.map(|key| PathStep::Key(key.into())).into());
                query.fields.push(Requirement { key, operator: Operator::In(values) });
            }
            _ => {
                let by_name = OwnerId::Name {
                    name: sample.name.clone(),
                    resource: random.one_in(2).then(|| sample.resource.clone()),
                };
                let id = if random.one_in(2) { OwnerId::Uid(sample.uid.clone()) } else { by_name };
                query.owner = Some(Owner { id, seniority: random.pick(&[0..=0, 1..=1, 2..=2, 0..=16]).clone() });
            }
        }
    }
    use Column::*;
    let columns = [Cluster, Namespace, Name, Group, Resource, Kind, CreatedAt, SyncedAt, ResourceVersion];
    query.order = (0..random.range(0..4))
        .map(|_| Order { column: *random.pick(&columns), descending: random.one_in(2) })
        .collect();
    query
}

/// Builds a random field requirement. Its path usually exists in one of the objects.
fn random_field(random: &mut Random, rows: &[StoredRow]) -> Requirement<FieldPath> {
    let object: Value = serde_json::from_str(&random.pick(rows).row.object.0).unwrap();
    let (mut value, mut path) = (&object["data"], vec![PathStep::Key("data".into())]);
    while !random.one_in(8) {
        let (step, next) = match value {
            Value::Array(list) if !list.is_empty() => {
                let index = random.range(0..list.len());
                (if random.one_in(3) { PathStep::Index(index as u32) } else { PathStep::Each }, &list[index])
            }
            Value::Object(members) if !members.is_empty() => {
                let (key, next) = members.iter().nth(random.range(0..members.len())).unwrap();
                (PathStep::Key(key.clone()), next)
            }
            _ => break,
        };
        path.push(step);
        value = next;
    }
    Requirement { key: FieldPath(path), operator: random_operator(random) }
}

fn random_operator(random: &mut Random) -> Operator {
    let values = if random.one_in(5) {
        VALUES[1..].iter().map(|it| (*it).to_owned()).collect()
    } else {
        pick_random_subset(random, &VALUES)
    };
    match random.range(0..9) {
        0..3 => Operator::In(values),
        3 => Operator::NotIn(values),
        4 => Operator::Exists,
        5 => Operator::DoesNotExist,
        6 => Operator::GreaterThan(*random.pick(&[-8, 4, 5, i64::MIN])),
        7 => Operator::LessThan(*random.pick(&[-7, 6, 8, i64::MAX])),
        _ => Operator::Contains(pick(random, &["", "x", "%", "_", "\\", "5", "ru"])),
    }
}

fn pick(random: &mut Random, texts: &[&str]) -> String {
    (*random.pick(texts)).to_owned()
}

/// Picks one to three distinct entries of `texts` at random.
fn pick_random_subset(random: &mut Random, texts: &[&str]) -> Vec<String> {
    let count = *random.pick(&[1, 1, 2, 3]);
    (0..count).map(|_| pick(random, texts)).collect::<BTreeSet<_>>().into_iter().collect()
}
