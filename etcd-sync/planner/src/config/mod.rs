//! `config`: what a pod of the chart has, for a program without a pod. From the pod's template and the objects that it names: files, and the
//! settings that name them.

mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

pub use report::{Report, Written};

/// Where the chart mounts files: in this folder, and in others whose names begin with it and a dash.
const MOUNTED: &str = "/etc/etcd-sync";

/// The file with the settings.
const CONFIG: &str = "/etc/etcd-sync/config.yaml";

/// Settings that no command reads: where a pod's file is, and what its server needs.
const OF_PODS: [&str; 3] = ["config", "listen", "token-file"];

/// The values of each flag (without its dashes) in the file of `--config`, as the command line would give them. An empty list is a list meant
/// to be empty.
pub type Settings = BTreeMap<String, Vec<String>>;

/// What an object holds, by key.
pub type Content = BTreeMap<String, Vec<u8>>;

/// An object whose keys are files in a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// A ConfigMap of this name.
    ConfigMap(String),
    /// A Secret of this name.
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

/// What a container mounts of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// The object.
    pub object: Object,
    /// The folder in the pod.
    folder: String,
    /// Keys, and their files in the folder; `None`: every key, under its own name.
    items: Option<Vec<(String, String)>>,
    /// Whether the pod starts without it.
    optional: bool,
}

/// Why there is nothing to write. The text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No release.
    #[error(
        "the namespace {namespace} has no Deployment etcd-sync-console or etcd-sync. Set --namespace to the namespace \
         of the chart. Without the chart, write the file by hand (docs/install.md)"
    )]
    NotInstalled {
        /// Where it was looked for.
        namespace: String,
    },
    /// The pods themselves cannot start.
    #[error(
        "the {object} has no key {key}, which the pods need. Nothing was written. Add the key, then run the command \
         again"
    )]
    Missing {
        /// The object.
        object: Object,
        /// What it does not have.
        key: String,
    },
}

/// The files of a pod by their path in it, and why others are missing. They hold keys: no `Debug`.
#[derive(Default)]
pub struct Files {
    there: BTreeMap<String, Vec<u8>>,
    missing: BTreeMap<String, String>,
}

/// A setting that is omitted, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Omitted {
    /// The flag without its dashes.
    pub key: String,
    /// The reason.
    pub why: String,
}

/// What the first container of a pod template mounts of ConfigMaps and Secrets.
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
            // Projected, it has a name; as a volume of its own, a secretName.
            (_, of @ Value::Object(_)) => (of, Object::Secret(text(&of["name"]) + &text(&of["secretName"]))),
            _ => return None,
        };
        let items = of["items"].as_array();
        let items = items.map(|items| items.iter().map(|item| (text(&item["key"]), text(&item["path"]))).collect());
        Some(Source { object, folder: folder.to_owned(), items, optional: of["optional"] == true })
    }
}

impl Files {
    /// The files of these sources; an object that is not there has no content.
    ///
    /// # Errors
    /// Something is missing without which a pod does not start either.
    pub fn new(sources: &[Source], contents: &BTreeMap<Object, Content>) -> Result<Files, Refusal> {
        let (mut files, nothing) = (Files::default(), Content::new());
        for Source { object, folder, items, optional } in sources {
            let content = contents.get(object).unwrap_or(&nothing);
            let every = || content.keys().map(|key| (key.clone(), key.clone())).collect();
            for (key, path) in items.clone().unwrap_or_else(every) {
                let path = format!("{folder}/{path}");
                match content.get(&key) {
                    Some(bytes) => drop(files.there.insert(path, bytes.clone())),
                    None if *optional => drop(files.missing.insert(path, format!("the {object} has no key {key}"))),
                    None => return Err(Refusal::Missing { object: object.clone(), key }),
                }
            }
        }
        Ok(files)
    }

    /// The settings as the pod reads them from its file.
    pub fn config(&self) -> &[u8] {
        self.there.get(CONFIG).map_or(&[], Vec::as_slice)
    }

    /// All other files, by their path below the folder that they are written into.
    pub fn others(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.there.iter().filter(|(path, _)| *path != CONFIG).map(|(path, bytes)| (below(path), bytes.as_slice()))
    }

    /// Makes `settings` name the files below `folder`. A setting whose file the pod does not have is omitted.
    pub fn place(&self, settings: Settings, folder: &str) -> (Settings, Vec<Omitted>) {
        let (mut placed, mut omitted) = (Settings::new(), Vec::new());
        for (key, values) in settings.into_iter().filter(|(key, _)| !OF_PODS.contains(&key.as_str())) {
            // That nobody has made rules is no lack.
            if key == "rules-file" && values.iter().all(|value| self.missing.contains_key(value)) {
                continue;
            }
            let (mut kept, before) = (Vec::new(), omitted.len());
            for value in values.iter().flat_map(|value| value.split(',')).filter(|value| self.is_file(value)) {
                if !self.there.contains_key(value) {
                    let why = self.missing.get(value).cloned().unwrap_or_else(|| format!("the pod has no {value}"));
                    omitted.push(Omitted { key: key.clone(), why });
                } else {
                    kept.push(format!("{folder}/{}", below(value)));
                }
            }
            match (kept.is_empty(), omitted.len() == before) {
                // It names no file.
                (true, true) => drop(placed.insert(key, values)),
                (true, false) => {}
                (false, _) => drop(placed.insert(key, kept)),
            }
        }
        (placed, omitted)
    }

    /// Whether a value names a file of the pod, there or not.
    fn is_file(&self, value: &str) -> bool {
        let rest = value.strip_prefix(MOUNTED).unwrap_or_default();
        self.there.contains_key(value) || rest.starts_with(['/', '-'])
    }
}

/// What the environment of the first container says, which goes before its file. `nodes` are the addresses of the control-plane nodes: where a
/// pod takes that of its own node, a program takes all.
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

/// The file of `--config`: JSON's texts and lists are YAML's, too.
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

/// Where a file of the pod lies below the one folder that has all.
fn below(path: &str) -> &str {
    path.strip_prefix(MOUNTED).unwrap_or(path).trim_start_matches(['/', '-'])
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
