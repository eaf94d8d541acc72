use common_text::UnixMs;
use etcd_sync_core::link::paused::{Pause, Paused};

use super::*;
use crate::write_back::hazard::Hazard;
use crate::write_back::plan::{
    Candidate, Options, PrimaryFacts, Sample, Section, State, WriteBackPlan, WriteBackRefusal,
};

/// 2026-01-01T01:00:00Z.
const NOW_MS: u64 = 1_767_229_200_000;

fn deleted(kv: KeyValue) -> Candidate {
    Candidate { key: kv.key, earlier: Some(kv.value.into()), ..Candidate::default() }
}

fn samples(objects: &[KeyValue]) -> Vec<Sample> {
    objects.iter().map(|kv| Sample::of(&scope(), &Keyring::none(), kv)).collect()
}

fn primary_with(objects: &[KeyValue]) -> PrimaryFacts {
    let mut primary = PrimaryFacts { samples: samples(objects), ..PrimaryFacts::default() };
    objects.iter().for_each(|kv| primary.add(&scope(), &Keyring::none(), kv));
    primary
}

fn plan(selection: &Selection, candidates: Vec<Candidate>, primary: &PrimaryFacts) -> WriteBackPlan {
    let scope = &scope();
    let keyring = &Keyring::none();
    let paused = &Paused::default();
    let mut plan = WriteBackPlan::of_candidates(
        Options {
            scope,
            keyring,
            selection,
            revert_edits: false,
            takes_other_values: false,
            is_standby: false,
            paused,
            now_ms: UnixMs(NOW_MS),
        },
        candidates,
    );
    plan.check(scope, keyring, primary);
    plan
}

fn states(plan: &WriteBackPlan) -> Vec<(&str, State)> {
    plan.items.iter().map(|item| (relative(&item.earlier.key), item.state)).collect()
}

fn family() -> Vec<Candidate> {
    let objects = [
        plain("namespaces/shop"),
        plain("configmaps/shop/other"),
        plain("deployments/shop/web"),
        owned("replicasets/shop/web-1", "deployments/shop/web"),
    ];
    objects.map(deleted).to_vec()
}

fn by_name(name: &str) -> Selection {
    Selection { names: vec![name.to_owned()], ..Selection::default() }
}

#[test]
fn selected_object_brings_its_dependents_and_its_deleted_namespace() {
    let plan = plan(&by_name("web"), family(), &PrimaryFacts::default());
    let expected = ["deployments/shop/web", "namespaces/shop", "replicasets/shop/web-1"];
    assert_eq!(states(&plan), expected.map(|key| (key, State::ToRestore)));
}

#[test]
fn dependent_is_not_restored_without_its_owner() {
    let plan = plan(&by_name("web-1"), family(), &PrimaryFacts::default());
    assert!(states(&plan).contains(&("replicasets/shop/web-1", State::OwnerGone)) && !plan.is_complete());
}

#[test]
fn object_that_was_created_again_is_left_alone() {
    let current = Some(object("configmaps/shop/a", json!({"uid": "another"})));
    let candidates = vec![Candidate { current, ..deleted(plain("configmaps/shop/a")) }];
    let plan = plan(&Selection::default(), candidates, &PrimaryFacts::default());
    assert_eq!(states(&plan), [("configmaps/shop/a", State::Recreated)]);
}

#[test]
fn service_is_not_restored_if_another_has_its_address() {
    let service = |name: &str| {
        let spec = json!({"clusterIP": "10.96.0.7", "clusterIPs": ["10.96.0.7"]});
        object(&format!("services/specs/shop/{name}"), json!({"kind": "Service", "spec": spec}))
    };
    let plan = plan(&Selection::default(), vec![deleted(service("old"))], &primary_with(&[service("new")]));
    assert_eq!(states(&plan), [("services/specs/shop/old", State::AddressInUse)]);
}

#[test]
fn claim_whose_volume_is_gone_is_named() {
    let fields = json!({"kind": "PersistentVolumeClaim", "spec": {"volumeName": "data"}});
    let claim = deleted(object("persistentvolumeclaims/shop/data", fields));
    let text = |primary: &[KeyValue]| {
        plan(&Selection::default(), vec![claim.clone()], &primary_with(primary)).text(&scope(), Some(10))
    };
    assert!(text(&[]).contains("claims whose volumes are gone"));
    let bound = json!({"kind": "PersistentVolume", "spec": {"claimRef": {"namespace": "shop", "name": "data"}}});
    assert!(!text(&[object("persistentvolumes/data", bound)]).contains("claims whose volumes are gone"));
}

