//! Takes a pair through random commands, settings, upgrades and kills. Imitated controllers start every pod that a
//! cluster admits, and the guards' invariants are checked after each step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{Event, Revision, printable};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, history};
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::definitions::{add_reader, define, definition_key};
use super::switches::{FORCED, run};
use super::{
    LEASE, MACHINE, block_keys, create_namespace, deploy, downgrade, exempt_namespaces, is_blocked, is_held, object,
    owned_pod, start_pair,
};

const STEPS: usize = 14;
const SOAK_STEPS: usize = 200;

/// Both clusters begin with a program in the first namespace, only the standby in the last, and only the primary in the
/// others.
const NAMESPACES: [&str; 5] = ["both", "shop", "dns", "monitoring", "own"];
const PODS: &str = "/registry/pods/";
const AGENT: &str = "/registry/daemonsets/shop/agent";
const WIDGET: &str = "/registry/acme.io/widgets/shop/a";
/// The objects for which the standby's own controllers would take over production's load balancer.
const BALANCER: &str = "/registry/services/specs/shop/web";
const INGRESS: &str = "/registry/ingress/shop/web";
/// The custom resources that may wait, as their object's key, group, plural and kind.
const CUSTOM: [(&str, &str, &str, &str); 2] =
    [(MACHINE, "cluster.x-k8s.io", "machines", "Machine"), (WIDGET, "acme.io", "widgets", "Widget")];
const GATE: &str = "/registry/configmaps/kube-public/etcd-sync";
const QUESTION: &str = "a copy would end or replace";

#[derive(Clone, Copy, Debug)]
enum Step {
    ToggleRunning,
    ToggleExcluded,
    ToggleDeferred,
    Upgrade,
    Kill,
    FailOverAndUndo,
    FailOverAndRejoin,
    SwitchOverAndRejoin,
    AbandonSwitchover,
    Uninstall,
}

const ALL_STEPS: [Step; 10] = [
    Step::ToggleRunning,
    Step::ToggleExcluded,
    Step::ToggleDeferred,
    Step::Upgrade,
    Step::Kill,
    Step::FailOverAndUndo,
    Step::FailOverAndRejoin,
    Step::SwitchOverAndRejoin,
    Step::AbandonSwitchover,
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
}

