//! Objects stored by a real API server and its controllers, which give realistic compression ratios.

use anyhow::Result;
use bytes::Bytes;
use etcd_sync_benches::data::Items;
use etcd_sync_core::object::header;
use etcd_sync_harness::compare::{await_true, dump};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::default_scope;
use etcd_sync_harness::kube::objects::{config_map, namespace, secret};
use etcd_sync_harness::kube::{ControlPlane, PlaneOptions};
use etcd_sync_harness::link::registry;
use serde_json::{Value, json};

use crate::WAIT;

/// Number of real objects in a standard run.
pub const KEYS: usize = 100_000;

const NAMESPACE: &str = "team-0000";

/// Applications per namespace. Their objects of one kind exceed gzip's 32 KiB window, so copies in other namespaces do
/// not improve compression.
const APPLICATIONS: usize = 150;

/// Creates one namespace of applications, and repeats it with different names and UIDs.
pub async fn from_api_server(keys: usize) -> Result<Items> {
    let etcd = Cluster::start(ClusterOptions::default()).await?;
    let plane = ControlPlane::start("primary", &etcd, PlaneOptions::default()).await?;
    plane.api().create(&namespace(NAMESPACE)).await?;
    let mut random = Random::new(7);
    plane.api().create_all(&(0..APPLICATIONS).flat_map(|_| application(&mut random)).collect::<Vec<_>>()).await?;
    await_true("the controllers have made the ReplicaSets", WAIT, || async {
        Ok(plane.api().need("/apis/apps/v1/replicasets").await?["items"][APPLICATIONS - 1].is_object())
    })
    .await?;
    let mut stored = dump(&etcd.client(), &registry(), 0).await?;
    let scope = default_scope()?;
    stored.retain(|key, _| scope.in_scope(key) && String::from_utf8_lossy(key).contains(NAMESPACE));
    let copies = (0..).flat_map(|copy: usize| stored.values().map(move |kv| (format!("{copy:04}"), kv)));
    let renamed = copies.take(keys).map(|(copy, kv)| {
        let header = header(&kv.value)?;
        let uids = header.owners.iter().map(|owner| owner.uid.as_str()).chain([header.uid.as_str(), NAMESPACE]);
        Ok((
            replace_suffix(&kv.key, NAMESPACE, &copy),
            uids.fold(kv.value.clone(), |value, name| replace_suffix(&value, name, &copy)),
        ))
    });
    renamed.collect()
}

/// Replaces the suffix of the first occurrence of `name`, without changing its length.
fn replace_suffix(text: &[u8], name: &str, end: &str) -> Bytes {
    let mut text = text.to_vec();
    if let Some(at) = text.windows(name.len()).position(|part| part == name.as_bytes()) {
        text[at + name.len() - end.len()..at + name.len()].copy_from_slice(end.as_bytes());
    }
    text.into()
}

/// Generates an application's objects. Its Secret has random data, which compresses as badly as encrypted data.
fn application(random: &mut Random) -> [Value; 4] {
    let name = format!("app-{}", random.suffix(8));
    let labels = json!({"app.kubernetes.io/name": name, "app.kubernetes.io/instance": random.suffix(10)});
    let metadata = json!({"name": name, "namespace": NAMESPACE, "labels": labels});
    let mut settings = config_map(NAMESPACE, &name, &[]);
    let mut credentials = secret(NAMESPACE, &name, &[]);
    let lines: String =
        (0..12).map(|_| format!("{}.url: https://{}.example.com\n", random.suffix(6), random.suffix(8))).collect();
    settings["data"] = json!({"settings.yaml": lines});
    credentials["data"] = json!({"key": random.suffix(800)});
    let container = json!({
        "name": "app", "image": format!("{name}:{}", random.suffix(40)), "ports": [{"containerPort": 8080}],
        "envFrom": [{"configMapRef": {"name": name}}, {"secretRef": {"name": name}}],
        "resources": {"requests": {"cpu": "100m", "memory": "128Mi"}}, "readinessProbe": {"httpGet": {"path": "/readyz", "port": 8080}},
    });
    let pods = json!({"metadata": {"labels": labels}, "spec": {"containers": [container]}});
    let spec = json!({"replicas": 0, "selector": {"matchLabels": labels}, "template": pods});
    let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}});
    [settings, credentials, deployment, service]
}
