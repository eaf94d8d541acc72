//! Every pod passes the webhooks that it passed on the primary.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{config_map, namespace};
use serde_json::{Value, json};

use super::injector::{Injector, containers};
use super::{
    FAILOVER, await_pods, await_unready_on_primary, manual_deployment, pods, ready, service, set_status, waiting,
    workload,
};
use crate::fixture::{Fixture, Site, Sites};
use crate::passive::cut_power;
use crate::passive::steps::await_copies;

/// The time by which the last backend is later than the others.
const SLOW_START: Duration = Duration::from_secs(5);

/// Waits until the primary's API server calls the webhooks of these sidecars.
async fn await_admission(site: Site<'_>, expected: &[&str]) -> Result<()> {
    let spec = json!({"containers": [{"name": "main", "image": "example.test/main"}]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "trial"}, "spec": spec});
    await_true("the webhooks are called", WAIT_TIMEOUT, || async {
        let response =
            site.plane.api().request("POST", "/api/v1/namespaces/default/pods?dryRun=All", Some(&pod)).await?;
        Ok(containers(&response.json()?) == expected)
    })
    .await
}

async fn ensure_ready_with(site: Site<'_>, namespace: &str, count: usize, expected: &[&str]) -> Result<()> {
    let pods = pods(site, namespace).await?;
    let is_right = |pod: &Value| containers(pod) == expected && pod["status"]["phase"] == "Running";
    let found = Vec::from_iter(pods.iter().map(|pod| (containers(pod), &pod["status"]["phase"])));
    ensure!(pods.len() == count && pods.iter().all(is_right), "{namespace} has {found:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_are_admitted_as_on_the_primary_despite_slow_backends_and_a_quota() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run_cold_start(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run_cold_start(fixture: &Fixture) -> Result<()> {
    const ALL: [&str; 4] = ["main", "mesh", "policy", "vault"];
    let sites = Sites { settings: &["--run-namespace=edge"], ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let api = a.plane.api();
    // The two that fail closed refuse each other's pods.
    let [mesh, policy, vault] =
        [Injector::start("mesh", 1).await?, Injector::start("policy", 2).await?, Injector::start("vault", 3).await?];
    for injector in [&mesh, &policy, &vault] {
        injector.installation.create_backend(a).await?;
    }
    let mut settings = config_map("vault", "settings", &[]);
    settings["data"] = json!({"storage": "postgres://database.storage.svc:5432"});
    api.create(&settings).await?;
    for (injector, failure_policy) in [(&mesh, "Fail"), (&policy, "Fail"), (&vault, "Ignore")] {
        api.create(&injector.installation.configuration(failure_policy, "v1")).await?;
    }
    await_admission(a, &ALL).await?;
    api.create_all(&["shop", "edge", "storage"].map(namespace)).await?;
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods", "namespace": "shop"},
        "spec": {"hard": {"pods": "12"}},
    });
    let database = workload("StatefulSet", "storage", "database", 1);
    api.create_all(&[quota, database, service("storage", "database")]).await?;
    api.create_all(&[workload("Deployment", "shop", "web", 10), workload("Deployment", "edge", "ingress", 2)]).await?;
    await_pods(a, "shop", 10).await?;
    let _daemon = sites.sync(a, b).await?;
    await_unready_on_primary(b, 0).await?;
    await_copies(a, b).await?;
    ensure!(containers(&await_pods(b, "edge", 2).await?[0]) == ["main"]);

    cut_power(a)?;
    [&mesh, &policy, &vault].into_iter().for_each(Injector::stop);
    let began = Instant::now();
    let start_backends = async {
        await_pods(b, "policy", 1).await?;
        mesh.serve(b).await?;
        // This backend does not work without the sidecar of the mesh.
        await_true("the policy's pod has a sidecar", WAIT_TIMEOUT, || async {
            Ok(pods(b, "policy").await?.iter().any(|pod| containers(pod).contains(&"mesh")))
        })
        .await?;
        policy.serve(b).await?;
        await_pods(b, "storage", 1).await?;
        tokio::time::sleep(SLOW_START).await;
        ensure!(pods(b, "shop").await?.is_empty(), "the shop has started before the last injector");
        // The endpoint is ready before the API server can reach it, as with a kube-proxy that is late.
        fixture.nodes[1].pause()?;
        set_status(b, "vault", ready()).await?;
        await_pods(b, "shop", 10).await?;
        vault.serve(b).await?;
        fixture.nodes[1].resume()?;
        Ok(Instant::now())
    };
    let args = [&FAILOVER[..], &["--output=json", "--accept=revisions"]].concat();
    let (output, served_at) = tokio::try_join!(sites.command("failover", a, b, &args), start_backends)?;
    let ended_at = Instant::now();
    let report: Value = serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))?;
    for (namespace, count) in [("shop", 10), ("edge", 2), ("storage", 1)] {
        ensure_ready_with(b, namespace, count, &ALL).await.context(report.to_string())?;
    }
    let workloads = &report["start"]["workloads"];
    ensure!(workloads["wanted"] == 6 && workloads["ready"] == 6, "{workloads}");
    // The only urgent task concerns clients with open watches.
    let is_urgent = |task: &&Value| task["urgent"] == true && !task["what"].to_string().contains("that watch");
    ensure!(report["leftToYou"].as_array().into_iter().flatten().find(is_urgent).is_none(), "{report}");
    ensure!(output.code == Some(if report["run"]["accepted"]["staleClients"] == true { 3 } else { 0 }), "{output:?}");
    let recovery = Duration::from_millis(report["recoveryTimeMilliseconds"].as_u64().context("no recovery time")?);
    ensure!(recovery + SLOW_START > served_at - began && recovery < ended_at - began, "{recovery:?}");
    let step = |name: &str| report["run"]["steps"].as_array()?.iter().find(|step| step["step"] == name);
    let dns_ms = step("dns-verify").and_then(|step| step["endedMs"].as_u64()).context("no DNS step")?;
    let dns = Duration::from_millis(dns_ms - report["run"]["attempts"][0]["atMs"].as_u64().context("no attempt")?);
    ensure!(dns < served_at - began, "DNS has waited for the backends");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn only_the_pod_that_crashes_without_its_sidecar_is_restarted() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run_with_late_route(&fixture).await;
    fixture.pair.explain(None, outcome)
}

