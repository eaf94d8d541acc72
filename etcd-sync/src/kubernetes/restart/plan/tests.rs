use std::collections::BTreeMap;

use crate::fixture::assert_fits_terminal;

use super::*;

fn pod(name: &str, uid: &str, owner: Option<(&str, &str)>) -> Pod {
    let owner = owner.map(|(kind, name)| Owner {
        api_version: "apps/v1".into(),
        kind: kind.into(),
        name: name.into(),
        uid: format!("uid-{kind}-{name}"),
    });
    Pod { namespace: "cpaas-system".into(), name: name.into(), uid: uid.into(), owner, ready: true, ..Pod::default() }
}

fn stateful_pod(name: &str, uid: &str, ready: bool) -> Pod {
    Pod { ready, ..pod(name, uid, Some(("StatefulSet", "es"))) }
}

fn selection() -> Selection {
    Selection { selector: ELASTICSEARCH.into(), namespace: None }
}

fn plan(pods: Vec<Pod>) -> RestartPlan {
    let mut cluster = ClusterPlan::new("standby");
    cluster.add(selection(), pods);
    RestartPlan { clusters: vec![cluster] }
}

fn wait(pods: Vec<Pod>) -> RestartCondition {
    let mut waits = plan(pods).clusters[0].restart_conditions();
    assert_eq!(waits.len(), 1, "{waits:?}");
    waits.remove(0)
}

#[test]
fn only_pods_that_a_controller_recreates_are_selected_for_restart() {
    let plan = plan(vec![
        pod("alone", "1", None),
        Pod { mirror: true, ..pod("static", "2", Some(("Node", "n1"))) },
        pod("job", "3", Some(("Job", "j"))),
        Pod { deleting: true, ..stateful_pod("going", "4", true) },
        Pod { ended: true, ..stateful_pod("over", "5", false) },
        stateful_pod("es-0", "6", true),
    ]);
    let service = &plan.clusters[0].services[0];
    assert_eq!(service.pods.iter().map(|pod| pod.uid.as_str()).collect::<Vec<_>>(), ["6"]);
    let left: BTreeMap<&str, SkipReason> = service.left.iter().map(|pod| (pod.name.as_str(), pod.reason)).collect();
    let expected = [
        ("alone", SkipReason::NoOwner),
        ("static", SkipReason::Static),
        ("job", SkipReason::Job),
        ("going", SkipReason::Deleting),
        ("over", SkipReason::Ended),
    ];
    assert_eq!(left, BTreeMap::from(expected));
    assert!(plan.needs_manual_restart() && !plan.finds_nothing());
}

#[test]
fn pod_matching_two_selectors_is_restarted_only_once() {
    let mut cluster = ClusterPlan::new("standby");
    cluster.add(selection(), vec![stateful_pod("es-0", "1", true)]);
    cluster.add(Selection { selector: "a=b".into(), namespace: None }, vec![stateful_pod("es-0", "1", true)]);
    let plan = RestartPlan { clusters: vec![cluster] };
    assert_eq!((plan.count(), plan.clusters[0].services[1].left[0].reason), (1, SkipReason::PlannedAbove));
    assert!(!plan.needs_manual_restart());
}

#[test]
fn deleted_pods_never_count_as_replacements() {
    let wait = wait(vec![stateful_pod("es-0", "1", true), stateful_pod("es-1", "2", true)]);
    let before =
        wait.progress(&[stateful_pod("es-0", "1", true), stateful_pod("es-1", "2", true)], DesiredReplicas::Pods(2));
    let deleting = vec!["es-0".to_owned(), "es-1".to_owned()];
    assert_eq!(before, Progress::Waiting { ready: 0, needed: 2, missing: 2, unready: vec![], deleting });
    let crash = Pod { unready_reason: Some("CrashLoopBackOff".into()), ..stateful_pod("es-1", "4", false) };
    let half = wait.progress(&[stateful_pod("es-0", "3", true), crash], DesiredReplicas::Pods(2));
    let unready = vec![("es-1".to_owned(), Some("CrashLoopBackOff".to_owned()))];
    assert_eq!(half, Progress::Waiting { ready: 1, needed: 2, missing: 0, unready, deleting: vec![] });
    let done =
        wait.progress(&[stateful_pod("es-0", "3", true), stateful_pod("es-1", "4", true)], DesiredReplicas::Pods(2));
    assert_eq!(done, Progress::Restarted { ready: 2, pods: 2 });
    let terminating_pod = Pod { deleting: true, ..stateful_pod("es-1", "4", true) };
    assert!(
        !wait.progress(&[stateful_pod("es-0", "3", true), terminating_pod], DesiredReplicas::Pods(2)).is_finished()
    );
    let unowned = Pod { owner: None, ..stateful_pod("es-1", "5", true) };
    assert!(!wait.progress(&[stateful_pod("es-0", "3", true), unowned], DesiredReplicas::Pods(2)).is_finished());
}

