//! Derives a host's configuration from the chart's pod template and the ConfigMaps and Secrets that it mounts.

mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;
use serde_json::Value;

pub use report::{ConfigReport, FileStatus};

/// The chart mounts files in this directory and in `/etc/etcd-sync-*`.
const MOUNT_ROOT: &str = "/etc/etcd-sync";

const CONFIG_PATH: &str = "/etc/etcd-sync/config.yaml";

/// Settings that only pods need.
const POD_ONLY_SETTINGS: [&str; 3] = ["config", "listen", "token-file"];

/// The values of each flag in a `--config` file, by flag name without dashes. An empty list is an explicit value.
pub type Settings = BTreeMap<String, Vec<String>>;

/// The data of a ConfigMap or Secret.
pub type Content = BTreeMap<String, Vec<u8>>;

/// A ConfigMap or Secret that a pod mounts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    ConfigMap(String),
    Secret(String),
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::ConfigMap(name) => write!(f, "ConfigMap {name}"),
            Object::Secret(name) => write!(f, "Secret {name}"),
        }
    }
}

/// A container's mount of a ConfigMap or Secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub object: Object,
    /// The mount path.
    folder: String,
    /// Pairs of key and file name. `None` mounts every key under its own name.
    items: Option<Vec<(String, String)>>,
    optional: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigRefusal {
    #[error(
        "the namespace {namespace} has no Deployment etcd-sync-console or etcd-sync. Set --namespace to the namespace \
         of the chart. Without the chart, write the file by hand (docs/install.md)"
    )]
    NotInstalled { namespace: String },
    #[error(
        "the {object} has no key {key}, which the pods need. Nothing was written. Add the key, then run the command \
         again"
    )]
    Missing { object: Object, key: String },
}

/// A pod's files by path, and the reasons for missing ones. There is no `Debug`, because they include private keys.
#[derive(Default)]
pub struct Files {
    present: BTreeMap<String, Vec<u8>>,
    missing: BTreeMap<String, String>,
}

/// A setting that is omitted, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Omitted {
    /// The flag without its dashes.
    pub key: String,
    pub reason: String,
}

/// Lists the ConfigMaps and Secrets that the first container of a pod template mounts.
pub fn sources(template: &Value) -> Vec<Source> {
    let spec = &template["spec"];
    let mut sources = Vec::new();
    for mount in list(&spec["containers"][0]["volumeMounts"]) {
        let Some(volume) = list(&spec["volumes"]).iter().find(|volume| volume["name"] == mount["name"]) else {
            continue;
        };
        let folder = text(&mount["mountPath"]);
        let projected = list(&volume["projected"]["sources"]);
        sources.extend(std::iter::once(volume).chain(projected).filter_map(|source| Source::new(source, &folder)));
    }
    sources
}

impl Source {
    fn new(source: &Value, folder: &str) -> Option<Source> {
        let (of, object) = match (&source["configMap"], &source["secret"]) {
            (of @ Value::Object(_), _) => (of, Object::ConfigMap(text(&of["name"]))),
            // A projected Secret has `name`, and a Secret volume has `secretName`.
            (_, of @ Value::Object(_)) => (of, Object::Secret(text(&of["name"]) + &text(&of["secretName"]))),
            _ => return None,
        };
        let items = of["items"].as_array();
        let items = items.map(|items| items.iter().map(|item| (text(&item["key"]), text(&item["path"]))).collect());
        Some(Source { object, folder: folder.to_owned(), items, optional: of["optional"] == true })
    }
}

impl Files {
    /// Collects the files of the mounts. Fails if a key is missing that a pod needs to start.
    pub fn new(sources: &[Source], contents: &BTreeMap<Object, Content>) -> Result<Files, ConfigRefusal> {
        let mut files = Files::default();
        let nothing = Content::new();
        for Source { object, folder, items, optional } in sources {
            let content = contents.get(object).unwrap_or(&nothing);
            let every = || content.keys().map(|key| (key.clone(), key.clone())).collect();
            for (key, path) in items.clone().unwrap_or_else(every) {
                let path = format!("{folder}/{path}");
                match content.get(&key) {
                    Some(bytes) => drop(files.present.insert(path, bytes.clone())),
                    None if *optional => drop(files.missing.insert(path, format!("the {object} has no key {key}"))),
                    None => return Err(ConfigRefusal::Missing { object: object.clone(), key }),
                }
            }
        }
        Ok(files)
    }

