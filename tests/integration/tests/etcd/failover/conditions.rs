//! Conditions that are no risk, and so must not stop a failover.

use anyhow::ensure;
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::load::load;
use etcd_sync_harness::soak;
use etcd_sync_harness::tools::EtcdVersion;

use super::*;
use crate::waiting::{names, put, volume};

const EMERGENCY: [&str; 2] = ["--yes", "--accept-unchecked"];
const VOLUMES: &[u8] = b"/registry/persistentvolumes/";

/// A kubeconfig whose server has no scheme. Nothing listens there.
const WITHOUT_SCHEME: &str = "{apiVersion: v1, kind: Config, current-context: a, clusters: [{name: a, cluster: {server: '127.0.0.1:1'}}], \
     contexts: [{name: a, context: {cluster: a, user: a}}], users: [{name: a, user: {token: t}}]}";

/// A standby that has caught up, with some volumes waiting. No synchronizer runs.
async fn start_synchronized_link(standby: ClusterOptions, volumes: usize) -> Result<Link> {
    synchronize(Link::start(ClusterOptions::default(), standby).await?, volumes).await
}

async fn synchronize(link: Link, volumes: usize) -> Result<Link> {
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    for index in 0..volumes {
        put(&link.primary, volume(&format!("pv-{index:03}"), &"x".repeat(2_000), None)).await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());
    Ok(link)
}

async fn fail_over(link: &Link, more: &[&str]) -> Result<Output> {
    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let output = run(link, "failover", folder.path(), &[&EMERGENCY, more].concat()).await?;
    ensure!(output.is_complete(), "{output:?}");
    Ok(output)
}