#[test]
fn replacement_of_unready_pod_must_exist_but_need_not_be_ready() {
    let wait = wait(vec![stateful_pod("es-0", "1", true), stateful_pod("es-1", "2", false)]);
    assert!(!wait.progress(&[stateful_pod("es-0", "3", true)], DesiredReplicas::Unknown).is_finished());
    let now = [stateful_pod("es-0", "3", true), stateful_pod("es-1", "4", false)];
    assert_eq!(wait.progress(&now, DesiredReplicas::Unknown), Progress::Restarted { ready: 1, pods: 2 });
}

#[test]
fn wait_ends_when_the_owner_is_scaled_down_or_deleted() {
    let wait = wait(vec![stateful_pod("es-0", "1", true), stateful_pod("es-1", "2", true)]);
    assert!(wait.progress(&[stateful_pod("es-0", "3", true)], DesiredReplicas::Pods(1)).is_finished());
    assert!(wait.progress(&[], DesiredReplicas::Pods(0)).is_finished());
    assert_eq!(wait.progress(&[], DesiredReplicas::Gone), Progress::Gone);
    assert!(!wait.progress(&[], DesiredReplicas::Unknown).is_finished());
}

#[test]
fn plan_round_trips_through_json() {
    let mut clusters = plan(vec![stateful_pod("es-0", "1", true), pod("alone", "2", None)]).clusters;
    clusters.push(ClusterPlan::failed("east", "no answer"));
    let plan = RestartPlan { clusters };
    let text = serde_json::to_string(&plan).unwrap();
    assert_eq!(serde_json::from_str::<RestartPlan>(&text).unwrap(), plan);
    assert!(text.contains(r#""selector":"service_name=cpaas-elasticsearch""#), "{text}");
}

#[test]
fn resumed_restart_selects_pods_again_only_in_previously_unreachable_clusters() {
    let asked = |uid: &str| {
        let mut cluster = ClusterPlan::new("east");
        cluster.add(selection(), vec![stateful_pod("es-0", uid, true)]);
        RestartPlan { clusters: vec![cluster] }
    };
    let mut kept = plan(vec![stateful_pod("es-0", "1", true)]);
    kept.merge(RestartPlan { clusters: vec![ClusterPlan::failed("east", "no answer")] });
    assert!(kept.covers("standby") && !kept.covers("east") && !kept.covers("west"), "{kept:?}");
    assert_eq!(kept.unreachable_clusters(), ["east"]);
    kept.merge(RestartPlan { clusters: vec![ClusterPlan::failed("east", "no answer yet")] });
    assert_eq!(kept.clusters.len(), 2, "{kept:?}");
    kept.merge(asked("2"));
    assert!(kept.covers("east") && kept.unreachable_clusters().is_empty(), "{kept:?}");
    // The replacement pods are not added to the plan.
    kept.merge(asked("3"));
    assert_eq!(kept.pods().map(|pod| pod.uid.as_str()).collect::<Vec<_>>(), ["1", "2"]);
}

#[test]
fn plan_text_fits_80_columns() {
    let mut standby = ClusterPlan::new("standby");
    let es = |n: usize| {
        pod(&format!("cpaas-elasticsearch-{n}"), &format!("es{n}"), Some(("StatefulSet", "cpaas-elasticsearch")))
    };
    standby.add(selection(), vec![es(1), Pod { ready: false, ..es(0) }, pod("es-debug", "d", None)]);
    standby.add(Selection { selector: SERVICES[1].into(), namespace: None }, vec![]);
    let mut east = ClusterPlan::new("east.kubeconfig");
    east.add(
        Selection { selector: WORKLOAD_SERVICES[0].into(), namespace: None },
        vec![pod("warlock-5f7d8c9b6d-x2x4z", "w", Some(("Deployment", "warlock")))],
    );
    let error = "https://10.0.0.9:6443: no answer within 10s; check the server and the user that this file names";
    let plan = RestartPlan { clusters: vec![standby, east, ClusterPlan::failed("west.kubeconfig", error)] };
    let text = plan.text();
    assert_fits_terminal(&text);
    assert_eq!(text, PLAN, "{text}");
    let nothing = self::plan(vec![]);
    assert!(nothing.finds_nothing());
    let expected = "No pods to restart.\n\nstandby\n  Skipped: no pod has service_name=cpaas-elasticsearch.\n";
    assert_eq!(nothing.text(), expected);
}

const PLAN: &str = "\
3 pods of 2 owners will be deleted, so that new ones start:

standby
  cpaas-system/StatefulSet/cpaas-elasticsearch
    cpaas-elasticsearch-0 (not ready)
    cpaas-elasticsearch-1
  Warning: cpaas-system/es-debug is not restarted: no controller owns it, so
    nothing would recreate it; delete it by hand if you can recreate it.
  Skipped: no pod has service_name in (alertmanager,vmselect,vminsert).

east.kubeconfig
  cpaas-system/Deployment/warlock
    warlock-5f7d8c9b6d-x2x4z

NOT PLANNED in west.kubeconfig: https://10.0.0.9:6443: no answer within 10s;
  check the server and the user that this file names
";

#[test]
fn result_text_fits_80_columns() {
    let owners = |progress: Vec<Progress>| {
        let wait = wait(vec![stateful_pod("es-0", "1", true), stateful_pod("es-1", "2", true)]);
        progress.into_iter().map(|progress| OwnerReport::new(&wait, progress)).collect()
    };
    let unready = vec![("es-0".to_owned(), Some("container elasticsearch: CrashLoopBackOff".to_owned()))];
    let standby = ClusterReport {
        cluster: "standby".into(),
        deleted: 5,
        gone: 1,
        failed: vec![FailedPod {
            namespace: "cpaas-system".into(),
            name: "es-2".into(),
            why: "pods is forbidden".into(),
        }],
        owners: owners(vec![
            Progress::Restarted { ready: 2, pods: 2 },
            Progress::Restarted { ready: 1, pods: 2 },
            Progress::Waiting { ready: 0, needed: 2, missing: 1, unready, deleting: vec!["es-1".into()] },
            Progress::Gone,
        ]),
        error: None,
    };
    let east = ClusterReport { cluster: "east".into(), error: Some("no answer".into()), ..ClusterReport::default() };
    let report = RestartReport { clusters: vec![standby, east], limit_ms: 600_000, took_ms: 600_000 };
    assert!(!report.is_complete());
    assert_eq!(report.waiting().count(), 1);
    let text = report.text();
    assert_fits_terminal(&text);
    assert_eq!(text, OUTCOME, "{text}");
    let good = ClusterReport {
        deleted: 2,
        owners: owners(vec![Progress::Restarted { ready: 2, pods: 2 }]),
        ..Default::default()
    };
    let good = RestartReport {
        clusters: vec![ClusterReport { cluster: "standby".into(), ..good }],
        limit_ms: 1,
        took_ms: 61_000,
    };
    assert!(good.is_complete());
    let expected = "standby: 2 pods deleted.\n  cpaas-system/StatefulSet/es: 2 ready\n\
        All deleted pods were replaced in 1m 1s.\n";
    assert_eq!(good.text(), expected);
}

const OUTCOME: &str = "\
standby: 5 pods deleted, 1 already gone.
  Not deleted: cpaas-system/es-2: pods is forbidden
  cpaas-system/StatefulSet/es: 2 ready
  cpaas-system/StatefulSet/es: 1 of 2 ready, as many as before
  cpaas-system/StatefulSet/es: NOT READY within 10m: 0 of 2 ready; still being
    deleted: es-1; not ready: es-0 (container elasticsearch: CrashLoopBackOff);
    not yet created: 1 pod
    kubectl -n cpaas-system get pods -l 'service_name=cpaas-elasticsearch'
    kubectl -n cpaas-system describe statefulset es
  cpaas-system/StatefulSet/es: deleted since the plan was made; nothing to wait
    for
east: 0 pods deleted.
  API request failed: no answer
";

#[test]
fn combined_selector_matches_the_same_services() {
    let names = |selector: &str| -> Vec<String> {
        let values = selector.trim_start_matches("service_name").trim_start_matches(" in ");
        values.split(['=', '(', ',', ')']).filter(|name| !name.is_empty()).map(str::to_owned).collect()
    };
    assert_eq!(SERVICES.iter().flat_map(|one| names(one)).collect::<Vec<_>>(), names(COMBINED_SELECTOR));
}

#[test]
fn pods_that_their_stateful_set_would_not_replace_are_not_deleted() {
    let restarted = |stuck: usize, node_lost: bool, is_parallel: bool| {
        let mut pods = ["es-0", "es-2", "es-10"].map(|name| Pod { is_parallel, ..stateful_pod(name, name, true) });
        (pods[stuck].node_lost, pods[stuck].deleting) = (node_lost, !node_lost);
        let other_set = pod("logs-5", "logs-5", Some(("StatefulSet", "logs")));
        let plan = plan([&pods[..], &[other_set]].concat());
        plan.pods().map(|pod| pod.name.as_str()).collect::<Vec<_>>().join(" ")
    };
    for node_lost in [false, true] {
        assert_eq!(restarted(0, node_lost, false), "logs-5");
        assert_eq!(restarted(1, node_lost, false), "es-0 logs-5");
        assert_eq!(restarted(0, node_lost, true), "es-10 es-2 logs-5");
    }
}
