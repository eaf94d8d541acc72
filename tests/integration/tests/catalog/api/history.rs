//! Old versions and deleted objects.

use anyhow::{Context, Result};
use etcd_sync_catalog_core::decode::OLD_UID;
use etcd_sync_catalog_core::query::format_time;
use etcd_sync_harness::catalog::{Database, PRIMARY};
use serde_json::{Value, json};

use super::client::{RESOURCES, Server, encode};
use super::seed::{Seed, object};

#[tokio::test]
async fn deleted_volume_cannot_be_applied() -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let mut volume = object("v1/PersistentVolume", "disk");
    volume["spec"] = json!({"claimRef": {"namespace": "shop", "name": "data", "uid": "old"}});
    seed.put(PRIMARY, std::slice::from_ref(&volume)).await?;
    seed.delete(PRIMARY, &volume).await?;
    let server = Server::start(&seed.database, &[]).await?;
    let path = format!("{RESOURCES}/clusters/site-a/api/v1/persistentvolumes?removed=true");
    assert_eq!(server.admin.json(&path).await?["items"][0]["metadata"]["annotations"][OLD_UID], "true");
    for command in [&["search", "--removed"][..], &["history", PRIMARY, "persistentvolumes", "disk"]] {
        let output = seed.database.command(&[command, &["-o", "json"]].concat()).await?;
        assert!(output.stdout.contains(OLD_UID), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn old_object_versions_are_served_only_within_retained_history() -> Result<()> {
    let mut seed = Seed::new(Database::sqlite()?).await?;
    let (began_ms, mut map) = (seed.now_ms, object("v1/ConfigMap", "shop/settings"));
    let mut revisions = Vec::new();
    for value in ["a", "b", "c"] {
        seed.now_ms += 10_000;
        map["data"] = json!({"value": value});
        revisions.push(seed.put(PRIMARY, std::slice::from_ref(&map)).await?);
        seed.put(PRIMARY, &[object("v1/ConfigMap", "shop/other")]).await?;
    }
    seed.now_ms += 10_000;
    seed.delete(PRIMARY, &map).await?;
    let server = Server::start(&seed.database, &[]).await?;
    let (curl, maps) = (&server.admin, format!("{RESOURCES}/clusters/site-a/api/v1/namespaces/shop/configmaps"));
    let values = async |path: String| {
        let list = curl.json(&path).await?;
        anyhow::Ok(
            list["items"]
                .as_array()
                .context("no items")?
                .iter()
                .map(|item| item["data"]["value"].clone())
                .collect::<Value>(),
        )
    };
    let label = |text: &str| format!("labelSelector={}", encode(&format!("search.etcd-sync.io/{text}")));

    curl.refused(&format!("{maps}/settings"), 404, "not found").await?;
    for parameter in ["removed=true", &label("removed=true")] {
        assert_eq!(values(format!("{maps}?{parameter}")).await?, json!(["c"]));
    }
    for parameter in ["versions=true", &label("versions=true")] {
        assert_eq!(values(format!("{maps}/settings?{parameter}")).await?, json!(["c", "b", "a"]));
    }
    let first = curl.json(&format!("{maps}/settings?versions=true&limit=2&withRemainingCount=true")).await?;
    assert_eq!(first["metadata"]["remainingItemCount"], 1);
    let token = first["metadata"]["continue"].as_str().context("no token")?;
    assert_eq!(values(format!("{maps}/settings?versions=true&continue={token}")).await?, json!(["a"]));
    let annotation =
        |item: usize, name| &first["items"][item]["metadata"]["annotations"][format!("catalog.etcd-sync.io/{name}")];
    let time = |after_ms| format_time(began_ms + after_ms).replace('Z', ".000Z");
    assert_eq!(
        [annotation(0, "deleted-at"), annotation(1, "replaced-at")],
        [&json!(time(40_000)), &json!(time(30_000))]
    );

    let mut moved = object("v1/ConfigMap", "shop/moved");
    moved["metadata"]["uid"] = "uid-moved".into();
    seed.put_with(PRIMARY, std::slice::from_ref(&moved), |row| row.waiting = true).await?;
    seed.delete(PRIMARY, &moved).await?;
    seed.put(PRIMARY, &[moved]).await?;
    let moved = curl.json(&format!("{maps}/moved?versions=true")).await?;
    let waiting = |item: usize| &moved["items"][item]["metadata"]["annotations"]["catalog.etcd-sync.io/waiting"];
    assert_eq!([waiting(0), waiting(1)], [&Value::Null, &json!("true")]);
    let history = seed.database.command(&["history", PRIMARY, "configmaps", "shop/moved"]).await?;
    assert!(history.contains_text("moved to live") && !history.stdout.contains("deleted"), "{history:?}");

    for (parameter, value) in [
        (format!("at=revision:{}", revisions[1] - 1), "a"),
        (format!("at=revision:{}", revisions[1]), "b"),
        (format!("at={}", began_ms + 29_999), "b"),
        (format!("at={}", time(30_000)), "c"),
        (label(&format!("at={}", began_ms + 10_000)), "a"),
    ] {
        assert_eq!(curl.json(&format!("{maps}/settings?{parameter}")).await?["data"]["value"], value, "{parameter}");
    }
    curl.refused(&format!("{maps}/settings?at={}", began_ms + 40_000), 404, "retained history").await?;
    curl.refused(&format!("{maps}/never?versions=true"), 404, "not found").await?;
    curl.refused(&format!("{maps}?at=revision:101"), 400, "name of an object").await?;
    let oldest = format!("the oldest available time is {}", format_time(began_ms));
    for at in [(began_ms - 1).to_string(), "revision:99".to_owned()] {
        curl.refused(&format!("{maps}/settings?at={at}"), 410, &oldest).await?;
    }
    Ok(())
}