/// A mutation that is not idempotent.
fn prefix_image(name: &str, pod: &Value) -> Option<Value> {
    let image = format!("{name}.test/{}", pod["spec"]["containers"][0]["image"].as_str()?);
    Some(json!({"op": "replace", "path": "/spec/containers/0/image", "value": image}))
}

async fn run_with_late_route(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let api = a.plane.api();
    let [mirror, vault] = [Injector::start_with("mirror", 1, prefix_image).await?, Injector::start("vault", 2).await?];
    for injector in [&mirror, &vault] {
        injector.installation.create_backend(a).await?;
    }
    for injector in [&mirror, &vault] {
        api.create(&injector.installation.configuration("Ignore", "v1")).await?;
    }
    await_admission(a, &["main", "vault"]).await?;
    api.create_all(&["shop", "full"].map(namespace)).await?;
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "pods", "namespace": "full"},
        "spec": {"hard": {"pods": "1"}},
    });
    api.create_all(&[quota, workload("StatefulSet", "full", "database", 1), manual_deployment("shop", "web")]).await?;
    set_status(a, "shop", ready()).await?;
    let _daemon = sites.sync(a, b).await?;
    await_pods(a, "full", 1).await?;
    await_unready_on_primary(b, 0).await?;
    await_copies(a, b).await?;

    cut_power(a)?;
    vault.stop();
    let run_pods = async {
        mirror.serve(b).await?;
        set_status(b, "vault", ready()).await?;
        let crashing = await_pods(b, "shop", 1).await?.remove(0);
        ensure!(containers(&crashing) == ["main"]);
        set_status(b, "shop", waiting("CrashLoopBackOff", "example.test/web")).await?;
        await_pods(b, "full", 1).await?;
        vault.serve(b).await?;
        await_true("the pod is replaced", WAIT_TIMEOUT, || async {
            Ok(pods(b, "shop").await?.iter().any(|pod| containers(pod).contains(&"vault")))
        })
        .await?;
        set_status(b, "shop", ready()).await?;
        Ok(format!("shop/{}", crashing["metadata"]["name"].as_str().context("no name")?))
    };
    let args = [&FAILOVER[..], &["--output=json"]].concat();
    let (output, crashed) = tokio::try_join!(sites.command("failover", a, b, &args), run_pods)?;
    let report: Value = serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))?;
    let restarts = &report["start"]["restarts"];
    ensure!(restarts["restarted"] == json!([crashed]) && restarts["uncheckedBecause"].is_null(), "{restarts}");
    let left = Vec::from_iter(restarts["left"].as_array().into_iter().flatten().filter_map(Value::as_str));
    ensure!(left.contains(&"full/database-0") && !left.iter().any(|pod| pod.starts_with("shop/")), "{restarts}");
    ensure_ready_with(b, "shop", 1, &["main", "vault"]).await?;
    ensure!(b.etcd.get("/etcd-sync/default/staged-start").await?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn failover_names_what_does_not_start_and_its_advice_works() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run_with_faults(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run_with_faults(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let api = a.plane.api();
    let mesh = Injector::start("mesh", 1).await?;
    mesh.installation.create_backend(a).await?;
    api.create(&mesh.installation.configuration("Fail", "v1")).await?;
    await_admission(a, &["main", "mesh"]).await?;
    api.create_all(&["shop", "broken", "limited"].map(namespace)).await?;
    let limited = workload("Deployment", "limited", "web", 1);
    api.create_all(&[workload("Deployment", "shop", "web", 2), manual_deployment("broken", "old"), limited]).await?;
    await_pods(a, "limited", 1).await?;
    // The primary keeps the pod that is older than this quota.
    let quota = json!({
        "apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "none", "namespace": "limited"},
        "spec": {"hard": {"pods": "0"}},
    });
    api.create(&quota).await?;
    let _daemon = sites.sync(a, b).await?;
    await_unready_on_primary(b, 1).await?;
    await_copies(a, b).await?;
    cut_power(a)?;
    mesh.stop();

    let args = [&FAILOVER[..], &["--start-timeout=5s"]].concat();
    let fail_to_pull = set_status(b, "mesh", waiting("ImagePullBackOff", "example.test/mesh"));
    tokio::try_join!(sites.command("failover", a, b, &args), fail_to_pull)?;
    let output = sites.command("failover", a, b, &args).await?;
    let cause =
        "the webhook mesh, whose Service mesh/mesh has no ready endpoint; image: Deployment mesh/mesh (cannot pull";
    ensure!(output.code == Some(3) && output.contains_text(cause), "{output:?}");
    ensure!(output.contains_text("NO APPLICATION RUNS YET") && output.contains_text("add --start-without-webhooks"));
    ensure!(pods(b, "shop").await?.is_empty());

    // All causes are lasting, so the wait ends by itself.
    let args = [&FAILOVER[..], &["--start-without-webhooks"]].concat();
    let output = sites.command("failover", a, b, &args).await?;
    ensure_ready_with(b, "shop", 2, &["main"]).await.with_context(|| format!("{output:?}"))?;
    ensure!(output.code == Some(3) && !output.contains_text("Recovery time"), "{output:?}");
    ensure!(output.contains_text("ONLY 1 OF 3 WORKLOADS ARE READY"), "{output:?}");
    for output in [output, sites.command("status", a, b, &[]).await?] {
        for expected in [
            "image: Deployment mesh/mesh",
            "refused: Deployment limited/web (exceeded quota: none",
            "Not ready on the old primary either starting: Deployment broken/old",
        ] {
            ensure!(output.contains_text(expected), "{expected}: {output:?}");
        }
    }

    mesh.serve(b).await?;
    b.plane.api().delete("/api/v1/namespaces/limited/resourcequotas/none").await?;
    let output = sites.command("activate", a, b, &[]).await?;
    ensure!(output.code == Some(0) && output.contains_text("3 of 3 workloads ready"), "{output:?}");
    ensure_ready_with(b, "shop", 2, &["main", "mesh"]).await?;
    ensure!(!sites.command("status", a, b, &[]).await?.contains_text("WORKLOADS"));
    Ok(())
}
