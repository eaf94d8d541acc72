//! Tracks the health of a cluster's members, and selects one for each request.
//!
//! The current member is used until it fails, and then backs off exponentially. Configured endpoints always stay in the
//! pool. Endpoints from the member list are the fallback, so a client survives the replacement of all configured
//! members.

use std::mem::discriminant;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use common_runtime::lock;
use tokio::time::Instant;

use crate::ENDPOINTS;
use crate::connection::{Connection, DialConfig};
use crate::error::Error;
use crate::route::Route;

/// A member's initial back-off. It doubles with each consecutive failure, up to [`LONGEST_BACK_OFF`].
const FIRST_BACK_OFF: Duration = Duration::from_secs(1);
const LONGEST_BACK_OFF: Duration = Duration::from_secs(10);

/// Maximum back-off of a discovered member that has never worked, because advertised URLs may be unreachable from this
/// host.
const LONGEST_BACK_OFF_LISTED: Duration = Duration::from_secs(60);

/// Consecutive failures, which take five minutes or more, after which [`Pool::replaced`] stops waiting for a member.
const FAILURES_UNTIL_GONE: u32 = 32;

pub(crate) struct Pool {
    given: Vec<Arc<Member>>,
    /// Members discovered from the member list, without the configured ones.
    listed: Mutex<Vec<Arc<Member>>>,
    current: Mutex<Arc<Member>>,
}

pub(crate) struct Member {
    pub dial: DialConfig,
    listed: bool,
    connection: Mutex<Option<Arc<Connection>>>,
    /// The route through this endpoint, and the number of members behind it.
    route: Mutex<(Route, usize)>,
    health: Mutex<Health>,
}

#[derive(Clone, Default)]
struct Health {
    failures: u32,
    backs_off_until: Option<Instant>,
    has_ever_succeeded: bool,
    /// The last failure since a success. Repeats of the same kind are logged at debug level.
    failure: Option<Error>,
    /// Set if the member belongs to another cluster. It is then never used again.
    cluster_mismatch: Option<Error>,
}

impl Pool {
    /// Creates a pool from the configured endpoints, which must not be empty.
    pub(crate) fn new(given: Vec<DialConfig>) -> Self {
        let configured_members: Vec<Arc<Member>> = given.into_iter().map(|dial| Member::new(dial, false)).collect();
        let current = Mutex::new(Arc::clone(&configured_members[0]));
        Pool { given: configured_members, listed: Mutex::default(), current }
    }

    pub(crate) fn given(&self) -> &[Arc<Member>] {
        &self.given
    }

    /// Replaces the discovered members. Configured endpoints are ignored.
    pub(crate) fn set_listed(&self, dials: Vec<DialConfig>) {
        let mut listed = lock(&self.listed);
        let members = dials.into_iter().filter(|dial| self.given.iter().all(|given| given.url() != dial.address.url));
        let members = members.map(|dial| {
            let known = listed.iter().find(|known| known.url() == dial.address.url);
            known.map(Arc::clone).unwrap_or_else(|| {
                tracing::debug!(endpoint = %dial.address.url, "the member list names another endpoint");
                Member::new(dial, true)
            })
        });
        *listed = members.collect();
    }

    /// Copies the members and their health from a pool with the same endpoints. Cluster ID mismatches and connections
    /// are not copied, because they refer to the previous cluster.
    pub(crate) fn inherit_from(&self, other: &Pool) {
        let known = |member: &Member| Health { cluster_mismatch: None, ..lock(&member.health).clone() };
        for (member, other) in self.given.iter().zip(&other.given) {
            *lock(&member.route) = *lock(&other.route);
            *lock(&member.health) = known(other);
        }
        // The reason to bypass a load balancer may have ended.
        if self.given.iter().all(|member| member.route() != Route::Balancer) {
            self.set_listed(lock(&other.listed).iter().map(|member| member.dial.clone()).collect());
        }
        for (member, other) in lock(&self.listed).iter().zip(&*lock(&other.listed)) {
            *lock(&member.health) = known(other);
        }
        let current = Arc::clone(&lock(&other.current));
        let listed = lock(&self.listed).clone();
        if let Some(same) = self.given.iter().chain(&listed).find(|member| member.url() == current.url()) {
            *lock(&self.current) = Arc::clone(same);
        }
    }

    /// The discovered endpoints.
    pub(crate) fn listed(&self) -> Vec<String> {
        lock(&self.listed).iter().map(|member| member.url().to_owned()).collect()
    }

