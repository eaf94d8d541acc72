//! Requests that the shadow API refuses.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_fleet_api::apps::Manifest;
use etcd_sync_fleet_core::distribution::names::RESERVED_NAMESPACE;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::config_map;
use etcd_sync_harness::kube::path;
use http_body_util::BodyExt;
use serde_json::{Value, json};

use super::fixture::{Fixture, SHADOW};
use crate::gate;
use crate::proxy::client::{Client, expect};
use crate::proxy::fixture::{account, grant};

const MAPS: &str = "namespaces/limits/configmaps";

pub async fn bad_objects_are_refused(fixture: &Fixture) -> Result<()> {
    let path = format!("{MAPS}/a");
    let original = fixture.expect("POST", MAPS, &config_map("limits", "a", &[]), 201, "").await?;
    for (patch, status, part) in [
        (json!({"data": {"a": "x".repeat(1 << 20)}}), 413, "1 MiB"),
        (json!({"data": (0..100).fold(json!(1), |inner, _| json!([inner]))}), 400, "100 levels"),
        (json!({"data": {"not a key": ""}}), 422, "skip-validating"),
        (json!({"kind": "Secret"}), 400, "must be a ConfigMap"),
        (json!([]), 400, "must be a ConfigMap"),
        (json!({"metadata": 1}), 400, "metadata.name"),
        (json!({"metadata": {"name": "b"}}), 400, "name in the URL"),
        (json!({"metadata": {"name": "../a"}}), 400, "path segment"),
        (json!({"metadata": {"namespace": "b"}}), 400, "namespace in the URL"),
        (json!({"metadata": {"labels": {"a": 1}}}), 400, "must be strings"),
    ] {
        fixture.expect("PATCH", &path, &patch, status, part).await?;
    }
    let client = fixture.admin("careless", &fixture.parent.site.plane.address())?.below(&format!("{SHADOW}/{path}"));
    let copies = |count| {
        Value::from_iter(
            (0..count).map(|n| json!({"op": "copy", "from": "/metadata", "path": format!("/metadata/{n}")})),
        )
    };
    let tests = |count| json!(vec![json!({"op": "test", "path": "/kind", "value": "ConfigMap"}); count]);
    for (method, media_type, body, status, part) in [
        ("PATCH", "json-patch+json", copies(20), 413, "1 MiB"),
        ("PATCH", "json-patch+json", copies(21), 400, "20 may copy"),
        ("PATCH", "json-patch+json", tests(1000), 200, "ConfigMap"),
        ("PATCH", "json-patch+json", tests(1001), 400, "1000 operations"),
        ("PATCH", "strategic-merge-patch+json", json!({"$patch": 1}), 400, "directive"),
        ("PUT", "vnd.kubernetes.protobuf", json!("garbage"), 400, "malformed"),
        ("PUT", "json", json!("x".repeat(3 << 20)), 413, "3 MiB"),
    ] {
        let client = client.with("Content-Type", &format!("application/{media_type}"));
        expect(client.send(method, "", &body.to_string()).await?, status, part).await?;
    }
    ensure!(fixture.expect("GET", &path, &Value::Null, 200, "").await? == original);
    for (method, path, status) in [
        ("POST", "tokenreviews", 404),
        ("GET", "manifests", 404),
        ("GET", "pods?fieldSelector=a=b", 400),
        ("DELETE", MAPS, 405),
    ] {
        fixture.expect(method, path, &Value::Null, status, "Failure").await?;
    }
    let annotations = json!({"apps.clusternet.io/skip-validating": "true"});
    let unchecked = json!({"metadata": {"annotations": annotations}, "data": {"not a key": ""}});
    fixture.expect("PATCH", &path, &unchecked, 200, "not a key").await.map(drop)
}

pub async fn pages_are_limited(fixture: &Fixture) -> Result<()> {
    let manifests = Vec::from_iter((0..17).map(|number| {
        let mut object = config_map("large", &format!("c{number}"), &[]);
        object["data"] = json!({"a": "x".repeat(1_000_000)});
        json!(Manifest::new(RESERVED_NAMESPACE, "configmaps", object))
    }));
    fixture.api().create_all(&manifests).await?;
    fixture.expect("GET", "namespaces/large/configmaps", &Value::Null, 502, "limit of 16 MiB").await?;
    fixture.expect("GET", "namespaces/large/configmaps?limit=1", &Value::Null, 200, "ConfigMapList").await?;
    for manifest in &manifests {
        fixture.api().delete(&path(manifest)?).await?;
    }
    Ok(())
}

