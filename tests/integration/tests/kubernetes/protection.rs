//! A standby without an API server is not protected, and its promotion is no recovery. No API server is configured.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::{KubePair, PairOptions};
use etcd_sync_harness::link::Link;

async fn await_status(link: &Link, first_line: &str, code: i32) -> Result<()> {
    await_until(first_line, WAIT_TIMEOUT, || async {
        let status = link.run("status", &["--fail"]).await?;
        Ok((status.code != Some(code) || !status.stdout.starts_with(first_line)).then_some(status.stdout))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_reports_no_recovery_until_an_api_server_answers() -> Result<()> {
    let pair = KubePair::start(PairOptions::new()).await?;
    let link = &pair.link;
    let daemon = pair.sync(&[]).await?;
    let monitor = link.monitor(&["--check-interval=2s"])?;
    let outcome = async {
        await_status(link, "STATE: replicating", 0).await?;
        pair.standby.kill_apiserver()?;
        await_status(link, "NOT PROTECTED: no API server runs on the standby", 1).await?;
        await_until("the monitor agrees", WAIT_TIMEOUT, || async {
            let (status, text) = monitor.http("/check?fail=1").await?;
            Ok((status != 409 || !text.contains("\nCONSISTENT: ")).then_some(text))
        })
        .await?;

        pair.primary.kill_apiserver()?;
        link.primary.kill_all()?;
        let first = link.run("failover", &["--yes"]).await?;
        ensure!(first.code == Some(3) && first.contains_text("NOW: Start the API servers"), "{first:?}");
        ensure!(first.contains_text("NOTHING WILL SERVE") && !first.contains_text("is complete"), "{first:?}");
        ensure!(!first.contains_text("address of the primary's API server"), "{first:?}");
        pair.standby.start_apiserver().await?;
        let second = link.run("failover", &["--yes"]).await?;
        ensure!(second.contains_text("The failover is complete"), "{second:?}");
        Ok(())
    };
    pair.explain(Some(&daemon), outcome.await)
}
