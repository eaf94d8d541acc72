//! Rolling replacement of replicas, and trace export. `etcd-sync/crates/pair/tests` tests the real releases.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT, put_all};
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::load::{Writer, WriterOptions};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_replaced_under_load() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let keys = config_keys(200);
    put_all(&link.primary, &keys).await?;
    let writer = Writer::start(link.primary.client(), WriterOptions::new(keys));
    let mut leader = link.daemon(&[])?;
    leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    for _ in 0..2 {
        // As a Deployment rolls: the new pod is ready before the old one goes.
        let next = link.daemon(&[])?;
        await_ready(&next, 200, "standing by", WAIT_TIMEOUT).await?;
        leader.terminate(WAIT_TIMEOUT).await?;
        leader = next;
        await_ready(&leader, 200, "caught up", WAIT_TIMEOUT).await?;
        link.await_checkpoint_reaches(link.primary.revision().await? + 50, WAIT_TIMEOUT).await?;
        ensure!(!leader.lines().iter().any(|line| line.contains("paused")), "{}", leader.tail());
    }
    // A later release may add a field within a format.
    leader.terminate(WAIT_TIMEOUT).await?;
    let mut checkpoint = serde_json::to_value(link.checkpoint().await?)?;
    checkpoint["added_later"] = true.into();
    link.standby.put(&link.keys.checkpoint, checkpoint.to_string()).await?;
    let _leader = link.daemon(&[])?;
    link.await_checkpoint_reaches(link.primary.revision().await? + 50, WAIT_TIMEOUT).await?;
    writer.stop().await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.verify(&Keys::new()).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn traces_reach_a_collector_without_keys_or_values() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/secrets/apps/marker", "marker").await?;
    let collector = TcpListener::bind("127.0.0.1:0").await?;
    let daemon = link.daemon(&[&format!("--otlp-endpoint=http://{}", collector.local_addr()?), "--detail"])?;
    let (sender, mut exports) = mpsc::unbounded_channel();
    let service = service_fn(move |request: Request<Incoming>| {
        let sender = sender.clone();
        async move {
            let path = request.uri().path().to_owned();
            let body = request.collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            let _ = sender.send(format!("{path} {}", String::from_utf8_lossy(&body)));
            Ok::<_, !>(Response::new(Empty::<Bytes>::new()))
        }
    });
    let (stream, _) = timeout(WAIT_TIMEOUT, collector.accept()).await.with_context(|| daemon.tail())??;
    tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), service));
    let mut all = String::new();
    while !["trace.v1.TraceService/Export", "service.name", "commit", "limit"].iter().all(|word| all.contains(word)) {
        all += &timeout(WAIT_TIMEOUT, exports.recv()).await?.context("the connection ended")?;
    }
    ensure!(!all.contains("marker"), "{all}");
    Ok(())
}
