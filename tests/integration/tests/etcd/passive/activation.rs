//! The activation moves many objects in few requests, and keeps their order.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::request::Op;
use etcd_sync_core::link::holds::Change;
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::load::load;
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_pair::Side;
use etcd_sync_pair::guards::holds::commit_each;
use serde_json::{Value, json};

use super::{LEASE, MACHINE, MACHINE_SECRET, is_acting, leader, object, promote_by_hand, start_pair, stream};
use crate::waiting::{names, volume};

/// The number of objects of each sort in the larger pair.
const MANY: usize = 400;

fn item(key: String, value: Value) -> Item {
    (key.into_bytes(), value.to_string().into_bytes())
}

/// A Machine with its Secret, a volume, a quota and a Lease.
fn tenant(index: usize) -> [Item; 5] {
    let name = format!("a-{index}");
    let machine = object("cluster.x-k8s.io/v1beta2", "Machine", &name);
    let mut secret = object("v1", "Secret", &name);
    secret["metadata"]["ownerReferences"] = json!([
        {"apiVersion": machine["apiVersion"], "kind": "Machine", "name": name, "uid": machine["metadata"]["uid"]}
    ]);
    let (volume_key, volume) = volume(&name, &name, None);
    [
        item(format!("{MACHINE}-{index}"), machine),
        item(format!("{MACHINE_SECRET}-{index}"), secret),
        (volume_key.into_bytes(), volume),
        item(format!("/registry/resourcequotas/shop/{name}"), object("v1", "ResourceQuota", &name)),
        (format!("{LEASE}-{index}").into_bytes(), leader(1)),
    ]
}

/// A webhook for pods, in a namespace of its own.
fn webhook(index: usize) -> Item {
    let name = format!("mesh-{index}");
    let mut webhook = object("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration", &name);
    let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "resources": ["pods"]});
    webhook["webhooks"] = json!([{"rules": [rule], "clientConfig": {"service": {"namespace": name, "name": "mesh"}}}]);
    item(format!("/registry/mutatingwebhookconfigurations/{name}"), webhook)
}

async fn requests(cluster: &Cluster) -> Result<usize> {
    let mut sum = 0;
    for method in ["Range", "Txn"] {
        let labels = format!(r#"grpc_method="{method}",grpc_service="etcdserverpb.KV",grpc_type="unary""#);
        sum += cluster.metric(&format!("grpc_server_started_total{{{labels}}}")).await? as usize;
    }
    Ok(sum)
}

/// Activates `size` tenants. Returns the requests, and the sequential round trips.
async fn activate(size: usize) -> Result<(usize, usize)> {
    let link = start_pair().await?;
    let items = Vec::from_iter((0..size).flat_map(tenant).chain((0..size.div_ceil(20)).map(webhook)));
    let live_volume = items[2].clone();
    load(&link.primary.client(), items, 2).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    promote_by_hand(&link).await?;
    // A large activation learns from a failed transaction that this key is taken.
    load(&link.standby.client(), vec![live_volume.clone()], 1).await?;
    let promoted_at = link.standby.revision().await?;

    let options = RelayOptions { round_trip: Duration::from_millis(30), ..RelayOptions::default() };
    let relay = Relay::in_front_of(&link.standby, options.clone()).await?;
    let args = [vec!["activate".to_owned(), relay.flag(Side::Standby)], link.primary.flags(Side::Primary)].concat();
    let before = requests(&link.standby).await?;
    let output = run_command(&args).await?;
    let counts = (requests(&link.standby).await? - before, options.round_trips.count());

    ensure!(output.code == Some(0) && is_acting(&link.standby).await?, "{output:?}");
    ensure!(names(&link.standby, &link.keys.waiting_prefix).await?.is_empty(), "{output:?}");
    ensure!(names(&link.standby, LEASE.as_bytes()).await?.is_empty(), "{output:?}");
    let history = link.standby_history(promoted_at + 1).await?;
    let written: HashMap<&[u8], _> = history.iter().map(|event| (&event.key()[..], event.revision())).collect();
    ensure!(!written.contains_key(&live_volume.0[..]), "a live volume was overwritten");
    for index in 0..size {
        let revision = |key: &str| written.get(format!("{key}-{index}").as_bytes()).context("not written");
        ensure!(revision(MACHINE)? == revision(MACHINE_SECRET)?, "the family {index} was split");
        ensure!(revision(MACHINE)? < revision(LEASE)?, "the hold {index} was released too early");
    }
    Ok(counts)
}

#[tokio::test(flavor = "multi_thread")]
async fn activation_needs_no_request_for_each_object_and_no_round_trip_for_each_batch() -> Result<()> {
    let (few, many) = tokio::try_join!(Box::pin(activate(2)), Box::pin(activate(MANY)))?;
    println!("requests and round trips with 2 and {MANY} objects of each sort: {few:?}, {many:?}");
    ensure!(many.0 < few.0 + MANY && many.1 < few.1 + MANY / 10, "{few:?}, {many:?}");
    Ok(())
}

#[tokio::test]
async fn conflict_of_one_change_stops_no_other_and_costs_few_requests() -> Result<()> {
    let link = start_pair().await?;
    link.standby.put("/changes/200", "other").await?;
    let put = |index: usize| Op::Put { key: format!("/changes/{index}").into(), value: "own".into(), lease: 0 };
    let changes = (0..MANY).map(|index| Change::if_unchanged(0, put(index))).collect();
    let before = requests(&link.standby).await?;
    ensure!(!commit_each(&link.standby.store(Side::Standby)?, &[], changes).await?);
    let sent = requests(&link.standby).await? - before;
    ensure!(sent < MANY / 10, "{sent} requests");
    ensure!(names(&link.standby, b"/changes/").await?.len() == MANY);
    ensure!(link.standby.get("/changes/200").await?.is_some_and(|found| found.value == "other"));
    Ok(())
}
