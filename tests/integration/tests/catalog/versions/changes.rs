//! Watches in converted versions, and changes of the served versions and of the redaction.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::PRIMARY;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::kube::objects::GROUP;
use serde_json::{Value, json};
use tokio::process::Command;

use super::manifests::custom_path;
use super::site::{ALL, LIMITED, Versions};
use crate::api::client::RESOURCES;
use crate::api::watch::lines::Lines;
use crate::controller::site::{NAMESPACE, WAIT_TIMEOUT, encode};

pub async fn watches_have_the_requested_version(fixture: &Versions) -> Result<()> {
    let path = |version: &str, plural: &str| format!("/apis/{version}/namespaces/{NAMESPACE}/{plural}");
    for (clusters, list, name, selector) in [
        ([PRIMARY, ALL], path("events.k8s.io/v1", "events"), "old", "regarding.name=a"),
        (
            [PRIMARY, ALL],
            path("autoscaling/v1", "horizontalpodautoscalers"),
            "full",
            "spec.targetCPUUtilizationPercentage=60",
        ),
        ([ALL, LIMITED], custom_path("v1", "widgets"), "parent", "spec.size=1"),
        ([ALL, LIMITED], custom_path("v2", "widgets"), "parent", "spec.capacity=1"),
    ] {
        let (object, mut watches) = (format!("{list}/{name}"), Vec::new());
        for cluster in clusters {
            let url = format!("{RESOURCES}{list}?clusters={cluster}&fieldSelector={selector},metadata.name={name}");
            let mut watch = Lines::watch(&fixture.server.admin, &url, "0")?;
            watch.expect(&[&format!("ADDED {cluster}/{NAMESPACE}/{name}")]).await?;
            watches.push((cluster, watch));
        }
        let label = selector.split('=').next().context("no field")?;
        // Kubernetes 1.34 rejects this autoscaler after a conversion to `v1` and back.
        let patched = object.replace("autoscaling/v1", "autoscaling/v2");
        fixture.site.api().patch(&patched, &json!({"metadata": {"labels": {label: "watched"}}})).await?;
        let mut expected = fixture.site.api().need(&object).await?;
        expected["metadata"] = Value::Null;
        for (cluster, mut watch) in watches {
            // Skip events for earlier changes that the feed had not stored yet.
            while watch.last["object"]["metadata"]["labels"][label].is_null() {
                watch.expect(&[&format!("MODIFIED {cluster}/{NAMESPACE}/{name}")]).await?;
            }
            watch.last["object"]["metadata"] = Value::Null;
            ensure!(watch.last["object"] == expected, "{cluster} {object}: {}", watch.last);
        }
    }
    Ok(())
}

pub async fn unreadable_crds_change_no_version(fixture: &Versions) -> Result<()> {
    let cluster = format!("/apis/cluster.clusterpedia.io/v1alpha2/pediaclusters/{ALL}");
    let spec = fixture.site.api().need(&cluster).await?["spec"].take();
    let token = encode(fixture.site.api().token(NAMESPACE, "limited").await?);
    fixture.site.change_cluster(ALL, json!({"tokenData": token})).await?;
    // Without access to the CRD, the feed must assume that Gadgets need a conversion, so it also stores `v2` copies.
    let sql = format!(
        "SELECT resource, version, count(*) FROM resources WHERE cluster = '{ALL}' AND etcd_key LIKE '@%'
        AND resource IN ('gadgets', 'widgets') GROUP BY 1, 2 ORDER BY 1, 2"
    );
    await_rows(fixture, &sql, "gadgets|v2|2\nwidgets|v2|2\n").await?;
    fixture.site.change_cluster(ALL, spec).await?;
    await_rows(fixture, &sql, "widgets|v2|2\n").await
}

pub async fn resource_served_again_has_no_deletions_in_history(fixture: &Versions) -> Result<()> {
    let crd = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/sprockets.{GROUP}");
    let mut versions = fixture.site.api().need(&crd).await?["spec"]["versions"].take();
    (versions[0]["served"], versions[1]["served"]) = (true.into(), true.into());
    fixture.site.api().patch(&crd, &json!({"spec": {"versions": versions}})).await?;
    let count = |table| format!("(SELECT count(*) FROM {table} WHERE cluster = '{ALL}' AND resource = 'sprockets')");
    await_rows(fixture, &format!("SELECT {}, {}", count("resources"), count("resource_history")), "4|0\n").await
}

