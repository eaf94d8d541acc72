//! The client options of the two clusters of a link.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use common_etcd::{Labels, Options, labels};
use etcd_sync_core::link::side::Side;

const PROGRAM: &str = "etcd-sync";
const PERMISSIONS: &str = "that access with etcdctl role grant-permission (docs/security.md)";

const PRIMARY: Labels = labels!("primary", flags = "--primary-", program = PROGRAM, permissions = PERMISSIONS);
const STANDBY: Labels = labels!("standby", flags = "--standby-", program = PROGRAM, permissions = PERMISSIONS);

/// The key that connection probes read. Every etcd user of etcd-sync has access to it.
const PROBE_KEY: Bytes = Bytes::from_static(b"/etcd-sync/");

/// The labels that were built so far. Errors refer to them for the rest of the process, so each is built once.
static BUILT: Mutex<Vec<&'static Labels>> = Mutex::new(Vec::new());

/// The default options for one side. Errors name that side's flags.
pub fn options(side: Side, endpoints: Vec<String>) -> Options {
    Options { probe_key: PROBE_KEY, ..Options::new(labels(side, side, None), endpoints) }
}

/// The error labels of a cluster that has the role `side`, and is configured by the flags of `flag_side`.
pub(crate) fn labels(side: Side, flag_side: Side, name: Option<&str>) -> &'static Labels {
    let cluster = name.map_or_else(|| side.name().to_owned(), |name| format!("{side} ({name})"));
    let flags = match flag_side {
        Side::Primary => PRIMARY,
        Side::Standby => STANDBY,
    };
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(labels) = built.iter().find(|labels| labels.cluster == cluster && labels.endpoints == flags.endpoints) {
        return labels;
    }
    let labels = Box::leak(Box::new(Labels { cluster: cluster.leak(), ..flags }));
    built.push(labels);
    labels
}
