//! Runs that one release starts and another resumes.

use std::net::Ipv4Addr;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::put_all;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_model::journal::{Command, State, Step};
use etcd_sync_pair::compat::records;

use crate::build::{Build, json};
use crate::{FIFTH, FOURTH, SIXTH, THIRD};

const SECRET: &str = "secret-argument";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn earlier_releases_and_current_build_resume_each_others_switchover() -> Result<()> {
    let current = Build::current()?;
    for release in [THIRD, FOURTH, FIFTH, SIXTH] {
        let earlier = Build::of_release(release)?;
        alternate_attempts(&earlier, &current).await.context(release)?;
        alternate_attempts(&current, &earlier).await.context(release)?;
    }
    Ok(())
}

/// `first` stops before the promotion, `second` stops after it, and `first` completes the run with other DNS flags.
async fn alternate_attempts(first: &Build, second: &Build) -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_all(&link.primary, &config_keys(20)).await?;
    // By default, a new link is passive, and the earlier releases refuse to promote it.
    let _daemon = first.start_caught_up_daemon(&link, &["--state-format=3"]).await?;
    let folder = tempfile::tempdir()?;
    let (key_file, stopped) = (folder.path().join("key"), folder.path().join("stopped"));
    let key = Key::new("switchover-key")?;
    key.write(&key_file)?;
    let zone = Zone::Primary {
        name: "example.test".into(),
        records: "global 1 IN A 10.0.0.1\n".into(),
        update: Some(key.name.clone()),
    };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let flags = [
        "--yes",
        "--output=json",
        &format!("--stop-writers-command=test -e {} && true {SECRET}", stopped.display()),
        "--domain=global.example.test",
        "--dns-address=10.0.0.2",
        "--dns-from=10.0.0.1",
        "--dns-ttl=1",
        "--dns-zone=example.test",
        &format!("--dns-authoritative={}", bind.address()),
        &format!("--dns-resolver={}", bind.address()),
    ];
    let attempt = async |build: &Build, dns_flags: &[&str], next: Option<Step>| {
        let output = build.run(&link, "switchover", &[&flags[..], dns_flags].concat()).await?;
        let report = json(&output)?;
        ensure!(report["run"].is_object() && report["next"].as_str() == next.map(Step::name), "{output:?}");
        ensure!(!output.stdout.contains(SECRET), "{output:?}");
        anyhow::Ok(())
    };

    let failing_dns = format!("--dns-command=false {SECRET}");
    attempt(first, &[&failing_dns], Some(Step::StopWriters)).await?;
    std::fs::write(&stopped, "")?;
    attempt(second, &[&failing_dns], Some(Step::DnsSwitch)).await?;
    let server = format!("--dns-server={}", bind.address());
    attempt(first, &[&server, &format!("--dns-tsig-key-file={}", key_file.display())], None).await?;
    ensure!(bind.lookup("global.example.test").await == [Ipv4Addr::new(10, 0, 0, 2)]);

    let journal = second.json(&link, "journal", &[]).await?;
    let run = records::run(journal["runs"][0]["run"].to_string().as_bytes())?;
    ensure!(run.state == State::Completed && run.attempts.len() == 3, "{journal:#}");
    ensure!(run.replanned.iter().map(|change| change.step).eq([Step::DnsSwitch]), "{journal:#}");
    for &step in Command::Switchover.steps() {
        let expected = if matches!(step, Step::Preflight | Step::StopWriters | Step::DnsSwitch) { 2 } else { 1 };
        ensure!(run.steps.iter().filter(|record| record.step == step).count() == expected, "{step:?}: {journal:#}");
    }
    Ok(())
}
