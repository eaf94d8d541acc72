//! The objects with which Kubernetes tests its own storage.

use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::objects::APPS;
use crate::tools::KubernetesVersion;

/// An object for one version of a resource. It has no `kind` and no `apiVersion`.
pub struct Sample {
    pub group: String,
    pub version: String,
    pub resource: String,
    /// The etcd key. Empty if the object is only a prerequisite of another.
    pub key: String,
    pub object: Value,
}

/// Returns an object of every built-in resource, for the namespace [`APPS`]. Prerequisites come first.
pub fn built_in_samples(version: KubernetesVersion) -> Result<Vec<Sample>> {
    let output = Command::new(version.program("objects")?).arg(APPS).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let entries: Vec<Value> = serde_json::from_slice(&output.stdout)?;
    let mut samples: Vec<Sample> = entries.iter().map(Sample::from_entry).filter(Sample::is_built_in).collect();
    samples.sort_by(|one, other| one.key.cmp(&other.key));
    Ok(samples)
}

impl Sample {
    fn from_entry(entry: &Value) -> Sample {
        let text = |field: &str| entry[field].as_str().unwrap_or_default().to_owned();
        let mut object = entry["object"].clone();
        // Soon after its start, the API server deletes the candidates that were never renewed.
        if entry["resource"] == "leasecandidates" {
            object["spec"]["renewTime"] = json!("2200-01-01T00:00:00.000000Z");
        }
        Sample { group: text("group"), version: text("version"), resource: text("resource"), key: text("key"), object }
    }

    fn is_built_in(&self) -> bool {
        !self.group.contains('.') || self.group.ends_with(".k8s.io")
    }
}
