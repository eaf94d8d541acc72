//! Counts the open sessions of a pool, and keeps one of them from API requests.

use std::time::{Duration, Instant};

/// The time for which requests try to get a session of their own before they share the reserved one. It exceeds the second
/// in which the server frees the connection of a cancelled query.
const SHARE_AFTER: Duration = Duration::from_secs(2);

/// The kind of work that a session is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Consumer {
    /// A query of an API client. The caller limits the time for which it waits.
    Request,
    /// Feeds, maintenance, probes and commands.
    Internal,
}

/// The sessions of a pool.
pub(super) struct Inventory<S> {
    /// The free sessions, each with the time of its last use. The last one is the most recent.
    pub idle: Vec<(S, Instant)>,
    used_by_requests: usize,
    used_internally: usize,
    /// Whether the pool is large enough to reserve a session for internal work.
    has_reserve: bool,
    /// The time since which requests have found only the reserved session.
    starved_since: Option<Instant>,
}

impl<S> Inventory<S> {
    pub fn new(pool_size: usize) -> Inventory<S> {
        Inventory {
            idle: Vec::new(),
            used_by_requests: 0,
            used_internally: 0,
            has_reserve: pool_size > 1,
            starved_since: None,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.idle.len() + self.used_by_requests + self.used_internally == 0
    }

    /// Takes a free session. A request gets the reserved one only if the pool cannot open a second session.
    pub fn take(&mut self, consumer: Consumer, now: Instant) -> Option<S> {
        let is_reserved = self.has_reserve && self.idle.len() == 1 && self.used_internally == 0;
        if consumer == Consumer::Request
            && is_reserved
            && (self.used_by_requests > 0 || now < *self.starved_since.get_or_insert(now) + SHARE_AFTER)
        {
            return None;
        }
        let (session, _) = self.idle.pop()?;
        *self.used_by(consumer) += 1;
        Some(session)
    }

    /// Counts a session that a consumer has opened, and returns it. If requests hold all others, it becomes the reserved one.
    pub fn add_opened(&mut self, consumer: Consumer, session: S, now: Instant) -> Option<S> {
        self.starved_since = None;
        let lacks_reserve = self.used_by_requests > 0 && self.idle.is_empty() && self.used_internally == 0;
        if consumer == Consumer::Request && lacks_reserve {
            self.idle.push((session, now));
            return None;
        }
        *self.used_by(consumer) += 1;
        Some(session)
    }

    /// Ends a consumer's use of a session, which is `None` if it was closed.
    pub fn put_back(&mut self, consumer: Consumer, session: Option<S>, now: Instant) {
        *self.used_by(consumer) -= 1;
        self.idle.extend(session.map(|session| (session, now)));
    }

    /// Closes the sessions that have been free for this long, except for the most recent one.
    pub fn close_spare(&mut self, idle_max: Duration, now: Instant) {
        let most_recent = self.idle.pop();
        self.idle.retain(|(_, used)| now < *used + idle_max);
        self.idle.extend(most_recent);
    }

    fn used_by(&mut self, consumer: Consumer) -> &mut usize {
        match consumer {
            Consumer::Request => &mut self.used_by_requests,
            Consumer::Internal => &mut self.used_internally,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Consumer::{Internal, Request};
    use super::*;

    fn with_idle(pool_size: usize, sessions: u8, now: Instant) -> Inventory<u8> {
        Inventory { idle: (1..=sessions).map(|session| (session, now)).collect(), ..Inventory::new(pool_size) }
    }

    #[test]
    fn requests_leave_one_session_for_feeds() {
        let now = Instant::now();
        let mut sessions = with_idle(10, 2, now);
        assert_eq!(sessions.take(Request, now), Some(2));
        assert_eq!(sessions.take(Request, now), None);
        assert_eq!(sessions.take(Request, now + SHARE_AFTER), None);
        assert_eq!(sessions.take(Internal, now), Some(1));
        sessions.put_back(Request, Some(2), now);
        assert_eq!(sessions.take(Request, now), Some(2));
    }

    #[test]
    fn requests_restore_a_lost_reserve_before_they_get_more_sessions() {
        let now = Instant::now();
        let mut sessions = with_idle(10, 0, now);
        assert_eq!([1, 2, 3].map(|session| sessions.add_opened(Request, session, now)), [Some(1), None, Some(3)]);
        assert_eq!(sessions.take(Internal, now), Some(2));
    }

    #[test]
    fn the_only_possible_session_is_shared() {
        let now = Instant::now();
        assert_eq!(with_idle(1, 1, now).take(Request, now), Some(1));
        let mut sessions = with_idle(10, 1, now);
        assert_eq!(sessions.take(Request, now), None);
        assert_eq!(sessions.take(Request, now + SHARE_AFTER), Some(1));
    }

    #[test]
    fn closing_spare_sessions_keeps_one() {
        let now = Instant::now();
        let mut sessions = with_idle(10, 3, now);
        sessions.close_spare(Duration::from_secs(1), now);
        assert_eq!(sessions.idle.len(), 3);
        sessions.close_spare(Duration::ZERO, now);
        assert_eq!(sessions.idle, [(3, now)]);
    }
}
