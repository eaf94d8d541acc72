//! Reports name the data and settings that their result does not cover.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_pair::Side;
use serde_json::json;

async fn link() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    Ok(link)
}

#[tokio::test]
async fn filtered_user_data_is_reported_until_marked_reviewed() -> Result<()> {
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    let granted = link.primary.etcdctl(&["lease", "grant", "2592000"]).await?;
    let lease = format!("--lease={}", granted.split_whitespace().nth(1).context("the ID of the lease")?);
    for index in 0..25 {
        let key = format!("/app/{index}");
        link.primary.etcdctl(&["put", &key, "x", if index < 20 { &lease } else { "--lease=0" }]).await?;
    }
    link.primary.put("/registry/secrets/default/mine", "x").await?;
    link.primary.put("/other/key", "x").await?;
    let scope = "--plain-prefix=/app/";
    let _daemon = link.daemon(&[scope])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.record_check_result(&[scope]).await?;

    let output = link.run("preflight", &[scope]).await?;
    for text in
        ["20 keys with a lease", "1 key in the namespace default", "--include-namespace default", "such as /other/key"]
    {
        ensure!(output.code == Some(1) && output.contains_text(text), "{text}: {output:?}");
    }
    let reviewed =
        [scope, "--reviewed=revisions", "--reviewed=filtered:default-namespace", "--reviewed=filtered:/other/"];
    let output = link.run("preflight", &reviewed).await?;
    ensure!(output.code == Some(1) && output.contains_text("Nothing failed. Warnings: filtered."), "{output:?}");
    let output =
        link.run("preflight", &[&reviewed[..], &["--reviewed=filtered:leased-keys", "--verbose"]].concat()).await?;
    ensure!(output.code == Some(0) && output.contains_text("reviewed: not synchronized: 20 keys"), "{output:?}");

    let journal = format!("--journal-folder={}", folder.path().display());
    let output = link
        .run(
            "switchover",
            &[&reviewed[..], &["--yes", "--stop-writers-command=true", "--reviewed=locks:/app/", &journal]].concat(),
        )
        .await?;
    let (_, end) = output.stdout.split_once("Recovery point").with_context(|| format!("{output:?}"))?;
    ensure!(end.split_whitespace().collect::<Vec<_>>().join(" ").contains("20 keys with a lease"), "{end}");
    ensure!(!output.contains_text("nothing was lost") && !output.contains_text("nothing is lost"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn objects_excluded_by_label_or_owner_are_named() -> Result<()> {
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    let scratch = json!({"labels": {"tier": "scratch"}});
    let owned = json!({"ownerReferences": [{"apiVersion": "batch/v1", "kind": "Job", "name": "tmp-1", "uid": "j"}]});
    let lock =
        json!({"labels": {"tier": "scratch"}, "annotations": {"control-plane.alpha.kubernetes.io/leader": "{}"}});
    for (kind, path, mut metadata) in [
        ("ConfigMap", "configmaps/team-a/one", scratch.clone()),
        ("ConfigMap", "configmaps/team-a/plain", json!({})),
        ("ConfigMap", "configmaps/team-b/two", scratch.clone()),
        ("Secret", "secrets/team-a/owned", owned),
        // The rule matches these two, but they are cluster-local anyway.
        ("ConfigMap", "configmaps/kube-system/own", scratch),
        ("ConfigMap", "configmaps/team-a/lock", lock),
    ] {
        metadata["uid"] = json!(path);
        let object = json!({"apiVersion": "v1", "kind": kind, "metadata": metadata});
        link.primary.put(format!("/registry/{path}"), object.to_string()).await?;
    }
    let rules = ["--rule=exclude configmaps label=tier=scratch", "--rule=exclude * owner=Job/tmp-*"];
    let expected_messages = [
        "2 keys excluded by the rule 'exclude configmaps label=tier=scratch'",
        "1 key excluded by the rule 'exclude * owner=Job/tmp-*'",
    ];
    let _daemon = link.daemon(&rules)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.record_check_result(&rules).await?;
    ensure!(link.standby.get("/registry/configmaps/team-a/one").await?.is_none());

    let output = link.run("preflight", &rules).await?;
    ensure!(output.code == Some(1) && expected_messages.iter().all(|text| output.contains_text(text)), "{output:?}");
    ensure!(output.contains_text("to include them, remove or narrow that rule"), "{output:?}");
    let output = link.run("preflight", &[&rules[..], &["--reviewed=filtered:content-rule"]].concat()).await?;
    ensure!(output.code == Some(0), "{output:?}");

    let journal = format!("--journal-folder={}", folder.path().display());
    let flags = [&rules[..], &["--yes", "--stop-writers-command=true", &journal]].concat();
    let output = link.run("switchover", &flags).await?;
    let (_, end) = output.stdout.split_once("Recovery point").with_context(|| format!("{output:?}"))?;
    let end = end.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(expected_messages.iter().all(|text| end.contains(text)), "{end}");
    ensure!(!end.to_lowercase().contains("nothing was lost"), "{end}");
    Ok(())
}

#[tokio::test]
async fn a_setting_without_effect_is_reported() -> Result<()> {
    let link = link().await?;
    link.primary.put("/registry/namespaces/team-a", "x").await?;
    let flags =
        ["--rules-file=/nowhere/rules", "--exclude-namespace=taem-a", "--defer=widgts.acme.io", "--plain-prefix=/ap/"];
    let daemon = link.daemon(&flags)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    let (plan, preflight) = (link.run("plan", &flags).await?, link.run("preflight", &flags).await?);
    for flag in flags {
        let text = format!("{} has no effect", flag.replace('=', " "));
        ensure!(plan.contains_text(&text) && preflight.contains_text(&text), "{text}: {plan:?} {preflight:?}");
        daemon.wait_line(&text, WAIT_TIMEOUT).await?;
    }
    Ok(())
}

#[tokio::test]
async fn rule_after_comment_is_parsed_with_any_line_ending() -> Result<()> {
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    let (file, secret) = (folder.path().join("rules"), "/registry/secrets/team-a/token");
    std::fs::write(&file, "# Never copy this\rexclude secrets name=token # really\r")?;
    link.primary.put(secret, "x").await?;
    let _daemon = link.daemon(&[&format!("--rules-file={}", file.display())])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(secret).await?.is_none());
    Ok(())
}

#[tokio::test]
async fn preflight_reports_add_ons_with_external_or_unknown_side_effects() -> Result<()> {
    let link = link().await?;
    let known = [
        "ec2.aws.upbound.io/instances",
        "velero.io/schedules",
        "argoproj.io/applications",
        "helm.toolkit.fluxcd.io/helmreleases",
    ];
    for resource in known.iter().chain(&["acme.io/widgets"]) {
        link.primary.put(format!("/registry/{resource}/team-a/one"), "{}").await?;
    }
    let acting = "--run-namespace=*";
    let _daemon = link.daemon(&[acting])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    let output = link.run("preflight", &[acting, "--verbose"]).await?;
    for (group, plural) in known.iter().filter_map(|resource| resource.split_once('/')) {
        ensure!(!output.contains_text(&format!("{plural}.{group} have no profile")), "{output:?}");
    }
    ensure!(output.code == Some(1) && output.contains_text("widgets.acme.io have no profile"), "{output:?}");
    let output = link.run("preflight", &[acting, "--reviewed=outside:widgets.acme.io"]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn a_second_standby_says_that_its_source_was_demoted() -> Result<()> {
    let (link, second, folder) =
        (link().await?, Cluster::start(ClusterOptions::default()).await?, tempfile::tempdir()?);
    let flags = [link.primary.flags(Side::Primary), second.flags(Side::Standby)].concat();
    let (_daemon, follower) = (link.daemon(&[])?, Daemon::start(&flags, &[])?);
    link.await_equal(WAIT_TIMEOUT).await?;
    await_ready(&follower, 200, "caught up", WAIT_TIMEOUT).await?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let output = link.run("switchover", &["--yes", "--stop-writers-command=true", &journal]).await?;
    ensure!(output.is_complete(), "{output:?}");

    let text = "no longer the primary";
    await_ready(&follower, 503, text, WAIT_TIMEOUT).await?;
    follower.wait_line(text, WAIT_TIMEOUT).await?;
    let status = [vec!["status".to_owned()], flags].concat();
    let output = run_command(&status).await?;
    ensure!(output.code == Some(1) && output.contains_text(text), "{output:?}");

    follower.terminate(WAIT_TIMEOUT).await?;
    link.primary.put(&link.keys.role, "standby").await?;
    let output = run_command(&status).await?;
    ensure!(output.contains_text("no longer the primary: it has become a standby"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn reviewed_flag_does_not_hide_new_key_prefixes_or_exclusions_in_switch_report() -> Result<()> {
    let (link, folder) = (link().await?, tempfile::tempdir()?);
    for key in ["/other/a", "/other/b", "/registry/secrets/cert-manager/ca"] {
        link.primary.put(key, "x").await?;
    }
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.record_check_result(&[]).await?;
    let reviewed = "--reviewed=filtered:/other/";
    let output = link.run("preflight", &[reviewed]).await?;
    ensure!(output.code == Some(0), "{output:?}");
    link.primary.put("/own/a", "x").await?;
    let output = link.run("preflight", &[reviewed]).await?;
    ensure!(output.code == Some(1) && output.contains_text("1 key outside the prefixes, such as /own/a"), "{output:?}");

    let journal = format!("--journal-folder={}", folder.path().display());
    let output =
        link.run("switchover", &["--reviewed=filtered", "--yes", "--stop-writers-command=true", &journal]).await?;
    for text in ["nothing in scope was lost", "1 key in the namespace cert-manager", "2 keys outside the prefixes"] {
        ensure!(output.contains_text(text), "{text}: {output:?}");
    }
    ensure!(!output.contains_text("nothing was lost"), "{output:?}");
    Ok(())
}
