//! Edits on the standby are repaired immediately, except for the status. Repeated edits make an object contested.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, single};
use etcd_sync_harness::link::{Link, await_ready};
use etcd_sync_harness::tools::EtcdVersion;
use tokio::time::interval;

const NAMESPACE: &str = "/registry/namespaces/billing";
const WIDGET: &str = "/registry/acme.io/widgets/billing/a";

fn protobuf_message(fields: &[(u8, &[u8])]) -> Vec<u8> {
    fields.iter().flat_map(|(tag, bytes)| [&[tag << 3 | 2, bytes.len() as u8], *bytes].concat()).collect()
}

/// A Namespace as an API server stores it, perhaps marked for deletion.
fn namespace(phase: &str, marked: bool) -> Vec<u8> {
    let mark = [8, 1];
    let mut metadata = vec![(1, &b"billing"[..]), (5, b"u-billing")];
    metadata.extend(marked.then_some((9, &mark[..])));
    let (metadata, spec, status) = (
        protobuf_message(&metadata),
        protobuf_message(&[(1, b"kubernetes")]),
        protobuf_message(&[(1, phase.as_bytes())]),
    );
    let type_meta = protobuf_message(&[(1, b"v1"), (2, b"Namespace")]);
    let raw = protobuf_message(&[(1, &metadata), (2, &spec), (3, &status)]);
    [b"k8s\0".to_vec(), protobuf_message(&[(1, &type_meta), (2, &raw)])].concat()
}

fn widget(label: u32, status: &str) -> String {
    let manager = if label == 0 { "kubectl-create" } else { "relabeler" };
    let managed = serde_json::json!([{ "manager": manager, "operation": "Update", "time": "2026-01-02T03:04:05Z" }]);
    let metadata = serde_json::json!({ "name": "a", "namespace": "billing", "uid": "u-a",
        "labels": { "n": label.to_string() }, "managedFields": managed });
    serde_json::json!({ "apiVersion": "acme.io/v1", "kind": "Widget", "metadata": metadata, "status": status })
        .to_string()
}

/// A Deployment, or a ReplicaSet of it.
fn workload(kind: &str, owner: Option<&str>) -> String {
    let owners: Vec<_> = owner
        .iter()
        .map(|uid| serde_json::json!({ "apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": uid }))
        .collect();
    let metadata = serde_json::json!({ "name": "web", "namespace": "billing", "uid": format!("u-{kind}"), "ownerReferences": owners });
    serde_json::json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": metadata }).to_string()
}

async fn start_synchronized_link() -> Result<Link> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    link.primary.put(NAMESPACE, namespace("Active", false)).await?;
    link.primary.put(WIDGET, widget(0, "")).await?;
    Ok(link)
}

/// Waits until the standby's keys are as on the primary.
async fn await_repaired(link: &Link, what: &str) -> Result<Duration> {
    let started_at = Instant::now();
    await_true(what, WAIT_TIMEOUT, || async { Ok(link.difference().await?.is_empty()) }).await?;
    Ok(started_at.elapsed())
}

async fn damage(link: &Link, key: &str) -> Result<Option<Damage>> {
    let entry = link.standby.get(link.keys.edited_entry(key.as_bytes())).await?;
    Ok(entry.and_then(|kv| Damage::decode(&kv.value)))
}

