//! Runs kube-apiserver and kube-controller-manager on a test etcd. Nodes are simulated by kwok.
//!
//! Every method takes `&self`, so a test can stop a program while a load is running.

mod api;
mod audit;
mod collector;
mod files;
mod kinds;
mod kubelet;
mod kwok;
pub mod load;
pub mod objects;
mod options;
mod pair;
mod plane;
pub mod platform;
pub mod pod;
mod samples;
mod volumes;

pub use api::{Api, ApiResponse, collection, path};
pub use audit::{AuditEvent, GARBAGE_COLLECTOR};
pub use collector::{
    BALLAST_BYTES, await_garbage_collector, ballast, prepare_garbage_collector, restart_garbage_collector,
};
pub use kinds::{Kind, UidsByKey, etcd_key};
pub use kubelet::Kubelet;
pub use kwok::{Kwok, NODE, STUCK};
pub use options::PlaneOptions;
pub use pair::{KubePair, PairOptions};
pub use plane::ControlPlane;
pub use samples::{Sample, built_in_samples};
pub use volumes::{DRIVER, DriverCall, VolumeDriver, static_volume, storage_class};
