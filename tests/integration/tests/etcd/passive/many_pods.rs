//! A switchover of a primary with many Pods.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::load::load;
use etcd_sync_harness::relay::{Breakpoint, HeldMessage, Relay, RelayOptions};
use etcd_sync_pair::Side;
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::sleep;

use super::switches::run;
use super::{create_namespace, is_blocked, pod, start_pair, stream};
use crate::waiting::{claim, put, volume};

const PODS: usize = 3_000;
const POD_BYTES: usize = 1_000;
const DIRECTORY: &str = "/registry/pods/apps/";

#[tokio::test(flavor = "multi_thread")]
async fn pods_are_not_read_in_the_write_pause_and_end_in_concurrent_batches() -> Result<()> {
    let link = start_pair().await?;
    let old = &link.primary;
    create_namespace(old, "apps", "uid-apps").await?;
    put(old, claim("data", Some("pv"))).await?;
    put(old, volume("pv", "disk", Some(("apps", "data", "uid-data")))).await?;
    let value = format!("{:POD_BYTES$}", pod("ReplicaSet")).into_bytes();
    let pods = (0..PODS).map(|index| (format!("{DIRECTORY}{index}").into_bytes(), value.clone()));
    load(&old.client(), pods.collect(), 2).await?;
    let _daemon = stream(&link, &[]).await?;

    let distant =
        RelayOptions { round_trip: Duration::from_millis(20), counted: &[b"/registry/pods/"], ..Default::default() };
    let round_trips = distant.round_trips.clone();
    let primary = Relay::in_front_of(old, distant).await?;
    let (held, mut messages) = unbounded_channel::<HeldMessage>();
    let breakpoint = Some(Breakpoint { fragment: b"/registry/persistentvolumes/pv", held, passes_others: true });
    let standby = Relay::in_front_of(&link.standby, RelayOptions { breakpoint, ..Default::default() }).await?;
    let folder = tempfile::tempdir()?;
    let gate = folder.path().join("gate");
    let flags = ["switchover", "--yes", "--accept=revisions", "--primary-compression=none"];
    let mut args = Vec::from(flags.map(str::to_owned));
    args.extend([
        primary.flag(Side::Primary),
        standby.flag(Side::Standby),
        format!("--journal-folder={}", folder.path().display()),
        format!("--stop-writers-command=touch {0}; while [ -e {0} ]; do sleep 0.1; done", gate.display()),
    ]);

    let (mut at_stop, mut at_activation) = (None, None);
    let stop_writers = async {
        await_true("the writers are being stopped", WAIT_TIMEOUT, || async { Ok(gate.exists()) }).await?;
        at_stop = Some(old.sent_bytes().await?);
        anyhow::Ok(std::fs::remove_file(&gate)?)
    };
    let hold_activation = async {
        while let Some(message) = messages.recv().await {
            let role = link.standby.get(&link.keys.role).await?;
            if at_activation.is_none() && role.is_some_and(|role| role.value == "primary") {
                await_true("the old primary has the block", WAIT_TIMEOUT, || is_blocked(old, "apps")).await?;
                // A reading of the Pods would begin now.
                sleep(Duration::from_secs(1)).await;
                at_activation = Some((old.sent_bytes().await?, round_trips.count()));
            }
            message.release();
        }
        anyhow::Ok(())
    };
    let (output, stopped) = tokio::select! {
        results = async { tokio::join!(run_command(&args), stop_writers) } => results,
        result = hold_activation => anyhow::bail!("the activation cannot be paused: {result:?}"),
    };
    let output = output?;
    ensure!(output.is_complete(), "{output:?}");
    stopped?;

    let (at_stop, (sent, trips)) = at_stop.zip(at_activation).context("the pause was not measured")?;
    let (pause_bytes, ending_trips) = (sent - at_stop, round_trips.count() - trips);
    println!("{PODS} Pods: {pause_bytes} bytes from the primary in the pause, {ending_trips} round trips to end them");
    ensure!(pause_bytes < (PODS * POD_BYTES / 20) as u64 && ending_trips < 45);
    let ending_bytes = old.sent_bytes().await? - sent;
    ensure!(ending_bytes < (PODS * POD_BYTES / 2) as u64, "the Pods were read again: {ending_bytes} bytes");
    ensure!(old.client().count(&KeyRange::prefix(DIRECTORY.as_bytes())).await? == 0);
    Ok(())
}

#[tokio::test]
async fn expiring_events_do_not_prolong_the_write_pause() -> Result<()> {
    let link = start_pair().await?;
    let event = |index: usize| format!("/registry/events/shop/{index}");
    load(&link.primary.client(), (0..1_000).map(|index| (event(index).into_bytes(), b"1".to_vec())).collect(), 1)
        .await?;
    let _daemon = stream(&link, &[]).await?;
    let expire = async {
        for index in 0..1_000 {
            link.primary.delete(event(index)).await?;
            sleep(Duration::from_millis(500)).await;
        }
        anyhow::Ok(())
    };
    let flags = ["--yes", "--stop-writers-command=true", "--accept=revisions", "--writers-timeout=14s"];
    let output = tokio::select! {
        output = run(&link, "switchover", None, &flags) => output?,
        result = expire => anyhow::bail!("no more Events expire: {result:?}"),
    };
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}
