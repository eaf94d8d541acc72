//! Descriptions.

use serde::{Deserialize, Serialize};

use super::feed::{Feed, Reference};
use super::job::JobRecord;
use super::observation::Observation;
use super::raw::Raw;

/// The rendered feeds of one Base for one deployer.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DescriptionSpec {
    /// The deployer. It is absent if the spec is malformed, and such a Description must be ignored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deployer: Option<Deployer>,
    /// The HelmCharts.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub charts: Vec<Reference>,
    /// The objects, or the values of each chart.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub raw: Vec<Raw>,
    /// Each HelmChart after its overrides.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub chart_raw: Vec<Raw>,
    /// Whether to remove everything from the child. Clusternet does not have this field.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub uninstall: bool,
}

/// The way to deploy a Description.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Deployer {
    /// One HelmRelease for each chart.
    Helm,
    /// Server-side apply.
    Generic,
}

/// The result of deploying a Description.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DescriptionStatus {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<DescriptionPhase>,
    /// The cause of a failure.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The objects that may exist in the child.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub manifest_statuses: Vec<Feed>,
    /// The objects that the last attempt could not apply. Clusternet does not have this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub failed_objects: Vec<Feed>,
    /// The Jobs with a TTL that were created. Clusternet does not have this field.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobRecord>,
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
    /// The observed health and drift of the deployed objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observation: Option<Observation>,
}

/// The outcome of deploying a Description.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum DescriptionPhase {
    /// Everything is deployed.
    Success,
    /// The last attempt failed.
    Failure,
    /// The deployment is in progress.
    Installing,
    /// The removal is in progress.
    Uninstalling,
    /// Everything is removed, so the hub may delete the Description.
    Uninstalled,
    /// Any other phase.
    #[serde(other)]
    Unknown,
}
