//! Carries out the steps of a life, and compares the clusters with the model.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::soak;

use super::Life;
use super::advice::{choice, pause};
use super::loss::{check_reclaim, check_switch, list};
use super::model::Model;
use super::operator::{Operator, Program, Setup};
use super::plan::{Fate, Outage, Step, Users};
use super::sites::{Data, Name, PerSite, Site, text};

/// The number of keys that clients write. It is small, so that the same key is often lost twice.
const LIVE_KEYS: usize = 10;

/// A prefix with enough keys for the brake to protect it.
const BULK: &str = "/app/bulk/";
const BULK_KEYS: usize = 20;

impl Life {
    /// Starts two clusters, and follows the advice until the first is replicated into the second.
    pub async fn begin(setup: Setup, seed: u64) -> Result<Life> {
        let sites = PerSite(tokio::try_join!(Site::start(setup.layout), Site::start(setup.layout))?.into());
        let operator = Operator::new(setup, &sites)?;
        let mut life = Life { sites, operator, model: Model::new(), random: Random::new(!seed) };
        let live_keys = (0..LIVE_KEYS).map(|index| format!("/app/live/{index}"));
        for key in live_keys.chain((0..BULK_KEYS).map(|index| format!("{BULK}{index}"))) {
            life.put(Name::A, &key).await?;
        }
        life.reach_health().await?;
        life.take(Step::Backup).await?;
        Ok(life)
    }

    pub async fn take(&mut self, step: Step) -> Result<()> {
        let (serving, other) = (self.model.serving, self.model.other());
        match step {
            Step::Write => self.write(serving).await?,
            Step::StrayWrite => self.write(other).await?,
            Step::Idle => self.idle().await?,
            Step::LargeWrites => self.write_large_values().await?,
            Step::Compact { serving: on_serving, other: on_other } => {
                for site in [on_serving.then_some(serving), on_other.then_some(other)].into_iter().flatten() {
                    self.compact(site).await?;
                }
            }
            Step::Backup => tokio::try_join!(self.sites[serving].back_up(), self.sites[other].back_up()).map(drop)?,
            Step::StopSynchronizer { compact } => {
                self.operator.stop(|_, program| program == Program::Synchronizer).await?;
                self.write(serving).await?;
                if compact {
                    self.compact(serving).await?;
                }
                return self.reach_health().await;
            }
            Step::Mistake => self.undo_mistake().await?,
            Step::MassDeletion => self.undo_mass_deletion().await?,
            Step::RestoreSaved => self.restore_saved().await?,
            Step::LoseStandby(fate) => {
                self.crash(other).await?;
                self.write(serving).await?;
                self.bring_back(other, fate).await?;
                return self.reach_health().await;
            }
            Step::FailMember { serving: is_serving, member, fault } => {
                self.survive_member(if is_serving { serving } else { other }, member, fault).await?;
            }
            Step::RepairMembers => {
                for site in &mut self.sites.0 {
                    site.repair_member().await?;
                }
            }
            Step::HidePrimary => self.hide_primary().await?,
            Step::HideNewPrimary => self.hide_new_primary().await?,
            Step::CutOffSynchronizer => self.cut_off_synchronizer().await?,
            Step::Switchover(users) => self.switch_over(users).await?,
            Step::Failover { outage, loses_writes } => self.fail_over(outage, loses_writes).await?,
            Step::FailoverToMoment => self.fail_over_to_moment().await?,
            Step::Reclaim { crash } => self.reclaim(crash).await?,
            Step::Return(fate) => {
                let site = if self.sites[serving].is_reachable { other } else { serving };
                self.bring_back(site, fate).await?;
            }
            Step::Reunite => {
                self.model.give_up_other();
                return self.reach_health().await;
            }
        }
        if self.model.is_replicating { self.await_copy().await } else { Ok(()) }
    }

    /// Waits until the standby of a healthy pair has the users' data.
    pub async fn await_copy(&mut self) -> Result<()> {
        let standby = &self.sites[self.model.other()];
        await_until("the standby has the users' data", WAIT_TIMEOUT, || async {
            Ok(self.model.standby_difference(&standby.data().await?))
        })
        .await?;
        self.model.reunite(standby.data().await?);
        Ok(())
    }