/// Uses no TLS, which is the slowest case: the hung member accepts connections, so only a request timeout detects it.
#[tokio::test]
async fn hung_first_member_does_not_block_failover() -> Result<()> {
    let link = start_synchronized_link(ClusterOptions::three(), 0).await?;
    link.standby.pause_member(0)?;
    fail_over(&link, &[]).await?;
    link.standby.kill_member(0)?;
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn commands_succeed_despite_one_partitioned_member() -> Result<()> {
    let mut link = start_synchronized_link(ClusterOptions { tls: true, ..ClusterOptions::three() }, 0).await?;
    link.standby.isolate_member(0).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let commands = [
        ("status", &[][..]),
        ("check", &[]),
        ("preflight", &[]),
        ("repair", &["--dry-run"]),
        ("prune", &["--dry-run"]),
    ];
    let outputs = futures_util::future::try_join_all(commands.map(|(name, flags)| link.run(name, flags))).await?;
    for ((name, _), output) in commands.iter().zip(outputs) {
        // Preflight may report the member as a finding.
        ensure!(output.code == Some(0) || *name == "preflight" && output.code == Some(1), "{name}: {output:?}");
    }
    fail_over(&link, &[]).await?;
    link.standby.kill_member(0)?;
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn kubeconfig_without_scheme_does_not_block_failover() -> Result<()> {
    let (link, folder) = (start_synchronized_link(ClusterOptions::default(), 0).await?, tempfile::tempdir()?);
    let file = folder.path().join("workload");
    std::fs::write(&file, WITHOUT_SCHEME)?;
    fail_over(&link, &[&format!("--workload-kubeconfig={}", file.display())]).await?;
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn deferred_volume_activation_respects_etcd_transaction_limits() -> Result<()> {
    let standby = ClusterOptions { extra_args: vec!["--max-txn-ops=64".into()], ..ClusterOptions::default() };
    let link = start_synchronized_link(standby, 60).await?;
    fail_over(&link, &[]).await?;
    ensure!(names(&link.standby, VOLUMES).await?.len() == 60);
    Ok(())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn failover_uses_the_space_beyond_the_default_quota_on_etcd_3_5() -> Result<()> {
    let standby =
        ClusterOptions { version: EtcdVersion::V3_5, quota_bytes: Some(8 << 30), ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    // Fill the standby first. The failover reads all later history, which would block etcd for minutes.
    for part in 0..22 {
        let junk = (0..100).map(|index| (format!("/junk/{part}/{index}").into_bytes(), vec![b'x'; 1 << 20]));
        load(&link.standby.client(), junk.collect(), 1).await?;
    }
    let link = synchronize(link, 0).await?;
    let preflight = link.run("preflight", &["--verbose"]).await?;
    ensure!(preflight.contains_text("of its 8192 MiB quota"), "{preflight:?}");
    fail_over(&link, &[]).await?;
    ensure!(role(&link.standby, &link).await? == "primary");
    Ok(())
}

#[tokio::test]
async fn resync_paused_by_deletion_limit_does_not_block_failover() -> Result<()> {
    let link = start_synchronized_link(ClusterOptions::default(), 0).await?;
    let before = link.checkpoint().await?.context("it has streamed")?;
    link.primary
        .etcdctl(&["del", "/registry/configmaps/team-a/settings-0000", "/registry/configmaps/team-a/settings-0015"])
        .await?;
    link.primary.compact(link.primary.put("/elsewhere", "x").await?).await?;
    let daemon = link.daemon(&["--deletion-limit-count=5", "--deletion-limit-percent=5"])?;
    await_ready(&daemon, 503, "etcd-sync accept", WAIT_TIMEOUT).await?;
    let paused = link.checkpoint().await?.context("it has streamed")?;
    ensure!((paused.phase, paused.revision) == (Phase::Streaming, before.revision), "{paused:?}");
    let output = fail_over(&link, &[]).await?;
    ensure!(!output.contains_text("not consistent with any single revision"), "{output:?}");
    ensure!(names(&link.standby, b"/registry/configmaps/").await?.len() == 40);
    Ok(())
}

/// Flags for optional inputs, each of which is absent, missing or malformed.
fn unusable_inputs(random: &mut Random, folder: &Path) -> Result<Vec<String>> {
    let contents: [&[u8]; 5] = [b"", b"\xff\xfe\0\x01", b"{clusters: [", b"kind: Config\n", WITHOUT_SCHEME.as_bytes()];
    // Each input with the flags that it needs. Nothing listens at these addresses.
    let inputs: [(&str, &[&str]); 4] = [
        ("workload-kubeconfig", &[]),
        *random.pick(&[
            ("standby-kubeconfig", &[][..]),
            ("standby-api-token-file", &["--standby-api-server=https://127.0.0.1:1"]),
        ]),
        ("monitor-token-file", &["--monitor=http://127.0.0.1:1"]),
        (
            "dns-tsig-key-file",
            &[
                "--domain=global.example.test",
                "--dns-address=10.0.0.2",
                "--dns-zone=example.test",
                "--dns-server=127.0.0.1:1",
                "--dns-resolver=127.0.0.1:1",
            ],
        ),
    ];
    let mut flags = Vec::new();
    for (name, needed) in inputs {
        let file = folder.join(name);
        match random.range(0..5) {
            0 => continue,
            1 => {}
            2 => std::fs::create_dir(&file)?,
            _ => std::fs::write(&file, random.pick(&contents))?,
        }
        flags.push(format!("--{name}={}", file.display()));
        flags.extend(needed.iter().map(|&flag| flag.to_owned()));
    }
    Ok(flags)
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Dead(usize),
    Hung(usize),
    CutOff,
}

#[tokio::test]
async fn random_harmless_conditions_never_block_failover() -> Result<()> {
    let mut random = Random::new(soak::seed()?);
    for round in 0..soak::rounds(3, 24) {
        let limits = [
            format!("--max-txn-ops={}", random.pick(&[16, 32, 64, 128])),
            format!("--max-request-bytes={}", random.pick(&[64 << 10, 256 << 10, 1536 << 10])),
        ];
        let volumes = random.range(1..100);
        let (member, folder) = (random.range(0..3), tempfile::tempdir()?);
        let fault = [Fault::Dead(member), Fault::Hung(member), Fault::CutOff][round % 3];
        let tls = matches!(fault, Fault::CutOff) || random.one_in(2);
        let standby = ClusterOptions { extra_args: limits.to_vec(), tls, ..ClusterOptions::three() };
        let mut link = start_synchronized_link(standby, volumes).await?;
        // A local volume with the same name prevents the activation of pv-000.
        put(&link.standby, (volume("pv-000", "", None).0, volume("own", "own-disk", None).1)).await?;
        let mut flags = unusable_inputs(&mut random, folder.path())?;
        println!("round {round}: {fault:?}, {volumes} volumes, {limits:?}, {flags:?}");
        match fault {
            Fault::Dead(member) => link.standby.kill_member(member)?,
            Fault::Hung(member) => link.standby.pause_member(member)?,
            Fault::CutOff => link.standby.isolate_member(0).await?,
        }
        link.primary.kill_all()?;
        flags.extend(EMERGENCY.map(str::to_owned));
        let journal = if random.one_in(2) { folder.path() } else { Path::new("/proc/nowhere") };
        let output = run(&link, "failover", journal, &flags.iter().map(String::as_str).collect::<Vec<_>>()).await?;

        link.standby.kill_member(if matches!(fault, Fault::CutOff) { 0 } else { member })?;
        ensure!(role(&link.standby, &link).await? == "primary", "{output:?}");
        ensure!(names(&link.standby, VOLUMES).await?.len() == volumes, "{output:?}");
        ensure!(names(&link.standby, &link.keys.waiting_prefix).await? == ["pv-000"], "{output:?}");
        ensure!(
            output.contains_text("pv-000") && output.contains_text("already has its own volume with that name"),
            "{output:?}"
        );
    }
    Ok(())
}
