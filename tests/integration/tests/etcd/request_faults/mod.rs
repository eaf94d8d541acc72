//! Every request of a command that writes fails once, on a pair that has switched before.
//!
//! The command must have the same result as without the fault, or stop safely and finish when it is repeated.

mod pair;
mod proxy;
mod scenarios;
mod shard;
mod state;
mod trial;

use std::fmt;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::{isolation, soak};

use self::pair::{A, B, Image, Pair};
use self::proxy::Fault;
use self::scenarios::Scenario;
use self::shard::Shard;
use self::trial::{Behaviour, Trial};

/// The most connections that fail in a row. A command that waits for a cluster would use any number of them.
const CONNECTIONS_MAX: usize = 16;

/// The same limit for a primary that must be found serving. One that refuses all connections counts as down.
const CONNECTIONS_MAX_TO_LIVE_PRIMARY: usize = 3;

/// Creates the fault with a given number.
type FaultKind = fn(usize) -> Fault;

/// The behaviours that a test has seen.
#[derive(Default)]
struct Tally {
    connections: usize,
    rejected_requests: usize,
    lost_replies: usize,
    same_result: usize,
    stopped: usize,
    wrong: usize,
}

impl Tally {
    /// Runs one case, and returns whether the command reached the fault. Prints a wrong behaviour at once.
    async fn run(&mut self, trial: &mut Trial<'_>, cluster: usize, fault: Fault) -> Result<bool> {
        match trial.run(cluster, fault).await? {
            Behaviour::NotReached => return Ok(false),
            Behaviour::SameResult => self.same_result += 1,
            Behaviour::Stopped => self.stopped += 1,
            Behaviour::Wrong(description) => {
                println!("WRONG: {description}");
                self.wrong += 1;
            }
        }
        match fault {
            Fault::FirstConnections(_) => self.connections += 1,
            Fault::RejectedRequest(_) => self.rejected_requests += 1,
            Fault::LostReply(_) => self.lost_replies += 1,
        }
        Ok(true)
    }

    /// Runs the faults of one kind, in ascending order, until the command no longer reaches the fault.
    async fn run_each(
        &mut self,
        trial: &mut Trial<'_>,
        cluster: usize,
        kind: FaultKind,
        numbers: impl Iterator<Item = usize>,
    ) -> Result<()> {
        for number in numbers {
            if !self.run(trial, cluster, kind(number)).await? {
                break;
            }
        }
        Ok(())
    }

    fn finish(&self, title: &str) -> Result<()> {
        println!("{title}: {self}");
        ensure!(self.wrong == 0 && self.same_result + self.stopped > 0, "{title}: {self}");
        Ok(())
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally { connections, rejected_requests, lost_replies, same_result, stopped, wrong } = self;
        write!(
            f,
            "{connections} connection faults, {rejected_requests} rejected requests, {lost_replies} lost replies; \
             {same_result} with the same result, {stopped} safe stops, {wrong} wrong"
        )
    }
}

async fn start() -> Result<(Pair, Image)> {
    isolation::require("an API server's address")?;
    let mut pair = Pair::switched_over_and_back().await?;
    let initial = pair.save().await?;
    Ok((pair, initial))
}

