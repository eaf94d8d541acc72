//! Retries a request on other members.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;
use crate::fault::Fault;
use crate::labels::Labels;
use crate::pool::{Member, Pool};

/// Iterates over the members until one succeeds, all have failed, or the deadline passes.
pub(crate) struct Attempts<'a> {
    labels: &'static Labels,
    pool: &'a Pool,
    per_member: Duration,
    deadline: Instant,
    tried: Vec<Arc<Member>>,
    most_informative_error: Option<(bool, Error)>,
}

impl<'a> Attempts<'a> {
    /// Allows `per_member` for each member, and twice that in total.
    pub(crate) fn new(labels: &'static Labels, pool: &'a Pool, per_member: Duration) -> Self {
        let deadline = Instant::now() + per_member * 2;
        Attempts { labels, pool, per_member, deadline, tried: Vec::new(), most_informative_error: None }
    }

    /// The next member and its timeout, or `None` if no member or time is left.
    pub(crate) fn next(&mut self) -> Option<(Arc<Member>, Duration)> {
        let time_left = self.deadline.saturating_duration_since(Instant::now());
        if time_left.is_zero() {
            return None;
        }
        let member = self.pool.pick(&self.tried)?;
        self.tried.push(Arc::clone(&member));
        Some((member, self.per_member.min(time_left)))
    }

    /// Records a member's failure. Returns the error if trying another member would not help.
    pub(crate) fn failed(&mut self, member: &Member, fault: Fault) -> Result<(), Error> {
        let error = fault.error;
        if !error.is_endpoint_specific() {
            return Err(error);
        }
        self.pool.record_failure(member, &error);
        // Prefer the errors of configured endpoints to those of discovered ones.
        let given = !member.is_listed();
        let weight = error.reporting_priority();
        if self
            .most_informative_error
            .as_ref()
            .is_none_or(|(known_given, known)| (given, weight) > (*known_given, known.reporting_priority()))
        {
            self.most_informative_error = Some((given, error));
        }
        Ok(())
    }

    /// Returns the most informative error. A cluster ID mismatch takes precedence over unreachable members.
    pub(crate) fn error(self) -> Error {
        let worst = self.most_informative_error.map(|(_, error)| error);
        let informative = worst.clone().filter(|error| !error.is_unresponsive());
        informative.or_else(|| self.pool.foreign()).or(worst).unwrap_or(Error::NoEndpoints { labels: self.labels })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::tests::PRIMARY;
    use crate::pool::tests::{broken, dials, foreign};

    #[test]
    fn cluster_mismatch_takes_precedence_over_an_unreachable_member() {
        let pool = Pool::new(dials(&["a", "b"]));
        let [a, b] = pool.given() else { panic!("two") };
        let error = |errors: &[(&Member, Error)]| {
            let mut attempts = Attempts::new(&PRIMARY, &pool, Duration::from_secs(1));
            for (member, error) in errors {
                let fault = Fault { error: error.clone(), no_effect: true, stale: false, stale_token: false };
                attempts.failed(member, fault).unwrap();
            }
            attempts.error()
        };
        assert!(matches!(error(&[(b, broken())]), Error::Connect { .. }));
        assert!(matches!(error(&[(a, foreign()), (b, broken())]), Error::ClusterChanged { .. }));
        // The earlier mismatch is reported, although that member was not tried again.
        assert!(matches!(error(&[(b, broken())]), Error::ClusterChanged { .. }));
        let no_quorum =
            Error::LostQuorum { labels: &PRIMARY, endpoint: "http://b:2379".into(), problem: "none".into() };
        assert!(matches!(error(&[(b, no_quorum)]), Error::LostQuorum { .. }));
    }
}
