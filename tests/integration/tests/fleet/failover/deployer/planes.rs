//! A lost write is not a request, and a standby deploys nothing that is synchronized.

use anyhow::{Context, Result};

use super::super::parent::{command, etcd};
use super::charts::Charts;
use super::child::{CONFIRMED, Child, REPEATED, State};
use super::members::Members;
use super::pair::{Mode, Pair};

struct Fleet {
    child: Child,
    pair: Pair,
    members: Members,
    charts: Charts,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn push_child_keeps_lost_write_through_failover_rejoin_and_switchover() -> Result<()> {
    Fleet::run(Mode::Push, Mode::Pull, Fleet::fail_over_and_switch_back).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn pull_child_keeps_lost_write_through_failover_rejoin_and_switchover() -> Result<()> {
    Fleet::run(Mode::Pull, Mode::Push, Fleet::fail_over_and_switch_back).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn undo_does_not_revert_what_the_promoted_cluster_deployed() -> Result<()> {
    Fleet::run(Mode::Push, Mode::Pull, async |fleet| {
        fleet.fail_over_with_lost_write().await?;
        fleet.child.repeat_and_confirm(fleet.pair.parent()).await?;
        fleet.members.ensure_primary_is_active(&fleet.pair).await?;
        let before = fleet.child.state().await?;

        fleet.start_old_primary_with_hub().await?;
        fleet.pair.undo().await?;
        fleet.pair.primary.start_agent().await?;
        let Fleet { child, pair, members, .. } = fleet;
        // The old primary still has version 2, and has never seen the confirmation.
        CONFIRMED.await_refused(pair.parent(), &child.cluster).await?;
        REPEATED.await_ready(pair.parent()).await?;
        members.ensure_standby_is_passive(pair).await?;
        child.ensure_unchanged(&before).await?;

        CONFIRMED.confirm_older_state(pair.parent()).await?;
        child.await_version(pair.parent(), CONFIRMED, 2).await?;
        child.upgrade(pair.parent(), 3).await?;
        pair.ensure_standby_hub_wrote_nothing()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn old_primary_that_returns_with_its_hub_does_not_change_the_child() -> Result<()> {
    Fleet::run(Mode::Push, Mode::Pull, async |fleet| {
        fleet.fail_over_with_lost_write().await?;
        fleet.child.repeat_and_confirm(fleet.pair.parent()).await?;
        fleet.child.edit(fleet.pair.parent(), REPEATED, 3).await?;
        let before = fleet.child.state().await?;

        // The old primary has no gate, and its hub still has a valid token for the child.
        fleet.start_old_primary_with_hub().await?;
        for application in [REPEATED, CONFIRMED] {
            application.await_refused_by_deployer(&fleet.pair.standby.site, &fleet.child.cluster).await?;
        }
        fleet.child.ensure_unchanged(&before).await?;
        fleet.child.edit(fleet.pair.parent(), CONFIRMED, 3).await?;
        let before = fleet.child.state().await?;

        fleet.pair.standby.kill()?;
        fleet.rejoin(&before).await?;
        fleet.pair.ensure_standby_hub_wrote_nothing()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn promoted_child_refuses_a_state_that_is_older_than_it_saw_as_a_standby() -> Result<()> {
    Fleet::run(Mode::Pull, Mode::Pull, async |Fleet { pair, members, .. }| {
        pair.interrupt_replication().await?;
        Members::upgrade(pair).await?;
        pair.failover().await?;
        Members::confirm_refused_state(pair).await?;
        members.ensure_primary_is_active(pair).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn rewind_restore_needs_no_confirmation() -> Result<()> {
    Fleet::run(Mode::Pull, Mode::Pull, async |Fleet { child, pair, .. }| {
        // Without a selection, the restore also reverts the Descriptions and HelmReleases, with their status.
        for selection in [&["--kind=helmcharts", "--kind=manifests"][..], &[]] {
            pair.await_replicated().await?;
            let moment = format!("--to=revision:{}", etcd(pair.parent()).revision().await?);
            child.edit(pair.parent(), REPEATED, 2).await?;
            pair.await_replicated().await?;
            let args = ["rewind", "restore", &moment, "--revert-edits", "--credentials=skip", "--yes"];
            command(pair.parent(), &pair.standby.site, &[&args, selection].concat()).await?;
            let restored = child.await_version(pair.parent(), REPEATED, 1).await;
            restored.with_context(|| format!("after a restore of {selection:?}"))?;
        }
        child.ensure_jobs_ran_once()
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn parent_restored_from_snapshot_is_refused_like_a_lost_write() -> Result<()> {
    Fleet::run(Mode::Pull, Mode::Pull, async |Fleet { child, pair, .. }| {
        let folder = tempfile::tempdir()?;
        let snapshot = folder.path().join("snapshot.db");
        pair.interrupt_replication().await?;
        etcd(pair.parent()).snapshot_save(&snapshot).await?;
        child.upgrade(pair.parent(), 2).await?;
        let before = child.state().await?;

        pair.primary.kill()?;
        etcd(pair.parent()).restore_in_place_with(&snapshot, &["--bump-revision=1000000", "--mark-compacted"]).await?;
        pair.primary.start_with_hub().await?;
        child.ensure_refused(pair.parent(), &before).await?;
        child.repeat_and_confirm(pair.parent()).await?;
        child.await_ready(pair.parent()).await
    })
    .await
}

impl Fleet {
    /// Deploys version 1 of everything, and runs `scenario`. An error gets the programs' logs.
    async fn run(child: Mode, member_mode: Mode, scenario: impl AsyncFnOnce(&mut Fleet) -> Result<()>) -> Result<()> {
        let (pair, site, charts) = tokio::try_join!(Pair::start(member_mode), Child::start_site(), Charts::start())?;
        let child = Child::register(site, &pair, child).await.with_context(|| pair.tail())?;
        let deployed = tokio::try_join!(Members::deploy(&pair, &charts), child.deploy(pair.parent(), &charts));
        let (members, ()) = deployed.with_context(|| pair.tail() + &child.agent.tail())?;
        let mut fleet = Fleet { child, pair, members, charts };
        let outcome = scenario(&mut fleet).await;
        outcome.with_context(|| fleet.pair.tail() + &fleet.child.agent.tail())
    }

    async fn fail_over_and_switch_back(&mut self) -> Result<()> {
        self.fail_over_with_lost_write().await.context("failover")?;
        tokio::try_join!(
            self.child.repeat_and_confirm(self.pair.parent()),
            self.members.ensure_primary_is_active(&self.pair),
            Members::move_to_promoted_cluster(&self.pair, &self.charts),
        )
        .context("after the failover")?;
        let before = self.child.state().await?;

        etcd(&self.pair.standby.site).restart_all().await?;
        self.rejoin(&before).await.context("rejoin")?;
        Members::uninstall(&self.pair).await.context("uninstall from the promoted cluster")?;

        self.pair.switchover().await?;
        self.members.ensure_primary_is_active(&self.pair).await.context("after the switchover")?;
        self.child.ensure_unchanged(&before).await.context("after the switchover")?;
        self.deliberate_changes_need_no_confirmation().await.context("after the switchover")
    }

    /// Upgrades the child while replication is interrupted, fails over, and checks that the child keeps the upgrade.
    async fn fail_over_with_lost_write(&mut self) -> Result<()> {
        self.pair.interrupt_replication().await?;
        self.child.upgrade(self.pair.parent(), 2).await?;
        let before = self.child.state().await?;
        self.pair.failover().await?;
        self.child.ensure_refused(self.pair.parent(), &before).await
    }

    async fn start_old_primary_with_hub(&mut self) -> Result<()> {
        etcd(&self.pair.standby.site).restart_all().await?;
        self.pair.standby.start_with_hub().await
    }

    async fn rejoin(&mut self, before: &State) -> Result<()> {
        self.pair.rejoin().await?;
        self.members.ensure_standby_is_passive(&self.pair).await?;
        self.child.await_ready(self.pair.parent()).await?;
        self.child.ensure_unchanged(before).await
    }

    /// Rolls one application back, and recreates the Subscription of the other.
    async fn deliberate_changes_need_no_confirmation(&self) -> Result<()> {
        let parent = self.pair.parent();
        let before = CONFIRMED.state(&self.child.site).await?;
        self.child.edit(parent, REPEATED, 1).await?;
        self.child.ensure_application_unchanged(CONFIRMED, &before).await?;
        CONFIRMED.delete(parent).await?;
        CONFIRMED.subscribe(parent, &self.child.cluster).await?;
        self.child.await_version(parent, CONFIRMED, 1).await?;
        self.child.ensure_jobs_ran_once()
    }
}
