//! What etcd-sync is measured beside: `etcdctl make-mirror`, and clients without any logic that know the keys beforehand.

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
use etcd_sync_store::Side;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};

/// As etcd-sync has them.
pub const TXN_PUTS: usize = 127;
pub const IN_FLIGHT: usize = 8;

/// Enough that the standby does not wait for a page, on loopback and over a link.
pub const PAGES_AT_ONCE: usize = 3;
pub const FAR_PAGES_AT_ONCE: usize = 12;

/// Starts it; it never ends by itself.
pub fn make_mirror(primary: &str, standby: &Cluster) -> Result<Process> {
    let mut command = Command::new(EtcdVersion::V3_6.program("etcdctl")?);
    // Without a destination prefix it takes the source's, so that keys keep their names.
    command.env_clear().args(["make-mirror", "--prefix=/registry/"]).arg(format!("--endpoints={primary}"));
    command.arg(standby.endpoint(0)).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Process::spawn("etcdctl make-mirror", command)
}

/// Writes items as fast as it goes.
pub async fn fill(cluster: &Cluster, items: &[(Bytes, Bytes)]) -> Result<()> {
    write(&cluster.client(), stream::iter(items.iter().cloned().map(Ok)), TXN_PUTS, IN_FLIGHT).await
}

/// Writes what comes, so many puts a transaction, so many transactions at once.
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

/// Ranges that each hold exactly one of etcd-sync's pages, so that etcd counts no key twice.
pub fn pages(items: &[(Bytes, Bytes)], keys_only: bool) -> Vec<ReadRange> {
    let mut keys: Vec<&Bytes> = items.iter().map(|(key, _)| key).collect();
    keys.sort();
    let size = if keys_only { 10_000 } else { ((2 << 20) * items.len() / data::bytes(items)).min(2_000) };
    let range = |keys: &[&Bytes]| KeyRange { start: keys[0].clone(), end: successor(keys[keys.len() - 1]) };
    keys.chunks(size).map(|keys| ReadRange { range: range(keys), limit: 0, keys_only, revision: 0 }).collect()
}

/// Reads these pages, and writes what they hold.
pub async fn raw_pipe(primary: &Cluster, standby: &Cluster, pages: &[ReadRange]) -> Result<()> {
    let from = primary.client();
    write_pages(standby, stream::iter(pages).map(|page| from.read(page.clone())).buffered(PAGES_AT_ONCE)).await
}

/// The same over a link, with gzip, which the client of the tests does not have.
pub async fn far_pipe(primary: &str, standby: &Cluster, pages: &[ReadRange]) -> Result<()> {
    let from = gzip_client(primary)?;
    write_pages(standby, stream::iter(pages).map(|page| from.read(page.clone())).buffered(FAR_PAGES_AT_ONCE).err_into())
        .await
}

/// A client of the primary that asks for compressed responses.
pub fn gzip_client(primary: &str) -> Result<Etcd> {
    let options = etcd_sync_store::options(Side::Primary, vec![primary.to_owned()]);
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
