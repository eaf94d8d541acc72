//! `--workload-clusters` copies present and future workload clusters, and leaves each cluster's own objects alone.

use anyhow::{Result, ensure};
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{LIVE_OBJECTS, Link};
use serde_json::json;

use super::{
    CLUSTERS, FORCED, INVENTORIES, MACHINES, POOLS, SECRETS, key, labelled, put, run, start_pair, stream, value,
};

const SETTING: &str = "--workload-clusters";

/// Creates the objects of one cluster `global`. Some have the same names on both clusters. Returns their stored values.
async fn install_global(cluster: &Cluster, site: &str) -> Result<Vec<KeyValue>> {
    let host = format!("host-of-{site}");
    let pool =
        json!({"spec": {"clusterName": "global", "machineInventories": [host], "identityRef": {"name": "account"}}});
    let mut stored = Vec::new();
    for (key, object) in [
        (key(CLUSTERS, "global"), json!({})),
        (key(MACHINES, "control-plane"), labelled("global")),
        (key(POOLS, "own"), pool),
        (key(INVENTORIES, &host), json!({})),
        (key(SECRETS, "account"), json!({})),
        (key(SECRETS, "dex.tls"), json!({})),
        (key(SECRETS, &format!("k8sadmin-{site}")), json!({})),
    ] {
        put(cluster, &key, object).await?;
        stored.extend(cluster.get(&key).await?);
    }
    Ok(stored)
}

/// Creates a workload cluster, and its Cluster last. One transaction does that, so that the objects join their cluster
/// before the synchronizer has written any. Returns the keys.
async fn create_cluster(cluster: &Cluster, name: &str) -> Result<Vec<String>> {
    let host = format!("host-of-{name}");
    let plan = format!("plan-of-{name}");
    let objects = [
        (key(SECRETS, &plan), json!({})),
        (key(INVENTORIES, &host), json!({"status": {"plan": {"secretRef": {"name": plan}}}})),
        (
            key(POOLS, &format!("{name}-pool")),
            json!({"spec": {"machineInventories": [host], "identityRef": {"name": "account"}}}),
        ),
        (key(MACHINES, &format!("worker-of-{name}")), labelled(name)),
        (key(CLUSTERS, name), json!({})),
    ];
    let puts = objects.clone().map(|(key, object)| Op::Put {
        value: value(cluster, &key, object).into(),
        key: key.into(),
        lease: 0,
    });
    cluster.client().txn(Txn { success: puts.into(), ..Txn::default() }).await?;
    Ok(objects.map(|(key, _)| key).into())
}

/// Waits until the standby has the primary's value of each key, live or waiting.
async fn await_copies(link: &Link, keys: &[String]) -> Result<()> {
    for key in keys {
        let wanted = link.primary.get(key).await?.map(|stored| stored.value);
        await_true(&format!("{key} is copied"), WAIT_TIMEOUT, || async {
            let waiting = link.standby.get(link.keys.waiting_entry(key.as_bytes())).await?;
            Ok(waiting.or(link.standby.get(key).await?).map(|stored| stored.value) == wanted)
        })
        .await?;
    }
    Ok(())
}

/// Checks that a cluster has its own objects unchanged, and none of the `other` cluster's.
async fn verify_own(link: &Link, cluster: &Cluster, own: &[KeyValue], other: &[KeyValue]) -> Result<()> {
    for KeyValue { key, .. } in own.iter().chain(other) {
        let expected = own.iter().find(|stored| stored.key == key).cloned();
        ensure!(cluster.get(key).await? == expected, "{key:?} has changed");
        ensure!(cluster.get(link.keys.waiting_entry(key)).await?.is_none(), "{key:?} waits");
    }
    Ok(())
}

#[tokio::test]
async fn present_and_future_clusters_survive_a_failover_and_a_rejoin() -> Result<()> {
    let mut link = start_pair().await?;
    let of_a = install_global(&link.primary, "a").await?;
    let of_b = install_global(&link.standby, "b").await?;
    let mut keys = create_cluster(&link.primary, "early").await?;
    let daemon = stream(&link, &[SETTING]).await?;
    await_copies(&link, &keys).await?;
    let monitor = link.monitor(&[SETTING])?;
    let await_no_difference = async || {
        await_until("the monitor finds no difference", WAIT_TIMEOUT, || async {
            let (_, text) = monitor.http("/check").await?;
            Ok((!text.contains("missed keys: 0") || !text.contains("surplus keys: 0")).then_some(text))
        })
        .await
    };
    await_no_difference().await?;

    keys.extend(create_cluster(&link.primary, "late").await?);
    await_copies(&link, &keys).await?;
    await_no_difference().await?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("resync")), "{}", daemon.tail());
    daemon.terminate(WAIT_TIMEOUT).await?;
    keys.extend(create_cluster(&link.primary, "unseen").await?);
    let daemon = stream(&link, &[SETTING]).await?;
    await_copies(&link, &keys).await?;
    let check = link.run("check", &[SETTING, "--deep"]).await?;
    ensure!(check.code == Some(0) && check.contains_text("surplus keys: 0"), "{check:?}");
    verify_own(&link, &link.standby, &of_b, &of_a).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    drop(monitor);

    let failover = run(&link, "failover", None, &[&FORCED[..], &[SETTING]].concat()).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    for key in &keys {
        ensure!(link.standby.get(key).await?.is_some(), "{key} is not live");
    }
    let rejoin = run(&link, "rejoin", Some("--backup"), &[SETTING, "--yes"]).await?;
    ensure!(rejoin.code == Some(0), "{rejoin:?}");
    std::mem::swap(&mut link.primary, &mut link.standby);
    await_copies(&link, &keys).await?;
    verify_own(&link, &link.standby, &of_a, &of_b).await?;
    verify_own(&link, &link.primary, &of_b, &of_a).await
}

