//! The manual's configuration of a host serves a failover, a rejoin, and the same in the opposite direction.

use std::fs;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::docs::{Shell, commands, page};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::Value;

use crate::drill::{all_pass, findings_of_part};
use crate::fixture::{DOMAIN, Site, Sites, ZONE, step};

/// Takes a synchronized pair without a running synchronizer, and ends with `a` as the primary.
pub async fn check_both_directions(sites: &Sites<'_>) -> Result<()> {
    let Sites { a, b, .. } = *sites;
    let shell = Shell::start(&[a.plane.options().version.program("kubectl")?])?;
    step("configure", configure(&shell, sites)).await?;
    step("predict missing rights", check_missing_rights_are_predicted(&shell, a)).await?;
    shell.run("etcd-sync run 2>sync.log & etcd-sync-monitor 2>monitor.log &").await?;
    step("fail over", fail_over(&shell, sites, a, b)).await?;

    a.etcd.restart_all().await?;
    step("rejoin", shell.run("etcd-sync rejoin")).await?;
    sites.restart_control_plane(a).await?;
    await_comparison(a).await?;
    step("rehearse the opposite direction", check_rehearsals(&shell)).await?;
    step("fail back", fail_over(&shell, sites, b, a)).await?;
    // The domain's target follows the promotion too.
    shell.run("etcd-sync dns verify --dns-verify-timeout 0s").await.map(drop)
}

async fn configure(shell: &Shell, sites: &Sites<'_>) -> Result<()> {
    let Sites { a, b, bind, .. } = *sites;
    for (folder, site) in [("primary", a), ("standby", b)] {
        let kubeconfig = site.plane.kubeconfig_file();
        shell
            .run(&format!("mkdir -p {folder}/api && cd {folder}/api && export KUBECONFIG={}", kubeconfig.display()))
            .await?;
        shell.run_block(&page("prepare.md"), "create-site-token").await?;
        shell.run("cd").await?;
    }
    fs::copy(&sites.key, shell.home().join("tsig.key"))?;
    let settings = [
        format!("primary-endpoints: {}", a.etcd.endpoint(0)),
        format!("standby-endpoints: {}", b.etcd.endpoint(0)),
        format!("dns-resolver: {}", bind.address()),
        "dns-ttl: 1".to_owned(),
        "follow-roles: true".to_owned(),
        "check-interval: 2s".to_owned(),
    ];
    fs::write(shell.home().join("config.yaml"), settings.join("\n") + "\n")?;
    shell.run("install -D config.yaml /etc/etcd-sync/config.yaml").await?;
    for command in commands::<4>(&page("install-hosts.md"), "api-servers-and-dns")? {
        let command = command
            .replace("10.0.0.10:6443", &a.plane.address())
            .replace("10.1.0.10:6443", &b.plane.address())
            .replace("10.0.0.10", &a.address.to_string())
            .replace("10.1.0.10", &b.address.to_string())
            .replace("10.0.0.53", &bind.address())
            .replace("example.com", ZONE);
        shell.run(&command).await?;
    }
    Ok(())
}

/// Takes the cluster role from the primary's account for a moment.
async fn check_missing_rights_are_predicted(shell: &Shell, primary: Site<'_>) -> Result<()> {
    let bind_to = async |namespace: &str| {
        let patch = format!(r#"[{{"op": "replace", "path": "/subjects/0/namespace", "value": "{namespace}"}}]"#);
        primary.plane.kubectl(&["patch", "clusterrolebinding", "etcd-sync-host", "--type=json", "-p", &patch]).await
    };
    bind_to("other").await?;
    let report = json_of(shell, "etcd-sync preflight").await?;
    let warning = findings(&report, "reverse").find(|finding| finding["id"] == "missing-api-rights");
    let warning = warning.with_context(|| format!("{report:#}"))?.to_string();
    ensure!(warning.contains("list all resources") && warning.contains("--primary-api-token-file"), "{warning}");
    bind_to("kube-system").await.map(drop)
}

async fn fail_over(shell: &Shell, sites: &Sites<'_>, from: Site<'_>, to: Site<'_>) -> Result<()> {
    shell.run_until("curl -s 'http://127.0.0.1:8081/check'", "CONSISTENT").await?;
    await_comparison(to).await?;
    from.plane.kill_controllers()?;
    from.plane.kill_apiserver()?;
    from.etcd.kill_all()?;
    // With exit code 3, clients that watch must be restarted.
    let output = shell.run_expecting("etcd-sync failover", &[0, 3]).await?;
    ensure!(sites.bind.lookup(DOMAIN).await == [to.address], "{output}");
    Ok(())
}

async fn await_comparison(standby: Site<'_>) -> Result<()> {
    await_true("the monitor has recorded a result", WAIT_TIMEOUT, || async {
        Ok(standby.etcd.get("/etcd-sync/default/verdict").await?.is_some())
    })
    .await
}

async fn check_rehearsals(shell: &Shell) -> Result<()> {
    let report = json_of(shell, "etcd-sync preflight").await?;
    for check in ["api-servers", "tokens", "machines", "dns", "reverse"] {
        let levels: Vec<&Value> = findings(&report, check).map(|finding| &finding["level"]).collect();
        ensure!(levels == ["pass"], "{check}: {report:#}");
    }

    let report = json_of(shell, &format!("etcd-sync drill --drill-name drill.{ZONE}")).await?;
    ensure!(report["verdict"] == "ready", "{report:#}");
    for part in ["kinds", "dns-switch", "dns-verify", "dns-inside", "dns-remove", "restart"] {
        all_pass(&report, part)?;
    }
    ensure!(findings_of_part(&report, "failover").iter().all(|trial| trial["name"] != "settings"), "{report:#}");
    Ok(())
}

async fn json_of(shell: &Shell, command: &str) -> Result<Value> {
    let (_, errors) = shell.execute(&format!("{command} -o json >report.json")).await?;
    serde_json::from_slice(&fs::read(shell.home().join("report.json"))?).context(errors)
}

fn findings<'a>(report: &'a Value, check: &'a str) -> impl Iterator<Item = &'a Value> {
    report["findings"].as_array().into_iter().flatten().filter(move |finding| finding["check"] == check)
}
