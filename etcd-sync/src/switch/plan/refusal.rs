//! The reasons for refusing to start or continue a run.

use common_text::{count, first};
use etcd_sync_core::link::state::BadRecord;
use etcd_sync_model::findings::Check;
use etcd_sync_model::journal::{Command, Step};
use etcd_sync_model::promotion::Objection;

use super::promotion::Unaccepted;
use crate::output::site::Site;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SwitchRefusal {
    #[error(
        "a promotion applies to all pairs, and the state of the pair {link} is unknown: {problem}. If that pair is no \
         longer used, remove it with `etcd-sync unlink {link}`"
    )]
    UnreadableLink { link: String, problem: BadRecord },
    /// The switchover would stop the API server that the command itself uses, so it would fail halfway, while neither
    /// cluster serves users.
    #[error(
        "this command uses the API server of {}, which the switchover stops. Run it on {}",
        primary.or("the primary"),
        standby.or("the standby cluster")
    )]
    UsesPrimaryApiServer { primary: Site, standby: Site },
    #[error(
        "the primary's etcd is reached through kube-vip, which gives up its address when the API servers stop. The \
         members' own addresses do not answer ({}). Open them for this command and the synchronizer. If the \
         endpoint is not kube-vip's address, pass --accept client-port",
        members.join(", ")
    )]
    OnlyThroughKubeVip { members: Vec<String> },
    #[error(
        "the old primary is no longer marked as demoted by this run, so it may serve users again, as after `undo \
         --reclaim`. End this run with `etcd-sync journal --abandon`"
    )]
    NoLongerDemoted,
    #[error("this standby was never synchronized. Check --standby-endpoints and --link")]
    NeverSynchronized,
    #[error("this cluster is already the primary{}", by_run(run))]
    IsPrimary {
        /// The run of the recorded promotion.
        run: Option<String>,
    },
    #[error(
        "this cluster is a demoted primary (run {run}), not a standby. Check --primary-endpoints and \
         --standby-endpoints"
    )]
    IsDemoted { run: String },
    #[error("this cluster has the unknown role \"{found}\". Find out who wrote it")]
    UnknownRole { found: String },
    #[error("{}", risk.text(primary))]
    Risk { risk: Unaccepted, primary: Site },
    #[error("keys missed: {0}. --accept does not cover missed keys; pass --accept-missing {0}")]
    MissedNotCovered(u64),
    #[error(
        "the primary responds again; {objection}. Stop {}, or abandon this run with `etcd-sync journal --abandon`",
        primary.or("the primary")
    )]
    AliveAgain { objection: Objection, primary: Site },
    #[error(
        "another client deleted {} on this standby after the plan was shown ({}). Run this command again, so that it \
         repairs the standby",
        count(keys.len() as u64, "key"),
        first(keys, keys.len() as u64, 5)
    )]
    DeletedAfterPlan { keys: Vec<String> },
    #[error("--accept names an unknown check, {name}. The checks are {known}")]
    UnknownCheck { name: String, known: String },
    #[error(
        "the preflight failed ({}). Fix the cause first{}",
        failed.join(", "),
        accept(failed)
    )]
    Preflight {
        /// The names of the checks.
        failed: Vec<&'static str>,
    },
    /// The comparison found missing keys or differing values.
    #[error("the preflight failed (check): {finding}")]
    Comparison { finding: String },
    /// Another command's run is not finished.
    #[error("{}", other_command(run, *command, holder.as_deref()))]
    OtherCommand {
        run: String,
        command: Command,
        /// The user and host that hold the run lock.
        holder: Option<String>,
    },
    #[error(
        "run {run} is not finished, and it was started with other flags for its step {}. Use the same flags \
         (`etcd-sync journal {run}` shows the run), or abandon it with `etcd-sync journal --abandon`",
        step.name()
    )]
    FlagsChanged {
        run: String,
        /// The first step whose plan differs.
        step: Step,
    },
    #[error(
        "the synchronizer started a resync, so the standby is not consistent with any single revision of the \
         primary. Run this command again when `etcd-sync status` shows streaming"
    )]
    ResyncStarted,
    #[error(
        "a failover is rewinding pair {link} of this standby, so its data matches no revision of the primary. Finish that \
         run with `etcd-sync failover --link {link}`, or abandon it with `etcd-sync journal --abandon --link {link}`"
    )]
    Rewinding { link: String },
    #[error(
        "the rewind of this run was given up, and replication has resumed. Abandon the run with `etcd-sync journal --abandon`"
    )]
    RewindReleased,
    #[error(
        "{key} must stay because it may stand for a real resource, but it cannot be decrypted to find its owners. Pass \
         --encryption-config"
    )]
    UndecryptableKept { key: String },
    #[error("--accept-destroyed is {accepted}, but the rewind would destroy {}", count(*real, "object"))]
    OtherDestroyed { accepted: u64, real: u64 },
    /// The primary accepted a write after the comparison.
    #[error("{} accepted another write ({what}). Stop its API servers", primary.or("the primary"))]
    WrittenAfterComparison {
        primary: Site,
        /// The key and its revision.
        what: String,
    },
    #[error(
        "{key} was deleted on the standby after the comparison. Wait until the synchronizer has repaired it, then \
         run this command again"
    )]
    DeletedAfterComparison { key: String },
}

fn by_run(run: &Option<String>) -> String {
    run.as_ref().map(|run| format!(" (run {run})")).unwrap_or_default()
}

fn accept(failed: &[&str]) -> String {
    let acceptable = !failed.contains(&Check::Role.name());
    if acceptable { format!(". To accept the risk, pass --accept {}", failed.join(",")) } else { String::new() }
}

fn other_command(run: &str, command: Command, holder: Option<&str>) -> String {
    let run = format!("run {run} of `etcd-sync {}`", command.name());
    match holder {
        Some(who) => {
            format!("{who} is executing {run}, or was a few seconds ago. Wait for that command, or stop it first")
        }
        None => format!(
            "{run} is not finished. Run that command again to finish it, or abandon it with `etcd-sync journal \
             --abandon`"
        ),
    }
}
