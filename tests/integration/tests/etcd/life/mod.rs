//! A pair's whole life. One pair of real etcds goes through a seeded random sequence of switches, rehearsals, mistakes
//! and losses, with an operator who follows the advice of `status`. A model of its own checks after every step:
//!
//! - The cluster that serves users never loses a write or its role, unless the operator chose that.
//! - The stated loss covers the real loss, and names no key that was not lost. What cannot be known is called unknown.
//! - A healthy pair needs no `--accept…` flag, and the advice always ends in a healthy pair.
//! - While a site of three members has a quorum, replication resumes, every command works, and nothing calls it down.
//! - No command creates a second primary while the first can be reached at an address that was recorded for it, or
//!   while any observer has reached it lately.
//! - `status`, `/check`, the dashboard's data and the alert's metric look healthy only if the pair is protected.
//! - No recovery fills a quota, or reads a large history of the cluster that serves users.

mod advice;
mod events;
mod failure;
mod harm;
mod looks;
mod loss;
mod model;
mod operator;
mod plan;
mod quorum;
mod sites;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;

use self::model::Model;
use self::operator::{Operator, Setup};
use self::plan::{Fate, Fault, Outage, Step, Users};
use self::sites::{Layout, Sites};

/// The switches of one life in the long form. Four lives make 200.
const SWITCHES_LONG: usize = 50;
/// The same for sites of three members. Three lives make more than 100.
const SWITCHES_LONG_THREE_MEMBERS: usize = 34;

/// A pair, its operator, and the model that says what both clusters must hold.
struct Life {
    sites: Sites,
    operator: Operator,
    model: Model,
    /// Chooses the keys that are written.
    random: Random,
}

/// Runs one life. `offset` is added to the seed, so that each setup gets another sequence. The offsets give the short
/// forms the switches that their comments name, so choose them again if you change the plan.
async fn live(setup: Setup, offset: u64, switches_short: usize) -> Result<()> {
    let seed = soak::seed()?;
    let steps = plan::steps(seed.wrapping_add(offset), soak::rounds(switches_short, SWITCHES_LONG));
    take_steps(setup, seed.wrapping_add(offset), &steps).await.with_context(|| format!("ETCD_SYNC_SEED={seed}"))
}

async fn take_steps(setup: Setup, seed: u64, steps: &[Step]) -> Result<()> {
    let mut life = Life::begin(setup, seed).await?;
    let mut counts = BTreeMap::<&str, usize>::new();
    for (index, step) in steps.iter().enumerate() {
        // The output of a failed test therefore lists the steps so far, each with its commands.
        println!("{index:4} {step:?}");
        let result = async {
            if steps[..index].last() == Some(&Step::LargeWrites) {
                life.take_without_harm(*step).await?;
            } else {
                life.take(*step).await?;
            }
            life.check_looks().await?;
            life.check_clusters().await
        };
        let result = Box::pin(result).await;
        result.with_context(|| format!("{}\n{setup:?}: step {index} failed, {step:?}", life.operator.logs()))?;
        *counts.entry(step.name()).or_default() += 1;
    }
    let switches = steps.iter().filter(|step| step.is_switch()).count();
    println!("{setup:?}: {switches} switches in {} steps", steps.len());
    println!("Steps: {counts:?}\nCommands: {:?}", life.operator.counts());
    Ok(())
}

/// A rehearsed failover and its undo, and then a real failover.
#[tokio::test]
async fn on_a_host() -> Result<()> {
    live(Setup { follows_roles: false, in_pods: false, layout: Layout::OneMember }, 31_383, 2).await
}

/// The failover of a neglected pair, and a switchover that is reclaimed.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn on_a_host_with_follow_roles() -> Result<()> {
    live(Setup { follows_roles: true, in_pods: false, layout: Layout::OneMember }, 26_722, 2).await
}

/// A switchover and back, a restore of the saved values, and a failover.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn in_pods_on_both_clusters() -> Result<()> {
    live(Setup { follows_roles: false, in_pods: true, layout: Layout::OneMember }, 18_988, 3).await
}

