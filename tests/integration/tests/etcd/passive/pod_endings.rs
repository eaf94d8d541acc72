//! Every path that makes a standby ends the copied pods before their objects are hidden.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_core::object::header;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, history};
use serde_json::json;

use super::switches::{FORCED, run};
use super::{
    API_SERVER, LEASE, MACHINE, POD, await_settled, begin_without_pod_block, create_namespace, deploy,
    exempt_namespaces, first_change, is_acting, is_blocked, is_held, is_passive, object, pod, start_pair, stream,
};

const GATE: &str = "/registry/configmaps/kube-public/etcd-sync";
const AGENT: &str = "/registry/pods/shop/agent";
/// Pods that no path ends, with the kinds of their owners.
const EXEMPT: [(&str, &str); 3] = [
    ("/registry/pods/shop/static", "Node"),
    ("/registry/pods/kube-system/dns", "ReplicaSet"),
    ("/registry/pods/calico-system/typha", "ReplicaSet"),
];
const SWITCHOVER: [&str; 3] = ["--yes", "--stop-writers-command=true", "--accept=revisions"];

async fn start_pods(cluster: &Cluster) -> Result<()> {
    for (key, owner) in EXEMPT.into_iter().chain([(POD, "ReplicaSet")]) {
        cluster.put(key, pod(owner)).await?;
    }
    Ok(())
}

/// Checks that only the operator's Pod was deleted after a revision, and before its machine was hidden.
async fn ensure_ended_first(cluster: &Cluster, before: i64) -> Result<()> {
    let events = history(&cluster.client(), before + 1).await?;
    ensure!(first_change(&events, POD, false)? < first_change(&events, MACHINE, false)?);
    for (key, _) in EXEMPT {
        ensure!(events.iter().all(|event| event.key() != key), "{key} was changed");
    }
    Ok(())
}

#[tokio::test]
async fn discard_and_rejoin_end_pods_also_in_namespaces_that_run_and_on_links_of_0_6_0() -> Result<()> {
    for setting in ["--run-namespace=shop", "none"] {
        let link = start_pair().await?;
        match setting {
            "none" => begin_without_pod_block(&link).await?,
            _ => drop(stream(&link, &[setting]).await?.terminate(WAIT_TIMEOUT).await?),
        }
        ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
        start_pods(&link.standby).await?;
        let before = link.standby.revision().await?;
        let cluster = format!("--cluster={}", link.standby.endpoint(0));
        let flags = ["--yes", "--stop-discarded-command=true", &cluster];
        let discard = run(&link, "discard", Some("--save-to"), &flags).await?;
        ensure!(discard.code == Some(0) && discard.contains_text("This ends 1 pod (shop/operator)"), "{discard:?}");
        ensure_ended_first(&link.standby, before).await.context(setting)?;
        ensure!(is_blocked(&link.standby, "shop").await? == (setting == "none"), "{setting}");

        ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
        start_pods(&link.primary).await?;
        let before = link.primary.revision().await?;
        let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
        ensure!(rejoin.code == Some(0) && rejoin.contains_text("This ends 1 pod (shop/operator)"), "{rejoin:?}");
        ensure_ended_first(&link.primary, before).await.context(setting)?;
        ensure!(is_blocked(&link.primary, "shop").await? == (setting == "none"), "{setting}");
    }
    Ok(())
}

#[tokio::test]
async fn nothing_is_hidden_while_a_node_does_not_end_its_pod() -> Result<()> {
    let link = start_pair().await?;
    let daemon = stream(&link, &[]).await?;
    ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
    start_pods(&link.standby).await?;
    link.standby.put(AGENT, pod("DaemonSet")).await?;
    link.standby.put_leased(API_SERVER, "").await?;
    let before = link.standby.revision().await?;

    let undo = link.run("undo", &["--yes"]).await?;
    ensure!(undo.code == Some(3) && undo.contains_text("end 2 pods (shop/agent, shop/operator)"), "{undo:?}");
    ensure!(undo.contains_text("these nodes have not ended their pods: node-1"), "{undo:?}");
    await_ready(&daemon, 503, "node-1", WAIT_TIMEOUT).await?;
    let marked = link.standby.get(POD).await?.context("the Pod was not left to its kubelet")?;
    ensure!(header(&marked.value)?.deleting && link.standby.get(MACHINE).await?.is_some());

    // The advice is to delete the Pod by force.
    let is_ending = async || Ok(header(&link.standby.get(AGENT).await?.context("the agent is gone")?.value)?.deleting);
    ensure!(!is_ending().await?, "a kubelet may need the agent to end other pods");
    link.standby.delete(POD).await?;
    await_true("the agent ends", WAIT_TIMEOUT, is_ending).await?;
    link.standby.delete(AGENT).await?;
    await_settled(&link).await.with_context(|| daemon.tail())?;
    ensure!(is_passive(&link, &link.standby).await?);
    ensure_ended_first(&link.standby, before).await
}

