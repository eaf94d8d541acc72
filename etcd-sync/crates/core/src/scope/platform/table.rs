//! The table of the platform's objects, from `objects.yaml`.

use std::sync::LazyLock;

use common_text::yaml;
use serde::Deserialize;

use super::{GLOBAL, NAMESPACE};
use crate::object::Header;
use crate::scope::directory::directory_of;
use crate::scope::policy::glob_matches;

pub(super) static TABLE: LazyLock<Table> =
    LazyLock::new(|| Table::new(yaml::parse(SOURCE).ok().flatten().expect("the embedded table is read by a test")));

const SOURCE: &str = include_str!("objects.yaml");

/// The treatment of an object that belongs to no single workload cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Treatment {
    Copied,
    /// Each site has its own.
    Own,
}

pub(super) struct Table {
    marks: Vec<ClusterMark>,
    /// Patterns of keys, relative to the Kubernetes prefix. The first that matches applies.
    patterns: Vec<(String, Treatment)>,
}

impl Table {
    fn new(file: File) -> Table {
        let mut patterns = Vec::new();
        for Objects { resources, names, treatment } in file.objects {
            for resource in resources {
                let directory = directory_of(&resource).expect("the embedded table is read by a test");
                patterns.extend(names.iter().map(|name| (format!("{directory}{NAMESPACE}/{name}"), treatment)));
            }
        }
        Table { marks: file.cluster_marks, patterns }
    }

    /// The treatment of a key, which is relative to the Kubernetes prefix.
    pub fn treatment(&self, relative: &[u8]) -> Option<Treatment> {
        let found = self.patterns.iter().find(|(pattern, _)| glob_matches(pattern.as_bytes(), relative));
        found.map(|(_, treatment)| *treatment)
    }

    pub fn copied_patterns(&self) -> impl Iterator<Item = &str> {
        let copied = self.patterns.iter().filter(|(_, treatment)| *treatment == Treatment::Copied);
        copied.map(|(pattern, _)| pattern.as_str())
    }

    /// The clusters that an object's name and labels state.
    pub fn clusters_in<'a>(&'a self, header: &'a Header) -> impl Iterator<Item = &'a str> {
        self.marks.iter().filter_map(|mark| mark.cluster_in(header))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct File {
    cluster_marks: Vec<ClusterMark>,
    objects: Vec<Objects>,
}

#[derive(Deserialize)]
struct Objects {
    resources: Vec<String>,
    #[serde(default = "all_names")]
    names: Vec<String>,
    treatment: Treatment,
}

fn all_names() -> Vec<String> {
    vec!["*".to_owned()]
}

/// A place in which an object names its cluster.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct ClusterMark {
    label: Option<String>,
    /// The kind whose objects are named after their cluster.
    name_of: Option<String>,
    prefix: String,
    only_global: bool,
}

impl ClusterMark {
    fn cluster_in<'a>(&self, header: &'a Header) -> Option<&'a str> {
        let cluster = match &self.label {
            Some(label) => header.label(label).map(|value| value.strip_prefix(&self.prefix).unwrap_or(value))?,
            None if self.name_of.as_ref() == Some(&header.kind) => header.name.strip_prefix(&self.prefix)?,
            None => return None,
        };
        (!self.only_global || cluster == GLOBAL).then_some(cluster)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn every_entry_has_a_reason_and_a_source() {
        let file: Value = yaml::parse(SOURCE).unwrap().unwrap();
        for entry in ["cluster-marks", "objects"].iter().flat_map(|list| file[list].as_array().unwrap()) {
            assert!(entry["why"].as_str().unwrap().ends_with('.'), "{entry}");
            assert!(entry["source"].as_str().unwrap().starts_with("https://"), "{entry}");
        }
        assert!(TABLE.marks.iter().all(|mark| mark.label.is_some() != mark.name_of.is_some()));
    }
}
