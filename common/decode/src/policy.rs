//! Redaction and exclusion rules per resource, built from the defaults and the user's options.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use aws_lc_rs::digest::{SHA256, digest};
use common_object::encryption::EncryptedResources;
use common_text::names::NameRule;
use serde::{Deserialize, Serialize};

use crate::annotations;
use crate::kind::{GroupResource, Kind};
use crate::kinds::{built_in_kinds, stored_resource};
use crate::node::Node;
use crate::redact::Path;

/// The rules for an object that etcd stores encrypted. Any of its values can be the reason for that.
static ENCRYPTED: LazyLock<ResourceRules> = LazyLock::new(|| ResourceRules {
    paths: [Path::parse("*").expect("the path is valid")].into(),
    hides_annotations: true,
    ..ResourceRules::default()
});

/// Storage mode for Secrets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Secrets {
    /// Stores their keys without values.
    #[default]
    Keys,
    /// Stores no rows.
    Omit,
    /// Stores the values of Secrets and other encrypted objects, except service account tokens.
    Whole,
}

/// Redaction and exclusion options. The catalog stores them with each feed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Options {
    pub secrets: Secrets,
    /// More paths to redact, each as `GROUP/RESOURCE:PATH`.
    pub redact: Vec<String>,
    /// Resources whose data is redacted; only `configmaps` is known.
    pub exclude_data: Vec<String>,
    /// Resources without rows, each as `GROUP/RESOURCE`.
    pub exclude_resources: Vec<String>,
    /// Whether `metadata.managedFields` is kept.
    pub keep_managed_fields: bool,
    /// The resources that the cluster encrypts at rest.
    pub encrypted: EncryptedResources,
}

/// An invalid entry of [`Options`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct OptionsError(String);

/// Rules for the resources that are redacted or excluded.
#[derive(Debug)]
pub struct Policy {
    rules: BTreeMap<GroupResource, ResourceRules>,
    secrets: Secrets,
    pub encrypted: EncryptedResources,
}

#[derive(Debug, Default)]
pub struct ResourceRules {
    pub excluded: bool,
    paths: BTreeSet<Path>,
    /// Paths that are redacted only in Secrets with a service account token.
    token_paths: BTreeSet<Path>,
    /// Whether unknown annotations are emptied, because they could repeat the values at `paths`.
    hides_annotations: bool,
    /// Whether stored rows may have been redacted by earlier rules whose paths were not recorded.
    has_unknown_paths: bool,
}

/// An entry of `redaction.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    resource: String,
    paths: Vec<String>,
    #[serde(default)]
    values: bool,
}

impl Policy {
    pub fn new(options: &Options) -> Result<Policy, OptionsError> {
        let mut policy =
            Policy { rules: BTreeMap::new(), secrets: options.secrets, encrypted: options.encrypted.clone() };
        let rules: Vec<Rule> = serde_saphyr::from_str(include_str!("redaction.yaml")).expect("redaction.yaml is valid");
        for rule in rules {
            let resource_rules = policy.entry(&rule.resource).expect("redaction.yaml has valid resources");
            let paths = rule.paths.iter().map(|path| Path::parse(path).expect("redaction.yaml has valid paths"));
            match options.secrets {
                Secrets::Whole if rule.values => resource_rules.token_paths.extend(paths),
                _ => {
                    resource_rules.paths.extend(paths);
                    resource_rules.hides_annotations |= rule.paths.iter().any(|path| !path.starts_with("metadata."));
                }
            }
            resource_rules.excluded |= rule.values && options.secrets == Secrets::Omit;
        }
        let invalid =
            |flag: &str, entry: &str, reason: String| OptionsError(format!("invalid --{flag} {entry:?}: {reason}"));
        for entry in &options.redact {
            policy.redact(entry).map_err(|reason| invalid("redact", entry, reason))?;
        }
        for entry in &options.exclude_data {
            let added = match entry.as_str() {
                "configmaps" => policy.redact("/configmaps:data").and(policy.redact("/configmaps:binaryData")),
                _ => Err("the only value is configmaps. Use --redact for other resources".to_owned()),
            };
            added.map_err(|reason| invalid("exclude-data", entry, reason))?;
        }
        for entry in &options.exclude_resources {
            policy.entry(entry).map_err(|reason| invalid("exclude-resource", entry, reason))?.excluded = true;
        }
        Ok(policy)
    }

    pub fn rules_for(&self, resource: &GroupResource) -> Option<&ResourceRules> {
        self.rules.get(resource)
    }

