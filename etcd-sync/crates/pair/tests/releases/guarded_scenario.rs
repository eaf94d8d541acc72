//! A scenario with a Kubernetes pair that has guards, and with every way back. Its recordings begin with 0.7.0.

use std::path::Path;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::Event;
use etcd_sync_core::link::pod_block;
use etcd_sync_core::link::reclaim::RECLAIM;
use etcd_sync_core::link::state::{Checkpoint, ROLE_STANDBY};
use etcd_sync_core::object::lease::Lease;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, delete_all};
use etcd_sync_harness::link::Link;
use etcd_sync_undo_log::{Head, LogKeys};

use crate::build::Build;
use crate::interface::Interface;
use crate::recorder::{Recorder, await_keys};
use crate::recording;
use crate::scenario::{SYNCHRONIZED, object};

pub const STAGES: [&str; 8] = [
    "guarded",
    "approved",
    "reverted",
    "undo-unfinished",
    "discard-unfinished",
    "demoted",
    "reclaimed",
    "rewind-unfinished",
];

pub const LEASE: &str = "/registry/leases/apps/operator";
/// An object that acts outside the cluster, and so waits.
pub const MACHINE: &str = "/registry/cluster.x-k8s.io/machines/apps/worker";
/// The object that is edited on the promoted cluster.
pub const EDITED: &str = SYNCHRONIZED[2];
const GATE: &str = "/registry/configmaps/kube-public/etcd-sync";

/// Flags of a failover while the primary serves.
pub const FORCED: &[&str] = &["--yes", "--accept-unchecked", "--despite-live-primary=lose its writes"];
pub const BRAKE: &[&str] = &["--brake-keys=10"];

/// Runs the scenario, and writes the histories and saved files into a directory.
pub async fn record(build: &Build, directory: &Path) -> Result<Interface> {
    let recorder = &mut Recorder::new(build, directory);
    let link = &recording::start_pair().await?;
    guard(recorder, link).await?;
    approve(recorder, link).await?;
    revert_edit(recorder, link).await?;
    undo(recorder, link).await?;
    discard(recorder, link).await?;
    reclaim(recorder, link).await?;
    rewind(recorder, link).await?;
    recorder.finish(link, &STAGES).await
}

/// The keys whose deletion engages the brake.
pub fn braked_keys() -> Vec<Bytes> {
    (0..12).map(|number| format!("/registry/configmaps/apps/braked-{number}").into()).collect()
}

/// The keys of the pod block, the gate and the hold.
pub fn guard_keys(link: &Link) -> Vec<Bytes> {
    let hold = link.keys.hold_entry(LEASE.as_bytes());
    pod_block::keys("/registry/").into_iter().chain([GATE.into(), hold]).collect()
}

async fn guard(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    for cluster in [&link.primary, &link.standby] {
        for key in ["/registry/namespaces/kube-system", "/registry/namespaces/kube-public"] {
            cluster.put(key, object("Namespace", key, "")).await?;
        }
    }
    link.primary.put("/registry/namespaces/apps", object("Namespace", "apps", "")).await?;
    link.primary.put(MACHINE, object("Machine", MACHINE, "")).await?;
    let leader = Lease { holder: "pod".to_owned(), duration_seconds: Some(1), ..Lease::default() };
    link.primary.put(LEASE, leader.encode()).await?;
    for key in SYNCHRONIZED.map(Bytes::from).into_iter().chain(braked_keys()) {
        link.primary.put(key.clone(), object("ConfigMap", str::from_utf8(&key)?, "first")).await?;
    }
    let daemon = recorder.build.start_caught_up_daemon(link, BRAKE).await?;
    daemon.wait_line("the undo log records", WAIT_TIMEOUT).await?;
    await_keys(&link.standby, &guard_keys(link)).await?;
    await_keys(&link.standby, &[link.keys.waiting_entry(MACHINE.as_bytes())]).await?;
    recorder.observe(link, &daemon).await?;
    recorder.stop(link, daemon, "guarded").await
}

/// Approves a mass deletion while no synchronizer runs.
async fn approve(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let daemon = recorder.build.start_caught_up_daemon(link, BRAKE).await?;
    delete_all(&link.primary.client(), &braked_keys()).await?;
    await_keys(&link.standby, std::slice::from_ref(&link.keys.approval_request)).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    recorder.succeed(link, "accept", &["--yes", &format!("--backup={}", recorder.file("approved.jsonl"))]).await?;
    ensure!(link.standby.get(&link.keys.approval).await?.is_some());
    recorder.stage(link, "approved").await
}