/// Fails one random request of each command.
async fn sample(scenarios: &[Scenario]) -> Result<()> {
    let mut random = Random::new(soak::seed()?);
    let (mut pair, initial) = start().await?;
    let mut tally = Tally::default();
    for &scenario in scenarios {
        let is_rejoin = scenario == Scenario::Rejoin;
        let settings = scenario.settings(!is_rejoin && random.one_in(2));
        let trial = Trial::prepare(&mut pair, &initial, scenario, settings).await;
        let mut trial = trial.with_context(|| format!("{scenario:?}, {settings:?}"))?;
        let (kind, counts): (FaultKind, _) = if random.one_in(2) {
            (Fault::RejectedRequest, trial.traffic.each_ref().map(|traffic| traffic.requests))
        } else {
            (Fault::LostReply, trial.traffic.each_ref().map(|traffic| traffic.writes))
        };
        let number = 1 + random.range(0..counts[A] + counts[B]);
        let (cluster, number) = if number <= counts[A] { (A, number) } else { (B, number - counts[A]) };
        tally.run(&mut trial, cluster, kind(number)).await?;
        // The direction of a rejoin depends on its first reads. Without B's promotion, A's older one seems to be the last.
        if is_rejoin {
            for cluster in [A, B] {
                tally.run_each(&mut trial, cluster, Fault::FirstConnections, 1..=2).await?;
            }
        }
    }
    tally.finish("Sample")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_change_roles_survive_sampled_faults() -> Result<()> {
    use Scenario::{AbandonRun, Discard, Failover, Rejoin, Switchover, Undo};
    sample(&[Switchover, Failover, Rejoin, Undo, Discard, AbandonRun]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_that_change_keys_survive_sampled_faults() -> Result<()> {
    use Scenario::{Accept, Activate, Prune, Repair, Restore, RewindRestore, Unlink};
    sample(&[Restore, RewindRestore, Prune, Accept, Repair, Activate, Unlink]).await
}

/// Runs every fault of a scenario.
async fn run_every_fault(scenario: Scenario, follows_roles: bool) -> Result<()> {
    let shard = Shard::from_environment()?;
    let (mut pair, initial) = start().await?;
    let mut trial = Trial::prepare(&mut pair, &initial, scenario, scenario.settings(follows_roles)).await?;
    let mut tally = Tally::default();
    for (cluster, traffic) in trial.traffic.clone().into_iter().enumerate() {
        if traffic.connections == 0 {
            continue;
        }
        let connections = if scenario.is_refused() { CONNECTIONS_MAX_TO_LIVE_PRIMARY } else { CONNECTIONS_MAX };
        tally.run_each(&mut trial, cluster, Fault::FirstConnections, shard.numbers(connections)).await?;
        tally.run_each(&mut trial, cluster, Fault::LostReply, shard.numbers(traffic.writes)).await?;
        // The number of requests varies with the timing, so one that is not reached does not end the loop.
        for number in shard.numbers(traffic.requests) {
            tally.run(&mut trial, cluster, Fault::RejectedRequest(number)).await?;
        }
    }
    tally.finish(&format!("{scenario:?}{}", if follows_roles { " with --follow-roles" } else { "" }))
}

/// Defines two long tests for each scenario, so that they can run in parallel and be selected by name.
macro_rules! long_forms {
    ($($name:ident: $scenario:ident,)*) => {
        long_forms!(every_fault, false, $($name: $scenario,)*);
        long_forms!(every_fault_following_roles, true, $($name: $scenario,)*);
    };
    ($module:ident, $follows_roles:literal, $($name:ident: $scenario:ident,)*) => {
        mod $module {$(
            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            #[ignore = "runs in make soak"]
            async fn $name() -> anyhow::Result<()> {
                super::run_every_fault(super::Scenario::$scenario, $follows_roles).await
            }
        )*}
    };
}

long_forms! {
    switchover: Switchover,
    switch_back: SwitchBack,
    failover: Failover,
    failover_of_live_primary: FailoverOfLivePrimary,
    failover_to_moment: FailoverToMoment,
    rejoin: Rejoin,
    rejoin_reconfigured: RejoinReconfigured,
    rejoin_in_pod: RejoinInPod,
    rejoin_loser: RejoinLoser,
    undo: Undo,
    reclaim: Reclaim,
    discard: Discard,
    restore: Restore,
    restore_saved: RestoreSaved,
    discard_saved: DiscardSaved,
    rewind_restore: RewindRestore,
    prune: Prune,
    accept: Accept,
    repair: Repair,
    activate: Activate,
    unlink: Unlink,
    abandon_run: AbandonRun,
}

/// This command belongs to one cluster, so it has no form with `--follow-roles`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn every_fault_before_uninstall() -> Result<()> {
    run_every_fault(Scenario::BeforeUninstall, false).await
}
