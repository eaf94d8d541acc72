//! Copies and comparisons with the `RangeStream` of etcd 3.7.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_etcd::RangeStreams;
use etcd_sync_core::etcd::pager::{Backlog, Pager, PagerOptions, RangePage};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::{WAIT_TIMEOUT, single};
use etcd_sync_harness::link::{Link, registry};
use etcd_sync_harness::load::{Writer, WriterOptions, load};
use etcd_sync_harness::tools::EtcdVersion::{V3_6, V3_7};
use etcd_sync_pair::Side;

async fn fill(cluster: &Cluster, count: usize, value_bytes: impl Fn(usize) -> usize) -> Result<Vec<Bytes>> {
    let keys: Vec<Bytes> = (0..count).map(|number| format!("/registry/configmaps/apps/{number:05}").into()).collect();
    let items = keys.iter().enumerate().map(|(number, key)| (key.to_vec(), vec![b'v'; value_bytes(number)]));
    load(&cluster.client(), items.collect::<Vec<_>>(), 4).await?;
    Ok(keys)
}

/// The number of streams that etcd has started.
async fn started_stream_count(cluster: &Cluster) -> Result<u64> {
    let url = format!("{}/metrics", cluster.endpoint(0));
    let page = tokio::process::Command::new("curl").args(["-sSf", "--noproxy", "*", &url]).output().await?.stdout;
    let page = String::from_utf8(page)?;
    let line = page.lines().find(|line| line.starts_with(r#"grpc_server_started_total{grpc_method="RangeStream""#));
    Ok(line.and_then(|line| line.rsplit(' ').next()).context("etcd has no such metric")?.parse()?)
}

/// Reads everything with a pager, and calls `interrupt` after the first chunk. Returns the pages, and whether each was a chunk.
async fn read_all(
    cluster: &Cluster,
    keys_only: bool,
    interrupt: impl AsyncFnOnce() -> Result<()>,
) -> Result<Vec<(RangePage, bool)>> {
    let (etcd, open, mut interrupt) = (cluster.store(Side::Primary)?, RangeStreams::default(), Some(interrupt));
    let mut pager = Pager::new(&[registry()], PagerOptions { keys_only, part_keys_max: 500, ..Default::default() });
    pager.use_streams();
    let mut pages = Vec::new();
    while let Some((id, request)) = pager.next_read(Backlog::default()) {
        let chunk = open.next(&etcd, id.stream(), &request, 0).await;
        let is_chunk = chunk.is_some();
        let page = if let Some(chunk) = chunk { chunk } else { etcd.read(request).await? };
        pages.extend(pager.on_response(id, page, 0).map(|page| (page, is_chunk)));
        if let Some(interrupt) = interrupt.take_if(|_| is_chunk) {
            interrupt().await?;
        }
    }
    Ok(pages)
}

fn keys_of(pages: &[(RangePage, bool)]) -> Vec<Bytes> {
    pages.iter().flat_map(|(page, _)| &page.kvs).map(|kv| kv.key.clone()).collect()
}

#[tokio::test]
async fn a_stream_continues_from_its_last_key_after_a_compaction() -> Result<()> {
    let cluster = Cluster::start(single(V3_7)).await?;
    // Load far more data than etcd can send ahead, so that the stream is unfinished at the compaction.
    let mut keys = fill(&cluster, 2_500, |_| 8_000).await?;
    let last = keys.pop().context("no key")?;
    let pages = read_all(&cluster, false, async || cluster.compact(cluster.delete(&last).await?).await).await?;
    ensure!(keys_of(&pages) == keys);
    ensure!(pages[1..].iter().all(|(_, is_chunk)| *is_chunk) && started_stream_count(&cluster).await? == 2);
    let newest = cluster.revision().await?;
    ensure!(pages[2].0.revision < newest && pages[pages.len() - 1].0.revision == newest);
    Ok(())
}

#[tokio::test]
async fn reads_fall_back_to_paging_on_oversized_chunk_or_older_etcd() -> Result<()> {
    for version in [V3_7, V3_6] {
        let cluster = Cluster::start(single(version)).await?;
        let keys = fill(&cluster, 2_600, |number| if number < 1_700 { 10 } else { 8_000 }).await?;
        let pages = read_all(&cluster, false, async || Ok(())).await?;
        ensure!(keys_of(&pages) == keys);
        ensure!(pages[1].1 == (version == V3_7) && !pages[pages.len() - 1].1, "{version:?}");
    }
    Ok(())
}

#[tokio::test]
async fn keys_only_reads_use_pagination_and_include_lease_ids() -> Result<()> {
    const LEASED: &str = "/registry/configmaps/apps/leased";
    let cluster = Cluster::start(single(V3_7)).await?;
    fill(&cluster, 2_500, |_| 10).await?;
    let granted = cluster.etcdctl(&["lease", "grant", "3600"]).await?;
    cluster.etcdctl(&["put", "--lease", granted.split(' ').nth(1).context("no lease")?, LEASED, "v"]).await?;
    let pages = read_all(&cluster, true, async || Ok(())).await?;
    ensure!(pages.iter().all(|(_, is_chunk)| !is_chunk));
    let kvs = pages.iter().flat_map(|(page, _)| &page.kvs);
    ensure!(kvs.filter(|kv| kv.lease != 0).map(|kv| &kv.key).eq([LEASED]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn first_sync_and_check_use_range_streams_unless_disabled() -> Result<()> {
    let link = Link::start(single(V3_7), single(V3_6)).await?;
    let keys = fill(&link.primary, 7_000, |_| 100).await?;
    let options = WriterOptions { per_second: 100.0, delete_percent: 30, ..WriterOptions::new(keys[..500].to_vec()) };
    let writer = Writer::start(link.primary.client(), options);
    let daemon = link.daemon(&["--primary-compression=gzip"])?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    writer.stop().await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure!(started_stream_count(&link.primary).await? == 1);

    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.delete(&keys[6_900]).await?;
    for flag in ["--range-stream=auto", "--range-stream=off"] {
        let check = link.run("check", &["--deep", "--primary-compression=none", flag]).await?;
        ensure!(check.contains_text("apps/06900"), "{check:?}");
        ensure!(started_stream_count(&link.primary).await? == 2, "{flag}");
    }
    Ok(())
}
