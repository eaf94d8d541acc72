//! A run resumes with different flags after the promotion.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::ports;
use etcd_sync_model::journal::State;

use super::*;

/// An updatable name server, and a resolver that caches another server's answer.
pub struct DnsFixture {
    folder: tempfile::TempDir,
    pub bind: Bind,
    old: Bind,
    closed_port: u16,
}

impl DnsFixture {
    pub async fn new() -> Result<DnsFixture> {
        let folder = tempfile::tempdir()?;
        let key = Key::new("failover-key")?;
        key.write(&folder.path().join("key"))?;
        let zone =
            |update| Zone::Primary { name: "example.test".into(), records: "global 1 IN A 10.0.0.1\n".into(), update };
        let bind = Bind::start(std::slice::from_ref(&key), &[zone(Some(key.name.clone()))]).await?;
        Ok(DnsFixture { folder, bind, old: Bind::start(&[], &[zone(None)]).await?, closed_port: ports::free(1)?[0] })
    }

    /// Failover flags that point the domain at `address`. `server` selects a live name server, and `resolver` an
    /// up-to-date resolver.
    pub fn flags(&self, address: &str, server: bool, resolver: bool) -> Vec<String> {
        let server = if server { self.bind.address().to_string() } else { format!("127.0.0.1:{}", self.closed_port) };
        // The stale resolver is polled until the timeout.
        let (resolver, verify) = if resolver { (self.bind.address(), "60s") } else { (self.old.address(), "2s") };
        vec![
            "--yes".to_owned(),
            "--accept-unchecked".to_owned(),
            "--domain=global.example.test".to_owned(),
            format!("--dns-address={address}"),
            "--dns-ttl=1".to_owned(),
            "--dns-zone=example.test".to_owned(),
            format!("--dns-server={server}"),
            format!("--dns-resolver={resolver}"),
            format!("--dns-verify-timeout={verify}"),
            format!("--dns-tsig-key-file={}", self.folder.path().join("key").display()),
        ]
    }

    pub async fn failover(&self, link: &Link, flags: &[String]) -> Result<Output> {
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        let output = run(link, "failover", self.folder.path(), &flags).await?;
        assert_fits(&output.stdout)?;
        Ok(output)
    }

    async fn points_at(&self) -> Vec<Ipv4Addr> {
        self.bind.lookup("global.example.test").await
    }
}

fn words(output: &Output) -> String {
    output.stdout.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The name server was lost with the old site, and the address was wrong too.
#[tokio::test]
async fn changed_flags_on_resume_are_reported_and_journaled() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let dns = DnsFixture::new().await?;
    link.primary.kill_all()?;
    let output = dns.failover(&link, &dns.flags("10.0.0.9", false, true)).await?;
    ensure!(output.code == Some(1) && output.stdout.contains("stopped at dns-switch"), "{output:?}");
    ensure!(role(&link.standby, &link).await? == "primary");
    let output = dns.failover(&link, &dns.flags("10.0.0.2", true, true)).await?;
    ensure!(output.is_complete(), "{output:?}");
    for part in [
        "dns-switch has changed and runs again (before: point global.example.test at 10.0.0.9,",
        "dns-verify has changed",
    ] {
        ensure!(words(&output).contains(part), "no {part:?} in {}", output.stdout);
    }
    ensure!(dns.points_at().await == [Ipv4Addr::new(10, 0, 0, 2)]);
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed && runs[0].replanned.len() == 2, "{runs:?}");
    let shown = run(&link, "journal", Path::new("/nowhere"), &[&runs[0].id]).await?;
    ensure!(words(&shown).contains("(before: point global.example.test at 10.0.0.9,"), "{shown:?}");
    assert_fits(&shown.stdout)
}

/// A completed DNS step must not count for a different address.
#[tokio::test]
async fn a_domain_that_was_switched_is_switched_again_to_another_address() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let dns = DnsFixture::new().await?;
    link.primary.kill_all()?;
    let output = dns.failover(&link, &dns.flags("10.0.0.9", true, false)).await?;
    ensure!(output.code == Some(1) && output.stdout.contains("stopped at dns-verify"), "{output:?}");
    ensure!(dns.points_at().await == [Ipv4Addr::new(10, 0, 0, 9)]);
    let output = dns.failover(&link, &dns.flags("10.0.0.2", true, true)).await?;
    ensure!(output.is_complete(), "{output:?}");
    let printed = words(&output);
    ensure!(printed.contains("dns-switch has changed") && printed.contains("runs again"), "{}", output.stdout);
    ensure!(dns.points_at().await == [Ipv4Addr::new(10, 0, 0, 2)], "the old address stayed");
    let runs = journal(&link).await?;
    ensure!(runs.len() == 1 && runs[0].state == State::Completed, "{runs:?}");
    let ended =
        runs[0].steps.iter().filter(|record| record.step == Step::DnsSwitch && record.outcome.is_some()).count();
    ensure!(ended == 2 && step_outcomes(&runs[0]).contains(&"dns-verify: done".to_owned()), "{runs:?}");
    let promoted = runs[0].steps.iter().filter(|record| record.step == Step::Promote).count();
    ensure!(promoted == 1, "it was promoted again: {runs:?}");
    Ok(())
}

/// Files that only later steps need are unreadable. The promotion proceeds, and those steps are listed as manual.
#[tokio::test]
async fn unreadable_files_do_not_block_promotion() -> Result<()> {
    let (link, _daemon) = start_caught_up_link().await?;
    let dns = DnsFixture::new().await?;
    link.primary.kill_all()?;
    let mut flags = dns.flags("10.0.0.2", true, true);
    flags.retain(|flag| !flag.starts_with("--dns-tsig-key-file"));
    flags.push("--dns-tsig-key-file=/nowhere/key".to_owned());
    flags.push("--standby-kubeconfig=/nowhere/kubeconfig".to_owned());
    let output = dns.failover(&link, &flags).await?;
    ensure!(role(&link.standby, &link).await? == "primary", "{output:?}");
    ensure!(output.code == Some(3), "{output:?}");
    let printed = words(&output);
    let (_, left) = printed.split_once("LEFT TO YOU").context("a list of what is left")?;
    for file in ["/nowhere/key", "/nowhere/kubeconfig"] {
        ensure!(printed.contains(file), "{file}: {output:?}");
    }
    ensure!(left.contains("Point your domain"), "{left}");
    Ok(())
}
