//! The lock that lets one command at a time execute a run.
//!
//! The journal's compares stop the slower of two commands only at its next write. By then, both may have run a hook or
//! deleted a pod. A key with a lease keeps the second command from starting.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use common_etcd::election::{Leadership, campaign};
use common_etcd::{Error, Etcd};
use common_runtime::countdown::Countdown;
use common_runtime::retry::{self, Retryable};
use etcd_sync_core::etcd::kv::{KeyRange, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::state::StateKeys;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// How long a command that was killed blocks the next one, if the standby is fast.
const TTL_MIN: Duration = Duration::from_secs(5);
const TTL_MAX: Duration = Duration::from_secs(60);

/// A renewal waits for earlier writes, so the lock lasts longer by the time of this many. That endangers nothing, because
/// the journal's compares decide who continues.
const TTL_WRITES: u32 = 10;

/// The lock's holder counts as running if it keeps the lock for two TTLs and this time.
const WAIT_MARGIN: Duration = Duration::from_secs(2);

/// The longest wait for a standby that accepts no writes, for example during an election or while it loads a long history.
const STALL_MAX: Duration = Duration::from_mins(5);
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The run lock of a link. It expires after the process ends.
#[derive(Debug)]
pub struct RunLock {
    leadership: Leadership,
    ttl: Duration,
}

impl RunLock {
    /// Acquires the lock, and fails if another command keeps it. Other commands show `who` as the holder.
    pub async fn acquire(etcd: &Etcd, keys: &StateKeys, who: &str) -> Result<RunLock> {
        let attempt = || async {
            let ttl = measure_ttl(etcd).await;
            let wait = 2 * ttl + WAIT_MARGIN;
            let is_held = Notify::new();
            let waiting = || {
                info!("another command is executing a run, or was a moment ago; waiting up to {wait:?}");
                is_held.notify_one();
            };
            let give_up = async {
                is_held.notified().await;
                let _countdown = Countdown::start("waiting for the other command, at most", wait);
                sleep(wait).await;
            };
            let led = campaign(etcd, &keys.runner_prefix, "", who.as_bytes(), ttl, waiting, give_up).await?;
            Ok(led.map(|leadership| RunLock { leadership, ttl }))
        };
        let attempts = attempt
            .retry(retry::constant(RETRY_PAUSE))
            .when(|error: &Error| error.is_transient() && !matches!(error, Error::NoSpace { .. }))
            .notify(|error, _| warn!(%error, "cannot take the run lock; retrying for up to {STALL_MAX:?} in total"));
        let Ok(led) = timeout(STALL_MAX, attempts).await else {
            bail!(
                "the journal cannot be written: the standby accepted no write for {STALL_MAX:?}. Check it with `etcdctl \
                 endpoint health --cluster`, then run the same command again"
            );
        };
        match led.context("the journal cannot be written")? {
            Some(lock) => Ok(lock),
            None => bail!(held_text(RunLock::holder(etcd, keys).await?.as_deref().unwrap_or("another command"))),
        }
    }

    /// The user and host that hold the lock.
    pub async fn holder(etcd: &Etcd, keys: &StateKeys) -> Result<Option<String>> {
        let range = KeyRange::prefix(&keys.runner_prefix);
        let page = etcd.read(ReadRange { range, limit: 0, keys_only: false, revision: 0 }).await?;
        Ok(page.kvs.iter().min_by_key(|kv| kv.create_revision).map(|kv| printable(&kv.value)))
    }

    /// Runs `work`, and cancels it with an error if the lock is lost.
    pub async fn while_locked<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            done = work => done,
            () = self.leadership.lost() => bail!(
                "this command was suspended or could not reach the journal for {:?}, so another command may have \
                 taken over the run. Check `etcd-sync journal`, then run the same command again to continue",
                self.ttl
            ),
        }
    }

    /// Releases the lock without waiting for the lease to expire.
    pub async fn release(self) {
        if let Err(error) = self.leadership.resign().await {
            warn!(%error, "cannot release the run lock; the next command waits {:?}", self.ttl);
        }
    }
}

/// The message for a command that cannot get the lock.
pub fn held_text(holder: &str) -> String {
    format!("{holder} is executing a run of this pair. Wait for that command, or stop it first")
}

/// Chooses the lock's TTL from the time of one write that changes no key. After a failure, the campaign reports it.
async fn measure_ttl(etcd: &Etcd) -> Duration {
    let began = Instant::now();
    let write_time = etcd.expiring_lease(1).await.map_or(Duration::ZERO, |_| began.elapsed());
    Duration::from_secs((TTL_MIN + write_time * TTL_WRITES).min(TTL_MAX).as_secs())
}
