//! Commands report what the zone has afterwards, name the real cause of a rejection, and harm no other name.

use std::path::Path;

use anyhow::{Result, ensure};
use etcd_sync_harness::bind::Key;
use etcd_sync_harness::daemon::run_program;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::{soak, tools};

use super::authoritative::Vendor;
use super::program::shell;
use super::resolver::Cache;
use super::setup::{Case, DOMAIN, Layout, Method, NEW_ADDRESS, OLD_ADDRESS, PRIMARY, Setup};
use super::{assert_exit, dns};

fn vendors() -> &'static [Vendor] {
    &[Vendor::Bind, Vendor::Knot, Vendor::PowerDns][..soak::rounds(1, 3)]
}

#[tokio::test]
async fn switch_to_the_present_address_sets_the_ttl() -> Result<()> {
    for &vendor in vendors() {
        let mut setup = Setup::start(Case { vendor, ..Case::with_bind(Layout::Plain, Method::Update) }).await?;
        let address = format!("--dns-address={OLD_ADDRESS}");
        for (method, ttl) in [(Method::Command, 3600), (Method::Update, 60)] {
            setup.case.method = method;
            let output = dns("switch", &setup.flags(&["--yes", &address, &format!("--dns-ttl={ttl}")]), &[]).await?;
            assert_exit(&output, 0, &[]);
            // Without the flag, the TTL stays.
            assert_exit(&dns("switch", &setup.flags(&[&address]), &[]).await?, 0, &[]);
            ensure!(setup.records().await?.contains(&format!("{DOMAIN}. {ttl} IN A {OLD_ADDRESS}")), "{output:?}");
        }
        setup.case.method = Method::Command;
        let flags = setup.flags(&["--yes", &address, "--dns-ttl=30", "--dns-command=true", "--dns-verify-timeout=0"]);
        assert_exit(&dns("switch", &flags, &[]).await?, 1, &["returns a TTL of 60 s, not 30 s"]);
    }
    Ok(())
}

#[tokio::test]
async fn unreachable_secondary_is_only_named() -> Result<()> {
    let setup = Setup::start(Case::with_bind(Layout::UnreachableSecondary, Method::Update)).await?;
    let output = dns("switch", &setup.flags(&["--yes"]), &[]).await?;
    ensure!(output.code == Some(0) && output.contains_text("SILENT authoritative ns2.example.test"), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn new_domain_is_not_cached_as_missing() -> Result<()> {
    for &cache in &[Cache::Bind, Cache::Unbound, Cache::Dnsmasq][..soak::rounds(1, 3)] {
        let setup = Setup::start(Case { cache, ..Case::with_bind(Layout::LaggingSecondary, Method::Command) }).await?;
        let domain = "--domain=new.example.test";
        assert_exit(&dns("verify", &setup.flags(&[domain, "--dns-verify-timeout=0"]), &[]).await?, 1, &[]);
        assert_exit(&dns("switch", &setup.flags(&[domain, "--yes", "--dns-verify-timeout=60s"]), &[]).await?, 0, &[]);
    }
    Ok(())
}

#[tokio::test]
async fn secret_may_contain_a_space() -> Result<()> {
    let setup = Setup::start(Case::with_bind(Layout::Plain, Method::Update)).await?;
    let file = setup.folder.path().join("spaced-key").display().to_string();
    shell(&format!("named-checkconf {file}")).await?;
    assert_exit(&dns("switch", &setup.flags(&["--yes", &format!("--dns-tsig-key-file={file}")]), &[]).await?, 0, &[]);
    Ok(())
}

#[tokio::test]
async fn drill_refuses_names_that_look_unused_beside_a_wildcard() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for &vendor in vendors() {
        let mut setup = Setup::start(Case { vendor, ..Case::with_bind(Layout::OnlyWildcard, Method::Update) }).await?;
        let before = setup.records().await?;
        for method in [Method::Update, Method::Command] {
            setup.case.method = method;
            for (name, reason) in [("lb", "this name already exists"), ("drill.global", "would have none")] {
                let flags = setup.flags(&[&format!("--drill-name={name}.example.test")]);
                let output = link.run("drill", &flags.iter().map(String::as_str).collect::<Vec<_>>()).await?;
                ensure!(output.contains_text(reason) && setup.records().await? == before, "{vendor:?}: {output:?}");
            }
        }
    }
    Ok(())
}

#[tokio::test]
async fn failover_promotes_despite_dns_and_finishes_after_the_change_by_hand() -> Result<()> {
    let setup = Setup::start(Case::with_bind(Layout::Alias, Method::Update)).await?;
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/shop/settings", "first").await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.primary.kill_all()?;
    let journal = format!("--journal-folder={}", setup.folder.path().display());
    // The domain points at neither cluster, and cannot be updated.
    let flags = setup.flags(&["--yes", "--accept-unchecked", "--dns-from=10.9.9.9", &journal]);
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    let output = link.run("failover", &flags).await?;
    ensure!(link.standby.get(&link.keys.role).await?.is_some_and(|role| role.value == "primary"), "{output:?}");
    ensure!(output.contains_text(&format!("point {DOMAIN} at {NEW_ADDRESS} by hand")), "{output:?}");
    ensure!(output.contains_text("Change lb.example.test instead"), "{output:?}");
    let change = format!("server {PRIMARY}\ndelete lb.example.test A\nadd lb.example.test 60 A {NEW_ADDRESS}\nsend");
    shell(&format!("echo '{change}' | nsupdate -k {}", setup.key_file())).await?;
    let output = link.run("failover", &flags).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn rejection_names_the_key_or_the_clock() -> Result<()> {
    for &vendor in vendors() {
        let setup = Setup::start_zones(Case { vendor, ..Case::with_bind(Layout::Plain, Method::Update) }).await?;
        let mut flags = setup.flags(&["--yes"]);

        let program = tools::etcd_sync()?.display().to_string();
        let command = ["--exclude-monotonic", "-f", "+1h", &program, "dns", "switch"].map(str::to_owned);
        let arguments = [&command[..], &flags].concat();
        let output = run_program(Path::new("/usr/bin/faketime"), &arguments, &[], WAIT_TIMEOUT).await?;
        assert_exit(&output, 2, &["Correct the wrong clock"]);

        Key::new("failover-key")?.write(Path::new(&setup.key_file()))?;
        assert_exit(&dns("switch", &flags, &[]).await?, 2, &["TSIG key failover-key", "secret"]);

        flags.retain(|flag| !flag.starts_with("--dns-tsig-key-file"));
        assert_exit(&dns("switch", &flags, &[]).await?, 2, &["without a TSIG key", "--dns-tsig-key-file"]);
    }
    Ok(())
}