/// A mistake, a failover, and a rehearsed switchover that is discarded.
#[tokio::test]
async fn in_a_pod_with_follow_roles() -> Result<()> {
    live(Setup { follows_roles: true, in_pods: true, layout: Layout::OneMember }, 87_821, 2).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn with_a_client_that_writes_large_values() -> Result<()> {
    const SWITCHES: usize = 12;
    let seed = soak::seed()?.wrapping_add(4_000);
    let short = vec![
        Step::LargeWrites,
        Step::Mistake,
        Step::LargeWrites,
        Step::Failover { outage: Outage::Crash, loses_writes: true },
        Step::Return(Fate::Intact),
        Step::Reunite,
    ];
    let steps = if soak::is_enabled() { plan::steps_with_large_writes(seed, SWITCHES) } else { short };
    take_steps(Setup { follows_roles: true, in_pods: true, layout: Layout::OneMember }, seed, &steps).await
}

/// Runs a life of two sites with three members each. The short form takes the given steps.
async fn live_with_member_faults(setup: Setup, offset: u64, short: &[Step]) -> Result<()> {
    let seed = soak::seed()?;
    let long = plan::steps_with_member_faults(seed.wrapping_add(offset), SWITCHES_LONG_THREE_MEMBERS);
    let steps = if soak::is_enabled() { &long } else { short };
    take_steps(setup, seed.wrapping_add(offset), steps).await.with_context(|| format!("ETCD_SYNC_SEED={seed}"))
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn three_members_in_a_list() -> Result<()> {
    let short = [
        Step::FailMember { serving: false, member: 0, fault: Fault::SlowDisk },
        Step::RepairMembers,
        Step::CutOffSynchronizer,
        Step::FailMember { serving: true, member: 0, fault: Fault::Hang },
        Step::Switchover(Users::Move),
        Step::Reunite,
    ];
    live_with_member_faults(Setup { follows_roles: true, in_pods: false, layout: Layout::List }, 1_000, &short).await
}

#[tokio::test]
async fn three_members_at_the_address_of_one() -> Result<()> {
    let short = [
        Step::HidePrimary,
        Step::FailMember { serving: false, member: 0, fault: Fault::NoPower },
        Step::Failover { outage: Outage::Crash, loses_writes: true },
        Step::Return(Fate::Intact),
        Step::Reunite,
    ];
    let setup = Setup { follows_roles: false, in_pods: true, layout: Layout::FirstAddress };
    live_with_member_faults(setup, 2_000, &short).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn three_members_behind_a_load_balancer() -> Result<()> {
    let short = [
        Step::FailMember { serving: false, member: 1, fault: Fault::Learner },
        Step::FailMember { serving: true, member: 0, fault: Fault::NoPeers },
        Step::HidePrimary,
        Step::Switchover(Users::Move),
        Step::HideNewPrimary,
        Step::Reunite,
    ];
    let setup = Setup { follows_roles: false, in_pods: false, layout: Layout::Balancer };
    live_with_member_faults(setup, 3_000, &short).await
}

/// The backup has the role of a primary, and the serving cluster's checkpoint names a cluster that no longer exists.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn standby_restored_from_the_backup_of_a_replaced_primary_rejoins() -> Result<()> {
    let switch = [Step::Switchover(Users::Move), Step::Reunite];
    let loss = [
        Step::Backup,
        Step::Failover { outage: Outage::Crash, loses_writes: false },
        Step::Return(Fate::Replaced),
        Step::Reunite,
        Step::LoseStandby(Fate::Restored),
    ];
    take_steps(
        Setup { follows_roles: false, in_pods: true, layout: Layout::OneMember },
        0,
        &[&switch[..], &loss].concat(),
    )
    .await
}

/// The backup has the role of a standby, and its checkpoint names a cluster that no longer exists.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn standby_restored_from_before_its_primary_was_replaced_follows_it() -> Result<()> {
    let steps = restore_standby_from_before(Fate::Replaced);
    take_steps(Setup { follows_roles: true, in_pods: false, layout: Layout::OneMember }, 0, &steps).await
}

/// The restored standby remembers the Raft log that its primary had before it was restored too.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn standby_restored_from_before_its_primary_was_restored_follows_it() -> Result<()> {
    let steps = restore_standby_from_before(Fate::Restored);
    take_steps(Setup { follows_roles: false, in_pods: false, layout: Layout::OneMember }, 0, &steps).await
}

/// The services still have `--follow-roles` from the first switch, and the operator's configuration does not.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn standby_replaced_after_a_switch_back_gets_a_first_sync() -> Result<()> {
    let switch = [Step::Switchover(Users::Move), Step::Reunite];
    let steps = [&switch[..], &switch, &[Step::LoseStandby(Fate::Replaced)]].concat();
    take_steps(Setup { follows_roles: false, in_pods: false, layout: Layout::OneMember }, 0, &steps).await
}

/// The steps that restore the standby from a backup that was taken before its primary met this fate.
fn restore_standby_from_before(fate: Fate) -> Vec<Step> {
    let switch = [Step::Switchover(Users::Move), Step::Reunite];
    let loss = [
        Step::Backup,
        Step::Failover { outage: Outage::Crash, loses_writes: false },
        Step::Return(fate),
        Step::Reunite,
    ];
    [&switch[..], &loss, &switch, &[Step::LoseStandby(Fate::Restored)]].concat()
}
