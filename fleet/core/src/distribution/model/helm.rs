//! HelmCharts and HelmReleases.

use serde::{Deserialize, Serialize};

use super::feed::{Feed, Reference};
use super::observation::Observation;
use super::raw::Raw;

/// A chart and the options of its installation. All names are empty if the spec is malformed.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HelmChartSpec {
    /// The repository's URL.
    pub repo: String,
    /// The chart's name in the repository.
    pub chart: String,
    /// The version or a range. The default is the latest version.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// The release's namespace in the child.
    pub target_namespace: String,
    /// The Secret with the repository's `username` and `password`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub chart_pull_secret: Option<Reference>,
    /// Whether to reach an OCI registry without TLS.
    #[serde(rename = "plainHTTP")]
    pub plain_http: bool,
    /// Whether to create the target namespace.
    pub create_namespace: bool,
    /// The time limit of one Helm process.
    pub timeout_seconds: i64,
    /// Whether to wait until the objects are ready.
    pub wait: bool,
    /// Whether to wait for Jobs too.
    pub wait_for_job: bool,
    /// Whether to reuse the name of an uninstalled release.
    pub replace: bool,
    /// Whether to undo a failed installation.
    pub atomic: bool,
    /// Whether to undo a failed upgrade.
    pub upgrade_atomic: bool,
    /// Whether to skip the chart's CRDs.
    #[serde(rename = "skipCRDs")]
    pub skip_crds: bool,
    /// Whether to update the chart's CRDs.
    #[serde(rename = "replaceCRDs")]
    pub replace_crds: bool,
    /// Whether to skip hooks.
    pub disable_hooks: bool,
    /// Whether to force updates.
    pub force: bool,
}

/// The result of looking up a chart.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HelmChartStatus {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<ChartPhase>,
    /// The cause of a failure.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The generation that the phase describes. Clusternet does not have this field.
    pub observed_generation: i64,
}

/// The outcome of looking up a chart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum ChartPhase {
    /// The repository has the chart.
    Found,
    /// The lookup failed.
    NotFound,
}

/// The desired installation of one Helm chart in one child cluster.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HelmReleaseSpec {
    /// The chart and its options.
    #[serde(flatten)]
    pub options: HelmChartSpec,
    /// The release's name in the child.
    pub release_name: String,
    /// The Helm values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overrides: Option<Raw>,
    /// Whether to remove the release from the child. Clusternet does not have this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uninstall: bool,
}

/// The state of a release, as Helm reports it.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HelmReleaseStatus {
    /// The time of the installation.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub first_deployed: String,
    /// The time of the last upgrade.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub last_deployed: String,
    /// Helm's summary, or the cause of a failure.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Helm's status, such as [`Self::DEPLOYED`].
    #[serde(skip_serializing_if = "String::is_empty")]
    pub phase: String,
    /// The chart's notes.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub notes: String,
    /// The revision.
    pub version: i64,
    /// The generation that the phase describes. Clusternet does not have this field.
    pub observed_generation: i64,
    /// The Unix time in milliseconds at which the child last accepted a new spec. Clusternet does not have this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub accepted_at: Option<i64>,
    /// Whether the failure may pass without a change of the spec. Clusternet does not have this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_temporary: bool,
    /// The new workloads that must be ready before removed objects are deleted. Clusternet does not have this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub replacements: Vec<Feed>,
    /// The objects of earlier revisions that are deleted once the current one serves. Clusternet does not have this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub retired_objects: Vec<Feed>,
    /// The observed health and drift of the deployed objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observation: Option<Observation>,
}

impl HelmReleaseStatus {
    /// The phase of an installed release.
    pub const DEPLOYED: &str = "deployed";
    /// The phase after a failed attempt.
    pub const FAILED: &str = "failed";
    /// The phase that lets the hub delete the HelmRelease.
    pub const UNINSTALLED: &str = "uninstalled";
}

impl Default for HelmChartSpec {
    fn default() -> HelmChartSpec {
        HelmChartSpec {
            repo: String::new(),
            chart: String::new(),
            version: String::new(),
            target_namespace: String::new(),
            chart_pull_secret: None,
            plain_http: false,
            create_namespace: true,
            timeout_seconds: 300,
            wait: false,
            wait_for_job: false,
            replace: false,
            atomic: false,
            upgrade_atomic: false,
            skip_crds: false,
            replace_crds: false,
            disable_hooks: false,
            force: false,
        }
    }
}
