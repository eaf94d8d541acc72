//! The preflight names what would go wrong in a later switch: conflicts, and the refusals of a failover.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_model::compare::conflicts::Kind;
use serde_json::{Value, json};

const ZONE: &str = "topology.kubernetes.io/zone";
const CSI_ZONE: &str = "topology.ebs.csi.aws.com/zone";

/// Stores a `v1` object with these further fields. Its UID is its key.
async fn put(cluster: &Cluster, key: &str, kind: &str, mut object: Value) -> Result<()> {
    object["apiVersion"] = json!(object["apiVersion"].as_str().unwrap_or("v1"));
    object["kind"] = json!(kind);
    object["metadata"]["name"] = json!(key.rsplit('/').next());
    object["metadata"]["uid"] = json!(object["metadata"]["uid"].as_str().unwrap_or(key));
    cluster.put(format!("/registry/{key}"), object.to_string()).await.map(drop)
}

fn service(address: &str, node_port: u16) -> Value {
    json!({"spec": {"clusterIP": address, "ports": [{"nodePort": node_port}]}})
}

fn volume(key: &str, zone: &str) -> Value {
    let term = json!({"matchExpressions": [{"key": key, "operator": "In", "values": [zone]}]});
    json!({"spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}})
}

/// A pair without conflicts, after its first sync.
async fn start_streaming_link() -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for (cluster, node, zone) in [(&link.primary, "east-1", "zone-east"), (&link.standby, "west-1", "zone-west")] {
        let labels = json!({"metadata": {"labels": {ZONE: zone, CSI_ZONE: zone}}});
        put(cluster, &format!("minions/{node}"), "Node", labels).await?;
    }
    put(&link.standby, "services/specs/kube-system/ingress", "Service", service("10.0.0.9", 30_080)).await?;
    put(&link.primary, "services/specs/shop/api", "Service", service("10.0.0.1", 30_001)).await?;
    put(&link.primary, "persistentvolumes/reachable", "PersistentVolume", volume(ZONE, "zone-west")).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    Ok((link, daemon))
}

fn document(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))
}

/// The findings of one check, each as `level evidence`.
async fn findings(link: &Link, check: &str, flags: &[&str]) -> Result<Vec<String>> {
    let report = document(&link.run("preflight", &[flags, &["-o=json"]].concat()).await?)?;
    let of_check = report["findings"].as_array().into_iter().flatten().filter(|finding| finding["check"] == check);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Ok(of_check.map(|finding| format!("{} {}", text(&finding["level"]), text(&finding["evidence"]))).collect())
}

fn ensure_port_and_zones(found: &[String]) -> Result<()> {
    for start in [
        "warn node-port (30080): /registry/services/specs/shop/web".to_owned(),
        format!("warn volume-zone (zone-east in {ZONE}): /registry/persistentvolumes/affinity"),
        format!("warn volume-zone (zone-east in {CSI_ZONE}): /registry/persistentvolumes/csi"),
        "warn volume-zone (zone-east in failure-domain.beta.kubernetes.io/zone): /registry/persistentvolumes/label"
            .into(),
    ] {
        ensure!(found.iter().any(|finding| finding.starts_with(&start)), "no {start:?} in {found:#?}");
    }
    ensure!(!found.concat().contains("reachable") && !found.concat().contains("specs/shop/api"), "{found:#?}");
    Ok(())
}

#[tokio::test]
async fn conflicts_after_first_sync_are_reported_whether_primary_is_up_or_down() -> Result<()> {
    let ((link, daemon), folder) = (start_streaming_link().await?, tempfile::tempdir()?);
    let before = findings(&link, "conflicts", &[]).await?;
    ensure!(before.iter().all(|finding| finding.starts_with("pass no conflicts")), "{before:#?}");

    let label = json!({"metadata": {"labels": {"failure-domain.beta.kubernetes.io/zone": "zone-east"}}});
    let claim = json!({"spec": {"claimRef": {"namespace": "shop", "name": "gone", "uid": "gone"}}});
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "gone", "uid": "gone"});
    let webhook = json!({"webhooks": [{"clientConfig": {"service": {"namespace": "kube-system", "name": "hook"}}}]});
    let subject = json!({"kind": "ServiceAccount", "namespace": "shop", "name": "api"});
    for (key, kind, object) in [
        ("services/specs/shop/web", "Service", service("10.0.0.9", 30_080)),
        ("persistentvolumes/affinity", "PersistentVolume", volume(ZONE, "zone-east")),
        ("persistentvolumes/csi", "PersistentVolume", volume(CSI_ZONE, "zone-east")),
        ("persistentvolumes/label", "PersistentVolume", label),
        ("persistentvolumes/unclaimed", "PersistentVolume", claim),
        ("configmaps/shop/orphan", "ConfigMap", json!({"metadata": {"ownerReferences": [owner]}})),
        ("configmaps/shop/pinned", "ConfigMap", json!({"data": {"node": "east-1"}})),
        ("validatingwebhookconfigurations/policy", "ValidatingWebhookConfiguration", webhook),
        ("rolebindings/kube-system/api", "RoleBinding", json!({"subjects": [subject]})),
        ("services/specs/shop/front", "Service", json!({"spec": {"type": "LoadBalancer"}})),
    ] {
        put(&link.primary, key, kind, object).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let found = findings(&link, "conflicts", &[]).await?;
    ensure_port_and_zones(&found)?;
    let plan = document(&link.run("plan", &["-o=json"]).await?)?;
    let groups = plan["conflicts"].as_array().context("the plan lists conflicts")?;
    ensure!(groups.len() >= 8, "{groups:#?}");
    for label in Kind::ALL.map(Kind::id) {
        let in_plan = groups.iter().find(|group| group["kind"] == label).and_then(|group| group["count"].as_u64());
        let in_preflight = found.iter().filter(|finding| finding.split([' ', ':']).nth(1) == Some(label)).count();
        ensure!(in_plan.unwrap_or(0) == in_preflight as u64, "{label}: {groups:#?} {found:#?}");
    }

    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let found = findings(&link, "conflicts", &["--for=failover"]).await?;
    ensure_port_and_zones(&found)?;
    ensure!(found.iter().any(|finding| finding.starts_with("warn owner-absent")), "{found:#?}");
    let journal = format!("--journal-folder={}", folder.path().display());
    let failover = link.run("failover", &["--yes", "--accept-unchecked", &journal]).await?;
    ensure!(
        failover.is_complete() && failover.contains_text("30080") && failover.contains_text("zone-east"),
        "{failover:?}"
    );
    Ok(())
}

