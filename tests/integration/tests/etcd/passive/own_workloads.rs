//! A copy ends or replaces no workload of the standby without a decision, and stays blocked wherever it is.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready};

use super::switches::{FORCED, run};
use super::{LEASE, await_hold, create_namespace, deploy, is_blocked, is_held, leader, start_pair, stream};

const WORKLOAD: &str = "/registry/deployments/dns/a";
const POD: &str = "/registry/pods/dns/a";
const QUESTION: &str = "in these namespaces: dns.";

/// Starts a pair in which each cluster has its own program in the namespace `dns`.
async fn start_with_both_programs(has_pod: bool) -> Result<Link> {
    let link = start_pair().await?;
    for (cluster, uid) in [(&link.primary, "primarys"), (&link.standby, "standbys")] {
        create_namespace(cluster, "dns", &format!("namespace-{uid}")).await?;
        deploy(cluster, "dns", uid, has_pod).await?;
    }
    Ok(link)
}

async fn has_copy(link: &Link) -> Result<bool> {
    Ok(link.standby.get(WORKLOAD).await?.is_some_and(|kv| String::from_utf8_lossy(&kv.value).contains("primarys")))
}

#[tokio::test]
async fn first_sync_waits_for_one_of_three_choices() -> Result<()> {
    for (flag, has_pod, expected) in [
        ("--exclude-namespace=dns", true, [false, true, false]),
        ("--block-namespace=dns", true, [true, false, true]),
        ("--block-namespace=*", false, [true, false, true]),
        ("--run-namespace=dns", true, [true, true, false]),
    ] {
        let link = start_with_both_programs(has_pod).await?;
        // A choice for another namespace decides nothing here.
        let other = ["--run-namespace=monitoring"];
        let plan = link.run("plan", &other).await?;
        ensure!(plan.code == Some(1) && plan.contains_text(QUESTION), "{plan:?}");
        let daemon = link.daemon(&other)?;
        await_ready(&daemon, 503, QUESTION, WAIT_TIMEOUT).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        ensure!(link.standby.get(&link.keys.role).await?.is_none() && !is_blocked(&link.standby, "dns").await?);

        let _daemon = stream(&link, &[flag]).await?;
        let has_pod = link.standby.get(POD).await?.is_some();
        assert_eq!([has_copy(&link).await?, has_pod, is_blocked(&link.standby, "dns").await?], expected, "{flag}");
    }
    Ok(())
}

#[tokio::test]
async fn wider_scope_asks_the_same_question() -> Result<()> {
    const OWN_LEASE: &str = "/registry/leases/dns/a";
    let link = start_with_both_programs(true).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.put(OWN_LEASE, leader(1)).await?;
    }
    stream(&link, &["--exclude-namespace=dns"]).await?.terminate(WAIT_TIMEOUT).await?;
    let daemon = link.daemon(&[])?;
    await_ready(&daemon, 503, QUESTION, WAIT_TIMEOUT).await?;
    // The holds that were in place are kept during the pause.
    for _ in 0..2 {
        link.standby.delete(LEASE).await?;
        await_hold(&link.standby, LEASE, true).await?;
    }
    ensure!(!has_copy(&link).await? && link.standby.get(POD).await?.is_some());
    ensure!(!is_held(&link.standby, OWN_LEASE).await?, "the standby's controller is held before the decision");
    daemon.terminate(WAIT_TIMEOUT).await?;

    let _daemon = stream(&link, &["--block-namespace=dns"]).await?;
    ensure!(is_held(&link.standby, OWN_LEASE).await?);
    Ok(())
}

#[tokio::test]
async fn hook_of_the_chart_asks_before_anything_is_written() -> Result<()> {
    let link = start_with_both_programs(true).await?;
    let before = link.standby.revision().await?;
    let refused = link.run("bootstrap", &[]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text(QUESTION), "{refused:?}");
    ensure!(refused.contains_text("these settings are below `config`"), "{refused:?}");
    ensure!(link.standby.revision().await? == before);
    for choice in ["--exclude-namespace=dns", "--block-namespace=dns", "--run-namespace=dns"] {
        let accepted = link.run("bootstrap", &[choice]).await?;
        ensure!(accepted.code == Some(0), "{choice}: {accepted:?}");
    }
    Ok(())
}

#[tokio::test]
async fn namespace_of_the_standby_runs_until_the_primary_has_one_of_that_name() -> Result<()> {
    let link = start_pair().await?;
    create_namespace(&link.standby, "dns", "own").await?;
    deploy(&link.standby, "dns", "standbys", true).await?;
    let daemon = stream(&link, &[]).await?;
    ensure!(!is_blocked(&link.standby, "dns").await? && link.standby.get(POD).await?.is_some());
    create_namespace(&link.standby, "later", "later").await?;
    await_true("it runs", WAIT_TIMEOUT, || async { Ok(!is_blocked(&link.standby, "later").await?) }).await?;

    create_namespace(&link.primary, "dns", "copy").await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.kill()?;
    ensure!(is_blocked(&link.standby, "dns").await?);
    Ok(())
}

#[tokio::test]
async fn copy_that_a_narrower_scope_leaves_behind_stays_blocked_until_it_is_deleted() -> Result<()> {
    for narrowing in ["--exclude-namespace=dns", "--rule=exclude * namespace=dns"] {
        let link = start_pair().await?;
        create_namespace(&link.primary, "dns", "dns").await?;
        deploy(&link.primary, "dns", "primarys", true).await?;
        stream(&link, &[]).await?.terminate(WAIT_TIMEOUT).await?;
        let before = link.standby.revision().await?;
        stream(&link, &[narrowing]).await?.terminate(WAIT_TIMEOUT).await?;
        // The standby's record remembers the copy.
        link.primary.delete(WORKLOAD).await?;
        let _daemon = stream(&link, &[narrowing]).await?;
        let history = link.standby_history(before + 1).await?;
        let policies = history.iter().filter(|event| event.key() == &super::block_keys("/registry/")[0]);
        ensure!(policies.count() == 0 && is_blocked(&link.standby, "dns").await?, "{narrowing}");

        link.standby.delete(WORKLOAD).await?;
        deploy(&link.standby, "dns", "standbys", false).await?;
        await_true("it runs", WAIT_TIMEOUT, || async { Ok(!is_blocked(&link.standby, "dns").await?) }).await?;
    }
    Ok(())
}

#[tokio::test]
async fn workload_that_a_rule_includes_in_an_excluded_namespace_waits_for_the_promotion() -> Result<()> {
    const INCLUDED: &str = "/registry/deployments/kube-system/a";
    let rule = "--rule=include deployments namespace=kube-system name=a";
    let link = start_pair().await?;
    deploy(&link.primary, "kube-system", "primarys", true).await?;
    stream(&link, &[rule, "--run-namespace=kube-system"]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(INCLUDED).await?.is_some());
    stream(&link, &[rule, "--run-namespace=none"]).await?.terminate(WAIT_TIMEOUT).await?;
    ensure!(link.standby.get(INCLUDED).await?.is_none() && !is_blocked(&link.standby, "kube-system").await?);
    ensure!(run(&link, "failover", None, &[&FORCED[..], &[rule]].concat()).await?.is_complete());
    ensure!(link.standby.get(INCLUDED).await?.is_some());
    Ok(())
}
