//! The rules of moves and rollouts, checked after each step of a hub that crashes and of children with faults.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::objects::{change, config_map, deployment, feeds, layer, manifest, with};
use super::observers::{Observers, WORKLOAD};
use super::placement::sub_group;
use super::simulation::{CHART, SUBSCRIPTION, Simulation, web};

const CLUSTERS: [&str; 3] = ["a", "b", "c"];
const STEPS: usize = 80;

fn for_each_seed(run: impl Fn(&mut Random) -> Result<()>) -> Result<()> {
    let first = soak::seed()?;
    let mut seeds = (0..soak::rounds(12, 500) as u64).map(|round| first.wrapping_add(round));
    seeds.try_for_each(|seed| run(&mut Random::new(seed)).with_context(|| format!("seed {seed}")))
}

/// A Deployment, a ConfigMap and a chart.
fn application(spec: Value) -> Simulation {
    let mut s = Simulation::with_workload(&CLUSTERS, 2, spec);
    let chart = with(&web(), json!({"metadata": {"name": "chart"}, "spec": {"version": "1.x"}}));
    s.patch(SUBSCRIPTION, feeds(&[&deployment(2), &config_map("one"), &chart]));
    s.create(manifest(&config_map("one"))).create(chart).settle();
    s
}

impl Simulation {
    fn faults(&mut self) -> &mut Observers {
        self.observers.as_mut().unwrap()
    }

    fn random_step(&mut self, random: &mut Random) {
        match random.range(0..10) {
            0..2 => self.now_ms += 6000,
            2..5 => self.deploy(),
            5 => {
                self.step(random.range(0..5));
                self.restart();
            }
            _ => _ = self.step(usize::MAX),
        }
    }

    /// The clusters that have pods and all other objects of the application.
    fn serving_clusters(&self) -> Vec<&'static str> {
        let serves = |name: &&str| {
            let object = |object: &str| self.children.get(&format!("{name}/{object}"));
            let has_pods = object("web").is_some_and(|web| web["spec"]["replicas"] != 0)
                && !self.observers.as_ref().unwrap().unavailable.contains(*name);
            has_pods && object("one").is_some() && object("chart").is_some()
        };
        CLUSTERS.into_iter().filter(serves).collect()
    }
}

#[test]
fn no_cluster_is_given_up_before_its_replacement_serves() -> Result<()> {
    for_each_seed(|random| {
        let strategy = *random.pick(&["Dividing", "Replication"]);
        let rollout = random.one_in(2).then(|| json!({}));
        let mut s = application(with(&sub_group(1), json!({"schedulingStrategy": strategy, "rollout": rollout})));
        let old = s.serving_clusters()[0];
        let others = CLUSTERS.into_iter().filter(|name| *name != old).map(str::to_owned);
        match random.range(0..4) {
            0 => s.faults().unavailable.extend(others),
            1 => _ = s.set_paused(true),
            _ => s.faults().refusing.extend(others),
        }
        if random.one_in(2) {
            s.taint(old, Some("NoExecute"))
        } else {
            s.patch_cluster(old, json!({"metadata": {"labels": {"name": "retired"}}}))
        };
        for step in 0..STEPS {
            if step == STEPS / 2 {
                s.set_paused(false).faults().unavailable.clear();
                s.faults().refusing.clear();
            }
            s.random_step(random);
            ensure!(!s.serving_clusters().is_empty(), "step {step}: the application runs nowhere");
        }
        let serving = s.settle().serving_clusters();
        ensure!(serving.len() == 1 && serving[0] != old, "the move from {old} ended in {serving:?}");
        Ok(())
    })
}

#[test]
fn no_claim_is_deleted_while_a_pod_serves_from_it() -> Result<()> {
    let use_claim = |s: &mut Simulation, version: usize, image: &str| {
        let name = format!("data-{version}");
        let claim = with(&config_map(&name), json!({"kind": "PersistentVolumeClaim"}));
        let pod = json!({"volumes": [{"persistentVolumeClaim": {"claimName": name}}]});
        s.create(manifest(&claim)).patch(WORKLOAD, json!({"template": {"spec": {"template": {"spec": pod}}}}));
        s.set_image(image).patch(SUBSCRIPTION, feeds(&[&deployment(1), &claim]));
    };
    for_each_seed(|random| {
        let mut s = Simulation::with_workload(&["a"], 1, json!({}));
        for step in 0..STEPS {
            if random.one_in(12) {
                use_claim(&mut s, step, random.pick::<&str>(&["v2", "stuck"]));
            }
            s.random_step(random);
            let in_use = s.deletions.iter().find(|deletion| s.pod_using("a", &deletion.object).is_some());
            ensure!(in_use.is_none(), "step {step}: {in_use:?}");
        }
        use_claim(&mut s, STEPS, "v3");
        ensure!(s.settle().children.len() == 2, "old claims remain: {:?}", s.children.keys());
        Ok(())
    })
}

#[test]
fn no_cluster_passes_on_an_observation_from_before_its_crash() -> Result<()> {
    for_each_seed(|random| {
        let mut s = application(json!({"rollout": {"waitSeconds": 30}}));
        s.set_image("v2").advance_time(random.range(0..89_000) as i64);
        let changed = |s: &Simulation| CLUSTERS.into_iter().filter(|name| s.image(name) == "v2").collect::<Vec<_>>();
        let before = changed(&s);
        let crashed = *before.last().context("no cluster has started")?;
        s.set_available(crashed, false).faults().frozen.insert(crashed.to_owned());
        for step in 0..STEPS {
            s.random_step(random);
            ensure!(changed(&s) == before && s.rollout("phase") != "Complete", "step {step}: {crashed} has passed");
        }
        ensure!(s.settle().rollout("phase") == "Stopped" && changed(&s) == before);
        Ok(())
    })
}

#[test]
fn rollout_installs_one_chart_version_and_outlasts_temporary_errors() -> Result<()> {
    for_each_seed(|random| {
        let mut s = application(json!({"rollout": {"maxConcurrent": random.range(1..4), "waitSeconds": 5}}));
        let chart = s.get([CHART[0], CHART[1], "chart"]).clone();
        s.set_image("v2").create(layer("", "values", &chart, &[change("Helm", "size: 2")]));
        for step in 0..STEPS {
            s.faults().latest_minor += 1;
            if random.one_in(5) {
                s.faults().refusing = CLUSTERS.into_iter().filter(|_| random.one_in(3)).map(str::to_owned).collect();
            }
            s.random_step(random);
            let versions = BTreeSet::from_iter(s.faults().chart_versions.values().filter(|it| *it != "1.0.0"));
            ensure!(versions.len() <= 1, "step {step}: {versions:?}");
            ensure!(s.rollout("phase") != "Stopped", "step {step}: {}", s.rollout("message"));
        }
        s.faults().refusing.clear();
        ensure!(s.settle().rollout("phase") == "Complete", "{}", s.rollout("message"));
        s.faults().latest_minor += 1;
        let versions = BTreeSet::from_iter(s.add_cluster("d").settle().faults().chart_versions.values());
        ensure!(versions.len() == 1 && !versions.contains(&"1.0.0".to_owned()), "{versions:?}");
        Ok(())
    })
}