#[tokio::test]
async fn harmless_conflicts_are_listed_without_warning_and_do_not_hide_serious_ones() -> Result<()> {
    let (link, _daemon) = start_streaming_link().await?;
    let api_service = |name: &str| {
        let spec = json!({"service": {"namespace": "kube-system", "name": name}});
        json!({"apiVersion": "apiregistration.k8s.io/v1", "spec": spec})
    };
    for cluster in [&link.primary, &link.standby] {
        for index in 0..25 {
            let key = format!("apiregistration.k8s.io/apiservices/v{index}.metrics.k8s.io");
            put(cluster, &key, "APIService", api_service("metrics")).await?;
        }
    }
    let webhook = json!({"webhooks": [{"clientConfig": {"service": {"namespace": "kube-system", "name": "ingress"}}}]});
    let claim = json!({"namespace": "shop", "name": "gone", "uid": "gone"});
    let released = json!({"spec": {"claimRef": claim, "persistentVolumeReclaimPolicy": "Retain"}});
    let scheduled = json!({"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "east-1"}}});
    for (key, kind, object) in [
        ("validatingwebhookconfigurations/policy", "ValidatingWebhookConfiguration", webhook),
        ("persistentvolumes/released", "PersistentVolume", released),
        ("persistentvolumeclaims/shop/data", "PersistentVolumeClaim", scheduled),
        ("namespaces/old", "Namespace", json!({"metadata": {"deletionTimestamp": "2026-01-02T03:04:05Z"}})),
    ] {
        put(&link.primary, key, kind, object).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let found = findings(&link, "conflicts", &[]).await?;
    for kind in ["reference-absent", "webhook-fail", "volume-claim-absent", "names-primary", "namespace-deleting"] {
        ensure!(found.iter().any(|finding| finding.starts_with(&format!("pass {kind}"))), "no {kind} in {found:#?}");
    }
    ensure!(found.iter().all(|finding| finding.starts_with("pass")), "{found:#?}");

    // The standby lacks these APIs. They sort after the others.
    for index in 0..8 {
        let key = format!("apiregistration.k8s.io/apiservices/v9{index}.other.example.com");
        put(&link.primary, &key, "APIService", api_service("other")).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let mut warnings = findings(&link, "conflicts", &[]).await?;
    warnings.retain(|finding| finding.starts_with("warn"));
    ensure!(
        warnings.len() == 8 && warnings.iter().all(|finding| finding.contains("other.example.com")),
        "{warnings:#?}"
    );
    Ok(())
}

#[tokio::test]
async fn failover_needs_no_override_once_preflight_warning_is_resolved() -> Result<()> {
    let ((link, daemon), folder) = (start_streaming_link().await?, tempfile::tempdir()?);
    let output = link.run("preflight", &[]).await?;
    ensure!(output.code == Some(1) && output.contains_text("a failover would need --accept-unchecked"), "{output:?}");
    ensure!(output.contains_text("etcd-sync-monitor"), "{output:?}");

    // The monitor has stopped an hour ago.
    link.record_check_result(&[]).await?;
    let recorded = link.standby.get(&link.keys.verdict).await?.context("a verdict is on record")?;
    let mut verdict: Value = serde_json::from_slice(&recorded.value)?;
    verdict["endedMs"] = json!(verdict["endedMs"].as_u64().context("it has a time")? - 3_600_000);
    link.standby.put(&link.keys.verdict, verdict.to_string()).await?;
    let found = findings(&link, "failover", &[]).await?;
    ensure!(found.len() == 1 && found[0].starts_with("warn") && found[0].contains("too old"), "{found:#?}");

    link.record_check_result(&[]).await?;
    let output = link.run("preflight", &[]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let failover = link.run("failover", &["--yes", &format!("--journal-folder={}", folder.path().display())]).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    Ok(())
}

#[tokio::test]
async fn missing_history_needed_for_failover_causes_a_warning() -> Result<()> {
    let ((link, daemon), folder) = (start_streaming_link().await?, tempfile::tempdir()?);
    link.record_check_result(&[]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.put("/elsewhere", "1").await?;
    link.standby.compact(link.standby.put("/elsewhere", "2").await?).await?;
    let found = findings(&link, "failover", &[]).await?;
    ensure!(found.len() == 1 && found[0].contains("compacted history"), "{found:#?}");

    let (daemon, _monitor) = (link.daemon(&[])?, link.monitor(&["--check-interval=1s"])?);
    await_until("the warning ends", WAIT_TIMEOUT, || async {
        Ok(findings(&link, "failover", &[]).await?.into_iter().find(|finding| !finding.starts_with("pass")))
    })
    .await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let failover = link.run("failover", &["--yes", &format!("--journal-folder={}", folder.path().display())]).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    Ok(())
}
