//! The application of a lost cluster returns from a snapshot, in a new cluster that shares no key with it.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kms_plugin::KmsPlugin;
use etcd_sync_harness::kube::objects::{crd, custom, owned_by, secret};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use crate::snapshot::{Fixture, encryption};

const LOGIN: &str = "/api/v1/namespaces/shop/secrets/login";
const LOGIN_KEY: &str = "/registry/secrets/shop/login";
const VOLUME: &str = "/api/v1/persistentvolumes/disk";

const NO_ENCRYPTION: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{identity: {}}]}]
";

/// A StatefulSet with a claim, and a ServiceAccount with a stored token.
const TEMPLATES: &str = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: 'db:{{ .Values.tag }}'}]}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: manual, resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: robot}
";

#[tokio::test(flavor = "multi_thread")]
async fn application_of_a_lost_cluster_returns_in_a_new_one() -> Result<()> {
    let (lost, new) =
        tokio::try_join!(Fixture::start(encryption("aescbc", 1)), Fixture::start(encryption("secretbox", 2)))?;
    let login = install(&lost).await.context("install")?;
    lost.etcd.snapshot_save(&new.folder.path().join("snapshot.db")).await?;
    std::fs::copy(lost.plane.encryption_file()?, new.folder.path().join("lost.yaml"))?;
    drop(lost);

    let shown = new.shell("etcd-sync rewind show --from snapshot.db --kind pv").await?;
    ensure!(shown.stderr.contains("--export") && !shown.stdout.contains("--export"), "{shown:?}");
    let restore = "etcd-sync rewind restore --from snapshot.db --namespace shop --accept-other-cluster \
                   --other-cluster-gone --credentials=restore --yes --snapshot-encryption-config lost.yaml";
    let with_keys = format!("{restore} --encryption-config {}", new.plane.encryption_file()?.display());
    // The new cluster has no Secret that would prove its key, or that it has none.
    for command in [restore, &with_keys] {
        let refused = new.shell(command).await?;
        ensure!(refused.code == Some(1) && refused.contains_text("first create one with kubectl"), "{refused:?}");
    }
    let printed = new.succeed(&format!("kubectl create secret generic proof; {with_keys}")).await?;
    ensure!(printed.contains("policy Retain") && printed.contains("token Secrets"), "{printed}");
    check_application(&new, &login).await?;
    exported_volume_binds_to_a_new_claim(&new).await.context("--export")?;

    let plugin = KmsPlugin::start(new.folder.path())?;
    let providers = [
        (plugin.config(&["secrets"]), "k8s:enc:kms:v2:"),
        (encryption("aesgcm", 3), "k8s:enc:aesgcm:"),
        (NO_ENCRYPTION.to_owned(), "k8s\0"),
    ];
    for (config, prefix) in providers.iter().take(soak::rounds(1, providers.len())) {
        new.plane.kill_controllers()?;
        new.etcd.etcdctl(&["del", "--prefix", "/registry/secrets/"]).await?;
        new.plane.change_encryption(config).await?;
        new.succeed(&format!("kubectl create secret generic proof; {with_keys} --kind secret --name login")).await?;
        ensure!(new.etcd.get(LOGIN_KEY).await?.is_some_and(|kv| kv.value.starts_with(prefix.as_bytes())), "{prefix}");
        ensure!(new.plane.api().need(LOGIN).await?["data"] == login["data"], "{prefix}");
    }
    Ok(())
}

/// Installs the application, and returns the Secret of its operator.
async fn install(cluster: &Fixture) -> Result<Value> {
    let api = cluster.plane.api();
    let volume = json!({
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"},
        "spec": {
            "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "storageClassName": "manual",
            "persistentVolumeReclaimPolicy": "Delete", "csi": {"driver": "disks.example.test", "volumeHandle": "old-disk"},
        },
    });
    api.create(&volume).await?;
    api.create(&crd("Widget", "Namespaced")).await?;
    write_chart(cluster)?;
    cluster.succeed("helm install shop ./chart --namespace shop --create-namespace --set tag=1").await?;
    cluster.succeed("kubectl wait --for=condition=Established crd --all").await?;
    let owner = api.create(&custom("Widget", "shop", "database", &[])).await?;
    let token = json!({
        "apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
        "metadata": {"name": "robot", "namespace": "shop", "annotations": {"kubernetes.io/service-account.name": "robot"}},
    });
    api.create(&token).await?;
    await_application(cluster).await?;
    api.create(&secret("shop", "login", &[owned_by(&owner)])).await
}

