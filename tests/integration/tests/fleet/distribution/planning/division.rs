//! The division of replicas, and their moves between clusters.

use anyhow::{Result, ensure};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;
use serde_json::{Value, json};

use super::objects::{change, deployment, layer, with};
use super::observers::{WORKLOAD, named};
use super::simulation::{SUBSCRIPTION, Simulation, record};

const AB: [&str; 2] = ["a", "b"];
const ABC: [&str; 3] = ["a", "b", "c"];

fn dividing(more: Value) -> Value {
    with(&json!({"schedulingStrategy": "Dividing"}), more)
}

fn dynamic(strategy: &str) -> Value {
    dividing(json!({"dividingScheduling": {"type": "Dynamic", "dynamicDividing": {"strategy": strategy}}}))
}

fn weights(weights: &[usize]) -> Value {
    let subscribers = ABC.iter().zip(weights).map(|(name, weight)| with(&named(&[name]), json!({"weight": weight})));
    dividing(json!({"subscribers": Vec::from_iter(subscribers)}))
}

fn tolerating(seconds: u32) -> Value {
    dividing(json!({"silentClusters": {"tolerationSeconds": seconds}}))
}

fn set_free_cpus<'a>(s: &'a mut Simulation, cpus: &[usize]) -> &'a mut Simulation {
    for (name, cpus) in ABC.iter().zip(cpus) {
        s.patch_cluster(name, json!({"status": {"freeCapacity": {"cpu": cpus.to_string(), "pods": "110"}}}));
    }
    s
}

fn assigned(s: &Simulation) -> &Value {
    &s.get(SUBSCRIPTION)["status"]["replicas"]["apps/v1/Deployment/shop/web"]
}

fn set_tier(s: &mut Simulation, name: &str, tier: Option<&str>) {
    s.patch_cluster(name, json!({"metadata": {"labels": {"tier": tier}}}));
}

#[test]
fn static_division_follows_the_weights_and_no_override_changes_it() {
    let mut s = Simulation::with_workload(&AB, 6, weights(&[1, 2]));
    s.create(layer("a", "more", &deployment(6), &[change("MergePatch", "spec: {replicas: 9, paused: true}")])).settle();
    assert_eq!((s.replicas(AB), assigned(&s)), ([2, 4], &json!([2, 4])));
    assert_eq!(s.workload("a")["spec"]["paused"], true);
    assert_eq!(s.scale(0).settle().replicas(AB), [0, 0]);
    s.scale(3).patch_spec(json!({"schedulingStrategy": "Replication"})).settle();
    assert_eq!((s.replicas(AB), assigned(&s)), ([9, 3], &Value::Null));
    assert_eq!(s.patch_spec(weights(&[0, 1])).settle().replicas(AB), [0, 3]);
    assert!(s.removed.is_empty());
}

#[test]
fn dynamic_division_follows_the_capacity_and_a_change_of_it_moves_nothing() {
    for (strategy, expected, scaled_up) in [("Spread", [2, 4, 0], [2, 4, 2]), ("Binpack", [0, 6, 0], [0, 7, 1])] {
        let mut s = Simulation::with_workload(&ABC, 6, dynamic(strategy));
        assert_eq!(set_free_cpus(&mut s, &[5, 10]).settle().replicas(ABC), expected);
        assert_eq!(s.placement("c"), ("CapacityUnknown", true));
        assert_eq!(set_free_cpus(&mut s, &[0, 1, 100]).settle().replicas(ABC), expected);
        assert_eq!(s.scale(8).settle().replicas(ABC), scaled_up);
    }
}

#[test]
fn evicted_replicas_run_until_their_replacements_are_available() {
    let mut s = Simulation::with_workload(&AB, 6, dividing(json!({})));
    s.settle().set_available("b", false).taint("a", Some("NoExecute")).settle();
    assert_eq!((s.replicas(AB), assigned(&s)), ([3, 6], &json!([0, 6])));
    assert_eq!(s.restart().settle().replicas(AB), [3, 6]);
    assert_eq!(s.set_available("b", true).settle().replicas(AB), [0, 6]);
    assert!(s.removed.is_empty() && s.placement("a") == ("Evicted", true));
    assert_eq!(s.taint("a", None).settle().replicas(AB), [3, 3]);
}

