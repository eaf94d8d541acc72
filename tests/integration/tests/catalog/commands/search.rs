//! `search`, `history`, `status` and `forget`, with nothing but the database.

use std::process::Stdio;

use anyhow::{Result, ensure};
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::query::format_time;
use etcd_sync_harness::catalog::{Catalog, Database, pair_flags};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::postgres::Postgres;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_harness::tools;
use serde_json::{Value, json};

use super::{Object, config_maps, document, expect_output, items, kill_primary, link_with, run};

/// More objects than one page of a command holds.
const BULK: usize = 1_100;
const HOSTILE: &str = "evil\u{1b}[2J\u{9b}";

#[tokio::test]
async fn commands_work_on_sqlite_while_both_clusters_are_down() -> Result<()> {
    let database = Database::sqlite()?;
    let revisions = record_and_lose_both_clusters(&database).await?;
    check_flags(&database).await?;
    check_formats(&database).await?;
    check_refusals(&database).await?;
    check_history(&database, revisions).await?;
    check_forget(&database).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn commands_work_on_postgres_while_both_clusters_are_down() -> Result<()> {
    let postgres = Postgres::start().await?;
    let database = Database::at(postgres.url());
    record_and_lose_both_clusters(&database).await?;
    check_flags(&database).await?;
    expect_output(&database, "history primary cm shop/settings", 0, &["changed data.mode"]).await?;
    check_forget(&database).await
}

/// Returns the revisions at which the ConfigMap `shop/settings` was created, changed and deleted.
async fn record_and_lose_both_clusters(database: &Database) -> Result<[i64; 3]> {
    let now = format_time(now_ms().signed());
    let pod_spec = |image: &str| json!({"containers": [{"image": "sidecar"}, {"image": image}]});
    let deployment = Object::new("Deployment", "shop/web").with("spec.template.spec", pod_spec("nginx:1.27"));
    let set = Object::new("ReplicaSet", "shop/web-1").owned_by(&deployment);
    let pod = |path: &str, node: &str, image: &str| {
        Object::new("Pod", path)
            .with("spec", pod_spec(image))
            .with("spec.nodeName", node)
            .with("status.phase", "Running")
    };
    let objects = [
        pod("shop/web-1-a", "n1", "nginx:1.27").owned_by(&set).with("metadata.labels.app", "web"),
        pod("shop/web-1-b", "n2", "nginx:1.26").owned_by(&set).with("metadata.creationTimestamp", now),
        pod("bank/db-0", "n1", "postgres:17").with("status.phase", "Failed"),
        Object::new("CronJob", "bank/report").with("spec.jobTemplate.spec.template.spec", pod_spec("nginx:1.27")),
        Object::new("ConfigMap", &format!("odd/{HOSTILE}")),
        Object::new("ConfigMap", "odd/100%"),
        Object::new("ConfigMap", "deep/nested").with("extra", (0..200).fold(json!("leaf"), |inner, _| json!([inner]))),
        deployment,
        set,
    ];
    let link = link_with(&[&objects, config_maps("bulk", BULK).as_slice()].concat()).await?;
    Object::new("ConfigMap", "shop/web-local").put(&link.standby).await?;
    let catalog = Catalog::start(database.clone(), "run", &pair_flags(&link, &[]), &[])?;
    catalog.await_pair(&link).await?;
    let settings = Object::new("ConfigMap", "shop/settings");
    let created = settings.clone().with("data.mode", "old").put(&link.primary).await?;
    let changed = settings.clone().with("data.mode", "new").put(&link.primary).await?;
    let deleted = link.primary.delete(&settings.key).await?;
    catalog.await_pair(&link).await?;
    let status = document(database, "status", 0).await?;
    let expected = [format!("site-a primary etcd current {}", BULK + 9), "site-b standby etcd current 1".to_owned()];
    assert_eq!(items(&status, &["/cluster", "/alias", "/source", "/state", "/rows"]), expected);
    kill_primary(&link, &catalog).await?;
    catalog.kill()?;
    expect_output(database, "status", 1, &["site-a primary etcd stale"]).await?;
    Ok([created, changed, deleted])
}

async fn check_flags(database: &Database) -> Result<()> {
    let cases = [
        ("web", "web-local web-1-a web-1-b web web-1"),
        ("web --cluster standby", "web-local"),
        ("--cluster site-a --kind pods --node n1", "db-0 web-1-a"),
        ("--node n2", "web-1-b"),
        ("-n bank", "db-0 report"),
        ("--namespace bank,shop --kind deploy,CronJob", "web report"),
        ("-l app=web", "web-1-a"),
        ("--kind po --field-selector status.phase!=Running", "db-0"),
        ("-n shop --owner deployment/web", "web-1-a web-1-b web-1"),
        ("-n shop --owner deployment/web --since 2h", "web-1-b"),
        ("--since 2020-01-02", "web-1-b"),
        ("--image nginx:1.27", "web-1-a web report"),
        ("--removed", "settings"),
        ("%", "100%"),
    ];
    for (flags, names) in cases {
        let found = document(database, &format!("search {flags}"), 0).await?;
        assert_eq!(items(&found, &["/metadata/name"]).join(" "), names, "{flags}");
    }
    let bulk = items(&document(database, "search -n bulk", 0).await?, &["/metadata/name"]);
    assert_eq!(bulk, (0..BULK).map(|number| format!("map-{number:04}")).collect::<Vec<_>>());

    let shared = tempfile::NamedTempFile::new()?;
    std::fs::write(shared.path(), "namespace: cpaas-system\nkind: [pods]\n")?;
    let found = document(database, &format!("search web --config {}", shared.path().display()), 0).await?;
    assert_eq!(items(&found, &["/metadata/name"]), ["web-1-a", "web-1-b"], "the synchronizer's namespace is no filter");
    Ok(())
}

async fn check_formats(database: &Database) -> Result<()> {
    let row = "site-a pods bank db-0 Failed n1";
    let table =
        expect_output(database, "search db-0", 0, &["CLUSTER KIND NAMESPACE NAME STATUS NODE AGE LAST-SEEN", row])
            .await?;
    ensure!(table.stderr.contains("the data of site-a is stale") && table.stderr.contains("at revision"), "{table:?}");
    let none = expect_output(database, "search no-such-name", 1, &["No objects match", "site-a was last seen"]).await?;
    assert_eq!(none.stdout, "");

    let json = document(database, "search -n shop,odd", 0).await?;
    let yaml: Value = serde_saphyr::from_str(&run(database, "search -n shop,odd -o yaml", 0).await?.stdout)?;
    assert_eq!((&yaml["items"], &yaml["feeds"][0]["state"]), (&json["items"], &json!("stale")));
    ensure!(items(&json, &["/metadata/name"]).contains(&HOSTILE.to_owned()), "{json}");
    for format in ["table", "json", "yaml"] {
        let output = expect_output(database, &format!("search evil -o {format}"), 0, &["[2J"]).await?;
        ensure!(!output.stdout.contains(|c: char| c.is_control() && c != '\n'), "{output:?}");
        expect_output(database, &format!("search nested -o {format}"), 0, &["deep"]).await?;
    }

    let mut search = tokio::process::Command::new(tools::etcd_sync_catalog()?);
    search.args(["search", "-o", "json", "--database", database.url()]).env_clear().kill_on_drop(true);
    let mut child = search.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    drop(child.stdout.take());
    let closed = child.wait_with_output().await?;
    ensure!(closed.status.success() && !String::from_utf8_lossy(&closed.stderr).contains("pipe"), "{closed:?}");
    Ok(())
}

async fn check_refusals(database: &Database) -> Result<()> {
    run(database, &format!("search {}", "x".repeat(32 << 10)), 1).await?;
    let too_long = format!("search {}", "x".repeat((32 << 10) + 1));
    let cases = [
        (too_long.as_str(), "is 32769, and the limit is 32768"),
        ("search --cluster site-c", "the catalog has site-a, site-b"),
        ("search --kind gadgets", "no resource \"gadgets\""),
        ("search --owner web", "KIND/NAME"),
        ("search --since yesterday", "use a duration"),
        ("search -l a=b=c", "invalid label selector"),
        ("history site-a pods web-1-a", "NAMESPACE/NAME"),
        ("diff site-a primary", "name two clusters"),
    ];
    for (line, reason) in cases {
        assert_eq!(expect_output(database, line, 2, &[reason]).await?.stdout, "");
    }
    let absent = Database::sqlite()?;
    run(&absent, "search web", 2).await?;
    run(&absent, "forget site-a --yes", 2).await?;
    ensure!(absent.file().is_some_and(|file| !file.exists()), "a command created the database");
    Ok(())
}

async fn check_history(database: &Database, [created, changed, deleted]: [i64; 3]) -> Result<()> {
    let history = "history primary cm shop/settings";
    let versions =
        items(&document(database, history, 0).await?, &["/revision", "/event", "/fields/0", "/object/data/mode"]);
    let expected =
        [format!("{deleted} deleted"), format!("{changed} changed data.mode new"), format!("{created} created old")];
    assert_eq!(versions, expected);
    expect_output(database, history, 0, &["changed data.mode", "site-a was last seen"]).await?;
    for object in ["settings -n shop", "--namespace=shop settings", "-n shop shop/settings"] {
        expect_output(database, &format!("history primary cm {object}"), 0, &["changed data.mode"]).await?;
    }
    expect_output(database, &format!("{history} -n bank"), 2, &["two namespaces"]).await?;
    expect_output(database, "history primary nodes n1 -n shop", 1, &["no such version of nodes n1"]).await?;
    expect_output(database, &format!("{history} --patch"), 0, &["- mode: old + mode: new"]).await?;
    expect_output(database, &format!("{history} --at revision:{created}"), 0, &["mode: old"]).await?;
    assert_eq!(document(database, &format!("{history} --at revision:{changed}"), 0).await?["data"]["mode"], "new");
    expect_output(database, &format!("{history} --at revision:{deleted}"), 1, &["no such version"]).await?;
    expect_output(database, &format!("{history} --at revision:{}", deleted + 1), 2, &["only up to revision"]).await?;
    expect_output(database, &format!("{history} --at 2021-01-01"), 2, &["not retained"]).await?;
    expect_output(database, "history site-a deployments.apps shop/web --at 0s", 0, &["nginx:1.27"]).await?;
    run(database, "history site-a pods shop/absent", 1).await.map(drop)
}

async fn check_forget(database: &Database) -> Result<()> {
    expect_output(database, "forget site-a", 2, &["--yes"]).await?;
    expect_output(database, "forget primary --yes", 2, &["use the name \"site-a\""]).await?;
    for (answer, code, clusters) in [("yes", 2, &["site-a", "site-b"][..]), ("site-a", 0, &["site-b"])] {
        let args = ["forget", "site-a", "--database", database.url()].map(str::to_owned);
        let mut terminal = Terminal::start_program(&tools::etcd_sync_catalog()?, &args, &[])?;
        terminal.wait_for("Type site-a to continue", WAIT_TIMEOUT).await?;
        terminal.type_line(answer)?;
        let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
        ensure!(status.code() == Some(code) && shown.contains(&format!("{} objects", BULK + 9)), "{shown}");
        let feeds = database.store().await?.feeds().await?;
        assert_eq!(feeds.iter().map(|feed| &feed.cluster).collect::<Vec<_>>(), clusters);
    }
    assert_eq!(items(&document(database, "search", 0).await?, &["/metadata/name"]), ["web-local"]);
    assert_eq!(document(database, "forget site-b --yes", 0).await?, json!({"cluster": "site-b", "deletedRows": 1}));
    expect_output(database, "search", 2, &["no clusters"]).await.map(drop)
}
