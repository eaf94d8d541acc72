//! Replication from a primary that accepts no inbound connections.

mod faults;
mod listener;
mod pair;
mod slots;
mod switches;

use std::fs::read_to_string;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY, STANDBY};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{config_map, namespace, secret};
use etcd_sync_harness::link::await_ready;
use serde_json::json;
use tokio::time::sleep;

use self::pair::{Pair, request_timeout};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn standby_replicates_through_tunnel_and_can_fail_over_while_tunnel_is_down() -> Result<()> {
    let mut pair = Pair::start().await?;
    let outcome = steps(&mut pair).await;
    outcome.with_context(|| pair.hub.tail() + &pair.agent.tail())
}

async fn steps(pair: &mut Pair) -> Result<()> {
    pair.primary.api().create(&namespace("shop")).await?;
    faults::write(pair, "first").await?;
    pair.await_tunnel().await?;
    bootstrap_fetches_its_credentials(pair).await.context("bootstrap")?;
    listener::only_the_certificate_of_the_cluster_is_accepted(pair).await.context("certificates")?;
    listener::requests_are_limited(pair).await.context("limits")?;
    an_idle_tunnel_stays_open(pair).await.context("idle")?;
    faults::a_second_websocket_replaces_only_a_silent_one(pair).await.context("second WebSocket")?;
    faults::the_cluster_is_deleted(pair).await.context("deleted cluster")?;

    let daemon = Daemon::start_program(&pair.program, &pair.flags(), &[])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let replicating = async {
        preflight_needs_the_proxy(pair).await.context("preflight")?;
        faults::replication_recovers_after_a_network_outage(pair).await?;
        faults::the_programs_are_killed(pair).await?;
        faults::the_hub_loses_its_lease(pair).await.context("lost Lease")?;
        let readers = the_monitor_and_the_catalog_read_the_primary(pair).await.context("monitor and catalog")?;
        pair.hub.stop().await?;
        for reader in [&daemon, &readers.0, &readers.1.process] {
            reader
                .wait_line(&format!("the proxy https://{} is unreachable", pair.listener.address), WAIT_TIMEOUT)
                .await?;
        }
        drop(readers);
        switches::a_failover_needs_confirmation_but_no_hub(pair).await.context("failover")?;
        switches::the_failover_is_undone(pair).await.context("undo")?;
        switches::a_switchover_loses_nothing(pair).await.context("switchover")?;
        switches::the_old_primary_rejoins(pair).await.context("rejoin")
    };
    replicating.await.with_context(|| daemon.tail())
}

/// As in the chart, the Job has only a token and a fingerprint. It gets the CAs from the API server, and then checks etcd.
async fn bootstrap_fetches_its_credentials(pair: &Pair) -> Result<()> {
    let certs = pair.kube.link.primary.certs().context("no TLS")?;
    let mut root_ca = config_map("kube-system", "kube-root-ca.crt", &[]);
    root_ca["data"] = json!({"ca.crt": read_to_string(pair.kube.primary.authority_file())?});
    let mut etcd_ca = secret("shop", "site-etcd", &[]);
    etcd_ca["metadata"]["labels"] = json!({"cluster.x-k8s.io/cluster-name": "site"});
    etcd_ca["stringData"] = json!({"tls.crt": read_to_string(&certs.ca)?, "tls.key": read_to_string(&certs.ca_key)?});
    pair.primary.api().create_all(&[root_ca, etcd_ca]).await?;
    let (mut flags, fetched) =
        (pair.flags(), ["--primary-cacert", "--primary-cert", "--primary-key", "--active-cluster-cacert"]);
    flags.retain(|flag| !fetched.iter().any(|name| flag.starts_with(name)));
    let bootstrap = ["bootstrap", "--primary-ca-secret=ca", "--primary-client-secret=client"];
    let refused = pair.command(&bootstrap, flags.clone()).await?;
    let shown = refused.stderr.split_whitespace().find(|word| word.split(':').count() == 32);
    flags.push(format!("--active-cluster-fingerprint={}", shown.with_context(|| format!("{refused:?}"))?));
    let output = pair.command(&bootstrap, flags).await?;
    ensure!(output.code == Some(0) && output.contains_text("Found the CA of the primary's etcd"), "{output:?}");
    Ok(())
}

async fn preflight_needs_the_proxy(pair: &Pair) -> Result<()> {
    let direct = pair.command(&["preflight"], [&pair.etcd_flags[..], &pair.api_flags].concat()).await?;
    ensure!(direct.code != Some(0) && direct.contains_text("Connection refused"), "{direct:?}");
    let output = pair.succeeds(&["preflight", "--verbose", "--reviewed=revisions", "--reviewed=failover"]).await?;
    ensure!(output.contains_text("cannot tell a failed primary from a failed proxy"), "{output:?}");
    ensure!(output.contains_text(":2379: open") && output.contains_text("the clocks of 4 servers"), "{output:?}");
    Ok(())
}

async fn an_idle_tunnel_stays_open(pair: &Pair) -> Result<()> {
    let mark = pair.agent.process.mark();
    sleep(2 * request_timeout() + Duration::from_secs(1)).await;
    pair.proxy()?.connect(&pair.vip.address().to_string(), 2379).await?;
    ensure!(!pair.agent.process.lines()[mark..].iter().any(|line| line.contains("tunnel")));
    Ok(())
}

async fn the_monitor_and_the_catalog_read_the_primary(pair: &Pair) -> Result<(Daemon, Catalog)> {
    let mut flags = [&pair.etcd_flags[..], &pair.proxy_flags].concat();
    let monitor = Daemon::start_monitor("127.0.0.1", &flags, &[])?;
    flags.extend([format!("--primary-name={PRIMARY}"), format!("--standby-name={STANDBY}")]);
    let catalog = Catalog::start(Database::sqlite()?, "run", &flags, &[])?;
    await_ready(&monitor, 200, "answering", WAIT_TIMEOUT).await?;
    let (status, report) = monitor.http("/check").await?;
    ensure!(status == 200, "{report}");
    catalog.await_current(PRIMARY, &pair.kube.link.primary).await?;
    Ok((monitor, catalog))
}
