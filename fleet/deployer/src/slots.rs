//! Limits the jobs in progress, which bounds their memory, and keeps slow jobs from blocking the others.
//!
//! Slow jobs may use half of the slots. If that half is full, a job that becomes slow is interrupted when another job
//! is waiting, and restarts only within that half. The jobs of one group, such as one chart in many clusters, always
//! leave one slot free.

use std::collections::HashMap;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use common_runtime::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tokio::time::sleep;

use crate::error::{Error, Result};

const SLOW_AFTER: Duration = Duration::from_secs(10);
/// How often a slow job checks whether it must yield its slot.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// How long a job stays marked as slow. Exceeds the maximum retry delay.
const SLOW_MARK_TTL: Duration = Duration::from_hours(2);

/// A fixed number of slots.
pub(crate) struct Slots {
    all: Semaphore,
    slow: Semaphore,
    groups: KeyedSemaphore,
    /// Counts the waiting jobs, each of which holds a clone.
    waiting: Arc<()>,
    /// The jobs whose last attempt was slow, and the time at which it ended.
    slow_jobs: Mutex<HashMap<String, Instant>>,
}

/// A permit to run one job.
pub(crate) struct Slot<'a> {
    slots: &'a Slots,
    job: String,
    slow_at: Instant,
    slow: Option<SemaphorePermit<'a>>,
    _permits: (OwnedSemaphorePermit, SemaphorePermit<'a>),
}

/// One semaphore for each key that is in use.
pub struct KeyedSemaphore {
    permits: usize,
    keys: Mutex<HashMap<String, Arc<Semaphore>>>,
}

impl Slots {
    pub fn new(count: usize) -> Slots {
        Slots {
            all: Semaphore::new(count),
            slow: Semaphore::new(count / 2),
            groups: KeyedSemaphore::new(count - 1),
            waiting: Arc::default(),
            slow_jobs: Mutex::default(),
        }
    }

    /// Waits for a slot. A slow job is postponed instead of waiting for other slow ones, so that its inputs can change.
    pub async fn acquire(&self, group: String, job: String) -> Result<Slot<'_>> {
        let is_slow = {
            let mut jobs = lock(&self.slow_jobs);
            jobs.retain(|_, ended| ended.elapsed() < SLOW_MARK_TTL);
            jobs.contains_key(&job)
        };
        let slow_permit = is_slow.then(|| self.slow.try_acquire()).transpose().map_err(|_| Error::Postponed)?;
        let _waiting = self.waiting.clone();
        let _permits = (self.groups.acquire(group).await, self.all.acquire().await.expect("the semaphore stays open"));
        Ok(Slot { slots: self, job, slow_at: Instant::now() + SLOW_AFTER, slow: slow_permit, _permits })
    }
}

impl Slot<'_> {
    /// Runs a step that is safe to cancel. Fails with [`Error::Postponed`] if the job is slow and must yield its slot.
    pub async fn interruptible<T>(&mut self, step: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            result = step => result,
            () = self.wait_until_preempted() => Err(Error::Postponed),
        }
    }

    async fn wait_until_preempted(&mut self) {
        sleep(self.slow_at.saturating_duration_since(Instant::now())).await;
        while self.slow.is_none() {
            match self.slots.slow.try_acquire() {
                Ok(permit) => self.slow = Some(permit),
                Err(_) if Arc::strong_count(&self.slots.waiting) > 1 => return,
                Err(_) => sleep(CHECK_INTERVAL).await,
            }
        }
        pending().await
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut jobs = lock(&self.slots.slow_jobs);
        let now = Instant::now();
        if now >= self.slow_at {
            jobs.insert(std::mem::take(&mut self.job), now);
        } else {
            jobs.remove(&self.job);
        }
    }
}

impl KeyedSemaphore {
    pub fn new(permits: usize) -> KeyedSemaphore {
        KeyedSemaphore { permits, keys: Mutex::default() }
    }

    pub async fn acquire(&self, key: String) -> OwnedSemaphorePermit {
        let semaphore = {
            let mut keys = lock(&self.keys);
            keys.retain(|_, semaphore| Arc::strong_count(semaphore) > 1);
            keys.entry(key).or_insert_with(|| Semaphore::new(self.permits).into()).clone()
        };
        semaphore.acquire_owned().await.expect("the semaphore stays open")
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::time::timeout;

    use super::*;

    async fn slow_job(slots: &Slots, number: usize) -> Result<Slot<'_>> {
        let mut slot = slots.acquire("rollout".into(), number.to_string()).await?;
        slot.slow_at = Instant::now();
        Ok(slot)
    }

    async fn hang(slots: &Slots, number: usize) -> Result<()> {
        slow_job(slots, number).await?.interruptible(pending()).await
    }

    #[tokio::test]
    async fn hanging_jobs_do_not_starve_a_later_job() {
        let slots = Slots::new(32);
        let later = async {
            while Arc::strong_count(&slots.waiting) == 1 {
                tokio::task::yield_now().await;
            }
            slots.acquire("rollout".into(), "healthy".into()).await
        };
        tokio::select! {
            _ = join_all((0..200).map(|number| hang(&slots, number))) => panic!("no slow job may continue"),
            slot = timeout(Duration::from_secs(180), later) => assert!(slot.unwrap().is_ok()),
        }
    }

    #[tokio::test]
    async fn slow_job_is_not_interrupted_if_no_other_job_is_waiting() {
        let slots = Slots::new(8);
        let _all_slow_slots = slots.slow.try_acquire_many(4).unwrap();
        assert!(timeout(2 * CHECK_INTERVAL, hang(&slots, 0)).await.is_err());
    }

    #[tokio::test]
    async fn one_job_group_leaves_a_slot_free_and_slow_jobs_retry_in_at_most_half_the_slots() {
        let slots = Slots::new(8);
        let start_all = || Vec::from_iter((0..7).map(|number| slow_job(&slots, number).now_or_never().unwrap()));
        let start = |group: &str| slots.acquire(group.into(), "new".into()).now_or_never();
        let first = start_all();
        let same = start("rollout");
        let other = start("other");
        let ninth = start("third");
        assert!(first.iter().all(Result::is_ok) && same.is_none() && other.is_some() && ninth.is_none());
        drop(first);
        let retries = start_all();
        assert_eq!(retries.iter().filter(|slot| matches!(slot, Err(Error::Postponed))).count(), 3);
        assert!(matches!(start("rollout"), Some(Ok(_))));
        drop(retries);
        assert!(slow_job(&slots, 6).await.is_ok());
    }
}
