//! Behaviour that matters for services on ordinary hosts. `tests/packages/hosts` runs them under a real systemd.

use std::path::Path;
use std::time::Duration;

use etcd_sync_harness::daemon::{run_command_with, run_program};
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_harness::{isolation, soak};

use super::*;
use crate::rewind::{HEAD, await_recording, await_stored};

const MISMATCHED: &str = "etcd_sync_monitor_mismatched_keys";

#[tokio::test]
async fn invalid_settings_have_their_own_exit_code_only_in_a_service() -> Result<()> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, "primary-endpoint: a:1\n")?;
    let config = format!("--config={}", file.path().display());
    for (environment, code) in [(&[][..], 2), (&[("ETCD_SYNC_SERVICE", "1")], 78)] {
        let output = run_command_with(&["run".to_owned(), config.clone()], environment, WAIT_TIMEOUT).await?;
        ensure!(output.code == Some(code) && output.contains_text("did you mean"), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn pause_for_a_primary_with_only_plain_keys_names_the_settings() -> Result<()> {
    let link = link(ClusterOptions::default()).await?;
    await_ready(&link.daemon(&[])?, 503, "`all-keys: true`, or `prefix: none` and `plain-prefix`", WAIT_TIMEOUT).await
}

#[tokio::test]
async fn lag_is_no_mismatch_and_a_repaired_mismatch_is_forgotten() -> Result<()> {
    let link = link(ClusterOptions::default()).await?;
    link.primary.put("/shop/stock", "1").await?;
    let daemon = link.daemon(&SHOP)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.put("/shop/price", "not applied yet").await?;
    link.standby.put("/shop/stock", "edited").await?;
    let monitor = link.monitor(&[SHOP[0], SHOP[1], "--deep-check-interval=0", "--check-interval=1h"])?;
    await_ready(&monitor, 200, "", WAIT_TIMEOUT).await?;
    let (_, report) = monitor.http("/check?deep=1").await?;
    ensure!(report.contains("/shop/price") && monitor.metric(MISMATCHED).await == Some(1.0), "{report}");

    let _daemon = link.daemon(&SHOP)?;
    await_value(&link.standby, b"/shop/stock", Some("1")).await?;
    await_true("a comparison of keys clears the metric", WAIT_TIMEOUT, || async {
        monitor.http("/check").await?;
        Ok(monitor.metric(MISMATCHED).await == Some(0.0))
    })
    .await
}

#[tokio::test]
async fn idle_pair_rarely_writes_the_head_of_its_undo_log() -> Result<()> {
    let link = link(ClusterOptions::default()).await?;
    let _daemon = link.daemon(&SHOP)?;
    await_recording(&link).await?;
    let from = await_stored(&link).await?;
    let idle = soak::seconds(25, 180);
    tokio::time::sleep(idle + Duration::from_secs(1)).await;
    let history = link.standby_history(from).await?;
    let writes = history.iter().filter(|event| event.key() == HEAD.as_bytes()).count() as u64;
    ensure!(writes <= 3 + idle.as_secs() / 60, "{writes} writes in {idle:?}");
    Ok(())
}

#[tokio::test]
async fn preflight_warns_about_a_standby_that_has_not_compacted_for_hours() -> Result<()> {
    isolation::require_full_suite("faketime")?;
    let link = link(ClusterOptions::default()).await?;
    let _daemon = link.daemon(&SHOP)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let program = tools::etcd_sync()?.display().to_string();
    for (offset, is_warned) in [("+1h", false), ("+3h", true)] {
        let command = ["--exclude-monotonic", "-f", offset, &program, "preflight"].map(str::to_owned);
        let arguments = [&command[..], &link.flags(&SHOP)].concat();
        let output = run_program(Path::new("/usr/bin/faketime"), &arguments, &[], WAIT_TIMEOUT).await?;
        ensure!(output.contains_text("warn quota the standby has never compacted") == is_warned, "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn preflight_warns_about_keys_of_the_v2_api() -> Result<()> {
    for (tls, enable) in [(false, true), (true, true), (false, false)] {
        let extra_args = vec![format!("--enable-v2={enable}")];
        let old = ClusterOptions { version: EtcdVersion::V3_5, tls, extra_args, ..ClusterOptions::default() };
        let link = Link::start(old, ClusterOptions::default()).await?;
        let output = link.run("preflight", &SHOP).await?;
        ensure!(!output.contains_text("v2 API"), "{output:?}");
        if enable {
            let mut curl = tokio::process::Command::new("curl");
            curl.args(["-fsS", "-XPUT", "-dvalue=1", &format!("{}/v2/keys/old", link.primary.endpoint(0))]);
            for flag in link.primary.flags(Side::Primary) {
                let file = flag.strip_prefix("--primary-").and_then(|flag| flag.split_once('='));
                let file = file.filter(|(name, _)| ["cacert", "cert", "key"].contains(name));
                curl.args(file.iter().flat_map(|(name, path)| [format!("--{name}"), (*path).to_owned()]));
            }
            let written = curl.output().await?;
            ensure!(written.status.success(), "{written:?}");
            let output = link.run("preflight", &SHOP).await?;
            ensure!(output.contains_text("warn filtered not synchronized: the primary's keys of the v2"), "{output:?}");
        }
    }
    Ok(())
}
