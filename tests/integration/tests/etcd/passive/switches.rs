//! Every promotion releases the holds after the activation, and every new standby gets them.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use etcd_sync_core::link::holds::RELEASE_COMMAND;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{ACTING, Link};

use super::{
    LEASE, downgrade, is_acting, is_blocked, is_held, is_passive, leader, promote_by_hand, start_pair, status, stream,
};

pub const FORCED: [&str; 3] = ["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];

/// Runs a command that keeps a journal. `save_flag` names the file for its saved values.
pub async fn run(link: &Link, command: &str, save_flag: Option<&str>, flags: &[&str]) -> Result<Output> {
    let folder = tempfile::tempdir()?;
    let mut more = vec![format!("--journal-folder={}", folder.path().display())];
    more.extend(save_flag.map(|flag| format!("{flag}={}", folder.path().join("saved").display())));
    link.run(command, &flags.iter().copied().chain(more.iter().map(String::as_str)).collect::<Vec<_>>()).await
}

/// Checks that `link.standby` acts, and that no hold was ever deleted there while it was a standby or objects waited.
async fn ensure_promoted(link: &Link) -> Result<()> {
    let mut is_primary = false;
    let mut waiting = BTreeSet::new();
    for event in link.standby_history(1).await? {
        let key = event.key().clone();
        match event.value() {
            Some(role) if key == link.keys.role => is_primary = role == b"primary",
            Some(_) if key.starts_with(&link.keys.waiting_prefix) => drop(waiting.insert(key)),
            None if key == LEASE => ensure!(is_primary && waiting.is_empty(), "released at {}", event.revision()),
            None => drop(waiting.remove(&key)),
            Some(_) => {}
        }
    }
    ensure!(is_acting(&link.standby).await? && status(link).await?["holds"] == 0);
    Ok(())
}

async fn fail_over(link: &Link) -> Result<()> {
    let failover = run(link, "failover", None, &FORCED).await?;
    ensure!(failover.is_complete() && failover.contains_text("1 hold released"), "{failover:?}");
    ensure_promoted(link).await
}

#[tokio::test]
async fn undo_and_discard_hold_the_controllers_without_a_synchronizer() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    fail_over(&link).await?;
    link.standby.put(LEASE, leader(1)).await?;
    let undo = link.run("undo", &["--yes"]).await?;
    ensure!(undo.code == Some(3) && is_held(&link.standby, LEASE).await?, "{undo:?}");
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(is_passive(&link, &link.standby).await?);

    fail_over(&link).await?;
    link.standby.put(LEASE, leader(1)).await?;
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let discard =
        run(&link, "discard", Some("--save-to"), &["--yes", "--stop-discarded-command=true", &cluster]).await?;
    ensure!(discard.code == Some(0) && is_passive(&link, &link.standby).await?, "{discard:?}");
    fail_over(&link).await
}

#[tokio::test]
async fn rejoin_holds_a_controller_that_has_not_started_on_the_new_primary_yet() -> Result<()> {
    const OWN: &str = "/registry/leases/only-here/operator";
    let mut link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    fail_over(&link).await?;
    link.primary.put(OWN, leader(1)).await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.code == Some(0) && is_passive(&link, &link.primary).await?, "{rejoin:?}");
    ensure!(!is_held(&link.primary, OWN).await? && is_acting(&link.standby).await?);

    // The platform's way back: users are switched by hand, and the rejoin promotes their cluster.
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes", "--already-switched", "--switched-back"]).await?;
    ensure!(rejoin.code == Some(0) && is_acting(&link.primary).await?, "{rejoin:?}");
    std::mem::swap(&mut link.primary, &mut link.standby);
    ensure_promoted(&link).await
}

#[tokio::test]
async fn rejoin_of_a_pair_without_guards_sets_all_of_them() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &ACTING).await?.terminate(WAIT_TIMEOUT).await?;
    downgrade(&link, None).await?;
    ensure!(run(&link, "failover", None, &FORCED).await?.is_complete());
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.code == Some(0) && is_passive(&link, &link.primary).await?, "{rejoin:?}");
    ensure!(is_blocked(&link.primary, "shop").await?);
    Ok(())
}

#[tokio::test]
async fn holds_that_a_promotion_has_left_are_reported_until_activate_releases_them() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let early = link.run("activate", &[]).await?;
    ensure!(early.code != Some(0) && is_passive(&link, &link.standby).await?, "{early:?}");
    promote_by_hand(&link).await?;

    let text = link.run("status", &[]).await?;
    ensure!(text.contains_text("HOLDS LEFT") && text.contains_text(RELEASE_COMMAND), "{text:?}");
    let monitor = link.monitor(&[])?;
    let counts = async |holds| Ok(monitor.metric("etcd_sync_monitor_holds").await == Some(holds));
    await_true("the monitor counts the hold", WAIT_TIMEOUT, || counts(1.0)).await?;
    let rejoin = run(&link, "rejoin", Some("--backup"), &["--yes"]).await?;
    ensure!(rejoin.code == Some(1) && rejoin.contains_text("shop/operator"), "{rejoin:?}");

    let activate = link.run("activate", &[]).await?;
    ensure!(activate.code == Some(0), "{activate:?}");
    await_true("the monitor counts no hold", WAIT_TIMEOUT, || counts(0.0)).await?;
    ensure_promoted(&link).await
}

#[tokio::test]
async fn uninstallation_releases_the_holds_only_with_a_promotion() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let refused = link.run("before-uninstall", &[]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("1 controller (shop/operator)"), "{refused:?}");
    ensure!(is_passive(&link, &link.standby).await?);

    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    let hook = link.run("before-uninstall", &["--silent-for=1s"]).await?;
    ensure!(hook.code == Some(0), "{hook:?}");
    ensure_promoted(&link).await
}

#[tokio::test]
async fn unlink_leaves_the_guards_and_a_later_pair_lifts_them() -> Result<()> {
    let link = start_pair().await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    let unlink = link.run("unlink", &["default", "--yes"]).await?;
    ensure!(unlink.code == Some(0) && unlink.contains_text(RELEASE_COMMAND), "{unlink:?}");
    ensure!(is_held(&link.standby, LEASE).await? && is_blocked(&link.standby, "shop").await?);
    let again = link.run("unlink", &["default", "--yes"]).await?;
    ensure!(again.code == Some(1) && again.contains_text("no record of a pair"), "{again:?}");

    link.primary.delete(LEASE).await?;
    stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    fail_over(&link).await
}
