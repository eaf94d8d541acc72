//! Random faults under load. After each, the standby matches or replication pauses with the correct reason. Data that
//! only the standby has is never lost without approval. It runs five rounds, and thirty in `make soak`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::approval::{ApprovalRequest, Topic};
use etcd_sync_core::link::side::Sides;
use etcd_sync_harness::client::Client;
use etcd_sync_harness::compare::{await_until, dump};
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, registry};
use etcd_sync_harness::soak::{self, rounds};
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};
use etcd_sync_pair::Side;
use tempfile::TempDir;

const KEYS: usize = 300;

/// Enough for all rounds, but small enough to fill in seconds.
const QUOTA_BYTES: u64 = 256 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    KillDaemon,
    KillPrimary,
    FreezePrimary,
    RestorePrimary { bumped: bool, away: bool },
    RestoreStandby,
    Compact,
    Partition { side: Side, silent: bool },
    FillStandby,
}

impl Fault {
    /// Returns a random variant of each fault, in random order.
    fn shuffled_faults(random: &mut Random) -> Vec<Fault> {
        let side = if random.one_in(2) { Side::Primary } else { Side::Standby };
        let mut others = vec![
            Fault::KillDaemon,
            Fault::KillPrimary,
            Fault::FreezePrimary,
            Fault::Compact,
            Fault::RestoreStandby,
            Fault::Partition { side, silent: random.one_in(2) },
            Fault::FillStandby,
            Fault::RestorePrimary { bumped: random.one_in(2), away: random.one_in(2) },
        ];
        let mut deck = Vec::new();
        while !others.is_empty() {
            deck.push(others.swap_remove(random.range(0..others.len())));
        }
        deck
    }
}

/// A background writer of keys in and out of scope. It ignores failed writes.
struct Load {
    stop: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<()>,
}

impl Load {
    fn start(client: Client, seed: u64) -> Load {
        let stop = Arc::new(AtomicBool::new(false));
        let wanted = Arc::clone(&stop);
        let task = tokio::spawn(async move {
            let (mut random, mut serial) = (Random::new(seed), seed << 20);
            let mut pace = tokio::time::interval(Duration::from_millis(10));
            while !wanted.load(Ordering::Relaxed) {
                pace.tick().await;
                serial += 1;
                let name = random.range(0..KEYS);
                let key = Bytes::from(format!("/registry/configmaps/apps/c-{name:04}"));
                let lease = Bytes::from_static(b"/registry/leases/kube-node-lease/node-1");
                let value = Bytes::from(format!("{serial}"));
                let op = match random.range(0..10) {
                    0 => Op::Delete { key },
                    1..4 => Op::Put { key: lease, value, lease: 0 },
                    _ => Op::Put { key, value, lease: 0 },
                };
                let _ = client.txn(Txn { success: vec![op], ..Txn::default() }).await;
            }
        });
        Load { stop, task }
    }

    async fn stop(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.context("the load panicked")
    }
}

struct Rounds {
    link: Link,
    proxies: Sides<Toxiproxy>,
    folder: TempDir,
    daemon: Daemon,
    random: Random,
    approvals: usize,
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn link_converges_or_pauses_with_reason_after_each_fault() -> Result<()> {
    let seed = soak::seed()?;
    let standby = ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    let proxies = Sides {
        primary: Toxiproxy::in_front_of(&link.primary, NetworkProfile::NEAR).await?,
        standby: Toxiproxy::in_front_of(&link.standby, NetworkProfile::NEAR).await?,
    };
    for name in 0..KEYS {
        link.primary.put(format!("/registry/configmaps/apps/c-{name:04}"), "first").await?;
    }
    let daemon = daemon(&link, &proxies)?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let (folder, random) = (tempfile::tempdir()?, Random::new(seed));
    let mut rounds_left = Rounds { link, proxies, folder, daemon, random, approvals: 0 };
    // Always start with the most dangerous fault.
    let mut deck = vec![Fault::RestorePrimary { bumped: false, away: false }];
    for round in 0..rounds(5, 30) {
        if deck.is_empty() {
            deck = Fault::shuffled_faults(&mut rounds_left.random);
        }
        let Some(fault) = deck.pop() else { break };
        let name = format!("round {round}: {fault:?}, ETCD_SYNC_SEED={seed}");
        println!("{name}");
        rounds_left.round(round, fault).await.context(name)?;
    }
    ensure!(rounds_left.approvals > 0, "nothing was asked");
    Ok(())
}

/// Starts a daemon whose connections to both clusters can be cut.
fn daemon(link: &Link, proxies: &Sides<Toxiproxy>) -> Result<Daemon> {
    let proxies = [(Side::Primary, &proxies.primary), (Side::Standby, &proxies.standby)];
    Daemon::start(&link.flags_over(&proxies, &[]), &[])
}

impl Rounds {
    async fn round(&mut self, round: usize, fault: Fault) -> Result<()> {
        let snapshot = self.folder.path().join(format!("snapshot-{round}.db"));
        match fault {
            Fault::RestoreStandby => self.link.standby.snapshot_save(&snapshot).await?,
            _ => self.link.primary.snapshot_save(&snapshot).await?,
        }
        let load = Load::start(self.link.primary.client(), self.random.range(1..1_000_000) as u64);
        let from = self.link.primary.revision().await?;
        // Wait until writes newer than the backup are synchronized.
        self.link.await_checkpoint_reaches(from + 50, WAIT_TIMEOUT).await?;
        let newest = format!("/registry/secrets/apps/only-{round}");
        self.link.await_checkpoint_reaches(self.link.primary.put(&newest, "only here").await?, WAIT_TIMEOUT).await?;
        load.stop().await?;
        self.link.await_equal(WAIT_TIMEOUT).await?;
        let before = self.synchronized().await?;

        let load = self.inject(fault, &snapshot).await?;
        let asked = self.await_outcome(fault, load).await?;
        match fault {
            Fault::RestorePrimary { .. } | Fault::RestoreStandby => {
                let topic = if fault == Fault::RestoreStandby { Topic::StandbyRestored } else { Topic::OtherHistory };
                ensure!(asked == Some(topic), "asked {asked:?}\n{}", self.daemon.tail());
            }
            _ => ensure!(asked.is_none(), "asked {asked:?}\n{}", self.daemon.tail()),
        }
        if let Fault::RestorePrimary { .. } = fault {
            ensure!(self.synchronized().await? == before, "something was taken away without a word");
        }
        if asked.is_some() {
            self.approve(round).await?;
        }
        self.link.await_equal(WAIT_TIMEOUT).await.with_context(|| self.daemon.tail())
    }

