//! `etcd-sync plan` reports exactly the conflicts that the test creates between two real control planes.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{Api, KubePair, PairOptions, PlaneOptions, path};
use etcd_sync_harness::tools::KubernetesVersion;
use serde_json::{Value, json};

/// Text in a stored value that must not appear in any output.
const SECRET: &str = "c0nfidential";

#[tokio::test(flavor = "multi_thread")]
async fn plan_reports_exactly_the_existing_conflicts() -> Result<()> {
    let mut options = PairOptions::new();
    // Use the same Service CIDR, so that cluster IPs can collide, and different releases, so that storage versions
    // differ.
    options.standby.service_cidr = PlaneOptions::default().service_cidr;
    options.primary.version = KubernetesVersion::older();
    for plane in [&mut options.primary, &mut options.standby] {
        let device_classes =
            ["--feature-gates=DynamicResourceAllocation=true", "--runtime-config=resource.k8s.io/v1beta2=true"];
        plane.apiserver_args.extend(device_classes.map(str::to_owned));
    }
    let pair = KubePair::start(options).await?;
    let outcome = create_and_check_conflicts(&pair).await;
    pair.explain(None, outcome)
}

async fn create_and_check_conflicts(pair: &KubePair) -> Result<()> {
    let (primary, standby) = (pair.primary.api(), pair.standby.api());
    for name in ["apps", "cpaas-system"] {
        primary.create(&object("v1", "Namespace", None, name)).await?;
    }
    standby.create(&object("v1", "Namespace", None, "apps")).await?;
    for api in [primary, standby] {
        let account = "/api/v1/namespaces/apps/serviceaccounts/default";
        await_true("the namespace is set up", WAIT_TIMEOUT, || async { Ok(api.get(account).await?.is_some()) }).await?;
        api.create(&object("resource.k8s.io/v1beta2", "DeviceClass", None, "fast")).await?;
    }
    create_owner_conflicts(primary, standby).await?;
    create_service_conflicts(primary, standby).await?;
    create_volume_conflicts(primary, standby).await?;
    create_webhooks(primary).await?;
    create_crd_conflicts(primary).await?;
    create_terminating_objects(primary).await?;

    let before = (pair.link.primary.revision().await?, pair.link.standby.revision().await?);
    let plan = plan(pair, &["-o", "json"]).await?;
    let plan: Value = serde_json::from_str(&plan).context("the plan is no JSON")?;
    let mut found = BTreeMap::new();
    for group in plan["conflicts"].as_array().context("no conflicts")? {
        let examples = group["examples"].as_array().context("no examples")?;
        assert_eq!(group["count"], examples.len(), "{group:#}");
        let key = |example: &Value| example["key"].as_str().unwrap_or_default().replace("/registry/", "");
        let keys: Vec<String> = examples.iter().map(key).collect();
        found.insert(group["kind"].as_str().unwrap_or_default().to_owned(), keys);
    }
    let expected = [
        (
            "other-uid",
            vec![
                "configmaps/apps/owner",
                "deviceclasses/fast",
                "namespaces/apps",
                "persistentvolumeclaims/apps/data",
                "serviceaccounts/apps/default",
            ],
        ),
        ("owner-reference-absent", vec!["configmaps/apps/mixed"]),
        ("cluster-ip", vec!["services/specs/apps/web"]),
        ("node-port", vec!["services/specs/apps/web"]),
        ("volume-claim-other-uid", vec!["persistentvolumes/data"]),
        ("webhook-fail", vec!["validatingwebhookconfigurations/strict"]),
        ("webhook-ignore", vec!["mutatingwebhookconfigurations/lenient"]),
        ("conversion-webhook", vec!["apiextensions.k8s.io/customresourcedefinitions/converted.acme.example"]),
        ("namespace-deleting", vec!["namespaces/going"]),
        ("crd-deleting", vec!["apiextensions.k8s.io/customresourcedefinitions/goings.acme.example"]),
        ("storage-version", vec!["deviceclasses/fast"]),
        ("custom-version", vec!["acme.example/widgets/apps/old"]),
    ];
    let expected = expected.map(|(kind, keys)| (kind.to_owned(), keys.into_iter().map(str::to_owned).collect()));
    assert_eq!(found, BTreeMap::from(expected), "{:#}", plan["conflicts"]);
    let owner = &plan["conflicts"][0]["examples"][0];
    assert_eq!(owner["standby_keys"], json!(["/registry/configmaps/apps/of-the-standby"]), "{owner:#}");

    let table = plan_table(pair).await?;
    eprintln!("{table}");
    for part in [
        "Conflicts:",
        "10.96.77.7",
        "30777",
        "cert-manager/strict",
        "standby: /registry/services/specs/kube-system/dns",
    ] {
        assert!(table.contains(part), "{part} is not in:\n{table}");
    }
    assert!(!table.contains(SECRET) && !plan.to_string().contains(SECRET));
    // The control planes keep writing, so check for a checkpoint instead of comparing revisions.
    assert!(
        pair.link.standby.get("/etcd-sync/default/checkpoint").await?.is_none(),
        "a plan wrote something: {before:?}"
    );
    Ok(())
}

