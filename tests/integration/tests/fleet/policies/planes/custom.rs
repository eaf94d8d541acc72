//! Custom policies in `controller-manager`: updates, mistakes, limits, the role and deletion.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{objects, path};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::fixture::{CLUSTERS, Fixture, LIFECYCLES, NAMESPACE, POLICIES, grant};
use crate::policies::samples::{self, custom, encode, secret};

/// A placeholder API server URL. The test imports no resources, so it is never contacted.
const URL: &str = "https://127.0.0.1:1";
const TOKEN: &str = "s3cr3t-token";
const LAB: &str = "example-lab";

#[tokio::test]
async fn import_policy_syncs_pediaclusters_with_sources_and_reports_errors() -> Result<()> {
    let mut f = Fixture::start("controller-manager", &[]).await?;
    let lease = json!({
        "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "verbs": ["get", "update"],
        "resourceNames": ["etcd-sync-catalog-policies"],
    });
    f.site.create_missing(&grant("etcd-sync-catalog", lease)).await?;
    creation(&f).await.context("creation")?;
    updates(&f).await.context("updates")?;
    invalid_policies(&f).await.context("invalid policies")?;
    failed_renderings(&f).await.context("failed renderings")?;
    names(&f).await.context("names")?;
    shared_watch(&f).await.context("shared watch")?;
    deleted_policy(&f).await.context("deleted policy")?;
    gate(&f).await.context("gate")?;
    unreplicated_source(&f).await.context("unreplicated source")?;
    f.catalog.stop().await?;
    f.catalog.restart_with(&["--role-from=configmap"]).await?;
    role(&f).await.context("role")?;
    f.ensure_hidden(TOKEN).await
}

/// Applies the manual's example under another name and with some other fields.
async fn variant(f: &Fixture, name: &str, fields: Value) -> Result<()> {
    let mut policy = samples::documented()?.1;
    policy["metadata"]["name"] = json!(name);
    policy["spec"]["nameTemplate"] = json!(name.to_owned() + "-{{ .source.metadata.name }}");
    for (field, value) in fields.as_object().context("no fields")? {
        policy["spec"][field] = value.clone();
    }
    f.put(&policy).await
}

async fn rotate(f: &Fixture, token: &str) -> Result<()> {
    f.put(&secret("default", "login", &[("token", token)])).await?;
    f.await_object(CLUSTERS, LAB, "has the new token", |cluster| cluster["spec"]["tokenData"] == encode(token)).await
}

async fn creation(f: &Fixture) -> Result<()> {
    let ((role, policy), mut source) = (samples::documented()?, custom("lab", URL, "False"));
    source["metadata"]["labels"] = json!({"fleet.etcd-sync.io/cluster-local": "true"});
    // This Secret is too large for the cache.
    let login = secret("default", "login", &[("token", "first"), ("ca.crt", &"a".repeat(20_000))]);
    for object in [&samples::crd("platform.example.com", "v1", "Cluster"), &source, &login, &policy] {
        f.put(object).await?;
    }
    f.await_condition(POLICIES, "example", "Reconciling=False…may not watch…aggregate-to-import").await?;
    f.put(&role).await?;
    f.await_not_created(LAB, "WaitCreationCondition").await?;
    f.put(&custom("lab", URL, "True")).await?;
    f.await_condition(LIFECYCLES, LAB, "Created=True").await?;
    f.await_condition(POLICIES, "example", "Reconciling=True").await?;
    let (lifecycle, cluster) = (f.api().need(&format!("{LIFECYCLES}/{LAB}")).await?, f.cluster(LAB).await?);
    assert_eq!(cluster["metadata"]["ownerReferences"][0]["uid"], lifecycle["metadata"]["uid"]);
    assert_eq!(lifecycle["status"]["references"][0]["name"], "login");
    ensure!([lifecycle, cluster].iter().all(|object| object["metadata"]["labels"] == source["metadata"]["labels"]));
    Ok(())
}

async fn updates(f: &Fixture) -> Result<()> {
    f.api().delete(&format!("{CLUSTERS}/{LAB}")).await?;
    f.await_object(CLUSTERS, LAB, "is created again", Value::is_object).await?;
    f.api().patch(&format!("{CLUSTERS}/{LAB}"), &json!({"spec": {"syncResources": [], "keyData": "YQ=="}})).await?;
    let text = "<b>\"\n  shardingName: \u{1b}";
    f.put(&custom("lab", text, "False")).await?;
    f.await_object(CLUSTERS, LAB, "has the new address", |cluster| cluster["spec"]["apiserver"] == text).await?;
    rotate(f, TOKEN).await?;
    let spec = &f.cluster(LAB).await?["spec"];
    ensure!(spec["syncResources"] == json!([]) && spec["keyData"].is_null() && spec["shardingName"].is_null());

    // One source that cannot be parsed does not stop the others.
    let mut deep = custom("deep", URL, "True");
    deep["spec"] = (0..130).fold(json!(1), |inner, _| json!([inner]));
    f.put(&deep).await?;
    f.await_condition(POLICIES, "example", "Reconciling=False…deep exceeds the limit of 127 levels").await?;
    f.put(&custom("lab", URL, "True")).await?;
    f.await_object(CLUSTERS, LAB, "has the first address", |cluster| cluster["spec"]["apiserver"] == URL).await?;
    f.api().delete(&path(&deep)?).await.map(drop)
}

