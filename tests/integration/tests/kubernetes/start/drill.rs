//! A drill names the workloads that would not run on the standby.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_core::link::trial_pods::{COMMAND, LABEL};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::{NODE, STUCK, path};
use serde_json::{Value, json};

use super::{await_pods, await_unready_on_primary, pods, set_pod_status, waiting, workload};
use crate::fixture::{Fixture, Site, Sites};
use crate::passive::steps::{await_copies, await_pod_block};

const SHOP: &str = "shop";
const PRIVATE_IMAGE: &str = "example.test/private";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn drill_predicts_the_pods_that_would_not_start_and_leaves_none_behind() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    create_workloads(a).await?;
    let allocatable = json!({"status": {"allocatable": {"cpu": "4"}}});
    b.plane.api().patch(&format!("/api/v1/nodes/{NODE}/status"), &allocatable).await?;
    let _daemon = sites.sync(a, b).await?;
    await_unready_on_primary(b, 1).await?;
    await_copies(a, b).await?;
    await_pod_block(b, SHOP).await?;
    // From here on, the test is the kubelet.
    fixture.nodes[1].pause()?;

    // The names of trial pods have the end of this limit, so those of the two drills differ.
    let mut killed = sites.start("drill", a, b, &["--trial-timeout=1d"])?;
    await_true("a trial pod exists", WAIT_TIMEOUT, || async { Ok(!pods(b, SHOP).await?.is_empty()) }).await?;
    killed.kill()?;
    let left = pods(b, SHOP).await?;
    ensure_block_admits_only_trial_pods(b, &left[0]).await?;

    let mut images = Vec::new();
    let output = tokio::select! {
        output = sites.command("drill", a, b, &[]) => output?,
        failed = run_trial_pods(b, &left, &mut images) => return failed,
    };
    for expected in [
        "no node of the standby has the labels, the taints and the size for Deployment shop/zonal.",
        "the workloads request 6.0 CPUs, and the standby's nodes have 4.0",
        "all pods get a revision that is not ready on the primary in StatefulSet shop/halted.",
        "no controller would create these again: shop/alone.",
        "image: Deployment shop/private, Deployment shop/with-secret: cannot pull example.test/private",
        "NOT READY. Failed: image",
    ] {
        ensure!(output.code == Some(1) && output.contains_text(expected), "{expected}: {output:?}");
    }
    images.sort();
    let expected = ["example.test/halted", "example.test/large", PRIVATE_IMAGE, PRIVATE_IMAGE, "example.test/zonal"];
    ensure!(images == expected, "{images:?}");
    ensure!(pods(b, SHOP).await?.is_empty());
    Ok(())
}

async fn create_workloads(primary: Site<'_>) -> Result<()> {
    let api = primary.plane.api();
    api.create(&namespace(SHOP)).await?;
    let mut zonal = workload("Deployment", SHOP, "zonal", 1);
    zonal["spec"]["template"]["spec"]["nodeSelector"] = json!({"topology.kubernetes.io/zone": "a"});
    let mut large = workload("Deployment", SHOP, "large", 3);
    large["spec"]["template"]["spec"]["containers"][0]["resources"] = json!({"requests": {"cpu": "2"}});
    let [private, mut same_image] = ["private", "second"].map(|name| workload("Deployment", SHOP, name, 2));
    same_image["spec"]["template"]["spec"]["containers"][0]["image"] = json!(PRIVATE_IMAGE);
    // Each of these has the same image again. Only the first one pulls it with another secret.
    for (name, secrets) in [("with-secret", json!([{"name": "registry"}])), ("without-secret", json!([]))] {
        let metadata = json!({"name": name, "namespace": SHOP});
        let account =
            json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata, "imagePullSecrets": secrets});
        let mut user = workload("Deployment", SHOP, name, 1);
        user["spec"]["template"]["spec"]["containers"][0]["image"] = json!(PRIVATE_IMAGE);
        user["spec"]["template"]["spec"]["serviceAccountName"] = json!(name);
        api.create_all(&[account, user]).await?;
    }
    let halted = workload("StatefulSet", SHOP, "halted", 2);
    api.create_all(&[zonal, large, private, same_image, halted.clone()]).await?;
    await_pods(primary, SHOP, 12).await?;
    let spec = &halted["spec"]["template"]["spec"];
    let metadata = json!({"name": "alone", "namespace": SHOP});
    api.create(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})).await?;
    api.patch(&path(&halted)?, &json!({"spec": {"template": {"metadata": {"labels": {STUCK: "true"}}}}})).await?;
    await_true("the rollout has halted", WAIT_TIMEOUT, || async {
        let status = &api.need(&path(&halted)?).await?["status"];
        Ok(status["updatedReplicas"] == 1 && status["readyReplicas"] == 1)
    })
    .await
}

/// Gives each new trial pod the status that a kubelet would, and notes its image.
async fn run_trial_pods(standby: Site<'_>, older: &[Value], images: &mut Vec<String>) -> Result<()> {
    let uid = |pod: &Value| pod["metadata"]["uid"].to_string();
    let mut seen = BTreeSet::from_iter(older.iter().map(uid));
    loop {
        for pod in pods(standby, SHOP).await?.into_iter().filter(|pod| seen.insert(uid(pod))) {
            let image = pod["spec"]["containers"][0]["image"].as_str().unwrap_or_default();
            let reason = if image == PRIVATE_IMAGE { "ImagePullBackOff" } else { "RunContainerError" };
            // A pod of the killed drill may have arrived late, and is deleted now.
            let is_of_new_drill = |older: &Value| drill_of(older) != drill_of(&pod);
            if older.iter().all(is_of_new_drill) {
                images.push(image.to_owned());
                set_pod_status(standby, &pod, waiting(reason, image)).await?;
            }
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The part of a trial pod's name that all pods of one drill share.
fn drill_of(pod: &Value) -> Option<&str> {
    Some(pod["metadata"]["name"].as_str()?.rsplit_once('-')?.0)
}

async fn ensure_block_admits_only_trial_pods(standby: Site<'_>, trial: &Value) -> Result<()> {
    ensure!(trial["spec"]["volumes"].is_null() && trial["spec"]["containers"][0]["command"] == json!([COMMAND]));
    let real = json!([{"name": "real", "image": "example.test/real"}]);
    for (field, value, status) in [
        ("hostname", json!("harmless"), 201),
        ("automountServiceAccountToken", json!(true), 403),
        ("initContainers", real.clone(), 403),
        ("containers", real, 403),
    ] {
        let metadata = json!({"name": "disguised", "labels": {LABEL: "true"}});
        let mut pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": trial["spec"]});
        pod["spec"][field] = value;
        let pods = format!("/api/v1/namespaces/{SHOP}/pods?dryRun=All");
        let response = standby.plane.api().request("POST", &pods, Some(&pod)).await?;
        ensure!(response.status == status, "{field}: {}", response.text());
    }
    Ok(())
}
