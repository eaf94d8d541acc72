//! Takes a pair through random commands, settings, upgrades and kills. Imitated controllers start every pod that a
//! cluster admits, and the guards' invariants are checked after each step.

mod invariants;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::soak;
use etcd_sync_model::journal::Step as JournalStep;
use serde_json::{Value, json};

use self::invariants::{ensure_serves, pods, start_pods};
use super::definitions::{add_reader, define, definition_key};
use super::switches::{FORCED, run};
use super::{MACHINE, block_keys, create_namespace, deploy, downgrade, object, start_pair};
use crate::failover::kill_point::{KillPoint, KillableSwitch};

const SOAK_STEPS: usize = 200;

/// Both clusters begin with a program in the first namespace, only the standby in the last, and only the primary in the
/// others.
const NAMESPACES: [&str; 5] = ["both", "shop", "dns", "monitoring", "own"];
const OWN_KEYS: [&str; 3] = [OWN_POD, "/registry/deployments/own/a", "/registry/namespaces/own"];
const OWN_POD: &str = "/registry/pods/own/a";
const AGENT: &str = "/registry/daemonsets/shop/agent";
const WIDGET: &str = "/registry/acme.io/widgets/shop/a";
/// The objects for which the standby's own controllers would take over production's load balancer.
const BALANCER: &str = "/registry/services/specs/shop/web";
const INGRESS: &str = "/registry/ingress/shop/web";
/// The custom resources that may wait, as their object's key, group, plural and kind.
const CUSTOM: [(&str, &str, &str, &str); 2] =
    [(MACHINE, "cluster.x-k8s.io", "machines", "Machine"), (WIDGET, "acme.io", "widgets", "Widget")];
const SWITCHOVER: [&str; 3] = ["--yes", "--stop-writers-command=true", "--accept=revisions"];
const QUESTION: &str = "a copy would end or replace";

#[derive(Clone, Copy, Debug)]
enum Step {
    ToggleRunning,
    ToggleExcluded,
    ToggleDeferred,
    UpgradeFrom060,
    UpgradeFrom070,
    Kill,
    FailOverAndUndo,
    FailOverAndDiscard,
    FailOverAndRejoin,
    SwitchOverAndRejoin,
    SwitchOverAndReclaim,
    AbandonSwitchover,
    KillSwitchover,
    Uninstall,
}

const ALL_STEPS: [Step; 14] = [
    Step::ToggleRunning,
    Step::ToggleExcluded,
    Step::ToggleDeferred,
    Step::UpgradeFrom060,
    Step::UpgradeFrom070,
    Step::Kill,
    Step::FailOverAndUndo,
    Step::FailOverAndDiscard,
    Step::FailOverAndRejoin,
    Step::SwitchOverAndRejoin,
    Step::SwitchOverAndReclaim,
    Step::AbandonSwitchover,
    Step::KillSwitchover,
    Step::Uninstall,
];

/// A pair whose `link.primary` serves.
struct World {
    link: Link,
    daemon: Option<Daemon>,
    /// The flags beyond the defaults.
    settings: BTreeSet<&'static str>,
    /// The revisions up to which the histories of the primary and the standby are checked.
    checked: [Revision; 2],
    /// The revision up to which the standby's history is checked for the end of its own Pod.
    own_checked: Revision,
}

#[tokio::test]
async fn no_copy_acts_and_the_serving_cluster_loses_nothing() -> Result<()> {
    let mut random = Random::new(soak::seed()?);
    let mut world = World::start().await?;
    // Each kind of step occurs once before any is repeated.
    let mut steps = Vec::new();
    for _ in 0..soak::rounds(ALL_STEPS.len(), SOAK_STEPS) {
        if steps.is_empty() {
            steps.extend(ALL_STEPS);
        }
        let step = steps.swap_remove(random.range(0..steps.len()));
        eprintln!("{step:?} with {:?}", world.settings);
        let taken = async {
            Box::pin(world.take(step, &mut random)).await?;
            world.check().await?;
            world.ensure_own_program_runs().await
        };
        taken
            .await
            .with_context(|| format!("{step:?}\n{}", world.daemon.as_ref().map(Daemon::tail).unwrap_or_default()))?;
    }
    Ok(())
}

impl World {
    async fn start() -> Result<World> {
        let link = start_pair().await?;
        for (cluster, name, namespaces) in
            [(&link.primary, "a", &NAMESPACES[..4]), (&link.standby, "b", &["both", "own"])]
        {
            create_namespace(cluster, "kube-public", name).await?;
            add_reader(cluster, &CUSTOM.map(|(_, group, ..)| group)).await?;
            for namespace in namespaces {
                create_namespace(cluster, namespace, &format!("namespace-{namespace}-{name}")).await?;
                deploy(cluster, namespace, &format!("{namespace}-{name}"), true).await?;
            }
        }
        for (_, group, plural, kind) in CUSTOM {
            define(&link.primary, group, plural, kind).await?;
        }
        let mut balancer = object("v1", "Service", "web");
        balancer["metadata"]["namespace"] = "shop".into();
        balancer["spec"] = json!({"type": "LoadBalancer"});
        for (key, value) in [
            (AGENT, object("apps/v1", "DaemonSet", "agent")),
            (WIDGET, object("acme.io/v1", "Widget", "a")),
            (INGRESS, object("networking.k8s.io/v1", "Ingress", "web")),
            (BALANCER, balancer),
        ] {
            link.primary.put(key, value.to_string()).await?;
        }
        let checked = [link.primary.revision().await?, link.standby.revision().await?];
        let mut world = World { link, daemon: None, settings: BTreeSet::new(), checked, own_checked: checked[1] };
        world.restart().await?;
        world.check().await.context("the first sync")?;
        world.ensure_own_program_runs().await.context("the first sync")?;
        Ok(world)
    }

