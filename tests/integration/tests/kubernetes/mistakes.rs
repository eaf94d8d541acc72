//! Common setup mistakes are always reported with their cause and remedy.

use anyhow::{Result, ensure};
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::sites::{API_PORT, ETCD_PORT, Sites};

/// Attempts per command, because a race can occasionally hide the cause.
const TRIES: usize = 12;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn setup_mistakes_are_reported_with_their_cause() -> Result<()> {
    let sites = Sites::start().await?;
    let etcd = &sites.pair.link.primary;
    let certs = etcd.certs().expect("it has certificates");
    let vip = sites.primary.vip.address();
    let at = |port: u16| format!("--primary-endpoints=https://{vip}:{port}");
    let flag = |name: &str, path: &std::path::Path| format!("--primary-{name}={}", path.display());
    let (ca, cert, key) = (flag("cacert", &certs.ca), flag("cert", &certs.client_cert), flag("key", &certs.client_key));
    let api_ca = flag("cacert", &sites.pair.primary.authority_file());
    let expired = [flag("cert", &certs.expired_cert), flag("key", &certs.expired_key)];
    for (what, flags, words) in [
        (
            "the API server's port",
            vec![at(API_PORT), ca.clone(), cert.clone(), key.clone()],
            "this is an API server's port, and etcd's is 2379",
        ),
        (
            "the same, with its CA",
            vec![at(API_PORT), api_ca, cert.clone(), key.clone()],
            "like a web server, not like etcd",
        ),
        (
            "an expired certificate",
            [vec![at(ETCD_PORT), ca.clone()], expired.to_vec()].concat(),
            "the client certificate expired on",
        ),
        ("no certificate", vec![at(ETCD_PORT), ca.clone()], "set --primary-cert and --primary-key"),
        (
            "http",
            vec![format!("--primary-endpoints=http://{vip}:{ETCD_PORT}")],
            "whether the endpoint is http or https",
        ),
    ] {
        for _ in 0..TRIES {
            let mut args = vec!["plan".to_owned()];
            args.extend(sites.pair.link.standby.flags(etcd_sync_pair::Side::Standby));
            args.extend(flags.iter().cloned());
            let output = run_command(&args).await?;
            ensure!(output.code == Some(2) && output.stderr.contains(words), "{what}: {output:?}");
            ensure!(output.stderr.trim().lines().count() == 1, "{what}: it says more than one thing: {output:?}");
        }
    }
    Ok(())
}
