//! Every synchronized kind, as its API server serves it and as its etcd holds it.

use common_text::count;
use etcd_sync_core::scope::directory::is_omitted;

use super::Trial;
use crate::preflight::Level;

/// One kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindCount {
    /// As kubectl takes it: `configmaps`, `widgets.example.com`.
    pub resource: String,
    /// `v1`, `example.com/v1`; empty when no API server serves it.
    pub api_version: String,
    /// What was found.
    pub found: KindFinding,
}

/// What was found of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KindFinding {
    /// It was read to its end.
    Read {
        /// Objects that the API server served.
        served: u64,
        /// Keys that etcd held at the same revision.
        held: u64,
    },
    /// It could not be read, and why.
    Failed(String),
    /// It is synchronized, and nobody serves it.
    NotServed,
}

impl From<&KindCount> for Trial {
    fn from(kind: &KindCount) -> Trial {
        let KindCount { resource, api_version, found } = kind;
        let (level, what) = match found {
            KindFinding::Read { served, held } if served == held => {
                (Level::Pass, format!("{} served, as many as etcd holds ({api_version})", count(*served, "object")))
            }
            KindFinding::Read { served, held } => (
                Level::Fail,
                format!(
                    "the API server serves {} ({api_version}), but its etcd holds {held}. The API server cannot read \
                     the others; see its log for the keys and the cause",
                    count(*served, "object")
                ),
            ),
            KindFinding::Failed(why) => (Level::Fail, format!("cannot be listed ({api_version}): {why}")),
            KindFinding::NotServed => (
                Level::Fail,
                "this resource is synchronized, but the standby's API server does not serve it. For a custom \
                 resource, check why its CRD is missing or not established (kubectl get crd). For a resource that \
                 Kubernetes has removed, exclude it from the scope (--rule)"
                    .into(),
            ),
        };
        Trial { name: resource.clone(), level, what }
    }
}

/// A resource as reports name it: built-in ones without their group. The inverse of what keys tell.
pub fn resource_name(group: &str, plural: &str) -> String {
    if is_omitted(group) { plural.to_owned() } else { format!("{plural}.{group}") }
}

/// Whether a name of a report is a resource's: keys of other kinds are counted below their prefix or together.
pub fn is_resource(name: &str) -> bool {
    !name.contains(['/', '('])
}
