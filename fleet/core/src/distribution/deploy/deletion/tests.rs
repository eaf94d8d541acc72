use serde_json::{Value, json};

use super::*;
use crate::distribution::deploy::objects::is_crd;
use crate::distribution::model::{Claims, Feed, Reference};
use crate::distribution::names::OWNED_BY_ANNOTATION;

const CRD: &str = "gears.example.com";

fn id(kind: &str, name: &str) -> Feed {
    let (api_version, namespace) = match kind {
        "Namespace" => ("v1", ""),
        "CustomResourceDefinition" => ("apiextensions.k8s.io/v1", ""),
        "Deployment" | "StatefulSet" => ("apps/v1", "shop"),
        "Gear" => ("example.com/v1", "shop"),
        _ => ("v1", "shop"),
    };
    Feed { api_version: api_version.into(), kind: kind.into(), namespace: namespace.into(), name: name.into() }
}

fn claim() -> Feed {
    id("PersistentVolumeClaim", "data-db-0")
}

fn namespace() -> Feed {
    id("Namespace", "shop")
}

fn crd() -> Feed {
    id("CustomResourceDefinition", CRD)
}

fn live(id: &Feed, annotations: Value) -> LiveObject {
    let kind = is_crd(id).then_some("Gear");
    let metadata = json!({"annotations": annotations, "creationTimestamp": "2026-01-01T00:00:00Z"});
    LiveObject::of(id.clone(), &json!({"metadata": metadata, "spec": {"names": {"kind": kind}}}))
}

fn candidate(id: &Feed, dependents: &[Dependent]) -> Candidate {
    Candidate { live: live(id, json!({OWNED_BY_ANNOTATION: "child.a"})), dependents: Some(dependents.to_vec()) }
}

fn in_release(id: &Feed, name: &str) -> Candidate {
    let annotations = json!({"meta.helm.sh/release-namespace": "shop", "meta.helm.sh/release-name": name});
    Candidate { live: live(id, annotations), dependents: Some(Vec::new()) }
}

fn dependent(object: &Feed, root: &Feed) -> Dependent {
    Dependent { object: live(object, json!({})), crd: CRD.into(), root: Some(live(root, json!({}))) }
}

fn description(name: &str, wanted: &[Feed], removed: &[Feed]) -> Holder {
    Holder { name: name.into(), wanted: wanted.to_vec(), removed: removed.to_vec(), ..Holder::default() }
}

fn release(name: &str, wanted: &[Feed], removed: &[Feed]) -> Holder {
    let state = if removed.is_empty() { State::Wanted } else { State::Uninstalling };
    let release = Some(Reference { namespace: "shop".into(), name: name.into() });
    Holder { release, state, ..description(name, wanted, removed) }
}

fn related(holder: Holder) -> Holder {
    Holder { subscription: Some(Reference::default()), ..holder }
}

fn removal(remover: &Holder, others: &[Holder]) -> Removal {
    let step = if remover.release.is_some() { Step::Uninstall } else { Step::Prune };
    Removal { namespace: "child".into(), step, remover: remover.clone(), others: others.to_vec(), finalizing: vec![] }
}

fn decide_one(removal: &Removal, candidate: Candidate) -> Decision {
    decide(removal, &[candidate]).remove(0)
}

fn prune(candidate: Candidate, others: &[Holder]) -> Decision {
    decide_one(&removal(&description("a", &[], std::slice::from_ref(&candidate.live.id)), others), candidate)
}

fn keep_for(holder: &str) -> Decision {
    Decision::Keep(Reason::Wanted(holder.into()))
}

fn wait_for(holder: &str) -> Decision {
    Decision::Wait(Reason::Removing(holder.into()))
}