#[tokio::test]
async fn deletion_marks_and_edits_are_repaired_immediately() -> Result<()> {
    let link = start_synchronized_link().await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 200, "caught up", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;

    link.standby.put(NAMESPACE, namespace("Terminating", true)).await?;
    println!("a mark was gone after {:?}", await_repaired(&link, "the mark is gone").await?);
    // After two edits, the value before the first is restored.
    for label in 1..=2 {
        link.standby.put(WIDGET, widget(label, "")).await?;
    }
    println!("edits were gone after {:?}", await_repaired(&link, "the edits are gone").await?);

    // Reverting an edit keeps the standby's status.
    link.standby.put(WIDGET, widget(0, "ready")).await?;
    link.standby.put(WIDGET, widget(3, "ready")).await?;
    let is_back = || async { Ok(link.standby.get(WIDGET).await?.is_some_and(|kv| kv.value == widget(0, "ready"))) };
    await_true("the edit is gone, and the status stays", WAIT_TIMEOUT, is_back).await?;

    // Repeat while the daemon is down.
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    link.standby.put(NAMESPACE, namespace("Terminating", true)).await?;
    link.standby.put(WIDGET, widget(4, "")).await?;
    let daemon = link.daemon(&[])?;
    let is_back = || async {
        let namespace_back =
            link.standby.get(NAMESPACE).await?.is_some_and(|kv| kv.value == namespace("Active", false));
        Ok(namespace_back && link.standby.get(WIDGET).await?.is_some_and(|kv| kv.value == widget(0, "ready")))
    };
    await_true("a start puts back what was changed before", WAIT_TIMEOUT, is_back).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    Ok(())
}

#[tokio::test]
async fn standby_edits_and_deletions_are_repaired_while_primary_is_down() -> Result<()> {
    let link = start_synchronized_link().await?;
    let daemon = link.daemon(&[])?;
    let (deployment, replica_set) = ("/registry/deployments/billing/web", "/registry/replicasets/billing/web");
    link.primary.put(deployment, workload("Deployment", None)).await?;
    link.primary.put(replica_set, workload("ReplicaSet", Some("u-Deployment"))).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.standby.put("/registry/configmaps/billing/own", "1").await?;
    link.primary.delete(deployment).await?;
    let is_gone = || async { Ok(link.standby.get(deployment).await?.is_none()) };
    await_true("the primary's deletion has come", WAIT_TIMEOUT, is_gone).await?;
    link.primary.kill_all()?;
    daemon.wait_line("replication is not running; repairing", WAIT_TIMEOUT).await?;
    // Simulate the standby's garbage collector.
    link.standby.delete(replica_set).await?;
    let damage = || async {
        link.standby.put(NAMESPACE, namespace("Terminating", true)).await?;
        link.standby.delete(WIDGET).await?;
        link.standby.put("/registry/configmaps/billing/own", "2").await?;
        anyhow::Ok(())
    };
    let is_back = || async {
        let (namespace_now, widget_now) = (link.standby.get(NAMESPACE).await?, link.standby.get(WIDGET).await?);
        Ok(namespace_now.is_some_and(|kv| kv.value == namespace("Active", false))
            && widget_now.is_some_and(|kv| kv.value == widget(0, "")))
    };
    damage().await?;
    await_true("the mark is gone and the object is back", WAIT_TIMEOUT, is_back).await?;
    link.standby.put(WIDGET, widget(1, "ready")).await?;
    await_true("the edit is gone", WAIT_TIMEOUT, is_back).await?;

    ensure!(link.standby.get(replica_set).await?.is_none(), "the dependent of a deleted owner was restored");

    // Repeat while the daemon and the primary are both down.
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    damage().await?;
    let daemon = link.daemon(&[])?;
    await_true("a start puts back what was changed before", WAIT_TIMEOUT, is_back).await?;

    link.primary.restart_all().await?;
    link.primary.put("/registry/configmaps/billing/new", "1").await?;
    let resumed = || async { Ok(link.standby.get("/registry/configmaps/billing/new").await?.is_some()) };
    await_true("streaming resumes", WAIT_TIMEOUT, resumed).await?;
    ensure!(is_back().await?, "the copies are as on the primary");
    let local_object = link.standby.get("/registry/configmaps/billing/own").await?;
    ensure!(local_object.is_some_and(|kv| kv.value == b"2"[..]), "a local key must not be repaired");
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    Ok(())
}