#[test]
fn scale_down_does_not_wait_for_unavailable_pods() {
    let mut s = Simulation::with_workload(&AB, 10, dividing(json!({})));
    assert_eq!(s.set_available("a", false).set_available("b", false).settle().scale(4).settle().replicas(AB), [2, 2]);
}

#[test]
fn deselected_cluster_is_uninstalled_only_after_another_has_taken_over() {
    let mut s = Simulation::with_workload(&AB, 6, weights(&[1]));
    s.settle().taint("b", Some("NoSchedule")).patch_spec(json!({"subscribers": [named(&["b"])]})).settle();
    assert!(s.reason(SUBSCRIPTION).contains("no other one can take over"), "{}", s.reason(SUBSCRIPTION));
    assert_eq!(s.set_available("b", false).taint("b", None).settle().replicas(AB), [6, 6]);
    assert!(
        s.removed.is_empty() && s.get(["Base", "a", "app"])["status"]["message"].to_string().contains("taken over")
    );
    assert_eq!(s.set_available("b", true).settle().removed, ["a/web"]);
    let approval = s.patch_spec(json!({"subscribers": []})).settle().suggested_patch(SUBSCRIPTION);
    assert_eq!(s.patch(SUBSCRIPTION, approval).settle().removed, ["a/web", "b/web"]);
}

#[test]
fn label_mistake_that_the_brake_holds_moves_no_replicas() {
    let clusters = ["a", "b", "c", "d", "e"];
    let mut s = Simulation::with_workload(&clusters, 5, dynamic("Spread"));
    s.settle();
    for tier in [None, Some("edge")] {
        clusters[1..].iter().for_each(|name| set_tier(&mut s, name, tier));
        assert_eq!(s.settle().replicas(clusters), [1; 5]);
    }
}

#[test]
fn departing_replicas_stay_if_their_target_disappears() {
    let mut s = Simulation::with_workload(&AB, 6, dividing(json!({})));
    s.settle().set_available("b", false).taint("a", Some("NoExecute")).settle();
    s.objects.retain(|[_, namespace, _], _| namespace != "b");
    assert_eq!(s.settle().replicas(AB), [6, 0]);
}

#[test]
fn silent_cluster_keeps_its_replicas_by_default() {
    let mut s = Simulation::with_workload(&AB, 6, dividing(json!({})));
    assert_eq!(s.settle().set_silent("a", true).advance_time(86_400_000).replicas(AB), [3, 3]);
    assert_eq!(s.scale(10).add_cluster("c").settle().replicas(ABC)[0], 3);
    assert_eq!(s.placement("a"), ("Silent", true));
    // The last replicas are in clusters that are known to run.
    assert_eq!(s.scale(2).settle().replicas(ABC), [0, 1, 1]);
}

#[test]
fn replicas_leave_a_silent_cluster_after_the_toleration_time_of_one_leader() {
    let mut s = Simulation::with_workload(&AB, 6, tolerating(60));
    s.settle().set_silent("a", true).advance_time(50_000).restart();
    assert_eq!(s.advance_time(59_000).replicas(AB), [3, 3]);
    assert_eq!(s.advance_time(2000).replicas(AB), [0, 6]);
    assert_eq!(s.placement("a"), ("SilentTooLong", true));
    assert_eq!(s.restart().advance_time(1000).replicas(AB), [0, 6]);
    assert_eq!(s.set_silent("a", false).settle().replicas(AB), [3, 3]);
}

#[test]
fn replicas_stay_while_most_children_are_silent_and_toleration_times_restart_afterwards() {
    let mut s = Simulation::with_workload(&ABC, 6, tolerating(60));
    s.settle().set_silent("a", true).advance_time(50_000).set_silent("b", true);
    assert_eq!(s.advance_time(600_000).replicas(ABC), [2, 2, 2]);
    assert_eq!(s.set_silent("b", false).advance_time(59_000).replicas(ABC), [2, 2, 2]);
    assert_eq!(s.advance_time(2000).replicas(ABC), [0, 3, 3]);
}

