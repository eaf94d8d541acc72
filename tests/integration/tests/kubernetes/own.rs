//! Cluster-local objects of synchronized kinds, and similar objects that must be synchronized.

use anyhow::{Result, ensure};
use etcd_sync_harness::cases::run_in_turn;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map, crd, create_namespace_if_missing, namespace, owned_by};
use etcd_sync_harness::kube::{KubePair, PairOptions, path};
use serde_json::{Value, json};

use crate::new_standby;

const ENDPOINTS: &str = "/api/v1/namespaces/apps/endpoints";
/// The standby has a pod in one of the copied namespaces.
const WARM: &str = "--run-namespace=*";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_standby_is_overwritten_but_keeps_its_local_objects() -> Result<()> {
    let pair = &KubePair::start(PairOptions::new()).await?;
    run_in_turn([
        // First, because it needs clusters that were never synchronized.
        pair.with_new_link(
            "a new standby",
            new_standby::first_sync_overwrites_only_the_newer_cluster_without_approval(pair),
        ),
        pair.with_new_link("local objects", local_objects_are_kept_and_user_objects_are_synchronized(pair)),
    ])
    .await
}

async fn local_objects_are_kept_and_user_objects_are_synchronized(pair: &KubePair) -> Result<()> {
    create_namespace_if_missing(pair.primary.api(), APPS).await?;
    let daemon = pair.sync(&[WARM]).await?;
    let outcome = async {
        endpoints_and_locks(pair).await?;
        owners_out_of_scope(pair).await?;
        fields_of_each_cluster_stay(pair).await?;
        global_cluster_stays_local(pair).await?;
        pair.primary.api().create(&namespace("gone")).await?;
        await_key(pair, "/registry/configmaps/gone/kube-root-ca.crt").await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        namespace_deleted_during_downtime(pair).await?;
        check_signing_key_mismatch(pair).await
    };
    pair.explain(Some(&daemon), outcome.await)
}

async fn await_key(pair: &KubePair, key: &str) -> Result<()> {
    await_true(key, WAIT_TIMEOUT, || async { Ok(pair.link.standby.get(key).await?.is_some()) }).await
}

async fn await_consistent(pair: &KubePair) -> Result<()> {
    await_until("values are consistent", WAIT_TIMEOUT, || async {
        let report = pair.check(&["--deep"]).await?;
        Ok((report["consistent"] != true).then(|| report.to_string()))
    })
    .await
}

async fn endpoints_and_locks(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    let metadata_for = |name: &str| json!({"name": name, "namespace": APPS});
    for (name, selector) in [("web", json!({"app": "web"})), ("database", Value::Null)] {
        let spec = json!({"ports": [{"port": 80}], "selector": selector});
        primary
            .create(&json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata_for(name), "spec": spec}))
            .await?;
    }
    let mut lock = metadata_for("lock");
    lock["annotations"] = json!({"control-plane.alpha.kubernetes.io/leader": "{}"});
    primary.create(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": lock})).await?;
    let subsets = json!([{"addresses": [{"ip": "198.51.100.7"}], "ports": [{"port": 80}]}]);
    // Before 1.33, only the field manager shows that the controller created the object.
    for (metadata, manager) in
        [(metadata_for("database"), "kubectl"), (lock, "operator"), (metadata_for("older"), "kube-controller-manager")]
    {
        let endpoints = json!({"metadata": metadata, "subsets": subsets});
        let create_response =
            primary.request("POST", &format!("{ENDPOINTS}?fieldManager={manager}"), Some(&endpoints)).await?;
        ensure!(create_response.status == 201, "{}", create_response.text());
    }
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata_for("database-pgsql"),
        "addressType": "IPv4", "endpoints": [{"addresses": ["198.51.100.8"]}],
    });
    primary.create(&slice).await?;
    await_key(pair, "/registry/endpointslices/apps/database-pgsql").await?;
    await_key(pair, "/registry/services/endpoints/apps/web").await?;
    for (name, is_copy) in [("database", true), ("web", false)] {
        let api_path = format!("{ENDPOINTS}/{name}");
        await_true(&api_path, WAIT_TIMEOUT, || async { Ok(primary.get(&api_path).await?.is_some()) }).await?;
        pair.caught_up().await?;
        let (there, here) = (primary.need(&api_path).await?, standby.need(&api_path).await?);
        ensure!((there["metadata"]["uid"] == here["metadata"]["uid"]) == is_copy, "{there}, {here}");
    }
    for key in ["configmaps/apps/lock", "services/endpoints/apps/lock", "services/endpoints/apps/older"] {
        ensure!(pair.link.standby.get(format!("/registry/{key}")).await?.is_none(), "{key} came");
    }
    await_consistent(pair).await
}

