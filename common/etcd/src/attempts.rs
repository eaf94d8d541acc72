//! Retries a request on other members.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::error::Error;
use crate::fault::Fault;
use crate::labels::Labels;
use crate::pool::{Member, Pool};
use crate::route::Route;

/// The budget for new connections to a load balancer. With one bad member of three and a random choice, nine
/// connections all lead to that member once in 20,000 times.
const RECONNECTIONS_MAX: usize = 8;

/// The share of that budget for a connection that hung or broke. That takes longer, and the whole site may be down.
const UNRESPONSIVE_COST: usize = 4;

/// Iterates over the members until one succeeds, all have failed, or the deadline passes. A load balancer is tried
/// several times.
pub(crate) struct Attempts<'a> {
    labels: &'static Labels,
    pool: &'a Pool,
    per_member: Duration,
    deadline: Instant,
    tried: Vec<Arc<Member>>,
    reconnections: usize,
    most_informative_error: Option<(bool, Error)>,
}

impl<'a> Attempts<'a> {
    /// Allows `per_member` for each member, and twice that in total.
    pub(crate) fn new(labels: &'static Labels, pool: &'a Pool, per_member: Duration) -> Self {
        let deadline = Instant::now() + per_member * 2;
        Attempts {
            labels,
            pool,
            per_member,
            deadline,
            tried: Vec::new(),
            reconnections: 0,
            most_informative_error: None,
        }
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

    /// The members that are left, in the order of their turns.
    pub(crate) fn untried(&self) -> Vec<Arc<Member>> {
        let mut members = self.tried.clone();
        while let Some(member) = self.pool.pick(&members) {
            members.push(member);
        }
        members.split_off(self.tried.len())
    }

    /// Whether a new connection to this endpoint may lead to another member, and the budget allows one.
    pub(crate) fn may_reconnect(&self, member: &Member) -> bool {
        let may_be_balancer = member.route() == Route::Unknown && !member.is_listed();
        self.reconnections < RECONNECTIONS_MAX && (may_be_balancer || member.is_balancer_of_several())
    }

    /// Lets a member be tried again.
    pub(crate) fn allow(&mut self, member: &Member) {
        self.tried.retain(|tried| !std::ptr::eq(&**tried, member));
    }

    /// Records a member's failure. Returns the error if trying another member would not help.
    pub(crate) fn failed(&mut self, member: &Member, fault: Fault) -> Result<(), Error> {
        let error = fault.error;
        if !error.is_endpoint_specific() {
            return Err(error);
        }
        self.pool.record_failure(member, &error);
        if let Some(cost) = reconnection_cost(member, &error).filter(|_| self.may_reconnect(member)) {
            self.reconnections += cost;
            self.allow(member);
        }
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

/// The share of the budget that a new connection takes after this error. `None` if it would fail in the same way.
fn reconnection_cost(member: &Member, error: &Error) -> Option<usize> {
    match error {
        Error::Learner { .. } | Error::LostQuorum { .. } => Some(1),
        // A load balancer closes the connection if its member is dead.
        Error::Broken { .. } => Some(UNRESPONSIVE_COST),
        _ if error.is_closed_unanswered() => Some(UNRESPONSIVE_COST),
        _ => (error.is_unresponsive() && member.is_balancer_of_several()).then_some(UNRESPONSIVE_COST),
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
