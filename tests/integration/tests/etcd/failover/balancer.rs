//! Failover when a load balancer accepts connections for dead members of the primary.

use anyhow::{Result, ensure};
use etcd_sync_harness::haproxy::Haproxy;
use etcd_sync_harness::terminal::Terminal;
use etcd_sync_pair::Side;

use super::*;

const SERVES_NOTHING: &str = "--despite-live-primary=it serves nothing";

/// A primary whose members are reached through a load balancer only, and a standby that has everything.
struct LoadBalancedLink {
    link: Link,
    flags: Vec<String>,
    daemon: Daemon,
    folder: tempfile::TempDir,
    balancer: Haproxy,
}

impl LoadBalancedLink {
    async fn start(primary: ClusterOptions) -> Result<LoadBalancedLink> {
        let link = Link::start(primary, ClusterOptions::default()).await?;
        for key in config_keys(3) {
            link.primary.put(&key, "first").await?;
        }
        let balancer = Haproxy::in_front_of(&link.primary).await?;
        let mut flags = link.primary.flags(Side::Primary);
        flags.retain(|flag| !flag.starts_with("--primary-endpoints"));
        flags.push(format!("--primary-endpoints={}", balancer.endpoint(&link.primary)));
        flags.extend(link.standby.flags(Side::Standby));
        let daemon = Daemon::start(&flags, &[])?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        Ok(LoadBalancedLink { link, flags, daemon, folder: tempfile::tempdir()?, balancer })
    }

    fn args(&self, more: &[&str]) -> Vec<String> {
        let folder = format!("--journal-folder={}", self.folder.path().display());
        let mut args = vec!["failover".to_owned(), "--accept-unchecked".to_owned(), folder];
        args.extend(self.flags.iter().cloned());
        args.extend(more.iter().map(|&flag| flag.to_owned()));
        args
    }

    async fn failover(&self, more: &[&str]) -> Result<Output> {
        run_command_with(&self.args(more), &[], WAIT_TIMEOUT).await
    }

    /// Leaves one member, and waits until the balancer sends every connection there.
    async fn lose_quorum(&self) -> Result<()> {
        self.link.primary.lose_quorum().await?;
        self.balancer.await_members_down(self.link.primary.members() - 1).await
    }

    async fn role(&self) -> Result<String> {
        role(&self.link.standby, &self.link).await
    }
}

/// The recommended topology, with all nodes down.
#[tokio::test]
async fn dead_members_behind_balancer_count_as_down() -> Result<()> {
    let pair = LoadBalancedLink::start(ClusterOptions { tls: true, ..ClusterOptions::default() }).await?;
    let output = pair.failover(&["--yes"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("its etcd accepts reads and writes"), "{output:?}");
    pair.link.primary.kill_all()?;
    let output = pair.failover(&["--yes", "--silent-for=4s"]).await?;
    ensure!(output.is_complete() && pair.role().await? == "primary", "{output:?}");
    ensure!(!journal(&pair.link).await?[0].accepted.live_primary, "{output:?}");
    Ok(())
}

/// The balancer and the member's kernel accept connections, but etcd never responds.
#[tokio::test]
async fn hung_member_behind_balancer_counts_as_down() -> Result<()> {
    let pair = LoadBalancedLink::start(ClusterOptions { tls: true, ..ClusterOptions::default() }).await?;
    pair.link.primary.pause_member(0)?;
    let output = pair.failover(&["--yes"]).await;
    pair.link.primary.resume_member(0)?;
    let output = output?;
    ensure!(output.is_complete() && pair.role().await? == "primary", "{output:?}");
    Ok(())
}

/// The last of three members responds, but has no quorum.
#[tokio::test]
async fn failover_needs_override_if_primary_lost_quorum_and_aborts_if_it_recovers() -> Result<()> {
    let pair = LoadBalancedLink::start(ClusterOptions { tls: true, ..ClusterOptions::three() }).await?;
    pair.lose_quorum().await?;
    let output = pair.failover(&["--yes"]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("no etcd member has a quorum"), "{output:?}");
    ensure!(output.stderr.contains("\"it serves nothing\"") && pair.role().await? == "standby", "{output:?}");

    // The primary recovers at the prompt, which invalidates the confirmation.
    let mut terminal = Terminal::start(&pair.args(&[]))?;
    terminal.wait_for("type \"it serves nothing\"", WAIT_TIMEOUT).await?;
    terminal.type_line("it serves nothing")?;
    terminal.wait_for("Type failover to continue", WAIT_TIMEOUT).await?;
    pair.link.primary.restart_all().await?;
    terminal.type_line("failover")?;
    let (status, printed) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(status.code() == Some(1) && printed.contains("responds again"), "{printed}");
    ensure!(pair.role().await? == "standby", "{printed}");

    pair.lose_quorum().await?;
    let output = pair.failover(&["--yes", SERVES_NOTHING]).await?;
    ensure!(output.is_complete() && pair.role().await? == "primary", "{output:?}");
    drop(pair.daemon);
    Ok(())
}

#[tokio::test]
async fn leader_election_does_not_count_as_outage() -> Result<()> {
    let pair = LoadBalancedLink::start(ClusterOptions { tls: true, ..ClusterOptions::three() }).await?;
    let status: Value = serde_json::from_str(&pair.link.primary.etcdctl(&["endpoint", "status", "-w=json"]).await?)?;
    let members = status.as_array().context("one for each member")?.iter();
    let leads = |member: &Value| member["Status"]["header"]["member_id"] == member["Status"]["leader"];
    let leader = members.map(leads).position(|leads| leads).context("there is a leader")?;
    pair.link.primary.kill_member(leader)?;
    let output = pair.failover(&["--yes", "--silent-for=30s", SERVES_NOTHING]).await?;
    ensure!(output.code == Some(1) && output.stderr.contains("its etcd accepts reads and writes"), "{output:?}");
    ensure!(pair.role().await? == "standby", "{output:?}");
    Ok(())
}
