//! Manual promotions, and the state that abandoned runs leave.

use anyhow::{Result, ensure};
use etcd_sync_harness::docs::{page, run_block};
use etcd_sync_model::journal::State;

use super::*;

const FAILING_STOP_COMMAND: &str = "--stop-writers-command=exit 1";

/// Swaps the two sides, as the flags of `rejoin` do.
fn reversed(link: Link) -> Link {
    let Link { primary, standby, keys } = link;
    Link { primary: standby, standby: primary, keys }
}

/// After a manual promotion during an open run, no advice may suggest starting the old primary's API servers.
#[tokio::test]
async fn a_promotion_by_hand_is_respected_and_the_old_primary_rejoins() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let failed = run(&link, "switchover", folder.path(), &["--yes", FAILING_STOP_COMMAND]).await?;
    ensure!(failed.code == Some(1) && role(&link.primary, &link).await?.starts_with("demoted:"), "{failed:?}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    let printed = run_block(&page("manual-steps.md"), "promotion-by-hand", &link.standby, &[]).await?;
    ensure!(
        printed.split_whitespace().eq(["SUCCESS", "OK", "OK"]) && role(&link.standby, &link).await? == "primary",
        "{printed}"
    );
    // The documented transaction succeeds only on a standby.
    let printed = run_block(&page("manual-steps.md"), "promotion-by-hand", &link.standby, &[]).await?;
    ensure!(printed.contains("FAILURE") && printed.trim_end().ends_with("primary"), "{printed}");

    let given_up = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(given_up.is_complete() && given_up.stdout.contains("is already the primary"), "{given_up:?}");
    ensure!(!given_up.stdout.contains("Start the primary's API servers"), "{given_up:?}");
    ensure!(role(&link.primary, &link).await?.starts_with("demoted:"), "the old primary's mark is gone");

    let link = reversed(link);
    let rejoined = run(&link, "rejoin", folder.path(), &["--yes"]).await?;
    ensure!(rejoined.is_complete(), "{rejoined:?}");
    link.await_equal(WAIT_TIMEOUT).await
}

/// The role was set manually, without a promotion record. The synchronizer therefore cannot tell the direction, and
/// must not overwrite a destination that may be the old primary.
#[tokio::test]
async fn replication_from_promoted_cluster_is_refused_if_promotion_record_is_missing() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.put(&link.keys.role, "primary").await?;
    link.primary.put("/registry/configmaps/team-a/later", "only here").await?;
    let link = reversed(link);
    let daemon = link.daemon(&[])?;
    daemon.wait_line("its key /etcd-sync/promotion, which names the old primary, is missing", WAIT_TIMEOUT).await?;
    ensure!(link.standby.get("/registry/configmaps/team-a/later").await?.is_some());
    ensure!(link.standby.get(&link.keys.role).await?.is_none(), "it became a standby");
    Ok(())
}

/// The run is abandoned while the primary hangs, so its mark can only be cleared after it recovers.
#[tokio::test]
async fn demotion_mark_of_abandoned_switchover_can_be_cleared_after_primary_recovers() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let failed = run(&link, "switchover", folder.path(), &["--yes", FAILING_STOP_COMMAND]).await?;
    ensure!(failed.code == Some(1), "{failed:?}");
    link.primary.pause_member(0)?;
    let given_up = run(&link, "journal", folder.path(), &["--abandon"]).await;
    link.primary.resume_member(0)?;
    let given_up = given_up?;
    ensure!(given_up.is_complete() && given_up.stdout.contains("could not be cleared"), "{given_up:?}");
    assert_fits(&given_up.stdout)?;

    let refused = run(&link, "switchover", folder.path(), &["--yes"]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("etcd-sync journal --abandon"), "{refused:?}");
    ensure!(!refused.stderr.contains("--accept role"), "{refused:?}");
    let abandon_output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(
        abandon_output.is_complete() && abandon_output.stdout.contains("no longer marked as demoted"),
        "{abandon_output:?}"
    );
    let rerun_output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(rerun_output.code == Some(1) && rerun_output.stderr.contains("nothing to abandon"), "{rerun_output:?}");
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let done = run(&link, "switchover", folder.path(), &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(done.is_complete(), "{done:?}");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 2 && runs[0].state == State::Abandoned && runs[1].state == State::Completed, "{runs:?}");
    Ok(())
}
