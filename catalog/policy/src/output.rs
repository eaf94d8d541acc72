//! Reads the output of templates. Errors never quote it, because it can come from a Secret.

use common_text::names::is_dns_subdomain;
use k8s_openapi::ByteString;
use serde::Deserialize;
use serde_json::{Map, Value, json};

/// PediaCluster spec fields that are updated when the source or a reference changes. All but `apiserver` are base64.
const UPDATABLE_FIELDS: [&str; 6] = ["apiserver", "kubeconfig", "caData", "tokenData", "certData", "keyData"];
/// The fields that are only set at creation.
const CREATE_ONLY_FIELDS: [&str; 5] =
    ["authenticationFrom", "syncResources", "syncAllCustomResources", "syncResourcesRefName", "shardingName"];

/// A rendered PediaCluster.
pub struct Cluster {
    /// The labels and annotations.
    pub metadata: Value,
    pub spec: Value,
}

/// The reason why the output of a template cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OutputError {
    #[error("the name is invalid. Use 1 to 253 lower-case letters and digits, with - or . between them")]
    InvalidName,
    #[error("the name exceeds the limit of 253 bytes")]
    NameTooLong,
    #[error(
        "the output is not one YAML document of at most 16 levels, 100,000 values and 1 MiB{}",
        line.map(|line| format!(" (line {line} of the output)")).unwrap_or_default()
    )]
    InvalidYaml { line: Option<u64> },
    #[error("the output needs a mapping named spec")]
    NoSpec,
    #[error("the output's spec has an unknown field. Use only {}", known_fields.join(", "))]
    UnknownField { known_fields: Vec<&'static str> },
    #[error("the output's {field} is not base64. Use a Secret's data as it is, or b64enc")]
    NotBase64 { field: &'static str },
    #[error("the output has neither apiserver nor kubeconfig. Check the fields that they read")]
    NoServer,
    #[error("the output's labels and annotations must be mappings of strings. Use quote")]
    InvalidMetadata,
}

/// Reads the name of a lifecycle and its PediaCluster.
pub fn name(output: &str) -> Result<String, OutputError> {
    match output.trim() {
        name if is_dns_subdomain(name) => Ok(name.to_owned()),
        _ => Err(OutputError::InvalidName),
    }
}

/// Reads the namespace or name of a reference. Some resources allow any character.
pub fn reference(output: &str) -> Result<String, OutputError> {
    match output.trim() {
        name if name.len() <= 253 => Ok(name.to_owned()),
        _ => Err(OutputError::NameTooLong),
    }
}

impl Cluster {
    /// Parses YAML or JSON.
    pub fn parse(output: &str) -> Result<Cluster, OutputError> {
        let budget = serde_saphyr::budget! { max_total_scalar_bytes: 1 << 20, max_depth: 16, max_nodes: 100_000 };
        let options = serde_saphyr::options! { budget: budget };
        let document: Value = serde_saphyr::from_str_with_options(output, options)
            .map_err(|error| OutputError::InvalidYaml { line: error.location().map(|at| at.line()) })?;
        let mut spec = document["spec"].as_object().ok_or(OutputError::NoSpec)?.clone();
        spec.retain(|_, value| is_set(value));
        let known_fields = [&UPDATABLE_FIELDS[..], &CREATE_ONLY_FIELDS].concat();
        if spec.keys().any(|field| !known_fields.contains(&field.as_str())) {
            return Err(OutputError::UnknownField { known_fields });
        }
        for field in &UPDATABLE_FIELDS[1..] {
            if spec.get(*field).is_some_and(|value| ByteString::deserialize(value).is_err()) {
                return Err(OutputError::NotBase64 { field });
            }
        }
        if !["apiserver", "kubeconfig", "authenticationFrom"].iter().any(|field| spec.contains_key(*field)) {
            return Err(OutputError::NoServer);
        }
        // Clusterpedia's templates can omit the core group, but the CRD requires the field.
        let entries = spec.get_mut("syncResources").and_then(Value::as_array_mut).into_iter().flatten();
        for entry in entries.filter_map(Value::as_object_mut) {
            entry.entry("group").or_insert_with(|| "".into());
        }
        let [labels, annotations] = ["labels", "annotations"].map(|field| &document["metadata"][field]);
        let is_string_map =
            |map: &Value| map.as_object().map_or(map.is_null(), |map| map.values().all(Value::is_string));
        if !is_string_map(labels) || !is_string_map(annotations) {
            return Err(OutputError::InvalidMetadata);
        }
        Ok(Cluster { metadata: json!({"labels": labels, "annotations": annotations}), spec: spec.into() })
    }

    /// The merge patch that brings the address and credentials of a PediaCluster up to date, if they differ.
    pub fn patch(&self, current: &Value) -> Option<Value> {
        let differs = |field: &&str| self.spec.get(field) != current["spec"].get(field).filter(|value| is_set(value));
        let changed =
            UPDATABLE_FIELDS.into_iter().filter(differs).map(|field| (field.to_owned(), self.spec[field].clone()));
        Some(Map::from_iter(changed)).filter(|spec| !spec.is_empty()).map(|spec| json!({"spec": spec}))
    }
}

fn is_set(value: &Value) -> bool {
    !value.is_null() && *value != ""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rendered_cluster_name_must_be_a_dns_subdomain() {
        assert_eq!(name(" a.b-1\n").unwrap(), "a.b-1");
        assert!(name(&"a".repeat(253)).is_ok());
        for invalid in ["", "A", "a-", "a..b", "a/b", "a\nb", &"a".repeat(254)] {
            assert!(name(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn pediacluster_patch_contains_only_changed_credentials() {
        let cluster = Cluster::parse("spec: {apiserver: a, tokenData: YQ==, caData: '', syncResources: []}").unwrap();
        assert_eq!(cluster.patch(&json!({"spec": {"apiserver": "a", "tokenData": "YQ==", "keyData": ""}})), None);
        let patch = cluster.patch(&json!({"spec": {"apiserver": "a", "caData": "YQ=="}}));
        assert_eq!(patch, Some(json!({"spec": {"tokenData": "YQ==", "caData": null}})));
    }

    #[test]
    fn omitted_api_group_defaults_to_core_group() {
        let cluster =
            Cluster::parse("spec: {apiserver: a, syncResources: [{resources: [pods]}, {group: apps}]}").unwrap();
        assert_eq!(cluster.spec["syncResources"], json!([{"group": "", "resources": ["pods"]}, {"group": "apps"}]));
    }

    #[test]
    fn invalid_template_output_is_rejected_without_leaking_content() {
        let aliases = format!("x: &x {}\ny: [{}]", "a".repeat(100_000), "*x, ".repeat(11));
        for (output, reason) in [
            ("spec:\n  a: b: s3cr3t", "line 2 of the output"),
            ("s3cr3t", "named spec"),
            ("spec: {s3cr3t: 1}", "unknown field"),
            ("spec: {tokenData: s3cr3t!}", "tokenData is not base64"),
            ("spec: {apiserver: ''}", "neither apiserver nor kubeconfig"),
            ("{spec: {apiserver: a}, metadata: {labels: s3cr3t}}", "mappings of strings"),
            (&"- ".repeat(100_000), "16 levels"),
            (&aliases, "1 MiB"),
        ] {
            let error = Cluster::parse(output).err().unwrap().to_string();
            assert!(error.contains(reason) && !error.contains("s3cr3t"), "{error}");
        }
    }
}
