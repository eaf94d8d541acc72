//! A program in an excluded namespace gets no empty list for objects that the primary creates later.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::json;

use super::switches::{FORCED, run};
use super::{object, start_pair, stream};

const DEFER: &str = "--defer=widgets.acme.io";
const ALLOW: &str = "--allow-reader=kube-system/dns";
const WIDGET: &str = "/registry/acme.io/widgets/shop/a";

/// Creates a CRD, and returns its key.
pub async fn define(cluster: &Cluster, group: &str, plural: &str, kind: &str) -> Result<String> {
    let mut definition = object("apiextensions.k8s.io/v1", "CustomResourceDefinition", plural);
    definition["spec"] = json!({"group": group, "scope": "Namespaced", "names": {"plural": plural, "kind": kind}});
    cluster.put(definition_key(group, plural), definition.to_string()).await?;
    Ok(definition_key(group, plural))
}

pub fn definition_key(group: &str, plural: &str) -> String {
    format!("/registry/apiextensions.k8s.io/customresourcedefinitions/{plural}.{group}")
}

/// Creates the account `kube-system/dns`, which may list all resources of these groups.
pub async fn add_reader(cluster: &Cluster, groups: &[&str]) -> Result<()> {
    const RBAC: &str = "rbac.authorization.k8s.io/v1";
    let mut role = object(RBAC, "ClusterRole", "dns");
    role["rules"] = json!([{"verbs": ["list"], "apiGroups": groups, "resources": ["*"]}]);
    let mut binding = object(RBAC, "ClusterRoleBinding", "dns");
    binding["roleRef"] = json!({"kind": "ClusterRole", "name": "dns"});
    binding["subjects"] = json!([{"kind": "ServiceAccount", "namespace": "kube-system", "name": "dns"}]);
    for (key, value) in [
        ("/registry/serviceaccounts/kube-system/dns", object("v1", "ServiceAccount", "dns")),
        ("/registry/clusterroles/dns", role),
        ("/registry/clusterrolebindings/dns", binding),
    ] {
        cluster.put(key, value.to_string()).await?;
    }
    Ok(())
}

#[tokio::test]
async fn new_definition_waits_until_its_reader_is_allowed() -> Result<()> {
    let link = start_pair().await?;
    for cluster in [&link.primary, &link.standby] {
        add_reader(cluster, &["acme.io"]).await?;
    }
    let daemon = stream(&link, &[DEFER]).await?;
    let watched = define(&link.primary, "acme.io", "widgets", "Widget").await?;
    let unwatched = define(&link.primary, "cluster.x-k8s.io", "machines", "Machine").await?;
    let of_live_objects = define(&link.primary, "acme.io", "gadgets", "Gadget").await?;
    link.primary.put(WIDGET, object("acme.io/v1", "Widget", "a").to_string()).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(&watched).await?.is_none());
    ensure!(link.standby.get(&unwatched).await?.is_some() && link.standby.get(&of_live_objects).await?.is_some());
    let check = link.run("check", &[DEFER]).await?;
    ensure!(check.code == Some(0), "{check:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;

    let _daemon = stream(&link, &[DEFER, ALLOW]).await?;
    await_true("the CRD is live", WAIT_TIMEOUT, || async { Ok(link.standby.get(&watched).await?.is_some()) }).await?;
    ensure!(link.standby.get(WIDGET).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn definition_without_objects_waits_after_a_new_setting() -> Result<()> {
    let link = start_pair().await?;
    let definition = define(&link.primary, "acme.io", "widgets", "Widget").await?;
    add_reader(&link.standby, &["acme.io"]).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(&definition).await?.is_some());
    let _daemon = stream(&link, &[DEFER]).await?;
    ensure!(link.standby.get(&definition).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn rejoin_treats_resources_without_objects_like_those_with_objects() -> Result<()> {
    let link = start_pair().await?;
    let definition = define(&link.primary, "acme.io", "widgets", "Widget").await?;
    add_reader(&link.primary, &["acme.io"]).await?;
    let daemon = stream(&link, &[DEFER]).await?;
    let failover = run(&link, "failover", None, &[&FORCED[..], &[DEFER]].concat()).await?;
    ensure!(failover.is_complete(), "{failover:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;

    add_reader(&link.primary, &["acme.io", "networking.k8s.io"]).await?;
    let refused = run(&link, "rejoin", Some("--backup"), &["--yes", DEFER]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("kube-system/dns (ingresses)"), "{refused:?}");

    add_reader(&link.primary, &["acme.io"]).await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes", DEFER]).await?;
    ensure!(rejoin.code == Some(0), "{rejoin:?}");
    ensure!(link.primary.get(&definition).await?.is_none(), "the old primary serves an empty list");
    Ok(())
}
