//! kubectl follows the changes of a real etcd, with the history off.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Database, pair_flags};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use futures_util::future::select_all;

use super::lines::Lines;
use super::map;
use crate::api::client::{RESOURCES, Server};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kubectl_watch_prints_each_change_exactly_once() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let key = |name: &str| format!("/registry/configmaps/shop/{name}");
    let put = async |name: &str, value: &str| {
        link.primary.put(&key(name), map(&format!("shop/{name}"), value).to_string()).await
    };
    for name in ["a", "b", "c"] {
        put(name, "1").await?;
    }
    let server = Server::start_command(&Database::sqlite()?, "run", &pair_flags(&link, &["--history=0"])).await?;
    await_true("both clusters are read", WAIT_TIMEOUT, || async {
        let clusters = server.admin.json("/clusters").await?["clusters"].take();
        Ok(clusters[0]["ready"] == true && clusters[1]["ready"] == true)
    })
    .await?;
    let kubectl = server.kubectl().await?;
    let get = |line: &str| Lines::spawn(kubectl.command(&format!("get configmaps -n shop --watch {line}"))?);
    let mut table = get("--cluster clusterpedia --chunk-size 2 --output-watch-events")?;
    let mut objects = get("--cluster site-a -l tier=1 -o json --output-watch-events")?;
    let mut named = get("--cluster site-a c -o json")?;
    let mut expect_rows = async |rows: &[&str]| {
        for row in rows {
            let line = table.line().await?.context("kubectl has ended")?;
            assert_eq!(line.split_whitespace().take(3).collect::<Vec<_>>().join(" "), *row);
        }
        anyhow::Ok(())
    };
    expect_rows(&["EVENT CLUSTER NAME", "ADDED site-a a", "ADDED site-a b", "ADDED site-a c"]).await?;
    objects.expect(&["ADDED site-a/shop/a 1", "ADDED site-a/shop/b 1", "ADDED site-a/shop/c 1"]).await?;
    assert_eq!(named.json().await?["data"]["value"], "1");

    put("a", "2").await?;
    link.primary.delete(&key("b")).await?;
    expect_rows(&["MODIFIED site-a a", "DELETED site-a b"]).await?;
    objects.expect(&["DELETED site-a/shop/a 1", "DELETED site-a/shop/b 1"]).await?;
    link.standby.put(&key("a"), map("shop/a", "2").to_string()).await?;
    expect_rows(&["ADDED site-b a"]).await?;

    // Keep changing the object until kubectl prints it. kubectl drops the first event when it watches one named object,
    // so a single change before the watch begins would be invisible.
    let change = async {
        for value in 2.. {
            put("c", &value.to_string()).await?;
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        object = named.json() => ensure!(object.is_ok_and(|it| it["metadata"]["name"] == "c" && it["data"]["value"] != "1")),
        changed = change => changed?,
    }
    drop((table, objects, named));

    // Watches have their own limit and do not use query slots.
    let path = format!("{RESOURCES}/api/v1/configmaps?watch=1&names=none&n=");
    let commands = server.admin.with(&["--no-buffer"]).concurrent_commands(&path, 251);
    let mut clients = commands.into_iter().map(Lines::spawn).collect::<Result<Vec<_>>>()?;
    let (refusal, ..) = select_all(clients.iter_mut().map(|client| Box::pin(client.json()))).await;
    ensure!(refusal?["message"].as_str().is_some_and(|text| text.contains("250 watches for one user")));
    assert_eq!(server.admin.names(&format!("{RESOURCES}/api/v1/configmaps")).await?.len(), 3);
    Ok(())
}