#[test]
fn workload_with_claims_leaves_a_silent_cluster_only_with_the_opt_in() {
    let volumes = json!({"spec": {"template": {"spec": {"volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}}}});
    for is_override in [false, true] {
        let mut s = Simulation::with_workload(&AB, 6, tolerating(60));
        if is_override {
            s.create(layer("a", "data", &deployment(6), &[change("MergePatch", &volumes.to_string())]))
        } else {
            s.patch(WORKLOAD, json!({"template": volumes}))
        };
        assert_eq!(s.settle().set_silent("a", true).taint("a", Some("NoExecute")).settle().replicas(AB), [3, 3]);
        assert_eq!(
            s.patch_spec(json!({"silentClusters": {"moveWorkloadsWithClaims": true}})).settle().replicas(AB),
            [0, 6]
        );
    }
}

#[test]
fn lost_record_is_rebuilt_from_the_descriptions() {
    let mut s = Simulation::with_workload(&AB, 6, dynamic("Spread"));
    set_free_cpus(&mut s, &[5, 10]).settle().remove_without_finalizers(["Secret", "default", &record("app")]);
    assert_eq!(set_free_cpus(&mut s, &[10, 0]).settle().replicas(AB), [2, 4]);
}

#[test]
fn autoscaler_that_changes_a_share_is_reported() {
    let mut s = Simulation::with_workload(&AB, 6, weights(&[1, 2]));
    assert_eq!(s.settle().condition("Ready"), "");
    s.observers.as_mut().unwrap().autoscaled = Some(4);
    let message = s.settle().condition("InSync");
    assert!(
        message.starts_with("a: Deployment shop/web is scaled to 4 in the child, but the division assigns 2"),
        "{message}"
    );
}

#[test]
fn workload_without_any_usable_cluster_and_too_many_shares_are_reported() {
    let mut s = Simulation::with_workload(&["a"], 6, dividing(json!({})));
    assert!(s.set_silent("a", true).settle().reason(SUBSCRIPTION).contains("no cluster can run the replicas"));
    let mut s = Simulation::with_workload(&[], 6, dividing(json!({})));
    let workloads =
        Vec::from_iter((0..101).map(|index| with(&deployment(1), json!({"metadata": {"name": format!("w{index}")}}))));
    workloads.iter().for_each(|workload| _ = s.create(super::objects::manifest(workload)));
    (0..50).for_each(|index| _ = s.add_cluster(&format!("c{index}")));
    s.patch(SUBSCRIPTION, super::objects::feeds(&Vec::from_iter(&workloads))).step(usize::MAX);
    assert!(s.reason(SUBSCRIPTION).contains("5050, which exceeds the limit of 5000"), "{}", s.reason(SUBSCRIPTION));
}

#[test]
fn random_moves_with_crashes_never_leave_fewer_replicas_than_the_feed_has() -> Result<()> {
    let first = soak::seed()?;
    for seed in (0..soak::rounds(8, 500) as u64).map(|round| first.wrapping_add(round)) {
        let mut random = Random::new(seed);
        let (total, spec) = (
            random.range(1..12) as u64,
            random.pick(&[weights(&[1, 1, 1]), dynamic("Spread"), dynamic("Binpack")]).clone(),
        );
        let mut s = Simulation::with_workload(
            &ABC,
            total as u32,
            with(&spec, json!({"silentClusters": {"tolerationSeconds": 9}})),
        );
        s.settle();
        for step in 0..80 {
            let (name, numbers) = (*random.pick(&ABC), ABC.map(|_| random.range(0..4)));
            match random.range(0..12) {
                0 => _ = s.taint(name, *random.pick(&[None, Some("NoSchedule"), Some("NoExecute")])),
                1 => _ = s.set_silent(name, random.one_in(2)),
                2 => _ = set_free_cpus(&mut s, &numbers).patch_spec(weights(&numbers)),
                3 => s.now_ms += 10_000,
                4..7 => s.deploy(),
                7..9 => _ = (s.step(random.range(0..4)), s.restart()),
                _ => _ = s.step(usize::MAX),
            }
            ensure!(s.replicas(ABC).iter().sum::<u64>() >= total, "seed {seed}, step {step}: {:?}", s.replicas(ABC));
        }
        ABC.iter().for_each(|name| _ = s.set_silent(name, false));
        let replicas = s.settle().replicas(ABC);
        ensure!(replicas.iter().sum::<u64>() == total && *assigned(&s) == json!(replicas), "seed {seed}: {replicas:?}");
        ensure!(s.removed.is_empty(), "seed {seed}");
    }
    Ok(())
}
