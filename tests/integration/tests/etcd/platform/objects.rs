//! The objects that the new primary needs besides those of Cluster API, and the preflight's list of the others.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::json;

use super::{SECRETS, key, labelled, put, start_pair, stream};

const SETTING: &str = "--workload-clusters";
const CONNECTORS: &str = "dex.coreos.com/connectors";

/// The fingerprint that release 0.6.0 records for [`SETTING`].
const EARLIER_SCOPE: &str = "29f27de95ff3ccf4";

#[tokio::test]
async fn each_global_keeps_its_workers_and_its_credential() -> Result<()> {
    let link = start_pair().await?;
    let machine = |name: &str| format!("/registry/platform.tkestack.io/machines/{name}");
    let value = |site: &str, kind: &str, cluster: &str| {
        let metadata = json!({"name": "any", "uid": site});
        let spec = json!({"clusterName": cluster});
        json!({"apiVersion": "platform.tkestack.io/v1", "kind": kind, "metadata": metadata, "spec": spec}).to_string()
    };
    let mut own = Vec::new();
    for (key, kind) in [
        (machine("worker-1"), "Machine"),
        ("/registry/platform.tkestack.io/clustercredentials/cc-global".to_owned(), "ClusterCredential"),
        (key(SECRETS, "tke-cluster-global"), "Secret"),
    ] {
        link.primary.put(&key, value("a", kind, "global")).await?;
        link.standby.put(&key, value("b", kind, "global")).await?;
        own.extend(link.standby.get(&key).await?);
    }
    link.standby.put(&machine("worker-2"), value("b", "Machine", "global")).await?;
    own.extend(link.standby.get(&machine("worker-2")).await?);
    link.primary.put(&machine("worker-3"), value("a", "Machine", "global")).await?;
    link.primary.put(&machine("of-shop"), value("a", "Machine", "shop")).await?;
    let _daemon = stream(&link, &[SETTING]).await?;
    ensure!(link.standby.get(&machine("of-shop")).await?.is_some());
    ensure!(link.standby.get(&machine("worker-3")).await?.is_none());

    link.primary.delete(machine("worker-1")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let prune = link.run("prune", &[SETTING, "--dry-run"]).await?;
    ensure!(prune.contains_text("0 of 0 surplus keys"), "{prune:?}");
    for stored in &own {
        assert_eq!(link.standby.get(&stored.key).await?.as_ref(), Some(stored));
    }
    Ok(())
}

#[tokio::test]
async fn link_of_the_previous_release_copies_the_new_objects_and_keeps_the_standbys_own() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[SETTING]).await?.terminate(WAIT_TIMEOUT).await?;
    // That release has passed these objects without a copy, and without an entry in the ledger.
    put(&link.primary, &key(CONNECTORS, "ldap"), json!({})).await?;
    put(&link.standby, &key(CONNECTORS, "own"), json!({})).await?;
    let mut checkpoint: Checkpoint = link.checkpoint().await?.context("the link has a checkpoint")?;
    checkpoint.scope = EARLIER_SCOPE.to_owned();
    checkpoint.revision.0 = link.primary.revision().await?;
    checkpoint.seen.0 = link.standby.revision().await?;
    link.standby.put(link.keys.checkpoint.clone(), checkpoint.encode()).await?;
    let check = link.run("check", &[SETTING]).await?;
    ensure!(check.contains_text("missed keys: 1"), "{check:?}");

    let _daemon = stream(&link, &[SETTING]).await?;
    for name in ["ldap", "own"] {
        ensure!(link.standby.get(&key(CONNECTORS, name)).await?.is_some(), "{name} is missing");
    }
    Ok(())
}

#[tokio::test]
async fn preflight_names_unknown_objects_and_ignore_lists_until_its_advice_is_followed() -> Result<()> {
    let link = start_pair().await?;
    let owned =
        json!({"metadata": {"ownerReferences": [{"apiVersion": "apps/v1", "kind": "Deployment", "name": "sentry"}]}});
    for (directory, name, object) in [
        ("ait.alauda.io/notifications", "on-call", json!({})),
        (SECRETS, "mail-server", json!({})),
        (SECRETS, "k8sadmin-1767225600", json!({})),
        (SECRETS, "plan", labelled("shop")),
        (SECRETS, "own-plan", labelled("global")),
        ("replicasets", "sentry-7d4b9", owned),
        ("dex.coreos.com/refreshtokens", "session", json!({})),
        (CONNECTORS, "ldap", json!({})),
    ] {
        put(&link.primary, &key(directory, name), object).await?;
    }
    // Only a copied owner leaves its dependent behind.
    let uid = format!("{}{}", link.primary.endpoint(0), key(SECRETS, "account"));
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "account", "uid": uid});
    put(&link.primary, &key(SECRETS, "account"), labelled("shop")).await?;
    put(&link.primary, &key("serviceaccounts", "dependent"), json!({"metadata": {"ownerReferences": [owner]}})).await?;
    let listed = format!("{}\r\n\r\n {}\r\n", key(SECRETS, "own-plan"), key(SECRETS, "plan"));
    let list =
        json!({"metadata": {"labels": {"etcd-sync.cpaas.io/enabled": "true"}}, "data": {"ignore-equal.txt": listed}});
    put(&link.standby, &key("configmaps", "baremetal-dr-rules"), list).await?;
    let daemon = stream(&link, &[SETTING]).await?;
    let ignore = format!("exclude key={}", key(SECRETS, "plan"));
    let before = link.run("preflight", &[SETTING]).await?;
    for expected in [
        "1 object of notifications.ait.alauda.io in cpaas-system (on-call)",
        "1 object of secrets in cpaas-system (mail-server)",
        "1 object of serviceaccounts in cpaas-system (dependent)",
        "cpaas-system/baremetal-dr-rules is for the vendor's synchronizer",
        &format!("add these rules on both clusters: `{ignore}`"),
    ] {
        ensure!(before.contains_text(expected), "{expected}: {before:?}");
    }
    ensure!(before.stdout.matches("only on the primary").count() == 3, "{before:?}");
    ensure!(!before.contains_text("own-plan"), "{before:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;

    let flags = [
        SETTING,
        "--rule=include notifications.ait.alauda.io namespace=cpaas-system name=on-call",
        "--rule=exclude secrets namespace=cpaas-system name=mail-server",
        "--rule=include serviceaccounts namespace=cpaas-system name=dependent",
        &format!("--rule={ignore}"),
    ];
    let _daemon = stream(&link, &flags).await?;
    let after = link.run("preflight", &[&flags[..], &["--verbose"]].concat()).await?;
    ensure!(!after.contains_text("only on the primary") && after.contains_text("None of its keys"), "{after:?}");
    Ok(())
}