    /// Checks that the serving cluster has its role and the users' data, and that nothing else has written to it.
    pub async fn check_serving(&self) -> Result<()> {
        let site = &self.sites[self.model.serving];
        let role = site.role().await?;
        let may_serve = ["", "primary"].contains(&&*role) || self.model.is_demoted && role.starts_with("demoted:");
        ensure!(may_serve, "the cluster that serves users has the role {role}");
        let (found, expected) = (site.data().await?, self.model.users_data());
        ensure!(found == *expected, "the cluster that serves users has {found:#?} instead of {expected:#?}");
        let rewritten = site.read("/app/").await?.into_iter().find(|kv| kv.mod_revision > self.model.last_write);
        ensure!(rewritten.is_none(), "a program has written to the cluster that serves users: {rewritten:?}");
        Ok(())
    }

    /// Checks the data and the saved values of the clusters that run.
    pub async fn check_clusters(&self) -> Result<()> {
        for name in Name::BOTH.into_iter().filter(|name| self.sites[*name].is_running) {
            let expected = &self.model.clusters[name];
            if name == self.model.serving {
                self.check_serving().await?;
            } else if !self.model.is_other_rebuilt {
                let found = self.sites[name].data().await?;
                ensure!(found == expected.data, "{name:?} has {found:#?} instead of {:#?}", expected.data);
            }
            let saved = self.saved_in_etcd(name).await?;
            let gone: Vec<_> = expected.saved.iter().filter(|value| !saved.contains(value)).collect();
            ensure!(gone.is_empty(), "{name:?} no longer has the saved values {gone:?}");
        }
        Ok(())
    }

    /// Checks that each value that the standby gave up is saved or still there, and updates the model.
    pub async fn record_health(&mut self, standby: Data) -> Result<()> {
        let other = self.model.other();
        let (in_files, in_etcd) = (self.operator.saved_in_files(), self.saved_in_etcd(other).await?);
        for value in std::mem::take(&mut self.model.given_up) {
            if in_etcd.contains(&value) {
                self.model.clusters[other].saved.insert(value);
            } else {
                let is_kept = in_files.contains(&value) || standby.values().any(|local| *local == value);
                ensure!(is_kept, "{other:?} has dropped {value} without saving it");
            }
        }
        self.model.reunite(standby);
        Ok(())
    }

    /// Finds the test's values among the entries that a cluster has saved, whatever their format is.
    async fn saved_in_etcd(&self, site: Name) -> Result<Vec<String>> {
        let entries = self.sites[site].read("/etcd-sync/").await?;
        let saved = entries.iter().filter(|kv| text(&kv.key).contains("/saved")).map(|kv| text(&kv.value));
        let value_in = |entry: String| Some(entry[entry.find("<write ")?..].split_inclusive('>').next()?.to_owned());
        Ok(saved.filter_map(value_in).collect())
    }

    pub async fn put(&mut self, site: Name, key: &str) -> Result<()> {
        let value = self.model.next_value();
        let revision = self.sites[site].etcd.put(key, &value).await?;
        self.model.record(site, key, Some(&value), revision);
        Ok(())
    }

    async fn delete(&mut self, site: Name, key: &str) -> Result<()> {
        let revision = self.sites[site].etcd.delete(key).await?;
        self.model.record(site, key, None, revision);
        Ok(())
    }

    /// Creates, changes and deletes a few keys. The last change is a put, whose arrival proves that replication runs.
    async fn write(&mut self, site: Name) -> Result<()> {
        for remaining in (0..self.random.range(2..6)).rev() {
            let key = format!("/app/live/{}", self.random.range(0..LIVE_KEYS));
            if self.random.one_in(2) && remaining > 0 && self.model.clusters[site].data.contains_key(&key) {
                self.delete(site, &key).await?
            } else {
                self.put(site, &key).await?
            }
        }
        Ok(())
    }

    /// Deletes one key that both clusters have, and edits another. Returns the deleted key and its value.
    async fn damage(&mut self, site: Name) -> Result<(String, String)> {
        let first = self.random.range(0..BULK_KEYS);
        let shared = self.model.users_data().keys().filter(|key| self.model.clusters[site].data.contains_key(*key));
        let shared: Vec<String> = shared.rev().cloned().collect();
        let deleted = &shared[first % 4];
        let value = self.model.clusters[site].data[deleted].clone();
        self.delete(site, deleted).await?;
        self.put(site, &shared[4 + first % 4]).await?;
        Ok((deleted.clone(), value))
    }

    async fn compact(&mut self, site: Name) -> Result<()> {
        self.model.has_history_gap = true;
        self.sites[site].compact().await
    }

    async fn idle(&self) -> Result<()> {
        for site in &self.sites.0 {
            site.etcd.put("/heartbeat", "").await?;
        }
        tokio::time::sleep(soak::seconds(3, 12)).await;
        Ok(())
    }