async fn plan(pair: &KubePair, more: &[&str]) -> Result<String> {
    let mut args = vec!["plan".to_owned()];
    args.extend(pair.flags(more)?);
    let output = run_command(&args).await?;
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    Ok(output.stdout)
}

async fn plan_table(pair: &KubePair) -> Result<String> {
    plan(pair, &["--verbose"]).await
}

fn object(api_version: &str, kind: &str, namespace: Option<&str>, name: &str) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"namespace": namespace, "name": name}})
}

fn with_fields(mut object: Value, fields: Value) -> Value {
    if let (Some(object), Value::Object(fields)) = (object.as_object_mut(), fields) {
        object.extend(fields);
    }
    object
}

/// Creates a ConfigMap and returns an owner reference to it.
async fn config_map(api: &Api, name: &str, owners: &[&Value]) -> Result<Value> {
    let mut map = with_fields(object("v1", "ConfigMap", Some("apps"), name), json!({"data": {"key": SECRET}}));
    map["metadata"]["ownerReferences"] = json!(owners);
    let created_object = api.create(&map).await?;
    Ok(json!({"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": created_object["metadata"]["uid"]}))
}

/// Creates ownership chains that end at a Node, which is not synchronized, and a same-name object with a dependent on
/// the standby.
async fn create_owner_conflicts(primary: &Api, standby: &Api) -> Result<()> {
    let node = primary.create(&object("v1", "Node", None, "machine")).await?;
    let node = json!({"apiVersion": "v1", "kind": "Node", "name": "machine", "uid": node["metadata"]["uid"]});
    let owner = config_map(primary, "owner", &[]).await?;
    config_map(primary, "sound", &[&owner]).await?;
    let blocked = config_map(primary, "blocked", &[&node]).await?;
    config_map(primary, "chained", &[&blocked]).await?;
    config_map(primary, "mixed", &[&owner, &blocked]).await?;
    let local_object = config_map(standby, "owner", &[]).await?;
    config_map(standby, "of-the-standby", &[&local_object]).await?;
    Ok(())
}

async fn create_service_conflicts(primary: &Api, standby: &Api) -> Result<()> {
    let service = |namespace, name, address: &str, port: u16| {
        let ports = json!([{"port": 80, "nodePort": port}]);
        let spec = json!({"spec": {"type": "NodePort", "clusterIP": address, "ports": ports}});
        with_fields(object("v1", "Service", Some(namespace), name), spec)
    };
    standby.create(&service("kube-system", "dns", "10.96.77.7", 30777)).await?;
    primary.create(&service("apps", "web", "10.96.77.7", 30777)).await?;
    primary.create(&service("apps", "sound", "10.96.77.8", 30778)).await?;
    let headless = json!({"spec": {"clusterIP": "None", "ports": [{"port": 80}]}});
    primary.create(&with_fields(object("v1", "Service", Some("apps"), "headless"), headless.clone())).await?;
    standby.create(&with_fields(object("v1", "Service", Some("kube-system"), "headless"), headless)).await?;
    Ok(())
}

/// Creates three bound volumes. One claim is in scope, one is in an excluded namespace, and one also exists on the
/// standby.
async fn create_volume_conflicts(primary: &Api, standby: &Api) -> Result<()> {
    let spec = json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/nowhere"},
        "persistentVolumeReclaimPolicy": "Retain", "storageClassName": ""});
    let claim = |namespace, name: &str| {
        let spec = json!({"spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "volumeName": name,
            "resources": {"requests": {"storage": "1Gi"}}}});
        with_fields(object("v1", "PersistentVolumeClaim", Some(namespace), name), spec)
    };
    for (namespace, name) in [("apps", "sound"), ("cpaas-system", "platform"), ("apps", "data")] {
        let volume = with_fields(object("v1", "PersistentVolume", None, name), json!({"spec": spec}));
        primary.create(&volume).await?;
        primary.create(&claim(namespace, name)).await?;
        let volume = path(&volume)?;
        let bound = || async { Ok(primary.need(&volume).await?["status"]["phase"] == "Bound") };
        await_true("the volume is bound", WAIT_TIMEOUT, bound).await?;
    }
    standby.create(&claim("apps", "data")).await?;
    Ok(())
}