pub async fn users_stay_in_their_namespace(fixture: &Fixture) -> Result<()> {
    let site = &fixture.parent.site;
    let token = account(site, "tenant").await?;
    grant(site, "tenant", "list", ("shadow", "configmaps"), "default").await?;
    for address in [site.plane.address(), hub_address(fixture)] {
        let client = Client::new(&address, None)?.with_token(&token).below(SHADOW);
        client
            .expect("/namespaces/default/configmaps?fieldSelector=metadata.namespace=limits", 200, "\"items\":[]")
            .await?;
        client.expect(&format!("/{MAPS}"), 403, "tenant").await?;
    }
    Ok(())
}

pub async fn open_watches_are_limited(fixture: &Fixture) -> Result<()> {
    let path = format!(
        "{SHADOW}/pods?watch=1&sendInitialEvents=true&allowWatchBookmarks=true&resourceVersionMatch=NotOlderThan"
    );
    let (client, mut watches) = (fixture.admin("watcher", &hub_address(fixture))?, Vec::new());
    for _ in 0..200 {
        watches.push(client.send("GET", &path, "").await?);
    }
    let other = fixture.admin("latecomer", &hub_address(fixture))?;
    other.expect(&path, 429, "200 watches").await?;
    let frame = tokio::time::timeout(WAIT_TIMEOUT, watches[0].frame()).await?.context("the watch ended")??;
    let event: Value = serde_json::from_slice(&frame.into_data().unwrap_or_default())?;
    ensure!(event["type"] == "BOOKMARK" && event["object"]["kind"] == "Pod", "{event}");
    drop(watches);
    await_true("closed watches make room", WAIT_TIMEOUT, || async {
        Ok(other.send("GET", &path, "").await?.status() == 200)
    })
    .await
}

pub async fn each_user_has_a_rate_limit(fixture: &mut Fixture) -> Result<()> {
    let eager = restart(fixture, &["--feature-gates=ShadowAPI=true", "--max-shadow-rate=2"]).await?;
    // The hub answers this path without asking the parent.
    let (path, start) = ("/nodes/a/proxy", Instant::now());
    let refusal = loop {
        match eager.send("GET", path, "").await? {
            response if response.status() == 404 => {
                ensure!(start.elapsed() < WAIT_TIMEOUT, "all requests were admitted")
            }
            response => break response,
        }
    };
    expect(refusal, 429, "2 requests per second").await?;
    fixture.admin("other", &hub_address(fixture))?.below(SHADOW).expect(path, 404, "scale").await.map(drop)
}

pub async fn a_standby_refuses_writes_and_a_disabled_feature_gate_refuses_reads_too(
    fixture: &mut Fixture,
) -> Result<()> {
    fixture.parent.site.api().create(&gate()).await?;
    for (flags, read_status, message) in [
        (["--feature-gates=ShadowAPI=true", "--role-from=gate"], 200, "this cluster is a standby"),
        (["--feature-gates=ShadowAPI=false", "--role-from=none"], 503, "ShadowAPI=true"),
    ] {
        let client = restart(fixture, &flags).await?;
        expect(client.send("DELETE", &format!("/{MAPS}/a"), "").await?, 503, message).await?;
        client.expect(&format!("/{MAPS}/a"), read_status, "").await?;
    }
    Ok(())
}

/// Restarts the hub, and returns an administrator's client of its shadow API.
async fn restart(fixture: &mut Fixture, flags: &[&str]) -> Result<Client> {
    fixture.parent.hub.restart_with(flags).await?;
    let client = fixture.admin("writer", &hub_address(fixture))?.below(SHADOW);
    let serves = || async { client.expect("", 200, "APIResourceList").await.map(|_| None) };
    fixture.parent.hub.await_until("the hub serves discovery", serves).await?;
    Ok(client)
}

fn hub_address(fixture: &Fixture) -> String {
    format!("127.0.0.1:{}", fixture.parent.hub.secure_port())
}
