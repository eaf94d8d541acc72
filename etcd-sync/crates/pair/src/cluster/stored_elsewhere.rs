//! Finds the [resources that a cluster stores in another etcd](etcd_sync_core::link::stored_elsewhere), without an API
//! server.

use std::collections::BTreeSet;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Page, ReadRange};
use etcd_sync_core::link::stored_elsewhere::{MAIN_ETCD_MARK, NEVER_EMPTY, overridden};
use etcd_sync_core::scope::Scope;
use etcd_sync_model::fields::{ANNOTATIONS, Fields, Path};
use futures_util::TryStreamExt;

use super::distribution::recognize;
use super::read::Scan;

const VALUES_PAGE: i64 = 10;

const API_SERVER_PODS: &str = "pods/kube-system/kube-apiserver-";
const CONTAINERS: Path = Path("/spec/containers", &[2, 2]);
const COMMAND_LINE: [Path; 2] = [Path("/command", &[3]), Path("/args", &[4])];

const KUBEADM_CONFIG: &str = "configmaps/kube-system/kubeadm-config";
const DATA: Path = Path("/data", &[2]);

const NODES: &str = "minions/";
/// The annotations with the arguments of a node's program. Source: pkg/nodeconfig/nodeconfig.go in k3s.
const NODE_ARGUMENTS: [&str; 2] = ["k3s.io/node-args", "rke2.io/node-args"];

/// The resources that the API servers' settings name, and those that lack the objects which every API server creates.
pub async fn resources(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<BTreeSet<&'static str>, Error> {
    let mut found = BTreeSet::new();
    for prefix in scope.kubernetes_prefixes() {
        // The pair may itself be for the other etcd.
        if etcd.get(format!("{prefix}{MAIN_ETCD_MARK}").as_bytes()).await?.0.is_none() {
            continue;
        }
        for settings in settings(etcd, scope, prefix, encryption).await? {
            found.extend(overridden(&settings));
        }
        let first_key = |(_, directory): (&str, &str)| {
            let range = KeyRange::prefix(format!("{prefix}{directory}").as_bytes());
            ReadRange { range, limit: 1, keys_only: true, revision: 0 }
        };
        let pages: Vec<Page> = etcd.read_many(NEVER_EMPTY.map(first_key).into()).try_collect().await?;
        for ((resource, _), page) in NEVER_EMPTY.into_iter().zip(pages) {
            found.extend(page.kvs.is_empty().then_some(resource));
        }
    }
    Ok(found)
}

/// The command line of each API server's pod. Without those, the distribution's own settings stand for them.
async fn settings(etcd: &Etcd, scope: &Scope, prefix: &str, encryption: &Encryption) -> Result<Vec<String>, Error> {
    let fields = |kv: &KeyValue| Fields::of(&encryption.keyring, kv);
    let scan = |start: &str| {
        let range = KeyRange::prefix(format!("{prefix}{start}").as_bytes());
        Scan::objects(etcd, encryption, [range], VALUES_PAGE)
    };
    let of_pods: Vec<String> = scan(API_SERVER_PODS).filter_map(|kv| Some(command_line(&fields(&kv)?))).await?;
    if !of_pods.is_empty() {
        return Ok(of_pods);
    }
    if recognize(etcd, scope).await? == Distribution::Kubeadm {
        return scan(KUBEADM_CONFIG).filter_map(|kv| fields(&kv)?.entry(DATA, "ClusterConfiguration")).await;
    }
    let arguments = |node: Fields| NODE_ARGUMENTS.into_iter().find_map(|name| node.entry(ANNOTATIONS, name));
    scan(NODES).filter_map(|kv| arguments(fields(&kv)?)).await
}

fn command_line(pod: &Fields) -> String {
    let mut words = Vec::new();
    for container in pod.all(CONTAINERS) {
        words.extend(COMMAND_LINE.into_iter().flat_map(|path| container.all(path)).map(|word| word.to_text()));
    }
    words.join(" ")
}
