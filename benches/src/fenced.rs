//! Baseline clients that send the same safety requests as etcd-sync, including the fence, but have none of its logic.
//! They estimate the cost of those requests.

use anyhow::{Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::request::{Op, Page, ReadRange};
use etcd_sync_core::link::fence::{Fence, mark};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::client::Client;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_session::init_role;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use crate::peers::{IN_FLIGHT, PAGES_AT_ONCE, SLOW_LINK_PAGES_AT_ONCE, TXN_PUTS, gzip_client};

/// A placeholder of about the size of a real checkpoint.
const CHECKPOINT: Bytes = Bytes::from_static(&[b'c'; 320]);

/// A standby with a role, a leader and a checkpoint.
struct Standby<'a> {
    client: &'a Client,
    fence: Fence,
}

impl Standby<'_> {
    async fn new(client: &Client) -> Result<Standby<'_>> {
        let keys = StateKeys::new("peer");
        let leader_key = keys.leader_prefix.clone();
        let mut init = init_role(&keys);
        init.success.extend([put(leader_key.clone(), Bytes::new()), put(keys.checkpoint.clone(), CHECKPOINT)]);
        let epoch = client.txn(init).await?.revision;
        Ok(Standby { client, fence: Fence { keys, leader_key, epoch: StandbyRevision(epoch) } })
    }

    async fn commit(&self, mut ops: Vec<Op>, record: Op) -> Result<()> {
        ops.push(record);
        ensure!(self.client.txn(self.fence.txn(Some(&CHECKPOINT), ops)).await?.succeeded, "the fence has refused");
        Ok(())
    }
}

/// Copies like the raw pipe, but also reads the values that it overwrites, fences its writes, and finally scans the
/// standby's keys (`sweep`).
pub async fn pipe(primary: &Cluster, standby: &Cluster, pages: &[ReadRange], sweep: &[ReadRange]) -> Result<()> {
    let from = primary.client();
    copy(async |page| from.read(page).await, PAGES_AT_ONCE, &standby.client(), pages, sweep).await
}

/// Like [`pipe`], but with gzip and more concurrent reads for a slow link. `primary` is a URL.
pub async fn gzip_pipe(primary: &str, standby: &Cluster, pages: &[ReadRange], sweep: &[ReadRange]) -> Result<()> {
    let from = gzip_client(primary)?;
    copy(async |page| Ok(from.read(page).await?), SLOW_LINK_PAGES_AT_ONCE, &standby.client(), pages, sweep).await
}

async fn copy(
    read_primary: impl AsyncFn(ReadRange) -> Result<Page>,
    pages_at_once: usize,
    standby: &Client,
    pages: &[ReadRange],
    sweep: &[ReadRange],
) -> Result<()> {
    let fenced = Standby::new(standby).await?;
    let read_both = async |page: &ReadRange| tokio::try_join!(read_primary(page.clone()), standby.read(page.clone()));
    let read = stream::iter(pages).map(read_both).buffered(pages_at_once);
    let ops = read.map_ok(|(page, _)| stream::iter(page.kvs).map(|kv| anyhow::Ok(put(kv.key, kv.value))));
    let txns = ops.try_flatten().try_chunks(TXN_PUTS).map_err(|failed| failed.1);
    txns.try_for_each_concurrent(IN_FLIGHT, |ops| fenced.commit(ops, mark(&fenced.fence.keys))).await?;
    let read_keys = async |page: &ReadRange| standby.read(page.clone()).await.map(drop);
    stream::iter(sweep).map(Ok).try_for_each_concurrent(PAGES_AT_ONCE, read_keys).await
}

fn put(key: Bytes, value: Bytes) -> Op {
    Op::Put { key, value, lease: 0 }
}
