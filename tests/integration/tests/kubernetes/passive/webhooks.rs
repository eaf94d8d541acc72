//! Webhooks whose backends have no pods on the standby, and the pod block as kubectl sees it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::pod_block::{LIFT_COMMAND, NAME};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, GROUP, config_map, crd, custom, owned_by, secret};
use etcd_sync_harness::kube::{PairOptions, path};
use serde_json::{Value, json};

use super::cut_power;
use super::steps::{await_copies, await_pod_block, run_shell};
use crate::fixture::{Fixture, Site, Sites};

/// A garbage collector that starts beside a resource that it cannot list waits 30 s for that list, several times.
const COLLECTOR_TIMEOUT: Duration = Duration::from_secs(240);
const WEBHOOK: &str = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations/policy";

async fn start_fixture() -> Result<Fixture> {
    let mut options = PairOptions::new();
    // The webhook's pods would run on the primary, and allow its writes.
    options.primary.apiserver_args.push("--disable-admission-plugins=ValidatingAdmissionWebhook".to_owned());
    Fixture::start_with(options).await
}

fn backend() -> Value {
    json!({"service": {"namespace": APPS, "name": "webhook"}})
}

/// A webhook that fails closed for this resource.
fn webhook(resource: &str) -> Value {
    let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": [resource]});
    let webhook = json!({
        "name": "policy.example.com", "clientConfig": backend(), "rules": [rule], "failurePolicy": "Fail",
        "sideEffects": "None", "admissionReviewVersions": ["v1"],
    });
    json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "policy"}, "webhooks": [webhook],
    })
}

pub fn deployment(namespace: &str) -> Value {
    let labels = json!({"app": "web"});
    let pod = json!({"containers": [{"name": "main", "image": "example.test/main"}]});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web", "namespace": namespace},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    })
}

pub async fn has_pods(site: Site<'_>, namespace: &str) -> Result<bool> {
    let pods = site.plane.api().need(&format!("/api/v1/namespaces/{namespace}/pods")).await?;
    Ok(pods["items"].as_array().is_some_and(|items| !items.is_empty()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn standby_works_without_the_backends_of_its_webhooks() -> Result<()> {
    let fixture = start_fixture().await?;
    let outcome = run_without_backends(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run_without_backends(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "webhook", "namespace": APPS},
        "spec": {"ports": [{"port": 443}]},
    });
    let api_service = json!({
        "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": "v1.metrics.example.com"},
        "spec": {
            "group": "metrics.example.com", "version": "v1", "service": backend()["service"],
            "groupPriorityMinimum": 100, "versionPriority": 100, "insecureSkipTLSVerify": true,
        },
    });
    a.plane.api().create_all(&[service, api_service.clone(), webhook("secrets")]).await?;
    create_converted_resource(a).await?;
    let daemon = sites.sync(a, b).await?;
    await_copies(a, b).await?;

    let api = b.plane.api();
    ensure!(api.get(WEBHOOK).await?.is_none() && api.get(&path(&api_service)?).await?.is_none());
    let own = api.create(&secret("default", "own", &[])).await.context("the standby's own write")?;
    ensure_conversion_does_no_harm(&sites, &own).await?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("ERROR")), "{}", daemon.tail());

    cut_power(a)?;
    let output = sites.command("failover", a, b, &["--yes", "--accept-unchecked"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    api.need(WEBHOOK).await?;
    api.need(&path(&api_service)?).await.map(drop)
}

/// Creates a Gadget that is stored as `v1`. Clients prefer `v2`, which needs the conversion webhook.
async fn create_converted_resource(site: Site<'_>) -> Result<()> {
    let api = site.plane.api();
    let mut definition = crd("Gadget", "Namespaced");
    let stored = definition["spec"]["versions"][0].clone();
    let preferred = json!({"name": "v2", "served": true, "storage": false, "schema": stored["schema"]});
    definition["spec"]["versions"] = json!([stored, preferred]);
    let webhook = json!({"conversionReviewVersions": ["v1"], "clientConfig": backend()});
    definition["spec"]["conversion"] = json!({"strategy": "Webhook", "webhook": webhook});
    api.create(&definition).await?;
    let gadget = custom("Gadget", APPS, "one", &[]);
    await_true("the Gadget is created", WAIT_TIMEOUT, || async { Ok(api.create(&gadget).await.is_ok()) }).await
}

/// Checks that a restarted garbage collector goes on, and keeps the dependents of an owner that it cannot read.
async fn ensure_conversion_does_no_harm(sites: &Sites<'_>, own: &Value) -> Result<()> {
    let Sites { a, b, .. } = *sites;
    let api = b.plane.api();
    let gadget = a.plane.api().need(&path(&custom("Gadget", APPS, "one", &[]))?).await?;
    let mut owner = owned_by(&gadget);
    owner["apiVersion"] = json!(format!("{GROUP}/v2"));
    let dependent = path(&a.plane.api().create(&config_map(APPS, "of-gadget", &[owner])).await?)?;
    await_copies(a, b).await?;
    let copied = api.need(&dependent).await?;

    b.plane.kill_controllers()?;
    let orphan = path(&api.create(&config_map("default", "orphan", &[owned_by(own)])).await?)?;
    api.delete(&path(own)?).await?;
    b.plane.start_controllers()?;
    let drill = sites.command("drill", a, b, &[]).await?;
    ensure!(drill.contains_text("while its conversion webhook has no pod") && drill.code != Some(2), "{drill:?}");
    await_true("the orphan is collected", COLLECTOR_TIMEOUT, || async { Ok(api.get(&orphan).await?.is_none()) })
        .await?;
    ensure!(api.need(&dependent).await? == copied, "the garbage collector has changed the dependent");
    api.need(&path(&gadget)?).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn block_is_restored_after_an_edit_and_can_be_lifted_by_hand() -> Result<()> {
    let fixture = start_fixture().await?;
    let outcome = run_by_hand(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run_by_hand(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    a.plane.api().create(&deployment(APPS)).await?;
    let daemon = sites.sync(a, b).await?;
    await_pod_block(b, APPS).await?;
    let binding = format!("/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings/{NAME}");
    let edit = json!({"spec": {"validationActions": ["Deny", "Audit"]}});
    b.plane.api().patch(&binding, &edit).await?;
    await_true("the binding is restored", WAIT_TIMEOUT, || async {
        Ok(b.plane.api().need(&binding).await?["spec"]["validationActions"] == json!(["Deny"]))
    })
    .await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    ensure!(!has_pods(b, APPS).await?);

    ensure!(include_str!("../../../../../docs/runbook.md").contains(LIFT_COMMAND));
    run_shell(b, LIFT_COMMAND)?;
    await_true("the Deployment has a pod", WAIT_TIMEOUT, || has_pods(b, APPS)).await
}