/// In production, the standby compacts every five minutes and processes restart.
#[tokio::test]
async fn standby_repair_still_works_after_compactions_and_restarts() -> Result<()> {
    const GOING: &str = "/registry/acme.io/widgets/billing/going";
    let link = start_synchronized_link().await?;
    let terminating_widget =
        widget(0, "").replace(r#""name":"a""#, r#""deletionTimestamp":"2026-01-02T03:04:05Z","name":"going""#);
    link.primary.put(GOING, terminating_widget).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let is_followed = || async { Ok(link.standby.get(&link.keys.repaired).await?.is_some()) };
    await_true("the history is followed without the primary", WAIT_TIMEOUT, is_followed).await?;
    let is_back = || async { Ok(link.standby.get(WIDGET).await?.is_some_and(|kv| kv.value == widget(0, ""))) };
    // An object that is terminating on the primary is not restored.
    link.standby.delete(GOING).await?;
    link.standby.delete(WIDGET).await?;
    await_true("it is back", WAIT_TIMEOUT, is_back).await?;

    let compact = async || link.standby.compact(link.standby.put("/elsewhere", "1").await?).await;
    compact().await?;
    link.standby.kill_all()?;
    link.standby.restart_all().await?;
    link.standby.delete(WIDGET).await?;
    await_true("it is back after a restart of the standby's etcd", WAIT_TIMEOUT, is_back).await?;

    compact().await?;
    daemon.kill()?;
    link.standby.delete(WIDGET).await?;
    let repair = link.run("repair", &["--yes"]).await?;
    ensure!(repair.stdout.contains("All keys were repaired") && is_back().await?, "{repair:?}");
    ensure!(link.standby.get(GOING).await?.is_none(), "an object terminating on the primary was restored");
    Ok(())
}

#[tokio::test]
async fn repair_backs_off_from_object_repeatedly_rewritten_on_standby() -> Result<()> {
    let link = start_synchronized_link().await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let (mut seconds, mut contested_at) = (interval(Duration::from_secs(1)), None);
    for second in 1..=60 {
        seconds.tick().await;
        link.standby.put(WIDGET, widget(second, "")).await?;
        let is_contested = damage(&link, WIDGET).await?.is_some_and(|damage| damage.contested);
        if contested_at.is_none() && is_contested {
            contested_at = Some((second, link.standby.revision().await?));
        }
        if contested_at.is_some_and(|(at, _)| second >= at + 20) {
            break;
        }
    }
    let (second, revision) = contested_at.context("it is not contested within a minute")?;
    println!("contested after {second} s");
    let damage = damage(&link, WIDGET).await?.context("it is on record")?;
    ensure!(damage.touch == DamageKind::Edited && damage.manager.as_deref() == Some("relabeler"), "{damage:?}");
    let status = link.run("status", &[]).await?;
    ensure!(status.contains_text(WIDGET) && status.contains_text("relabeler"), "it is not named: {status:?}");
    let history = link.standby_history(revision + 1).await?;
    let original = widget(0, "");
    let original_value_puts =
        history.iter().filter(|event| matches!(event, Event::Put(kv) if kv.value == original)).count();
    ensure!(original_value_puts == 0, "the object was repaired {original_value_puts} more times");
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    Ok(())
}

/// A custom resource in CBOR. `size` and `status` must be below 24.
fn cbor_widget(size: u8, status: u8) -> Vec<u8> {
    let head = b"\xd9\xd9\xf7\xa5\x4aapiVersion\x4aacme.io/v1\x44kind\x46Widget";
    let metadata = b"\x48metadata\xa3\x44name\x41a\x49namespace\x44apps\x43uid\x41u";
    [&head[..], metadata, b"\x44spec", &[size], b"\x46status", &[status]].concat()
}

#[tokio::test]
async fn edit_of_an_object_in_cbor_is_repaired_but_its_status_is_not() -> Result<()> {
    let [edited, updated] = ["/registry/acme.io/widgets/apps/a", "/registry/acme.io/widgets/apps/b"];
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in [edited, updated] {
        link.primary.put(key, cbor_widget(1, 1)).await?;
    }
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.standby.put(updated, cbor_widget(1, 2)).await?;
    link.standby.put(edited, cbor_widget(2, 1)).await?;
    let value = async |key| anyhow::Ok(link.standby.get(key).await?.map(|kv| kv.value.to_vec()));
    await_true("the edit is repaired", WAIT_TIMEOUT, || async { Ok(value(edited).await? == Some(cbor_widget(1, 1))) })
        .await?;
    ensure!(value(updated).await? == Some(cbor_widget(1, 2)));
    Ok(())
}
