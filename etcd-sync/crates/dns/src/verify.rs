//! Waits until the zone's servers, and then the resolvers, return the target.

use std::time::{Duration, Instant};

use common_runtime::countdown::Countdown;

use super::{Dns, POLL_INTERVAL};
use crate::plan::{Answer, Family, Propagation, Records, families_in_zone, seconds};

/// The number of consecutive polls after which silent servers are considered down.
const SILENT_POLLS_MAX: u32 = 3;

/// The verification timed out before all servers returned the target.
#[derive(Debug, thiserror::Error)]
#[error("{summary}{hint}")]
pub struct PropagationTimeout {
    /// The answers of the last poll.
    pub answers: Vec<Answer>,
    summary: String,
    hint: String,
}

impl Dns {
    /// Polls until all servers return the target, except those that stay silent, or until the timeout. `progress`
    /// receives the answers of each poll. The name of a drill is not waited for in a cache that will keep it hidden.
    pub async fn verify(&self, progress: &(dyn Fn(&[Answer]) + Sync)) -> Result<Vec<Answer>, PropagationTimeout> {
        let deadline = Instant::now() + self.verify_timeout();
        let mut silent = 0;
        let _countdown = Countdown::start("waiting for the name servers, at most", self.verify_timeout());
        loop {
            let servers = self.find_servers().await;
            let mut answers = self.query_zone(&servers).await;
            let time_left = deadline.saturating_duration_since(Instant::now());
            let is_last_poll = time_left <= POLL_INTERVAL;
            let families = self.families_to_resolve(&answers, is_last_poll);
            answers.extend(self.query_resolvers(&servers, &families).await);
            progress(&answers);
            let propagation = self.target.propagation(&answers);
            silent = if propagation == Propagation::SomeUnreachable { silent + 1 } else { 0 };
            if propagation == Propagation::Complete
                || silent >= SILENT_POLLS_MAX
                || (propagation == Propagation::SomeUnreachable && is_last_poll)
                || (self.is_drill() && self.target.is_hidden_by_caches(&answers, time_left.as_secs()))
            {
                return Ok(answers);
            }
            if is_last_poll {
                return Err(self.propagation_timeout_error(answers));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether the zone gives clients the target now. Resolvers are asked only to follow an alias into another zone.
    pub async fn is_switched(&self) -> bool {
        let servers = self.find_servers().await;
        let zone = self.query_zone(&servers).await;
        self.points_at_target(&zone)
            || (self.target.has_reached_zone(&zone)
                && self.points_at_target(&self.query_resolvers(&servers, &Family::ALL).await))
    }

    /// Polls the zone's servers until some answer, and `is_wanted` accepts all their records. Returns the last answers.
    pub async fn await_zone(&self, timeout: Duration, is_wanted: impl Fn(&Records) -> bool) -> Vec<Answer> {
        let deadline = Instant::now() + timeout;
        let servers = self.find_servers().await;
        loop {
            let answers = self.query_zone(&servers).await;
            let found: Vec<&Records> = answers.iter().filter_map(Answer::records).collect();
            if (!found.is_empty() && found.into_iter().all(&is_wanted)) || Instant::now() >= deadline {
                return answers;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// A resolver that is asked too early caches the old answer. Only the final report shows the resolvers regardless.
    fn families_to_resolve(&self, zone: &[Answer], is_last_poll: bool) -> Vec<Family> {
        match (self.target.has_reached_zone(zone), self.is_drill()) {
            (true, _) => Family::ALL.to_vec(),
            (false, false) if is_last_poll => families_in_zone(zone),
            (false, _) => Vec::new(),
        }
    }

    fn propagation_timeout_error(&self, answers: Vec<Answer>) -> PropagationTimeout {
        let summary = self.report(&answers).summary_with_servers();
        let hint = match self.target.longest_stale_ttl_s(&answers) {
            Some(left) if !self.verify_timeout().is_zero() && self.target.has_reached_zone(&answers) => format!(
                " Wait {} and run `etcd-sync dns verify`, flush that resolver's cache, or increase \
                 --dns-verify-timeout.",
                seconds(left)
            ),
            _ => String::new(),
        };
        PropagationTimeout { answers, summary, hint }
    }
}
