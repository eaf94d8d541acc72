//! A server that has both a zone and its parent accepts updates of the parent for the child's names, and hides them.

use anyhow::{Result, ensure};
use etcd_sync_harness::bind::Key;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;

use super::program::{Program, dig};
use super::setup::{DOMAIN, OLD_ADDRESS, PRIMARY, ZONE};

#[tokio::test]
async fn drill_with_the_parent_zone_leaves_no_record_and_names_the_right_zone() -> Result<()> {
    let key = Key::new("failover-key")?;
    let program = Program::new(PRIMARY)?;
    let head = format!("$TTL 60\n@ SOA ns1.{ZONE}. admin 1 3 1 86400 1\n@ NS ns1.{ZONE}.\n");
    program.write("parent", &format!("{head}ns1 A {PRIMARY}\nglobal NS ns1\n"))?;
    program.write("child", &format!("{head}@ A {OLD_ADDRESS}\n"))?;
    program.write("key", &key.text())?;
    let zone = |name, file| {
        format!(r#"zone "{name}" {{ type primary; file "{file}"; allow-update {{ key {}; }}; }};"#, key.name)
    };
    let zones = key.text() + &zone(ZONE, "parent") + &zone(DOMAIN, "child");
    let program = program.start_bind("recursion no; dnssec-validation no;", &zones, DOMAIN).await?;
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/shop/settings", "1").await?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    let drill = async |zone: &str| {
        let flags = [
            format!("--domain={DOMAIN}"),
            format!("--drill-name=drill.{DOMAIN}"),
            format!("--dns-zone={zone}"),
            format!("--dns-server={PRIMARY}"),
            format!("--dns-resolver={PRIMARY}"),
            format!("--dns-tsig-key-file={}/key", program.folder()),
        ];
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        link.run("drill", &[&flags[..], &["--dns-address=10.1.0.10", "--dns-verify-timeout=2s"]].concat()).await
    };
    let wrong = drill(ZONE).await?;
    ensure!(wrong.code == Some(1) && wrong.contains_text(&format!("Set --dns-zone {DOMAIN}")), "{wrong:?}");
    let right = drill(DOMAIN).await?;
    ensure!(right.stdout.lines().any(|line| line.contains("dns-remove") && line.ends_with("1 passed")), "{right:?}");
    for zone in [ZONE, DOMAIN] {
        let records = dig(PRIMARY, &format!("{zone} AXFR")).await?;
        ensure!(!records.is_empty() && !records.iter().any(|record| record.starts_with("drill.")), "{records:?}");
    }
    Ok(())
}
