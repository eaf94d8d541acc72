//! Staged rollouts.

use anyhow::{Result, ensure};
use etcd_sync_fleet_core::distribution::names::{PAUSE_ANNOTATION, RETRY_ANNOTATION, SKIP_ANNOTATION};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::soak;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::objects::{change, deployment, layer, with};
use super::observers::{WORKLOAD, named};
use super::simulation::{SUBSCRIPTION, Simulation, record};

const ALL: [&str; 4] = ["a", "b", "c", "d"];

/// Version `v1` in all clusters. `d` is the canary, and the others follow.
fn deployed(rollout: Value) -> Simulation {
    let mut s = Simulation::with_workload(&ALL, 4, json!({}));
    let rollout = with(&json!({"stages": [with(&named(&["d"]), json!({"name": "canary"}))]}), rollout);
    s.settle().patch_spec(json!({"rollout": rollout})).settle();
    s
}

impl Simulation {
    pub fn set_image(&mut self, image: &str) -> &mut Self {
        let mut template = self.get(WORKLOAD)["template"].clone();
        template["spec"]["template"]["spec"]["containers"][0]["image"] = json!(image);
        self.patch(WORKLOAD, json!({"template": template}))
    }

    pub fn image(&self, cluster: &str) -> String {
        self.workload(cluster)["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap_or("-").to_owned()
    }

    fn images(&self) -> String {
        ALL.map(|cluster| self.image(cluster)).join(" ")
    }

    pub fn rollout(&self, field: &str) -> &str {
        self.get(SUBSCRIPTION)["status"]["rollout"][field].as_str().unwrap()
    }

    pub fn set_paused(&mut self, is_paused: bool) -> &mut Self {
        self.patch(SUBSCRIPTION, json!({"metadata": {"annotations": {PAUSE_ANNOTATION: is_paused.then_some("true")}}}))
    }

    fn resume(&mut self, annotation: &str) -> &mut Self {
        let token = self.rollout("resumeToken").to_owned();
        self.patch(SUBSCRIPTION, json!({"metadata": {"annotations": {annotation: token}}}))
    }

    /// Reports a Link now. Its comparison ended `age_ms` ago.
    fn report_link(&mut self, cluster: &str, leader: Option<&str>, age_ms: i64) -> &mut Self {
        let time = |age_ms| Timestamp::from_millisecond(self.now_ms - age_ms).unwrap().to_string();
        let status = json!({
            "role": "standby", "phase": "streaming", "leader": leader, "lagSeconds": 0, "verdict": "Consistent",
            "observedAt": time(0), "verdictAt": time(age_ms),
        });
        self.create(json!({"kind": "Link", "metadata": {"namespace": cluster, "name": "etcd-sync"}, "status": status}))
    }
}

#[test]
fn stages_change_in_order_with_their_limits_and_waiting_times() {
    let mut s = deployed(json!({"maxConcurrent": 2, "waitSeconds": 60}));
    assert_eq!(s.set_image("v2").advance_time(59_000).images(), "v1 v1 v1 v2");
    assert_eq!(s.rollout("message"), "waiting for d/child: it must stay healthy for 60 s");
    assert_eq!(s.get(["Base", "a", "app"])["status"]["message"], "waiting for its turn in the rollout");
    assert_eq!(s.advance_time(2000).images(), "v2 v2 v1 v2");
    let stages =
        json!([{"name": "canary", "clusters": 1, "updated": 1}, {"name": "remaining", "clusters": 3, "updated": 0}]);
    assert_eq!(s.get(SUBSCRIPTION)["status"]["rollout"]["stages"], stages);
    assert_eq!(s.settle().images(), "v2 v2 v2 v2");
    assert_eq!((s.rollout("phase"), s.condition("Ready")), ("Complete", ""));
}

#[test]
fn failure_or_timeout_stops_the_rollout_until_a_correction_or_revert() {
    for (image, cause) in
        [("broken", "failed: Deployment shop/web has failed"), ("stuck", "was not healthy within 600 s")]
    {
        for correction in ["v1", "v3"] {
            let mut s = deployed(json!({}));
            assert_eq!(s.set_image(image).settle().restart().settle().images(), format!("v1 v1 v1 {image}"));
            let reason = s.reason(SUBSCRIPTION);
            assert!(
                s.rollout("phase") == "Stopped" && reason.contains("stopped at d/child") && reason.contains(cause),
                "{reason}"
            );
            assert_eq!(s.set_image(correction).settle().images(), [correction; 4].join(" "));
            assert_eq!((s.rollout("phase"), s.reason(SUBSCRIPTION)), ("Complete", ""));
        }
    }
}

#[test]
fn stopped_rollout_continues_only_on_request_and_each_request_counts_once() {
    let mut s = deployed(json!({}));
    s.set_available("d", false).set_available("a", false).set_image("v2").settle();
    assert_eq!(s.set_available("d", true).settle().images(), "v1 v1 v1 v2");
    assert!(s.rollout("message").ends_with("and is healthy now"));
    assert_eq!(s.resume(RETRY_ANNOTATION).settle().images(), "v2 v1 v1 v2");
    assert_eq!(s.resume(RETRY_ANNOTATION).settle().images(), "v2 v1 v1 v2");
    assert_eq!(s.set_available("b", false).resume(SKIP_ANNOTATION).settle().images(), "v2 v2 v1 v2");
    assert!(s.rollout("message").contains("stopped at b/child"));
}

#[test]
fn deselecting_the_failed_cluster_or_losing_the_record_does_not_continue_the_rollout() {
    let mut s = deployed(json!({}));
    s.set_image("broken").settle();
    let mut lost = s.clone();
    lost.remove_without_finalizers(["Secret", "default", &record("app")]).restart().settle();
    assert_eq!((lost.images().as_str(), lost.rollout("phase")), ("v1 v1 v1 broken", "Stopped"));
    assert_eq!(s.taint("d", Some("NoExecute")).settle().images(), "v1 v1 v1 -");
    s.set_image("v3").patch_spec(json!({"rollout": {"stages": []}})).settle();
    assert_eq!(s.resume(RETRY_ANNOTATION).settle().images(), "v3 v3 v3 -");
}

#[test]
fn stage_without_clusters_lets_first_installations_pass() {
    let rollout = json!({"rollout": {"stages": [with(&named(&["absent"]), json!({"name": "canary"}))]}});
    let mut s = Simulation::with_workload(&["a", "b", "c"], 4, rollout);
    assert_eq!(s.settle().rollout("phase"), "Complete");
    assert_eq!(s.add_cluster("d").settle().images(), "v1 v1 v1 v1");
    assert_eq!((s.set_image("v2").settle().images().as_str(), s.rollout("phase")), ("v1 v1 v1 v1", "Stopped"));
}

#[test]
fn stage_without_clusters_stops_the_later_ones_until_it_is_corrected() {
    let stages = |clusters: &[&str]| {
        let stages = clusters.iter().map(|&name| with(&named(&[name]), json!({"name": name})));
        json!({"rollout": {"stages": Vec::from_iter(stages)}})
    };
    for (clusters, images) in [(["typo", "d"], "v1 v1 v1 v1"), (["d", "typo"], "v1 v1 v1 v2")] {
        let mut s = deployed(json!({}));
        assert_eq!(s.patch_spec(stages(&clusters)).settle().rollout("phase"), "Complete");
        assert_eq!((s.set_image("v2").settle().images().as_str(), s.rollout("phase")), (images, "Stopped"));
        assert!(s.reason(SUBSCRIPTION).contains("the stage typo has no cluster"), "{}", s.reason(SUBSCRIPTION));
        assert_eq!(s.clone().set_image("v1").settle().rollout("phase"), "Complete");
        assert_eq!(s.patch_spec(stages(&["d"])).settle().images(), "v2 v2 v2 v2");
    }
    let mut s = deployed(stages(&["a", "b", "c", "d", "unused"])["rollout"].clone());
    assert_eq!(s.set_image("v2").settle().rollout("phase"), "Complete");
}

#[test]
fn reverting_only_the_failed_cluster_does_not_continue_the_rollout() {
    let mut s = deployed(json!({}));
    let old_image = change("JSONPatch", "[{op: replace, path: /spec/template/spec/containers/0/image, value: v1}]");
    s.set_image("broken").settle().create(layer("d", "pin", &deployment(4), &[old_image])).settle();
    assert_eq!((s.images().as_str(), s.rollout("phase")), ("v1 v1 v1 v1", "Stopped"));
    assert_eq!(s.set_image("v1").settle().rollout("phase"), "Complete");
}

#[test]
fn skip_of_a_silent_canary_does_not_cover_the_next_version() {
    let mut s = deployed(json!({}));
    assert_eq!(
        s.set_silent("d", true).set_image("v2").settle().resume(SKIP_ANNOTATION).settle().images(),
        "v2 v2 v2 v1"
    );
    assert_eq!(s.set_image("v3").settle().images(), "v2 v2 v2 v1");
}

#[test]
fn cluster_that_passed_and_then_becomes_unhealthy_stops_the_rollout() {
    let mut s = deployed(json!({"waitSeconds": 60}));
    s.set_image("v2").advance_time(61_000).set_available("d", false);
    assert_eq!(s.settle().images(), "v2 v1 v1 v2");
    assert!(s.rollout("message").contains("stopped at d/child"));
}

#[test]
fn revert_reaches_a_changing_cluster_at_once_but_a_new_version_starts_with_the_canary() {
    for (image, expected) in [("v1", "v1 v1 v1 v2"), ("v3", "v2 v1 v1 v2")] {
        let mut s = deployed(json!({}));
        assert_eq!(s.set_available("a", false).set_image("v2").advance_time(1000).images(), "v2 v1 v1 v2");
        assert_eq!(s.set_image(image).advance_time(1000).images(), expected);
        assert_eq!(s.set_available("a", true).settle().images(), [image; 4].join(" "));
    }
}

#[test]
fn pause_holds_the_next_clusters_and_survives_a_restart() {
    let mut s = deployed(json!({"waitSeconds": 60}));
    s.set_image("v2").advance_time(1000).set_paused(true).restart().settle();
    assert_eq!((s.images().as_str(), s.rollout("phase")), ("v1 v1 v1 v2", "Paused"));
    assert_eq!(s.set_paused(false).settle().images(), "v2 v2 v2 v2");
}

#[test]
fn time_without_a_hub_counts_neither_as_waited_nor_as_timed_out() {
    for is_available in [true, false] {
        let mut s = deployed(json!({"waitSeconds": 60}));
        s.set_available("d", is_available).set_image("v2").advance_time(1000).restart().now_ms += 3_600_000;
        assert_eq!((s.advance_time(59_000).images().as_str(), s.rollout("phase")), ("v1 v1 v1 v2", "Progressing"));
    }
}

#[test]
fn silent_cluster_blocks_only_later_stages_and_can_be_skipped() {
    let mut s = deployed(json!({}));
    assert_eq!(s.set_silent("a", true).set_silent("d", true).set_image("v2").settle().images(), "v1 v1 v1 v1");
    assert!(
        s.rollout("message").contains("d/child: it sends no heartbeats") && s.rollout("message").contains("--skip")
    );
    assert_eq!(s.resume(SKIP_ANNOTATION).settle().images(), "v1 v2 v2 v1");
    assert_eq!(s.set_silent("a", false).set_silent("d", false).settle().images(), "v2 v2 v2 v2");
    assert_eq!(s.rollout("phase"), "Complete");
}

#[test]
fn canary_with_a_broken_override_blocks_the_later_stages() {
    let mut s = deployed(json!({}));
    s.create(layer("d", "typo", &deployment(4), &[change("MergePatch", "{")])).set_image("v2");
    assert_eq!(s.settle().images(), "v1 v1 v1 v1");
    assert_eq!(s.delete(["Localization", "d", "typo"]).settle().images(), "v2 v2 v2 v2");
}

#[test]
fn clusters_with_the_old_version_are_still_scaled_by_the_division() {
    let mut s = deployed(json!({}));
    s.patch_spec(json!({"schedulingStrategy": "Dividing"})).settle().set_image("broken").settle();
    s.add_cluster("e").scale(8).settle();
    assert_eq!((s.replicas(ALL), s.images().as_str()), ([2; 4], "v1 v1 v1 broken"));
}

#[test]
fn stage_that_runs_nothing_stops_the_rollout_until_it_is_skipped() {
    let causes: [fn(&mut Simulation) -> &mut Simulation; 3] = [
        |s| s.set_standbys(&["d"]),
        |s| s.create(layer("d", "idle", &deployment(4), &[change("MergePatch", "spec: {replicas: 0}")])),
        |s| s.patch_spec(json!({"schedulingStrategy": "Dividing"})).settle().taint("d", Some("NoExecute")),
    ];
    for cause in causes {
        let mut s = deployed(json!({}));
        assert_eq!(cause(&mut s).settle().rollout("phase"), "Complete");
        assert_eq!(s.set_image("v2").settle().resume(RETRY_ANNOTATION).settle().images(), "v1 v1 v1 v2");
        let message = s.rollout("message");
        assert!(message.contains("no cluster of its stage runs Deployment shop/web"), "{message}");
        assert_eq!(s.clone().set_image("v1").settle().rollout("phase"), "Complete");
        assert_eq!(s.resume(SKIP_ANNOTATION).settle().images(), "v2 v2 v2 v2");
    }
}

#[test]
fn stage_needs_one_cluster_that_runs_what_the_later_ones_will_run() {
    let stages = json!({"stages": [with(&named(&["c", "d"]), json!({"name": "canary"}))]});
    for (standbys, phase) in [
        (&["c"][..], "Complete"),
        (&["d"], "Complete"),
        (&["a", "b"], "Complete"),
        (&ALL, "Complete"),
        (&["c", "d"], "Stopped"),
    ] {
        let mut s = deployed(stages.clone());
        assert_eq!(s.set_standbys(standbys).set_image("v2").settle().rollout("phase"), phase, "{standbys:?}");
    }
    assert_eq!(deployed(stages).scale(0).settle().rollout("phase"), "Complete");
}

#[test]
fn required_link_needs_a_leader_and_a_comparison_after_the_change() {
    let mut s = deployed(json!({"requireHealthyLink": true}));
    s.advance_time(100_000).set_image("v2").advance_time(10_000);
    assert!(s.rollout("message").contains("it has no Link"), "{}", s.rollout("message"));
    s.report_link("d", Some("pod"), 50_000).advance_time(10_000);
    assert!(s.rollout("message").contains("has not compared the clusters since"), "{}", s.rollout("message"));
    assert_eq!(s.report_link("d", None, 0).advance_time(10_000).images(), "v1 v1 v1 v2");
    assert!(s.rollout("message").contains("no synchronizer is running"), "{}", s.rollout("message"));
    assert_eq!(s.report_link("d", Some("pod"), 0).advance_time(10_000).images(), "v2 v1 v1 v2");
}

#[test]
fn random_rollouts_with_crashes_keep_their_order_and_limits() -> Result<()> {
    let (first, clusters) = (soak::seed()?, ["a", "b", "c", "d", "e", "f"]);
    for seed in (0..soak::rounds(8, 500) as u64).map(|round| first.wrapping_add(round)) {
        let mut random = Random::new(seed);
        let (mut stage_of, limits) = (clusters.map(|_| random.range(0..3)), [0; 3].map(|_| random.range(1..4)));
        // An empty stage would stop the rollout.
        (stage_of[4], stage_of[1]) = (0, 1);
        let stage = |stage: usize| {
            let names = Vec::from_iter((0..6).filter(|&index| stage_of[index] == stage).map(|index| clusters[index]));
            with(&named(&names), json!({"name": stage.to_string(), "maxConcurrent": limits[stage]}))
        };
        let mut s = Simulation::with_workload(&clusters, 1, json!({}));
        s.settle().patch_spec(
            json!({"rollout": {"stages": [stage(0), stage(1)], "maxConcurrent": limits[2], "waitSeconds": 5}}),
        );
        let bad = random.one_in(2).then(|| *random.pick(&clusters));
        s.settle().set_available(bad.unwrap_or("none"), false).set_image("v2");
        let is_changed = |s: &Simulation| clusters.map(|name| s.image(name) == "v2");
        for step in 0..60 {
            let before = is_changed(&s);
            match random.range(0..10) {
                0 => _ = s.set_paused(random.one_in(3)),
                1..3 => s.now_ms += 6000,
                3..5 => s.deploy(),
                5..7 => _ = (s.step(random.range(0..4)), random.one_in(3).then(|| s.restart())),
                _ => _ = s.step(usize::MAX),
            }
            let after = is_changed(&s);
            let is_healthy = |index: usize| {
                let description = s.get(["Description", clusters[index], "app-generic"]);
                let is_observed =
                    description["status"]["observation"]["observedGeneration"] == description["metadata"]["generation"];
                after[index] && is_observed && bad != Some(clusters[index])
            };
            for started in (0..6).filter(|&index| after[index] && !before[index]) {
                let unproven = (0..6).filter(|&index| after[index] && !is_healthy(index)).count();
                ensure!(unproven <= limits[stage_of[started]], "seed {seed}, step {step}: too many clusters change");
                ensure!(
                    (0..6).all(|it| stage_of[it] >= stage_of[started] || is_healthy(it)),
                    "seed {seed}, step {step}: too early"
                );
            }
        }
        let phase = s.set_paused(false).settle().rollout("phase");
        ensure!(phase == if bad.is_some() { "Stopped" } else { "Complete" }, "seed {seed}: {phase}");
    }
    Ok(())
}

#[test]
fn rollout_without_clusters_is_not_complete() {
    let mut s = Simulation::with_workload(&ALL, 1, json!({"rollout": {}, "subscribers": [named(&["typo"])]}));
    assert_eq!(s.settle().rollout("phase"), "Progressing");
    assert!(s.rollout("message").starts_with("no cluster is chosen"));
}

#[test]
fn observer_that_hangs_during_the_waiting_time_stops_the_rollout() {
    let mut s = deployed(json!({"waitSeconds": 60}));
    s.set_image("v2").advance_time(1000).observers.as_mut().unwrap().frozen.insert("d".into());
    assert_eq!(s.settle().images(), "v1 v1 v1 v2");
    assert!(s.rollout("message").contains("has not reported the current health"), "{}", s.rollout("message"));
}