pub async fn a_failed_discovery_deletes_no_version(fixture: &Versions) -> Result<()> {
    let (api, service) = (fixture.site.api(), format!("/apis/apiregistration.k8s.io/v1/apiservices/v2.{GROUP}"));
    let labels = json!({"kube-aggregator.kubernetes.io/automanaged": null});
    let spec = json!({"service": {"namespace": NAMESPACE, "name": "absent"}, "insecureSkipTLSVerify": true});
    let await_discovery = async |works: bool| {
        let path = format!("/apis/{GROUP}/v2");
        // Use POST, because the client retries a GET after status 503.
        let has_changed = || async { Ok((api.request("POST", &path, None).await?.status != 503) == works) };
        await_true("discovery changes", WAIT_TIMEOUT, has_changed).await
    };
    api.patch(&service, &json!({"metadata": {"labels": labels}, "spec": spec})).await?;
    await_discovery(false).await?;
    // This change restarts the feed, which then knows the versions only from the database.
    let entry = json!({"group": GROUP, "versions": ["v1", "v2"], "resources": ["widgets", "sprockets"]});
    fixture.site.change_cluster(LIMITED, json!({"syncResources": [entry]})).await?;
    await_rows(
        fixture,
        &format!("SELECT state LIKE '%cannot read %' FROM catalog_feeds WHERE cluster = '{LIMITED}'"),
        "1\n",
    )
    .await?;
    for version in ["v1", "v2"] {
        let history = fixture.stored(LIMITED, &custom_path(version, "widgets/child?versions=true")).await?;
        ensure!(history["items"].as_array().map(Vec::len) == Some(2), "{history}");
    }
    api.patch(&service, &json!({"spec": {"service": null, "insecureSkipTLSVerify": null}})).await?;
    await_discovery(true).await
}

/// Checks that a redacted resource is stored in only one API version, even if its PediaCluster is down when the rule is
/// added.
pub async fn a_redacted_resource_has_one_version(fixture: &mut Versions) -> Result<()> {
    let versions =
        "SELECT cluster, version, count(object ->> '$.spec.size'), count(object ->> '$.spec.capacity') FROM resources
        WHERE cluster IN ('all', 'limited') AND resource = 'sprockets' GROUP BY 1, 2 ORDER BY 1, 2";
    let cluster = format!("/apis/cluster.clusterpedia.io/v1alpha2/pediaclusters/{LIMITED}");
    let token = fixture.site.api().need(&cluster).await?["spec"]["tokenData"].take();
    await_rows(fixture, versions, "all|v1|2|0\nall|v2|0|2\nlimited|v1|2|0\nlimited|v2|0|2\n").await?;
    fixture.site.change_cluster(LIMITED, json!({"tokenData": encode("expired")})).await?;
    fixture.restart(&format!("--redact={GROUP}/sprockets:spec.capacity")).await?;
    await_rows(fixture, &versions.replace(", count(object ->> '$.spec.capacity')", ""), "all|v2|0\nlimited|v2|0\n")
        .await?;
    fixture.site.change_cluster(LIMITED, json!({"tokenData": token})).await?;
    await_rows(fixture, versions, "all|v2|0|0\nlimited|v2|0|0\n").await?;
    await_until("the status gives the reason", WAIT_TIMEOUT, || async {
        let status = fixture.site.api().need(&cluster).await?["status"].to_string();
        Ok((!status.contains("only one is read of sprockets")).then_some(status))
    })
    .await
}

async fn await_rows(fixture: &Versions, sql: &str, expected: &str) -> Result<()> {
    let file = fixture.server.catalog.database.file().context("no file")?;
    await_until(&format!("{sql} gives {expected}"), WAIT_TIMEOUT, || async {
        let output = Command::new("sqlite3").arg(&file).arg(sql).output().await?;
        Ok((output.stdout != expected.as_bytes()).then(|| format!("{output:?}")))
    })
    .await
}