    fn flags(&self, more: &[&'static str]) -> Vec<&'static str> {
        let running = if self.runs("monitoring") { &[][..] } else { &["--run-namespace=none"] };
        self.settings.iter().chain(running).chain(more).copied().collect()
    }

    fn runs(&self, namespace: &str) -> bool {
        self.settings.contains(format!("--run-namespace={namespace}").as_str())
    }

    async fn take(&mut self, step: Step, random: &mut Random) -> Result<()> {
        match step {
            Step::ToggleRunning => self.toggle("--run-namespace=monitoring"),
            Step::ToggleExcluded => self.toggle("--exclude-namespace=dns"),
            Step::ToggleDeferred => self.toggle("--defer=widgets.acme.io"),
            Step::UpgradeFrom060 => self.downgrade(None).await?,
            Step::UpgradeFrom070 => self.downgrade(Some("shop")).await?,
            Step::Kill => {
                self.stop().await?;
                self.toggle("--defer=widgets.acme.io");
                let killed = self.link.daemon(&self.flags(&["--leader-ttl=2s"]))?;
                tokio::time::sleep(Duration::from_millis(random.range(0..400) as u64)).await;
                killed.kill()?;
                self.check().await?;
            }
            Step::FailOverAndUndo => {
                self.promote("failover", &FORCED).await?;
                let undo = self.link.run("undo", &self.flags(&["--yes"])).await?;
                ensure!(undo.code == Some(3), "{undo:?}");
                self.check().await?;
            }
            Step::FailOverAndDiscard => {
                self.promote("failover", &FORCED).await?;
                self.discard().await?;
            }
            Step::FailOverAndRejoin => {
                self.promote("failover", &FORCED).await?;
                self.rejoin(&["--yes"]).await?;
            }
            Step::SwitchOverAndRejoin => {
                self.promote("switchover", &SWITCHOVER).await?;
                self.ensure_demoted_cluster_is_guarded().await?;
                self.rejoin(&["--yes"]).await?;
            }
            Step::SwitchOverAndReclaim => {
                self.promote("switchover", &SWITCHOVER).await?;
                self.ensure_demoted_cluster_is_guarded().await?;
                self.checked[0] = self.link.primary.revision().await?;
                self.link.standby.kill_all()?;
                let reclaim = self.link.run("undo", &self.flags(&["--reclaim", "--yes", "--silent-for=1s"])).await?;
                ensure!(reclaim.code == Some(3), "{reclaim:?}");
                ensure_serves(&self.link.primary).await.context("the reclaimed cluster")?;
                self.link.standby.restart_all().await?;
                self.discard().await?;
            }
            Step::KillSwitchover => self.kill_switchover(random.range(0..2) == 0).await?,
            Step::AbandonSwitchover => {
                let flags = self.flags(&["--yes", "--stop-writers-command=false", "--accept=revisions"]);
                ensure!(!run(&self.link, "switchover", None, &flags).await?.is_complete());
                self.abandon().await?;
            }
            Step::Uninstall => {
                self.stop().await?;
                self.link.run("before-uninstall", &self.flags(&[])).await?;
                let unlink = self.link.run("unlink", &self.flags(&["default", "--yes"])).await?;
                ensure!(unlink.code == Some(0), "{unlink:?}");
                self.check().await?;
                // The promotion names the other cluster as the old primary, which only a rejoin makes a standby.
                if self.link.primary.get(&self.link.keys.promotion).await?.is_some() {
                    std::mem::swap(&mut self.link.primary, &mut self.link.standby);
                    self.checked.swap(0, 1);
                    // The scope may have changed since that promotion.
                    self.rejoin(&["--yes", "--accept-other-scope"]).await?;
                }
            }
        }
        self.restart().await
    }

    fn toggle(&mut self, flag: &'static str) {
        if !self.settings.remove(flag) {
            self.settings.insert(flag);
        }
    }

    async fn stop(&mut self) -> Result<()> {
        match self.daemon.take() {
            Some(daemon) => daemon.terminate(WAIT_TIMEOUT).await.map(drop),
            None => Ok(()),
        }
    }

    /// Starts a new synchronizer, and answers its question with "copy and block".
    async fn restart(&mut self) -> Result<()> {
        let own_pods = pods(&self.link.standby).await?;
        for answer in [&[][..], &["--block-namespace=*"]] {
            self.stop().await?;
            let daemon = self.link.daemon(&self.flags(answer))?;
            let daemon = &*self.daemon.insert(daemon);
            let link = &self.link;
            let has_logged = |text| daemon.lines().iter().any(|line| line.contains(text));
            await_true("the pair streams or asks", WAIT_TIMEOUT, || async {
                let is_settled = link.checkpoint().await?.is_some_and(|found| !found.pods.is_restarting);
                Ok(has_logged(QUESTION) || has_logged("Start Sync update") && is_settled)
            })
            .await?;
            if !has_logged(QUESTION) {
                link.await_caught_up(WAIT_TIMEOUT).await?;
                let definition = &definition_key("acme.io", "widgets");
                return await_true("a live object has its CRD", WAIT_TIMEOUT, || async {
                    Ok(link.standby.get(WIDGET).await?.is_none() || link.standby.get(definition).await?.is_some())
                })
                .await;
            }
            ensure!(pods(&link.standby).await? == own_pods, "pods have ended before the decision");
        }
        anyhow::bail!("the answer has not ended the question")
    }

    async fn promote(&mut self, command: &str, flags: &[&'static str]) -> Result<()> {
        let output = run(&self.link, command, None, &self.flags(flags)).await?;
        ensure!(output.is_complete(), "{output:?}");
        ensure_serves(&self.link.standby).await.context("the promoted cluster")?;
        self.stop().await
    }

    /// Makes the pair one of 0.6.0, or one of 0.7.0 that has guessed that a namespace should run.
    async fn downgrade(&mut self, guessed: Option<&str>) -> Result<()> {
        self.stop().await?;
        let standby = &self.link.standby;
        downgrade(&self.link, guessed.as_ref().map(std::slice::from_ref)).await?;
        let [key, _] = block_keys("/registry/");
        if let Some((guessed, stored)) = guessed.zip(standby.get(&key).await?) {
            let mut policy: Value = serde_json::from_slice(&stored.value)?;
            let exempt = &mut policy["spec"]["matchConstraints"]["namespaceSelector"]["matchExpressions"][0]["values"];
            exempt.as_array_mut().context("no exempt namespaces")?.push(guessed.into());
            policy["metadata"]["labels"]["etcd-sync.io/spec"] = "of-0.7.0".into();
            standby.put(key, policy.to_string()).await?;
        }
        start_pods(standby).await?;
        self.checked[1] = standby.revision().await?;
        Ok(())
    }

    /// Kills a switchover just before its promotion and abandons it, or just after it and runs it again.
    async fn kill_switchover(&mut self, is_promoted: bool) -> Result<()> {
        let folder = tempfile::tempdir()?;
        let command = vec!["switchover".to_owned(), format!("--journal-folder={}", folder.path().display())];
        let args = [command, self.link.flags(&self.flags(&SWITCHOVER))].concat();
        let mut switch = KillableSwitch::new(&self.link, args).await?;
        let point = if is_promoted { KillPoint::Unrecorded } else { KillPoint::Started };
        ensure!(switch.kill_at(JournalStep::Promote, point).await?, "the kill came too late");
        if !is_promoted {
            drop(switch);
            return self.abandon().await;
        }
        let output = switch.finish().await?;
        ensure!(output.is_complete(), "{output:?}");
        ensure_serves(&self.link.standby).await.context("the promoted cluster")?;
        self.stop().await?;
        self.ensure_demoted_cluster_is_guarded().await?;
        self.rejoin(&["--yes"]).await
    }

    async fn abandon(&mut self) -> Result<()> {
        self.check().await?;
        let abandoned = run(&self.link, "journal", None, &self.flags(&["--abandon"])).await?;
        ensure!(abandoned.code == Some(0), "{abandoned:?}");
        Ok(())
    }

    async fn discard(&mut self) -> Result<()> {
        let cluster = format!("--cluster={}", self.link.standby.endpoint(0));
        let flags = [&self.flags(&["--yes", "--stop-discarded-command=true"])[..], &[&cluster]].concat();
        let discard = run(&self.link, "discard", Some("--save-to"), &flags).await?;
        ensure!(discard.code == Some(0), "{discard:?}");
        self.check().await
    }

    /// Exchanges the roles. The namespace `own` moves too, so that only the standby has it.
    async fn rejoin(&mut self, flags: &[&'static str]) -> Result<()> {
        for key in OWN_KEYS {
            tokio::try_join!(self.link.primary.delete(key), self.link.standby.delete(key))?;
        }
        let rejoin = run(&self.link, "rejoin", Some("--backup"), &self.flags(flags)).await?;
        ensure!(rejoin.code == Some(0), "{rejoin:?}");
        std::mem::swap(&mut self.link.primary, &mut self.link.standby);
        self.checked.swap(0, 1);
        self.checked[0] = self.link.primary.revision().await?;
        let standby = &self.link.standby;
        self.own_checked = standby.revision().await?;
        create_namespace(standby, "own", &format!("namespace-own-{}", self.own_checked)).await?;
        deploy(standby, "own", &format!("own-{}", self.own_checked), false).await?;
        self.check().await
    }
}