async fn owners_out_of_scope(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    let outside = owned_by(&primary.need("/api/v1/namespaces/kube-system").await?);
    let mut inside = owned_by(&primary.create(&config_map(APPS, "owner", &[])).await?);
    inside["controller"] = json!(false);
    let objects = [
        config_map(APPS, "one-owner", std::slice::from_ref(&outside)),
        config_map(APPS, "two-owners", &[outside, inside]),
    ];
    primary.create_all(&objects).await?;
    pair.caught_up().await?;
    await_true("the collector takes the absent owner out", WAIT_TIMEOUT, || async {
        Ok(standby.need(&path(&objects[1])?).await?["metadata"]["ownerReferences"][1].is_null())
    })
    .await?;
    ensure!(standby.get(&path(&objects[0])?).await?.is_none(), "an object without an owner came");
    pair.ensure_nothing_collected(&[APPS])?;
    await_consistent(pair).await
}

async fn fields_of_each_cluster_stay(pair: &KubePair) -> Result<()> {
    const ROLE: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles/aggregated";
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    let role = |metadata: Value, field: &str, value: Value| json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": metadata, field: value});
    let labels = json!({"example.com/aggregate": "true"});
    let source = |name: &str, resource: &str| {
        let rules = json!([{"apiGroups": [""], "resources": [resource], "verbs": ["get"]}]);
        role(json!({"name": name, "labels": labels}), "rules", rules)
    };
    let selectors = json!({"clusterRoleSelectors": [{"matchLabels": labels}]});
    primary.create(&source("read-pods", "pods")).await?;
    primary.create(&role(json!({"name": "aggregated"}), "aggregationRule", selectors)).await?;
    await_true("the primary fills the role", WAIT_TIMEOUT, || async {
        Ok(primary.need(ROLE).await?["rules"][0].is_object())
    })
    .await?;
    pair.caught_up().await?;
    // The check ignores roles with this prefix. Any other source would count as a surplus key.
    standby.create(&source("system:read-secrets", "secrets")).await?;
    let has_both_rules = || async { Ok(standby.need(ROLE).await?["rules"][1].is_object()) };
    await_true("the standby adds its own rule", WAIT_TIMEOUT, has_both_rules).await?;
    pair.standby.kubectl(&["annotate", "service", "web", "-n", APPS, "field.cattle.io/publicEndpoints=[]"]).await?;

    await_consistent(pair).await?;
    let service = standby.need("/api/v1/namespaces/apps/services/web").await?;
    ensure!(service["metadata"]["annotations"]["field.cattle.io/publicEndpoints"] == "[]", "{service}");
    ensure!(standby.need(ROLE).await?["rules"][1].is_object(), "the rules were reverted");
    Ok(())
}

