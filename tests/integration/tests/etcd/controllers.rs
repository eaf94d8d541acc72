//! Controllers of both clusters concurrently create objects with the same names.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, KeyRange};
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{LIVE_OBJECTS, Link};
use serde_json::{Value, json};

const JOBS: &str = "/registry/jobs/apps/";

async fn start_streaming_link() -> Result<(Link, Daemon)> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/first", "1").await?;
    let daemon = link.daemon(&["--checkpoint-interval=100ms", LIVE_OBJECTS])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

fn object(kind: &str, metadata: &Value) -> String {
    json!({ "apiVersion": "batch/v1", "kind": kind, "metadata": metadata }).to_string()
}

fn job(uid: &str) -> String {
    object("Job", &json!({ "name": "any", "namespace": "apps", "uid": uid }))
}

/// The standby's watch events for each Job: the UID for a put, `None` for a deletion.
async fn uid_history(link: &Link) -> Result<BTreeMap<Bytes, Vec<Option<String>>>> {
    let mut lives: BTreeMap<Bytes, Vec<_>> = BTreeMap::new();
    let range = KeyRange::prefix(JOBS.as_bytes());
    for event in link.standby_history(1).await?.iter().filter(|event| range.contains(event.key())) {
        let uid = match event {
            Event::Put(kv) => {
                let value: Value = serde_json::from_slice(&kv.value)?;
                Some(value["metadata"]["uid"].as_str().context("it has a UID")?.to_owned())
            }
            Event::Delete { .. } => None,
        };
        lives.entry(event.key().clone()).or_default().push(uid);
    }
    Ok(lives)
}

/// Half of the Jobs are created on the standby first. The others are created on both clusters at nearly the same
/// moment.
#[tokio::test(flavor = "multi_thread")]
async fn standby_watchers_see_delete_then_create_when_object_uid_changes() -> Result<()> {
    const COUNT: usize = 60;
    let (link, daemon) = start_streaming_link().await?;
    let standby = link.standby.client();
    let key = |number: usize| format!("{JOBS}{number:02}");
    for number in (0..COUNT).step_by(2) {
        link.standby.put(key(number), job("here")).await?;
    }
    for number in 0..COUNT {
        // Create the key only if it is absent, as an API server does.
        let create = Txn {
            compares: vec![Compare::CreateRevision { key: key(number).into(), revision: 0 }],
            success: vec![Op::Put { key: key(number).into(), value: job("here").into(), lease: 0 }],
            failure: vec![],
        };
        tokio::try_join!(link.primary.put(key(number), job("primary")), standby.txn(create))?;
    }
    link.await_equal(WAIT_TIMEOUT).await?;
    let lives = uid_history(&link).await?;
    ensure!(lives.len() == COUNT);
    let mut replaced = 0;
    for (key, lives) in lives {
        for pair in lives.windows(2) {
            ensure!(pair[0].is_none() || pair[1].is_none(), "{key:?} was overwritten: {lives:?}");
            replaced += usize::from(pair[0].is_none());
        }
    }
    ensure!(replaced >= COUNT / 2, "{replaced} were replaced");
    ensure!(
        daemon.lines().iter().filter(|line| line.contains("Start Sync update")).count() == 1,
        "the session went on"
    );
    Ok(())
}

/// The object still has a finalizer on the primary. A controller has removed it on the standby.
#[tokio::test(flavor = "multi_thread")]
async fn object_terminating_on_primary_and_gone_on_standby_is_not_reported_missing() -> Result<()> {
    const KEY: &str = "/registry/acme.io/clusters/apps/blue";
    let (link, _daemon) = start_streaming_link().await?;
    let metadata = json!({
        "name": "blue", "namespace": "apps", "uid": "u-blue", "deletionTimestamp": "2026-01-02T03:04:05Z", "finalizers": ["acme.io/hold"],
    });
    link.primary.put(KEY, object("Cluster", &metadata)).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.standby.delete(KEY).await?;
    await_until("it comes back once", WAIT_TIMEOUT, || async {
        Ok(link.standby.get(KEY).await?.is_none().then(|| "it is away".to_owned()))
    })
    .await?;
    link.standby.delete(KEY).await?;
    let output = link.run("check", &["-o", "json"]).await?;
    let report: Value = serde_json::from_str(&output.stdout).context("no report")?;
    ensure!((output.code, &report["missed"]) == (Some(0), &json!(0)), "{report:#}");
    ensure!(report["beingDeletedKeys"] == json!([KEY]), "{report:#}");
    Ok(())
}
