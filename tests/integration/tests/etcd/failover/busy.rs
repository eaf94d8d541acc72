//! A switch succeeds although the synchronizer commits more often than the command can make a round trip.

use anyhow::ensure;
use bytes::Bytes;
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::role::Promotion;
use etcd_sync_harness::compare::{Difference, dump, dump_standby};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::exact::put_all;
use etcd_sync_harness::link::registry;
use etcd_sync_harness::load::{Writer, WriterOptions};
use etcd_sync_harness::relay::{Relay, RelayOptions};
use etcd_sync_pair::Side;

use super::*;
use crate::rewind::await_recording;

const FAILOVER: [&str; 3] = ["failover", "--accept-unchecked", "--despite-live-primary=lose its writes"];

/// Starts a link with a leader and a second replica that is ready to take its place.
async fn start_link() -> Result<(Link, [Daemon; 2])> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &["/registry/configmaps/team-a/first"]).await?;
    let replica = |holder| link.daemon(&["--checkpoint-interval=100ms", holder]);
    let replicas = [replica("--holder=first")?, replica("--holder=second")?];
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_recording(&link).await?;
    Ok((link, replicas))
}

/// Runs a switch from a distant host while a client writes `keys`. Returns the recorded point of divergence, at which
/// the primary must equal the promoted cluster.
async fn switch_under_load(link: &Link, keys: Vec<Bytes>, args: &[&str]) -> Result<Revision> {
    let folder = tempfile::tempdir()?;
    let options = RelayOptions { round_trip: Duration::from_millis(60), ..RelayOptions::default() };
    let relay = Relay::in_front_of(&link.standby, options).await?;
    let mut args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
    args.extend(link.primary.flags(Side::Primary));
    args.extend([relay.flag(Side::Standby), "--yes".into(), format!("--journal-folder={}", folder.path().display())]);

    let load = WriterOptions { per_second: 25.0, delete_percent: 0, ..WriterOptions::new(keys) };
    let writer = Writer::start(link.primary.client(), load);
    let output = run_command(&args).await?;
    writer.stop().await?;
    ensure!(output.is_complete(), "{output:?}");

    let promotion = link.standby.get(&link.keys.promotion).await?.context("there is no promotion")?;
    let revision = Promotion::decode(&promotion.value)?.revision;
    let expected = dump(&link.primary.client(), &registry(), revision).await?;
    let difference = Difference::between(&expected, &dump_standby(&link.standby.client(), &link.keys, 0).await?);
    ensure!(difference.is_empty(), "{difference}");
    Ok(revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn switchover_succeeds_while_keys_outside_the_scope_are_written() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    switch_under_load(&link, vec!["/other/key".into()], &["switchover", "--stop-writers-command=true"]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failover_succeeds_despite_a_busy_primary() -> Result<()> {
    let (link, _replicas) = start_link().await?;
    switch_under_load(&link, config_keys(10), &FAILOVER).await?;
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
