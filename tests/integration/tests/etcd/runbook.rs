//! Runs the runbook's commands that need no Kubernetes, as they are printed.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::docs::{Shell, commands, page};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use crate::readme::{SWITCHED, await_replication, ensure_role, example_pair};

/// Installs the host's configuration file.
async fn configure(shell: &Shell, config: &Value) -> Result<()> {
    std::fs::write(shell.home().join("config.yaml"), config.to_string())?;
    shell.run("install -D config.yaml /etc/etcd-sync/config.yaml").await.map(drop)
}

async fn start_replication(link: &Link) -> Result<Shell> {
    let shell = Shell::start(&[])?;
    let mut config = json!({"all-keys": true, "follow-roles": true, "reviewed": ["revisions"], "check-interval": "2s"});
    for (side, cluster, address) in [("primary", &link.primary, "10.0.0.1"), ("standby", &link.standby, "10.1.0.1")] {
        let certs = cluster.certs().context("the cluster has no certificates")?;
        config[format!("{side}-endpoints")] = json!(format!("https://{address}:2379"));
        for (flag, file) in [("cacert", &certs.ca), ("cert", &certs.client_cert), ("key", &certs.client_key)] {
            config[format!("{side}-{flag}")] = json!(file);
        }
    }
    configure(&shell, &config).await?;
    link.primary.put("/shop/price", "1").await?;
    shell.run("etcd-sync run 2>sync.log & etcd-sync-monitor 2>monitor.log &").await?;
    await_replication(link, &link.primary, &link.standby, "/shop/first").await?;
    Ok(shell)
}

/// Promotes the standby during a short outage of the primary.
async fn fail_over(shell: &Shell, link: &Link) -> Result<()> {
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    shell.run_expecting("etcd-sync failover", SWITCHED).await?;
    ensure_role(link, &link.standby, "primary").await?;
    link.primary.restart_all().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runbook_commands_abandon_a_run_switch_over_and_rejoin() -> Result<()> {
    let (link, _vips) = example_pair(true).await?;
    let shell = start_replication(&link).await?;
    shell.run_expecting("etcd-sync switchover --stop-writers-command=false", &[1, 2]).await?;
    let role = link.primary.get(&link.keys.role).await?.context("the failed run did not demote the primary")?;
    let run = std::str::from_utf8(&role.value)?.trim_start_matches("demoted:");
    let [list, show, abandon] = commands(&page("reference/recovery.md"), "journal-commands")?;
    shell.run_until(&list, run).await?;
    shell.run_until(&show.replace("RUN", run), "stop-writers").await?;
    shell.run(&abandon).await?;
    await_replication(&link, &link.primary, &link.standby, "/shop/second").await?;

    let [switchover] = commands(&page("switchover.md"), "planned-switchover")?;
    shell.run_expecting(&switchover, SWITCHED).await?;
    ensure_role(&link, &link.standby, "primary").await?;

    let manifest = "/etc/kubernetes/manifests/kube-apiserver.yaml";
    shell.run(&format!("touch {manifest}")).await?;
    shell.run_block(&page("way-back.md"), "stop-api-server").await?;
    shell.run(&format!("test ! -e {manifest}")).await?;
    shell.run_block(&page("way-back.md"), "rejoin-old-primary").await?;
    shell.run_block(&page("way-back.md"), "start-api-server").await?;
    shell.run(&format!("test -e {manifest}")).await?;
    await_replication(&link, &link.standby, &link.primary, "/shop/third").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runbook_commands_undo_and_discard_a_promotion() -> Result<()> {
    let (link, _vips) = example_pair(true).await?;
    let shell = start_replication(&link).await?;
    fail_over(&shell, &link).await?;
    let [preview, undo] = commands(&page("way-back.md"), "undo-promotion")?;
    shell.run(&preview).await?;
    shell.run_expecting(&undo, SWITCHED).await?;
    await_replication(&link, &link.primary, &link.standby, "/shop/second").await?;

    fail_over(&shell, &link).await?;
    link.standby.put("/shop/test", "1").await?;
    shell.run_block(&page("way-back.md"), "discard-promotion").await?;
    ensure!(link.standby.get("/shop/test").await?.is_none(), "the promoted cluster's write was not discarded");
    shell.run("test -s test.jsonl").await?;
    await_replication(&link, &link.primary, &link.standby, "/shop/third").await
}

#[tokio::test]
async fn runbook_commands_switch_and_verify_dns() -> Result<()> {
    let (shell, key) = (Shell::start(&[])?, Key::new("failover-key")?);
    let records = "global 1 IN A 10.0.0.10\n".to_owned();
    let zone = Zone::Primary { name: "example.test".into(), records, update: Some(key.name.clone()) };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let key_file = shell.home().join("tsig.key");
    key.write(&key_file)?;
    let config = json!({
        "domain": "global.example.test", "dns-address": ["10.1.0.10"], "dns-zone": "example.test",
        "dns-server": bind.address(), "dns-resolver": [bind.address()], "dns-tsig-key-file": key_file,
    });
    configure(&shell, &config).await?;
    let output = shell.run_block(&page("dns.md"), "switch-and-verify-dns").await?;
    ensure!(bind.lookup("global.example.test").await == [Ipv4Addr::new(10, 1, 0, 10)], "{output}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runbook_commands_restore_keys_and_fail_over_to_an_earlier_moment() -> Result<()> {
    const KEY: &str = "/shop/stock";
    let (link, _vips) = example_pair(true).await?;
    let shell = start_replication(&link).await?;
    link.primary.put(KEY, "1").await?;
    crate::rewind::await_recording(&link).await?;
    let delete = async || {
        let moment = format!("revision:{}", link.primary.revision().await?);
        link.primary.delete(KEY).await?;
        link.await_caught_up(WAIT_TIMEOUT).await.map(|()| moment)
    };
    let [list, restore, failover] = commands(&page("rewind.md"), "rewind")?;

    let moment = delete().await?;
    ensure!(shell.run(&list).await?.contains(KEY));
    // This link has no Kubernetes objects, and therefore no namespaces.
    shell.run(&restore.replace("14:02:10", &moment).replace("--namespace shop", "--below /shop/")).await?;
    ensure!(link.primary.get(KEY).await?.is_some(), "the key was not restored");

    let moment = delete().await?;
    shell.run_expecting(&failover.replace("14:02:10", &moment), SWITCHED).await?;
    ensure_role(&link, &link.standby, "primary").await?;
    ensure!(link.standby.get(KEY).await?.is_some(), "the standby was not rewound");
    Ok(())
}
