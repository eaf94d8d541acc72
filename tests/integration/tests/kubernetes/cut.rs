//! A network partition looks like a failed primary, so a failover checks whether the workload clusters are reachable.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Output, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{ControlPlane, KubePair};
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::transcript::assert_one_screen;
use etcd_sync_harness::virtual_ip::VirtualIp;

/// Runs a failover with these workload kubeconfigs. Also returns its output as one text.
async fn failover(link: &Link, folder: &Path, kubeconfigs: &[&Path], last: &str) -> Result<(Output, String)> {
    let mut args = vec!["failover".to_owned()];
    args.extend(link.flags(&["--accept-unchecked", last]));
    args.push(format!("--journal-folder={}", folder.display()));
    args.extend(kubeconfigs.iter().map(|file| format!("--workload-kubeconfig={}", file.display())));
    let output = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(output.is_complete(), "{output:?}");
    let printed = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    Ok((output, printed))
}

/// Uses `plane` as the workload cluster, and kills its API server.
pub async fn failover_reports_workload_cluster_reachability(plane: &ControlPlane) -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.kill()?;
    link.expire_leader().await?;
    link.primary.kill_all()?;

    let folder = tempfile::tempdir()?;
    let file = |name: &str| folder.path().join(name);
    let (east, again, broken, hangs) =
        (plane.kubeconfig_file(), file("again.conf"), file("broken.conf"), file("hangs"));
    std::fs::copy(&east, &again)?;
    std::fs::write(&broken, "no kubeconfig")?;
    // Reading this FIFO blocks forever.
    ensure!(Command::new("mkfifo").arg(&hangs).status()?.success(), "there is no mkfifo");

    let (output, printed) = failover(&link, folder.path(), &[&east, &again], "--dry-run").await?;
    println!("{}", output.stdout);
    let (cut, _) = printed.split_once("Plan of run").context("there is a plan")?;
    ensure!(cut.contains("2 of 2 workload clusters reachable: this site is probably not cut off"), "{}", output.stdout);
    let (output, printed) = failover(&link, folder.path(), &[&east, &broken, &hangs], "--dry-run").await?;
    ensure!(printed.contains("1 of 1 workload cluster reachable"), "{}", output.stdout);
    ensure!(printed.contains("Not checked: 2 unusable kubeconfigs."), "{}", output.stdout);
    ensure!(output.stderr.contains("broken.conf cannot be used"), "{}", output.stderr);

    plane.kill_apiserver()?;
    let (output, printed) = failover(&link, folder.path(), &[&east, &again], "--dry-run").await?;
    println!("{}", output.stdout);
    let (cut, _) = printed.split_once("Plan of run").context("there is a plan")?;
    let warning = "WARNING: 0 of 2 workload clusters reachable from here. This site may be the one that is cut off.";
    ensure!(cut.contains(warning), "{}", output.stdout);
    assert_one_screen(&output.stdout)?;

    // Unreachable clusters cause a warning, but do not block the failover.
    let (output, printed) = failover(&link, folder.path(), &[&east, &broken, &hangs], "--yes").await?;
    ensure!(printed.contains("WARNING: 0 of 1 workload cluster reachable"), "{}", output.stdout);
    ensure!(printed.contains("The failover is complete"), "{}", output.stdout);
    Ok(())
}

/// Only the primary's etcd is unreachable, so a promotion would create two primaries.
pub async fn primary_with_a_ready_api_server_is_not_considered_down(pair: &KubePair) -> Result<()> {
    let daemon = pair.sync(&[]).await?;
    pair.caught_up().await?;
    daemon.kill()?;
    pair.link.expire_leader().await?;
    // Without the recorded addresses, as after an earlier release, the command cannot reach etcd at all.
    pair.link.standby.delete(&pair.link.keys.primary_addresses).await?;
    let (folder, nowhere) = (tempfile::tempdir()?, VirtualIp::new());
    let mut args = vec!["failover".to_owned()];
    args.extend(pair.flags(&["--yes", "--accept-unchecked"])?);
    args.retain(|flag| !flag.starts_with("--primary-endpoints="));
    args.extend([
        format!("--primary-endpoints=http://{}:2379", nowhere.address()),
        format!("--active-cluster-vip={}", pair.primary.address()),
        format!("--active-cluster-cacert={}", pair.primary.authority_file().display()),
        format!("--journal-folder={}", folder.path().display()),
    ]);
    let failover = async || run_command_with(&args, &[("ETCD_SYNC_SILENT_FOR", "1s")], WAIT_TIMEOUT).await;
    let role = async || anyhow::Ok(pair.link.standby.get(&pair.link.keys.role).await?.map(|role| role.value));
    let is_common = |flag: &&String| !["--yes", "--accept", "--journal"].iter().any(|own| flag.starts_with(own));
    let activate = [vec!["activate".to_owned()], args[1..].iter().filter(is_common).cloned().collect()].concat();
    let output = run_command_with(&activate, &[], WAIT_TIMEOUT).await?;
    ensure!(output.code == Some(1) && output.contains_text("the primary is up: its API server"), "{output:?}");
    let output = failover().await?;
    let printed = output.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(
        output.code == Some(1)
            && printed.contains("the primary is up: its API server")
            && printed.contains("although its etcd is not reachable"),
        "{output:?}"
    );
    ensure!(role().await?.is_some_and(|role| role == "standby"), "it was promoted: {output:?}");

    pair.primary.kill_apiserver()?;
    let output = failover().await?;
    ensure!(output.is_complete(), "{output:?}");
    ensure!(role().await?.is_some_and(|role| role == "primary"), "it was not promoted: {output:?}");
    Ok(())
}
