//! Search parameters over HTTP, in both forms and on both engines, against the naive evaluator.

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{
    Column, Order, Owner, OwnerId, Query, Waiting, parse_fields, parse_labels, parse_time,
};
use etcd_sync_catalog_core::row::StoredRow;
use etcd_sync_harness::catalog::{Database, PRIMARY, STANDBY};
use etcd_sync_harness::postgres::Postgres;
use serde_json::{Value, json};

use super::client::{COLLECTIONS, Curl, RESOURCES, Server, encode, names};
use super::seed::{EDGE, Seed, object};
use crate::reference::evaluate;

const PODS_PER_CLUSTER: usize = 500;
const NAMESPACES: [&str; 3] = ["shop", "bank", "lab"];

#[tokio::test]
async fn search_results_match_reference_evaluator_on_sqlite() -> Result<()> {
    check(Database::sqlite()?).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn search_results_match_reference_evaluator_on_postgres() -> Result<()> {
    let postgres = Postgres::start().await?;
    check(Database::at(postgres.url())).await
}

async fn check(database: Database) -> Result<()> {
    let (mut seed, mut rows) = (Seed::new(database).await?, Vec::new());
    for cluster in [PRIMARY, STANDBY, EDGE] {
        seed.put(cluster, &objects()).await?;
        seed.put_with(cluster, &[object("v1/Pod", "shop/waiting")], |row| row.waiting = true).await?;
        rows.extend(seed.database.rows(cluster).await?.1);
    }
    let server = Server::start(&seed.database, &[]).await?;
    for (url, label, query) in cases()? {
        let expected = expected(&query, &rows);
        ensure!(!expected.is_empty(), "{url}{label} selects nothing");
        let label = (!label.is_empty())
            .then(|| format!("labelSelector={}", encode(&label.replace('~', "search.clusterpedia.io/"))));
        for parameters in (!url.is_empty()).then_some(url).into_iter().chain(label) {
            let found = server.admin.names(&format!("{RESOURCES}/api/v1/pods?{parameters}")).await?;
            assert_eq!(found, expected, "{parameters}");
        }
    }
    let all = expected(&Query::default(), &rows);
    assert_eq!(all.len(), 3 * PODS_PER_CLUSTER);
    check_parameter_precedence(&server.admin).await?;
    paging(&server.admin, &all).await?;
    check_sql_and_wildcards_are_not_interpreted(&server.admin).await?;
    assert_eq!(server.admin.names(&format!("{RESOURCES}/api/v1/pods")).await?, all);
    assert_eq!(server.admin.with(&["--http1.1"]).names(&format!("{RESOURCES}/api/v1/pods")).await?, all);
    let listed = server.kubectl().await?.run("--cluster clusterpedia get pods -A --no-headers", &[]).await?;
    let name = |line: &str| {
        let cells: Vec<&str> = line.split_whitespace().collect();
        format!("{}/{}/{}", cells[1], cells[0], cells[2])
    };
    assert_eq!(listed.stdout.lines().map(name).collect::<Vec<_>>(), all);
    Ok(())
}

/// A Deployment with a ReplicaSet in each namespace, and pods of which every other one belongs to them.
fn objects() -> Vec<Value> {
    let controller = |owner: &Value| {
        let (name, uid) = (&owner["metadata"]["name"], &owner["metadata"]["uid"]);
        json!([{"apiVersion": "apps/v1", "kind": owner["kind"], "name": name, "uid": uid, "controller": true}])
    };
    let deployments = NAMESPACES.map(|namespace| object("apps/v1/Deployment", &format!("{namespace}/web")));
    let mut sets = NAMESPACES.map(|namespace| object("apps/v1/ReplicaSet", &format!("{namespace}/web-1")));
    for (set, deployment) in sets.iter_mut().zip(&deployments) {
        set["metadata"]["ownerReferences"] = controller(deployment);
    }
    let pod = |number: usize| {
        let mut pod = object("v1/Pod", &format!("{}/pod-{number}", NAMESPACES[number % 3]));
        pod["metadata"]["creationTimestamp"] = format!("2026-01-{:02}T00:00:00Z", 1 + number % 28).into();
        pod["metadata"]["labels"] = json!({"rank": (number % 10).to_string()});
        if number.is_multiple_of(2) {
            pod["metadata"]["ownerReferences"] = controller(&sets[number % 3]);
            pod["metadata"]["labels"]["app.kubernetes.io/name"] = ["web", "db"][number / 2 % 2].into();
        }
        let containers = json!([{"image": "proxy"}, {"image": format!("web:{}", number % 7)}]);
        pod["spec"] = json!({"nodeName": format!("n{}", number % 11), "priority": number, "containers": containers});
        pod
    };
    (0..PODS_PER_CLUSTER).map(pod).chain(deployments).chain(sets.clone()).collect()
}

/// Test cases of URL parameters, the equivalent label selector and the expected query. `~` abbreviates the search label
/// prefix.
fn cases() -> Result<Vec<(String, &'static str, Query)>> {
    let list = |values: &[&str]| values.iter().map(|value| value.to_string()).collect::<Vec<_>>();
    let base = || Query { namespaces: list(&["shop"]), clusters: list(&[PRIMARY]), ..Query::default() };
    let order = |column, descending| Order { column, descending };
    let owned = |id, seniority| Query { owner: Some(Owner { id, seniority: seniority..=seniority }), ..base() };
    let web = OwnerId::Name { name: "web".into(), resource: Some(GroupResource::new("apps", "deployments")) };
    let (since_ms, before_ms) = (Some(parse_time("2026-01-03")?), Some(parse_time("2026-01-05")?));
    let period = || Query { since_ms, before_ms, ..Query::default() };
    let mut cases = vec![
        (
            "names=pod-1,pod-22",
            "~names in (pod-1,pod-22)",
            Query { names: list(&["pod-1", "pod-22"]), ..Query::default() },
        ),
        ("clusters=primary&namespaces=shop", "~clusters=site-a,~namespaces=shop", base()),
        (
            "clusters=site-b,edge&namespaces=lab,bank",
            "~clusters in (standby,edge),~namespaces in (lab,bank)",
            Query { clusters: list(&[STANDBY, EDGE]), namespaces: list(&["lab", "bank"]), ..Query::default() },
        ),
        (
            "orderby=created_at%20desc,cluster",
            "~orderby in (created_at_desc,cluster)",
            Query { order: vec![order(Column::CreatedAt, true), order(Column::Cluster, false)], ..Query::default() },
        ),
        (
            "clusters=site-a&namespaces=shop&orderby=resource_version%20desc",
            "~clusters=site-a,~namespaces=shop,~orderby=resource_version_desc",
            Query { order: vec![order(Column::ResourceVersion, true)], ..base() },
        ),
        (
            "clusters=site-a&ownerUID=uid-ReplicaSet-shop-web-1",
            "~clusters=site-a,~owner-uid=uid-ReplicaSet-shop-web-1",
            owned(OwnerId::Uid("uid-ReplicaSet-shop-web-1".into()), 0),
        ),
        (
            "clusters=site-a&namespaces=shop&ownerName=web&ownerGR=deployments.apps&ownerSeniority=1",
            "~clusters=site-a,~namespaces=shop,~owner-name=web,~owner-gr=deployments.apps,~owner-seniority=1",
            owned(web, 1),
        ),
        (
            "clusters=site-a&namespaces=shop&ownerSeniority=1",
            "~clusters=site-a,~namespaces=shop,~owner-seniority=1,~owner-gr=deployments.apps,~size=1000",
            base(),
        ),
        ("since=2026-01-03T00:00:00Z&before=2026-01-05%2000:00:00", "~since=2026-01-03,~before=2026-01-05", period()),
        ("since=1767398400&before=1767571200000", "~since=1767398400000,~before=1767571200", period()),
        (
            "",
            "internalstorage.clusterpedia.io/fuzzy-name in (d-1,7)",
            Query { name_contains: list(&["d-1", "7"]), ..Query::default() },
        ),
        ("", "search.etcd-sync.io/waiting=true", Query { waiting: Waiting::Only, ..Query::default() }),
    ];
    for selector in ["rank=3", "rank>7,app.kubernetes.io/name!=db", "rank in (1,2),!app.kubernetes.io/name"] {
        cases.push(("", selector, Query { labels: parse_labels(selector)?, ..Query::default() }));
    }
    let mut cases: Vec<_> = cases.into_iter().map(|(url, label, query)| (url.to_owned(), label, query)).collect();
    for selector in [
        "spec.nodeName=n3,spec.priority<200",
        "spec.containers[].image in (web:1,web:2),spec.nodeName notin (n1,n2)",
        "metadata.labels['app.kubernetes.io/name']=db,spec.containers[1].image!=web:3",
        "!metadata.ownerReferences,spec.priority>400",
    ] {
        let query = Query { fields: parse_fields(selector)?, ..Query::default() };
        cases.push((format!("fieldSelector={}", encode(selector)), "", query));
    }
    Ok(cases)
}

fn expected(query: &Query, rows: &[StoredRow]) -> Vec<String> {
    let query = Query { resources: vec![GroupResource::new("", "pods")], ..query.clone() };
    let name = |found: &StoredRow| format!("{}/{}/{}", found.cluster, found.row.namespace, found.row.name);
    evaluate(&query, rows).into_iter().map(name).collect()
}

/// Checks that the path overrides URL parameters, and that URL parameters override search labels.
async fn check_parameter_precedence(curl: &Curl) -> Result<()> {
    let label = encode("search.clusterpedia.io/names=pod-3");
    let path = format!("{RESOURCES}/clusters/edge/api/v1/namespaces/shop/pods");
    let found = curl.names(&format!("{path}?clusters=site-a&namespaces=lab&names=pod-0&labelSelector={label}")).await?;
    assert_eq!(found, ["edge/shop/pod-0"]);
    Ok(())
}

async fn paging(curl: &Curl, all: &[String]) -> Result<()> {
    let (mut found, mut token) = (Vec::new(), String::new());
    for limit in [1, 1_100, 399] {
        let page = curl
            .json(&format!("{RESOURCES}/api/v1/pods?limit={limit}&withRemainingCount=true&continue={token}"))
            .await?;
        found.extend(names(&page));
        assert_eq!(page["metadata"]["remainingItemCount"], all.len() - found.len());
        token = page["metadata"]["continue"].as_str().unwrap_or_default().to_owned();
    }
    assert_eq!((found.as_slice(), token.as_str()), (all, ""));
    let labels = "~limit=5,~offset=700,~with-continue=false,~with-remaining-count=true";
    let labels = format!("labelSelector={}", encode(&labels.replace('~', "search.clusterpedia.io/")));
    for parameters in ["limit=5&continue=700&withContinue=false&withRemainingCount=true", &labels] {
        let page = curl.json(&format!("{RESOURCES}/api/v1/pods?{parameters}")).await?;
        assert_eq!(names(&page), all[700..705]);
        assert_eq!((&page["metadata"]["remainingItemCount"], page["metadata"].get("continue")), (&json!(795), None));
    }
    for (path, pointer, total) in [
        (format!("{RESOURCES}/api/v1/pods?"), "/metadata/remainingItemCount", 1_500),
        (format!("{RESOURCES}/api/v1/pods?clusters=none&"), "/metadata/remainingItemCount", 0),
        (format!("{COLLECTIONS}/any?resources=/pods&"), "/remainingItemCount", 1_500),
    ] {
        for (offset, limit) in [(1_495, 5), (1_498, 5), (1_500, 5), (1_507, 5), (1_507, 0), (i64::MAX, 1)] {
            let page = curl.json(&format!("{path}withRemainingCount=true&continue={offset}&limit={limit}")).await?;
            let remaining = page.pointer(pointer).and_then(|count| count.as_i64()).context("no count")?;
            assert_eq!(offset + remaining + names(&page).len() as i64, total, "{path} from {offset}");
        }
    }
    let page = curl.json(&format!("{RESOURCES}/api/v1/pods?limit=1")).await?;
    let token = page["metadata"]["continue"].as_str().context("a truncated list has a token")?;
    assert!(page["metadata"]["remainingItemCount"].is_null());
    curl.refused(&format!("{RESOURCES}/api/v1/pods?orderby=created_at&continue={token}"), 400, "").await.map(drop)
}

/// SQL and wildcards in a parameter are refused, or match nothing.
async fn check_sql_and_wildcards_are_not_interpreted(curl: &Curl) -> Result<()> {
    for text in ["' OR '1'='1", "name; DROP TABLE resources--", "%", "pod_1", "\"]') OR 1 --", "\0"] {
        let fuzzy = format!("internalstorage.clusterpedia.io/fuzzy-name={text}");
        let (by_key, by_value) = (format!("metadata.labels['{text}']"), format!("spec.nodeName={text}"));
        let by_label = format!("rank={text}");
        for (name, value) in [
            ("orderby", text),
            ("names", text),
            ("clusters", text),
            ("continue", text),
            ("labelSelector", &fuzzy),
            ("labelSelector", &by_label),
            ("fieldSelector", &by_key),
            ("fieldSelector", &by_value),
        ] {
            let reply = curl.get(&format!("{RESOURCES}/api/v1/pods?{name}={}", encode(value))).await?;
            ensure!(reply.status == 400 || reply.json()?["items"] == json!([]), "{name}={value}: {:.300}", reply.body);
        }
    }
    curl.refused(&format!("{RESOURCES}/api/v1/pods?whereSQL=1%3D1"), 403, "whereSQL").await.map(drop)
}
