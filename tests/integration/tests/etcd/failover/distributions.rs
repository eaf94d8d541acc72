//! k3s and RKE2, imitated by their keys in real etcds. No test runs their servers.

use anyhow::ensure;
use etcd_sync_core::distribution::Distribution;
use etcd_sync_core::link::band::BAND;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::terminal::Terminal;

use super::*;

const BOOTSTRAP: &str = "/bootstrap/1a2b3c4d5e6f";
const K3S_STOP: &str = "tee /etc/rancher/k3s/config.yaml.d/zz-etcd-sync.yaml && systemctl restart k3s";
const K3S_START: &str = "rm -f /etc/rancher/k3s/config.yaml.d/zz-etcd-sync.yaml && systemctl restart k3s";

/// Writes the keys of a new server. `program` is `k3s` or `rke2`.
async fn imitate(cluster: &Cluster, program: &str) -> Result<()> {
    cluster.put(format!("/registry/clusterroles/system:{program}-controller"), "role").await?;
    cluster.put(BOOTSTRAP, format!("the CAs of {}", cluster.endpoint(0))).await?;
    cluster.put(format!("{program}/apiaddresses"), r#"["192.0.2.1:6443"]"#).await?;
    cluster.put(format!("{program}/etcd/learnerProgress"), "{}").await.map(drop)
}

async fn start_pair(primary: &str, standby: &str) -> Result<(Link, Daemon)> {
    let (link, daemon) = start_caught_up_link().await?;
    imitate(&link.primary, primary).await?;
    imitate(&link.standby, standby).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    Ok((link, daemon))
}

#[tokio::test]
async fn preflight_counts_a_distributions_own_keys_only_on_other_clusters() -> Result<()> {
    let (link, _daemon) = start_pair("rke2", "rke2").await?;
    let output = link.run("preflight", &["--verbose"]).await?;
    ensure!(output.contains_text("no user data is filtered"), "{output:?}");

    link.primary.put("/app/setting", "1").await?;
    let output = link.run("preflight", &[]).await?;
    ensure!(output.contains_text("1 key outside the prefixes, such as /app/setting"), "{output:?}");
    ensure!(!output.contains_text(BOOTSTRAP), "{output:?}");

    link.primary.delete("/registry/clusterroles/system:rke2-controller").await?;
    let output = link.run("preflight", &[]).await?;
    ensure!(output.contains_text(&format!("such as {BOOTSTRAP}")), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn first_sync_refuses_to_replace_the_standbys_bootstrap_data() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    imitate(&link.primary, "k3s").await?;
    imitate(&link.standby, "k3s").await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let before = link.standby.get(BOOTSTRAP).await?;
    let scope = ["--prefix=/registry/", "--plain-prefix=/bootstrap/"];
    let daemon = link.daemon(&scope)?;
    daemon.wait_line(&format!("{BOOTSTRAP} is in scope"), WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(BOOTSTRAP).await? == before);

    // Any other program may use this prefix.
    drop(daemon);
    link.standby.delete("/registry/clusterroles/system:k3s-controller").await?;
    let plan = link.run("plan", &scope).await?;
    ensure!(plan.stdout.contains("Preflight") && !plan.contains_text("is in scope, but"), "{plan:?}");
    Ok(())
}

#[tokio::test]
async fn switchover_waits_for_the_etcd_of_a_stopped_k3s_and_promotes() -> Result<()> {
    let (link, _daemon) = start_pair("k3s", "rke2").await?;
    let folder = tempfile::tempdir()?;
    let mut terminal = Terminal::start(&command(&link, "switchover", folder.path(), &[]))?;
    terminal.wait_for("Type switchover", WAIT_TIMEOUT).await?;
    terminal.type_line("switchover")?;
    terminal.wait_for("Type stopped", WAIT_TIMEOUT).await?;
    ensure!(terminal.shown().contains("systemctl restart k3s"), "{}", terminal.shown());

    // The operator stops the service instead, and then follows the advice.
    link.primary.kill_all()?;
    terminal.type_line("stopped")?;
    terminal.wait_for("does not answer, and the switch needs it", WAIT_TIMEOUT).await?;
    link.primary.restart_all().await?;
    let (_, shown) = terminal.wait(WAIT_TIMEOUT).await?;
    ensure!(role(&link.standby, &link).await? == "primary" && shown.contains("nothing was lost"), "{shown}");
    ensure!(["/bootstrap/", "apiaddresses", "/etc/kubernetes", "rke2"].iter().all(|it| !shown.contains(it)), "{shown}");

    let rejoin = run(&link, "rejoin", folder.path(), &["--yes"]).await?;
    ensure!(rejoin.is_complete() && rejoin.contains_text(K3S_START), "{rejoin:?}");
    ensure!(link.primary.get(BOOTSTRAP).await? != link.standby.get(BOOTSTRAP).await?);
    Ok(())
}

#[tokio::test]
async fn switchover_whose_k3s_stays_stopped_says_how_to_go_on() -> Result<()> {
    let (link, _daemon) = start_pair("k3s", "k3s").await?;
    let folder = tempfile::tempdir()?;
    let stop = format!("--stop-writers-command=kill -9 {}", link.primary.process_id(0)?);
    let output = run(&link, "switchover", folder.path(), &["--yes", &stop, "--writers-timeout=2s"]).await?;
    ensure!(output.code == Some(1) && output.contains_text("so nothing was promoted"), "{output:?}");
    ensure!(output.contains_text(K3S_STOP), "{output:?}");
    assert_fits(&output.stdout)?;

    link.primary.kill_all()?;
    link.primary.restart_all().await?;
    let output = run(&link, "journal", folder.path(), &["--abandon"]).await?;
    ensure!(output.is_complete() && output.contains_text(K3S_START), "{output:?}");
    ensure!(role(&link.primary, &link).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn failover_prints_the_commands_of_the_standbys_distribution() -> Result<()> {
    let (link, daemon) = start_pair("k3s", "k3s").await?;
    let folder = tempfile::tempdir()?;
    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    kill_leader(&link, &daemon).await?;
    let output = run(&link, "failover", folder.path(), &["--yes"]).await?;
    ensure!(output.is_complete() && output.contains_text(K3S_STOP), "{output:?}");
    assert_fits(&output.stdout)
}

#[test]
fn api_server_commands_add_and_remove_the_settings_of_an_etcd_only_server() -> Result<()> {
    for (distribution, program, service) in
        [(Distribution::K3s, "k3s", "k3s"), (Distribution::Rke2, "rke2", "rke2-server")]
    {
        let root = tempfile::tempdir()?;
        let execute = |command: &str| {
            let local = command.replace("/etc/rancher", &root.path().to_string_lossy());
            let script = format!("systemctl() {{ echo \"$@\"; }}; {local}");
            let output = std::process::Command::new("sh").args(["-c", &script]).output()?;
            ensure!(output.status.success() && output.stdout.ends_with(format!("restart {service}\n").as_bytes()));
            Ok(())
        };
        let file = root.path().join(program).join("config.yaml.d/zz-etcd-sync.yaml");
        execute(&distribution.data().api_server.stop)?;
        let expected = "disable-apiserver: true\ndisable-controller-manager: true\ndisable-scheduler: true\n";
        ensure!(std::fs::read_to_string(&file)? == expected);
        execute(&distribution.data().api_server.start)?;
        ensure!(!file.exists());
    }
    Ok(())
}

#[tokio::test]
async fn script_raises_the_revisions_of_rke2_whose_etcd_outlives_the_service() -> Result<()> {
    let (link, daemon) = start_pair("rke2", "rke2").await?;
    let script = link.run("revisions", &["--prepare", "--script=-"]).await?.stdout;
    ensure!(script.contains("\nSERVICE=rke2-server\n"), "{script}");
    daemon.terminate(WAIT_TIMEOUT).await?;
    // The harness runs etcd while its manifest exists. The other manifest stands in for the service.
    let host = r#"pods=/etc/kubernetes/manifests
        systemctl() {
          case "$1" in
            is-active) [ -e "$pods/kube-apiserver.yaml" ] ;;
            stop) rm "$pods/kube-apiserver.yaml" ;;
            start) touch "$pods/kube-apiserver.yaml" "$pods/etcd.yaml" ;;
          esac
        }
        pkill() {
          local process='etcd --config-file=/var/lib/rancher/rke2/server/db/etcd/config'
          [[ "$process" =~ $2 ]] && [ ! -e "$pods/kube-apiserver.yaml" ] && rm "$pods/etcd.yaml"
        }
        "#;
    let script =
        host.to_owned() + &script.replace("DATA=/var/lib/rancher/rke2/server/db/etcd\n", "DATA=/var/lib/etcd\n");
    for phase in ["stop", "restore"] {
        link.standby.run_script_phase(0, &script, phase).await.context(phase)?;
    }
    link.standby.await_hosts().await?;
    link.standby.run_script_phase(0, &script, "finish").await?;
    ensure!(link.standby.revision().await? > BAND && link.standby.get(BOOTSTRAP).await?.is_some());
    Ok(())
}