    /// Selects a member, excluding those in `tried` and those of another cluster. The order is current, configured,
    /// discovered. If all are backing off, selects the configured member whose back-off ends first.
    pub(crate) fn pick(&self, tried: &[Arc<Member>]) -> Option<Arc<Member>> {
        let now = Instant::now();
        let current = Arc::clone(&lock(&self.current));
        let listed = lock(&self.listed).clone();
        let start = self.given.iter().position(|member| Arc::ptr_eq(member, &current)).unwrap_or(0);
        let (before, after) = self.given.split_at(start);
        let in_use = listed.iter().filter(|member| Arc::ptr_eq(member, &current));
        let backs_off = |member: &Member| member.backs_off_until().filter(|&until| until > now);
        in_use
            .chain(after)
            .chain(before)
            .chain(&listed)
            .filter(|member| !tried.iter().any(|tried| Arc::ptr_eq(tried, member)) && !member.is_foreign())
            .filter(|member| !member.listed || backs_off(member).is_none())
            // Ties go to the first in ring order, starting at the current member.
            .min_by_key(|member| backs_off(member))
            .map(Arc::clone)
    }

    pub(crate) fn record_success(&self, member: &Arc<Member>) {
        let mut health = lock(&member.health);
        health.failures = 0;
        health.backs_off_until = None;
        health.failure = None;
        health.has_ever_succeeded = true;
        drop(health);
        let mut current = lock(&self.current);
        // Stay with a configured member that works. Otherwise, concurrent callers could alternate between two members
        // forever.
        if !current.listed && !current.is_failing() {
            return;
        }
        let before = std::mem::replace(&mut *current, Arc::clone(member));
        drop(current);
        match (before.listed, member.listed) {
            (false, true) => tracing::warn!(
                endpoint = member.url(),
                "no configured endpoint works; continuing with one from the cluster's member list. Correct the \
                 endpoints if their members are gone for good"
            ),
            (true, false) => tracing::info!(endpoint = member.url(), "a configured endpoint works again"),
            _ => {}
        }
    }

    /// Records an endpoint-specific failure, and starts the member's back-off.
    pub(crate) fn record_failure(&self, member: &Member, error: &Error) {
        let now = Instant::now();
        let mut health = lock(&member.health);
        if let Error::ClusterChanged { .. } = error {
            match (health.cluster_mismatch.is_some(), member.listed) {
                (false, false) => tracing::error!(%error, "endpoint belongs to another cluster; it is not used again"),
                (false, true) => tracing::warn!(%error, "listed endpoint belongs to another cluster; it is not used"),
                (true, _) => {}
            }
            health.cluster_mismatch = Some(error.clone());
        } else if health.backs_off_until.is_none_or(|until| until <= now) {
            // Concurrent requests fail together, and count as one failure.
            let longest =
                if member.listed && !health.has_ever_succeeded { LONGEST_BACK_OFF_LISTED } else { LONGEST_BACK_OFF };
            let back_off = FIRST_BACK_OFF.saturating_mul(1 << health.failures.min(6)).min(longest);
            health.failures += 1;
            health.backs_off_until = Some(now + back_off);
            let previous_failure = health.failure.replace(error.clone());
            if previous_failure.is_some_and(|known| discriminant(&known) == discriminant(error)) {
                tracing::debug!(target: ENDPOINTS, %error, back_off_s = back_off.as_secs(), "endpoint failed again; backing off");
            } else {
                tracing::warn!(target: ENDPOINTS, %error, back_off_s = back_off.as_secs(), "endpoint failed; backing off");
            }
        }
        drop(health);
        // Do not reuse a connection that hung or broke. After a lost quorum, its user decides whether to keep it.
        if !matches!(error, Error::LostQuorum { .. }) {
            *lock(&member.connection) = None;
        }
    }

    /// The cluster ID mismatch of a configured member, if there is one.
    pub(crate) fn foreign(&self) -> Option<Error> {
        self.given.iter().find_map(|member| lock(&member.health).cluster_mismatch.clone())
    }

    /// Returns the cluster ID mismatch if every configured endpoint either leads to another cluster or has long been
    /// failing.
    pub(crate) fn replaced(&self) -> Option<Error> {
        let current = Arc::clone(&lock(&self.current));
        let is_gone =
            |member: &Arc<Member>| member.is_foreign() || lock(&member.health).failures >= FAILURES_UNTIL_GONE;
        self.given.iter().chain([&current]).all(is_gone).then(|| self.foreign()).flatten()
    }
}

