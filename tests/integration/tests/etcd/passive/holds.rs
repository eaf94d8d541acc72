//! The synchronizer sets, renews, restores and ends the holds.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcd_sync_core::etcd::kv::{KeyRange, Revision};
use etcd_sync_core::link::holds::is_hold;
use etcd_sync_core::object::encryption::{EncryptionConfig, Keyring};
use etcd_sync_core::object::lease::Lease;
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::await_ready;
use serde_json::{Value, json};

use super::{
    API_SERVER, LEASE, MACHINE, NAMESPACE, POD, await_hold, is_blocked, is_held, is_passive, leader, object, pod,
    start_pair, status, stream,
};
use crate::rotated_key::{encrypt, secret};

async fn last_write(cluster: &Cluster, key: &str) -> Result<Revision> {
    Ok(cluster.get(key).await?.with_context(|| format!("{key} is absent"))?.mod_revision)
}

/// Waits for the next renewal of the operator's hold, and so for a whole pass over all holds.
async fn await_renewal(cluster: &Cluster) -> Result<()> {
    cluster.put_leased(API_SERVER, "").await?;
    cluster.put(POD, pod("DaemonSet")).await?;
    await_renewals(cluster, LEASE, 1).await
}

/// Each renewal must come before a controller with the usual Lease duration would take the hold.
async fn await_renewals(cluster: &Cluster, key: &str, count: usize) -> Result<()> {
    for _ in 0..count {
        let before = last_write(cluster, key).await?;
        let is_renewed = || async { Ok(last_write(cluster, key).await? > before) };
        await_true(&format!("{key} is renewed"), Duration::from_secs(15), is_renewed).await?;
    }
    Ok(())
}

#[tokio::test]
async fn hold_is_renewed_often_only_if_a_controller_may_read_it() -> Result<()> {
    const RUNNING: &str = "/registry/leases/monitoring/operator";
    const TAKEN: &str = "/registry/leases/shop-locks/operator";
    let link = start_pair().await?;
    let standby = &link.standby;
    link.primary.put(RUNNING, leader(1)).await?;
    link.primary.put(TAKEN, leader(1)).await?;
    standby.put_leased(API_SERVER, "").await?;
    let daemon = stream(&link, &["--run-namespace=monitoring"]).await?;
    let ensure_at_rest = async |key| {
        await_renewals(standby, RUNNING, 2).await?;
        let before = last_write(standby, key).await?;
        await_renewals(standby, RUNNING, 2).await?;
        ensure!(last_write(standby, key).await? == before, "{key} is renewed although its namespace has no pod");
        Ok(())
    };
    ensure_at_rest(LEASE).await?;
    ensure!(status(&link).await?["holds"] == 3);
    // Some clients compare the renewal time with their clock when they first read a Lease.
    let hold = standby.get(LEASE).await?.and_then(|stored| Lease::decode(&stored.value)).context("no hold")?;
    ensure!(hold.renewed > Some(UNIX_EPOCH.elapsed()?.as_secs() + 600), "{hold:?}");

    // The block allows the pods of DaemonSets.
    standby.put(POD, pod("DaemonSet")).await?;
    await_renewals(standby, LEASE, 2).await?;
    standby.delete(POD).await?;

    // A controller in another namespace takes its hold. The next leader must remember that.
    standby.put(TAKEN, leader(1)).await?;
    await_hold(standby, TAKEN, true).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    let daemon = stream(&link, &[]).await?;
    ensure_at_rest(LEASE).await?;
    await_renewals(standby, TAKEN, 2).await?;

    daemon.terminate(WAIT_TIMEOUT).await?;
    let _daemon = link.daemon(&["--run-namespace=monitoring,shop"])?;
    await_true("the namespace runs", WAIT_TIMEOUT, || async { Ok(!is_blocked(standby, "shop").await?) }).await?;
    await_renewals(standby, LEASE, 3).await
}

