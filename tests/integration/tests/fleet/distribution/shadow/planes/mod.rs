//! All steps share one control plane, which is both the parent and the child.

mod check;
mod commands;
mod fixture;
mod isolation;
mod limits;
mod patches;
mod plugin;
mod server_side;

use anyhow::{Context, Result, ensure};

use self::fixture::Fixture;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn kubectl_plugin_manages_shadow_api_objects_and_proxies_to_child_clusters() -> Result<()> {
    let mut fixture = Fixture::start().await?;
    let results = [
        commands::the_examples_are_distributed(&fixture).await.context("examples"),
        commands::objects_can_be_changed(&fixture).await.context("changes"),
        commands::create_stores_only_the_users_fields(&fixture).await.context("create"),
        commands::a_watch_follows_its_selector(&fixture).await.context("watch"),
        patches::strategic_patches_match_the_api_servers(&fixture).await.context("strategic patches"),
        patches::concurrent_changes_are_not_lost(&fixture).await.context("concurrency"),
        server_side::a_large_crd_is_applied_and_replaced(&fixture).await.context("large CRD"),
        server_side::each_manager_keeps_its_fields(&fixture).await.context("field managers"),
        server_side::creating_needs_its_own_permission(&fixture).await.context("permission to create"),
        plugin::commands_reach_a_child(&fixture).await.context("child"),
        plugin::arguments_are_validated_and_never_run_by_a_shell(&fixture).await.context("arguments"),
        limits::bad_objects_are_refused(&fixture).await.context("bad objects"),
        limits::users_stay_in_their_namespace(&fixture).await.context("permissions"),
        limits::open_watches_are_limited(&fixture).await.context("watch limit"),
        isolation::deleting_a_shadow_namespace_uninstalls_nothing(&fixture).await.context("shadow namespace"),
        isolation::custom_resources_keep_their_group(&fixture).await.context("custom resources"),
        isolation::the_parents_controllers_ignore_shadow_objects(&fixture).await.context("controllers"),
        limits::pages_are_limited(&fixture).await.context("page limit"),
        check::reports_the_api_service(&fixture).await.context("check"),
        limits::each_user_has_a_rate_limit(&mut fixture).await.context("rate limit"),
        limits::a_standby_refuses_writes_and_a_disabled_feature_gate_refuses_reads_too(&mut fixture)
            .await
            .context("role and gate"),
    ];
    let failures = Vec::from_iter(results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")));
    ensure!(failures.is_empty(), "{}\n{}", failures.join("\n\n"), fixture.parent.hub.tail());
    Ok(())
}
