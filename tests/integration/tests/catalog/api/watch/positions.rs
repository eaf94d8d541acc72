//! The order of changes, and the positions from which a watch cannot continue.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use etcd_sync_catalog_core::feed::Alias;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::row::Position;
use etcd_sync_catalog_store::Sweep;
use etcd_sync_harness::catalog::{PRIMARY, STANDBY};
use etcd_sync_harness::soak;
use futures_util::future::try_join_all;
use serde_json::json;

use super::lines::Lines;
use super::{Fixture, map, version};
use crate::api::client::{Curl, RESOURCES};
use crate::api::seed::{EDGE, object};
use crate::store::support::{Database, apply, feed, put};

pub async fn run(fixture: &mut Fixture, database: &Database) -> Result<()> {
    concurrent_writers_lose_nothing(fixture, database).await.context("writers")?;
    check_watches_across_fills_and_cluster_deletion(fixture, database).await.context("fills")?;
    deleting_history_removes_values_and_expires_watches(fixture, database).await.context("purge")?;
    role_change_or_namespace_deletion_expires_watches(fixture).await.context("roles")?;
    check_watches_from_lost_and_old_positions(fixture, database).await.context("positions")
}

fn maps(parameters: &str) -> String {
    format!("{RESOURCES}/api/v1/configmaps?{parameters}")
}

async fn position(curl: &Curl) -> Result<String> {
    version(&curl.json(&maps("limit=1")).await?)
}

