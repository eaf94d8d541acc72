//! One control plane is the parent of a real agent, and then of simulated clusters.

mod agent;
mod fifty;
mod parent;
mod responses;
mod untrusted;

use anyhow::{Context, Result};
use etcd_sync_harness::browser::{Browser, screenshots};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use self::parent::{Parent, TOKEN};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "runs in make soak"]
async fn link_status_appears_in_web_page_metrics_and_links_command() -> Result<()> {
    let mut parent = Parent::start().await?;
    assert!(parent.command(&[], 2).await?.starts_with("No links."));
    agent::link_status_matches_the_monitor(&mut parent).await.context("a real agent")?;
    host_names_are_checked_without_a_token(&parent).await?;
    let ranked = fifty::check_link_ranking(&parent).await.context("50 links")?;

    let mut browser = Browser::start(
        "fleet.mjs",
        &[
            format!("--url=http://127.0.0.1:{}", parent.hub.process.port()),
            format!("--token={TOKEN}"),
            format!("--order={}", ranked.join(",")),
            format!("--screenshots={}", screenshots(parent.folder.path()).display()),
        ],
    )?;
    browser.await_step("ranked").await?;
    untrusted::bad_links_affect_no_other_cluster(&mut parent).await.context("untrusted Links")?;
    browser.resume("untrusted").await?;
    browser.await_step("escaped").await?;
    links_are_unknown_while_the_api_server_is_down(&parent).await?;
    browser.resume("outage").await?;
    browser.await_step("done").await?;
    browser.await_success().await
}

async fn host_names_are_checked_without_a_token(parent: &Parent) -> Result<()> {
    let hub = parent.site.start_hub(&["--allowed-host=fleet.example"]).await?;
    for (host, status) in [("fleet.example", 200), ("127.0.0.1", 200), ("other.example", 403)] {
        let check = || async {
            let (mut stream, mut response) =
                (TcpStream::connect(("127.0.0.1", hub.process.port())).await?, String::new());
            stream
                .write_all(format!("GET /api/links HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").as_bytes())
                .await?;
            stream.read_to_string(&mut response).await?;
            Ok((!response.starts_with(&format!("HTTP/1.1 {status}"))).then_some(response))
        };
        hub.await_until(&format!("{host} gets {status}"), check).await?;
    }
    hub.stop().await
}

async fn links_are_unknown_while_the_api_server_is_down(parent: &Parent) -> Result<()> {
    parent.site.plane.kill_apiserver()?;
    assert_eq!(parent.command(&[], 2).await?, "");
    let withdrawn = parent.hub.await_until("the hub withdraws the links", || async {
        let metrics = parent.get("/metrics").await?;
        let is_unknown =
            metrics.contains("etcd_sync_fleet_links_known 0") && !metrics.contains("etcd_sync_fleet_link_");
        Ok((!is_unknown).then_some(metrics))
    });
    withdrawn.await
}
