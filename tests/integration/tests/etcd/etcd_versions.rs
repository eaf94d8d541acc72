//! The oldest supported versions of etcd, and 3.7, whose key-only reads have no leases.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, single};
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::tools::EtcdVersion;
use tokio::net::{TcpListener, TcpStream};

async fn check_leased_keys_are_detected(primary: EtcdVersion, standby: EtcdVersion) -> Result<()> {
    let (gains_lease, local) = ("/registry/configmaps/team-a/settings-0000", "/registry/configmaps/team-a/local");
    let link = Link::start(single(primary), single(standby)).await?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(daemon.terminate(WAIT_TIMEOUT).await?.success());

    link.primary.put_leased(gains_lease, "leased").await?;
    link.standby.put_leased(local, "leased").await?;
    link.primary.compact(link.primary.put("/elsewhere", "x").await?).await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
    ensure!(link.standby.get(gains_lease).await?.is_none() && link.standby.get(local).await?.is_some());
    let check = link.run("check", &["-o", "json"]).await?;
    let report: serde_json::Value = serde_json::from_str(&check.stdout)?;
    ensure!(report["consistent"] == true && report["surplus"] == 0, "{check:?}");
    ensure!(!daemon.lines().iter().any(|line| line.contains("newest tested")), "{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn leased_keys_are_detected_on_etcd_3_7_primary() -> Result<()> {
    check_leased_keys_are_detected(EtcdVersion::V3_7, EtcdVersion::V3_6).await
}

#[tokio::test]
async fn leased_keys_are_detected_on_etcd_3_7_standby() -> Result<()> {
    check_leased_keys_are_detected(EtcdVersion::V3_6, EtcdVersion::V3_7).await
}

#[tokio::test]
async fn quota_of_etcd_3_5_is_read_from_its_metrics_or_given_or_assumed() -> Result<()> {
    let large = || ClusterOptions { quota_bytes: Some(8 << 30), ..single(EtcdVersion::V3_5) };
    let given = "--quota-backend-bytes=4GiB";
    for (standby, expected) in
        [(large().secured(), "of its 8192 MiB quota"), (single(EtcdVersion::V3_5), "of its 2048 MiB quota")]
    {
        let link = Link::start(ClusterOptions::default(), standby).await?;
        let plan = link.run("plan", &["--verbose", given]).await?;
        ensure!(plan.contains_text(expected), "{expected}: {plan:?}");
    }

    let link = Link::start(ClusterOptions::default(), large()).await?;
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let primary = format!("--primary-endpoints={}", link.primary.endpoint(0));
    let standby = format!("--standby-endpoints=http://{}", listener.local_addr()?);
    let _proxy = tokio::spawn(forward_only_grpc(listener, link.standby.endpoint(0).replace("http://", "")));
    for (flag, expected) in [(Some(given), "of its 4096 MiB quota"), (None, "of its (assumed) 2048 MiB quota")] {
        let args = ["plan", "--verbose", &primary, &standby].into_iter().chain(flag).map(String::from);
        let plan = run_command(&Vec::from_iter(args)).await?;
        ensure!(plan.contains_text(expected), "{expected}: {plan:?}");
    }

    // Behind such a proxy, the keys of the v2 API cannot be read.
    let primary = primary.replace("--primary-", "--standby-");
    let standby = standby.replace("--standby-", "--primary-");
    let output = run_command(&["preflight", "--all-keys", &primary, &standby].map(String::from)).await?;
    ensure!(output.contains_text("warn filtered it is not known whether the primary has keys of the v2"), "{output:?}");
    Ok(())
}

/// Closes the connections of HTTP/1 clients, like the client endpoint of k3s and RKE2.
async fn forward_only_grpc(listener: TcpListener, target: String) -> Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        let mut server = TcpStream::connect(&target).await?;
        tokio::spawn(async move {
            let mut first_byte = [0];
            client.peek(&mut first_byte).await?;
            ensure!(first_byte == *b"P", "this is not the preface of HTTP/2");
            Ok(tokio::io::copy_bidirectional(&mut client, &mut server).await?)
        });
    }
}

/// Replicates, checks that the preflight prints `expected`, switches over and rejoins.
async fn switch_over(primary: EtcdVersion, standby: EtcdVersion, expected: &str) -> Result<()> {
    let link = Link::start(single(primary), single(standby)).await?;
    let _daemon = link.daemon(&[])?;
    for key in config_keys(40) {
        link.primary.put(&key, "first").await?;
    }
    link.await_equal(WAIT_TIMEOUT).await?;
    let preflight = link.run("preflight", &["--verbose"]).await?;
    ensure!(preflight.contains_text("no member runs an unsupported version"), "{preflight:?}");
    ensure!(preflight.contains_text(expected), "{preflight:?}");
    let switchover = link.run("switchover", &["--yes", "--stop-writers-command=true"]).await?;
    ensure!(switchover.is_complete() && switchover.contains_text("nothing was lost"), "{switchover:?}");
    let rejoin = link.run("rejoin", &["--yes"]).await?;
    ensure!(rejoin.code == Some(0), "{rejoin:?}");
    Ok(())
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn oldest_3_6_standby_has_the_default_quota() -> Result<()> {
    switch_over(EtcdVersion::V3_5_21, EtcdVersion::V3_6_5, "of its 2048 MiB quota").await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn oldest_3_5_standby_takes_over() -> Result<()> {
    switch_over(EtcdVersion::V3_6_5, EtcdVersion::V3_5_21, "no key is missed").await
}
