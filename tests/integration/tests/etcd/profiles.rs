//! Resource profiles: the built-in ones for add-ons, the operator's own, and a new one on an existing link.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use crate::waiting::field;

const WIDGET: &str = "/registry/acme.io/widgets/apps/a";
const DEPENDENT: &str = "/registry/configmaps/apps/of-a";

async fn link() -> Result<Link> {
    Link::start(ClusterOptions::default(), ClusterOptions::default()).await
}

fn object(api_version: &str, kind: &str, uid: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "a", "uid": uid}})
}

async fn has(cluster: &Cluster, key: &str, value: impl AsRef<[u8]>) -> Result<bool> {
    Ok(cluster.get(key).await?.is_some_and(|kv| kv.value == value.as_ref()))
}

async fn profiles_in_plan(link: &Link, flags: &[&str]) -> Result<Value> {
    let output = link.run("plan", &[flags, &["-o", "json"]].concat()).await?;
    Ok(serde_json::from_str::<Value>(&output.stdout).with_context(|| format!("{output:?}"))?["profiles"].take())
}

#[tokio::test]
async fn each_cluster_keeps_its_own_allocations_and_credentials() -> Result<()> {
    let link = link().await?;
    let local_objects = [
        ("/registry/crd.projectcalico.org/ipamblocks/10-244-7-0-26", "crd.projectcalico.org/v1", "IPAMBlock"),
        ("/registry/cilium.io/ciliumidentities/4711", "cilium.io/v2", "CiliumIdentity"),
        ("/openshift.io/oauth/clients/console", "oauth.openshift.io/v1", "OAuthClient"),
        ("/registry/deployments/cattle-system/cattle-cluster-agent", "apps/v1", "Deployment"),
        ("/registry/secrets/cattle-fleet-system/fleet-agent", "v1", "Secret"),
        ("/registry/secrets/open-cluster-management-agent/hub-kubeconfig-secret", "v1", "Secret"),
        ("/registry/secrets/karmada-system/karmada-kubeconfig", "v1", "Secret"),
        (
            "/registry/autopilot.k0sproject.io/controlnodes/controller-0",
            "autopilot.k0sproject.io/v1beta2",
            "ControlNode",
        ),
        ("/registry/autopilot.k0sproject.io/plans/autopilot", "autopilot.k0sproject.io/v1beta2", "Plan"),
    ];
    for (key, api_version, kind) in local_objects {
        link.primary.put(key, object(api_version, kind, "primary").to_string()).await?;
        link.standby.put(key, object(api_version, kind, "standby").to_string()).await?;
    }
    link.primary.put(DEPENDENT, "x").await?;
    let daemon = link.daemon(&["--prefix=/registry/", "--prefix=/openshift.io/"])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    for (key, api_version, kind) in local_objects {
        ensure!(has(&link.standby, key, object(api_version, kind, "standby").to_string()).await?, "{key}");
    }
    Ok(())
}

/// A Route as OpenShift stores it.
fn route(host: &str, status: &str) -> Vec<u8> {
    let type_meta = [field(1, b"route.openshift.io/v1"), field(2, b"Route")].concat();
    let metadata = [field(1, b"web"), field(3, b"apps"), field(5, b"uid-web")].concat();
    let object = [field(1, &metadata), field(2, &field(1, host.as_bytes())), field(3, &field(1, status.as_bytes()))];
    [&b"k8s\0"[..], &field(1, &type_meta), &field(2, &object.concat())].concat()
}

#[tokio::test]
async fn repair_keeps_standby_route_status() -> Result<()> {
    let (link, key) = (link().await?, "/openshift.io/routes/apps/web");
    link.primary.put(key, route("web", "primary")).await?;
    let _daemon = link.daemon(&["--prefix=/openshift.io/"])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.put(key, route("web", "standby")).await?;
    // The repair of this edit restores the last value that was not damaged.
    link.standby.put(key, route("edited", "standby")).await?;
    let is_repaired = || async { Ok(!has(&link.standby, key, route("edited", "standby")).await?) };
    await_true("the edit is repaired", WAIT_TIMEOUT, is_repaired).await?;
    ensure!(has(&link.standby, key, route("web", "standby")).await?, "the status was reverted");
    Ok(())
}

