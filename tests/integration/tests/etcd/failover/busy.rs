//! A switch succeeds although the synchronizer commits more often than the command can make a round trip.

use anyhow::{bail, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::format::ELECTION_SUFFIX;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_harness::compare::{Difference, await_true, dump, dump_standby};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::exact::put_all;
use etcd_sync_harness::link::registry;
use etcd_sync_harness::load::{Writer, WriterOptions};
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_pair::Side;
use tempfile::TempDir;

use super::*;
use crate::rewind::await_recording;

const FAILOVER: [&str; 3] = ["failover", "--accept-unchecked", "--despite-live-primary=lose its writes"];

const IDLE_KEY: &str = "/registry/configmaps/team-a/first";

/// Starts a link with a leader and a second replica that is ready to take its place.
async fn start_link() -> Result<(Link, [Daemon; 2])> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &[IDLE_KEY]).await?;
    let replica = |holder| link.daemon(&["--checkpoint-interval=100ms", holder]);
    let replicas = [replica("--holder=first")?, replica("--holder=second")?];
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_recording(&link).await?;
    Ok((link, replicas))
}

/// The command line of a switch from a distant host, and a client that keeps the primary busy.
struct BusySwitch {
    args: Vec<String>,
    writer: Writer,
    _relay: Relay,
    _folder: TempDir,
}

impl BusySwitch {
    async fn prepare(link: &Link, keys: Vec<Bytes>, args: &[&str]) -> Result<BusySwitch> {
        let folder = tempfile::tempdir()?;
        let options = RelayOptions { round_trip: Duration::from_millis(60), ..RelayOptions::default() };
        let relay = Relay::in_front_of(&link.standby, options).await?;
        let mut args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        args.extend(link.primary.flags(Side::Primary));
        args.extend([
            relay.flag(Side::Standby),
            "--yes".into(),
            format!("--journal-folder={}", folder.path().display()),
        ]);

        let load = WriterOptions { per_second: 25.0, delete_percent: 0, ..WriterOptions::new(keys) };
        let writer = Writer::start(link.primary.client(), load);
        Ok(BusySwitch { args, writer, _relay: relay, _folder: folder })
    }
}

/// Waits until the command is a candidate, with at most `ahead_max` candidates ahead of it. It polls often, and so returns
/// several round trips before the command's promotion.
async fn await_candidacy(link: &Link, ahead_max: usize) -> Result<()> {
    let poll = async {
        loop {
            let candidates = link.candidates().await?;
            if candidates.iter().position(|kv| kv.value == "switch-command").is_some_and(|ahead| ahead <= ahead_max) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, poll).await.context("the command did not take the leadership")?
}

/// Waits until a synchronizer has repaired [`IDLE_KEY`] and caught up.
async fn await_repair(link: &Link) -> Result<()> {
    let is_repaired = || async { Ok(link.standby.get(IDLE_KEY).await?.is_some()) };
    await_true("the deleted key is repaired", WAIT_TIMEOUT, is_repaired).await?;
    link.await_equal(WAIT_TIMEOUT).await
}

/// Runs a switch from a distant host while a client writes `keys`. Returns the recorded point of divergence, at which
/// the primary must equal the promoted cluster.
async fn switch_under_load(link: &Link, keys: Vec<Bytes>, args: &[&str]) -> Result<Revision> {
    let switch = BusySwitch::prepare(link, keys, args).await?;
    let output = run_command(&switch.args).await?;
    switch.writer.stop().await?;
    ensure!(output.is_complete(), "{output:?}");

    let promotion = link.standby.get(&link.keys.promotion).await?.context("there is no promotion")?;
    let revision = Promotion::decode(&promotion.value)?.revision;
    let expected = dump(&link.primary.client(), &registry(), revision.get()).await?;
    let difference = Difference::between(&expected, &dump_standby(&link.standby.client(), &link.keys, 0).await?);
    ensure!(difference.is_empty(), "{difference}");
    Ok(revision.get())
}

#[tokio::test(flavor = "multi_thread")]
async fn switchover_succeeds_while_keys_outside_the_scope_are_written() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    switch_under_load(&link, vec!["/other/key".into()], &["switchover", "--stop-writers-command=true"]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_succeeds_despite_a_busy_primary_and_more_candidates_than_fit_into_a_transaction() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    for index in 0..130 {
        let name = format!("{index:016x}{ELECTION_SUFFIX}");
        link.standby.put([&link.keys.leader_prefix, name.as_bytes()].concat(), "replica").await?;
    }
    switch_under_load(&link, config_keys(10), &FAILOVER).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_does_not_promote_over_a_deletion_that_its_takeover_leaves_unrepaired() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    let switch = BusySwitch::prepare(&link, config_keys(10), &FAILOVER).await?;
    let delete = async {
        await_candidacy(&link, usize::MAX).await?;
        link.standby.delete(IDLE_KEY).await
    };
    let (output, _) = tokio::try_join!(run_command(&switch.args), delete)?;
    switch.writer.stop().await?;

    if output.is_complete() {
        ensure!(link.standby.get(IDLE_KEY).await?.is_some(), "the key was not repaired in time: {output:?}");
    } else {
        ensure!(output.contains_text(IDLE_KEY), "{output:?}");
        await_repair(&link).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn replication_resumes_if_a_command_is_killed_while_it_leads() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    let switch = BusySwitch::prepare(&link, config_keys(10), &FAILOVER).await?;
    // Dropping the future kills the command.
    tokio::select! {
        output = run_command(&switch.args) => bail!("the command ended without leading: {output:?}"),
        led = await_candidacy(&link, 0) => led?,
    }
    link.standby.delete(IDLE_KEY).await?;
    switch.writer.stop().await?;

    await_repair(&link).await?;
    let output = run_command(&switch.args).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rewind_succeeds_despite_a_busy_primary() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    let folder = tempfile::tempdir()?;
    let target = link.primary.revision().await?;
    let to = format!("--to=revision:{target}");
    let backup = format!("--backup={}/newer.jsonl", folder.path().display());
    let revision = switch_under_load(&link, config_keys(10), &[&FAILOVER[..], &[&to, &backup]].concat()).await?;
    ensure!(revision == target, "promoted at {revision} instead of {target}");
    Ok(())
}
