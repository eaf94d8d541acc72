//! The minimal etcd permissions in docs/security.md.

use etcd_sync_harness::tools::EtcdVersion;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, run_command, run_command_with};
use etcd_sync_harness::docs;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_pair::Side;
use serde_json::Value;

const PASSWORD: &str = "a password";

/// Runs a code block of the page, creates a user with its roles, and returns the flags for that user.
pub async fn user(
    cluster: &Cluster,
    side: Side,
    block: &str,
    roles: &[&str],
    prefix: &str,
    folder: &Path,
) -> Result<Vec<String>> {
    let root = cluster.flags(side);
    let password = root.iter().find_map(|flag| flag.split_once("-password-file=")).context("root has a password")?.1;
    let password = std::fs::read_to_string(password)?;
    let environment = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", password.trim()), ("PREFIX", prefix)];
    docs::run_block(&docs::page("security.md"), block, cluster, &environment).await?;
    let name = format!("{block}-user");
    cluster.etcdctl(&["user", "add", &format!("{name}:{PASSWORD}")]).await?;
    for role in roles {
        cluster.etcdctl(&["user", "grant-role", &name, role]).await?;
    }
    let file = folder.join(&name);
    std::fs::write(&file, PASSWORD)?;
    let mut flags: Vec<String> =
        root.into_iter().filter(|flag| !flag.contains("-user=") && !flag.contains("-password-file=")).collect();
    flags.extend([format!("--{side}-user={name}"), format!("--{side}-password-file={}", file.display())]);
    Ok(flags)
}