    /// All rules for an object: those of its resource, and those for encryption at rest. `is_encrypted` says that its
    /// value is encrypted, whether or not [`Options::encrypted`] lists the resource.
    pub fn rules_for_object(
        &self,
        resource: &GroupResource,
        is_encrypted: bool,
    ) -> impl Iterator<Item = &ResourceRules> + use<'_> {
        let is_encrypted = is_encrypted || self.encrypted.contains(&resource.resource, &resource.group);
        let hides_all = is_encrypted && self.hides_all_if_encrypted(resource);
        self.rules_for(resource).into_iter().chain(hides_all.then(|| &*ENCRYPTED))
    }

    /// Whether all values of a resource's objects are emptied if etcd stores them encrypted.
    pub fn hides_all_if_encrypted(&self, resource: &GroupResource) -> bool {
        // The rules of Secrets are complete, and keep their `type`.
        let is_secret = resource.group.is_empty() && resource.resource == "secrets";
        self.secrets != Secrets::Whole && !is_secret
    }

    /// Treats every object of a resource as redacted.
    pub fn assume_redacted(&mut self, resource: GroupResource) {
        let resource_rules = self.rules.entry(resource).or_default();
        resource_rules.hides_annotations = true;
        resource_rules.has_unknown_paths = true;
    }

    pub fn fingerprints(&self) -> BTreeMap<String, String> {
        let entry = |(resource, resource_rules): (&GroupResource, &ResourceRules)| {
            let text = |paths: &BTreeSet<Path>| paths.iter().map(Path::canonical).collect::<Vec<_>>().join(",");
            let description = if resource_rules.excluded {
                "excluded".to_owned()
            } else {
                format!("{};{}", text(&resource_rules.paths), text(&resource_rules.token_paths))
            };
            (resource.to_string(), fingerprint(&description))
        };
        self.rules.iter().map(entry).collect()
    }

    fn redact(&mut self, entry: &str) -> Result<(), String> {
        let (resource, path) =
            entry.split_once(':').ok_or("write GROUP/RESOURCE:PATH, such as example.com/widgets:spec.password")?;
        if resource == "events.k8s.io/events" {
            return Err(
                "events are stored in the core group. Write /events with its field names, such as message".to_owned()
            );
        }
        let path = Path::parse(path)?;
        let resource_rules = self.entry(resource)?;
        resource_rules.paths.insert(path);
        resource_rules.hides_annotations = true;
        Ok(())
    }

    fn entry(&mut self, resource: &str) -> Result<&mut ResourceRules, String> {
        Ok(self.rules.entry(parse_resource(resource)?).or_default())
    }
}

impl ResourceRules {
    /// Redacts the configured paths, and the annotations and managed fields that could repeat their values. Returns
    /// whether anything matched.
    pub fn redact(&self, object: &mut Node<'_>) -> bool {
        let is_token =
            !self.token_paths.is_empty() && object.get("type").str() == "kubernetes.io/service-account-token";
        let mut found = self.has_unknown_paths;
        for path in self.paths.iter().chain(self.token_paths.iter().filter(|_| is_token)) {
            found |= path.redact(object);
        }
        if self.hides_annotations || is_token {
            found |= annotations::redact(object);
        }
        // Managed fields can leak redacted values, because they contain set items and list keys.
        if found && let Some(metadata) = object.get_mut("metadata") {
            metadata.take("managedFields");
        }
        found
    }
}

pub fn fingerprint(description: &str) -> String {
    hex::encode(&digest(&SHA256, description.as_bytes()).as_ref()[..8])
}

/// Reads `GROUP/RESOURCE`. A name that can match nothing is an error, because its values would be stored unnoticed.
fn parse_resource(text: &str) -> Result<GroupResource, String> {
    let (group, name) = text.split_once('/').unwrap_or(("", text));
    let resource = stored_resource(if group == "core" { "" } else { group }, name);
    let kinds = built_in_kinds();
    if kinds.iter().any(|kind| kind.resource == resource) {
        return Ok(resource);
    }
    let is_custom =
        group.contains('.') && NameRule::lower_case("-.").matches(group) && NameRule::lower_case("-").matches(name);
    let input_name = name.split('.').next().unwrap_or(name).to_lowercase();
    let matches_input = |kind: &&Kind| {
        (!is_custom || kind.resource.group == group)
            && (kind.resource.resource == input_name
                || kind.singular == input_name
                || kind.short_names.contains(&input_name))
    };
    match kinds.iter().find(matches_input) {
        Some(Kind { resource, .. }) => Err(format!("write the resource as {}/{}", resource.group, resource.resource)),
        None if is_custom => Ok(resource),
        None => Err("write the resource as GROUP/RESOURCE with its plural name and without a version, such as \
                     apps/deployments, /configmaps or example.com/widgets"
            .to_owned()),
    }
}