#[test]
fn helm_releases_and_finished_jobs_need_no_separate_confirmation() {
    let finished = json!({"kind": "Job", "status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let objects = [
        object("jobs/shop/finished", finished),
        plain("jobs/shop/running"),
        plain("secrets/shop/password"),
        plain("secrets/shop/sh.helm.release.v1.shop.v1"),
    ];
    let plan = plan(&Selection::default(), objects.map(deleted).to_vec(), &PrimaryFacts::default());
    let sections: Vec<_> = plan.items.iter().map(|item| item.sections.first().copied()).collect();
    assert_eq!(sections, [None, Some(Section::Jobs), Some(Section::Credentials), None]);
}

#[test]
fn terminating_namespace_and_undecryptable_value_refuse_the_whole_restore() {
    let refusal = |candidate: KeyValue, primary: &[KeyValue]| {
        let primary = primary_with(primary);
        plan(&Selection::default(), vec![deleted(candidate)], &primary).refusal(
            &scope(),
            &Keyring::none(),
            &primary,
            false,
        )
    };
    let terminating = object("namespaces/shop", json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}));
    assert!(matches!(refusal(plain("secrets/shop/a"), &[terminating]), Some(WriteBackRefusal::Terminating { .. })));
    let encrypted = KeyValue { value: "k8s:enc:aescbc:v1:retired:0123456789abcdef".into(), ..plain("secrets/shop/a") };
    assert!(matches!(refusal(encrypted, &[]), Some(WriteBackRefusal::Undecryptable { .. })));
}

#[test]
fn unencrypted_value_needs_a_live_one_as_proof_if_its_resource_may_be_encrypted() {
    let encrypted = |relative| KeyValue { value: "k8s:enc:aescbc:v1:key1:0123456789abcdef".into(), ..plain(relative) };
    for (restored, live, is_proved) in [
        ("secrets/shop/a", None, false),
        ("secrets/shop/a", Some(encrypted("secrets/shop/b")), false),
        ("secrets/shop/a", Some(plain("secrets/shop/b")), true),
        ("deployments/shop/a", None, true),
        ("deployments/shop/a", Some(encrypted("secrets/shop/b")), true),
        ("deployments/shop/a", Some(encrypted("serviceaccounts/shop/default")), false),
    ] {
        let primary = PrimaryFacts { samples: samples(live.as_slice()), ..primary_with(&[plain("namespaces/shop")]) };
        let plan = plan(&Selection::default(), vec![deleted(plain(restored))], &primary);
        let refusal = |allow_unproved| plan.refusal(&scope(), &Keyring::none(), &primary, allow_unproved);
        assert_eq!(refusal(false).is_none(), is_proved, "{restored} beside {:?}", primary.samples);
        assert!(refusal(true).is_none());
    }
}

fn plan_with(revert_edits: bool, paused: &Paused, candidates: Vec<Candidate>) -> WriteBackPlan {
    let scope = &scope();
    let keyring = &Keyring::none();
    let selection = &Selection::default();
    WriteBackPlan::of_candidates(
        Options {
            scope,
            keyring,
            selection,
            revert_edits,
            takes_other_values: false,
            is_standby: false,
            paused,
            now_ms: UnixMs(NOW_MS),
        },
        candidates,
    )
}

#[test]
fn plan_is_incomplete_while_a_kind_is_paused() {
    let paused = Paused([("secrets".to_owned(), Pause::Unserved { stored: "v2".into() })].into());
    let plan = plan_with(false, &paused, family());
    assert!(!plan.is_complete() && plan.planned().count() == 4 && plan.text(&scope(), Some(10)).contains("secrets"));
}

#[test]
fn deleted_key_without_a_known_value_is_named() {
    let unknown = Candidate { earlier: None, is_uncertain: true, ..deleted(plain("configmaps/shop/large")) };
    let plan = plan(&by_name("shop"), [family(), vec![unknown]].concat(), &PrimaryFacts::default());
    assert!(states(&plan).contains(&("configmaps/shop/large", State::EarlierValueUnknown)) && !plan.is_complete());
}