#[test]
fn object_is_kept_if_another_description_release_or_subscription_needs_it() {
    let wanted = [claim(), id("Gear", "big")];
    let misspelled = wanted.clone().map(|feed| Feed { api_version: "other.io/v1".into(), ..feed });
    let blocked = Holder::of_claims(&Claims { objects: misspelled.to_vec(), ..Claims::default() }).remove(0);
    for object in [claim(), namespace(), crd()] {
        assert_eq!(prune(candidate(&object, &[]), &[]), Decision::Delete);
        for holder in [description("b", &wanted, &[]), release("b", &wanted, &[]), blocked.clone()] {
            assert_eq!(prune(candidate(&object, &[]), std::slice::from_ref(&holder)), keep_for(&holder.name));
        }
    }
}

#[test]
fn object_with_keep_policy_or_another_owner_is_not_deleted() {
    let annotated = |annotations| Candidate { live: live(&claim(), annotations), dependents: Some(Vec::new()) };
    let policy = annotated(json!({OWNED_BY_ANNOTATION: "child.a", "helm.sh/resource-policy": " Keep"}));
    assert_eq!(prune(policy, &[]), Decision::Keep(Reason::Policy));
    assert_eq!(prune(annotated(json!({OWNED_BY_ANNOTATION: "child-2.a"})), &[]), Decision::Keep(Reason::Foreign));

    let mut adopted = in_release(&claim(), "b");
    adopted.live.description = Some("child.a".into());
    assert_eq!(prune(adopted.clone(), &[release("b", &[], &[])]), keep_for("b"));
    assert_eq!(prune(adopted.clone(), &[release("b", &[], &[claim()])]), wait_for("b"));
    assert_eq!(prune(adopted.clone(), &[]), Decision::Delete);
    let upgrade = Removal { step: Step::Upgrade, ..removal(&release("c", &[], &[claim()]), &[]) };
    assert!(matches!(decide_one(&upgrade, adopted), Decision::Keep(Reason::Adopted(_))));
}

#[test]
fn a_rollback_deletes_only_what_the_failed_attempt_created() {
    for (since, decision) in [("00Z", Decision::Delete), ("01Z", Decision::Keep(Reason::Foreign))] {
        let step = Step::Undo { since: format!("2026-01-01T00:00:{since}") };
        let undo = Removal { step, ..removal(&release("b", &[], &[claim()]), &[]) };
        assert_eq!(decide_one(&undo, in_release(&claim(), "b")), decision);
    }
}

#[test]
fn namespace_is_kept_unless_its_contents_are_disposable_or_being_removed() {
    let account = id("ServiceAccount", "default");
    let pod = id("Pod", "web-1");
    let web = id("Deployment", "web");
    let orphan = Dependent { root: None, ..dependent(&pod, &pod) };
    assert_eq!(prune(candidate(&namespace(), &[dependent(&account, &account), orphan]), &[]), Decision::Delete);
    let running = candidate(&namespace(), &[dependent(&pod, &web)]);
    assert_eq!(prune(running.clone(), &[]), Decision::Keep(Reason::InUse(web.clone())));
    assert_eq!(prune(running.clone(), &[description("b", &[], std::slice::from_ref(&web))]), wait_for("b"));
    assert_eq!(prune(Candidate { dependents: None, ..running.clone() }, &[]), Decision::Keep(Reason::Unlisted));
    let mut stuck = dependent(&id("Gear", "big"), &id("Gear", "big"));
    stuck.object.deleted = Some(String::new());
    stuck.object.finalizers = vec!["example.com/cleanup".into()];
    assert_eq!(prune(candidate(&namespace(), &[stuck]), &[]), Decision::Wait(Reason::Finalizer(id("Gear", "big"))));

    // The Namespace is deleted only if the remover's Deployment in it is deleted too.
    let both = removal(&description("a", &[], &[namespace(), web.clone()]), &[]);
    let mut inner = candidate(&web, &[]);
    assert_eq!(decide(&both, &[running.clone(), inner.clone()]), [Decision::Delete, Decision::Delete]);
    inner.live.description = None;
    assert_eq!(decide(&both, &[running, inner])[0], Decision::Keep(Reason::InUse(web)));
}

