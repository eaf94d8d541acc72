use etcd_sync_model::recovery::object::key_value;
use serde_json::{Value, json};

use super::*;
use super::{stop_instructions, unstopped_task};
use crate::output::site::Site;

fn stored(object: &Value) -> KeyValue {
    key_value(&"/registry/any/key".into(), &object.to_string().into())
}

fn volume(claim: &str) -> Value {
    let spec = json!({"claimRef": {"namespace": "shop", "name": claim}});
    json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "pv"}, "spec": spec})
}

fn pod(name: &str, owner: Option<&str>) -> Value {
    let owners =
        Vec::from_iter(owner.map(|kind| json!({"apiVersion": "apps/v1", "kind": kind, "name": "a", "uid": "u"})));
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "shop", "name": name, "ownerReferences": owners},
        "spec": {"nodeName": "n1", "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]},
        "status": {"phase": "Running"},
    })
}

fn find(volumes: &[Value], pods: &[Value]) -> VolumePods {
    let keyring = Keyring::none();
    let mut claims = Claims::default();
    volumes.iter().for_each(|volume| claims.add_volume(&keyring, &stored(volume)));
    let mut found = VolumePods::default();
    pods.iter().for_each(|pod| add_pod(&mut found, &keyring, &claims, &stored(pod)));
    found
}

#[test]
fn only_unfinished_pods_on_a_node_use_a_volume() {
    for (pointer, value, expected) in [
        ("/status/phase", json!("Pending"), 1),
        ("/status/phase", json!("Unknown"), 1),
        ("/status/phase", json!("Succeeded"), 0),
        ("/status/phase", json!("Failed"), 0),
        ("/spec/nodeName", json!(""), 0),
        ("/metadata/namespace", json!("other"), 0),
        ("/spec/volumes/0/persistentVolumeClaim/claimName", json!("other"), 0),
        ("/spec/volumes/0", json!({"name": "data", "emptyDir": {}}), 0),
        ("/spec/volumes/0", json!({"name": "scratch", "ephemeral": {}}), 1),
    ] {
        let mut pod = pod("db", None);
        *pod.pointer_mut(pointer).unwrap() = value;
        assert_eq!(find(&[volume("data"), volume("db-scratch")], &[pod.clone()]).pods.len(), expected, "{pod}");
    }
}

#[test]
fn undecodable_objects_never_count_as_safe() {
    assert_eq!(find(&[json!("encrypted")], &[pod("db", None)]).pods.len(), 1);
    assert!(unstopped_task(&find(&[volume("data")], &[json!("encrypted")]), &Site::default()).is_some());
    assert!(Cordons::unknown().uncordon_task("the primary").is_some());
}

#[test]
fn instructions_separate_the_pods_by_owner_and_quote_their_names() {
    let pods = [pod("db-0", Some("StatefulSet")), pod("agent", Some("DaemonSet")), pod("a;b", None)];
    let text = stop_instructions(&find(&[volume("data")], &pods), &Site::default());
    let commands: Vec<&str> = text.lines().map(str::trim).filter(|line| line.starts_with("kubectl")).collect();
    let expected = [
        "kubectl cordon $(kubectl get nodes -o name)",
        "kubectl -n shop delete pod db-0",
        "kubectl -n shop delete pod 'a;b'",
    ];
    assert_eq!(commands, expected);
    assert!(text.contains("DaemonSet pods: shop/agent on n1"), "{text}");
}

#[test]
fn every_instruction_names_the_site() {
    let site = Site::new(Some("site-a"));
    let pods = [pod("db-0", Some("StatefulSet")), pod("agent", Some("DaemonSet")), pod("bare", None)];
    let found = VolumePods { incomplete: true, ..find(&[volume("data")], &pods) };
    assert_eq!(stop_instructions(&found, &site).matches("site-a").count(), 4);
    assert!(still_listed_text(&found, &site).contains("site-a"));
    for task in [
        unstopped_task(&found, &site),
        fencing_task(&found, &site),
        deleted_pods_task(&found, &site),
        new_standby_task(&found, &site),
        new_standby_task(&VolumePods::unknown(), &site),
    ] {
        let text = task.unwrap().description;
        assert!(text.contains("site-a") && !text.contains("the standby") && !text.contains("old primary"), "{text}");
    }
}

#[test]
fn truncation_keeps_the_count() {
    let found = find(&[volume("data")], &vec![pod("db", None); 107]);
    assert_eq!(found.clone().truncated().pods.len(), 100);
    assert_eq!(found.clone().truncated().to_string(), found.to_string());
}
