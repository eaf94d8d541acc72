//! The guards of a restore from a snapshot.

use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::terminal::Terminal;

use super::*;

const SHOP: &str = "/registry/namespaces/shop";
const SETTINGS: &str = "/registry/configmaps/shop/settings";

async fn start_shop() -> Result<Site> {
    let site = Site::start().await?;
    for key in [SYSTEM, SHOP] {
        site.put(key, "v1/Namespace", json!({})).await?;
    }
    site.put(SETTINGS, "v1/ConfigMap", json!({})).await?;
    Ok(site)
}

#[tokio::test]
async fn only_selected_keys_return_and_never_local_leased_or_reserved_ones() -> Result<()> {
    const NEVER: [&str; 5] = [
        "/registry/pods/shop/web",
        "/bootstrap/1",
        "/etcd-sync/other/key",
        "/app/leader",
        "/registry/configmaps/shop/garbage",
    ];
    let site = start_shop().await?;
    site.put(NEVER[0], "v1/Pod", json!({})).await?;
    for key in NEVER[1..].iter().chain(&["/app/setting"]) {
        site.etcd.put(key, "value").await?;
    }
    let granted = site.etcd.etcdctl(&["lease", "grant", "600"]).await?;
    site.etcd.etcdctl(&["put", NEVER[3], "me", "--lease", granted.split(' ').nth(1).unwrap()]).await?;
    site.save().await?;
    for key in NEVER.iter().chain(&[SHOP, SETTINGS, "/app/setting"]) {
        site.etcd.delete(key).await?;
    }

    expect(site.live("restore --yes").await?, 1, "needs a selection")?;
    expect(site.live("restore --namespace shpo --yes").await?, 1, "no selected key is in the snapshot")?;
    expect(site.live("restore --kind pods --yes").await?, 1, "never restored")?;
    expect(site.live("restore --kind cm --name settings --yes").await?, 0, "newest object was created at 2020-01-02")?;
    ensure!(site.has(SHOP).await? && site.has(SETTINGS).await? && !site.has("/app/setting").await?);
    let output = expect(site.live("restore --below / --yes").await?, 1, "no valid object")?;
    ensure!(site.has("/app/setting").await?);
    for key in NEVER {
        ensure!(!site.has(key).await? && output.stdout.contains(key), "{key}: {output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn plugin_of_global_returns_to_its_own_cluster() -> Result<()> {
    const PLUGINS: &str = "/registry/cluster.alauda.io/moduleinfoes/";
    const CRD: &str = "/registry/apiextensions.k8s.io/customresourcedefinitions/moduleinfoes.cluster.alauda.io";
    let site = start_shop().await?;
    site.put(CRD, "apiextensions.k8s.io/v1/CustomResourceDefinition", json!({})).await?;
    for name in ["prometheus", "registry"] {
        let fields = json!({"metadata": {"labels": {"cpaas.io/cluster-name": "global"}}});
        site.put(&format!("{PLUGINS}{name}"), "cluster.alauda.io/v1alpha1/ModuleInfo", fields).await?;
    }
    site.save().await?;
    let deleted = format!("{PLUGINS}prometheus");
    site.etcd.delete(&deleted).await?;

    let output = site.live("restore --name prometheus --unproved-versions=restore --yes").await?;
    ensure!(output.code == Some(0) && site.has(&deleted).await?, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn volume_that_is_skipped_for_its_claim_is_no_success() -> Result<()> {
    const VOLUME: &str = "/registry/persistentvolumes/disk";
    let site = start_shop().await?;
    let claim = json!({"namespace": "kube-system", "name": "data"});
    let spec = json!({"persistentVolumeReclaimPolicy": "Retain", "claimRef": claim});
    site.put(VOLUME, "v1/PersistentVolume", json!({"spec": spec})).await?;
    site.save().await?;
    site.etcd.delete(VOLUME).await?;

    expect(site.live("restore --kind pv --yes").await?, 1, VOLUME)?;
    ensure!(!site.has(VOLUME).await?);
    Ok(())
}

#[tokio::test]
async fn other_cluster_its_volumes_and_unproved_versions_each_need_a_confirmation() -> Result<()> {
    const VOLUME: &str = "/registry/persistentvolumes/disk";
    const BALANCER: &str = "/registry/services/specs/shop/web";
    const OLD_JOB: &str = "/registry/cronjobs/shop/old";
    let site = start_shop().await?;
    site.put(VOLUME, "v1/PersistentVolume", json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}})).await?;
    site.put(BALANCER, "v1/Service", json!({"spec": {"type": "LoadBalancer"}})).await?;
    site.put(OLD_JOB, "batch/v1beta1/CronJob", json!({})).await?;
    site.save().await?;
    for key in [SETTINGS, VOLUME, BALANCER, OLD_JOB] {
        site.etcd.delete(key).await?;
    }
    site.put(SYSTEM, "v1/Namespace", json!({"metadata": {"uid": "another"}})).await?;

    let mut words = "restore --below /registry/ --yes".to_owned();
    for flag in ["--unproved-versions=skip", "--accept-other-cluster", "--other-cluster-gone"] {
        ensure!(!site.has(SETTINGS).await?);
        expect(site.live(&words).await?, 1, flag)?;
        ensure!(!site.has(VOLUME).await? && !site.has(BALANCER).await?);
        words += &format!(" {flag}");
    }
    ensure!(site.has(SETTINGS).await?);
    expect(site.live(&words).await?, 0, "another cluster")?;
    ensure!(site.has(VOLUME).await? && !site.has(OLD_JOB).await?);

    site.put("/registry/cronjobs/other/live", "batch/v1beta1/CronJob", json!({})).await?;
    expect(
        site.live("restore --kind cj --jobs=restore --accept-other-cluster --other-cluster-gone --yes").await?,
        0,
        "restored",
    )?;
    ensure!(site.has(OLD_JOB).await?);
    Ok(())
}

#[tokio::test]
async fn former_primary_counts_as_the_same_cluster_once_it_is_the_standby() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for (etcd, uid) in [(&link.primary, "new"), (&link.standby, "former")] {
        let system = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system", "uid": uid}});
        etcd.put(SYSTEM, system.to_string()).await?;
    }
    link.standby.put("/app/setting", "value").await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("snapshot");
    link.standby.snapshot_save(&file).await?;
    let restore =
        async |flags: Vec<String>| offline(&file, &format!("restore --below /app/ --yes {}", flags.join(" "))).await;
    expect(restore(link.flags(&[])).await?, 1, "--accept-other-cluster")?;

    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    expect(restore(link.standby.flags(Side::Primary)).await?, 1, "is a standby")?;
    expect(restore(link.flags(&[])).await?, 0, "restored")?;
    ensure!(link.primary.get("/app/setting").await?.is_some());
    Ok(())
}