async fn global_cluster_stays_local(pair: &KubePair) -> Result<()> {
    let primary = pair.primary.api();
    let mut definition = crd("Cluster", "Cluster");
    (definition["metadata"]["name"], definition["spec"]["group"]) =
        (json!("clusters.platform.tkestack.io"), json!("platform.tkestack.io"));
    primary.create(&definition).await?;
    for name in ["global", "business"] {
        let spec = json!({"platform": format!("https://{}:6443", pair.primary.options().advertise_address)});
        let cluster = json!({"apiVersion": "platform.tkestack.io/v1", "kind": "Cluster", "metadata": {"name": name}, "spec": spec});
        await_true("the kind is served", WAIT_TIMEOUT, || async { Ok(primary.create(&cluster).await.is_ok()) }).await?;
    }
    await_key(pair, "/registry/platform.tkestack.io/clusters/business").await?;
    ensure!(pair.link.standby.get("/registry/platform.tkestack.io/clusters/global").await?.is_none(), "global came");
    let plan = pair.link.run("plan", &["--verbose"]).await?.stdout;
    let named = plan.split_once("has an address or a node name of the primary").map_or("", |(_, rest)| rest);
    ensure!(named.contains("clusters/business") && !named.contains("clusters/global"), "{plan}");
    Ok(())
}

async fn namespace_deleted_during_downtime(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    let mut blocked = config_map("gone", "blocked", &[]);
    blocked["metadata"]["finalizers"] = json!(["example.com/hold"]);
    let spec = json!({"containers": [{"name": "app", "image": "app"}]});
    await_key(pair, "/registry/serviceaccounts/gone/default").await?;
    standby
        .create_all(&[
            blocked,
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "runs", "namespace": "gone"}, "spec": spec}),
        ])
        .await?;
    let api_path = path(&namespace("gone"))?;
    primary.delete(&api_path).await?;
    await_true("the namespace ends", WAIT_TIMEOUT, || async { Ok(primary.get(&api_path).await?.is_none()) }).await?;
    let _daemon = pair.sync(&[WARM]).await?;
    pair.caught_up().await?;
    let check = pair.link.run("check", &[]).await?.stdout;
    for line in [
        "configmaps/gone/kube-root-ca.crt  (left behind",
        "pods/gone/runs  (left behind",
        "configmaps/gone/blocked  (created on",
    ] {
        ensure!(check.contains(line), "{line}: {check}");
    }
    let folder = tempfile::tempdir()?;
    let pruned = pair.link.run("prune", &["--yes", &format!("--backup={}/saved", folder.path().display())]).await?;
    ensure!(pruned.code == Some(0), "{pruned:?}");
    ensure!(pair.link.standby.get("/registry/pods/gone/runs").await?.is_none(), "{pruned:?}");
    ensure!(!pruned.stdout.contains(APPS), "{pruned:?}");
    await_consistent(pair).await
}

async fn check_signing_key_mismatch(pair: &KubePair) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let [token, key, public] = ["token", "sa.key", "sa.pub"].map(|name| folder.path().join(name));
    std::fs::write(&token, pair.primary.api().token(APPS, "default").await?)?;
    let flags = [
        format!("--standby-kubeconfig={}", pair.standby.kubeconfig_file().display()),
        format!("--active-cluster-vip={}", pair.primary.address()),
        format!("--active-cluster-token-file={}", token.display()),
        format!("--active-cluster-cacert={}", pair.primary.authority_file().display()),
        "-o=json".to_owned(),
    ];
    let flags = flags.each_ref().map(String::as_str);
    let same = pair.link.run("preflight", &flags).await?;
    ensure!(same.stdout.contains("the standby has the primary's signing keys"), "{same:?}");
    let new = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    std::fs::write(&key, new.serialize_pem())?;
    std::fs::write(&public, new.public_key_pem())?;
    pair.primary.kill_apiserver()?;
    let rotated = [("key", public), ("signing-key", key)]
        .map(|(flag, file)| format!("--service-account-{flag}-file={}", file.display()));
    pair.primary.start_apiserver_with(&rotated).await?;
    let other = pair.link.run("preflight", &flags).await?;
    ensure!(other.stdout.contains("lacks one of the primary's signing keys"), "{other:?}");
    Ok(())
}