/// Edits a copy while the primary is down. The synchronizer reverts the edit, and saves it.
async fn revert_edit(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let daemon = recorder.build.start_caught_up_daemon(link, BRAKE).await?;
    link.primary.kill_all()?;
    daemon.wait_line("replication is not running; repairing", WAIT_TIMEOUT).await?;
    let key = SYNCHRONIZED[0];
    link.standby.put(key, object("ConfigMap", key, "edited on the standby")).await?;
    await_keys(&link.standby, &[link.keys.saved_entry(key.as_bytes()), link.keys.reverted_prefix()]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.restart_all().await?;
    recorder.stage(link, "reverted").await
}

async fn undo(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let before = promote_and_write(recorder, link).await?;
    recorder.succeed(link, "undo", &["--yes"]).await?;
    await_keys(&link.standby, &[link.keys.saved_runs_prefix()]).await?;
    recorder.stage_within_run(link, "undo-unfinished", before, |event| makes_standby(link, event)).await
}

async fn discard(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let before = promote_and_write(recorder, link).await?;
    discard_standby(recorder, link, "discarded.jsonl").await?;
    recorder.stage_within_run(link, "discard-unfinished", before, |event| makes_standby(link, event)).await
}

/// Switches over, loses the new primary, and returns to the demoted cluster.
async fn reclaim(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let daemon = recorder.build.start_caught_up_daemon(link, &[]).await?;
    let flags = ["--yes", "--stop-writers-command=true", "--accept=revisions"];
    recorder.succeed(link, "switchover", &flags).await?;
    await_keys(&link.primary, &guard_keys(link)).await?;
    recorder.stop(link, daemon, "demoted").await?;
    link.standby.kill_all()?;
    recorder.succeed(link, "undo", &["--reclaim", "--yes"]).await?;
    link.standby.restart_all().await?;
    ensure!(link.primary.get(RECLAIM).await?.is_some());
    recorder.stage(link, "reclaimed").await?;
    discard_standby(recorder, link, "discarded-after-reclaim.jsonl").await
}

/// Fails over to the revision before an edit.
async fn rewind(recorder: &mut Recorder<'_>, link: &Link) -> Result<()> {
    let daemon = recorder.build.start_caught_up_daemon(link, &[]).await?;
    // The discard may have begun the span already.
    await_true("the undo log has an open span", WAIT_TIMEOUT, || async {
        let head = link.standby.get(&LogKeys::new(&link.keys).head).await?;
        Ok(head.as_ref().map(Head::decode).transpose()?.is_some_and(|head| head.span.is_some()))
    })
    .await?;
    let key = SYNCHRONIZED[1];
    let target = link.primary.put(key, object("ConfigMap", key, "before the mistake")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.put(key, object("ConfigMap", key, "mistake")).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let before = link.standby.revision().await?;
    let to = format!("--to=revision:{target}");
    let backup = format!("--backup={}", recorder.file("rewound.jsonl"));
    recorder.succeed(link, "failover", &["--yes", "--accept-unchecked", &to, &backup]).await?;
    link.primary.restart_all().await?;
    let stops_replication = |event: &Event| {
        let checkpoint = event.value().filter(|_| *event.key() == link.keys.checkpoint);
        checkpoint.is_some_and(|value| Checkpoint::decode(value).is_ok_and(|checkpoint| checkpoint.is_rewinding()))
    };
    recorder.stage_within_run(link, "rewind-unfinished", before, stops_replication).await
}

/// Lets the standby catch up, promotes it beside the primary, and writes to it. Returns the revision of that write.
async fn promote_and_write(recorder: &mut Recorder<'_>, link: &Link) -> Result<i64> {
    recorder.build.start_caught_up_daemon(link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    recorder.succeed(link, "failover", FORCED).await?;
    link.standby.put(EDITED, object("ConfigMap", EDITED, "after the promotion")).await
}

async fn discard_standby(recorder: &mut Recorder<'_>, link: &Link, file: &str) -> Result<()> {
    let cluster = format!("--cluster={}", link.standby.endpoint(0));
    let save_to = format!("--save-to={}", recorder.file(file));
    recorder.succeed(link, "discard", &["--yes", "--stop-discarded-command=true", &cluster, &save_to]).await
}

fn makes_standby(link: &Link, event: &Event) -> bool {
    *event.key() == link.keys.role && event.value().is_some_and(|role| role == ROLE_STANDBY)
}