#[tokio::test]
async fn old_code_and_old_schedules_do_not_run_again_unasked() -> Result<()> {
    const DEPLOYMENT: &str = "/registry/deployments/shop/web";
    const OLD_REVISION: &str = "/registry/replicasets/shop/web-1";
    const SCHEDULE: &str = "/registry/cronjobs/shop/invoices";
    let site = start_shop().await?;
    let owner = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": DEPLOYMENT});
    site.put(DEPLOYMENT, "apps/v1/Deployment", json!({})).await?;
    site.put(OLD_REVISION, "apps/v1/ReplicaSet", json!({"metadata": {"ownerReferences": [owner]}})).await?;
    site.put(SCHEDULE, "batch/v1/CronJob", json!({})).await?;
    site.save().await?;
    for key in [OLD_REVISION, SCHEDULE] {
        site.etcd.delete(key).await?;
    }
    expect(site.live("restore --namespace shop --yes").await?, 1, "--jobs=restore")?;
    expect(site.live("restore --namespace shop --jobs=restore --yes").await?, 0, "old revisions")?;
    ensure!(site.has(SCHEDULE).await? && !site.has(OLD_REVISION).await?);
    Ok(())
}

#[tokio::test]
async fn objects_return_only_below_a_prefix_that_an_api_server_reads() -> Result<()> {
    const NAMESPACE: &str = "/registry/production/namespaces/kube-system";
    const OBJECT: &str = "/registry/production/configmaps/kube-system/own";
    let site = Site::start().await?;
    site.put(OBJECT, "v1/ConfigMap", json!({})).await?;
    site.put(NAMESPACE, "v1/Namespace", json!({})).await?;
    site.save().await?;
    for key in [NAMESPACE, OBJECT] {
        site.etcd.delete(key).await?;
    }
    expect(site.live("restore --namespace kube-system --accept-other-cluster --yes").await?, 1, "no API server")?;
    ensure!(!site.has(OBJECT).await?);
    site.put(NAMESPACE, "v1/Namespace", json!({})).await?;
    expect(site.live("restore --namespace kube-system --yes").await?, 0, "restored")?;
    ensure!(site.has(OBJECT).await?);
    Ok(())
}

#[tokio::test]
async fn local_objects_return_only_to_the_cluster_that_had_them() -> Result<()> {
    const PROXY: &str = "/registry/configmaps/kube-system/kube-proxy";
    const LEASE: &str = "/registry/leases/kube-system/leader";
    let site = start_shop().await?;
    site.put(PROXY, "v1/ConfigMap", json!({})).await?;
    site.put(LEASE, "coordination.k8s.io/v1/Lease", json!({})).await?;
    site.save().await?;
    for key in [PROXY, LEASE] {
        site.etcd.delete(key).await?;
    }
    site.put(SYSTEM, "v1/Namespace", json!({"metadata": {"uid": "another"}})).await?;
    let restore = "restore --namespace kube-system --accept-other-cluster --yes";
    expect(site.live(restore).await?, 1, "only to the cluster that had them")?;
    ensure!(!site.has(PROXY).await?);
    site.put(SYSTEM, "v1/Namespace", json!({})).await?;
    expect(site.live(restore).await?, 0, "restored")?;
    ensure!(site.has(PROXY).await? && !site.has(LEASE).await?);
    expect(site.live(&format!("{restore} --kind cm,leases")).await?, 1, "never restored").map(drop)
}