/// Checks that a watch that switches between replicas misses no change from concurrent writers.
async fn concurrent_writers_lose_nothing(fixture: &Fixture, database: &Database) -> Result<()> {
    const WRITERS: i64 = 4;
    let (clients, store, steps) = (fixture.clients(), database.writer().await?, soak::rounds(30, 1_000) as i64);
    let (path, mut last) = (maps("namespaces=busy"), position(&clients[0]).await?);
    let write = async |writer: i64| {
        for step in 1..=steps {
            let change = put(&format!("configmaps/busy/w{writer}"), step, json!({"data": {"value": step.to_string()}}));
            apply(&store, &feed(&format!("busy-{writer}"), 1, step), &[change]).await?;
        }
        anyhow::Ok(())
    };
    let read = async {
        let mut seen = BTreeMap::<String, i64>::new();
        for curl in clients.iter().cycle().take(WRITERS as usize) {
            let mut watch = Lines::watch(curl, &path, &last)?;
            for _ in 0..steps {
                let event = watch.event().await?;
                let name = event.split(' ').nth(1).context("no name")?;
                let step = seen.entry(name.to_owned()).and_modify(|step| *step += 1).or_insert(1);
                assert_eq!(event, format!("{} {name} {step}", if *step == 1 { "ADDED" } else { "MODIFIED" }));
            }
            last = version(&watch.last["object"])?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(try_join_all((0..WRITERS).map(write)), read).map(drop)
}

async fn check_watches_across_fills_and_cluster_deletion(fixture: &mut Fixture, database: &Database) -> Result<()> {
    let ([curl, _], store) = (fixture.clients(), database.writer_with(|flags| flags.history_max_bytes = 1).await?);
    let (path, start) = (maps("namespaces=fill"), position(&curl).await?);
    let change = |name: &str, revision, value: &str| {
        put(&format!("configmaps/fill/{name}"), revision, json!({"data": {"value": value}}))
    };
    let copies = || database.sql("SELECT count(*) FROM change_versions WHERE cluster = 'new'");
    apply(&store, &feed("new", 1, 9), &[change("a", 8, "1"), change("b", 9, "1")]).await?;
    assert_eq!(copies()?, "0");

    // Simulate a restore, which lowers the cluster's revisions. Object versions that the history drops must be copied
    // to the change log.
    store.begin_fill("new", "", None, false);
    let mut restored = feed("new", 2, 3);
    restored.last_contact_ms = common_runtime::clock::now_ms().signed();
    apply(&store, &restored, &[change("a", 2, "restored")]).await?;
    let (began, now_ms) = (Position { timeline: 2, revision: 3 }, restored.last_contact_ms);
    store.sweep(Sweep { cluster: "new", from: "", until: None, began, now_ms }).await?;
    assert_eq!(copies()?, "0");
    store.maintain_once().await?;
    assert_eq!(copies()?, "2");
    let mut watch = Lines::watch(&curl, &path, &start)?;
    watch.expect(&["ADDED /fill/a 1", "ADDED /fill/b 1", "MODIFIED /fill/a restored", "DELETED /fill/b 1"]).await?;

    // A change of the redaction rules rewrites a row without a new revision.
    store.begin_fill("new", "", None, true);
    apply(&store, &restored, &[change("a", 2, "")]).await?;
    watch.expect_expiry().await?;

    let start = position(&curl).await?;
    let [across, named, other] = [path, maps("clusters=new"), maps("clusters=edge&namespaces=fill")];
    let mut running = Lines::watch(&curl, &across, "")?;
    running.expect(&["ADDED /fill/a"]).await?;
    store.forget("new").await?;
    running.expect_expiry().await?;
    apply(&store, &feed("new", 1, 1), &[change("c", 1, "1")]).await?;
    for path in [across, named] {
        Lines::watch(&curl, &path, &start)?.expect_expiry().await?;
    }
    fixture.seed.put(EDGE, &[map("fill/d", "1")]).await?;
    Lines::watch(&curl, &other, &start)?.expect(&["ADDED edge/fill/d 1"]).await
}

async fn deleting_history_removes_values_and_expires_watches(fixture: &mut Fixture, database: &Database) -> Result<()> {
    let ([curl, _], seed) = (fixture.clients(), &mut fixture.seed);
    let (start, mut event) = (position(&curl).await?, object("v1/Event", "shop/leak"));
    event["message"] = "a-password".into();
    seed.put(PRIMARY, &[event.clone()]).await?;
    seed.delete(PRIMARY, &event).await?;
    assert!(database.contains("a-password")?);
    database.writer().await?.delete_history(PRIMARY, Some(&GroupResource::new("", "events"))).await?;
    assert!(!database.dump()?.contains("a-password"));
    Lines::watch(&curl, &format!("{RESOURCES}/api/v1/events"), &start)?.expect_expiry().await?;
    seed.put(PRIMARY, &[map("shop/kept", "1")]).await?;
    Lines::watch(&curl, &maps(""), &start)?.expect(&["ADDED site-a/shop/kept 1"]).await
}

async fn role_change_or_namespace_deletion_expires_watches(fixture: &mut Fixture) -> Result<()> {
    let ([curl, _], seed) = (fixture.clients(), &mut fixture.seed);
    let (start, namespace) = (position(&curl).await?, object("v1/Namespace", "reused"));
    seed.update(PRIMARY, |feed| feed.alias = Some(Alias::Standby)).await?;
    seed.update(STANDBY, |feed| feed.alias = Some(Alias::Primary)).await?;
    seed.put(STANDBY, &[namespace.clone(), map("reused/a", "1")]).await?;
    Lines::watch(&curl, &maps("clusters=primary"), &start)?.expect_expiry().await?;
    let reused = maps("clusters=site-b&namespaces=reused");
    Lines::watch(&curl, &reused, &start)?.expect(&["ADDED site-b/reused/a 1"]).await?;

    // Users of a recreated namespace must not see the deleted namespace's objects.
    seed.delete(STANDBY, &namespace).await?;
    Lines::watch(&curl, &reused, &start)?.expect_expiry().await
}

async fn check_watches_from_lost_and_old_positions(fixture: &mut Fixture, database: &Database) -> Result<()> {
    let ([curl, other], seed) = (fixture.clients(), &mut fixture.seed);
    let (path, common) = (maps("namespaces=lost"), position(&curl).await?);
    let revision = seed.put(EDGE, &[map("lost/a", "1")]).await?;
    let mut running = Lines::watch(&curl, &path, &common)?;
    running.expect(&["ADDED edge/lost/a 1"]).await?;
    let lost = version(&running.last["object"])?;
    // Simulate a failover to a database replica that lacks the last commit.
    database.sql(&format!(
        "DELETE FROM resources WHERE namespace = 'lost'; DELETE FROM change_log WHERE position > {common}"
    ))?;
    seed.put(EDGE, &[map("lost/b", "1")]).await?;
    running.expect_expiry().await?;
    for version in [lost, revision.to_string(), "1".to_owned(), u64::MAX.to_string()] {
        Lines::watch(&other, &path, &version)?.expect_expiry().await?;
    }
    Lines::watch(&other, &path, &common)?.expect(&["ADDED edge/lost/b 1"]).await?;

    // The last position stays valid, however old it is.
    let last = position(&curl).await?;
    database.sql("UPDATE change_log SET time_ms = 1; UPDATE change_versions SET time_ms = 1")?;
    seed.put(EDGE, &[map("lost/c", "1")]).await?;
    database.writer().await?.maintain_once().await?;
    let sizes = database.sql("SELECT (SELECT count(*) FROM change_log), (SELECT count(*) FROM change_versions)")?;
    ensure!(sizes == "2|0", "{sizes}");
    Lines::watch(&curl, &path, &common)?.expect_expiry().await?;
    Lines::watch(&curl, &path, &last)?.expect(&["ADDED edge/lost/c 1"]).await?;

    // Recent changes are trimmed too if the log exceeds its size limit.
    let large = position(&curl).await?;
    database
        .sql(&format!("UPDATE change_log SET bytes = 70000000, time_ms = time_ms - 1000 WHERE position = {large}"))?;
    seed.put(EDGE, &[map("lost/d", "1")]).await?;
    database.writer().await?.maintain_once().await?;
    Lines::watch(&curl, &path, &last)?.expect_expiry().await?;
    Lines::watch(&curl, &path, &large)?.expect(&["ADDED edge/lost/d 1"]).await
}