/// Switches over, and checks the guards of the demoted cluster.
async fn switch_over() -> Result<Link> {
    let link = start_pair().await?;
    link.primary.put("/registry/namespaces/kube-public", object("v1", "Namespace", "kube-public").to_string()).await?;
    start_pods(&link.primary).await?;
    let mut claim = object("v1", "PersistentVolumeClaim", "scratch");
    claim["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "v1", "kind": "Pod", "name": "operator", "uid": "Pod-pod"}]);
    link.primary.put("/registry/persistentvolumeclaims/shop/scratch", claim.to_string()).await?;
    let _daemon = stream(&link, &["--run-namespace=shop"]).await?;
    let output = run(&link, "switchover", None, &SWITCHOVER).await?;
    ensure!(output.is_complete() && output.contains_text("This ends 1 pod (shop/operator)"), "{output:?}");
    ensure!(!output.contains_text("after the comparison"), "{output:?}");
    let old = &link.primary;
    let saved = history(&old.client(), 1).await?;
    let is_saved = |event: &&Event| event.key().starts_with(&link.keys.saved_runs_prefix());
    let saved_at = saved.iter().find(is_saved).context("the Pod's claim is not saved")?.revision();
    ensure!(saved_at < first_change(&saved, POD, false)?);
    ensure!(is_blocked(old, "shop").await? && is_held(old, LEASE).await? && old.get(GATE).await?.is_some());
    ensure!(old.get(POD).await?.is_none() && old.get(EXEMPT[0].0).await?.is_some());
    ensure!(is_acting(&link.standby).await? && exempt_namespaces(&link.standby).await?.is_none());
    Ok(link)
}

async fn ensure_unguarded(cluster: &Cluster) -> Result<()> {
    ensure!(is_acting(cluster).await? && cluster.get(GATE).await?.is_none());
    ensure!(exempt_namespaces(cluster).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn guards_of_a_demoted_primary_are_no_lost_writes() -> Result<()> {
    let link = switch_over().await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes", "-o=json"]).await?;
    let report: serde_json::Value = serde_json::from_str(&rejoin.stdout)?;
    ensure!(rejoin.code == Some(0) && report["plan"]["toSave"] == 0, "{rejoin:?}");
    ensure!(is_passive(&link, &link.primary).await? && !is_blocked(&link.primary, "shop").await?);
    Ok(())
}

#[tokio::test]
async fn undo_lifts_the_guards_of_the_demoted_primary() -> Result<()> {
    let link = switch_over().await?;
    let undo = link.run("undo", &["--yes"]).await?;
    ensure!(undo.code == Some(3), "{undo:?}");
    ensure_unguarded(&link.primary).await
}

#[tokio::test]
async fn reclaim_lifts_the_guards_of_the_demoted_primary() -> Result<()> {
    let link = switch_over().await?;
    link.standby.kill_all()?;
    // A setting that an upgrade has removed must not stop a recovery.
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "state-format: 6\n")?;
    let config = format!("--config={}", file.path().display());
    let reclaim = link.run("undo", &["--reclaim", "--yes", "--silent-for=1s", &config]).await?;
    ensure!(reclaim.code == Some(3) && reclaim.contains_text("unknown key 'state-format'"), "{reclaim:?}");
    ensure_unguarded(&link.primary).await
}

#[tokio::test]
async fn key_of_an_api_server_without_a_lease_delays_nothing() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
    start_pods(&link.primary).await?;
    link.primary.put(API_SERVER, "").await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.code == Some(0) && link.primary.get(POD).await?.is_none(), "{rejoin:?}");
    Ok(())
}

#[tokio::test]
async fn key_of_an_api_server_without_a_lease_does_not_lengthen_the_write_pause() -> Result<()> {
    let link = start_pair().await?;
    link.primary.put(API_SERVER, "").await?;
    let _daemon = stream(&link, &[]).await?;
    let output = run(&link, "switchover", None, &[&SWITCHOVER[..], &["--writers-timeout=14s"]].concat()).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn commands_of_another_pair_set_and_lift_the_guards_too() -> Result<()> {
    const REPLICA_SET: &str = "/registry/replicasets/shop/web";
    const EXCLUDED_POD: &str = "/registry/pods/dns/a";
    const OWN: [&str; 1] = ["--exclude-namespace=dns"];
    const OTHER: [&str; 3] = ["--link=other", "--prefix=none", "--plain-prefix=/app/"];
    for switching in [&OWN[..], &OTHER] {
        let link = start_pair().await?;
        link.primary.put("/app/key", "value").await?;
        let mut workload = object("apps/v1", "ReplicaSet", "web");
        workload["spec"] = json!({"replicas": 1});
        link.primary.put(REPLICA_SET, workload.to_string()).await?;
        start_pods(&link.primary).await?;
        create_namespace(&link.primary, "dns", "primarys").await?;
        create_namespace(&link.standby, "dns", "standbys").await?;
        deploy(&link.primary, "dns", "primarys", true).await?;
        let _daemon = stream(&link, &OWN).await?;
        let other = link.daemon(&OTHER)?;
        other.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        let output = run(&link, "switchover", None, &[&SWITCHOVER, switching].concat()).await?;
        ensure!(output.is_complete(), "{output:?}");
        ensure_unguarded(&link.standby).await?;
        let old = &link.primary;
        ensure!(is_blocked(old, "shop").await? && is_held(old, LEASE).await? && old.get(POD).await?.is_none());
        ensure!(output.contains_text("This ends 1 pod (shop/operator)"), "{output:?}");
        ensure!(!is_blocked(old, "dns").await? && old.get(EXCLUDED_POD).await?.is_some());
        ensure!(old.client().count(&KeyRange::prefix(b"/app/")).await? == 1, "plain keys have got guards");

        link.standby.kill_all()?;
        old.put_leased(API_SERVER, "").await?;
        let before = old.revision().await?;
        let flags = [&["--reclaim", "--yes", "--silent-for=1s"][..], &OTHER].concat();
        // The command would wait for the workload's pod.
        let delete_when_woken = async {
            let is_woken = || async { Ok(old.get(REPLICA_SET).await?.is_some_and(|kv| kv.mod_revision > before)) };
            await_true("the workload is woken", WAIT_TIMEOUT, is_woken).await?;
            old.delete(REPLICA_SET).await
        };
        let (reclaim, _) = tokio::try_join!(link.run("undo", &flags), delete_when_woken)?;
        ensure!(reclaim.code == Some(3), "{reclaim:?}");
        ensure_unguarded(&link.primary).await?;
    }
    Ok(())
}
