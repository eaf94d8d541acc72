//! The platform's own procedure with its provider on both clusters: install, uninstall, and install in reverse.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::kube::platform::{GATES, Provider, await_gates, install, verify_own_global};
use etcd_sync_harness::sites::{ETCD_PORT, Sites};
use serde_json::{Value, json};

use crate::by_hand::run_named_rejoin;
use crate::helm::{Helm, succeeded, validation_flags};
use crate::live::LiveCluster;
use crate::{CHART, NAMESPACE, file};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn provider_acts_only_from_the_primary_through_the_platforms_procedure() -> Result<()> {
    let mut sites = Sites::start().await?;
    let outcome = fail_over_by_uninstalling(&mut sites).await;
    sites.pair.explain(None, outcome)
}

async fn fail_over_by_uninstalling(sites: &mut Sites) -> Result<()> {
    let helm = Helm::new()?;
    let a = LiveCluster::start_without_workloads(&sites.pair.primary, &sites.primary).await?;
    let b = LiveCluster::start_without_workloads(&sites.pair.standby, &sites.standby).await?;
    let mut provider = Provider::default();
    for (name, cluster) in [("a", &a), ("b", &b)] {
        add_platform(cluster).await?;
        install(cluster.plane.api(), name).await?;
    }
    provider.start_controller("a", &a.plane);
    provider.create_cluster(a.plane.api(), "early").await?;
    provider.configure_platform(a.plane.api()).await?;
    b.install(&helm, &form(sites)?, &[]).await?;
    await_gates(b.plane.api(), true).await?;
    provider.start_controller("b", &b.plane);
    b.await_consistent().await?;
    provider.verify("a", &["early-1"]).await.context("the installation")?;

    provider.create_cluster(a.plane.api(), "late").await?;
    sites.pair.caught_up().await?;
    b.await_consistent().await?;
    provider.verify("a", &["late-1"]).await.context("a cluster that is created later")?;

    a.plane.kill_controllers()?;
    a.plane.kill_apiserver()?;
    sites.pair.link.primary.kill_all()?;
    b.uninstall(&helm).await?;
    sites.primary.vip.close(ETCD_PORT).await;
    sites.standby.vip.close(ETCD_PORT).await;
    await_gates(b.plane.api(), false).await?;
    provider.verify("b", &[]).await.context("the uninstallation")?;
    provider.verify_intact(b.plane.api()).await?;

    sites.pair.link.primary.restart_all().await?;
    a.plane.start_apiserver().await?;
    a.plane.start_controllers()?;
    sites.swap_roles();
    sites.primary.open_etcd(&sites.pair.link.primary).await?;
    sites.standby.open_etcd(&sites.pair.link.standby).await?;
    sites.prepare().await?;
    a.install(&helm, &form(sites)?, &[]).await?;
    await_gates(a.plane.api(), true).await.context("the installation guards the old primary")?;
    run_named_rejoin(&a).await?;
    for gate in GATES {
        a.plane.api().need(gate).await?;
    }
    provider.create_cluster(b.plane.api(), "last").await?;
    sites.pair.caught_up().await?;
    a.await_consistent().await?;
    provider.verify("b", &["last-1"]).await.context("the installation in reverse")?;
    await_gates(b.plane.api(), false).await?;
    verify_own_global(a.plane.api(), "a").await?;
    verify_own_global(b.plane.api(), "b").await
}

/// The charts before 0.6.0 have their configuration under the name of the second gate.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn upgrade_replaces_an_earlier_charts_configuration_with_the_gate() -> Result<()> {
    let sites = Sites::start().await?;
    let outcome = upgrade_earlier_chart(&sites).await;
    sites.pair.explain(None, outcome)
}

async fn upgrade_earlier_chart(sites: &Sites) -> Result<()> {
    let helm = Helm::new()?;
    let standby = LiveCluster::start_without_workloads(&sites.pair.standby, &sites.standby).await?;
    let api = standby.plane.api();
    add_platform(&standby).await?;
    let earlier = helm.home().join("earlier");
    let copy = r#"cp -RL "$0" "$1" && sed -i 's/etcd-sync-config/etcd-sync/' "$1"/templates/*"#;
    succeeded(Command::new("sh").args(["-c", copy]).arg(file(CHART)).arg(&earlier).output()?)?;
    let values = helm.write_values_file("form.json", &form(sites)?.to_string())?;
    let install = ["install", "etcd-sync", &earlier.to_string_lossy(), "--values", &values.to_string_lossy()];
    let args = [&install[..], validation_flags(), &["--timeout=4m"]].concat();
    let command = helm.command_for_cluster(&standby.plane, &args)?;
    succeeded(tokio::process::Command::from(command).kill_on_drop(true).output().await?)?;
    standby.await_consistent().await?;
    let config = api.need(GATES[1]).await?["data"]["config.yaml"].take();
    ensure!(config.is_string(), "the synchronizer has replaced its own configuration");

    standby.upgrade(&helm, &form(sites)?).await?;
    let is_gate = || async { Ok(api.get(GATES[1]).await?.is_some_and(|found| found["data"].is_null())) };
    await_true("a gate replaces the configuration", WAIT_TIMEOUT, is_gate).await?;
    let renamed = api.need(&format!("{}-config", GATES[1])).await?;
    ensure!(renamed["data"]["config.yaml"] == config, "{renamed}");

    // The gates do not belong to the release, and stay beside a serving primary.
    standby.uninstall(&helm).await?;
    await_gates(api, true).await
}

/// The values of the platform's form, and a short wait for a primary that is down.
fn form(sites: &Sites) -> Result<Value> {
    let mut values: Value = serde_saphyr::from_str(&sites.minimal_values())?;
    values["workload_clusters"] = json!(true);
    values["console"]["flags"]["silent-for"] = json!("2s");
    Ok(values)
}

/// Creates a workload by which etcd-sync recognizes the platform.
async fn add_platform(cluster: &LiveCluster) -> Result<()> {
    let api = cluster.plane.api();
    if api.get(&format!("/api/v1/namespaces/{NAMESPACE}")).await?.is_none() {
        api.create(&namespace(NAMESPACE)).await?;
    }
    let labels = json!({"service_name": "sentry"});
    let pod = json!({"metadata": {"labels": labels}, "spec": {"containers": [{"name": "main", "image": "example.test/sentry"}]}});
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"namespace": NAMESPACE, "name": "sentry"},
        "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": pod},
    });
    api.create(&deployment).await.map(drop)
}
