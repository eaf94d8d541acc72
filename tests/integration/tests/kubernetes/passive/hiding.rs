//! The standby's own programs, which no guard stops, neither act on copies nor take waiting objects for deleted.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, crd, custom, key_of};
use etcd_sync_harness::kube::{collection, path};
use serde_json::{Value, json};

use super::steps::{await_copies, complete, rejoin, switch_over};
use crate::fixture::{Fixture, Site, Sites};

const DEFER: &str = "--defer=records.dr.example.com,zones.dr.example.com";
const ALLOW: &str = "--allow-reader=default/dns";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn own_programs_get_no_empty_list_and_can_detach_a_waiting_volume() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = Box::pin(run(&fixture)).await;
    fixture.pair.explain(None, outcome)
}

fn balancer() -> Value {
    let spec = json!({"type": "LoadBalancer", "ports": [{"port": 80}]});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": APPS, "name": "web"}, "spec": spec})
}

fn ingress() -> Value {
    let spec = json!({"defaultBackend": {"service": {"name": "web", "port": {"number": 80}}}});
    let metadata = json!({"namespace": APPS, "name": "web"});
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec})
}

/// The account `default/dns`, which may list Services and Zones.
fn reader() -> [Value; 3] {
    let rbac = "rbac.authorization.k8s.io";
    let api_version = format!("{rbac}/v1");
    let rules = json!([{"verbs": ["list"], "apiGroups": ["", "dr.example.com"], "resources": ["services", "zones"]}]);
    [
        json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"namespace": "default", "name": "dns"}}),
        json!({"apiVersion": api_version, "kind": "ClusterRole", "metadata": {"name": "dns"}, "rules": rules}),
        json!({
            "apiVersion": api_version, "kind": "ClusterRoleBinding", "metadata": {"name": "dns"},
            "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "dns"},
            "subjects": [{"kind": "ServiceAccount", "namespace": "default", "name": "dns"}],
        }),
    ]
}

fn volume_and_attachment() -> [Value; 2] {
    let csi = json!({"driver": "disk.example.test", "volumeHandle": "disk-1"});
    let volume = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "csi": csi});
    let attachment =
        json!({"attacher": "disk.example.test", "nodeName": "node-1", "source": {"persistentVolumeName": "data"}});
    let metadata = json!({"name": "data", "finalizers": ["external-attacher/disk-example-test"]});
    [
        json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "data"}, "spec": volume}),
        json!({"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": metadata, "spec": attachment}),
    ]
}

async fn is_served(site: Site<'_>, path: &str) -> Result<bool> {
    Ok(site.plane.api().get(path).await?.is_some())
}

async fn run(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, settings: &[DEFER], ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let record = custom("Record", APPS, "web", &[]);
    let records = collection(&record)?;
    let zones = [custom("Zone", APPS, "web", &[]), custom("Zone", "default", "own", &[])];
    a.plane.api().create_all(&[crd("Record", "Namespaced"), crd("Zone", "Namespaced")]).await?;
    for list in [&records, &collection(&zones[0])?] {
        await_true("the CRD is served", WAIT_TIMEOUT, || is_served(a, list)).await?;
    }
    let [volume, attachment] = volume_and_attachment();
    a.plane
        .api()
        .create_all(&[&reader()[..], &zones, &[record.clone(), ingress(), volume, attachment.clone()]].concat())
        .await?;
    let service = a.plane.api().create(&balancer()).await?;
    let entry_points = [path(&service)?, path(&ingress())?];

    let daemon = sites.sync(a, b).await?;
    await_copies(a, b).await?;
    for entry_point in &entry_points {
        ensure!(!is_served(b, entry_point).await?, "{entry_point} is live on the standby");
    }
    sites.record_check_result(a, b).await?;
    switch_over(&sites, a, b).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure!(b.plane.api().need(&entry_points[0]).await?["spec"] == service["spec"]);
    ensure!(is_served(b, &entry_points[1]).await?);

    // The old primary has a Zone of its own, so it needs that CRD.
    let refused = sites.command("rejoin", b, a, &["--dry-run"]).await?;
    ensure!(
        refused.code == Some(1) && refused.contains_text("default/dns (services, zones.dr.example.com)"),
        "{refused:?}"
    );
    let sites = Sites { settings: &[DEFER, ALLOW], ..sites };
    rejoin(&sites, b, a).await?;
    await_true("the needed CRD is served", WAIT_TIMEOUT, || async { is_served(a, &path(&zones[1])?).await }).await?;
    ensure!(!is_served(a, &records).await? && !is_served(a, &entry_points[0]).await?);
    detach(a, &path(&attachment)?).await?;

    let before = a.etcd.revision().await?;
    let _daemon = sites.sync(b, a).await?;
    sites.record_check_result(b, a).await?;
    complete(&sites, "failover", b, a, &["--despite-live-primary=lose its writes"]).await?;
    await_true("the record is served", WAIT_TIMEOUT, || async { is_served(a, &path(&record)?).await }).await?;
    let mut revisions = vec![before];
    for object in [record, crd("Record", "Namespaced")] {
        revisions.push(a.etcd.get(key_of(&object)?).await?.context("an object still waits")?.create_revision);
    }
    ensure!(revisions.is_sorted(), "the CRD was served before its object");
    Ok(())
}

/// Does what an attacher does, whose PersistentVolume is not served.
async fn detach(site: Site<'_>, attachment: &str) -> Result<()> {
    let api = site.plane.api();
    let source = &api.need(attachment).await?["spec"]["source"];
    ensure!(source["inlineVolumeSpec"]["csi"]["volumeHandle"] == "disk-1" && source["persistentVolumeName"].is_null());
    api.delete(attachment).await?;
    api.patch(attachment, &json!({"metadata": {"finalizers": null}})).await?;
    ensure!(!is_served(site, attachment).await?);
    Ok(())
}