fn write_chart(cluster: &Fixture) -> Result<()> {
    let chart = cluster.folder.path().join("chart");
    std::fs::create_dir_all(chart.join("templates"))?;
    std::fs::write(chart.join("Chart.yaml"), "{apiVersion: v2, name: shop, version: 1.0.0}")?;
    Ok(std::fs::write(chart.join("templates/all.yaml"), TEMPLATES)?)
}

/// Waits until the pod exists, its claim is bound to the disk, and the cluster accepts the stored token.
async fn await_application(cluster: &Fixture) -> Result<()> {
    let api = cluster.plane.api();
    await_until("the application works", WAIT_TIMEOUT, || async {
        let has_pod = api.get("/api/v1/namespaces/shop/pods/db-0").await?.is_some();
        let claim = api.get("/api/v1/namespaces/shop/persistentvolumeclaims/data-db-0").await?.unwrap_or_default();
        let volume = api.need(VOLUME).await?;
        let is_bound = [&claim, &volume].iter().all(|object| object["status"]["phase"] == "Bound")
            && volume["spec"]["claimRef"]["uid"] == claim["metadata"]["uid"];
        let token = cluster.succeed("kubectl -n shop get secret robot -o jsonpath='{.data.token}' | base64 -d").await?;
        let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": token}});
        let is_accepted = !token.is_empty() && {
            let path = "/apis/authentication.k8s.io/v1/tokenreviews";
            let answer: Value = serde_json::from_str(&api.request("POST", path, Some(&review)).await?.text())?;
            answer["status"]["authenticated"] == true
        };
        Ok((!(has_pod && is_bound && is_accepted))
            .then(|| format!("pod {has_pod}, bound {is_bound}, token {is_accepted}")))
    })
    .await
}

async fn check_application(cluster: &Fixture, login: &Value) -> Result<()> {
    await_application(cluster).await?;
    let api = cluster.plane.api();
    let volume = api.need(VOLUME).await?;
    ensure!(volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain", "{volume}");
    ensure!(volume["spec"]["csi"]["volumeHandle"] == "old-disk", "{volume}");
    let restored = api.need(LOGIN).await?;
    for field in ["/data", "/metadata/uid", "/metadata/ownerReferences"] {
        ensure!(restored.pointer(field) == login.pointer(field), "{field} has changed");
    }
    ensure!(cluster.etcd.get(LOGIN_KEY).await?.is_some_and(|kv| kv.value.starts_with(b"k8s:enc:secretbox:")));
    write_chart(cluster)?;
    let upgraded = cluster.succeed("helm upgrade shop ./chart --namespace shop --set tag=2").await?;
    ensure!(upgraded.contains("REVISION: 2"), "{upgraded}");
    Ok(())
}

/// The snapshot's volume has the policy `Delete`, and names a claim whose UID kubectl cannot bring back.
async fn exported_volume_binds_to_a_new_claim(cluster: &Fixture) -> Result<()> {
    cluster.succeed("kubectl -n shop delete statefulset db --cascade=foreground").await?;
    cluster.succeed("kubectl -n shop delete pvc data-db-0; kubectl delete pv disk").await?;
    let refused = cluster.shell("etcd-sync rewind show --from snapshot.db --kind pv | kubectl apply -f -").await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("old UID, do not apply"), "{refused:?}");
    for kind in ["pv", "pvc"] {
        let show = format!("etcd-sync rewind show --from snapshot.db --kind {kind} --export");
        cluster.succeed(&format!("{show} | kubectl apply -f -")).await?;
    }
    await_until("the exported volume is bound", WAIT_TIMEOUT, || async {
        let volume = cluster.plane.api().need(VOLUME).await?;
        let phase = &volume["status"]["phase"];
        ensure!(phase != "Released" && volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain", "{volume}");
        Ok((phase != "Bound").then(|| phase.to_string()))
    })
    .await
}