#[tokio::test]
async fn snapshot_object_is_deferred_until_promotion() -> Result<()> {
    let (link, key) = (link().await?, "/registry/snapshot.storage.k8s.io/volumesnapshotcontents/a");
    let content = object("snapshot.storage.k8s.io/v1", "VolumeSnapshotContent", "a").to_string();
    link.primary.put(key, &content).await?;
    let _daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(key).await?.is_none(), "it is live");
    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let output = link.run("failover", &["--yes", "--accept-unchecked", &journal]).await?;
    ensure!(has(&link.standby, key, content).await?, "{output:?}");
    Ok(())
}

#[tokio::test]
async fn virtual_machine_and_its_disk_appear_at_the_promotion_without_the_instance() -> Result<()> {
    const INSTANCE: &str = "/registry/kubevirt.io/virtualmachineinstances/apps/a";
    let owned = |api_version: &str, kind: &str, owner: &Value| {
        let mut object = object(api_version, kind, kind);
        let reference =
            json!({"apiVersion": owner["apiVersion"], "kind": owner["kind"], "name": "a", "uid": owner["kind"]});
        object["metadata"]["ownerReferences"] = json!([reference]);
        object
    };
    let machine = object("kubevirt.io/v1", "VirtualMachine", "VirtualMachine");
    let disk = owned("cdi.kubevirt.io/v1beta1", "DataVolume", &machine);
    let mut claim = owned("v1", "PersistentVolumeClaim", &disk);
    claim["metadata"]["annotations"] = json!({"pv.kubernetes.io/bind-completed": "yes"});
    claim["spec"] = json!({"volumeName": "disk"});
    let waiting = [
        ("/registry/kubevirt.io/virtualmachines/apps/a", &machine),
        ("/registry/cdi.kubevirt.io/datavolumes/apps/a", &disk),
        ("/registry/persistentvolumeclaims/apps/a", &claim),
    ];
    let link = link().await?;
    for (key, object) in waiting {
        link.primary.put(key, object.to_string()).await?;
    }
    link.primary.put(INSTANCE, owned("kubevirt.io/v1", "VirtualMachineInstance", &machine).to_string()).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    for (key, _) in waiting {
        ensure!(link.standby.get(key).await?.is_none(), "{key} is live");
    }

    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let output = link.run("failover", &["--yes", "--accept-unchecked", &journal]).await?;
    for (key, object) in waiting {
        ensure!(has(&link.standby, key, object.to_string()).await?, "{key}: {output:?}");
    }
    ensure!(link.standby.get(INSTANCE).await?.is_none(), "the instance was copied");
    Ok(())
}

/// A Service with the annotation in which Rancher lists the addresses of its cluster.
fn service_with_public_endpoints(addresses: &str) -> Vec<u8> {
    let type_meta = [field(1, b"v1"), field(2, b"Service")].concat();
    let annotation = [field(1, b"field.cattle.io/publicEndpoints"), field(2, addresses.as_bytes())].concat();
    let metadata = [field(1, b"web"), field(3, b"apps"), field(5, b"uid-web"), field(12, &annotation)].concat();
    [&b"k8s\0"[..], &field(1, &type_meta), &field(2, &field(1, &metadata))].concat()
}

fn aggregated_role(rules: &str) -> Vec<u8> {
    let type_meta = [field(1, b"rbac.authorization.k8s.io/v1"), field(2, b"ClusterRole")].concat();
    let metadata = [field(1, b"viewer"), field(5, b"uid-viewer")].concat();
    let object = [field(1, &metadata), field(2, &field(1, rules.as_bytes())), field(3, &field(1, b""))].concat();
    [&b"k8s\0"[..], &field(1, &type_meta), &field(2, &object)].concat()
}

#[tokio::test]
async fn aggregated_rules_and_public_endpoints_stay_and_do_not_stop_a_switchover() -> Result<()> {
    let objects = |site| {
        [
            ("/registry/clusterroles/viewer", aggregated_role(site)),
            ("/registry/services/specs/apps/web", service_with_public_endpoints(site)),
        ]
    };
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    for (key, value) in objects("primary") {
        link.primary.put(key, value).await?;
    }
    link.primary.put(DEPENDENT, "x").await?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for (key, value) in objects("standby") {
        link.standby.put(key, value).await?;
    }
    // Changes are repaired in order, so this repair shows that the earlier ones were examined.
    link.standby.put(DEPENDENT, "edited").await?;
    await_true("the edit is repaired", WAIT_TIMEOUT, || has(&link.standby, DEPENDENT, "x")).await?;
    let check = link.run("check", &["--deep"]).await?;
    ensure!(check.code == Some(0), "{check:?}");

    let journal = format!("--journal-folder={}", folder.path().display());
    let output = link.run("switchover", &["--yes", "--stop-writers-command=true", &journal]).await?;
    ensure!(output.is_complete(), "{output:?}");
    for (key, value) in objects("standby") {
        ensure!(has(&link.standby, key, value).await?, "{key} was reverted");
    }
    Ok(())
}

