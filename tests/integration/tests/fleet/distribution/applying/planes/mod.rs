//! Tests with a control plane and its controller manager.

mod controllers;
mod differential;
mod edits;
mod failures;
mod fixture;
mod people;

use anyhow::Result;
use etcd_sync_harness::cases::{Case, run_concurrently};
use fixture::Fixture;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn deployer_matches_kubectl_apply_and_preserves_controller_owned_fields() -> Result<()> {
    let fixture = Fixture::start().await?;
    let cases = [
        Case::new("edits", differential::edits(&fixture)),
        Case::new("replicas", controllers::replicas(&fixture)),
        Case::new("aggregated roles", controllers::aggregated_roles(&fixture)),
        Case::new("injected values", controllers::injected_values(&fixture)),
        Case::new("jobs", controllers::jobs(&fixture)),
        Case::new("string data", people::string_data(&fixture)),
        Case::new("others' fields", people::fields_of_others(&fixture)),
        Case::new("removed fields", people::removed_fields(&fixture)),
        Case::new("refused objects", failures::refused_objects(&fixture)),
        Case::new("permissions", failures::permissions(&fixture)),
    ];
    run_concurrently(cases).await
}
