use etcd_sync_core::object::wire::Message;
use etcd_sync_core::scope::ScopeConfig;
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
    for pod in pods {
        add_pod(&mut found, &keyring, &claims, &stored(pod));
    }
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
fn only_a_replica_without_claims_stands_for_its_family() {
    let needs_family = |pod: &Value| PodsByKey::default().set(&Keyring::none(), &Claims::default(), &stored(pod));
    let mut replica = pod("web", Some("ReplicaSet"));
    replica["metadata"]["labels"] = json!({"pod-template-hash": "5d8f7c9b4"});
    assert!(needs_family(&replica));
    replica["spec"]["volumes"] = json!([]);
    assert!(!needs_family(&replica));
    replica["metadata"]["labels"] = json!({});
    assert!(needs_family(&replica) && needs_family(&json!("undecodable")));
}

/// Examines a Pod of a cluster without claims, as a switchover does.
fn find_inline(namespace: &str, value: impl Into<Bytes>) -> VolumePods {
    let claims = Claims::default().with_inline_volumes(&Arc::new(Scope::new(&ScopeConfig::default()).unwrap()));
    assert_eq!(claims.pod_directories(), [PODS]);
    let stored = key_value(&format!("/registry/pods/{namespace}/db").into(), &value.into());
    let mut found = VolumePods::default();
    add_pod(&mut found, &Keyring::none(), &claims, &stored);
    found
}

#[test]
fn writable_inline_volumes_count_in_copied_namespaces() {
    for (namespace, volume, expected) in [
        ("shop", json!({"nfs": {"server": "nas"}}), 1),
        ("shop", json!({"iscsi": {"iqn": "disk", "readOnly": false}}), 1),
        ("shop", json!({"fc": {"lun": 1}}), 1),
        ("shop", json!({"nfs": {"server": "nas", "readOnly": true}}), 0),
        ("shop", json!({"hostPath": {"path": "/data"}}), 0),
        ("kube-system", json!({"nfs": {"server": "nas"}}), 0),
    ] {
        let mut pod = pod("db", None);
        pod["spec"]["volumes"][0] = volume;
        assert_eq!(find_inline(namespace, pod.to_string()).pods.len(), expected, "{namespace}: {pod}");
    }
}

#[test]
fn inline_volumes_are_found_in_protobuf() {
    for (source_tag, read_only_tag) in [(7, 3), (8, 6), (17, 4)] {
        for read_only in [0, 1] {
            let source = Message::default().bytes(source_tag, Message::default().number(read_only_tag, read_only));
            let volume = Message::default().bytes(1, "data").bytes(2, source);
            let volume = Fields::Bytes(Bytes::copy_from_slice(volume.as_ref()));
            assert_eq!(is_writable_inline(&volume), read_only == 0, "{source_tag}");
        }
    }
}

#[test]
fn encrypted_pods_of_copied_namespaces_may_have_inline_volumes() {
    let encrypted = "k8s:enc:aescbc:v1:key1:0123456789abcdef0123456789abcdef";
    assert!(find_inline("shop", encrypted).incomplete);
    assert!(find_inline("kube-system", encrypted).is_empty());
    assert!(find_inline("shop", "no object").is_empty());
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