#[tokio::test]
async fn first_sync_writes_no_object_until_the_leader_has_stepped_down_even_after_a_kill() -> Result<()> {
    const SECONDS: u64 = 4;
    let link = start_pair().await?;
    link.standby.put_leased(API_SERVER, "").await?;
    link.standby.put(LEASE, leader(SECONDS)).await?;
    let began = Instant::now();
    let killed = link.daemon(&["--leader-ttl=5s"])?;
    await_hold(&link.standby, LEASE, true).await?;
    killed.kill()?;

    let daemon = link.daemon(&[])?;
    await_true("the copy begins", WAIT_TIMEOUT, || async { Ok(link.standby.get(NAMESPACE).await?.is_some()) }).await?;
    ensure!(began.elapsed() >= Duration::from_secs(SECONDS), "the copy began after {:?}", began.elapsed());
    ensure!(daemon.lines().iter().any(|line| line.contains("to step down")), "{}", daemon.tail());
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(is_passive(&link, &link.standby).await?);
    Ok(())
}

#[tokio::test]
async fn holds_are_restored_and_renewed_while_the_primary_is_down() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(status(&link).await?["holds"] == 1);
    link.primary.kill_all()?;
    link.standby.delete(LEASE).await?;
    ensure!(status(&link).await?["holds"] == 0);

    let daemon = link.daemon(&[])?;
    await_hold(&link.standby, LEASE, true).await?;
    link.standby.put(LEASE, leader(1)).await?;
    await_hold(&link.standby, LEASE, true).await?;
    await_renewal(&link.standby).await?;
    ensure!(daemon.metric("etcd_sync_holds").await == Some(1.0));
    Ok(())
}

#[tokio::test]
async fn holds_are_renewed_while_the_checkpoint_is_unreadable() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    link.standby.put(&link.keys.checkpoint, r#"{"format": 99}"#).await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, "format 99", WAIT_TIMEOUT).await?;
    await_renewal(&link.standby).await.with_context(|| daemon.tail())
}

