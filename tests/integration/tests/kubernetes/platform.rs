//! The platform's provider acts only from the primary, and workload clusters survive our own switches.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::gate::REMOVE_COMMAND;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::owned_by;
use etcd_sync_harness::kube::path;
use etcd_sync_harness::kube::platform::{GATES, Provider, await_gates, install, verify_own_global};
use etcd_sync_pair::Side;
use serde_json::json;

use crate::fixture::{Fixture, Site, Sites};

const SETTING: &str = "--workload-clusters";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn workload_clusters_survive_a_switchover_a_rejoin_and_a_failover() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = switch_and_fail_back(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn switch_and_fail_back(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let mut provider = Provider::default();
    for site in [a, b] {
        install(site.plane.api(), site.name).await?;
    }
    provider.start_controller(a.name, &fixture.pair.primary);
    provider.create_cluster(a.plane.api(), "early").await?;
    provider.configure_platform(a.plane.api()).await?;
    stream(a, b).await?.terminate(WAIT_TIMEOUT).await?;
    remove_gates_by_hand(b)?;
    await_gates(b.plane.api(), false).await?;
    let daemon = stream(a, b).await?;
    provider.start_controller(b.name, &fixture.pair.standby);
    provider.verify(a.name, &["early-1"]).await.context("the first sync")?;

    provider.create_cluster(a.plane.api(), "late").await?;
    await_credentials(b, "late").await?;
    provider.verify(a.name, &["late-1"]).await.context("a cluster that is created later")?;
    // No setting copies this object, so it is lost when its owner begins to wait.
    let owner = a.plane.api().need("/apis/cluster.x-k8s.io/v1/namespaces/cpaas-system/clusters/early").await?;
    let metadata = json!({"namespace": "cpaas-system", "name": "dependent", "ownerReferences": [owned_by(&owner)]});
    let dependent = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata});
    a.plane.api().create(&dependent).await?;
    let server = format!("--primary-api-server=https://{}", a.plane.address());
    let authority = format!("--primary-api-cacert={}", a.plane.authority_file().display());
    let output = sites.hand_over(a, b, &[SETTING, "--accept=revisions", &server, &authority]).await?;
    ensure!(output.is_complete(), "{output:?}");
    verify_promotion(&provider, b).await.context("the switchover")?;
    drop(daemon);

    let output = sites.command("rejoin", b, a, &[SETTING, "--yes"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let named = "They are saved first: 1 /registry/serviceaccounts/cpaas-system/dependent";
    ensure!(output.contains_text(named), "{output:?}");
    // The old primary starts before any synchronizer, and would destroy this machine.
    provider.create_cluster(b.plane.api(), "last").await?;
    sites.restart_control_plane(a).await?;
    for gate in GATES {
        a.plane.api().need(gate).await?;
    }
    let _daemon = stream(b, a).await?;
    await_credentials(a, "last").await?;
    provider.verify(b.name, &["last-1"]).await.context("the rejoin")?;
    let is_collected = || async { Ok(a.plane.api().get(&path(&dependent)?).await?.is_none()) };
    await_true("the garbage collector does what the plan said", WAIT_TIMEOUT, is_collected).await?;

    b.plane.kill_controllers()?;
    b.plane.kill_apiserver()?;
    b.etcd.kill_all()?;
    let output = sites.command("failover", b, a, &[SETTING, "--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    verify_promotion(&provider, a).await.context("the failover")
}

/// Runs the runbook's command for a gate that a promotion has left.
fn remove_gates_by_hand(site: Site<'_>) -> Result<()> {
    ensure!(include_str!("../../../../docs/runbook.md").contains(REMOVE_COMMAND));
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().env("PATH", site.plane.options().version.directory()?);
    let home = tempfile::tempdir()?;
    shell.env("HOME", home.path()).env("KUBECONFIG", site.plane.kubeconfig_file());
    let output = shell.args(["-c", REMOVE_COMMAND]).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

async fn stream(primary: Site<'_>, standby: Site<'_>) -> Result<Daemon> {
    let flags = [primary.etcd.flags(Side::Primary), standby.etcd.flags(Side::Standby), vec![SETTING.to_owned()]];
    let daemon = Daemon::start(&flags.concat(), &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    await_gates(standby.plane.api(), true).await?;
    await_gates(primary.plane.api(), false).await?;
    Ok(daemon)
}

/// Waits for the Secret that a cluster's template refers to, which is copied together with that template.
async fn await_credentials(standby: Site<'_>, cluster: &str) -> Result<()> {
    let secret = format!("/api/v1/namespaces/cpaas-system/secrets/account-of-{cluster}");
    await_true(&secret, WAIT_TIMEOUT, || async { Ok(standby.plane.api().get(&secret).await?.is_some()) }).await
}

async fn verify_promotion(provider: &Provider, site: Site<'_>) -> Result<()> {
    await_gates(site.plane.api(), false).await?;
    provider.verify(site.name, &[]).await?;
    provider.verify_intact(site.plane.api()).await?;
    verify_own_global(site.plane.api(), site.name).await
}
