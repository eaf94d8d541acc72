//! Detection of inconsistent and unreachable etcd members.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common_etcd::{Auth, Etcd, Options};
use etcd_sync_core::etcd::members::Agreement;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys};
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;
use serde_json::Value;

/// A network without noticeable latency or bandwidth limit.
const FAST_NETWORK: NetworkProfile = NetworkProfile { round_trip: Duration::ZERO, bytes_per_second: 100_000_000 };

/// Writes one revision for each value to a temporary cluster, and saves its snapshot.
async fn snapshot(folder: &Path, name: &str, values: &[&str]) -> Result<std::path::PathBuf> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    for (key, value) in config_keys(values.len()).iter().zip(values) {
        cluster.put(key, value).await?;
    }
    let path = folder.join(name);
    cluster.snapshot_save(&path).await?;
    Ok(path)
}

/// Makes the last member of three hold another value than the others, at the same revision.
async fn diverge_last_member(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (same, other) =
        tokio::try_join!(snapshot(folder.path(), "same", &["a", "b"]), snapshot(folder.path(), "other", &["a", "X"]))?;
    cluster.restore_diverged(&[&same, &same, &other]).await
}

fn store(endpoints: Vec<String>) -> Result<Etcd> {
    Etcd::new(etcd_sync_pair::options(Side::Primary, endpoints)).context("a client")
}

