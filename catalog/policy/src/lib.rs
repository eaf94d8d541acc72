//! Creates PediaClusters from the objects of other platforms, as ClusterImportPolicies describe.
//!
//! Policies are reconciled concurrently, so a slow or broken one does not delay the others. There are no finalizers, because they
//! would block deletions on a standby: the garbage collector removes the objects of a deleted policy.
//!
//! | Module | Job |
//! |---|---|
//! | `controller` | Reconciles each policy when it or a watched object changes |
//! | `generation` | Validates one policy and writes its status |
//! | `reconciler`, `plan` | Select the sources, and decide which lifecycles exist |
//! | `lifecycle` | Writes one lifecycle and its PediaCluster |
//! | `templates`, `output` | Render the templates and validate their output |
//! | `watches`, `resources` | Share one reflector for each resource |

mod api;
mod client;
mod controller;
mod generation;
mod inputs;
mod lifecycle;
mod object;
mod output;
mod plan;
mod reconciler;
mod resources;
mod status;
mod templates;
mod watches;

pub use api::{PolicySpec, lifecycles, pedia_clusters, policies};
pub use controller::run;
pub use watches::FailureLog;