    /// Waits until the standby has the same users' keys as the primary, although the model does not expect them there.
    async fn await_mistake_on_standby(&self) -> Result<()> {
        let changed = &self.model.clusters[self.model.serving].unshared;
        await_until("the mistake reaches the standby", WAIT_TIMEOUT, || async {
            let found = self.sites[self.model.other()].data().await?;
            Ok(changed.keys().find(|key| found.get(*key) != self.model.users_data().get(*key)).cloned())
        })
        .await
    }

    /// Makes a mistake on the primary. Returns the moment before it.
    async fn make_mistake(&mut self) -> Result<String> {
        self.reach_health().await?;
        let moment = format!("revision:{}", self.sites[self.model.serving].etcd.revision().await?);
        self.model.is_replicating = false;
        self.damage(self.model.serving).await?;
        self.await_mistake_on_standby().await?;
        // The operator gives up the edit, so it may be offered for a restore.
        let primary = &self.model.clusters[self.model.serving];
        self.model.lost.extend(primary.unshared.keys().filter_map(|key| primary.data.get(key)).cloned());
        Ok(moment)
    }

    async fn undo_mistake(&mut self) -> Result<()> {
        let before = self.model.users_data().clone();
        let moment = self.make_mistake().await?;
        let command = self.operator.command(&["rewind", "restore", "--to", &moment, "--revert-edits"]);
        self.complete([command, self.direction_flags()].concat(), false).await?;
        self.expect_on_primary(before).await
    }

    /// The brake ignores young keys, so the deletion either waits for an approval or reaches the standby.
    async fn undo_mass_deletion(&mut self) -> Result<()> {
        self.reach_health().await?;
        self.model.has_history_gap = true;
        let primary = &self.sites[self.model.serving];
        let moment = format!("revision:{}", primary.etcd.revision().await?);
        primary.etcd.etcdctl(&["del", "--prefix", BULK]).await?;
        let started = Instant::now();
        let command = loop {
            if self.sites[self.model.other()].read(BULK).await?.is_empty() {
                let command = self.operator.command(&["rewind", "restore", "--to", &moment]);
                break [command, self.direction_flags()].concat();
            }
            let status = self.status(&self.direction_flags()).await?;
            if let Some(step) = choice(&status.document["situation"], "If it was a mistake").last() {
                break self.arguments(step)?;
            }
            ensure!(started.elapsed() < WAIT_TIMEOUT, "the deletion is neither applied nor stopped: {status:?}");
            pause(started).await;
        };
        self.complete(command, false).await?;
        self.expect_on_primary(self.model.users_data().clone()).await?;
        self.await_checkpoint().await?;
        self.reach_health().await
    }

    /// Waits until replication has passed the last write. Equal data does not prove that after a restore.
    async fn await_checkpoint(&self) -> Result<()> {
        await_until("the checkpoint passes the restore", WAIT_TIMEOUT, || async {
            let stored = self.sites[self.model.other()].etcd.get("/etcd-sync/default/checkpoint").await?;
            let checkpoint: serde_json::Value = serde_json::from_slice(&stored.context("no checkpoint")?.value)?;
            Ok((checkpoint["revision"].as_i64() < Some(self.model.last_write)).then(|| checkpoint.to_string()))
        })
        .await
    }

    /// Records that the operator has asked a command to give the primary of a healthy pair this data.
    async fn expect_on_primary(&mut self, data: Data) -> Result<()> {
        let serving = self.model.serving;
        self.model.clusters[serving].data = data;
        self.model.last_write = self.sites[serving].etcd.revision().await?;
        self.model.is_replicating = true;
        self.check_serving().await
    }

    /// Restores the saved values of absent keys. Only values that were really lost may come back.
    async fn restore_saved(&mut self) -> Result<()> {
        let serving = self.model.serving;
        if self.model.has_history_gap {
            for site in &self.sites.0 {
                let precautions = site.read("/etcd-sync/default/saved/").await?;
                self.model.lost.extend(precautions.iter().map(|kv| text(&kv.value)));
            }
        }
        let command = ["restore", "--saved", "--follow-roles=false", "--config", &self.operator.config(serving)];
        let flags = command.into_iter().chain(["--other-values=restore", "--accept-unchecked"]);
        let reply = self.operator.change(&Vec::from_iter(flags.map(str::to_owned))).await?;
        // Exit code 1 also means that a key exists with another value.
        let has_ended = reply.document["refused"].is_null() && list(&reply.document["plan"]).is_ok();
        ensure!(has_ended && matches!(reply.output.code, Some(0 | 1)), "restore failed: {:?}", reply.output);
        let mut expected = self.model.users_data().clone();
        for (key, value) in self.sites[serving].data().await? {
            self.model.clusters.0.iter_mut().for_each(|cluster| cluster.saved.retain(|saved| *saved != value));
            let is_allowed = expected.contains_key(&key) || self.model.lost.contains(&value);
            ensure!(is_allowed, "{key} is back with {value}, which users had replaced");
            expected.entry(key).or_insert(value);
        }
        self.expect_on_primary(expected).await
    }

