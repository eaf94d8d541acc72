//! Tests with control planes.

mod charts;
mod deletions;
mod fixture;
mod kills;
mod limits;
mod modes;
mod objects;

use anyhow::{Context, Result};
use etcd_sync_harness::soak;
use fixture::Fixture;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn deployers_survive_failures_and_remove_only_what_they_own() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    deployments(&mut fixture).await.context("in Pull mode")?;
    kills::handover(&mut fixture, true).await.context("handover to the hub")?;
    if soak::is_enabled() {
        fixture.enter("pushed").await?;
        deployments(&mut fixture).await.context("in Push mode")?;
    } else {
        kills::during_installation(&mut fixture, "pushed").await.context("killed hub")?;
    }
    kills::handover(&mut fixture, false).await.context("handover to the agent")?;
    limits::cancelled_queued_uninstall_never_runs(&fixture).await.context("a withdrawn uninstallation")?;
    limits::check_helm_process_limits(&fixture).await.context("processes")?;
    fixture.assert_no_leak().await
}

async fn deployments(fixture: &mut Fixture) -> Result<()> {
    objects::ownership(fixture).await.context("ownership")?;
    objects::removed_version(fixture).await.context("a removed API version")?;
    objects::bad_input(fixture).await.context("bad objects")?;
    objects::check_namespace_and_crd_lifecycle(fixture).await.context("namespaces and CRDs")?;
    charts::check_failed_upgrades(fixture).await.context("failing charts")?;
    charts::ownership(fixture).await.context("shared and foreign releases")?;
    charts::listed_namespace(fixture).await.context("a release in a listed Namespace")?;
    charts::credentials(fixture).await.context("credentials")?;
    limits::invalid_fields_and_timeouts_fail_without_running_a_shell(fixture).await.context("names and time")?;
    limits::check_size_limits(fixture).await.context("sizes")?;
    kills::during_installation(fixture, "killed").await.context("killed installation")?;
    if soak::is_enabled() {
        kills::during_later_steps(fixture, "killed").await.context("killed upgrade")?;
    }
    Ok(())
}
