//! The roles and data of a pair, read without the product's code, and the rules that they must satisfy.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::saved_keys::read_saved_entries;

use super::pair::{A, B, Pair};
use crate::rewind::HEAD;

/// The prefix of the link that `unlink` removes.
const SECOND_LINK: &str = "/etcd-sync/second/";

/// The parts of a cluster that must not depend on a fault. Run IDs, times and revisions do.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ClusterState {
    /// The role, without the ID of a demoting run.
    role: String,
    /// The live and the waiting objects.
    objects: BTreeMap<String, Bytes>,
    /// The keys of an unfinished run, of an approval, of the undo log's head, and of the second link.
    records: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    /// A stopped cluster has the default state.
    clusters: [ClusterState; 2],
    /// The values that are saved in a file or in etcd.
    saved: BTreeSet<Bytes>,
}

impl State {
    /// Reads the running clusters, and the saved values in the files of `folder`.
    pub async fn read(pair: &Pair, folder: &Path) -> Result<State> {
        let keys = &pair.link.keys;
        let mut state = State::default();
        for index in [A, B].into_iter().filter(|index| pair.is_running[*index]) {
            let cluster = &mut state.clusters[index];
            for (key, kv) in dump(&pair.cluster(index).client(), &KeyRange::prefix(b"/"), 0).await? {
                let name = String::from_utf8_lossy(&key).into_owned();
                if key == keys.role {
                    cluster.role = str::from_utf8(&kv.value)?.split(':').next().unwrap_or_default().to_owned();
                } else if !name.starts_with("/etcd-sync/") || key.starts_with(&keys.waiting_prefix) {
                    cluster.objects.insert(name, kv.value);
                } else if key == keys.open_run || key == keys.approval || name == HEAD || name.starts_with(SECOND_LINK)
                {
                    cluster.records.insert(name);
                } else if name.starts_with("/etcd-sync/default/saved") && is_object(&kv.value) {
                    state.saved.insert(kv.value);
                }
            }
        }
        for file in std::fs::read_dir(folder)? {
            state.saved.extend(read_saved_entries(&file?.path()).into_iter().map(|(_, value)| value));
        }
        Ok(state)
    }

    /// Checks that this is the result of the run without a fault.
    pub fn ensure_same_result(&self, expected: &State) -> Result<()> {
        ensure!(
            self.clusters == expected.clusters,
            "the result differs from the one without a fault.\nFound:\n{self}Expected:\n{expected}"
        );
        let unsaved = expected.saved.difference(&self.saved).count();
        ensure!(unsaved == 0, "{unsaved} values are not saved, unlike in the run without a fault");
        Ok(())
    }

    /// Checks the state after a command has stopped. Each role and key must be as before the command or as after the
    /// run without a fault, and a value that this run saves must still be in a cluster or be saved.
    pub fn ensure_between(&self, before: &State, after: &State) -> Result<()> {
        for (index, name) in [(A, "A"), (B, "B")] {
            let [now, before, after] = [self, before, after].map(|state| &state.clusters[index]);
            ensure!(now.role == before.role || now.role == after.role, "{name} has the role {:?}", now.role);
            for key in now.objects.keys().chain(before.objects.keys()) {
                let value = now.objects.get(key);
                let is_expected = value == before.objects.get(key) || value == after.objects.get(key);
                ensure!(is_expected, "{key} on {name} is neither as before nor as after the command");
            }
        }
        let remaining = self.values();
        let dropped = before.values().into_iter().filter(|value| !remaining.contains(value));
        let lost = dropped.filter(|value| after.values().contains(value)).count();
        ensure!(lost == 0, "{lost} values are neither in a cluster nor saved");
        Ok(())
    }

    /// The values of all objects, and all saved values.
    fn values(&self) -> BTreeSet<&Bytes> {
        self.clusters.iter().flat_map(|cluster| cluster.objects.values()).chain(&self.saved).collect()
    }
}

/// Whether a value is one of the test's ConfigMaps, and not a record that describes saved values.
fn is_object(value: &[u8]) -> bool {
    String::from_utf8_lossy(value).contains("ConfigMap")
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, ClusterState { role, objects, records }) in ["A", "B"].iter().zip(&self.clusters) {
            let sizes: Vec<String> = objects.iter().map(|(key, value)| format!("{key} ({} B)", value.len())).collect();
            writeln!(f, "  {name}: role {role:?}, records {records:?}, objects {}", sizes.join(", "))?;
        }
        Ok(())
    }
}
