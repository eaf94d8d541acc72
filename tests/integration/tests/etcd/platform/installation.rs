//! Each cluster `global` keeps its own plugins and records.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::json;

use super::{key, put, start_pair, stream};

const RECORDS: [&str; 3] =
    ["auth.alauda.io/disabletokens", "ait.alauda.io/inspections", "ait.alauda.io/inspectiondetails"];

async fn install_plugin(etcd: &Cluster, name: &str, cluster: &str, plugin: &str) -> Result<String> {
    let key = format!("/registry/cluster.alauda.io/moduleinfoes/{name}");
    let labels = json!({"cpaas.io/cluster-name": cluster, "cpaas.io/module-name": plugin});
    put(etcd, &key, json!({"kind": "ModuleInfo", "metadata": {"labels": labels}})).await?;
    Ok(key)
}

#[tokio::test]
async fn plugins_of_global_stay_local_and_the_preflight_compares_them() -> Result<()> {
    let link = start_pair().await?;
    let mut own = Vec::new();
    for (name, plugin) in [("global-prometheus", "prometheus"), ("named-otherwise", "registry")] {
        install_plugin(&link.primary, name, "global", plugin).await?;
        own.extend(link.standby.get(install_plugin(&link.standby, name, "global", plugin).await?).await?);
    }
    let only_primary = install_plugin(&link.primary, "global-logs", "global", "logcenter").await?;
    install_plugin(&link.standby, "global-etcd-sync", "global", "etcd-sync").await?;
    let of_workload = install_plugin(&link.primary, "shop-prometheus", "shop", "prometheus").await?;
    let _daemon = stream(&link, &[]).await?;
    ensure!(link.standby.get(&of_workload).await?.is_some() && link.standby.get(&only_primary).await?.is_none());
    let preflight = link.run("preflight", &[]).await?;
    ensure!(preflight.contains_text("only the primary's cluster global has the plugin logcenter"), "{preflight:?}");
    ensure!(!preflight.contains_text("only the standby's") && !preflight.contains_text("plugin prometheus"));

    for stored in &own {
        link.primary.delete(&stored.key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for stored in &own {
        assert_eq!(link.standby.get(&stored.key).await?.as_ref(), Some(stored));
    }
    Ok(())
}

#[tokio::test]
async fn records_of_each_cluster_are_expected_surplus_and_pass_the_brake() -> Result<()> {
    let link = start_pair().await?;
    let keys: Vec<String> = RECORDS
        .iter()
        .flat_map(|directory| (0..25).map(move |number| format!("/registry/{directory}/r{number}")))
        .collect();
    for key in &keys {
        put(&link.primary, key, json!({})).await?;
    }
    let _daemon = stream(&link, &["--brake-keys=30", "--brake-percent=0"]).await?;
    for key in &keys {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;

    for directory in RECORDS {
        put(&link.standby, &format!("/registry/{directory}/own"), json!({})).await?;
    }
    await_true("the check explains the standby's records", WAIT_TIMEOUT, || async {
        let check = link.run("check", &[]).await?;
        Ok(check.stdout.matches("own  (expected: each cluster").count() == RECORDS.len()
            && !check.contains_text("prune"))
    })
    .await
}

#[tokio::test]
async fn operators_are_copied_without_their_copies_and_a_rule_copies_the_signing_key() -> Result<()> {
    let link = start_pair().await?;
    let operator = |name: &str| format!("/registry/operators.coreos.com/clusterserviceversions/shop/{name}");
    let copied = json!({"kind": "ClusterServiceVersion", "metadata": {"labels": {"olm.copiedFrom": "operators"}}});
    put(&link.primary, &operator("own.v1"), json!({"kind": "ClusterServiceVersion"})).await?;
    put(&link.primary, &operator("other.v1"), copied).await?;
    let signing_key = key("dex.coreos.com/signingkeies", "openid-connect-keys");
    put(&link.primary, &signing_key, json!({})).await?;
    let manual = include_str!("../../../../../docs/install-platform.md");
    let rule = manual.lines().find(|line| line.starts_with("include signingkeies")).unwrap_or_default();
    let _daemon = stream(&link, &[&format!("--rule={rule}")]).await?;
    for (key, is_copied) in [(operator("own.v1"), true), (operator("other.v1"), false), (signing_key, true)] {
        assert_eq!(link.standby.get(&key).await?.is_some(), is_copied, "{key}");
    }
    Ok(())
}