/// A link with live copies of a Widget and of its dependent, and no synchronizer.
async fn with_live_widget(flags: &[&str]) -> Result<Link> {
    let link = link().await?;
    let names = json!({"kind": "Widget", "plural": "widgets"});
    let mut crd = object("apiextensions.k8s.io/v1beta1", "CustomResourceDefinition", "crd");
    crd["spec"] = json!({"group": "acme.io", "scope": "Namespaced", "names": names, "version": "v1"});
    let mut dependent = object("v1", "ConfigMap", "of-a");
    dependent["metadata"]["ownerReferences"] =
        json!([{"apiVersion": "acme.io/v1", "kind": "Widget", "name": "a", "uid": "a"}]);
    link.primary
        .put("/registry/apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io", crd.to_string())
        .await?;
    link.primary.put(WIDGET, object("acme.io/v1", "Widget", "a").to_string()).await?;
    link.primary.put(DEPENDENT, dependent.to_string()).await?;
    let daemon = link.daemon(flags)?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    Ok(link)
}

/// Writes a profiles file as an editor on Windows saves it, and returns its flag.
fn profiles_file(folder: &tempfile::TempDir, entry: &str) -> Result<String> {
    let file = folder.path().join("profiles.yaml");
    std::fs::write(&file, format!("\u{feff}# Ours\r\n- {entry}\r\n"))?;
    Ok(format!("--profiles-file={}", file.display()))
}

#[tokio::test]
async fn kind_without_profile_is_reported_until_one_is_added() -> Result<()> {
    let (link, folder) = (with_live_widget(&["--run-namespace=*"]).await?, tempfile::tempdir()?);
    ensure!(profiles_in_plan(&link, &[]).await?["without_profile"] == json!({"widgets.acme.io": 1}));
    let preflight = link.run("preflight", &[]).await?;
    ensure!(preflight.contains_text("widgets.acme.io have no profile"), "{preflight:?}");

    let flag = profiles_file(&folder, "{resources: ['*.acme.io'], class: acts-outside}")?;
    ensure!(profiles_in_plan(&link, &[&flag]).await?["without_profile"] == json!({}));
    let preflight = link.run("preflight", &[&flag]).await?;
    ensure!(!preflight.contains_text("widgets.acme.io have no profile"), "{preflight:?}");

    let refused = link.run("plan", &[&profiles_file(&folder, "{resources: [Widget], class: local}")?]).await?;
    ensure!(
        refused.code == Some(2) && refused.contains_text("entry 1") && refused.contains_text("as kubectl does"),
        "{refused:?}"
    );
    let misspelt = profiles_file(&folder, "{kinds: [Service], own-fields: [/spec/clusterIp]}")?;
    let refused = link.run("plan", &[&misspelt]).await?;
    ensure!(refused.code == Some(2) && refused.contains_text("would have no effect"), "{refused:?}");
    Ok(())
}

/// Gives the Widgets a class, changes the Widget on the primary, and checks that both copies stay and that `plan` lists them. Returns
/// whether the change has arrived.
async fn check_copies_survive_reclassification(link: &Link, flag: &str) -> Result<bool> {
    let listed = profiles_in_plan(link, &[flag]).await?;
    let copies = &listed["now_local"]["widgets.acme.io"];
    ensure!(
        copies["objects"]["keys"] == json!([WIDGET]) && copies["dependents"]["keys"] == json!([DEPENDENT]),
        "{listed}"
    );
    let mut changed = object("acme.io/v1", "Widget", "a");
    changed["spec"] = json!({"size": 2});
    link.primary.put(WIDGET, changed.to_string()).await?;
    // Force a resync, because that could delete the copies.
    link.primary.compact(link.primary.put("/elsewhere", "x").await?).await?;
    let daemon = link.daemon(&[flag])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    for key in [WIDGET, DEPENDENT] {
        ensure!(link.standby.get(key).await?.is_some(), "{key} was deleted");
    }
    has(&link.standby, WIDGET, changed.to_string()).await
}