impl Member {
    pub(crate) fn new(dial: DialConfig, listed: bool) -> Arc<Self> {
        Arc::new(Member {
            dial,
            listed,
            connection: Mutex::default(),
            route: Mutex::default(),
            health: Mutex::default(),
        })
    }

    pub(crate) fn url(&self) -> &str {
        &self.dial.address.url
    }

    /// Whether the member was discovered rather than configured.
    pub(crate) fn is_listed(&self) -> bool {
        self.listed
    }

    /// The connection shared by all requests; a new one when there is none or it is no longer fresh.
    pub(crate) async fn connection(&self) -> Arc<Connection> {
        let cached_connection = lock(&self.connection).clone();
        if let Some(connection) = cached_connection {
            if connection.is_fresh().await {
                return connection;
            }
            self.discard(&connection);
        }
        Arc::clone(lock(&self.connection).get_or_insert_with(|| Connection::new(&self.dial)))
    }

    /// The shared connection, if there is one. It may not be fresh.
    pub(crate) fn current_connection(&self) -> Option<Arc<Connection>> {
        lock(&self.connection).clone()
    }

    /// Makes this the shared connection.
    pub(crate) fn adopt(&self, connection: Arc<Connection>) {
        *lock(&self.connection) = Some(connection);
    }

    pub(crate) fn route(&self) -> Route {
        lock(&self.route).0
    }

    pub(crate) fn set_route(&self, route: Route, members: usize) {
        *lock(&self.route) = (route, members);
    }

    /// Whether a new connection is known to have a choice of members.
    pub(crate) fn is_balancer_of_several(&self) -> bool {
        matches!(*lock(&self.route), (Route::Balancer, 2..))
    }

    /// Forgets a connection, unless another one has taken its place already.
    pub(crate) fn discard(&self, connection: &Arc<Connection>) {
        let mut slot = lock(&self.connection);
        if slot.as_ref().is_some_and(|known| Arc::ptr_eq(known, connection)) {
            *slot = None;
        }
    }

    fn is_foreign(&self) -> bool {
        lock(&self.health).cluster_mismatch.is_some()
    }

    fn is_failing(&self) -> bool {
        self.is_foreign() || lock(&self.health).failures > 0
    }

