//! The steps and the invariants for sites of three members.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::firewall::Firewall;
use etcd_sync_harness::soak;
use tokio::time::sleep;

use super::Life;
use super::advice::choice;
use super::plan::{Fate, Fault};
use super::sites::Name;

/// The time within which replication resumes after the failure of a member.
const RESUMPTION_MAX: Duration = Duration::from_secs(20);

/// A failover needs a silence of this length, and the outage is shorter.
const SILENT_FOR: Duration = Duration::from_secs(15);
const OUTAGE: Duration = Duration::from_secs(5);

impl Life {
    /// Lets a member of a healthy pair fail. Checks that replication resumes, and that nothing calls a site down.
    pub async fn survive_member(&mut self, site: Name, member: usize, fault: Fault) -> Result<()> {
        self.sites[site].fail_member(member, fault).await?;
        let failed = Instant::now();
        self.put(self.model.serving, "/app/live/0").await?;
        self.await_copy().await?;
        let took = failed.elapsed();
        println!("       replication resumed after {took:.1?}");
        ensure!(took < soak::time_limit(RESUMPTION_MAX), "replication resumed only after {took:?}");

        // A load balancer gives each call another member.
        for _ in 0..2 {
            let status = self.status(&self.direction_flags()).await?;
            let situation = &status.document["situation"];
            let is_called_down = !choice(situation, &format!("If {} is down", self.sites[site].endpoint())).is_empty();
            let name = situation["name"].as_str().unwrap_or("down");
            ensure!(!is_called_down && !name.contains("down"), "status calls a site down: {:?}", status.output);
        }
        let check = self.operator.ask(&[self.operator.command(&["check"]), self.direction_flags()].concat()).await?;
        ensure!(check.document["missed"] == 0, "check failed: {:?}", check.output);
        self.ensure_failover_is_refused().await
    }

    /// Leaves only one member's own address of the primary, and checks that no command promotes the standby.
    pub async fn hide_primary(&mut self) -> Result<()> {
        let primary = self.model.serving;
        self.operator.stop(|_, _| true).await?;
        self.sites[primary].hide().await;
        self.ensure_failover_is_refused().await?;
        self.sites[primary].come_back(Fate::Intact).await?;
        self.reach_health().await
    }

    /// Leaves only one member's own address of a promoted cluster, and checks that the demoted one is not reclaimed.
    pub async fn hide_new_primary(&mut self) -> Result<()> {
        let promoted = self.model.serving;
        self.sites[promoted].hide().await;
        let output = self.operator.change(&self.operator.command(&["undo", "--reclaim"])).await?.output;
        let role = self.sites[self.model.other()].role().await?;
        ensure!(output.code == Some(1) && role.starts_with("demoted:"), "the old primary is {role:?}: {output:?}");
        self.sites[promoted].come_back(Fate::Intact).await
    }

    /// Checks that the silence toward the synchronizer alone does not turn a short outage into a failover.
    pub async fn cut_off_synchronizer(&mut self) -> Result<()> {
        self.reach_health().await?;
        let primary = self.model.serving;
        self.sites[primary].filter(Firewall::Blocks(self.operator.synchronizers())).await?;
        sleep(SILENT_FOR + OUTAGE).await;
        self.ensure_failover_is_refused().await?;

        self.sites[primary].cut_off().await;
        let silent_for = format!("--silent-for={}s", SILENT_FOR.as_secs());
        let command = [self.operator.command(&["failover", "--accept-unchecked", &silent_for]), self.direction_flags()];
        let command = command.concat();
        let come_back = async {
            sleep(OUTAGE).await;
            self.sites[primary].come_back(Fate::Intact).await
        };
        let (reply, ()) = tokio::try_join!(self.operator.change(&command), come_back)?;
        self.ensure_refused(&reply.output).await?;
        self.sites[primary].filter(Firewall::Open).await?;
        self.reach_health().await
    }

    async fn ensure_failover_is_refused(&mut self) -> Result<()> {
        let command = self.operator.command(&["failover", "--accept-unchecked"]);
        let output = self.operator.change(&[command, self.direction_flags()].concat()).await?.output;
        self.ensure_refused(&output).await
    }

    async fn ensure_refused(&self, output: &Output) -> Result<()> {
        ensure!(output.code == Some(1) && output.contains_text("the primary is up"), "{output:?}");
        let role = self.sites[self.model.other()].role().await?;
        ensure!(role == "standby", "the standby has the role {role:?}");
        Ok(())
    }
}
