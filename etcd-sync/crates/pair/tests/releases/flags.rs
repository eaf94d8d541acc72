//! Flags and chart values of release 14450b8.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Output, run_command, run_command_with};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::tools::{self, HelmVersion};

use crate::RELEASES;
use crate::build::{Build, json, repository};
use crate::recording::testdata;

async fn empty_link() -> Result<Link> {
    Link::start(ClusterOptions::default(), ClusterOptions::default()).await
}

/// Runs a command three times: with the setting as a flag, as a variable and as a key of the file.
async fn in_each_layer(args: &[String], flag: &str, value: &str) -> Result<Vec<Output>> {
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), format!("{flag}: '{value}'\n"))?;
    let variable = format!("ETCD_SYNC_{}", flag.to_uppercase().replace('-', "_"));
    Ok(vec![
        run_command(&[args, &[format!("--{flag}={value}")]].concat()).await?,
        run_command_with(args, &[(&variable, value)], WAIT_TIMEOUT).await?,
        run_command(&[args, &[format!("--config={}", file.path().display())]].concat()).await?,
    ])
}

fn warns_once(output: &Output, successor: &str) -> Result<()> {
    let warnings: Vec<&str> = output.stderr.lines().filter(|line| line.contains("deprecated")).collect();
    ensure!(matches!(warnings[..], [warning] if warning.contains(successor)), "{output:?}");
    Ok(())
}

/// Whether the output of `plan` says that a key would be created.
fn creates(plan: &Output, key: &str) -> Result<bool> {
    let plan = json(plan)?;
    let groups = plan["groups"].as_array().context("a plan has groups")?;
    let group = groups.iter().find(|group| group["keys"].as_array().is_some_and(|keys| keys.contains(&key.into())));
    Ok(group.with_context(|| format!("{key} is not in {plan}"))?["outcome"] == "create")
}