#[test]
fn pvc_is_kept_while_pods_still_need_it() {
    let web = id("Deployment", "web");
    let db = id("StatefulSet", "db");
    let mut wanted = description("b", &[web.clone(), db.clone()], &[]);
    let used_by = |pod, root| candidate(&claim(), &[dependent(&id("Pod", pod), root)]);
    assert_eq!(prune(used_by("web-1", &web), &[]), Decision::Keep(Reason::InUse(web.clone())));
    assert_eq!(prune(used_by("web-1", &web), &[wanted.clone()]), Decision::Keep(Reason::OldPods(web.clone())));
    assert_eq!(prune(used_by("db-0", &db), &[wanted.clone()]), Decision::Keep(Reason::InUse(db.clone())));
    let spec = json!({"volumes": [{"persistentVolumeClaim": {"claimName": claim().name}}]});
    wanted.want(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "shop"}, "spec": spec}));
    assert_eq!(prune(candidate(&claim(), &[]), &[wanted]), keep_for("b"));
}

#[test]
fn chart_with_unknown_object_list_blocks_deletion_only_of_objects_that_store_data() {
    let chart = |completeness| [Holder { completeness, ..release("b", &[], &[]) }];
    let reason = Reason::Undeployed("b".into());
    let elsewhere = Feed { namespace: "other".into(), ..claim() };
    for object in [claim(), crd()] {
        assert_eq!(prune(candidate(&object, &[]), &chart(Completeness::Pending)), Decision::Wait(reason.clone()));
        assert_eq!(prune(candidate(&object, &[]), &chart(Completeness::Partial)), Decision::Keep(reason.clone()));
    }
    for object in [elsewhere, id("ConfigMap", "settings"), id("Namespace", "other")] {
        assert_eq!(prune(candidate(&object, &[]), &chart(Completeness::Partial)), Decision::Delete);
    }
}

#[test]
fn custom_resources_are_deleted_before_releases_and_other_objects_after() {
    let gear = id("Gear", "big");
    let operator = id("Deployment", "operator");
    let login = id("Secret", "login");
    let chart = related(release("chart", &[], &[crd(), operator.clone()]));
    let feeds = related(description("feeds", &[], &[gear.clone(), login.clone()]));
    let uninstall = |others: &[Holder]| {
        let removal = Removal { finalizing: vec![dependent(&gear, &gear)], ..removal(&chart, others) };
        decide_one(&removal, in_release(&operator, "chart"))
    };
    assert_eq!(uninstall(std::slice::from_ref(&feeds)), wait_for("feeds"));
    assert_eq!(uninstall(&[]), Decision::Wait(Reason::Finalizer(gear.clone())));
    assert_eq!(uninstall(&[release("successor", &[crd()], &[])]), Decision::Delete);

    let prune = |object, chart: Holder| decide_one(&removal(&feeds, &[chart]), candidate(object, &[]));
    assert_eq!(prune(&gear, chart.clone()), Decision::Delete);
    assert_eq!(prune(&login, chart.clone()), wait_for("chart"));
    assert_eq!(prune(&login, Holder { state: State::Uninstalled, ..chart.clone() }), Decision::Delete);
    assert_eq!(prune(&login, Holder { removed: vec![namespace()], ..chart.clone() }), Decision::Delete);
}

#[test]
fn uninstalling_two_releases_with_finalizers_does_not_deadlock() {
    let one_gear = id("Gear", "one");
    let other_gear = id("Gear", "other");
    let config = id("ConfigMap", "one");
    let first = related(release("first", &[], &[one_gear.clone(), config.clone()]));
    let second = related(release("second", &[], std::slice::from_ref(&other_gear)));
    let finalizing = vec![dependent(&one_gear, &one_gear), dependent(&other_gear, &other_gear)];
    let removal = Removal { finalizing, ..removal(&first, &[second]) };
    assert_eq!(decide_one(&removal, in_release(&config, "first")), Decision::Delete);
}
