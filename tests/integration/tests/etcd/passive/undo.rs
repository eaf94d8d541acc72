//! An undo that is interrupted while it waits for the new standby's programs.

use std::net::Ipv4Addr;
use std::process::Stdio;

use anyhow::{Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::clean_command;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools;

use super::switches::{FORCED, run};
use super::{API_SERVER, POD, await_settled, is_passive, pod, start_pair, status, stream};

const RUNNING_POD: &str = "/registry/pods/monitoring/prometheus";
const DOMAIN: &str = "global.example.com";
const OLD_PRIMARY: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 10);
const PROMOTED: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 10);

#[tokio::test]
async fn undo_restores_dns_before_the_programs_have_stopped_and_continues_after_a_kill() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let key_file = folder.path().join("tsig.key");
    let key = Key::new("failover-key")?;
    key.write(&key_file)?;
    let records = format!("global 60 IN A {OLD_PRIMARY}\n");
    let zone = Zone::Primary { name: "example.com".into(), records, update: Some(key.name.clone()) };
    let bind = Bind::start(&[key], &[zone]).await?;
    let dns = [
        format!("--domain={DOMAIN}"),
        format!("--dns-address={PROMOTED}"),
        "--dns-zone=example.com".to_owned(),
        format!("--dns-server={}", bind.address()),
        format!("--dns-resolver={}", bind.address()),
        format!("--dns-tsig-key-file={}", key_file.display()),
    ];
    let dns = dns.each_ref().map(String::as_str);
    let link = start_pair().await?;
    let _daemon = stream(&link, &["--run-namespace=monitoring"]).await?;
    let failover = run(&link, "failover", None, &[&FORCED[..], &dns].concat()).await?;
    ensure!(failover.is_complete() && bind.lookup(DOMAIN).await == [PROMOTED], "{failover:?}");
    // No kubelet ends this pod, so the undo waits for it.
    link.standby.put(POD, pod("ReplicaSet")).await?;
    link.standby.put_leased(API_SERVER, "").await?;

    let mut command = clean_command(&tools::etcd_sync()?, &[]);
    command.args(["undo", "--yes"]).args(link.flags(&dns)).stdout(Stdio::null()).stderr(Stdio::null());
    let mut undo = Process::spawn("etcd-sync undo", command)?;
    await_true("DNS is restored", WAIT_TIMEOUT, || async { Ok(bind.lookup(DOMAIN).await == [OLD_PRIMARY]) }).await?;
    ensure!(undo.exited()?.is_none(), "DNS has waited for the pod");
    undo.kill()?;
    link.expire_run_lock().await?;

    let situation = status(&link).await?["situation"].clone();
    ensure!(situation["protected"] == false && situation.to_string().contains("etcd-sync undo"), "{situation:#}");
    link.standby.delete(POD).await?;
    await_settled(&link).await?;
    let started = link.standby.put(RUNNING_POD, pod("ReplicaSet")).await?;

    // A failed change of DNS leaves the run unfinished too.
    bind.pause()?;
    let failed = link.run("undo", &[&dns[..], &["--dns-verify-timeout=0"]].concat()).await?;
    bind.resume()?;
    ensure!(failed.code == Some(3) && failed.contains_text("Then run `etcd-sync undo` again"), "{failed:?}");

    // The advised command continues the run without a question.
    let resumed = link.run("undo", &dns).await?;
    ensure!(resumed.code == Some(3) && resumed.contains_text("Continuing with the remaining steps"), "{resumed:?}");
    ensure!(resumed.contains_text("the domain points at the old primary again"), "{resumed:?}");
    let running = link.standby.get(RUNNING_POD).await?;
    ensure!(running.is_some_and(|pod| pod.mod_revision == started), "a pod that may run was ended");
    ensure!(is_passive(&link, &link.standby).await?);
    let journal = link.run("journal", &[]).await?;
    ensure!(journal.code == Some(0) && journal.contains_text("undo completed"), "{journal:?}");
    let again = link.run("undo", &["--yes"]).await?;
    ensure!(again.code == Some(1) && again.contains_text("was not promoted"), "{again:?}");
    Ok(())
}