#[tokio::test(flavor = "multi_thread")]
async fn documented_permissions_are_sufficient_and_minimal() -> Result<()> {
    let secured = || ClusterOptions { auth: true, ..ClusterOptions::default() };
    let link = Link::start(secured(), secured()).await?;
    let folder = tempfile::tempdir()?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    let mut flags = user(
        &link.primary,
        Side::Primary,
        "grants-primary",
        &["etcd-sync-reader", "etcd-sync-demoter"],
        "/registry/",
        folder.path(),
    )
    .await?;
    flags.extend(
        user(&link.standby, Side::Standby, "grants-standby", &["etcd-sync-writer"], "/registry/", folder.path())
            .await?,
    );
    let daemon = Daemon::start(&flags, &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let lost = "/registry/configmaps/team-a/settings-0000";
    link.standby.delete(lost).await?;
    await_true("the key is restored", WAIT_TIMEOUT, || async { Ok(link.standby.get(lost).await?.is_some()) }).await?;
    link.primary.put("/registry/configmaps/team-a/more", "x").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    for command in ["status", "check", "plan"] {
        let args: Vec<String> = std::iter::once(command.to_owned()).chain(flags.clone()).collect();
        let output = run_command(&args).await?;
        ensure!(output.code == Some(0), "{command}: {output:?}");
    }
    check_rights_for_opposite_direction(&link, &flags).await?;
    // Only a user that may write the prefix can restore.
    let to = format!("--to=revision:{}", link.primary.revision().await?);
    link.primary.delete(lost).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let restore = [&["rewind", "restore", &to, "--yes"].map(str::to_owned)[..], &flags].concat();
    let denied = run_command(&restore).await?;
    ensure!(denied.contains_text("may not write") && link.primary.get(lost).await?.is_none(), "{denied:?}");
    link.primary.etcdctl(&["role", "add", "restorer"]).await?;
    link.primary.etcdctl(&["role", "grant-permission", "restorer", "readwrite", "--prefix=true", "/registry/"]).await?;
    link.primary.etcdctl(&["user", "grant-role", "grants-primary-user", "restorer"]).await?;
    let restored = run_command(&restore).await?;
    ensure!(restored.code == Some(0) && link.primary.get(lost).await?.is_some(), "{restored:?}");
    link.primary.etcdctl(&["role", "delete", "restorer"]).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    // A switchover marks the primary; the daemon is the same user.
    let more = ["--yes", "--stop-writers-command=true", "--accept=outside"].map(str::to_owned);
    let journal = format!("--journal-folder={}", folder.path().display());
    let args = std::iter::once("switchover".to_owned()).chain(flags.clone()).chain(more).chain([journal]);
    let output = run_command_with(&args.collect::<Vec<_>>(), &[], WAIT_TIMEOUT).await?;
    ensure!(
        output.is_complete()
            && output.contains_text("nothing in scope was lost")
            && output.contains_text("were not counted"),
        "{output:?}"
    );
    // On the primary, this user may write only the role key.
    let primary = link.primary.client_as(Some(("grants-primary-user", PASSWORD)));
    for (key, denied) in [(lost, true), ("/etcd-sync/default/checkpoint", true), ("/etcd-sync/role", false)] {
        let put = Op::Put { key: key.into(), value: "x".into(), lease: 0 };
        let written = primary.txn(Txn { success: vec![put], ..Txn::default() }).await;
        let refused = written.is_err_and(|error| error.to_string().contains("permission denied"));
        ensure!(refused == denied, "{key}");
    }
    Ok(())
}

/// The preflight warns until the primary's user also has the standby's role, and its probe writes nothing.
async fn check_rights_for_opposite_direction(link: &Link, flags: &[String]) -> Result<()> {
    let args = [&["preflight", "--follow-roles", "-o=json"].map(str::to_owned)[..], flags].concat();
    let finding = async || {
        let report: Value = serde_json::from_str(&run_command(&args).await?.stdout)?;
        let findings = report["findings"].as_array().into_iter().flatten();
        findings.into_iter().find(|finding| finding["check"] == "reverse").cloned().context("no finding")
    };
    let revision = link.primary.revision().await?;
    let lacking = finding().await?;
    ensure!(lacking["id"] == "missing-etcd-rights", "{lacking}");
    let folder = tempfile::tempdir()?;
    user(&link.primary, Side::Primary, "grants-standby", &[], "/registry/", folder.path()).await?;
    link.primary.etcdctl(&["user", "grant-role", "grants-primary-user", "etcd-sync-writer"]).await?;
    let granted = finding().await?;
    ensure!(granted["level"] == "pass" && link.primary.revision().await? == revision, "{granted}");
    link.primary.etcdctl(&["role", "delete", "etcd-sync-writer"]).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn switchover_stops_nothing_until_the_primary_can_get_its_guards() -> Result<()> {
    let primary = ClusterOptions { auth: true, ..ClusterOptions::default() };
    let link = Link::start(primary, ClusterOptions::default()).await?;
    let folder = tempfile::tempdir()?;
    let namespace = r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}}"#;
    link.primary.put("/registry/namespaces/kube-system", namespace).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let roles = ["etcd-sync-reader", "etcd-sync-demoter"];
    let mut flags = user(&link.primary, Side::Primary, "grants-primary", &roles, "/registry/", folder.path()).await?;
    flags.extend(link.standby.flags(Side::Standby));
    let daemon = Daemon::start(&flags, &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;

    let stopped = folder.path().join("stopped");
    let stop = format!("--stop-writers-command=touch {}", stopped.display());
    let journal = format!("--journal-folder={}", folder.path().display());
    let args =
        [&["switchover", "--yes", "--accept=revisions", &stop, &journal].map(str::to_owned)[..], &flags].concat();
    let refused = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    ensure!(refused.contains_text("cannot get its guards") && !stopped.exists(), "{refused:?}");

    user(&link.primary, Side::Primary, "grants-standby", &[], "/registry/", folder.path()).await?;
    link.primary.etcdctl(&["user", "grant-role", "grants-primary-user", "etcd-sync-writer"]).await?;
    let switched = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    let policy = link.primary.get("/registry/validatingadmissionpolicies/etcd-sync-pod-block").await?;
    ensure!(switched.is_complete() && policy.is_some(), "{switched:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn read_only_user_can_replicate_even_if_etcd_status_rpc_requires_root() -> Result<()> {
    let primary = ClusterOptions { version: EtcdVersion::V3_6_5, auth: true, ..ClusterOptions::default() };
    let (link, folder) = (Link::start(primary, ClusterOptions::default()).await?, tempfile::tempdir()?);
    link.primary.put(&config_keys(1)[0], "first").await?;
    let mut flags =
        user(&link.primary, Side::Primary, "grants-primary", &["etcd-sync-reader"], "/registry/", folder.path())
            .await?;
    flags.extend(link.standby.flags(Side::Standby));
    let daemon = Daemon::start(&flags, &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    link.primary.put(&config_keys(1)[0], "second").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.wait_line("Its version, size and alarms are not checked", WAIT_TIMEOUT).await?;
    let check = run_command(&[vec!["check".to_owned()], flags].concat()).await?;
    ensure!(check.code == Some(0), "{check:?}");
    Ok(())
}