fn agree(asked: usize) -> Agreement {
    Agreement::Agree { asked, not_asked: Vec::new() }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_are_discovered_and_compared_despite_compaction() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::three()).await?;
    for key in config_keys(20) {
        cluster.put(&key, "first").await?;
        cluster.put(&key, "second").await?;
    }
    let etcd = store(vec![cluster.endpoint(1)])?;
    assert_eq!(etcd.members_agree().await?, agree(3));
    cluster.compact(cluster.revision().await? - 5).await?;
    assert_eq!(etcd.members_agree().await?, agree(3));

    // An unreachable member is reported, and the others are still compared.
    cluster.kill_member(2)?;
    let down_endpoint = cluster.endpoint(2);
    // Wait for a possible leader election.
    await_until("the two that are left agree", WAIT_TIMEOUT, || async {
        Ok(match etcd.members_agree().await? {
            Agreement::Agree { asked: 2, not_asked } if not_asked.len() == 1 && not_asked[0].0 == down_endpoint => None,
            Agreement::Disagree { .. } => anyhow::bail!("they disagree"),
            other => Some(format!("{other:?}")),
        })
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn member_without_a_leader_reports_its_status_and_no_agreement() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::three()).await?;
    cluster.kill_member(1)?;
    cluster.kill_member(2)?;
    let etcd = store(vec![cluster.endpoint(0)])?;
    await_until("the status names no leader", WAIT_TIMEOUT, || async {
        Ok(match etcd.member_statuses().await.remove(0) {
            (_, Ok(status)) if status.leader == 0 => None,
            other => Some(format!("{other:?}")),
        })
    })
    .await?;
    // Without a quorum, there is no revision that all members must have.
    let agreement = etcd.members_agree().await;
    ensure!(agreement.as_ref().is_err_and(|error| error.to_string().contains("no quorum")), "{agreement:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_agree_during_writes_and_compactions() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::three()).await?;
    let etcd = cluster.store(Side::Primary)?;
    let keys = config_keys(50);
    let busy = async {
        for round in 0.. {
            for key in &keys {
                cluster.put(key, round.to_string()).await?;
            }
            cluster.compact(cluster.revision().await? - 7).await?;
        }
        anyhow::Ok(())
    };
    let compare = async {
        for _ in 0..8 {
            let agreement = etcd.members_agree().await?;
            ensure!(!matches!(agreement, Agreement::Disagree { .. }), "{agreement:?}");
        }
        Ok(())
    };
    tokio::select! {
        compared = compare => compared,
        busy = busy => busy,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn member_comparison_reports_load_balancer_and_does_not_bypass_it() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::three()).await?;
    diverge_last_member(&cluster).await?;
    // The client must use only the proxy, because members behind a load balancer may be firewalled or in another
    // network.
    let port = |index| -> Result<u16> {
        let endpoint: String = cluster.endpoint(index);
        Ok(endpoint.rsplit(':').next().context("a port")?.parse()?)
    };
    let balancer = Toxiproxy::start(port(0)?, FAST_NETWORK).await?;
    let etcd = store(vec![format!("http://127.0.0.1:{}", balancer.port())])?;
    let Agreement::NotCompared(reason) = etcd.members_agree().await? else { anyhow::bail!("members were asked") };
    ensure!(reason.contains("load balancer"), "{reason}");

    // One proxy for each member works like direct access.
    let another = Toxiproxy::start(port(2)?, FAST_NETWORK).await?;
    let proxies = [&balancer, &another].map(|proxy| format!("http://127.0.0.1:{}", proxy.port()));
    let agreement = store(proxies.to_vec())?.members_agree().await?;
    // Outliers are reported in the order of the member list.
    let Agreement::Disagree { majority, outliers: mut odd } = agreement else { anyhow::bail!("{agreement:?}") };
    odd.sort_unstable_by_key(|proxy| *proxy != proxies[0]);
    assert_eq!((majority, odd), (Vec::new(), proxies.to_vec()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_comparison_is_skipped_without_root_role() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions { auth: true, ..ClusterOptions::three() }).await?;
    assert_eq!(cluster.store(Side::Primary)?.members_agree().await?, agree(3));
    for args in [
        &["role", "add", "reader"][..],
        &["role", "grant-permission", "reader", "read", "", "--prefix"],
        &["user", "add", "reader:secret"],
        &["user", "grant-role", "reader", "reader"],
    ] {
        cluster.etcdctl(args).await?;
    }
    let password = tempfile::NamedTempFile::new()?;
    std::fs::write(password.path(), "secret")?;
    let auth = Some(Auth { user: "reader".into(), password_file: password.path().to_owned() });
    let etcd = Etcd::new(Options { auth, ..etcd_sync_pair::options(Side::Primary, cluster.endpoints()) })?;
    let Agreement::NotCompared(reason) = etcd.members_agree().await? else { anyhow::bail!("they were asked") };
    ensure!(reason.contains("role root"), "{reason}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn member_with_different_revisions_is_inconsistent() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::three()).await?;
    let folder = tempfile::tempdir()?;
    let (same, other) = tokio::try_join!(
        snapshot(folder.path(), "same", &["a", "b", "c"]),
        snapshot(folder.path(), "other", &["a", "b"])
    )?;
    cluster.restore_diverged(&[&same, &other, &same]).await?;
    let agreement = cluster.store(Side::Primary)?.members_agree().await?;
    let Agreement::Disagree { mut majority, outliers: odd } = agreement else { anyhow::bail!("{agreement:?}") };
    majority.sort_unstable();
    let mut expected = [cluster.endpoint(0), cluster.endpoint(2)];
    expected.sort_unstable();
    assert_eq!((&majority[..], odd), (&expected[..], vec![cluster.endpoint(1)]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn preflight_drill_and_monitor_name_inconsistent_member() -> Result<()> {
    let three = ClusterOptions { extra_args: vec!["--strict-reconfig-check=false".into()], ..ClusterOptions::three() };
    let mut link = Link::start(three, ClusterOptions::default()).await?;
    diverge_last_member(&link.primary).await?;
    let (odd, right) = (link.primary.endpoint(2), link.primary.endpoint(0));
    for command in ["preflight", "drill"] {
        let output = link.run(command, &["-o=json"]).await?;
        let document: Value = serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))?;
        let findings = match command {
            "preflight" => &document["findings"],
            _ => &document["drill"]["parts"][0]["trials"],
        };
        let found = findings.as_array().context("findings")?;
        let text = found.iter().find(|one| one["check"] == "members" || one["name"] == "members").context("no row")?;
        ensure!(text["level"] == "fail", "{command}: {text}");
        let text = text.to_string();
        ensure!(text.contains(&format!("{odd} differs from the majority")) && text.contains(&right), "{text}");
    }
    // Inconsistent members of the primary do not block a failover.
    let output = link.run("preflight", &["-o=json", "--for=failover"]).await?;
    let document: Value = serde_json::from_str(&output.stdout)?;
    let found = document["findings"].as_array().context("findings")?;
    let text = found.iter().find(|one| one["check"] == "members").context("no row")?;
    ensure!(text["level"] == "pass" && text["evidence"].to_string().contains("one member"), "{text}");

    let monitor = link.monitor(&["--members-check-interval=1s"])?;
    let shows = async |line: &str| {
        await_until(&format!("the monitor shows {line}"), WAIT_TIMEOUT, || async {
            let (_, page) = monitor.http("/metrics").await?;
            Ok((!page.lines().any(|one| one == line)).then_some(page))
        })
        .await
    };
    shows("etcd_sync_monitor_members_agree{side=\"primary\"} 0").await?;
    shows("etcd_sync_monitor_members_agree{side=\"standby\"} 1").await?;
    let line = monitor.wait_line("hold different data", WAIT_TIMEOUT).await?;
    ensure!(line.contains("ERROR") && line.contains(&odd), "{line}");

    // Replace the member as in docs/troubleshooting.md. The new member copies the leader's data, so first restart the
    // inconsistent member as a follower.
    link.primary.kill_member(2)?;
    for index in [0, 1] {
        await_until("the others have a leader", WAIT_TIMEOUT, || async {
            Ok((!link.primary.healthy(index).await).then(|| format!("member {index} serves nothing")))
        })
        .await?;
    }
    link.primary.restart_member(2).await?;
    link.primary.replace_member(2).await?;
    shows("etcd_sync_monitor_members_agree{side=\"primary\"} 1").await
}
