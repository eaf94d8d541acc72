//! A real API server admits the pods of the standby's own namespaces, and none of a copy.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, namespace};
use serde_json::json;

use super::steps::{await_copies, await_pod_block, run_shell};
use super::webhooks::{deployment, has_pods};
use crate::fixture::{Fixture, Site, Sites};

const OWN: &str = "own";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_stay_blocked_until_the_advice_of_unlink_is_followed() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run(&fixture).await;
    fixture.pair.explain(None, outcome)
}

/// Whether a cluster would admit a pod with an owner of this kind.
async fn admits(site: Site<'_>, namespace: &str, owner: &str) -> Result<bool> {
    let owners = json!([{"apiVersion": "apps/v1", "kind": owner, "name": "a", "uid": "a"}]);
    let spec = json!({"containers": [{"name": "main", "image": "example.test/main"}]});
    let pod =
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "ownerReferences": owners}, "spec": spec});
    let pods = format!("/api/v1/namespaces/{namespace}/pods?dryRun=All");
    Ok(site.plane.api().request("POST", &pods, Some(&pod)).await?.status == 201)
}

async fn run(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    a.plane.api().create(&deployment(APPS)).await?;
    b.plane.api().create(&namespace(OWN)).await?;
    b.plane.api().create(&deployment(OWN)).await?;
    await_true("the standby's program runs", WAIT_TIMEOUT, || has_pods(b, OWN)).await?;
    let daemon = sites.sync(a, b).await?;
    await_copies(a, b).await?;
    await_pod_block(b, APPS).await?;
    ensure!(!admits(b, APPS, "DaemonSet").await? && admits(b, OWN, "DaemonSet").await? && has_pods(b, OWN).await?);

    // The policy itself tells the copy of the namespace from the standby's own.
    a.plane.api().create(&namespace(OWN)).await?;
    await_copies(a, b).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    await_pod_block(b, OWN).await?;

    let unlink = fixture.pair.link.run("unlink", &["default", "--yes"]).await?;
    ensure!(unlink.code == Some(0) && !admits(b, APPS, "ReplicaSet").await?, "{unlink:?}");
    let shown = unlink.stdout + &unlink.stderr;
    for advice in shown.lines().filter(|line| line.starts_with("  kubectl")) {
        run_shell(b, &advice.replace("NAME", APPS))?;
    }
    await_true("the cluster admits pods", WAIT_TIMEOUT, || admits(b, APPS, "ReplicaSet")).await?;
    ensure!(!has_pods(b, APPS).await?, "a copy has started");
    Ok(())
}