async fn create_webhooks(primary: &Api) -> Result<()> {
    for (kind, name, namespace, policy) in [
        ("ValidatingWebhookConfiguration", "strict", "cert-manager", "Fail"),
        ("MutatingWebhookConfiguration", "lenient", "operators", "Ignore"),
        ("MutatingWebhookConfiguration", "sound", "apps", "Fail"),
    ] {
        let rules = json!([{"apiGroups": ["none.example"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["nothings"]}]);
        let hooks = json!({"webhooks": [{"name": "a.hook.example", "failurePolicy": policy, "sideEffects": "None",
            "admissionReviewVersions": ["v1"], "rules": rules,
            "clientConfig": {"service": {"namespace": namespace, "name": name}}}]});
        primary.create(&with_fields(object("admissionregistration.k8s.io/v1", kind, None, name), hooks)).await?;
    }
    Ok(())
}

fn definition(plural: &str, kind: &str, stored: &str, more: Value) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    let version = |name: &str| json!({"name": name, "served": true, "storage": name == stored, "schema": schema});
    let names =
        json!({"plural": plural, "singular": kind.to_lowercase(), "kind": kind, "listKind": format!("{kind}List")});
    let spec = json!({"group": "acme.example", "scope": "Namespaced", "names": names,
        "versions": [version("v1"), version("v1beta1")]});
    let name = format!("{plural}.acme.example");
    let crd = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", None, &name);
    with_fields(crd, json!({"spec": with_fields(spec, more)}))
}

/// Creates a CRD whose conversion webhook is in an excluded namespace, and a custom resource stored in a removed
/// version.
async fn create_crd_conflicts(primary: &Api) -> Result<()> {
    let client = json!({"service": {"namespace": "operators", "name": "converter"}});
    let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": client});
    let conversion = json!({"conversion": {"strategy": "Webhook", "webhook": webhook}});
    primary.create(&definition("converted", "Converted", "v1", conversion)).await?;

    let crd = definition("widgets", "Widget", "v1beta1", json!({}));
    primary.create(&crd).await?;
    let served = "/apis/acme.example/v1/namespaces/apps/widgets";
    await_true("widgets are served", WAIT_TIMEOUT, || async { Ok(primary.get(served).await?.is_some()) }).await?;
    primary.create(&object("acme.example/v1beta1", "Widget", Some("apps"), "old")).await?;
    let crd_path = path(&crd)?;
    let mut versions = definition("widgets", "Widget", "v1", json!({}))["spec"]["versions"].clone();
    primary.patch(&crd_path, &json!({"spec": {"versions": versions}})).await?;
    let stored = || async {
        // The API server adds the new stored version. The old one must be removed manually after a migration.
        let crd = primary.need(&crd_path).await?;
        Ok(crd["status"]["storedVersions"].as_array().is_some_and(|versions| versions.contains(&json!("v1"))))
    };
    await_true("v1 is the stored version", WAIT_TIMEOUT, stored).await?;
    primary.patch(&format!("{crd_path}/status"), &json!({"status": {"storedVersions": ["v1"]}})).await?;
    versions.as_array_mut().context("no versions")?.truncate(1);
    primary.patch(&crd_path, &json!({"spec": {"versions": versions}})).await?;
    primary.create(&object("acme.example/v1", "Widget", Some("apps"), "new")).await?;
    // Verify the effect that the plan predicts. With a limit, the API server reads etcd while its watch cache cannot
    // start. Without one, it answers 429, and the client retries until its timeout.
    let page = format!("{served}?limit=500");
    let list = || async { Ok(primary.request("GET", &page, None).await?.status >= 400) };
    await_true("one object in a version that is gone breaks the list", WAIT_TIMEOUT, list).await?;
    Ok(())
}

/// Creates a namespace and a CRD whose deletion is blocked by finalizers.
async fn create_terminating_objects(primary: &Api) -> Result<()> {
    let blocked = |mut object: Value| {
        object["metadata"]["finalizers"] = json!(["acme.example/hold"]);
        object
    };
    let namespace = object("v1", "Namespace", None, "going");
    primary.create(&namespace).await?;
    primary.create(&blocked(object("v1", "ConfigMap", Some("going"), "blocked"))).await?;
    let crd = blocked(definition("goings", "Going", "v1", json!({})));
    primary.create(&crd).await?;
    for object in [&namespace, &crd] {
        primary.delete(&path(object)?).await?;
    }
    Ok(())
}
