//! Rehearsals from the console pods, where commands save values in etcd.

use anyhow::ensure;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::load::load;

use super::*;

const SECRET: &str = "/registry/secrets/team-a/revoked";
const LATE: &str = "/registry/configmaps/team-a/late";

async fn run_in_pod(link: &Link, name: &str, more: &[&str]) -> Result<Value> {
    let args = [&[name.to_owned()], &link.flags(more)[..], &["--yes".to_owned(), "-o=json".to_owned()]].concat();
    let output = run_command_with(&args, &[("KUBERNETES_SERVICE_HOST", "127.0.0.1")], WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    json(&output)
}

/// Replicates until the clusters are equal, and switches over. Returns the link in the other direction.
async fn switch_over(link: Link) -> Result<Link> {
    let (daemon, folder) = (link.daemon(&[])?, tempfile::tempdir()?);
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    // After a copy, a restarted synchronizer may first resync. It applies this write only after that.
    link.primary.put("/registry/configmaps/team-a/marker", "1").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let output = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(output.is_complete() && output.contains_text("nothing was lost"), "{output:?}\n{}", daemon.tail());
    daemon.terminate(WAIT_TIMEOUT).await?;
    Ok(Link { primary: link.standby, standby: link.primary, keys: link.keys })
}

async fn compact(cluster: &Cluster) -> Result<()> {
    cluster.compact(cluster.revision().await?).await
}

async fn start_with_data() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(5) {
        link.primary.put(&key, "first").await?;
    }
    Ok(link)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn older_values_are_saved_and_return_only_if_selected() -> Result<()> {
    let mut link = start_with_data().await?;
    let deleted = &config_keys(1)[0];
    // More keys than the synchronizer may save.
    let many = |value: &str| Vec::from_iter((0..1_100).map(|at| (format!("{LATE}-{at}").into_bytes(), value.into())));
    load(&link.primary.client(), many("first"), 2).await?;
    link = switch_over(link).await?;
    load(&link.primary.client(), many("second"), 2).await?;
    link.primary.delete(deleted).await?;
    compact(&link.primary).await?;
    let rejoined = run_in_pod(&link, "rejoin", &[]).await?;
    ensure!(rejoined["result"]["saved"] == 1_101, "{rejoined:#}");
    let offered = run_in_pod(&link, "restore", &["--saved", "--dry-run"]).await?;
    ensure!(offered["plan"] == serde_json::json!([]), "{offered:#}");

    let selection = format!("--below={}", str::from_utf8(deleted)?);
    let flags = ["--from=saved", &selection, "--other-values=restore", "--yes"];
    let restored = crate::rewind::rewind(&link, "restore", &flags).await?;
    ensure!(link.primary.get(deleted).await?.is_some_and(|kv| kv.value == "first"), "{restored:?}");
    switch_over(link).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn value_that_the_standby_lacked_at_the_promotion_is_saved() -> Result<()> {
    for is_compacted in [false, true] {
        let ((link, daemon), folder) = (start_caught_up_link().await?, tempfile::tempdir()?);
        kill_leader(&link, &daemon).await?;
        link.primary.kill_all()?;
        link.standby.delete(&config_keys(1)[0]).await?;
        // The failover would repair the key from the history.
        link.standby.put("compact_rev_key", "1").await?;
        compact(&link.standby).await?;
        let output = run(&link, "failover", folder.path(), &["--yes", "--accept-unchecked"]).await?;
        ensure!(output.is_complete(), "{output:?}");
        if is_compacted {
            link.standby.put(LATE, "1").await?;
            compact(&link.standby).await?;
        }
        link.primary.restart_all().await?;
        let rejoined = run_in_pod(&link, "rejoin", &[]).await?;
        ensure!(rejoined["result"]["saved"] == 1, "{rejoined:#}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_saved_value_of_a_key_neither_blocks_nor_overwrites() -> Result<()> {
    let mut link = start_with_data().await?;
    for value in ["older", "newer"] {
        link = switch_over(link).await?;
        link.standby.put(LATE, value).await?;
        ensure!(run_in_pod(&link, "rejoin", &[]).await?["result"]["saved"] == 1);
        link = switch_over(link).await?;
        run_in_pod(&link, "rejoin", &[]).await?;
    }
    // A live Secret shows that the primary can read unencrypted ones.
    link.primary.put("/registry/secrets/team-a/live", "1").await?;
    // An earlier release saved this value.
    link.primary.put(link.keys.saved_entry(SECRET.as_bytes()), "1").await?;
    let link = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    let flags = ["--saved", "--yes", "--other-values=restore", "--credentials=restore", "-o=json"];
    let restore = async || json(&link.run("restore", &flags).await?);
    let value = async |key: &str| anyhow::Ok(link.standby.get(key).await?.context("it is not restored")?.value);

    let restored = restore().await?;
    let reasons: Vec<&Value> = restored["savedBy"].as_array().into_iter().flatten().map(|run| &run["reason"]).collect();
    ensure!(reasons == ["not-replicated"; 2], "{restored:#}");
    ensure!(value(LATE).await? == "newer" && link.standby.get(SECRET).await?.is_none());
    link.standby.delete(LATE).await?;
    restore().await?;
    ensure!(value(LATE).await? == "older" && value(SECRET).await? == "1");
    Ok(())
}
