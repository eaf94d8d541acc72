//! The operator's rules for what is synchronized, between two real etcds.

use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use futures_util::future::try_join_all;
use serde_json::{Value, json};

const RULES: [&str; 4] = [
    "--rule=exclude machines.platform.tkestack.io name=global",
    "--rule=exclude secrets name=plan-global",
    "--rule=include secrets namespace=cpaas-system name=plan-*",
    "--rule=exclude secrets name=mistyped",
];

/// Keys, and whether each is synchronized.
const KEYS: [(&str, bool); 7] = [
    ("/registry/platform.tkestack.io/machines/global", false),
    ("/registry/platform.tkestack.io/machines/business", true),
    ("/registry/secrets/cpaas-system/plan-business", true),
    ("/registry/secrets/cpaas-system/plan-global", false),
    ("/registry/secrets/cpaas-system/token", false),
    ("/registry/secrets/kube-system/plan-business", false),
    ("/registry/configmaps/apps/settings", true),
];

/// Waits until the included keys have `value` on the standby, and the excluded ones still have their local value.
async fn await_rules_applied(link: &Link, value: &str) -> Result<()> {
    await_until("the standby has what the rules say", WAIT_TIMEOUT, || async {
        for (key, is_included) in KEYS {
            let found = link.standby.get(key).await?.map(|kv| kv.value);
            let expected = if is_included { value } else { "own" };
            if found.as_deref() != Some(expected.as_bytes()) {
                return Ok(Some(format!("{key}: not {expected:?}")));
            }
        }
        Ok(None)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn inside_excluded_namespaces_only_what_a_rule_includes_is_synchronized() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for (key, is_included) in KEYS {
        link.primary.put(key, "first").await?;
        if !is_included {
            link.standby.put(key, "own").await?;
        }
    }
    let local_key = "/registry/secrets/cpaas-system/plan-own";
    link.standby.put(local_key, "own").await?;
    let daemon = link.daemon(&RULES)?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    await_rules_applied(&link, "first").await?;
    for (key, _) in KEYS {
        link.primary.put(key, "second").await?;
    }
    await_rules_applied(&link, "second").await?;
    // Deletions on the primary remove the copies, but not local keys.
    for (key, _) in KEYS {
        link.primary.delete(key).await?;
    }
    await_until("the copies are gone", WAIT_TIMEOUT, || async {
        for (key, is_included) in KEYS {
            if link.standby.get(key).await?.is_some() == is_included {
                return Ok(Some(key.to_owned()));
            }
        }
        Ok(None)
    })
    .await?;
    ensure!(link.standby.get(local_key).await?.is_some(), "the standby's own Secret is gone");
    let report: Value = serde_json::from_str(&link.run("check", &[&RULES[..], &["-o=json"]].concat()).await?.stdout)?;
    ensure!(report["localMissedKeys"] == json!([]) && report["localSurplusKeys"] == json!([local_key]), "{report}");
    Ok(())
}

/// Users of backup tools report both mistakes: an application's CRDs and cluster roles are omitted
/// (velero-io/velero#3359, #4876), or the Namespace objects of excluded namespaces are not (velero-io/velero#9180).
#[tokio::test(flavor = "multi_thread")]
async fn rules_can_limit_the_scope_to_some_namespaces() -> Result<()> {
    let rules = ["--rule=include * namespace=team-a", "--rule=exclude * namespace=*"];
    let copied = [
        "namespaces/team-a",
        "configmaps/team-a/settings",
        "clusterroles/team-a",
        "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com",
    ];
    let local = ["namespaces/team-b", "configmaps/team-b/settings"];
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in copied.iter().chain(&local) {
        link.primary.put(format!("/registry/{key}"), "first").await?;
    }
    link.standby.put("/registry/namespaces/team-b", "own").await?;
    let brief = link.run("plan", &rules).await?.stdout;
    ensure!(brief.contains("4  create\n") && brief.contains("2  filtered\n"), "{brief}");
    ensure!(!brief.contains("/registry/") && !brief.contains("  pass  ") && !brief.contains("NOTHING"), "{brief}");
    let verbose = link.run("plan", &[rules[0], rules[1], "--verbose"]).await?.stdout;
    ensure!(verbose.contains("/registry/namespaces/team-b") && verbose.contains("  pass  "), "{verbose}");

    let _daemon = link.daemon(&rules)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.delete("/registry/namespaces/team-b").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    for key in copied {
        ensure!(link.standby.get(format!("/registry/{key}")).await?.is_some(), "{key} was not copied");
    }
    ensure!(link.standby.get("/registry/configmaps/team-b/settings").await?.is_none());
    ensure!(link.standby.get("/registry/namespaces/team-b").await?.is_some_and(|kv| kv.value == "own"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_reports_matching_and_unused_rules() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for (key, _) in KEYS {
        link.primary.put(key, "first").await?;
    }
    let idle = "this rule matches nothing on the primary: exclude secrets name=mistyped";
    let plan = link.run("plan", &RULES).await?.stdout;
    let excluded = "These namespaces are not synchronized, because each cluster has its own: default,";
    ensure!(plan.replace('\n', " ").starts_with(excluded), "{plan}");
    ensure!(plan.contains(idle), "{plan}");
    for row in [
        "1  exclude machines.platform.tkestack.io name=global\n",
        "1  include secrets namespace=cpaas-system name=plan-*\n",
        "0  exclude secrets name=mistyped  MATCHES NOTHING\n",
    ] {
        ensure!(plan.contains(row), "{row}: {plan}");
    }
    let preflight = link.run("preflight", &RULES).await?.stdout;
    let words = preflight.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(words.contains(idle) && words.matches("this rule matches nothing").count() == 1, "{preflight}");

    let explain: Vec<String> = KEYS.iter().map(|(key, _)| format!("--explain={key}")).collect();
    let flags: Vec<&str> = RULES.into_iter().chain(explain.iter().map(String::as_str)).chain(["-o=json"]).collect();
    let reported: Vec<Value> = serde_json::from_str(&link.run("plan", &flags).await?.stdout)?;
    for ((key, is_included), reported) in KEYS.into_iter().zip(&reported) {
        ensure!(
            reported["key"] == key && reported["synchronized"] == is_included && reported["on_primary"] == json!(true),
            "{reported}"
        );
    }
    ensure!(
        reported[2]["why"] == "included by the rule: include secrets namespace=cpaas-system name=plan-*",
        "{}",
        reported[2]
    );
    ensure!(reported[3]["why"] == "excluded by the rule: exclude secrets name=plan-global", "{}", reported[3]);
    ensure!(
        reported[4]["why"].as_str().is_some_and(|why| why.contains("namespace cpaas-system is excluded")),
        "{}",
        reported[4]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_programs_reload_the_rules_file() -> Result<()> {
    const PLAN: &str = "/registry/secrets/cpaas-system/plan-business";
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(PLAN, "first").await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("rules");
    let flag = format!("--rules-file={}", file.display());
    let (daemon, monitor) = (link.daemon(&[&flag])?, link.monitor(&[&flag])?);
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    monitor.wait_line("serving", WAIT_TIMEOUT).await?;

    std::fs::write(&file, "inlcude secrets\n")?;
    daemon.wait_line("the old rules still apply", WAIT_TIMEOUT).await?;
    link.primary.put("/registry/configmaps/apps/goes-on", "first").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(PLAN).await?.is_none());

    std::fs::write(&file, "# Workload clusters\ninclude secrets namespace=cpaas-system name=plan-*\n")?;
    await_until("both have the new rule", WAIT_TIMEOUT, || async {
        let (_, text) = monitor.http("/check").await?;
        Ok((!text.starts_with("CONSISTENT") || !text.contains(" 2 keys compared")).then_some(text))
    })
    .await?;
    ensure!(link.standby.get(PLAN).await?.is_some());
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success() && monitor.terminate(WAIT_TIMEOUT).await?.success());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_during_a_restart_for_new_rules_stops_the_program() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let folder = tempfile::tempdir()?;
    let file = folder.path().join("rules");
    let flag = format!("--rules-file={}", file.display());
    // The delays spread the signals over the shutdown, the `exec` and the start of the new process.
    let mut monitors = Vec::new();
    for delay_ms in [0, 1, 3, 10, 30, 100] {
        let monitor = link.monitor(&[&flag])?;
        monitor.wait_line("serving", WAIT_TIMEOUT).await?;
        monitors.push((monitor, Duration::from_millis(delay_ms)));
    }
    std::fs::write(&file, "exclude secrets\n")?;
    try_join_all(monitors.iter().map(async |(monitor, delay)| {
        monitor.wait_line("restarting with the new rules", WAIT_TIMEOUT).await?;
        tokio::time::sleep(*delay).await;
        let status = monitor.terminate(WAIT_TIMEOUT).await?;
        ensure!(status.success(), "{status} after {delay:?}:\n{}", monitor.tail());
        Ok(())
    }))
    .await?;
    Ok(())
}