    /// The content of the pod's configuration file.
    pub fn config(&self) -> &[u8] {
        self.present.get(CONFIG_PATH).map_or(&[], Vec::as_slice)
    }

    /// All files except the configuration file, by relative path.
    pub fn others(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.present
            .iter()
            .filter(|(path, _)| *path != CONFIG_PATH)
            .map(|(path, bytes)| (relative_path(path), bytes.as_slice()))
    }

    /// Rewrites the paths in `settings` to point into `folder`. Omits a setting if the pod lacks its file.
    pub fn relocate_settings(&self, settings: Settings, folder: &str) -> (Settings, Vec<Omitted>) {
        let mut placed = Settings::new();
        let mut omitted = Vec::new();
        for (key, values) in settings.into_iter().filter(|(key, _)| !POD_ONLY_SETTINGS.contains(&key.as_str())) {
            // The rules file is optional, so its absence is not reported.
            if key == "rules-file" && values.iter().all(|value| self.missing.contains_key(value)) {
                continue;
            }
            let mut kept = Vec::new();
            let before = omitted.len();
            for value in values.iter().flat_map(|value| value.split(',')).filter(|value| self.is_file(value)) {
                if !self.present.contains_key(value) {
                    let reason = self.missing.get(value).cloned().unwrap_or_else(|| format!("the pod has no {value}"));
                    omitted.push(Omitted { key: key.clone(), reason });
                } else {
                    kept.push(format!("{folder}/{}", relative_path(value)));
                }
            }
            match (kept.is_empty(), omitted.len() == before) {
                // The setting contains no path.
                (true, true) => drop(placed.insert(key, values)),
                (true, false) => {}
                (false, _) => drop(placed.insert(key, kept)),
            }
        }
        (placed, omitted)
    }

    /// Whether a value is the path of a mounted file, even of a missing one.
    fn is_file(&self, value: &str) -> bool {
        let rest = value.strip_prefix(MOUNT_ROOT).unwrap_or_default();
        self.present.contains_key(value) || rest.starts_with(['/', '-'])
    }
}

/// Reads the settings in the first container's environment, which override its file. `status.hostIP` is replaced with
/// the addresses of all control plane `nodes`.
pub fn environment(template: &Value, nodes: &[String]) -> Settings {
    let mut settings = Settings::new();
    for variable in list(&template["spec"]["containers"][0]["env"]) {
        let name = text(&variable["name"]);
        let Some(flag) = name.strip_prefix("ETCD_SYNC_").map(|flag| flag.to_ascii_lowercase().replace('_', "-")) else {
            continue;
        };
        let values = match variable["valueFrom"]["fieldRef"]["fieldPath"].as_str() {
            Some("status.hostIP") => nodes.to_vec(),
            _ => text(&variable["value"]).lines().map(str::to_owned).collect(),
        };
        if !values.is_empty() {
            settings.insert(flag, values);
        }
    }
    settings
}

/// Renders the `--config` file. Values are written as JSON, which is valid YAML.
pub fn yaml(settings: &Settings, namespace: &str) -> String {
    let mut file = format!(
        "# Generated by `etcd-sync config` from the installation in the namespace {namespace}.\n\
         # The next run overwrites this file. Set additional flags in the chart value console.flags.\n"
    );
    for (key, values) in settings {
        let value = match &values[..] {
            [one] => Value::from(one.as_str()),
            all => Value::from(all),
        };
        file += &format!("{key}: {value}\n");
    }
    file
}

/// Converts a path in the pod to a path relative to the output directory.
fn relative_path(path: &str) -> &str {
    path.strip_prefix(MOUNT_ROOT).unwrap_or(path).trim_start_matches(['/', '-'])
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