#[tokio::test]
async fn snapshot_from_after_a_deletion_has_the_objects_until_a_compaction() -> Result<()> {
    let site = start_shop().await?;
    let terminating = json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}});
    site.put(SHOP, "v1/Namespace", terminating).await?;
    for key in [SETTINGS, SHOP] {
        site.etcd.delete(key).await?;
    }
    let file = site.save().await?;
    let listed = document(offline(&file, "list --kind namespaces -o json").await?)?;
    let to = format!("--to revision:{}", listed["deleted"][0]["revision"]);
    expect(offline(&file, "list").await?, 0, &format!("{to} {SHOP}"))?;
    expect(offline(&file, "show --to 10m").await?, 2, "revision:N")?;
    expect(site.live(&format!("restore --namespace shop --yes {to}")).await?, 0, "restored")?;
    ensure!(site.has(SHOP).await? && site.has(SETTINGS).await?);

    site.etcd.compact(site.etcd.revision().await?).await?;
    expect(offline(&site.save().await?, &format!("show {to}")).await?, 2, "it has only the revisions").map(drop)
}

#[tokio::test]
async fn show_asks_for_one_of_several_clusters_unless_the_others_were_deleted() -> Result<()> {
    let site = start_shop().await?;
    site.put("/tenant/namespaces/kube-system", "v1/Namespace", json!({})).await?;
    site.put("/tenant/configmaps/shop/other", "v1/ConfigMap", json!({})).await?;
    let show = "show --namespace shop --prefix /unused/";
    expect(offline(&site.save().await?, show).await?, 1, "Choose one with --prefix")?;
    site.etcd.etcdctl(&["del", "--prefix", "/tenant/"]).await?;
    expect(offline(&site.save().await?, show).await?, 0, "name: settings").map(drop)
}

/// Deleted values keep their space until a compaction.
#[tokio::test]
async fn restore_that_would_fill_the_quota_is_refused_until_there_is_room() -> Result<()> {
    let etcd = Cluster::start(ClusterOptions { quota_bytes: Some(32 << 20), ..ClusterOptions::default() }).await?;
    let site = Site { etcd, folder: tempfile::tempdir()? };
    // Each commit of etcd's backend copies the last few values, so large ones could fill the rest of the quota.
    for index in 0..96 {
        let prefix = if index % 2 == 0 { "app" } else { "old" };
        site.etcd.put(format!("/{prefix}/{index}"), vec![b'x'; 250_000]).await?;
    }
    site.save().await?;
    site.etcd.etcdctl(&["del", "--from-key", "/"]).await?;
    let revision = site.etcd.revision().await?;
    for confirmation in ["--dry-run", "--yes"] {
        expect(site.live(&format!("restore --below /app/ {confirmation}")).await?, 1, "etcdctl defrag")?;
    }
    ensure!(site.etcd.revision().await? == revision);

    site.etcd.compact(revision).await?;
    site.etcd.etcdctl(&["defrag"]).await?;
    expect(site.live("restore --below /app/ --yes").await?, 0, "of its quota")?;
    ensure!(site.has("/app/22").await? && site.etcd.etcdctl(&["alarm", "list"]).await?.trim().is_empty());
    Ok(())
}

/// Another client fills the database while the prompt waits.
#[tokio::test]
async fn restore_is_refused_if_the_space_is_gone_after_the_plan() -> Result<()> {
    let etcd = Cluster::start(ClusterOptions { quota_bytes: Some(32 << 20), ..ClusterOptions::default() }).await?;
    let site = Site { etcd, folder: tempfile::tempdir()? };
    let fill = async |prefix: &str, count: usize| {
        for index in 0..count {
            site.etcd.put(format!("{prefix}{index}"), vec![b'x'; 250_000]).await?;
        }
        anyhow::Ok(())
    };
    fill("/app/", 32).await?;
    let file = site.save().await?;
    site.etcd.etcdctl(&["del", "--prefix", "/app/"]).await?;
    let words = format!("restore --below /app/ {}", site.etcd.flags(Side::Primary).join(" "));
    let mut terminal = Terminal::start(&arguments(&file, &words))?;
    terminal.wait_for("write them to the primary", WAIT_TIMEOUT).await?;
    fill("/other/", 56).await?;
    terminal.type_line("32")?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(!status.success() && shown.contains("defrag"), "{shown}");
    ensure!(site.etcd.etcdctl(&["alarm", "list"]).await?.trim().is_empty(), "{shown}");
    Ok(())
}
