//! Repeats a probe until the primary has been silent for long enough, toward every observer.

use std::time::Duration;

use common_runtime::countdown::Countdown;
use etcd_sync_core::link::sighting::SIGHTING_INTERVAL_MS;
use etcd_sync_model::promotion::Alive;
use tokio::time::{Instant, sleep};

use super::credit::Credit;

const WAITING: &str = "waiting for an answer for another";

/// The time within which a monitor that still reaches the primary records that again.
pub(super) const NEXT_SIGHTING_WITHIN: Duration = Duration::from_millis(2 * SIGHTING_INTERVAL_MS);

/// The pause between two probes.
const PAUSE: Duration = Duration::from_secs(1);
/// How often a pause checks whether a credit has arrived.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Continues the probe `first` for `time`, less the `credit`. Returns the strongest evidence of any probe or observer.
pub(super) async fn await_silence<F: Future<Output = Option<Alive>>>(
    first: Option<Alive>,
    time: Duration,
    credit: &Credit,
    probe: impl Fn() -> F,
) -> Option<Alive> {
    let is_settled = |liveness: &Option<Alive>| match liveness {
        Some(alive) => alive.serves(),
        None => credit.total() >= time,
    };
    let mut until = Instant::now() + time;
    let mut has_restarted = false;
    let mut next_probe = Instant::now() + PAUSE;
    let mut liveness = first;
    let countdown = Countdown::start(WAITING, time);
    while !is_settled(&liveness) {
        if liveness.is_none() && !credit.total().is_zero() {
            countdown.set(WAITING, time.saturating_sub(credit.total()));
        }
        // The sightings come before the deadline, because one can arrive during the last probe.
        if credit.sightings() > 1 {
            liveness = Some(Alive::Observed);
        } else if credit.sightings() == 1 && !has_restarted {
            // One contact may be from just before the outage. The silence begins after it.
            has_restarted = true;
            let wait = time.max(NEXT_SIGHTING_WITHIN);
            until = Instant::now() + wait;
            countdown.set(WAITING, wait);
        } else if next_probe >= until {
            break;
        } else if Instant::now() < next_probe {
            sleep(POLL_INTERVAL).await;
        } else {
            liveness = liveness.max(probe().await);
            next_probe = Instant::now() + PAUSE;
        }
    }
    liveness
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::liveness::PRIMARY_TIMEOUT;

    const SILENT_FOR: Duration = Duration::from_secs(30);

    /// Waits for a primary that drops the command's packets, while `others` record their evidence.
    async fn wait(credit: &Credit, others: impl Future<Output = ()>) -> (Option<Alive>, Duration) {
        let began = Instant::now();
        let probe = || async {
            sleep(PRIMARY_TIMEOUT).await;
            None
        };
        let waited = async { (await_silence(None, SILENT_FOR, credit, probe).await, began.elapsed()) };
        tokio::join!(waited, others).0
    }

    /// Moments throughout the wait, also during its last probe.
    fn moments() -> impl Iterator<Item = Duration> {
        (0..SILENT_FOR.as_secs()).map(|second| Duration::from_secs(second) + Duration::from_millis(550))
    }

    #[tokio::test(start_paused = true)]
    async fn monitor_that_reaches_the_primary_at_any_moment_ends_the_silence() {
        for moment in moments() {
            let credit = Credit::default();
            let monitor = async {
                sleep(moment).await;
                credit.add_sighting();
                sleep(Duration::from_millis(SIGHTING_INTERVAL_MS)).await;
                credit.add_sighting();
            };
            assert_eq!(wait(&credit, monitor).await.0, Some(Alive::Observed), "at {moment:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn single_contact_restarts_the_wait_despite_a_silence_that_is_recorded_after_it() {
        for moment in moments() {
            let credit = Credit::default();
            let others = async {
                sleep(moment).await;
                credit.add_sighting();
                credit.set_silence(Some(2 * SILENT_FOR));
            };
            let (liveness, waited) = wait(&credit, others).await;
            assert_eq!(liveness, None);
            assert!(waited + PAUSE >= moment + SILENT_FOR, "waited for {waited:?} after a contact at {moment:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn recorded_silence_ends_the_wait() {
        let credit = Credit::default();
        let (liveness, waited) = wait(&credit, async { credit.set_silence(Some(SILENT_FOR)) }).await;
        assert_eq!((liveness, waited), (None, POLL_INTERVAL));
    }
}
