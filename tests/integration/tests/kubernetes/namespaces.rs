//! Deleting a namespace on the primary deletes it and its contents on the standby, and nothing else.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT};
use etcd_sync_harness::kube::objects::{APPS, config_map, create_crds, custom, namespace, secret};
use etcd_sync_harness::kube::{KubePair, path};
use serde_json::json;

use crate::workloads;

const KEPT: &str = "kept";

pub async fn namespace_deletion_affects_only_that_namespace(pair: &KubePair) -> Result<()> {
    let primary = pair.primary.api();
    primary.create_all(&[namespace(APPS), namespace(KEPT)]).await?;
    create_crds(primary).await?;
    workloads::create(pair).await?;
    workloads::await_dependents(pair).await?;
    for name in [APPS, KEPT] {
        let mut blocked = config_map(name, "blocked", &[]);
        blocked["metadata"]["finalizers"] = json!(["example.com/hold"]);
        primary.create_all(&[blocked, secret(name, "word", &[]), custom("Widget", name, "one", &[])]).await?;
    }

    let daemon = pair.sync(&[&format!("--run-namespace={APPS},{KEPT}")]).await?;
    let outcome = async {
        // Wait for the pods and the root CA ConfigMap that the standby's controllers create.
        await_true("the standby's controllers act on the namespace", WAIT_TIMEOUT, || async {
            let keys = pair.standby_keys().await?;
            Ok(["/registry/pods/", "/registry/configmaps/"].iter().all(|kind| local(&keys, kind)))
        })
        .await?;
        let before = names(&pair.standby_keys().await?, |key| !is_in_namespace(key, APPS));

        primary.delete(&path(&namespace(APPS))?).await?;
        // The finalizer keeps the namespace terminating on both sides until it is removed.
        let blocked = path(&config_map(APPS, "blocked", &[]))?;
        primary.patch(&blocked, &json!({"metadata": {"finalizers": null}})).await?;
        let place = path(&namespace(APPS))?;
        await_true("the primary has ended the namespace", WAIT_TIMEOUT, || async {
            Ok(primary.get(&place).await?.is_none())
        })
        .await?;
        pair.caught_up().await?;
        await_until("nothing of the namespace is left", WAIT_TIMEOUT, || async {
            let remaining_keys = names(&pair.standby_keys().await?, |key| is_in_namespace(key, APPS));
            Ok((!remaining_keys.is_empty()).then(|| format!("{remaining_keys:?}")))
        })
        .await?;

        let after = names(&pair.standby_keys().await?, |_| true);
        let lost: Vec<_> = before.difference(&after).collect();
        ensure!(lost.is_empty(), "the standby also lost {lost:?}");
        pair.await_same(WAIT_TIMEOUT).await
    };
    pair.explain(Some(&daemon), outcome.await)
}

/// Whether the key of an object names this namespace, or is the namespace.
fn is_in_namespace(key: &[u8], namespace: &str) -> bool {
    key.split(|&byte| byte == b'/').any(|segment| segment == namespace.as_bytes())
}

fn local(keys: &Keys, kind: &str) -> bool {
    let begins = format!("{kind}{APPS}/");
    keys.keys().any(|key| key.starts_with(begins.as_bytes()) && (kind.contains("pods") || key.ends_with(b"ca.crt")))
}

/// The selected keys that have no etcd lease.
fn names(keys: &Keys, wanted: impl Fn(&Bytes) -> bool) -> BTreeSet<String> {
    keys.iter().filter(|(key, kv)| kv.lease == 0 && wanted(key)).map(|(key, _)| printable(key)).collect()
}
