//! Patches and preconditions.

use anyhow::{Result, ensure};
use etcd_sync_harness::kube::objects::config_map;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

use super::fixture::{Fixture, SHADOW};
use crate::proxy::client::expect;

pub async fn strategic_patches_match_the_api_servers(fixture: &Fixture) -> Result<()> {
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| json!({"name": name}));
    let container = json!({"name": "main", "image": "one", "args": ["x", "y"], "env": [a, b, c]});
    let object = json!({
        "apiVersion": "v1", "kind": "PodTemplate", "metadata": {"namespace": "default", "name": "patched"},
        "template": {
            "metadata": {"labels": {"a": "1", "b": "2"}, "finalizers": ["x/a", "x/b"]},
            "spec": {"containers": [container], "volumes": [{"name": "v", "emptyDir": {}}]},
        },
    });
    let with_defaults = fixture.api().create(&object).await?;
    fixture.expect("POST", "namespaces/default/podtemplates", &with_defaults, 201, "").await?;
    let client = fixture.admin("patcher", &fixture.parent.site.plane.address())?;
    let client = client.with("Content-Type", "application/strategic-merge-patch+json");
    let main = |mut fields: Value| {
        fields["name"] = "main".into();
        json!({"spec": {"containers": [fields]}})
    };
    for patch in [
        main(json!({"args": ["z"], "env": [d]})),
        main(json!({"env": [{"name": "b", "value": "1"}]})),
        main(json!({"env": [{"name": "b", "$patch": "delete"}]})),
        main(json!({"env": [d, {"$patch": "replace"}]})),
        main(json!({"$setElementOrder/env": [c, a, d, b], "env": [d]})),
        main(json!({"$setElementOrder/env": [c, b, a]})),
        main(json!({"$setElementOrder/env": [a, b, d], "env": [d]})),
        main(json!({"$setElementOrder/env": [b, c, d], "env": [d]})),
        main(json!({"$setElementOrder/env": [c, a]})),
        json!({"metadata": {"labels": {"a": null, "c": "3"}, "finalizers": ["x/c"]}}),
        json!({"metadata": {"labels": {"$patch": "replace", "c": "3"}, "$deleteFromPrimitiveList/finalizers": ["x/a"]}}),
        json!({"spec": {"volumes": [{"$retainKeys": ["name", "nfs"], "name": "v", "nfs": {"server": "s", "path": "/"}}]}}),
    ] {
        let result = async |root: &str| {
            let url = format!("{root}/namespaces/default/podtemplates/patched?dryRun=All");
            let text =
                expect(client.send("PATCH", &url, &json!({"template": patch}).to_string()).await?, 200, "").await?;
            anyhow::Ok(serde_json::from_str::<Value>(&text)?["template"].take())
        };
        let (real, shadow) = (result("/api/v1").await?, result(SHADOW).await?);
        ensure!(real == shadow, "{patch}:\n{real}\n{shadow}");
    }
    Ok(())
}

pub async fn concurrent_changes_are_not_lost(fixture: &Fixture) -> Result<()> {
    let (path, keys) = ("namespaces/busy/configmaps/a", ["a", "b", "c", "d", "e"]);
    let first = fixture.expect("POST", "namespaces/busy/configmaps", &config_map("busy", "a", &[]), 201, "").await?;
    try_join_all(keys.map(async |key| fixture.expect("PATCH", path, &json!({"data": {key: "1"}}), 200, "").await))
        .await?;
    fixture.expect("PUT", path, &first, 409, "Conflict").await?;
    fixture.expect("POST", "namespaces/busy/configmaps", &first, 409, "AlreadyExists").await?;
    fixture.expect("DELETE", path, &json!({"preconditions": {"uid": "other"}}), 409, "Conflict").await?;
    let last = fixture.expect("GET", path, &Value::Null, 200, "").await?;
    ensure!(keys.iter().all(|key| last["data"][key] == "1"), "{last}");
    ensure!(fixture.expect("PUT", path, &last, 200, "").await? == last, "an unchanged object got a new version");
    Ok(())
}