#[tokio::test]
async fn kind_reclassified_as_local_stops_replicating_but_stays_on_standby() -> Result<()> {
    let (link, folder) = (with_live_widget(&[]).await?, tempfile::tempdir()?);
    let flag = profiles_file(&folder, "{resources: [widgets.acme.io], class: local}")?;
    ensure!(!check_copies_survive_reclassification(&link, &flag).await?, "it is still written");
    Ok(())
}

fn annotated_object(kind: &str, uid: &str, annotations: &Value) -> String {
    let mut object = object("v1", kind, uid);
    object["metadata"]["annotations"] = annotations.clone();
    object.to_string()
}

#[tokio::test]
async fn patronis_locks_are_local_and_its_configuration_is_synchronized() -> Result<()> {
    const CONFIG: &str = "/registry/services/endpoints/apps/db-config";
    const LATE: &str = "/registry/services/endpoints/apps/late";
    let link = link().await?;
    let lock = |leader: &str| json!({"leader": leader, "ttl": "30", "renewTime": "2026-01-02T03:04:05Z"});
    let locks =
        [("/registry/services/endpoints/apps/db", "Endpoints"), ("/registry/configmaps/apps/db-leader", "ConfigMap")];
    for (key, kind) in locks {
        link.primary.put(key, annotated_object(kind, "primary", &lock("db-0"))).await?;
        link.standby.put(key, annotated_object(kind, "standby", &lock("db-1"))).await?;
    }
    let kubeblocks = "/registry/configmaps/apps/mysql-leader";
    let renewed = json!({"leader": "mysql-0", "ttl": "15", "renew-time": "1767323045"});
    link.primary.put(kubeblocks, annotated_object("ConfigMap", "primary", &renewed)).await?;
    // A Kubernetes operator creates this object on the primary. The standby's Patroni is the first to use it as a lock.
    link.primary.put(LATE, annotated_object("Endpoints", "late", &json!({}))).await?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.put(LATE, annotated_object("Endpoints", "late", &lock("late-1"))).await?;
    for (key, kind) in locks {
        link.primary.put(key, annotated_object(kind, "primary", &lock("db-2"))).await?;
    }
    let config = annotated_object("Endpoints", "config", &json!({"initialize": "7001", "config": "{\"ttl\":30}"}));
    link.primary.put(CONFIG, &config).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    // Changes are repaired in order. So once this edit is reverted, the synchronizer has also examined the earlier edit
    // of `LATE`.
    link.standby.put(CONFIG, annotated_object("Endpoints", "config", &json!({}))).await?;
    await_true("the configuration is repaired", WAIT_TIMEOUT, || has(&link.standby, CONFIG, &config)).await?;
    for (key, kind) in locks {
        ensure!(
            has(&link.standby, key, annotated_object(kind, "standby", &lock("db-1"))).await?,
            "{key} was overwritten"
        );
    }
    ensure!(link.standby.get(kubeblocks).await?.is_none(), "the lock of KubeBlocks was copied");
    ensure!(
        has(&link.standby, LATE, annotated_object("Endpoints", "late", &lock("late-1"))).await?,
        "the lock was reverted"
    );
    link.primary.put(LATE, annotated_object("Endpoints", "late", &lock("late-0"))).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let check = link.run("check", &["--deep"]).await?;
    ensure!(check.code == Some(0), "{check:?}");
    Ok(())
}

#[tokio::test]
async fn keys_that_a_profile_filters_can_be_included() -> Result<()> {
    let link = link().await?;
    let [namespace, secret, pod, other] = [
        "/registry/namespaces/openshift-gitops",
        "/registry/secrets/openshift-gitops/repository",
        "/registry/pods/openshift-gitops/server",
        "/registry/secrets/openshift-config/proxy",
    ];
    for key in [namespace, secret, pod, other] {
        link.primary.put(key, "x").await?;
    }
    let (include, general) = ("--include-namespace=openshift-gitops", "--rule=include secrets name=proxy");
    let plan = link.run("plan", &[include, general]).await?;
    ensure!(plan.contains_text("name=proxy MATCHES NOTHING") && plan.contains_text("--explain KEY"), "{plan:?}");
    let explained = link.run("plan", &[general, "--explain", other]).await?;
    let rule = explained.stdout.lines().find_map(|line| line.trim().strip_prefix("--rule "));
    let rule = rule.with_context(|| format!("{explained:?}"))?.trim_matches('\'');

    let daemon = link.daemon(&[include, "--rule", rule])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    for (key, expected) in [(namespace, true), (secret, true), (other, true), (pod, false)] {
        ensure!(has(&link.standby, key, "x").await? == expected, "{key}");
    }
    Ok(())
}