#[tokio::test]
async fn setting_is_turned_on_for_an_existing_link_and_the_primarys_deletions_spare_own_objects() -> Result<()> {
    let link = start_pair().await?;
    let daemon = stream(&link, &[]).await?;
    let of_a = install_global(&link.primary, "a").await?;
    let of_b = install_global(&link.standby, "b").await?;
    let keys = create_cluster(&link.primary, "shop").await?;
    let preflight = link.run("preflight", &[]).await?;
    ensure!(preflight.contains_text("shop is not copied") && preflight.contains_text(SETTING), "{preflight:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.compact(link.standby.revision().await?).await?;

    let _daemon = stream(&link, &[SETTING]).await?;
    await_copies(&link, &keys).await?;
    for name in ["dex.tls", "k8sadmin-a"] {
        link.primary.delete(key(SECRETS, name)).await?;
    }
    link.primary.delete(key(MACHINES, "control-plane")).await?;
    link.primary.delete(key(MACHINES, "worker-of-shop")).await?;
    await_copies(&link, &keys).await?;
    verify_own(&link, &link.standby, &of_b, &of_a).await
}

#[tokio::test]
async fn live_machine_stays_when_it_leaves_its_cluster() -> Result<()> {
    let link = start_pair().await?;
    let flags = [SETTING, LIVE_OBJECTS];
    let machines = [key(MACHINES, "unassigned"), key(MACHINES, "reassigned")];
    for machine in &machines {
        put(&link.primary, machine, labelled("shop")).await?;
    }
    let daemon = stream(&link, &flags).await?;
    let copies = [link.standby.get(&machines[0]).await?, link.standby.get(&machines[1]).await?];
    ensure!(copies.iter().all(Option::is_some));
    put(&link.primary, &machines[0], json!({})).await?;
    put(&link.primary, &machines[1], labelled("global")).await?;
    put(&link.primary, "/registry/namespaces/later", json!({"kind": "Namespace"})).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;

    // A compaction forces a resync, and so does the end of the setting.
    link.primary.put("/elsewhere", "x").await?;
    link.primary.compact(link.primary.put("/elsewhere", "y").await?).await?;
    for flags in [&flags[..], &[LIVE_OBJECTS]] {
        stream(&link, flags).await?.terminate(WAIT_TIMEOUT).await?;
        assert_eq!([link.standby.get(&machines[0]).await?, link.standby.get(&machines[1]).await?], copies);
    }
    Ok(())
}

#[tokio::test]
async fn preflight_names_what_the_setting_does_not_copy_until_its_advice_is_followed() -> Result<()> {
    let link = start_pair().await?;
    install_global(&link.primary, "a").await?;
    create_cluster(&link.primary, "shop").await?;
    let spare = key(INVENTORIES, "spare");
    put(&link.primary, &spare, json!({})).await?;
    let mut issued = labelled("shop");
    issued["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "apps/v1", "kind": "Deployment", "name": "sentry", "uid": "local"}]);
    put(&link.primary, &key(SECRETS, "issued"), issued).await?;
    let _daemon = stream(&link, &[SETTING]).await?;
    let unknown = format!("{spare} is not copied, because its cluster cannot be determined");
    let shared = format!("a workload cluster needs {}", key(SECRETS, "account"));
    let before = link.run("preflight", &[SETTING]).await?;
    ensure!(before.contains_text(&unknown) && before.contains_text(&shared), "{before:?}");
    ensure!(before.contains_text(&format!("a workload cluster needs {}", key(SECRETS, "issued"))), "{before:?}");
    ensure!(before.contains_text("1 object of secrets in cpaas-system (dex.tls)"), "{before:?}");
    ensure!(!before.contains_text("shop is not copied"), "{before:?}");
    let explained = link.run("plan", &[SETTING, "--explain", &spare]).await?;
    ensure!(explained.contains_text("not known to belong to a workload cluster"), "{explained:?}");

    put(&link.primary, &spare, labelled("shop")).await?;
    put(&link.standby, &key(SECRETS, "account"), json!({})).await?;
    await_copies(&link, &[spare]).await?;
    let after = link.run("preflight", &[SETTING]).await?;
    ensure!(!after.contains_text(&unknown) && !after.contains_text(&shared), "{after:?}");
    Ok(())
}
