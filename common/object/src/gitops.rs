//! Reads what a Flux or Argo CD object installs into its own cluster.

use serde_json::Value;

use crate::{Header, document};

/// The API groups and kinds of these objects.
const KINDS: [(&str, &str); 3] = [
    ("argoproj.io/", "Application"),
    ("helm.toolkit.fluxcd.io/", "HelmRelease"),
    ("kustomize.toolkit.fluxcd.io/", "Kustomization"),
];

/// The fields whose last path segment can be a chart's name. `*` stands for the elements of a list.
const NAME_FIELDS: [&str; 12] = [
    "spec/chart/spec/chart",
    "spec/chartRef/name",
    "spec/path",
    "spec/releaseName",
    "spec/source/chart",
    "spec/source/path",
    "spec/source/repoURL",
    "spec/sources/*/chart",
    "spec/sources/*/path",
    "spec/sources/*/repoURL",
    "status/history/*/chartName",
    "status/resources/*/name",
];

/// See [`Header::installs`]. If the object is in protobuf, only its name counts.
pub(super) fn installs(header: &Header, plain: &[u8]) -> Vec<String> {
    if !KINDS.iter().any(|(group, kind)| header.kind == *kind && header.api_version.starts_with(group)) {
        return Vec::new();
    }
    let object = document::parse(plain).unwrap_or_default();
    if targets_other_cluster(&object) {
        return Vec::new();
    }
    let paths = NAME_FIELDS.into_iter().flat_map(|field| strings(&object, field));
    let names = paths.filter_map(|path| path.trim_end_matches('/').rsplit('/').next());
    // Flux lists the objects that it has applied as NAMESPACE_NAME_GROUP_KIND.
    let applied = strings(&object, "status/inventory/entries/*/id").into_iter();
    let releases = applied.filter_map(|id| id.strip_suffix("_helm.toolkit.fluxcd.io_HelmRelease")?.rsplit('_').next());
    names.chain(releases).chain([header.name.as_str()]).map(str::to_owned).collect()
}

fn targets_other_cluster(object: &Value) -> bool {
    let spec = &object["spec"];
    let destination = |field| spec["destination"][field].as_str().filter(|text| !text.is_empty());
    spec["kubeConfig"].is_object()
        || destination("server").is_some_and(|server| !server.starts_with("https://kubernetes.default"))
        || destination("name").is_some_and(|name| name != "in-cluster")
}

fn strings<'a>(object: &'a Value, field: &str) -> Vec<&'a str> {
    let mut found = vec![object];
    for segment in field.split('/') {
        found = match segment {
            "*" => found.into_iter().filter_map(Value::as_array).flatten().collect(),
            name => found.into_iter().filter_map(|value| value.get(name)).collect(),
        };
    }
    found.into_iter().filter_map(Value::as_str).collect()
}
