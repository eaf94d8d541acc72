//! Compares the number of objects that the standby's API server lists with the number of keys in its etcd.

use common_text::{count, first};
use etcd_sync_model::findings::Level;

use super::Trial;

/// The number of resources that the trial for a missing permission names.
const DENIED_NAMED_MAX: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KindCount {
    /// The name that kubectl accepts: `configmaps`, `widgets.example.com`.
    pub resource: String,
    /// `v1`, `example.com/v1`; empty when no API server serves it.
    pub api_version: String,
    pub found: KindFinding,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KindFinding {
    /// The list request succeeded.
    Read {
        /// Objects that the API server served.
        served: u64,
        /// Keys that etcd held at the same revision.
        stored: u64,
    },
    /// The list or the count failed with this error.
    Failed(String),
    /// The user may not list the resource, according to this error.
    Denied(String),
    /// The list failed, and the resource's conversion webhook is in this namespace, whose pods are blocked.
    NotConverted(String),
    /// The resource is synchronized, but the API server does not serve it.
    NotServed,
}

impl From<&KindCount> for Trial {
    fn from(kind: &KindCount) -> Trial {
        let KindCount { resource, api_version, found } = kind;
        let (level, details) = match found {
            KindFinding::Read { served, stored } if served == stored => {
                (Level::Pass, format!("{} served, as many as etcd holds ({api_version})", count(*served, "object")))
            }
            KindFinding::Read { served, stored } => (
                Level::Fail,
                format!(
                    "the API server serves {} ({api_version}), but its etcd holds {stored}. The API server cannot read \
                     the others; see its log for the keys and the cause",
                    count(*served, "object")
                ),
            ),
            KindFinding::Failed(error) | KindFinding::Denied(error) => {
                (Level::Fail, format!("cannot be listed ({api_version}): {error}"))
            }
            KindFinding::NotConverted(namespace) => (
                Level::Warn,
                format!(
                    "cannot be listed ({api_version}) while its conversion webhook has no pod. To check it before the \
                     promotion, add {namespace} to --run-namespace"
                ),
            ),
            KindFinding::NotServed => (
                Level::Fail,
                "this resource is synchronized, but the standby's API server does not serve it. For a custom \
                 resource, check why its CRD is missing or not established (kubectl get crd). For a resource that \
                 Kubernetes has removed, exclude it from the scope (--rule)"
                    .into(),
            ),
        };
        Trial { name: resource.clone(), level, details }
    }
}

/// One trial for each kind, except that those which the user may not list share one.
pub fn trials_of_kinds(kinds: &[KindCount]) -> Vec<Trial> {
    let (denied, others): (Vec<&KindCount>, Vec<&KindCount>) =
        kinds.iter().partition(|kind| matches!(kind.found, KindFinding::Denied(_)));
    let mut trials: Vec<Trial> = others.into_iter().map(Trial::from).collect();
    if let Some(KindCount { found: KindFinding::Denied(error), .. }) = denied.first() {
        let names: Vec<&str> = denied.iter().map(|kind| kind.resource.as_str()).collect();
        let total = names.len() as u64;
        let names = first(&names, total, DENIED_NAMED_MAX);
        let details = format!("{} may not be listed ({names}): {error}", count(total, "resource"));
        trials.push(Trial { name: "permissions".to_owned(), level: Level::Fail, details });
    }
    trials
}

/// Whether a row of a comparison report is a resource, rather than a plain prefix or `(others)`.
pub fn is_resource(name: &str) -> bool {
    !name.contains(['/', '('])
}
