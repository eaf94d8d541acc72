//! Runs the README's check and its DNS drill, and compares their output with the README.

use std::fs;

use anyhow::{Result, ensure};
use etcd_sync_harness::bind::Key;
use etcd_sync_harness::docs::{Shell, commands, readme, runbook};
use etcd_sync_harness::transcript::assert_matches_page;

use super::program::Program;
use crate::readme::{SWITCHED, await_replication, example_pair};

const NAME_SERVER: &str = "10.0.0.53";

async fn start_name_server(key: &Key) -> Result<Program> {
    let program = Program::new(NAME_SERVER)?;
    let head = "$TTL 60\n@ SOA ns1 admin 1 3 1 86400 1\n@ NS ns1\n";
    program.write("zone", &format!("{head}ns1 A {NAME_SERVER}\nglobal A 10.0.0.1\n"))?;
    let zone = format!(r#"zone "example.com" {{ type primary; file "zone"; allow-update {{ key {}; }}; }};"#, key.name);
    program.start_bind("dnssec-validation no;", &(key.text() + &zone), "example.com").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readme_quotes_the_check_and_the_drill() -> Result<()> {
    let (shell, (link, _vips)) = (Shell::start(&[])?, example_pair(false).await?);
    let key = Key::new("failover-key")?;
    let _name_server = start_name_server(&key).await?;
    key.write(&shell.home().join("tsig.key"))?;
    shell.run(&format!("echo 'nameserver {NAME_SERVER}' >/etc/resolv.conf")).await?;
    for number in 0..40 {
        link.primary.put(format!("/shop/price/{number}"), "1").await?;
    }
    shell.run_block(&readme(), "plain-pair").await?;
    await_replication(&link, &link.primary, &link.standby, "/shop/first").await?;
    shell.run_until("etcd-sync preflight", "Everything passed").await?;
    let output_of = async |command: &str| -> Result<String> {
        shell.run(&format!("{{ {command}\n}} >output")).await?;
        Ok(fs::read_to_string(shell.home().join("output"))?)
    };

    let [_, check] = commands(&readme(), "check-standby")?;
    shell.run("svc=127.0.0.1:8081").await?;
    shell.run_until(&check, "then only changes").await?;
    assert_matches_page(&readme(), "check", &output_of(&check).await?)?;

    let [key_file, settings, drill] = commands(&readme(), "dns-drill")?;
    shell.run(&key_file).await?;
    shell.run(&settings).await?;
    shell.run("export USER=ada HOSTNAME=bastion").await?;
    assert_matches_page(&readme(), "drill", &output_of(&drill).await?)?;
    let report: serde_json::Value = serde_json::from_slice(&fs::read(shell.home().join("drill.json"))?)?;
    ensure!(report["ready"] == true && report["partsNotRehearsed"] == 0, "{report}");

    let with_variable = output_of("ETCD_SYNC_DNS_TSIG_KEY_FILE=~/tsig.key etcd-sync drill --dns-ttl 5").await?;
    let warning = "would lack what this drill got from --dns-ttl, ETCD_SYNC_DNS_TSIG_KEY_FILE. Put that into /etc/";
    ensure!(Vec::from_iter(with_variable.split_whitespace()).join(" ").contains(warning), "{with_variable}");

    // The runbook's command switches the domain with nothing but the file.
    link.primary.kill_all()?;
    let [failover] = commands(&runbook(), "host-failover")?;
    shell.run_expecting(&failover, SWITCHED).await?;
    shell.run("etcd-sync dns verify --dns-verify-timeout 0s").await.map(drop)
}