#[test]
fn reverting_restores_a_lost_owner_but_never_removes_a_load_balancer() {
    let edited =
        |key: &str, earlier, now| Candidate { current: Some(object(key, now)), ..deleted(object(key, earlier)) };
    let service = |kind: &str| json!({"kind": "Service", "spec": {"type": kind}});
    let owners = |names: &[&str]| {
        let reference = |name| json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": name, "uid": name});
        json!({"ownerReferences": Vec::from_iter(names.iter().map(reference))})
    };
    let candidates = vec![
        edited("configmaps/shop/shared", owners(&["one", "two"]), owners(&["two"])),
        edited("services/specs/shop/web", service("ClusterIP"), service("LoadBalancer")),
    ];
    let expected = [("configmaps/shop/shared", State::ToRevert), ("services/specs/shop/web", State::Destructive)];
    assert_eq!(states(&plan_with(true, &Paused::default(), candidates)), expected);
}

#[test]
fn restored_object_that_is_marked_for_deletion_or_replaced_does_not_count_as_restored() {
    let key = "persistentvolumeclaims/shop/data";
    let item = &plan_with(false, &Paused::default(), vec![deleted(plain(key))]).items[0];
    let found =
        [json!({"status": "Bound"}), json!({"deletionTimestamp": "2026-01-01T00:00:00Z"}), json!({"uid": "new"})];
    let states = found.map(|fields| item.state_if_found(&scope(), &Keyring::none(), &object(key, fields)));
    assert_eq!(states, [State::Restored, State::Vanished, State::Recreated]);
}

#[test]
fn volume_without_its_claim_and_object_that_was_being_deleted_are_skipped() {
    let spec = json!({
        "persistentVolumeReclaimPolicy": "Delete",
        "claimRef": {"namespace": "shop", "name": "data", "uid": "gone"},
    });
    let objects = [
        object("configmaps/shop/a", json!({"deletionTimestamp": "2026-01-01T00:00:00Z"})),
        object("persistentvolumes/data", json!({"kind": "PersistentVolume", "spec": spec})),
    ];
    let plan = plan(&Selection::default(), objects.map(deleted).to_vec(), &PrimaryFacts::default());
    assert_eq!(
        states(&plan),
        [("configmaps/shop/a", State::WasTerminating), ("persistentvolumes/data", State::ClaimGone)]
    );
}

#[test]
fn job_is_omitted_only_after_its_ttl() {
    let state = |ttl: u64| {
        let ended = json!({"type": "Complete", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"});
        let job =
            object("jobs/shop/a", json!({"spec": {"ttlSecondsAfterFinished": ttl}, "status": {"conditions": [ended]}}));
        plan_with(false, &Paused::default(), vec![deleted(job)]).items[0].state
    };
    assert_eq!([3_600, 3_601].map(state), [State::Expired, State::ToRestore]);
}

#[test]
fn deleted_cron_job_needs_a_confirmation_if_it_ran_after_the_moment() {
    let cron_job = |time: &str| object("cronjobs/shop/a", json!({"status": {"lastScheduleTime": time}}));
    let count = |last: &str| {
        let candidate = Candidate { last: Some(cron_job(last).value), ..deleted(cron_job("2026-01-01T00:00:00Z")) };
        plan_with(false, &Paused::default(), vec![candidate]).count(Section::Jobs)
    };
    assert_eq!(["2026-01-01T00:00:00Z", "2026-01-01T00:05:00Z"].map(count), [0, 1]);
}

#[test]
fn custom_object_needs_its_namespace_and_a_crd_with_its_version() {
    let crd = |version: &str| {
        let key = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
        object(key, json!({"spec": {"versions": [{"name": version}]}}))
    };
    let state = |present: &[KeyValue]| {
        let primary = primary_with(&[present, &[plain("namespaces/kube-system")]].concat());
        plan(&Selection::default(), vec![deleted(plain("example.com/widgets/shop/a"))], &primary).items[0].state
    };
    assert_eq!(state(&[plain("namespaces/shop"), crd("v1")]), State::ToRestore);
    assert_eq!(state(&[plain("namespaces/shop"), crd("v2")]), State::Unsafe(Hazard::UnknownVersion));
    assert_eq!([state(&[plain("namespaces/shop")]), state(&[crd("v1")])], [State::ContainerGone; 2]);
}

#[test]
fn saved_key_outside_the_scope_is_never_written() {
    let role = deleted(key_value(&"/etcd-sync/role".into(), &"standby".into()));
    assert_eq!(plan_with(true, &Paused::default(), vec![role]).items[0].state, State::OutOfScope);
}
