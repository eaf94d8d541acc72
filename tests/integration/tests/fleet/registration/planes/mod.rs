//! The hub and the agent against real control planes. In most steps, the parent is also the child.

mod admission;
mod heartbeats;
mod identity;
mod installation;
mod parent;
mod replicas;
mod trust;

use std::time::Duration;

use anyhow::Result;
use etcd_sync_harness::fleet::{NAMESPACE, Site};
use etcd_sync_harness::kube::PlaneOptions;
use parent::{FAST, Parent, TUNNEL};

#[tokio::test]
async fn the_documented_commands_register_a_child_with_each_kind_of_token() -> Result<()> {
    let controllers =
        "--controllers=serviceaccount,serviceaccount-token,root-ca-cert-publisher,bootstrapsigner".to_owned();
    let site =
        Site::start("parent", PlaneOptions { controller_args: vec![controllers], ..PlaneOptions::default() }).await?;
    let parent = installation::hub_check_reports_each_installation_step(site).await?;
    let (mut agent, child) = installation::a_bootstrap_token_registers(&parent).await?;
    let edge = Site::start("child", PlaneOptions { controllers: false, ..PlaneOptions::default() }).await?;
    let (edge_agent, other) = installation::a_service_account_token_registers(&parent, &edge).await?;
    heartbeats::a_stopped_api_server_is_not_ready(&parent, &edge, edge_agent, &other).await?;
    installation::the_childs_token_has_only_its_own_rights(&parent, &child, &other).await?;
    heartbeats::the_status_follows_the_cluster(&parent, &agent, &child).await?;
    trust::only_pinned_authorities_are_accepted(&parent, &mut agent).await?;
    trust::a_token_that_has_not_signed_is_not_sent(&parent, &mut agent).await?;
    trust::a_new_url_needs_the_registration_token(&parent, &mut agent).await?;
    agent.stop().await?;
    parent.hub.stop().await
}

#[tokio::test]
async fn hub_identifies_registered_cluster_by_its_agent_key() -> Result<()> {
    let mut parent = Parent::start(&[TUNNEL, "--heartbeat-timeout=3s"]).await?;
    let mut agent = parent.site.agent(NAMESPACE, &parent.site, &[FAST, TUNNEL]).await?;
    let child = parent.site.await_ready(&parent.site, &agent).await?;
    identity::an_unapproved_key_gets_no_token_or_access(&parent, &agent, &child).await?;
    identity::an_expired_token_is_replaced(&parent, &mut agent).await?;
    heartbeats::silence_and_recovery(&parent, &agent, &child).await?;
    heartbeats::deleted_objects_return(&parent, &agent, &child).await?;
    identity::an_approved_key_replaces_the_old_one(&parent, &mut agent, &child).await?;
    replicas::a_second_agent_takes_over(&parent, agent, &child).await?;
    admission::invalid_requests_are_denied(&parent, &child).await?;
    admission::a_failure_is_reported_and_retried(&parent).await?;
    replicas::a_present_or_unreadable_gate_stops_writes(&parent).await?;
    replicas::a_dead_catalogs_last_role_does_not_stop_a_promoted_hub(&parent).await?;
    replicas::only_the_peer_is_served_on_a_standby(&mut parent).await?;
    admission::the_limits_are_exact(&mut parent, Some((12, 5))).await?;
    replicas::only_the_leaders_pod_has_the_leader_label(&parent).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn default_cluster_and_pending_request_limits_are_enforced() -> Result<()> {
    admission::the_limits_are_exact(&mut Parent::start(&[]).await?, None).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn heartbeat_timeout_and_token_renewal_occur_on_schedule() -> Result<()> {
    let parent = Parent::start(&["--token-lifetime=10m"]).await?;
    let agent = parent.site.agent(NAMESPACE, &parent.site, &[]).await?;
    let child = parent.site.await_ready(&parent.site, &agent).await?;
    let (unknown, ready) = heartbeats::silence_and_recovery(&parent, &agent, &child).await?;
    assert!((20..35).contains(&unknown.as_secs()) && ready < Duration::from_secs(15), "{unknown:?}, {ready:?}");
    let renewal = identity::a_token_is_renewed_after_two_thirds_of_its_lifetime(&parent, &agent);
    tokio::try_join!(renewal, admission::a_denied_request_is_deleted_after_ten_minutes(&parent)).map(drop)
}
