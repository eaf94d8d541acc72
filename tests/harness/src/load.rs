//! Bulk loading and continuous background writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_core::etcd::request::{Op, Txn};
use tokio::task::{JoinHandle, JoinSet};

use crate::client::Client;
use crate::data::{Item, Random};

/// Maximum puts per transaction. etcd's limit is 128.
const BATCH_OPS: usize = 100;
/// Maximum bytes per transaction. etcd's limit is 1.5 MiB.
const BATCH_BYTES: usize = 900_000;

/// Statistics of a [`load`].
#[derive(Clone, Copy, Debug)]
pub struct BulkLoadStats {
    pub keys: usize,
    /// Total size of keys and values.
    pub bytes: usize,
    pub transactions: usize,
    pub elapsed: Duration,
}

/// Writes all items in large transactions, `concurrency` of them at once. With a concurrency of 1 the revisions follow
/// the order of the items; else they do so only roughly.
pub async fn load(client: &Client, items: Vec<Item>, concurrency: usize) -> Result<BulkLoadStats> {
    let started = Instant::now();
    let mut loaded = BulkLoadStats { keys: 0, bytes: 0, transactions: 0, elapsed: Duration::ZERO };
    let mut running = JoinSet::new();
    let mut items = items.into_iter().peekable();
    while items.peek().is_some() {
        let mut ops = Vec::new();
        let mut bytes = 0;
        while let Some((key, value)) = items.next_if(|(key, value)| {
            ops.is_empty() || ops.len() < BATCH_OPS && bytes + key.len() + value.len() <= BATCH_BYTES
        }) {
            bytes += key.len() + value.len();
            ops.push(Op::Put { key: key.into(), value: value.into(), lease: 0 });
        }
        loaded.keys += ops.len();
        loaded.bytes += bytes;
        loaded.transactions += 1;
        while running.len() >= concurrency.max(1) {
            finish(running.join_next().await)?;
        }
        let client = client.clone();
        running.spawn(async move { client.txn(Txn { success: ops, ..Txn::default() }).await.map(drop) });
    }
    while !running.is_empty() {
        finish(running.join_next().await)?;
    }
    loaded.elapsed = started.elapsed();
    Ok(loaded)
}

fn finish(ended: Option<Result<Result<()>, tokio::task::JoinError>>) -> Result<()> {
    ended.map_or(Ok(()), |ended| ended.context("a loading task panicked")?.context("load a batch"))
}

#[derive(Clone, Debug)]
pub struct WriterOptions {
    /// Each change picks one of these keys at random.
    pub keys: Vec<Bytes>,
    /// Transactions per second. 0 means unlimited.
    pub per_second: f64,
    pub seed: u64,
    /// Percentage of changes that are deletes.
    pub delete_percent: u8,
    /// Sizes of values in bytes (at least 20).
    pub value_bytes: std::ops::Range<usize>,
    /// Maximum number of changes per transaction.
    pub changes_per_txn: usize,
}

impl WriterOptions {
    /// 100 transactions per second of one change each, a fifth of them deletes, over these keys.
    pub fn new(keys: Vec<Bytes>) -> Self {
        WriterOptions {
            keys,
            per_second: 100.0,
            seed: 1,
            delete_percent: 20,
            value_bytes: 100..2000,
            changes_per_txn: 1,
        }
    }

    /// A thousand transactions per second, nearly a third of them deletes.
    pub fn busy(keys: Vec<Bytes>) -> Self {
        WriterOptions { per_second: 1_000.0, delete_percent: 30, ..WriterOptions::new(keys) }
    }
}

/// Statistics of a [`Writer`].
#[derive(Clone, Copy, Debug, Default)]
pub struct WriterStats {
    pub puts: u64,
    /// Includes deletes of absent keys.
    pub deletes: u64,
    /// Transactions that succeeded.
    pub transactions: u64,
    /// Transactions that failed or have an unknown outcome. They do not stop the writer.
    pub errors: u64,
}

/// A background task that changes random keys until it is stopped or dropped. Every value is unique, so a lost,
/// repeated or reordered change is always visible.
#[derive(Debug)]
pub struct Writer {
    stop: Arc<AtomicBool>,
    transactions: Arc<AtomicU64>,
    task: Option<JoinHandle<WriterStats>>,
}

impl Writer {
    pub fn start(client: Client, options: WriterOptions) -> Writer {
        assert!(!options.keys.is_empty(), "a writer needs keys");
        let stop = Arc::new(AtomicBool::new(false));
        let transactions = Arc::new(AtomicU64::new(0));
        let task = tokio::spawn(write(client, options, Arc::clone(&stop), Arc::clone(&transactions)));
        Writer { stop, transactions, task: Some(task) }
    }

    /// Transactions that succeeded so far.
    pub fn transactions(&self) -> u64 {
        self.transactions.load(Ordering::Relaxed)
    }

    /// Finishes the current transaction and returns the statistics.
    pub async fn stop(mut self) -> Result<WriterStats> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.take().context("a writer is stopped once")?.await.context("the writer panicked")
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(task) = self.task.take() {
            task.abort();
        }
    }
}

async fn write(client: Client, options: WriterOptions, stop: Arc<AtomicBool>, done: Arc<AtomicU64>) -> WriterStats {
    let mut random = Random::new(options.seed);
    let mut written = WriterStats::default();
    let mut number = 0u64;
    let pace = (options.per_second > 0.0).then(|| Duration::from_secs_f64(1.0 / options.per_second));
    let mut next = tokio::time::Instant::now();
    while !stop.load(Ordering::Relaxed) {
        let ops = changes(&options, &mut random, &mut number);
        let deletes = ops.iter().filter(|op| matches!(op, Op::Delete { .. })).count() as u64;
        let puts = ops.len() as u64 - deletes;
        match client.txn(Txn { success: ops, ..Txn::default() }).await {
            Ok(_) => {
                written.puts += puts;
                written.deletes += deletes;
                written.transactions += 1;
                done.store(written.transactions, Ordering::Relaxed);
            }
            Err(_) => {
                written.errors += 1;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        if let Some(pace) = pace {
            // Avoid a burst of writes after a fault.
            next = (next + pace).max(tokio::time::Instant::now() - pace);
            tokio::time::sleep_until(next).await;
        }
    }
    written
}

fn changes(options: &WriterOptions, random: &mut Random, number: &mut u64) -> Vec<Op> {
    let count = random.range(1..options.changes_per_txn.max(1) + 1);
    let mut ops: Vec<Op> = Vec::with_capacity(count);
    for _ in 0..count {
        let key = random.pick(&options.keys).clone();
        // etcd refuses a transaction that changes a key twice.
        if ops.iter().any(|op| matches!(op, Op::Put { key: k, .. } | Op::Delete { key: k } if *k == key)) {
            continue;
        }
        if random.range(0..100) < usize::from(options.delete_percent) {
            ops.push(Op::Delete { key });
        } else {
            *number += 1;
            let bytes = random.range(options.value_bytes.clone()).max(20);
            let value = format!("{:016x}.{number:x} {}", options.seed, random.text(bytes - 18));
            ops.push(Op::Put { key, value: value.into(), lease: 0 });
        }
    }
    ops
}