#[tokio::test(flavor = "multi_thread")]
async fn scope_flags_work_in_every_config_source() -> Result<()> {
    let link = empty_link().await?;
    let (local, odd, node) =
        ("/registry/secrets/default/token", "/registry/roles/apps/a *", "/registry/minions/node-1");
    let (plain, widget) = ("/registry/roles/apps/a b", "/registry/example.com/widgets/apps/one");
    for key in [local, odd, node, plain, widget] {
        link.primary.put(key, "value").await?;
    }
    let plan = [vec!["plan".to_owned()], link.flags(&["--output=json"])].concat();
    let baseline_output = run_command(&plan).await?;
    for (flag, value, key) in [
        ("include-key", local, local),
        ("exclude-key", odd, odd),
        ("cluster-local-add", "example.com/widgets/**", widget),
        ("cluster-local-remove", "minions/**,endpointslices/**", node),
    ] {
        for output in in_each_layer(&plan, flag, value).await? {
            warns_once(&output, "--rule")?;
            ensure!(creates(&output, key)? != creates(&baseline_output, key)?, "{flag}: {output:?}");
            ensure!(creates(&output, plain)?, "{flag} affects another key");
        }
    }
    ensure!(link.run("plan", &["--include-key=/registry/namespaces/kube-system"]).await?.code == Some(0));
    for (flag, expected) in
        [("--cluster-local-add=**", "every key"), ("--cluster-local-remove=typo/**", "not in the cluster-local policy")]
    {
        let refused = link.run("plan", &[flag]).await?;
        ensure!(refused.code == Some(2) && refused.stderr.contains(expected), "{refused:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn exclude_namespace_none_keeps_only_the_kube_defaults() -> Result<()> {
    let link = empty_link().await?;
    for (flag, expected) in [
        ("--exclude-namespace=none", "kube-node-lease kube-public kube-system"),
        ("--exclude-namespace=none,cpaas-system,shop", "cpaas-system kube-node-lease kube-public kube-system shop"),
    ] {
        let plan = json(&link.run("plan", &[flag, "--output=json"]).await?)?;
        ensure!(plan["excluded_namespaces"] == serde_json::json!(expected.split(' ').collect::<Vec<_>>()), "{plan}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn renamed_flags_work_in_every_config_source() -> Result<()> {
    let link = empty_link().await?;
    link.primary.put("/registry/configmaps/apps/one", "value").await?;
    let daemon = Build::current()?.start_caught_up_daemon(&link, &[]).await?;
    let switchover = [vec!["switchover".to_owned()], link.flags(&["--dry-run", "--output=json"])].concat();
    let skips_mark = |output: &Output| {
        let plan = json(output)?["run"]["plan"].to_string();
        ensure!(plan.contains("mark-primary-demoted"), "{output:?}");
        Ok(plan.contains("--mark-primary-demoted=false"))
    };
    ensure!(!skips_mark(&run_command(&switchover).await?)?);
    for output in in_each_layer(&switchover, "fence-primary", "false").await? {
        warns_once(&output, "--mark-primary-demoted")?;
        ensure!(skips_mark(&output)?, "{output:?}");
    }

    // Stop the daemon first. It would withhold the Secret, and that would fail the same preflight check.
    daemon.kill()?;
    link.primary.put("/registry/secrets/apps/one", "k8s:enc:aescbc:v1:key1:0123456789abcdef0123456789abcdef").await?;
    let preflight = [vec!["preflight".to_owned()], link.flags(&[])].concat();
    let fails = |output: &Output| {
        output.stdout.to_lowercase().lines().any(|line| line.split_whitespace().take(2).eq(["fail", "encryption"]))
    };
    let baseline_output = run_command(&preflight).await?;
    ensure!(fails(&baseline_output), "{baseline_output:?}");
    for output in in_each_layer(&preflight, "accept-unproved-encryption", "true").await? {
        warns_once(&output, "--allow-unproved-encryption")?;
        ensure!(!fails(&output), "{output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_help_lists_no_deprecated_flag() -> Result<()> {
    for (command, topic) in [("run", "scope"), ("switchover", "checks")] {
        let help = run_command(&[command.into(), "--help".into()]).await?.stdout;
        let help = help + &run_command(&["help".into(), topic.into()]).await?.stdout;
        ensure!(help.contains("--allow-unproved-encryption"), "{help}");
        for old in etcd_sync_config::SOURCES.deprecated {
            ensure!(!help.contains(&format!("--{}", old.flag)), "{command} --help lists {}", old.flag);
        }
    }
    Ok(())
}

#[tokio::test]
async fn chart_values_of_every_release_render_a_valid_configuration() -> Result<()> {
    for release in RELEASES {
        let mut helm = Command::new(tools::helm(HelmVersion::default())?);
        helm.args(["template", "etcd-sync", "--namespace=cpaas-system", "--show-only=templates/configmap.yaml"]);
        let rendered = helm
            .arg(repository().join("charts/etcd-sync"))
            .arg("--values")
            .arg(testdata(release, "values.yaml"))
            .output()?;
        ensure!(rendered.status.success(), "{release}: {}", String::from_utf8_lossy(&rendered.stderr));
        let manifests: Vec<serde_json::Value> = serde_saphyr::from_multiple(str::from_utf8(&rendered.stdout)?)?;
        let config = manifests
            .iter()
            .find_map(|manifest| manifest["data"]["config.yaml"].as_str())
            .context("a configuration")?;
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(file.path(), config)?;
        // The process parses all flags, and then exits because the files that the chart mounts are missing.
        let args = [
            "run",
            "--standby-endpoints=https://127.0.0.1:1",
            "--listen=127.0.0.1:0",
            &format!("--config={}", file.path().display()),
        ];
        let output = run_command(&args.map(str::to_owned)).await?;
        ensure!(
            output.stderr.contains("/etc/etcd-sync/") && !output.stderr.contains("try '--help'"),
            "{release}: {output:?}"
        );
    }
    Ok(())
}