    fn backs_off_until(&self) -> Option<Instant> {
        lock(&self.health).backs_off_until
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::endpoint::parse_all;
    use crate::labels::tests::PRIMARY;
    use crate::options::Options;

    pub(crate) fn dials(names: &[&str]) -> Vec<DialConfig> {
        let endpoints = names.iter().map(|name| (*name).to_owned()).collect();
        let addresses = parse_all(&Options::new(&PRIMARY, endpoints)).unwrap();
        let dial = |address| DialConfig {
            address: Arc::new(address),
            tls: None,
            fixed_addresses: None,
            proxy: None,
            compression: Arc::default(),
            timeout: Duration::from_secs(1),
        };
        addresses.into_iter().map(dial).collect()
    }

    fn pool(count: usize) -> Pool {
        Pool::new(dials(&["a", "b", "c"][..count]))
    }

    fn pick(pool: &Pool, tried: &[&Arc<Member>]) -> Option<String> {
        let tried: Vec<_> = tried.iter().map(|&member| Arc::clone(member)).collect();
        pool.pick(&tried).map(|member| member.dial.address.host.clone())
    }

    pub(crate) fn broken() -> Error {
        Error::Connect { labels: &PRIMARY, endpoint: "http://member:2379".into(), problem: "refused".into() }
    }

    pub(crate) fn foreign() -> Error {
        Error::ClusterChanged { labels: &PRIMARY, endpoint: "http://member:2379".into(), expected: 1, got: 2 }
    }

    #[test]
    fn pool_keeps_using_the_working_member() {
        let pool = pool(3);
        let [a, b, _] = pool.given() else { panic!("three") };
        assert_eq!(pick(&pool, &[]).unwrap(), "a");
        pool.record_failure(a, &broken());
        assert_eq!(pick(&pool, &[a]).unwrap(), "b");
        pool.record_success(b);
        pool.record_success(b);
        assert_eq!(pick(&pool, &[]).unwrap(), "b");
        assert_eq!(pick(&pool, &[b]).unwrap(), "c", "the one that backs off comes last");
    }

    #[test]
    fn member_in_backoff_is_used_when_no_other_is_available() {
        let pool = pool(2);
        let [a, b] = pool.given() else { panic!("two") };
        pool.record_failure(b, &broken());
        pool.record_failure(a, &broken());
        assert_eq!(pick(&pool, &[]).unwrap(), "b", "its back-off ends first");
        assert_eq!(pick(&pool, &[b]).unwrap(), "a");
        assert_eq!(pick(&pool, &[a, b]), None);
    }

    #[test]
    fn simultaneous_failures_of_a_member_count_once() {
        let pool = pool(1);
        let a = &pool.given()[0];
        for _ in 0..10 {
            pool.record_failure(a, &broken());
        }
        assert_eq!(lock(&a.health).failures, 1);
        pool.record_success(a);
        assert_eq!(lock(&a.health).failures, 0);
    }

    #[test]
    fn a_member_of_another_cluster_is_never_used_again() {
        let pool = pool(2);
        let [a, b] = pool.given() else { panic!("two") };
        pool.record_failure(a, &foreign());
        pool.record_success(a);
        assert_eq!(pick(&pool, &[]).unwrap(), "b");
        assert_eq!(pick(&pool, &[b]), None);
        pool.record_failure(b, &foreign());
        assert_eq!(pick(&pool, &[]), None);
        assert!(matches!(pool.foreign(), Some(Error::ClusterChanged { .. })));
    }

    #[test]
    fn cluster_counts_as_replaced_once_all_members_are_foreign_or_long_unreachable() {
        let pool = pool(2);
        let [a, b] = pool.given() else { panic!("two") };
        pool.record_success(a);
        lock(&b.health).failures = FAILURES_UNTIL_GONE;
        assert!(pool.replaced().is_none(), "one works");
        pool.record_failure(a, &foreign());
        assert!(pool.replaced().is_some());
        pool.record_success(b);
        assert!(pool.replaced().is_none());
        pool.record_failure(b, &broken());
        assert!(pool.replaced().is_none(), "it may come back as the cluster that we know");
        pool.record_failure(b, &foreign());
        assert!(pool.replaced().is_some());
    }

    #[test]
    fn discovered_members_are_used_when_configured_ones_fail() {
        let pool = pool(2);
        let [a, b] = pool.given() else { panic!("two") };
        pool.set_listed(dials(&["b", "x", "y"]));
        assert_eq!(pool.listed(), ["http://x:2379", "http://y:2379"]);
        assert_eq!(pick(&pool, &[a]).unwrap(), "b");
        pool.record_failure(a, &broken());
        pool.record_failure(b, &broken());
        let x = pool.pick(&[]).unwrap();
        assert_eq!(x.url(), "http://x:2379");
        pool.record_success(&x);
        assert_eq!(pick(&pool, &[]).unwrap(), "x", "it works, so it stays in use");
        pool.record_success(a);
        pool.record_success(&x);
        assert_eq!(pick(&pool, &[]).unwrap(), "a", "a late answer does not displace a configured member that works");
        // Unlike a configured member, a discovered one is never used during its back-off.
        pool.record_failure(&x, &broken());
        assert_eq!(pick(&pool, &[]).unwrap(), "a");
        assert_eq!(pick(&pool, &[a]).unwrap(), "y");
        pool.record_failure(&pool.pick(&[Arc::clone(a)]).unwrap(), &broken());
        pool.record_failure(a, &broken());
        assert_eq!(pick(&pool, &[a]).unwrap(), "b");
        assert_eq!(pick(&pool, &[a, b]), None);
        // A successor pool inherits the health, but not the cluster ID mismatch.
        pool.record_failure(b, &foreign());
        let next = Pool::new(dials(&["a", "b"]));
        next.inherit_from(&pool);
        assert_eq!(next.listed(), pool.listed());
        let [next_a, _] = next.given() else { panic!("two") };
        assert_eq!(pick(&next, &[next_a]).unwrap(), "b");
        next.record_success(&next.given()[1]);
        next.record_failure(&next.given()[1], &broken());
        assert_eq!(pick(&next, &[]).unwrap(), "a", "both back off, and it began earlier");
        // A removed member is dropped, and the others keep their health.
        pool.set_listed(dials(&["x"]));
        assert_eq!(pool.listed(), ["http://x:2379"]);
        assert_eq!(pick(&pool, &[a]), None, "it still backs off");
    }
}