#[tokio::test]
async fn new_lease_is_held_and_its_hold_ends_only_with_its_namespace() -> Result<()> {
    const LATER: &str = "/registry/leases/later/operator";
    const ITS_NAMESPACE: &str = "/registry/namespaces/later";
    let link = start_pair().await?;
    let _daemon = stream(&link, &[]).await?;
    link.primary.put(ITS_NAMESPACE, object("v1", "Namespace", "later").to_string()).await?;
    link.primary.put(LATER, leader(1)).await?;
    await_hold(&link.standby, LATER, true).await?;

    link.primary.delete(LATER).await?;
    await_renewal(&link.standby).await?;
    await_renewal(&link.standby).await?;
    ensure!(is_held(&link.standby, LATER).await?);
    link.primary.delete(ITS_NAMESPACE).await?;
    await_hold(&link.standby, LATER, false).await?;
    ensure!(link.standby.get(link.keys.hold_entry(LATER.as_bytes())).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn renewals_are_no_differences_changes_or_losses_and_share_transactions() -> Result<()> {
    let link = start_pair().await?;
    // These Leases have no namespace, so any other key of theirs would be an orphan.
    let leases: Vec<String> = (0..50).map(|number| format!("/registry/leases/absent/{number}")).collect();
    for lease in &leases {
        link.primary.put(lease, leader(1)).await?;
    }
    let _daemon = stream(&link, &["--brake-keys=1", "--brake-percent=0", "--run-namespace=absent"]).await?;
    for lease in &leases {
        link.primary.put(lease, leader(2)).await?;
    }
    await_renewal(&link.standby).await?;
    let holds = dump(&link.standby.client(), &KeyRange::prefix(b"/registry/leases/"), 0).await?;
    let revisions: BTreeSet<Revision> = holds.values().map(|hold| hold.mod_revision).collect();
    ensure!(holds.len() == 51 && revisions.len() == 1, "{} holds were renewed at {revisions:?}", holds.len());

    link.await_caught_up(WAIT_TIMEOUT).await?;
    let check = link.run("check", &["--deep"]).await?;
    ensure!(check.code == Some(0) && !check.contains_text("leases"), "{check:?}");
    let changes = link.run("rewind", &["list"]).await?;
    ensure!(changes.code == Some(0) && !changes.contains_text("leases"), "{changes:?}");
    link.record_check_result(&[]).await?;
    let flags = ["--dry-run", "--despite-live-primary=lose its writes", "-o=json"];
    let failover = link.run("failover", &flags).await?;
    ensure!(failover.code == Some(0) && !failover.stdout.contains("leases"), "{failover:?}");
    Ok(())
}

#[tokio::test]
async fn settings_and_profiles_select_the_holds_and_the_reports_name_the_rest() -> Result<()> {
    let link = start_pair().await?;
    let lease = |name: &str| format!("/registry/leases/{name}");
    let expected = [
        ("flux-system/kustomize", false),
        ("kube-system/cert-manager-controller", true),
        ("kube-system/kube-scheduler", false),
        ("cpaas-system/platform", false),
        ("tigera-operator/operator-lock", false),
        ("kube-node-lease/node", false),
    ];
    for (name, _) in expected {
        link.primary.put(lease(name), leader(1)).await?;
    }
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let flags = ["--run-controller=flux-system/*", "--hold-controller=kube-system/*"];
    let unheld = link.run("preflight", &flags).await?;
    ensure!(unheld.contains_text("have no hold, so they can act: kube-system/cert-manager-controller"), "{unheld:?}");

    let _daemon = stream(&link, &flags).await?;
    await_hold(&link.standby, &lease(expected[1].0), true).await?;
    for (name, is_expected) in expected {
        ensure!(is_held(&link.standby, &lease(name)).await? == is_expected, "{name}");
    }
    let plan: Value = serde_json::from_str(&link.run("plan", &[flags[0], flags[1], "-o=json"]).await?.stdout)?;
    let controllers = json!({
        "with_hold": ["kube-system/cert-manager-controller", "shop/operator"],
        "without_hold": [],
        "run_by_setting": ["flux-system/kustomize"],
        "run_by_profile": ["tigera-operator/operator-lock"],
        "in_excluded_namespaces": ["cpaas-system/platform"],
        "pods": {"run": "only", "namespaces": []},
    });
    ensure!(plan["controllers"] == controllers, "{}", plan["controllers"]);
    let plan = link.run("plan", &[flags[0], flags[1]]).await?;
    ensure!(plan.contains_text("the standby will hold 2 controllers"), "{plan:?}");
    let preflight = link.run("preflight", &[&flags[..], &["--verbose"]].concat()).await?;
    for text in
        ["holds 2 controllers", "start at the promotion", "--hold-controller holds them): cpaas-system/platform"]
    {
        ensure!(preflight.contains_text(text), "{text}: {preflight:?}");
    }
    Ok(())
}

#[tokio::test]
async fn no_hold_is_written_that_the_api_server_could_not_decrypt() -> Result<()> {
    const SCHEDULER: &str = "/registry/leases/kube-system/kube-scheduler";
    let config = format!(
        "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\nresources:\n\
         - resources: [leases.coordination.k8s.io]\n  providers: [{{aescbc: {{keys: [{{name: key-1, secret: {}}}]}}}}]\n",
        STANDARD.encode(secret(1))
    );
    let link = start_pair().await?;
    link.standby.put(SCHEDULER, encrypt(1, leader(15))?).await?;
    let paused = link.daemon(&["--allow-unproved-encryption"])?;
    await_ready(&paused, 503, "its Leases are encrypted", WAIT_TIMEOUT).await?;
    paused.terminate(WAIT_TIMEOUT).await?;
    let waiting = link.keys.waiting_entry(MACHINE.as_bytes());
    ensure!(link.standby.get(LEASE).await?.is_none() && link.standby.get(waiting).await?.is_none());

    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, &config)?;
    let _daemon = stream(&link, &[&format!("--encryption-config={}", file.path().display())]).await?;
    let hold = link.standby.get(LEASE).await?.context("there is no hold")?;
    let keyring = Keyring::new(&EncryptionConfig::parse(&config)?)?;
    ensure!(hold.value.starts_with(b"k8s:enc:aescbc:v1:key-1:") && is_hold(&keyring, &hold));

    // A promotion without the keys must release the hold too.
    let flags = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes", "--accept=encryption"];
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let failover = link.run("failover", &[&flags[..], &[&journal]].concat()).await?;
    ensure!(failover.is_complete() && link.standby.get(LEASE).await?.is_none(), "{failover:?}");
    Ok(())
}
