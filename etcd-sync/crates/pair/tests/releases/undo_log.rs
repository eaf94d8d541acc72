//! An undo log that one release starts and another continues.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;

use crate::build::Build;
use crate::recording::text;
use crate::scenario::{SYNCHRONIZED, object};
use crate::{FOURTH, LAST};

const HEAD_KEY: &str = "/etcd-sync/default/undo-log/head";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn rewind_reaches_across_an_upgrade() -> Result<()> {
    for release in [FOURTH, LAST] {
        rewind_across(&Build::of_release(release)?, &Build::current()?).await.context(release)?;
    }
    Ok(())
}

/// Each build records an edit and a deletion, and then `second` rewinds all four.
async fn rewind_across(first: &Build, second: &Build) -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in SYNCHRONIZED {
        link.primary.put(key, object("ConfigMap", key, "original")).await?;
    }
    let to = format!("--to=revision:{}", link.primary.revision().await?);
    for (build, keys) in [first, second].into_iter().zip(SYNCHRONIZED.chunks(2)) {
        let daemon = build.start_caught_up_daemon(&link, &[]).await?;
        await_true("the undo log has started", WAIT_TIMEOUT, || async {
            Ok(text(&link.standby, HEAD_KEY).await?.is_some_and(|head| head.contains("earliest")))
        })
        .await?;
        link.primary.put(keys[0], object("ConfigMap", keys[0], "mistake")).await?;
        link.primary.delete(keys[1]).await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
    }

    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    second.json(&link, "failover", &[&to, &backup, "--yes", "--accept-unchecked"]).await?;
    for key in SYNCHRONIZED {
        ensure!(text(&link.standby, key).await? == Some(object("ConfigMap", key, "original")), "{key}");
    }
    Ok(())
}
