//! Runs a first sync with an object of every stored kind, and compares the outcomes with docs/reference/resources.md.
//! `UPDATE_DOCS=1` rewrites that page. Review the diff.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::holds::HOLDER;
use etcd_sync_core::object::lease::Lease;
use etcd_sync_core::scope::directory::{is_cluster_scoped, keys_omit_group};
use etcd_sync_harness::docs;
use etcd_sync_harness::kube::objects::{APPS, namespace};
use etcd_sync_harness::kube::{ControlPlane, KubePair, PairOptions, built_in_samples};
use etcd_sync_harness::tools::KubernetesVersion;
use serde_json::{Value, json};

/// The releases that store a resource, whether it is synchronized, and the reason.
type Row = (BTreeSet<&'static str>, bool, String);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resource_table_matches_the_default_release() -> Result<()> {
    let (version, page) = (KubernetesVersion::default(), fs::read_to_string(docs::page("reference/resources.md"))?);
    let rows = page.lines().filter_map(|line| {
        let cells: Vec<&str> = line.strip_prefix("| `")?.strip_suffix(" |")?.splitn(4, " | ").collect();
        let [resource, versions, synchronized, reason] = cells[..] else { return None };
        let row = (resource.trim_end_matches('`').to_owned(), (synchronized == "yes", reason.to_owned()));
        (versions == "all" || versions.contains(version.line())).then_some(row)
    });
    let documented: BTreeMap<String, (bool, String)> = rows.collect();
    ensure!(documented.len() > 60, "docs/reference/resources.md has only {} kinds", documented.len());
    assert_eq!(
        sync_outcomes(version).await?,
        documented,
        "UPDATE_DOCS=1 scripts/suite --soak resources:: updates the page"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn resource_table_matches_all_releases() -> Result<()> {
    let mut rows: BTreeMap<String, Row> = BTreeMap::new();
    let all = [KubernetesVersion::V1_31, KubernetesVersion::V1_34, KubernetesVersion::V1_36, KubernetesVersion::V1_37];
    for version in all {
        for (resource, (synchronized, reason)) in sync_outcomes(version).await.with_context(|| version.line())? {
            let row = rows.entry(resource.clone()).or_insert_with(|| (BTreeSet::new(), synchronized, reason.clone()));
            ensure!((row.1, &row.2) == (synchronized, &reason), "{resource}: another verdict in {}", version.line());
            row.0.insert(version.line());
        }
    }
    ensure!(rows.len() > 60, "only {} kinds: {:?}", rows.len(), rows.keys());
    let mut page = "\
# Built-in resources

This generated table shows whether each built-in kind is synchronized with the default [scope](../scope.md). A test
creates one object of each kind through a real API server and synchronizes it. Single objects may still be filtered by
name or content. Some kinds [wait for the promotion](../concepts.md#waiting-objects).
The [cluster-local policy](scope.md#the-cluster-local-policy) explains what belongs to one cluster.
*All* means Kubernetes 1.31, 1.34, 1.36 and 1.37.

| resource | Kubernetes | synchronized | why |
|---|---|---|---|
"
    .to_owned();
    for (resource, (versions, synchronized, reason)) in rows {
        let versions = if versions.len() == all.len() { "all".to_owned() } else { Vec::from_iter(versions).join(", ") };
        page += &format!("| `{resource}` | {versions} | {} | {reason} |\n", if synchronized { "yes" } else { "no" });
    }
    let path = docs::page("reference/resources.md");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        fs::write(&path, &page)?;
    }
    ensure!(
        fs::read_to_string(&path)? == page,
        "docs/reference/resources.md says something else; UPDATE_DOCS=1 renews it:\n{page}"
    );
    Ok(())
}

/// The sync outcome for each resource of this release.
async fn sync_outcomes(version: KubernetesVersion) -> Result<BTreeMap<String, (bool, String)>> {
    let mut options = PairOptions::new();
    for plane in [&mut options.primary, &mut options.standby] {
        (plane.version, plane.controllers) = (version, false);
        plane.apiserver_args = vec![
            "--runtime-config=api/all=true".to_owned(),
            // Disable these admission plugins, because they need controllers and nodes, which this test does not run.
            "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition".to_owned(),
        ];
    }
    let pair = KubePair::start(options).await?;
    let outcome = async {
        pair.primary.api().create(&namespace(APPS)).await?;
        let created_objects = create_every_kind(&pair.primary, version).await?;
        let daemon = pair.sync(&[]).await?;
        pair.caught_up().await?;
        let explain: Vec<String> = created_objects.iter().map(|(_, key)| format!("--explain={key}")).collect();
        let explain: Vec<&str> = explain.iter().map(String::as_str).chain(["-o=json"]).collect();
        let output = pair.link.run("plan", &explain).await?;
        let explained: Vec<Value> = serde_json::from_str(&output.stdout).with_context(|| output.stderr.clone())?;
        let mut stored = pair.standby_keys().await?;
        // A hold has the key of the primary's Lease, but is no copy.
        stored.retain(|_, kv| Lease::decode(&kv.value).is_none_or(|lease| lease.holder != HOLDER));
        let standby_keys: BTreeSet<String> = stored.keys().map(|key| printable(key)).collect();
        let mut outcomes = BTreeMap::new();
        for ((resource, key), explained) in created_objects.into_iter().zip(explained) {
            let (synchronized, reason) =
                (explained["synchronized"] == true, explained["why"].as_str().context("a reason")?);
            // Deferred objects, such as volumes and their dependents, also count as synchronized.
            let waits = pair.link.standby.get(&pair.link.keys.waiting_entry(key.as_bytes())).await?.is_some();
            ensure!(
                synchronized == (standby_keys.contains(&key) || waits),
                "{key}: {explained}, and the standby has another answer"
            );
            let without_explanation = reason.split_once(": ").map_or(reason, |(reason, _)| reason);
            outcomes.insert(resource, (synchronized, without_explanation.to_owned()));
        }
        let report = pair.check(&["--deep"]).await?;
        ensure!(report["missed"] == 0 && report["mismatched"] == 0, "{report}");
        drop(daemon);
        Ok(outcomes)
    };
    pair.explain(None, outcome.await)
}

/// Creates an object of every served kind, and returns the resource and key of each.
async fn create_every_kind(plane: &ControlPlane, version: KubernetesVersion) -> Result<Vec<(String, String)>> {
    let mut created_objects = Vec::new();
    for one in built_in_samples(version)? {
        let group = if one.group.is_empty() { "/api".to_owned() } else { format!("/apis/{}", one.group) };
        let base = format!("{group}/{}", one.version);
        // A resource that is not served is not stored.
        let Some(served) = plane.api().get(&base).await? else { continue };
        let resources = served["resources"].as_array().cloned().unwrap_or_default();
        let Some(resource) = resources.into_iter().find(|found| found["name"] == one.resource) else { continue };
        let (mut object, is_namespaced) = (one.object, resource["namespaced"] == true);
        object["kind"] = resource["kind"].clone();
        let is_known = is_cluster_scoped(resource["kind"].as_str().unwrap_or_default()) != is_namespaced;
        ensure!(
            is_known || !keys_omit_group(&one.group),
            "as an owner it would be looked for in the wrong place: {resource}"
        );
        object["apiVersion"] = json!(base.trim_start_matches("/apis/").trim_start_matches("/api/"));
        let place = if is_namespaced { format!("{base}/namespaces/{APPS}") } else { base };
        let answer = plane.api().request("POST", &format!("{place}/{}", one.resource), Some(&object)).await?;
        ensure!([201, 409].contains(&answer.status), "{place}/{}: {}", one.resource, answer.text());
        if !one.key.is_empty() {
            created_objects.push((format!("{}.{}", one.resource, one.group).trim_end_matches('.').to_owned(), one.key));
        }
    }
    Ok(created_objects)
}
