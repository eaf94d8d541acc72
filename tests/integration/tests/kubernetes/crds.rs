//! The standby's API server follows the creation, update and deletion of CRDs on the primary.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, GROUP, crd, create_namespace_if_missing, custom};
use etcd_sync_harness::kube::{KubePair, path};
use serde_json::{Value, json};

const OBJECTS: usize = 20;

pub async fn standby_follows_crd_creation_update_and_deletion(pair: &KubePair) -> Result<()> {
    let primary = pair.primary.api();
    create_namespace_if_missing(primary, APPS).await?;
    create_crd(pair, "Former").await?;
    fill(pair, "Former").await?;
    let daemon = pair.sync(&[]).await?;
    let outcome = async {
        await_on_standby(pair, "CRDs and objects of the first sync", || await_served(pair, "formers", "v1", OBJECTS))
            .await?;

        create_crd(pair, "Later").await?;
        fill(pair, "Later").await?;
        await_on_standby(pair, "a new CRD with objects", || await_served(pair, "laters", "v1", OBJECTS)).await?;
        // kubectl needs discovery, which another controller updates later.
        await_until("kubectl shows them", WAIT_TIMEOUT, || async {
            let shown = pair.standby.kubectl(&["get", "laters", "-n", APPS, "-o", "name"]).await;
            let count = shown.map(|shown| shown.lines().count()).map_err(|error| error.to_string());
            Ok((count != Ok(OBJECTS)).then(|| format!("{count:?}")))
        })
        .await?;

        add_storage_version(pair).await?;
        let coloured = format!("/apis/{GROUP}/v2/namespaces/{APPS}/laters/coloured");
        await_on_standby(pair, "a new version and a new field", || async {
            let object = pair.standby.api().get(&coloured).await?.context("it is not served")?;
            ensure!(object["spec"]["colour"] == "green", "the field is absent");
            Ok(())
        })
        .await?;
        await_on_standby(pair, "all objects in the new version", || await_served(pair, "laters", "v2", OBJECTS + 1))
            .await?;

        let name = path(&crd("Later", "Namespaced"))?;
        primary.delete(&name).await?;
        await_on_standby(pair, "the end of a CRD", || async {
            ensure!(primary.get(&name).await?.is_none(), "the primary still has it");
            ensure!(pair.standby.api().get(&name).await?.is_none(), "the standby still has it");
            let served = pair.standby.api().get(&format!("/apis/{GROUP}/v1/laters")).await?;
            ensure!(served.is_none(), "it is still served");
            Ok(())
        })
        .await?;
        let remaining_keys = pair.standby_keys().await?;
        ensure!(
            !remaining_keys.keys().any(|key| key.starts_with(b"/registry/dr.example.com/laters/")),
            "objects are left"
        );
        await_served(pair, "formers", "v1", OBJECTS).await?;
        pair.await_same(WAIT_TIMEOUT).await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// A CRD whose spec has one field; others are pruned.
async fn create_crd(pair: &KubePair, kind: &str) -> Result<()> {
    let mut definition = crd(kind, "Namespaced");
    definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"] =
        json!({"type": "object", "properties": {"size": {"type": "integer"}}});
    pair.primary.api().create(&definition).await?;
    let plural = format!("{}s", kind.to_lowercase());
    await_until("the primary serves the new kind", WAIT_TIMEOUT, || async {
        let found = pair.primary.api().get(&format!("/apis/{GROUP}/v1/{plural}")).await?;
        Ok(found.is_none().then(|| "not found".to_owned()))
    })
    .await
}

async fn fill(pair: &KubePair, kind: &str) -> Result<()> {
    let objects: Vec<Value> =
        (0..OBJECTS).map(|number| custom(kind, APPS, &format!("object-{number:02}"), &[])).collect();
    pair.primary.api().create_all(&objects).await.map(drop)
}

/// Adds a new storage version with a new field, and an object that uses the field.
async fn add_storage_version(pair: &KubePair) -> Result<()> {
    let api = pair.primary.api();
    let name = path(&crd("Later", "Namespaced"))?;
    let mut versions = api.need(&name).await?["spec"]["versions"].take();
    let mut second = versions[0].clone();
    versions[0]["storage"] = json!(false);
    second["name"] = json!("v2");
    second["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]["colour"] = json!({"type": "string"});
    versions.as_array_mut().context("a CRD has versions")?.push(second);
    api.patch(&name, &json!({"spec": {"versions": versions}})).await?;
    let mut object = custom("Later", APPS, "coloured", &[]);
    object["apiVersion"] = json!(format!("{GROUP}/v2"));
    object["spec"]["colour"] = json!("green");
    await_until("the primary takes the new field", WAIT_TIMEOUT, || async {
        let created_object = api.create(&object).await?;
        if created_object["spec"]["colour"] == "green" {
            return Ok(None);
        }
        // The API server still used the old schema and pruned the field, so delete the object and retry.
        api.delete(&path(&object)?).await?;
        Ok(Some("it is pruned".to_owned()))
    })
    .await
}

async fn await_served(pair: &KubePair, plural: &str, version: &str, count: usize) -> Result<()> {
    let listed = format!("/apis/{GROUP}/{version}/namespaces/{APPS}/{plural}");
    let found = pair.standby.api().get(&listed).await?.context("it is not served")?;
    let items = found["items"].as_array().map_or(0, Vec::len);
    ensure!(items == count, "{items} of {count} objects");
    Ok(())
}

async fn await_on_standby<C, F>(pair: &KubePair, what: &str, mut condition: C) -> Result<()>
where
    C: FnMut() -> F,
    F: Future<Output = Result<()>>,
{
    let started_at = Instant::now();
    await_until(what, WAIT_TIMEOUT, || {
        let answer = condition();
        async move { answer.await.map(|()| None) }
    })
    .await?;
    println!("{what}: served after {:?}", started_at.elapsed());
    pair.caught_up().await
}
