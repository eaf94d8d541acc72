//! Switching back with the configuration of the first switch.

use anyhow::ensure;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_pair::Side;

use super::*;

#[tokio::test]
async fn reverse_switchover_is_offered_but_scripts_need_switch_back_flag() -> Result<()> {
    let (link, daemon) = start_caught_up_link().await?;
    let folder = tempfile::tempdir()?;
    let switchover = async |more: &[&str]| {
        run(&link, "switchover", folder.path(), &[&["--yes", "--stop-writers-command=true"], more].concat()).await
    };
    let early = switchover(&["--switch-back"]).await?;
    ensure!(early.code == Some(1) && role(&link.standby, &link).await? == "standby", "{early:?}");
    let output = switchover(&[]).await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());

    let reversed = [link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat();
    let files = ["backup", "journal-folder"].map(|flag| format!("--{flag}={}", folder.path().join(flag).display()));
    let rejoin = [&["rejoin".to_owned(), "--yes".to_owned()], &reversed[..], &files].concat();
    let output = run_command_with(&rejoin, &[], WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    let daemon = Daemon::start(&reversed, &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.standby.put(&config_keys(1)[0], "second").await?;

    let repeated = switchover(&[]).await?;
    ensure!(repeated.code == Some(1) && repeated.contains_text("--switch-back"), "{repeated:?}");
    let terminal = Terminal::start(&command(&link, "switchover", folder.path(), &[]))?;
    terminal.wait_for("switches BACK", WAIT_TIMEOUT).await?;
    let (status, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(!status.success() && role(&link.primary, &link).await? == "standby", "{shown}");

    let output = switchover(&["--switch-back"]).await?;
    ensure!(output.is_complete() && output.contains_text("nothing was lost"), "{output:?}");
    ensure!(role(&link.primary, &link).await? == "primary");
    ensure!(link.primary.get(&config_keys(1)[0]).await?.is_some_and(|kv| kv.value == "second"));
    Ok(())
}
