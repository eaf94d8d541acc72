//! The commands that write, each with the situation that it needs.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;

use super::pair::{A, B, Image, NO_WRITERS, Pair, key};
use crate::rewind::{HEAD, await_recording, await_stored};
use crate::waiting::volume;

const FAILOVER: [&str; 3] = ["failover", "--yes", "--accept-unchecked"];
const RECLAIM: [&str; 3] = ["undo", "--reclaim", "--yes"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scenario {
    Switchover,
    /// A switchover with a configuration that names the primary as the standby.
    SwitchBack,
    Failover,
    /// A failover that must be refused, because the primary serves.
    FailoverOfLivePrimary,
    FailoverToMoment,
    /// A rejoin after a failover from A to B, with the original configuration.
    Rejoin,
    /// The same rejoin, with a configuration that names B as the primary.
    RejoinReconfigured,
    /// The same rejoin in a pod, which saves the values in etcd.
    RejoinInPod,
    /// A rejoin after a reclaim, which the returning cluster loses.
    RejoinLoser,
    Undo,
    Reclaim,
    Discard,
    Restore,
    RestoreSaved,
    DiscardSaved,
    RewindRestore,
    Prune,
    Accept,
    Repair,
    Activate,
    Unlink,
    AbandonRun,
    BeforeUninstall,
}

/// The configuration of the command under test.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    pub follows_roles: bool,
    /// The cluster at `--primary-endpoints`.
    pub primary: usize,
}

/// The synchronizer that runs beside the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Synchronizer {
    None,
    Replicating,
    /// The synchronizer follows the roles, and takes over when the command ends.
    Waiting,
}

impl Scenario {
    /// With `--follow-roles`, most commands get the swapped configuration, so that they must find the direction.
    pub fn settings(self, follows_roles: bool) -> Settings {
        let primary = match self {
            Scenario::SwitchBack | Scenario::RejoinReconfigured => B,
            Scenario::Switchover | Scenario::Rejoin | Scenario::RejoinInPod => A,
            _ if follows_roles => B,
            _ => A,
        };
        Settings { follows_roles, primary }
    }

    pub fn synchronizer(self, settings: Settings) -> Synchronizer {
        match self {
            Scenario::Switchover | Scenario::SwitchBack => Synchronizer::Replicating,
            Scenario::Rejoin
            | Scenario::RejoinReconfigured
            | Scenario::RejoinInPod
            | Scenario::RejoinLoser
            | Scenario::Discard
                if settings.follows_roles =>
            {
                Synchronizer::Waiting
            }
            _ => Synchronizer::None,
        }
    }

    pub fn is_refused(self) -> bool {
        self == Scenario::FailoverOfLivePrimary
    }

    /// Text that the command must print if it finishes in one attempt.
    pub fn expected_text(self) -> Option<&'static str> {
        (self == Scenario::Activate).then_some("1 object activated")
    }

    /// Creates the situation on a pair in which A is the primary, and returns the command line.
    ///
    /// In the command line, `{file}` stands for a path that a repeated command gets again, `{new-file}` for a new path
    /// in each attempt, and `{b}` for the endpoint of B.
    pub async fn prepare(self, pair: &mut Pair, initial: &Image) -> Result<Vec<String>> {
        let words = |words: &[&str]| words.iter().map(|&word| word.to_owned()).collect::<Vec<_>>();
        Ok(match self {
            Scenario::Switchover => words(&["switchover", "--yes", NO_WRITERS]),
            Scenario::SwitchBack => words(&["switchover", "--yes", "--switch-back"]),
            Scenario::Failover => {
                pair.stop(A)?;
                words(&FAILOVER)
            }
            Scenario::FailoverOfLivePrimary => words(&FAILOVER),
            Scenario::FailoverToMoment => {
                let moment = make_mistake(pair).await?;
                pair.stop(A)?;
                words(&[&FAILOVER[..], &[&moment, "--backup={new-file}"]].concat())
            }
            Scenario::Rejoin | Scenario::RejoinReconfigured => {
                diverge(pair).await?;
                // As on a cluster that was never a standby, the rejoin must find out that the link has an undo log.
                pair.cluster(A).delete(HEAD).await?;
                words(&["rejoin", "--yes", "--backup={file}"])
            }
            Scenario::RejoinInPod => {
                diverge(pair).await?;
                words(&["rejoin", "--yes"])
            }
            Scenario::RejoinLoser => {
                lose_new_primary(pair).await?;
                pair.prepare_from(A, &RECLAIM).await?;
                pair.put(A, "new-on-a", "after the reclaim").await?;
                pair.start(B).await?;
                words(&["rejoin", "--yes", "--loser={b}", "--backup={file}"])
            }
            Scenario::Reclaim => {
                lose_new_primary(pair).await?;
                words(&RECLAIM)
            }
            Scenario::Undo => {
                diverge(pair).await?;
                words(&["undo", "--yes"])
            }
            Scenario::Discard => {
                diverge(pair).await?;
                words(&["discard", "--yes", "--cluster={b}", "--save-to={file}", "--stop-discarded-command=true"])
            }
            Scenario::Restore => {
                add_surplus(pair).await?;
                let file = tempfile::Builder::new().tempdir_in(pair.path(""))?.keep().join("pruned");
                let file = file.to_str().context("the path is not UTF-8")?;
                pair.prepare_from(A, &["prune", "--yes", "--backup", file]).await?;
                words(&["restore", "--yes", file])
            }
            Scenario::RestoreSaved => {
                save_edit(pair).await?;
                pair.prepare_from(A, &FAILOVER).await?;
                words(&["restore", "--saved", "--yes"])
            }
            Scenario::DiscardSaved => {
                save_edit(pair).await?;
                words(&["restore", "--saved", "--discard", "--yes"])
            }
            Scenario::RewindRestore => {
                let moment = make_mistake(pair).await?;
                words(&["rewind", "restore", "--yes", &moment, "--revert-edits", "--backup={new-file}"])
            }
            Scenario::Prune => {
                add_surplus(pair).await?;
                words(&["prune", "--yes", "--backup={new-file}"])
            }
            Scenario::Accept => {
                roll_back_primary(pair, initial).await?;
                words(&["accept", "--yes", "--backup={new-file}"])
            }
            Scenario::Repair => {
                pair.stop(A)?;
                pair.put(B, "edited-on-b", "by a client").await?;
                pair.cluster(B).delete(key("deleted-on-b")).await?;
                words(&["repair", "--yes"])
            }
            Scenario::Activate => {
                pair.stop(A)?;
                pair.prepare_from(A, &FAILOVER).await?;
                let (volume_key, value) = volume("left", "disk-2", None);
                pair.cluster(B).put(pair.link.keys.waiting_entry(volume_key.as_bytes()), value).await?;
                words(&["activate"])
            }
            Scenario::Unlink => {
                pair.cluster(A).put("/other/key", "other").await?;
                let second = pair.synchronizer(A, &["--link=second", "--prefix=/other/"])?;
                second.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
                second.terminate(WAIT_TIMEOUT).await?;
                words(&["unlink", "second", "--yes"])
            }
            Scenario::AbandonRun => {
                let synchronizer = pair.replicate_from(A, &[]).await?;
                let stopped = pair.run_from(A, &["switchover", "--yes", "--stop-writers-command=false"]).await?;
                ensure!(pair.cluster(B).get(&pair.link.keys.open_run).await?.is_some(), "{stopped:?}");
                synchronizer.terminate(WAIT_TIMEOUT).await?;
                words(&["journal", "--abandon"])
            }
            Scenario::BeforeUninstall => {
                pair.link.record_check_result(&[]).await?;
                pair.stop(A)?;
                words(&["before-uninstall"])
            }
        })
    }
}

