//! The reports of `preflight` and `failover` while the primary is down.

use anyhow::ensure;

use super::*;

/// The lines of one screen.
const LINES_MAX: usize = 30;

/// Checks that both forms of the preflight begin with `headline`.
async fn ensure_headline(link: &Link, headline: &str) -> Result<()> {
    let (plain, detailed) = tokio::try_join!(link.run("preflight", &[]), link.run("preflight", &["--for=failover"]))?;
    ensure!(plain.code == Some(2) && plain.stdout.lines().count() <= LINES_MAX, "{}", plain.stdout);
    for output in [plain, detailed] {
        ensure!(output.stdout.lines().next() == Some(headline), "{}", output.stdout);
        ensure!(!output.contains_text("Fix this") && output.contains_text("etcd-sync failover"), "{}", output.stdout);
        assert_fits(&output.stdout)?;
    }
    Ok(())
}

#[tokio::test]
async fn preflight_first_says_that_the_primary_is_down_and_whether_a_failover_is_ready() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    ensure_headline(&link, "THE PRIMARY IS DOWN. A failover is READY.").await?;
    let document = json(&link.run("preflight", &["-o=json"]).await?)?;
    ensure!(document["verdict"] == "fail" && document["failover"]["verdict"] == "ready", "{document:#}");
    let folder = tempfile::tempdir()?;
    let rehearsal = run(&link, "failover", folder.path(), &["--yes", "--dry-run"]).await?;
    ensure!(rehearsal.is_complete(), "{rehearsal:?}");

    link.standby.delete(&config_keys(1)[0]).await?;
    // The failover repairs that key.
    ensure_headline(&link, "THE PRIMARY IS DOWN. A failover is READY.").await?;

    link.standby.compact(link.standby.put("compact_rev_key", "1").await?).await?;
    ensure_headline(&link, "THE PRIMARY IS DOWN. A failover is READY, BUT UNCHECKED.").await
}

#[tokio::test]
async fn preflight_does_not_call_a_failover_ready_if_the_primary_only_lacks_a_quorum() -> Result<()> {
    let link = Link::start(ClusterOptions::three(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.lose_quorum().await?;
    let output = link.run("preflight", &[]).await?;
    let headline = "THE PRIMARY CANNOT BE READ. A failover would need your confirmation";
    ensure!(output.stdout.starts_with(headline), "{}", output.stdout);
    Ok(())
}

#[tokio::test]
async fn preflight_does_not_call_the_primary_down_while_the_synchronizer_reaches_it() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    link.await_contact(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    let stopped = etcd_sync_harness::etcd::Cluster::start(ClusterOptions::default()).await?;
    stopped.kill_all()?;
    let mut args = vec!["preflight".to_owned(), format!("--primary-endpoints={}", stopped.endpoint(0))];
    args.push(format!("--standby-endpoints={}", link.standby.endpoint(0)));
    let output = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(output.stdout.starts_with("THE PRIMARY CANNOT BE READ. A failover would refuse"), "{}", output.stdout);
    ensure!(output.contains_text("Connection refused"), "{}", output.stdout);
    Ok(())
}

#[tokio::test]
async fn failover_of_a_plain_pair_prints_at_most_25_lines() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/app/a", "first").await?;
    let daemon = link.daemon(&["--all-keys"])?;
    link.await_contact(WAIT_TIMEOUT).await?;
    link.record_check_result(&["--all-keys"]).await?;
    kill_leader(&link, &daemon).await?;
    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let output = run(&link, "failover", folder.path(), &["--all-keys", "--yes"]).await?;
    ensure!(output.is_complete() && output.stdout.lines().count() <= 25, "{output:?}");
    Ok(())
}