async fn invalid_policies(f: &Fixture) -> Result<()> {
    let references = |count: usize| {
        // Each reference gets its name from the one before it.
        Value::from_iter((1..=count).map(|n| {
            let name = format!("{{{{ .references.r{}.metadata.name }}}}{}", n - 1, if n == 1 { "login" } else { "" });
            json!({"key": format!("r{n}"), "group": "", "resource": "secrets", "namespaceTemplate": "default", "nameTemplate": name})
        }))
    };
    let condition = |bytes: usize| " ".repeat(bytes - 5) + "TRUE\n";
    variant(f, "test", json!({"references": references(32), "creationCondition": condition(64 << 10)})).await?;
    f.await_condition(LIFECYCLES, "test-lab", "Created=True").await?;
    for (fields, message) in [
        (json!({"references": references(33)}), "33 references exceed the limit of 32"),
        (json!({"creationCondition": condition((64 << 10) + 1)}), "spec.creationCondition: 65537 bytes…64 KiB"),
        (json!({"template": "spec:\n  {{ now }}"}), "spec.template: line 2: function now not defined"),
        (json!({"source": {"group": "", "resource": "absent"}}), "has no \"absent\""),
    ] {
        variant(f, "test", fields).await?;
        f.await_condition(POLICIES, "test", &format!("Validated=False…{message}")).await?;
    }
    f.cluster("test-lab").await?;
    f.api().delete(&format!("{CLUSTERS}/test-lab")).await.map(drop)
}

async fn failed_renderings(f: &Fixture) -> Result<()> {
    for (template, message) in [
        ("\n\n{{ range $token }}{{ end }}", "spec.template: line 3: range needs a list"),
        ("spec: [{{ $token }}", "not one YAML document"),
        (
            "metadata: {labels: {a: '{{ $token }}!'}}\nspec: {apiserver: a, syncResources: []}",
            "invalid: metadata.labels",
        ),
        ("{{ fail `<b>\u{1b}[2J` }}", "line 1: <b>\\u{1b}[2J"),
        ("{{ repeat 1048577 `a` }}", "limit of 1 MiB"),
        ("{{ define `r` }}{{ template `r` }}{{ end }}{{ template `r` }}", "limit of 100 nested calls"),
        ("{{ range 99999999999 }}{{ end }}", "limit of 1 s"),
    ] {
        let template = "{{ $token := b64dec .references.login.data.token }}".to_owned() + template;
        variant(f, "test", json!({"template": template})).await?;
        f.await_not_created("test-lab", &format!("…{message}")).await?;
        f.ensure_hidden(TOKEN).await?;
    }
    rotate(f, "beside-a-slow-policy").await
}

async fn names(f: &Fixture) -> Result<()> {
    variant(f, "test", json!({"nameTemplate": "<b>\u{1b}"})).await?;
    f.await_condition(POLICIES, "test", "Reconciling=False…lab: spec.nameTemplate: the name is invalid").await?;
    variant(f, "test", json!({"nameTemplate": LAB})).await?;
    f.await_condition(POLICIES, "test", "NameConflict…PediaClusterLifecycle example-lab").await?;
    f.await_deleted("test-lab").await?;

    let (version, spec) = ("cluster.clusterpedia.io/v1alpha2", json!({"syncResources": []}));
    f.put(&json!({"apiVersion": version, "kind": "PediaCluster", "metadata": {"name": "manual"}, "spec": spec}))
        .await?;
    variant(f, "test", json!({"nameTemplate": "manual"})).await?;
    f.await_condition(LIFECYCLES, "manual", "Created=False NameConflict").await?;

    let second = custom("second", URL, "True");
    f.put(&second).await?;
    f.await_condition(LIFECYCLES, "manual", "render the same name").await?;
    variant(f, "test", json!({"nameTemplate": "same"})).await?;
    f.await_condition(POLICIES, "test", "Reconciling=False NameConflict: lab, second render the same name").await?;
    ensure!(f.api().get(&format!("{LIFECYCLES}/same")).await?.is_none());
    f.api().delete(&path(&second)?).await?;
    f.await_condition(LIFECYCLES, "same", "Created=True").await?;
    assert_eq!(f.cluster("manual").await?["spec"], spec);
    Ok(())
}

async fn shared_watch(f: &Fixture) -> Result<()> {
    variant(f, "third", json!({})).await?;
    f.await_condition(LIFECYCLES, "third-lab", "Created=True").await?;
    let is_watch =
        |line: &&str| line.starts_with("apiserver_longrunning_requests") && line.contains("platform.example");
    await_until("three policies share one watch", WAIT_TIMEOUT, || async {
        let metrics = f.api().request("GET", "/metrics", None).await?;
        let line = metrics.text().lines().find(is_watch).context("no watch")?.to_owned();
        // The garbage collector may hold a second watch.
        Ok((!line.ends_with(" 1") && !line.ends_with(" 2")).then_some(line))
    })
    .await
}