    async fn crash(&mut self, site: Name) -> Result<()> {
        self.operator.kill_pods(site);
        self.sites[site].crash().await
    }

    pub async fn bring_back(&mut self, site: Name, fate: Fate) -> Result<()> {
        if fate != Fate::Intact {
            self.crash(site).await?;
        }
        self.sites[site].come_back(fate).await?;
        if fate != Fate::Intact {
            let (data, saved) = (self.sites[site].data().await?, self.saved_in_etcd(site).await?);
            self.model.rebuild_other(data, saved);
        }
        Ok(())
    }

    async fn switch_over(&mut self, users: Users) -> Result<()> {
        let mut command = self.operator.command(&["switchover"]);
        command.extend((!self.direction_flags().is_empty()).then(|| "--switch-back".to_owned()));
        let document = self.complete(command, false).await?;
        check_switch(&self.model, &document)?;
        self.model.is_demoted = users == Users::Stay;
        self.record_promotion(users).await
    }

    async fn fail_over(&mut self, outage: Outage, loses_writes: bool) -> Result<()> {
        let (primary, standby) = (self.model.serving, self.model.other());
        self.model.is_replicating = false;
        let mut repairable = None;
        if let Outage::Neglect { compact } = outage {
            self.operator.stop(|_, _| true).await?;
            let deleted = self.damage(standby).await?;
            repairable = (!compact).then_some(deleted);
            self.model.is_switch_unproved = true;
            if compact {
                self.compact(standby).await?;
            }
        }
        self.sites[primary].cut_off().await;
        if loses_writes {
            self.write(primary).await?;
        }
        let users = match outage {
            Outage::Partition(users) => users,
            Outage::Crash | Outage::Neglect { .. } => self.crash(primary).await.map(|()| Users::Move)?,
        };
        let step = self.await_advice(&format!("If {} is down", self.sites[primary].endpoint())).await?;
        let document = self.complete(self.arguments(&step)?, matches!(outage, Outage::Neglect { .. })).await?;
        // The failover repairs a deletion that the standby's history still has.
        if let Some((key, value)) = repairable {
            self.model.clusters[standby].unshared.remove(&key);
            self.model.clusters[standby].data.insert(key, value);
        }
        check_switch(&self.model, &document)?;
        self.record_promotion(users).await
    }

    async fn fail_over_to_moment(&mut self) -> Result<()> {
        let moment = self.make_mistake().await?;
        self.model.is_switch_unproved = true;
        let command = self.operator.command(&["failover", "--to", &moment]);
        let document = self.complete([command, self.direction_flags()].concat(), false).await?;
        check_switch(&self.model, &document)?;
        self.record_promotion(Users::Move).await
    }

    /// Loses the cluster that a switchover has promoted, and makes the demoted one the primary again.
    async fn reclaim(&mut self, crash: bool) -> Result<()> {
        let (lost, demoted) = (self.model.serving, self.model.other());
        self.sites[lost].cut_off().await;
        if crash {
            self.crash(lost).await?;
        }
        if self.operator.setup.is_installed_twice() {
            self.operator.console = demoted;
        }
        let premise = format!("If the cluster that took over from {} is lost for good", self.sites[demoted].endpoint());
        let step = self.await_advice(&premise).await?;
        let document = self.complete(self.arguments(&step)?, false).await?;
        check_reclaim(&document)?;
        self.model.serving = demoted;
        self.model.last_write = self.sites[demoted].etcd.revision().await?;
        Ok(())
    }

    async fn record_promotion(&mut self, users: Users) -> Result<()> {
        let promoted = self.model.other();
        let role = self.sites[promoted].role().await?;
        ensure!(role == "primary", "the promoted cluster has the role {role:?}");
        self.model.promote();
        if users == Users::Move {
            self.model.serving = promoted;
            self.model.last_write = self.sites[promoted].etcd.revision().await?;
        }
        Ok(())
    }
}
