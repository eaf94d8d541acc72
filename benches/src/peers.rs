//! The baselines: `etcdctl make-mirror`, and minimal clients that get the key ranges in advance.

use std::process::{Command, Stdio};

use anyhow::Result;
use bytes::Bytes;
use common_etcd::{Compression, Etcd, Options};
use etcd_sync_benches::data;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, successor};
use etcd_sync_core::etcd::request::{Op, Page, ReadRange, Txn};
use etcd_sync_harness::client::Client;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools::EtcdVersion;
use etcd_sync_pair::Side;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};

/// Puts per transaction and concurrent transactions, as in etcd-sync.
pub const TXN_PUTS: usize = 127;
pub const IN_FLIGHT: usize = 8;

/// Concurrent page reads that keep the standby busy, on loopback and over the slow link.
pub const PAGES_AT_ONCE: usize = 3;
pub const SLOW_LINK_PAGES_AT_ONCE: usize = 12;

/// Starts `etcdctl make-mirror`, which runs until it is killed.
pub fn make_mirror(primary: &str, standby: &Cluster) -> Result<Process> {
    let mut command = Command::new(EtcdVersion::V3_6.program("etcdctl")?);
    // The destination prefix defaults to the source prefix, so keys keep their names.
    command.env_clear().args(["make-mirror", "--prefix=/registry/"]).arg(format!("--endpoints={primary}"));
    command.arg(standby.endpoint(0)).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Process::spawn("etcdctl make-mirror", command)
}

/// Writes items as fast as possible.
pub async fn fill(cluster: &Cluster, items: &[(Bytes, Bytes)]) -> Result<()> {
    write(&cluster.client(), stream::iter(items.iter().cloned().map(Ok)), TXN_PUTS, IN_FLIGHT).await
}

/// Writes a stream of items with the given transaction size and concurrency.
pub async fn write(
    client: &Client,
    items: impl Stream<Item = Result<(Bytes, Bytes)>>,
    puts: usize,
    at_once: usize,
) -> Result<()> {
    let ops = items.map_ok(|(key, value)| Op::Put { key, value, lease: 0 }).try_chunks(puts).map_err(|failed| failed.1);
    ops.try_for_each_concurrent(at_once, |success| async {
        client.txn(Txn { success, ..Txn::default() }).await.map(drop)
    })
    .await
}

/// Splits the keys into ranges of the size of one etcd-sync page. etcd counts all keys in a requested range, so exact
/// ranges keep it from counting a key twice.
pub fn pages(items: &[(Bytes, Bytes)], keys_only: bool) -> Vec<ReadRange> {
    let mut keys: Vec<&Bytes> = items.iter().map(|(key, _)| key).collect();
    keys.sort();
    let size = if keys_only { 10_000 } else { ((2 << 20) * items.len() / data::bytes(items)).min(2_000) };
    let range = |keys: &[&Bytes]| KeyRange { start: keys[0].clone(), end: successor(keys[keys.len() - 1]) };
    keys.chunks(size).map(|keys| ReadRange { range: range(keys), limit: 0, keys_only, revision: 0 }).collect()
}

/// Copies these pages to the standby.
pub async fn raw_pipe(primary: &Cluster, standby: &Cluster, pages: &[ReadRange]) -> Result<()> {
    let from = primary.client();
    write_pages(standby, stream::iter(pages).map(|page| from.read(page.clone())).buffered(PAGES_AT_ONCE)).await
}

/// Like [`raw_pipe`], for a slow link. Uses the product's client, because the test client has no gzip.
pub async fn gzip_pipe(primary: &str, standby: &Cluster, pages: &[ReadRange]) -> Result<()> {
    let from = gzip_client(primary)?;
    write_pages(
        standby,
        stream::iter(pages).map(|page| from.read(page.clone())).buffered(SLOW_LINK_PAGES_AT_ONCE).err_into(),
    )
    .await
}

/// A client of the primary that asks for compressed responses.
pub fn gzip_client(primary: &str) -> Result<Etcd> {
    let options = etcd_sync_pair::options(Side::Primary, vec![primary.to_owned()]);
    Ok(Etcd::new(Options { compression: Compression::Gzip, ..options })?)
}

async fn write_pages(standby: &Cluster, read: impl Stream<Item = Result<Page>>) -> Result<()> {
    let items = read.map_ok(|page| stream::iter(page.kvs).map(|KeyValue { key, value, .. }| Ok((key, value))));
    write(&standby.client(), items.try_flatten(), TXN_PUTS, IN_FLIGHT).await
}

/// Reads these pages, one after the other.
pub async fn raw_read(cluster: &Cluster, pages: &[ReadRange]) -> Result<()> {
    for page in pages {
        cluster.client().read(page.clone()).await?;
    }
    Ok(())
}