#[tokio::test]
async fn no_copy_acts_and_the_serving_cluster_loses_nothing() -> Result<()> {
    let mut random = Random::new(soak::seed()?);
    let mut world = World::start().await?;
    // Each kind of step occurs once before any is repeated.
    let mut steps = Vec::new();
    for _ in 0..soak::rounds(STEPS, SOAK_STEPS) {
        if steps.is_empty() {
            steps.extend(ALL_STEPS);
        }
        let step = steps.swap_remove(random.range(0..steps.len()));
        eprintln!("{step:?} with {:?}", world.settings);
        let taken = async {
            Box::pin(world.take(step, &mut random)).await?;
            world.check().await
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
        let mut world = World { link, daemon: None, settings: BTreeSet::new(), checked };
        world.restart().await?;
        world.check().await.context("the first sync")?;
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
            Step::Upgrade => {
                self.stop().await?;
                downgrade(&self.link, None).await?;
                start_pods(&self.link.standby).await?;
                self.checked[1] = self.link.standby.revision().await?;
            }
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
            Step::FailOverAndRejoin => {
                self.promote("failover", &FORCED).await?;
                self.rejoin(&["--yes"]).await?;
            }
            Step::SwitchOverAndRejoin => {
                self.promote("switchover", &["--yes", "--stop-writers-command=true", "--accept=revisions"]).await?;
                start_pods(&self.link.primary).await?;
                self.ensure_no_copy_runs(&self.link.primary, &self.link.standby)
                    .await
                    .context("the demoted cluster")?;
                self.rejoin(&["--yes"]).await?;
            }
            Step::AbandonSwitchover => {
                let flags = self.flags(&["--yes", "--stop-writers-command=false", "--accept=revisions"]);
                ensure!(!run(&self.link, "switchover", None, &flags).await?.is_complete());
                self.check().await?;
                let abandoned = run(&self.link, "journal", None, &self.flags(&["--abandon"])).await?;
                ensure!(abandoned.code == Some(0), "{abandoned:?}");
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

    async fn rejoin(&mut self, flags: &[&'static str]) -> Result<()> {
        let rejoin = run(&self.link, "rejoin", Some("--backup"), &self.flags(flags)).await?;
        ensure!(rejoin.code == Some(0), "{rejoin:?}");
        std::mem::swap(&mut self.link.primary, &mut self.link.standby);
        self.checked.swap(0, 1);
        self.checked[0] = self.link.primary.revision().await?;
        self.check().await
    }

    async fn check(&mut self) -> Result<()> {
        let Link { primary, standby, .. } = &self.link;
        ensure_serves(primary).await?;
        for event in history(&primary.client(), self.checked[0] + 1).await? {
            ensure!(event.value().is_some() || !is_pod(&event), "production has lost {}", printable(event.key()));
        }
        start_pods(standby).await?;
        self.ensure_no_copy_runs(standby, primary).await?;
        // After an undo, the synchronizer makes the objects wait.
        for key in [BALANCER, INGRESS].into_iter().filter(|_| self.daemon.is_some()) {
            ensure!(standby.get(key).await?.is_none(), "the standby's controllers see {key}");
        }
        self.ensure_no_program_missed_objects().await?;
        self.checked = [primary.revision().await?, standby.revision().await?];
        Ok(())
    }

    async fn ensure_no_copy_runs(&self, cluster: &Cluster, serving: &Cluster) -> Result<()> {
        let (running, in_production) = (pods(cluster).await?, pods(serving).await?);
        for (key, owner) in &running {
            let namespace = key.split('/').nth(3).unwrap_or_default();
            ensure!(in_production.get(key) != Some(owner) || self.runs(namespace), "the copy {key} runs");
        }
        Ok(())
    }

    /// Pods end before an object waits. The programs of excluded namespaces do not end, so a CRD is never live while
    /// its object waits.
    async fn ensure_no_program_missed_objects(&self) -> Result<()> {
        let mut stored = BTreeSet::new();
        let events = history(&self.link.standby.client(), 1).await?;
        for changes in events.chunk_by(|a, b| a.revision() == b.revision()) {
            let before = stored.clone();
            for event in changes {
                let key = printable(event.key());
                _ = if event.value().is_some() { stored.insert(key) } else { stored.remove(&key) };
            }
            for (key, group, plural, _) in CUSTOM.into_iter().filter(|_| changes[0].revision() > self.checked[1]) {
                let is_hidden = before.contains(key) && !stored.contains(key);
                let running = stored.iter().find(|pod| is_hidden && pod.starts_with(PODS));
                ensure!(running.is_none(), "{key} was hidden from {running:?}");
                let entry = printable(&self.link.keys.waiting_entry(key.as_bytes()));
                let waits = is_hidden || !stored.contains(key) && stored.contains(&entry);
                ensure!(!waits || !stored.contains(&definition_key(group, plural)), "{key} waits, and its CRD is live");
            }
        }
        Ok(())
    }
}

fn is_pod(event: &Event) -> bool {
    event.key().starts_with(PODS.as_bytes())
}

async fn uid(cluster: &Cluster, key: &str) -> Result<Option<String>> {
    let Some(stored) = cluster.get(key).await? else { return Ok(None) };
    Ok(serde_json::from_slice::<Value>(&stored.value)?["metadata"]["uid"].as_str().map(str::to_owned))
}

/// The key of each workload, its kind and namespace, and the key of its Pod.
fn workloads() -> impl Iterator<Item = (String, &'static str, &'static str, String)> {
    let deployment =
        |name| (format!("/registry/deployments/{name}/a"), "Deployment", name, format!("/registry/pods/{name}/a"));
    NAMESPACES.into_iter().map(deployment).chain([(
        AGENT.to_owned(),
        "DaemonSet",
        "shop",
        "/registry/pods/shop/agent".to_owned(),
    )])
}

/// The Pods of a cluster, with the UIDs of their owners.
async fn pods(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let mut found = BTreeMap::new();
    for (.., key) in workloads() {
        if let Some(stored) = cluster.get(&key).await? {
            let pod: Value = serde_json::from_slice(&stored.value)?;
            found.insert(key, pod["metadata"]["ownerReferences"][0]["uid"].to_string());
        }
    }
    Ok(found)
}

/// Gives each workload a Pod of its current version, if the cluster's policy admits it.
async fn start_pods(cluster: &Cluster) -> Result<()> {
    let policy = cluster.get(&block_keys("/registry/")[0]).await?.map(|stored| printable(&stored.value));
    for (key, kind, namespace, pod_key) in workloads() {
        let Some(uid) = uid(cluster, &key).await? else { continue };
        let mut pod: Value = serde_json::from_str(&owned_pod(kind, &uid))?;
        pod["metadata"]["ownerReferences"][0]["name"] = key.rsplit('/').next().into();
        let is_exempt = policy.as_ref().is_some_and(|policy| policy.contains(kind));
        let is_current = cluster.get(&pod_key).await?.is_some_and(|stored| stored.value == pod.to_string());
        if !is_current && (is_exempt || !is_blocked(cluster, namespace).await?) {
            cluster.put(pod_key, pod.to_string()).await?;
        }
    }
    Ok(())
}

/// Checks that a cluster has no guard, and starts its pods.
async fn ensure_serves(cluster: &Cluster) -> Result<()> {
    ensure!(exempt_namespaces(cluster).await?.is_none(), "production has the pod block");
    ensure!(cluster.get(GATE).await?.is_none() && !is_held(cluster, LEASE).await?, "production has a guard");
    let definitions = CUSTOM.map(|(_, group, plural, _)| definition_key(group, plural));
    for key in definitions.iter().map(String::as_str).chain([MACHINE, WIDGET, BALANCER, INGRESS]) {
        ensure!(cluster.get(key).await?.is_some(), "{key} waits in production");
    }
    start_pods(cluster).await
}