    /// Injects the fault and returns the running load.
    async fn inject(&mut self, fault: Fault, snapshot: &std::path::Path) -> Result<Load> {
        let seed = self.random.range(1..1_000_000) as u64;
        match fault {
            Fault::KillDaemon => {
                self.daemon.kill()?;
                self.link.expire_leader().await?;
                self.daemon = daemon(&self.link, &self.proxies)?;
            }
            Fault::KillPrimary => {
                self.link.primary.kill_all()?;
                self.link.primary.restart_all().await?;
            }
            Fault::FreezePrimary => {
                self.link.primary.pause_member(0)?;
                tokio::time::sleep(Duration::from_millis(self.random.range(200..4_000) as u64)).await;
                self.link.primary.resume_member(0)?;
            }
            Fault::Partition { side, silent } => {
                let proxy = self.proxies.get(side);
                if silent {
                    proxy.silence().await?
                } else {
                    proxy.close().await?
                }
                tokio::time::sleep(Duration::from_millis(self.random.range(200..12_000) as u64)).await;
                proxy.open().await?;
            }
            Fault::FillStandby => self.fill_standby().await?,
            Fault::Compact => self.link.primary.compact(self.link.primary.revision().await?).await?,
            Fault::RestorePrimary { bumped, away } => {
                if away {
                    self.daemon.kill()?;
                }
                let flags: &[&str] = if bumped { &["--bump-revision=1000000000", "--mark-compacted"] } else { &[] };
                self.link.primary.restore_in_place_with(snapshot, flags).await?;
                if away {
                    self.link.expire_leader().await?;
                    self.daemon = daemon(&self.link, &self.proxies)?;
                }
            }
            Fault::RestoreStandby => {
                self.daemon.kill()?;
                self.link.standby.restore_in_place(snapshot).await?;
                self.link.expire_leader().await?;
                self.daemon = daemon(&self.link, &self.proxies)?;
            }
        }
        Ok(Load::start(self.link.primary.client(), seed))
    }

    /// Fills the standby under load. Replication must report it until space is freed.
    async fn fill_standby(&self) -> Result<()> {
        let load = Load::start(self.link.primary.client(), 1);
        let (standby, junk) = (&self.link.standby, "j".repeat(1 << 20));
        let mut filled = 0;
        while standby.put(format!("/junk/{filled}"), &junk).await.is_ok() {
            filled += 1;
        }
        ensure!(standby.etcdctl(&["alarm", "list"]).await?.contains("NOSPACE"), "{filled} MiB, and no alarm");
        let true_reason = |text: &str| text.contains("NOSPACE") || text.contains("quota");
        await_until("the link says that the standby is full", WAIT_TIMEOUT, || async {
            let (status, text) = self.daemon.http("/readyz").await?;
            Ok((status != 503 || !true_reason(&text)).then(|| format!("{status} {text}")))
        })
        .await?;
        load.stop().await?;
        standby.make_space("/junk/").await
    }

    /// Returns the topic of the pending approval, or `None` if replication resumes under load.
    async fn await_outcome(&self, fault: Fault, load: Load) -> Result<Option<Topic>> {
        let target = self.link.primary.revision().await? + 50;
        let is_restore = matches!(fault, Fault::RestorePrimary { .. } | Fault::RestoreStandby);
        await_until("equal, or paused for approval", WAIT_TIMEOUT, || async {
            let is_asked = self.approval_request().await?.is_some();
            let checkpoint = self.link.checkpoint().await?.map_or(0, |checkpoint| checkpoint.revision.get());
            let resumed = !is_restore && checkpoint >= target;
            Ok((!is_asked && !resumed).then(|| format!("at {checkpoint} of {target}")))
        })
        .await
        .with_context(|| self.daemon.tail())?;
        load.stop().await?;
        Ok(self.approval_request().await?.map(|request| request.topic))
    }

    async fn approve(&mut self, round: usize) -> Result<()> {
        self.approvals += 1;
        let file = self.folder.path().join(format!("saved-{round}.jsonl"));
        let mut command = vec!["accept".to_owned(), "--yes".to_owned(), format!("--backup={}", file.display())];
        command.extend(self.link.flags(&[]));
        let output = run_command(&command).await?;
        ensure!(output.code == Some(0), "{output:?}");
        Ok(())
    }

    async fn approval_request(&self) -> Result<Option<ApprovalRequest>> {
        let found = self.link.standby.get(&self.link.keys.approval_request).await?;
        Ok(found.map(|kv| ApprovalRequest::decode(&kv.value)).transpose()?)
    }

    async fn synchronized(&self) -> Result<BTreeMap<Bytes, KeyValue>> {
        let range: KeyRange = registry();
        dump(&self.link.standby.client(), &range, 0).await
    }
}
