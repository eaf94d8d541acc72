//! `status`, `/check` and the metrics lead with the state of the pair.

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::transcript;
use etcd_sync_pair::Side;

use super::{NAMES, SETTINGS, Sites};

#[tokio::test]
async fn status_starts_with_the_state_and_keeps_revisions_for_verbose() -> Result<()> {
    let sites = Sites::start(3).await?;
    let status = sites.run(&["status"]).await?;
    let lines: Vec<&str> = status.stdout.lines().collect();
    let start =
        ["STATE: replicating", "  site-b follows site-a.", "Direction     site-a -> site-b", "Lag           0 s"];
    ensure!(lines[..4] == start && lines[4].starts_with("Last check ") && status.stderr.is_empty(), "{status:?}");
    let verbose = sites.run(&["status", "--verbose"]).await?;
    for label in ["\nEpoch ", "\nCheckpoint ", "\nPrimary ID "] {
        ensure!(!status.stdout.contains(label) && verbose.stdout.contains(label), "{label}: {verbose:?}");
    }
    // The unit of the age varies.
    let age = lines[4].trim_start_matches("Last check").trim().split(" ago").next().unwrap_or_default();
    transcript::assert_matches_manual("status", &status.stdout, |text| text.replace(&format!("{age} ago"), "2.4 s ago"))
}

#[tokio::test]
async fn promoted_cluster_and_two_primaries_never_look_healthy() -> Result<()> {
    let sites = Sites::start(3).await?;
    ensure!(sites.monitor.http("/check?fail=1").await?.0 == 200);
    sites.fail_over(0).await?;
    let pair = |state| format!(r#"etcd_sync_monitor_pair_info{{state="{state}",source="site-a",target="site-b"}}"#);
    sites.await_metric(&pair("promoted"), 1.0).await?;
    let (code, text) = sites.monitor.http("/check?fail=1").await?;
    ensure!(code == 503 && text.starts_with("NOT PROTECTED: site-b serves without a standby\n"), "{code}: {text}");
    ensure!(text.contains("the primary (site-a) etcd"), "{text}");

    sites.link.primary.restart_all().await?;
    sites.link.primary.put("/app/here", "a").await?;
    sites.link.standby.put("/app/there", "b").await?;
    sites.await_metric(&pair("two-primaries"), 1.0).await?;
    ensure!(sites.monitor.metric("etcd_sync_monitor_protected").await == Some(0.0));
    ensure!(sites.monitor.metric(&pair("promoted")).await.is_none());
    let (code, text) = sites.monitor.http("/check?fail=1").await?;
    ensure!(code == 409, "{code}: {text}");
    for report in [text, sites.run(&["status"]).await?.stdout, sites.run(&["check"]).await?.stdout] {
        ensure!(report.starts_with("NOT PROTECTED: two primaries\n") && !report.contains("CONSISTENT"), "{report}");
    }
    Ok(())
}

#[tokio::test]
async fn check_repeats_its_verdict_after_a_long_list_of_keys() -> Result<()> {
    let sites = Sites::start(3).await?;
    for number in 0..30 {
        sites.link.standby.put(format!("/app/local-{number}"), "b").await?;
    }
    sites.fail_over(0).await?;
    sites.link.primary.restart_all().await?;
    let report = sites.run(&["check"]).await?.stdout;
    ensure!(report.contains("/app/local-29") && report.ends_with("\nNOT PROTECTED: two primaries\n"), "{report}");
    Ok(())
}

#[tokio::test]
async fn names_stay_with_their_clusters_if_only_the_endpoints_are_exchanged() -> Result<()> {
    let sites = Sites::start(3).await?;
    sites.fail_over(0).await?;
    sites.link.primary.restart_all().await?;
    let mut arguments = ["rejoin", "--dry-run", SETTINGS[0], NAMES[0], NAMES[1]].map(str::to_owned).to_vec();
    arguments.extend(sites.link.standby.flags(Side::Primary));
    arguments.extend(sites.link.primary.flags(Side::Standby));
    let plan = run_command(&arguments).await?;
    ensure!(plan.contains_text("site-a: is CHANGED") && plan.contains_text("are exchanged"), "{plan:?}");
    ensure!(plan.contains_text("make site-a the standby of site-b"), "{plan:?}");
    Ok(())
}
