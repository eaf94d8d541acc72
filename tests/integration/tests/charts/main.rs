//! Tests of the Helm charts and the platform's plugin, from rendering to installation on real API servers.

mod bare;
mod by_hand;
mod catalog;
mod console;
mod contract;
mod dead_node;
mod encryption;
mod fixture;
mod fleet;
mod form;
mod helm;
mod hook_validation;
mod images;
mod install;
mod jobs;
mod live;
mod others;
mod pair_values;
mod platform;
mod plugin;
mod pod_values;
mod pods;
mod readme;
mod refused;
mod release;
mod rights;
mod runbook;
mod schemas;
mod sites;
mod token;
mod uninstall;
mod upgrade;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use etcd_sync_harness::sites::NAMESPACE;
use serde_json::Value;

const CHART: &str = "charts/etcd-sync";

/// A file of the repository.
fn file(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// The documents of a YAML stream; empty ones are ignored.
fn documents(text: &str) -> Result<Vec<Value>> {
    let mut all = vec![String::new()];
    for line in text.lines() {
        if line.trim_end() == "---" {
            all.push(String::new());
        } else if let Some(document) = all.last_mut() {
            document.push_str(line);
            document.push('\n');
        }
    }
    let parsed = all.iter().map(|text| serde_saphyr::from_str(text).with_context(|| format!("no YAML:\n{text}")));
    let parsed: Vec<Option<Value>> = parsed.collect::<Result<_>>()?;
    Ok(parsed.into_iter().flatten().filter(|document| !document.is_null()).collect())
}

fn object<'a>(objects: &'a [Value], kind: &str, name: &str) -> Result<&'a Value> {
    let is_match = |object: &&Value| object["kind"] == kind && object["metadata"]["name"] == name;
    objects.iter().find(is_match).with_context(|| format!("there is no {kind} {name}"))
}

/// Returns the pod template of a Deployment, Job or CronJob.
fn template(object: &Value) -> &Value {
    let spec = if object["kind"] == "CronJob" { &object["spec"]["jobTemplate"]["spec"] } else { &object["spec"] };
    &spec["template"]
}

/// Lists the values files in the chart's `ci` directory, sorted by name. Each is a complete configuration.
fn value_files() -> Result<Vec<PathBuf>> {
    let folder = file(CHART).join("ci");
    let entries = std::fs::read_dir(&folder).with_context(|| format!("{folder:?}"))?;
    let mut files: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    files.sort();
    Ok(files)
}
