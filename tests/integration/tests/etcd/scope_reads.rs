//! The commands that compare the clusters download no pods or Events from the primary, and each CRD at most once.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::load::load;
use serde_json::{Value, json};

use crate::passive::switches::{FORCED, run};

const DEFINITIONS: usize = 80;
const DEFINITION_BYTES: usize = 25_000;
const REPLICAS: usize = 200;
const POD_BYTES: usize = 6_000;

/// The most bytes of a command that compares values: 1.2 times those of the scope.
const VALUES_BYTES_MAX: u64 = (DEFINITIONS * DEFINITION_BYTES * 12 / 10) as u64;
/// The most bytes of a command that compares keys: fewer than the keys of the pods and Events have.
const KEYS_BYTES_MAX: u64 = 50_000;

fn item(key: &str, value: Value) -> Item {
    (format!("/registry/{key}").into_bytes(), value.to_string().into_bytes())
}

fn definition(index: usize) -> Item {
    let group = format!("team-{index}.example.com");
    let name = format!("widgets.{group}");
    let value = json!({
        "apiVersion": "apiextensions.k8s.io/v1beta1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": name, "uid": name, "annotations": {"text": "x".repeat(DEFINITION_BYTES)}},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1"}],
        },
    });
    item(&format!("apiextensions.k8s.io/customresourcedefinitions/{name}"), value)
}

fn pod(namespace: &str, name: &str, has_owner: bool) -> Item {
    let owner = json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "a", "uid": "a", "controller": true});
    let metadata = json!({
        "name": name,
        "namespace": namespace,
        "ownerReferences": Vec::from_iter(has_owner.then_some(owner)),
        "annotations": {"text": "x".repeat(POD_BYTES)},
    });
    let value = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"nodeName": "node"}});
    item(&format!("pods/{namespace}/{name}"), value)
}

fn deployment(name: &str, replicas: usize) -> Item {
    let value = json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": "shop", "uid": name},
        "spec": {"replicas": replicas, "template": {"spec": {"containers": [{"name": "main"}]}}},
        "status": {"replicas": replicas},
    });
    item(&format!("deployments/shop/{name}"), value)
}

fn cluster_items() -> Vec<Item> {
    let mut items = Vec::from_iter((0..DEFINITIONS).map(definition));
    items.extend([deployment("web", REPLICAS), deployment("api", 1)]);
    // `api-2` has lost its owner, so its Deployment does not count it.
    items.extend([pod("shop", "api-1", true), pod("shop", "api-2", false), pod("shop", "alone", false)]);
    for index in 0..REPLICAS {
        items.push(pod("shop", &format!("web-{index}-a"), true));
        items.push(pod("shop", &format!("worker-{index}"), true));
        items.push(pod("kube-system", &format!("agent-{index}"), true));
        items.push(item(&format!("events/shop/web.{index}"), json!({"message": "x".repeat(POD_BYTES)})));
    }
    items
}

/// Runs a command, for which the primary must send at most `bytes_max`.
async fn run_within(link: &Link, command: &str, flags: &[&str], bytes_max: u64) -> Result<Output> {
    let before = link.primary.sent_bytes().await?;
    let output = link.run(command, flags).await?;
    let sent = link.primary.sent_bytes().await? - before;
    println!("{command} {flags:?}: the primary sent {sent} bytes");
    ensure!(matches!(output.code, Some(0 | 1 | 3)), "{command}: {output:?}");
    ensure!(sent <= bytes_max, "{command} {flags:?}: the primary sent {sent} bytes");
    Ok(output)
}

/// Checks the count and the number of named keys of a plan's filtered keys.
fn ensure_filtered(plan: &Output, reason: &str, count: usize, named: usize) -> Result<()> {
    let plan: Value = serde_json::from_str(&plan.stdout)?;
    let groups = plan["groups"].as_array().context("the plan has groups")?;
    let group = groups.iter().find(|group| group["reason"] == reason).with_context(|| format!("no {reason}"))?;
    ensure!(group["count"] == count && group["keys"].as_array().map(Vec::len) == Some(named), "{group}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_read_only_their_scope_from_the_primary() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    load(&link.primary.client(), cluster_items(), 2).await?;
    // A resumed session replays the history since the last change in scope, to detect a restore. Keep the pods out of it.
    let (key, value) = deployment("idle", 0);
    link.primary.put(key, value).await?;

    let plan = run_within(&link, "plan", &["-o=json"], VALUES_BYTES_MAX).await?;
    ensure_filtered(&plan, "cluster-local: pod", 2 * REPLICAS + 3, 10)?;
    ensure_filtered(&plan, "cluster-local: event", REPLICAS, 10)?;
    ensure_filtered(&plan, "excluded namespace kube-system", REPLICAS, 10)?;
    let plan = link.run("plan", &["-o=json", "--limit=0"]).await?;
    ensure_filtered(&plan, "cluster-local: event", REPLICAS, REPLICAS)?;
    let plan = link.run("plan", &["-o=json", "--rule=exclude pods name=worker-*"]).await?;
    ensure_filtered(&plan, "rule: exclude pods name=worker-*", REPLICAS, 10)?;

    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let before = link.standby.sent_bytes().await?;
    run_within(&link, "check", &[], KEYS_BYTES_MAX).await?;
    let sent = link.standby.sent_bytes().await? - before;
    ensure!(sent < VALUES_BYTES_MAX / 4, "a check of keys reads no CRDs, but the standby sent {sent} bytes");
    run_within(&link, "check", &["--deep"], VALUES_BYTES_MAX).await?;
    for command in ["preflight", "drill"] {
        let output = run_within(&link, command, &[], VALUES_BYTES_MAX).await?;
        ensure!(output.contains_text("no controller would create these again: shop/alone, shop/api-2"), "{output:?}");
    }

    daemon.terminate(WAIT_TIMEOUT).await?;
    let failover = run(&link, "failover", None, &FORCED).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    let output = run_within(&link, "undo", &["--dry-run"], VALUES_BYTES_MAX / 2).await?;
    ensure!(output.is_complete(), "{output:?}");
    // Only the plan and the copy read all values. The limit allows for samples, but not for a third read.
    let folder = tempfile::tempdir()?;
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let journal = format!("--journal-folder={}", folder.path().display());
    let file = format!("--save-to={}", folder.path().join("saved").display());
    let flags = ["--yes", "--stop-discarded-command=true", &cluster, &journal, &file];
    let output = run_within(&link, "discard", &flags, VALUES_BYTES_MAX * 5 / 2).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}