/// Fails over from A to B, and starts A again. Each cluster then has writes that the other lacks.
async fn diverge(pair: &mut Pair) -> Result<()> {
    pair.put(A, "new-on-a", "never replicated").await?;
    pair.put(A, "edited-on-a", "never replicated").await?;
    pair.cluster(A).delete(key("deleted-on-a")).await?;
    pair.stop(A)?;
    pair.prepare_from(A, &FAILOVER).await?;
    pair.put(B, "new-on-b", "after the failover").await?;
    pair.put(B, "edited-on-b", "after the failover").await?;
    pair.cluster(B).delete(key("deleted-on-b")).await?;
    pair.start(A).await
}

/// Switches over to B, writes there, and stops it.
async fn lose_new_primary(pair: &mut Pair) -> Result<()> {
    let synchronizer = pair.replicate_from(A, &[]).await?;
    pair.prepare_from(A, &["switchover", "--yes", NO_WRITERS]).await?;
    synchronizer.terminate(WAIT_TIMEOUT).await?;
    pair.put(B, "new-on-b", "after the switchover").await?;
    pair.stop(B)
}

/// Deletes and edits objects on A, and replicates that. Returns the flag for the moment before.
async fn make_mistake(pair: &Pair) -> Result<String> {
    let synchronizer = pair.replicate_from(A, &[]).await?;
    await_recording(&pair.link).await?;
    pair.put(A, "kept", "before the mistake").await?;
    pair.link.await_caught_up(WAIT_TIMEOUT).await?;
    let moment = format!("--to=revision:{}", pair.cluster(A).revision().await?);
    pair.cluster(A).delete(key("deleted-on-a")).await?;
    pair.put(A, "edited-on-a", "by mistake").await?;
    pair.link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&pair.link).await?;
    synchronizer.terminate(WAIT_TIMEOUT).await?;
    Ok(moment)
}

async fn add_surplus(pair: &Pair) -> Result<()> {
    pair.put(B, "surplus-1", "local").await?;
    pair.put(B, "surplus-2", "local").await
}

/// Stops A, and has an edit on B reverted and saved in etcd.
async fn save_edit(pair: &mut Pair) -> Result<()> {
    pair.stop(A)?;
    pair.put(B, "edited-on-b", "by a client").await?;
    pair.prepare_from(A, &["repair", "--yes"]).await
}

/// Takes replicated writes away from A, so that the synchronizer asks for an approval.
async fn roll_back_primary(pair: &Pair, initial: &Image) -> Result<()> {
    pair.put(A, "new-on-a", "after the backup").await?;
    pair.put(A, "edited-on-a", "after the backup").await?;
    pair.replicate_from(A, &[]).await?.terminate(WAIT_TIMEOUT).await?;
    pair.restore_cluster(A, initial).await?;
    let synchronizer = pair.synchronizer(A, &[])?;
    let is_requested = || async { Ok(pair.cluster(B).get(&pair.link.keys.approval_request).await?.is_some()) };
    await_true("an approval is requested", WAIT_TIMEOUT, is_requested).await.with_context(|| synchronizer.tail())?;
    synchronizer.terminate(WAIT_TIMEOUT).await.map(drop)
}