async fn deleted_policy(f: &Fixture) -> Result<()> {
    f.api().delete(&format!("{POLICIES}/test")).await?;
    f.await_deleted("same").await?;

    let before = f.cluster("third-lab").await?;
    f.api().delete(&format!("{POLICIES}/third?propagationPolicy=Orphan")).await?;
    f.await_object(POLICIES, "third", "is deleted", Value::is_null).await?;
    variant(f, "third", json!({})).await?;
    f.await_object(LIFECYCLES, "third-lab", "is adopted", |it| it["metadata"]["ownerReferences"].is_array()).await?;
    assert_eq!(f.cluster("third-lab").await?["metadata"]["uid"], before["metadata"]["uid"]);
    Ok(())
}

/// The source is absent while the gate exists, as between a promotion and the activation.
async fn gate(f: &Fixture) -> Result<()> {
    let binding =
        format!("/apis/rbac.authorization.k8s.io/v1/namespaces/kube-public/rolebindings/etcd-sync-catalog-{NAMESPACE}");
    let (log, gate) = (&f.catalog.process, objects::config_map("kube-public", "etcd-sync", &[]));
    let source = custom("waiting", URL, "True");
    f.put(&source).await?;
    f.await_condition(LIFECYCLES, "example-waiting", "Created=True").await?;
    let mark = log.mark();
    f.put(&gate).await?;
    log.wait_line_from(mark, "stopped the policy controllers", WAIT_TIMEOUT).await?;
    let before = f.cluster("example-waiting").await?;
    f.api().delete(&path(&source)?).await?;

    let subjects = f.api().need(&binding).await?["subjects"].take();
    f.api().patch(&binding, &json!({"subjects": []})).await?;
    log.wait_line_from(mark, "cannot read the gate", WAIT_TIMEOUT).await?;
    f.api().delete(&path(&gate)?).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(f.cluster("example-waiting").await?["metadata"], before["metadata"]);

    f.api().patch(&binding, &json!({"subjects": subjects})).await?;
    f.await_deleted("example-waiting").await
}

/// After a failover, a lifecycle comes from the other cluster, and its source may exist only there.
async fn unreplicated_source(f: &Fixture) -> Result<()> {
    const NAME: &str = "example-remote";
    const SEEN_IN: &str = "catalog.etcd-sync.io/source-cluster";
    let (log, gate) = (&f.catalog.process, objects::config_map("kube-public", "etcd-sync", &[]));
    let source = custom("remote", URL, "True");
    f.put(&source).await?;
    f.await_condition(LIFECYCLES, NAME, "Created=True").await?;
    let mark = log.mark();
    f.put(&gate).await?;
    log.wait_line_from(mark, "stopped the policy controllers", WAIT_TIMEOUT).await?;
    let before = f.cluster(NAME).await?;
    f.api().patch(&format!("{LIFECYCLES}/{NAME}"), &json!({"metadata": {"annotations": {SEEN_IN: "other"}}})).await?;
    f.api().delete(&path(&source)?).await?;
    f.api().delete(&path(&gate)?).await?;
    f.await_condition(POLICIES, "example", "Reconciling=False SourceNotFound: remote").await?;
    assert_eq!(f.cluster(NAME).await?["metadata"], before["metadata"]);

    // Once this cluster has had the source, its deletion counts.
    f.put(&source).await?;
    let local = f.api().need("/api/v1/namespaces/kube-system").await?["metadata"]["uid"].take();
    f.await_object(LIFECYCLES, NAME, "names this cluster", |it| it["metadata"]["annotations"][SEEN_IN] == local)
        .await?;
    f.api().delete(&path(&source)?).await?;
    f.await_deleted(NAME).await
}

async fn role(f: &Fixture) -> Result<()> {
    let publish = async |role: &str, age: u64| {
        let data = json!({"role": role, "observedAt": (Timestamp::now() - Duration::from_secs(age)).to_string()});
        let metadata = json!({"namespace": NAMESPACE, "name": "etcd-sync-role"});
        f.put(&json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})).await
    };
    let log = &f.catalog.process;
    log.wait_line("became the leader", WAIT_TIMEOUT).await?;
    for (round, refused) in [None, Some(("standby", 0)), Some(("primary", 91))].into_iter().enumerate() {
        if let Some((role, age)) = refused {
            let mark = log.mark();
            publish(role, age).await?;
            log.wait_line_from(mark, "stopped the policy controllers", WAIT_TIMEOUT).await?;
        }
        let (token, before) = (format!("round-{round}"), f.cluster(LAB).await?);
        f.put(&secret("default", "login", &[("token", &token)])).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(f.cluster(LAB).await?["metadata"], before["metadata"]);
        await_true("the token is updated after the promotion", WAIT_TIMEOUT, || async {
            publish("primary", 0).await?;
            Ok(f.cluster(LAB).await?["spec"]["tokenData"] == encode(&token))
        })
        .await?;
    }
    Ok(())
}
