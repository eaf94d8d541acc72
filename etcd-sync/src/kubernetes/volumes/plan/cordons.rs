//! The cordoned nodes of a cluster.

use common_text::quoted;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_model::fields::{Fields, Path};

use crate::output::task::ManualTask;

/// The directory of Nodes, relative to the Kubernetes prefix.
pub const NODES: &str = "minions/";

const NAME: Path = Path("/metadata/name", &[1, 1]);
const UNSCHEDULABLE: Path = Path("/spec/unschedulable", &[2, 4]);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cordons {
    pub cordoned: Vec<String>,
    pub has_schedulable_node: bool,
    /// Some nodes could not be read.
    pub incomplete: bool,
}

impl Cordons {
    /// The result if the nodes cannot be read at all.
    pub fn unknown() -> Cordons {
        Cordons { incomplete: true, ..Cordons::default() }
    }

    pub fn add_node(&mut self, keyring: &Keyring, stored: &KeyValue) {
        match Fields::of(keyring, stored) {
            Some(node) if node.number(UNSCHEDULABLE) == Some(1) => {
                self.cordoned.push(printable(node.text(NAME).as_bytes()));
            }
            Some(_) => self.has_schedulable_node = true,
            None => self.incomplete = true,
        }
    }

    /// The task that lets `cluster` run pods again. `None` if no node is cordoned.
    pub fn uncordon_task(&self, cluster: &str) -> Option<ManualTask> {
        let description = if self.incomplete {
            format!("If you cordoned the nodes of {cluster}, start its kubelets and API servers, and run there:")
        } else if self.cordoned.is_empty() {
            return None;
        } else {
            format!(
                "Start any kubelets and API servers of {cluster} that you stopped. Then uncordon its nodes, except \
                 those under maintenance:"
            )
        };
        Some(ManualTask::later(description).with_command(self.uncordon_command()))
    }

    pub fn uncordon_command(&self) -> String {
        if self.incomplete {
            return "kubectl uncordon $(kubectl get nodes -o name)".to_owned();
        }
        let names: Vec<String> = self.cordoned.iter().map(|name| quoted(name)).collect();
        format!("kubectl uncordon {}", names.join(" "))
    }
}
