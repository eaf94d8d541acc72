//! The bootstrap hook refuses every setting that a pod of the release would refuse.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Output, run_command_with};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::ports;

use crate::helm::Helm;
use crate::{NAMESPACE, object, template, value_files};

const HOOK: &str = "etcd-sync-bootstrap";

/// Runs the rendered hook without its preflight and its Secrets, so that it needs no server.
async fn validate(values: &[&str]) -> Result<Output> {
    let helm = Helm::new()?;
    let objects = helm.render(NAMESPACE, values)?;
    let folder = format!("{}/", helm.home().display());
    for (name, text) in object(&objects, "ConfigMap", HOOK)?["data"].as_object().context("no files")? {
        fs::write(helm.home().join(name), text.as_str().context("no text")?.replace("/etc/etcd-sync/", &folder))?;
    }
    let container = &template(object(&objects, "Job", HOOK)?)["spec"]["containers"][0];
    let rendered: Vec<String> = serde_json::from_value(container["args"].clone())?;
    let is_validation = |arg: &&String| arg.starts_with("--pod-command=") || arg.starts_with("--required-token-file=");
    let mut args = vec!["bootstrap".to_owned(), "--skip-preflight".to_owned(), format!("--config={folder}config.yaml")];
    args.extend(rendered.iter().filter(is_validation).map(|arg| arg.replace("/etc/etcd-sync/", &folder)));
    let environment = [("ETCD_SYNC_STANDBY_ENDPOINTS", "127.0.0.1"), ("ETCD_SYNC_SILENT_FOR", "")];
    run_command_with(&args, &environment, WAIT_TIMEOUT).await
}

#[tokio::test]
async fn valid_values_pass() -> Result<()> {
    for values in value_files()? {
        let output = validate(&["--set=bootstrap.enabled=true", "--values", &values.to_string_lossy()]).await?;
        ensure!(output.code == Some(0), "{values:?}: {output:?}");
    }
    Ok(())
}

#[tokio::test]
async fn refusal_names_the_command_the_key_and_the_limit() -> Result<()> {
    for (value, expected) in [
        ("config.rewind-window=30d", ["`etcd-sync run`", "rewind-window", "expected a duration from"]),
        ("config.deep-check-interval=1s", ["`etcd-sync-monitor`", "deep-check-interval", "from 10s to 7d"]),
        ("console.flags.silent-for=1h", ["`etcd-sync failover`", "silent-for", "from 1s to 10m"]),
        ("console.flags.domian=example.com", ["`etcd-sync switchover`", "domian", "domain"]),
        ("console.flags.domain=example.com", ["`etcd-sync failover`", "dns-address", "every address"]),
        ("monitor.tokenSecret=typo", ["could not start", "monitor.tokenSecret", "`token`"]),
        ("drill.enabled=true,drill.flags.colour=red", ["`etcd-sync drill`", "--colour", "unexpected"]),
    ] {
        let output =
            validate(&["--is-upgrade", "--set=active_cluster_vip=127.0.0.1", &format!("--set={value}")]).await?;
        ensure!(
            output.code == Some(1) && expected.iter().all(|text| output.contains_text(text)),
            "{value}: {output:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn unreachable_etcd_is_not_blamed_on_the_files_of_the_node() -> Result<()> {
    let closed = ports::free(2)?;
    let mut args = ["bootstrap", "--standby-secret=standby-etcd"].map(str::to_owned).to_vec();
    args.push(format!("--primary-endpoints=http://127.0.0.1:{}", closed[0]));
    args.push(format!("--standby-endpoints=http://127.0.0.1:{}", closed[1]));
    let output = run_command_with(&args, &[], WAIT_TIMEOUT).await?;
    // The Job starts another pod after exit code 2.
    ensure!(output.code == Some(2) && output.contains_text("nothing was renewed"), "{output:?}");
    ensure!(output.contains_text("check that etcd runs") && !output.contains_text("failed validation"), "{output:?}");
    Ok(())
}
