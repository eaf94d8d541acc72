//! The client of one cluster: sends each request to a member, and handles its failure.

use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use common_etcd_core::cluster_id::ClusterId;
use common_etcd_core::kv::Revision;
use common_runtime::lock;
use tokio::time::Instant;

use crate::attempts::Attempts;
use crate::auth::Authenticator;
use crate::compression::CompressionPolicy;
use crate::connection::{Connection, Dialer, Method, Token};
use crate::endpoint::{self, Address};
use crate::error::Error;
use crate::fault::{CallContext, Fault};
use crate::highest_revision::HighestRevision;
use crate::labels::Labels;
use crate::options::Options;
use crate::pool::{Member, Pool};
use crate::proto::ResponseHeader;
use crate::quota_metric::MetricReadings;
use crate::replaced::Replaced;
use crate::route::{MemberList, Route};
use crate::rpc::{EtcdResponse, Rpc, Transport};
use crate::timeouts::{self, Timeouts};
use crate::tls;
use crate::txn_limits::TxnLimits;
use crate::watch_health::RevisionSamples;

/// A client of one etcd cluster. Clones are cheap and share their connections.
///
/// The client pins the cluster ID of the first response, and never uses a member of another cluster
/// ([`Error::ClusterChanged`]). It verifies the ID on each new connection before sending anything else, so no write can
/// reach the wrong cluster.
#[derive(Clone)]
pub struct Etcd {
    pub(crate) inner: Arc<Inner>,
}

/// A cluster's ID, current revision and Raft term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: ClusterId,
    pub revision: Revision,
    pub raft_term: u64,
}

pub(crate) struct Inner {
    pub(crate) this: Weak<Inner>,
    labels: &'static Labels,
    pub(crate) pool: Pool,
    pub(crate) dialer: Dialer,
    pub(crate) options: Options,
    /// Time of the last member list request.
    pub(crate) listed_at: Mutex<Option<Instant>>,
    /// The last member list.
    pub(crate) member_list: Mutex<Option<MemberList>>,
    /// Time of the last lookup in [`Options::member_record`].
    pub(crate) looked_up_at: tokio::sync::Mutex<Option<Instant>>,
    /// The cluster ID that the members from that record must have.
    pub(crate) recorded_cluster: OnceLock<u64>,
    pub(crate) request_timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) watch_silence: Duration,
    pub(crate) heads: Mutex<RevisionSamples>,
    pub(crate) highest_revision: HighestRevision,
    auth: Option<Authenticator>,
    cluster: OnceLock<u64>,
    pub(crate) txn_limits: TxnLimits,
    /// Whether any member may omit lease IDs from key-only reads.
    pub(crate) omits_leases: AtomicBool,
    /// Whether any member supports `RangeStream`.
    pub(crate) has_range_stream: AtomicBool,
    pub(crate) metric_readings: MetricReadings,
    /// Whether any member has denied this user's Status request.
    pub(crate) denies_status: AtomicBool,
}

/// The Status RPC, which also works without a leader and on learners.
pub(crate) const STATUS: Method = Method { needs_leader: false, ..Method::new("the status") };

impl Etcd {
    /// Validates the options, and reads the TLS and password files once to fail early. The first request connects.
    /// Requests must run inside a tokio runtime.
    ///
    /// Call this outside of short timeouts: the first client that uses TLS also calls [`common_runtime::random::seed`].
    pub fn new(options: Options) -> Result<Etcd, Error> {
        let saved_options = options.clone();
        let addresses = endpoint::parse_all(&options)?;
        let settings = match addresses.iter().find(|address| address.tls) {
            None => None,
            Some(address) => {
                let settings = tls::Settings::new(&options, &address.url)?;
                settings.load()?;
                Some(Arc::new(settings))
            }
        };
        if settings.is_some() || options.proxy.is_some() {
            common_runtime::random::seed();
        }
        let dialer = Dialer {
            compression: Arc::new(CompressionPolicy::new(options.compression)),
            tls: settings,
            with_tls_files: options.tls.is_some(),
            fixed_addresses: options.addresses,
            proxy: options.proxy.map(Arc::new),
            timeout: options.connect_timeout,
        };
        let auth = options.auth.map(|auth| Authenticator::new(options.labels, auth));
        if let Some(auth) = &auth {
            auth.check_file()?;
        }
        Ok(Etcd {
            inner: Arc::new_cyclic(|this| Inner {
                this: Weak::clone(this),
                labels: options.labels,
                pool: Pool::new(addresses.into_iter().filter_map(|address| dialer.dial(address)).collect()),
                dialer,
                options: saved_options,
                listed_at: Mutex::default(),
                member_list: Mutex::default(),
                looked_up_at: tokio::sync::Mutex::default(),
                recorded_cluster: OnceLock::new(),
                request_timeout: options.request_timeout,
                connect_timeout: options.connect_timeout,
                watch_silence: options.watch_silence,
                heads: Mutex::default(),
                highest_revision: HighestRevision::default(),
                auth,
                cluster: OnceLock::new(),
                txn_limits: TxnLimits::default(),
                omits_leases: AtomicBool::new(false),
                has_range_stream: AtomicBool::new(false),
                metric_readings: MetricReadings::default(),
                denies_status: AtomicBool::new(false),
            }),
        })
    }

    /// Creates a client with the same options and no pinned cluster ID. It inherits the discovered endpoints and the
    /// members' health. Fails like [`Etcd::new`].
    pub fn renewed(&self) -> Result<Etcd, Error> {
        let renewed = Etcd::new(self.inner.options.clone())?;
        renewed.inner.pool.inherit_from(&self.inner.pool);
        // The recorded members have not proved their cluster yet.
        if let Some(recorded) = self.inner.recorded_cluster.get().filter(|_| !self.has_answered()) {
            renewed.inner.recorded_cluster.get_or_init(|| *recorded);
        }
        Ok(renewed)
    }

    /// Reports whether the configured endpoints now lead to another cluster, as after a rebuild or a restore with other
    /// members. Unreachable endpoints delay this result by several minutes. Only a new client can use the new cluster.
    pub fn replaced(&self) -> Option<Replaced> {
        match self.inner.pool.replaced()? {
            Error::ClusterChanged { labels, expected: known, got: found, .. } => {
                Some(Replaced { labels, known, found })
            }
            _ => None,
        }
    }

    /// The client addresses of the members, in the order of the options.
    pub fn addresses(&self) -> Vec<Address> {
        self.inner.pool.given().iter().map(|member| (*member.dial.address).clone()).collect()
    }

    /// Additional endpoints from the cluster's member list. They are used when the configured ones fail.
    pub fn listed_endpoints(&self) -> Vec<String> {
        self.inner.pool.listed()
    }

    /// The names that errors use for this cluster and its settings.
    pub fn labels(&self) -> &'static Labels {
        self.inner.labels
    }
}

impl fmt::Debug for Etcd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints: Vec<&str> = self.inner.pool.given().iter().map(|member| member.url()).collect();
        f.debug_struct("Etcd")
            .field("cluster", &self.inner.labels.cluster)
            .field("endpoints", &endpoints)
            .finish_non_exhaustive()
    }
}

impl Inner {
    /// Sends an idempotent request to each member in turn, until one responds, all have failed, or twice `per_member`
    /// has passed.
    pub(crate) async fn call<Q: Rpc>(
        &self,
        method: Method,
        request: Q,
        per_member: impl Into<Timeouts>,
    ) -> Result<Q::Response, Error> {
        let per_member: Timeouts = per_member.into();
        let mut attempts = self.attempts(per_member.idle);
        while let Some((member, timeout)) = self.next_attempt(&mut attempts).await {
            let timeouts = per_member.within(timeout);
            let attempt = async {
                match tokio::time::timeout(timeouts.total, self.attempt(&member, method, &request, timeouts)).await {
                    Ok(response) => response,
                    Err(_) => Err(self.timed_out(self.call_context(&member, method.call), timeouts.total).await),
                }
            };
            // Without the box, the futures of callers exceed the compiler's depth limit.
            if let Some(response) = self.try_member(&mut attempts, &member, method.call, Box::pin(attempt)).await? {
                self.pool.record_success(&member);
                self.refresh_members_if_due(&member);
                return Ok(response);
            }
        }
        Err(attempts.error())
    }

    /// Sends a non-idempotent request. Another member is tried only if nothing was sent.
    pub(crate) async fn call_once<Q: Rpc + prost::Message>(
        &self,
        method: Method,
        request: Q,
    ) -> Result<Q::Response, Fault> {
        let mut chosen = self.any_connection(method.call).await.map_err(Fault::unsent)?;
        let mut may_retry = true;
        let timeout = self.request_timeout + timeouts::upload_time(request.encoded_len());
        loop {
            let (member, connection) = &chosen;
            let fault = match self.send(member, connection, method, request.clone(), timeout).await {
                Ok(response) => {
                    self.pool.record_success(member);
                    self.refresh_members_if_due(member);
                    return Ok(response);
                }
                Err(fault) => fault,
            };
            if !(may_retry && fault.no_effect && (fault.stale || fault.stale_token)) {
                self.record_failure(member, &fault.error);
                return Err(fault);
            }
            // Nothing was applied, because the connection was already closed or the token was rejected. Retry once.
            may_retry = false;
            chosen = self.any_connection(method.call).await.map_err(Fault::unsent)?;
        }
    }

    pub(crate) fn attempts(&self, per_member: Duration) -> Attempts<'_> {
        Attempts::new(self.labels, &self.pool, per_member)
    }

    /// A member that can be reached, and the connection to it.
    async fn any_connection(&self, call: &'static str) -> Result<(Arc<Member>, Arc<Connection>), Error> {
        let mut attempts = self.attempts(self.request_timeout);
        while let Some((member, _)) = self.next_attempt(&mut attempts).await {
            let connect = self.verified_connection(&member, call);
            if let Some(connection) = self.try_member(&mut attempts, &member, call, connect).await? {
                return Ok((member, connection));
            }
        }
        Err(attempts.error())
    }

    /// Sends a request to one member, over a connection with a verified cluster ID.
    async fn attempt<Q: Rpc>(
        &self,
        member: &Arc<Member>,
        method: Method,
        request: &Q,
        timeouts: Timeouts,
    ) -> Result<Q::Response, Fault> {
        let mut may_retry = true;
        loop {
            let connection = self.verified_connection(member, method.call).await?;
            match self.send(member, &connection, method, request.clone(), timeouts).await {
                Err(fault) if may_retry && (fault.stale || fault.stale_token) => may_retry = false,
                response => return response,
            }
        }
    }

    /// The connection shared by requests to a member.
    pub(crate) async fn verified_connection(
        &self,
        member: &Arc<Member>,
        call: &'static str,
    ) -> Result<Arc<Connection>, Fault> {
        let connection = member.connection().await;
        match self.verify(member, &connection, call).await {
            Ok(()) => Ok(connection),
            Err(fault) if fault.stale => {
                let connection = member.connection().await;
                self.verify(member, &connection, call).await.map(|()| connection)
            }
            Err(fault) => Err(fault),
        }
    }

    /// Sends one request over one connection, with the token in use, and checks which cluster answers.
    pub(crate) async fn send<Q: Rpc>(
        &self,
        member: &Arc<Member>,
        connection: &Arc<Connection>,
        method: Method,
        request: Q,
        timeouts: impl Into<Timeouts>,
    ) -> Result<Q::Response, Fault> {
        let response = self.send_unchecked(member, connection, method, request, timeouts).await?;
        self.check_cluster(member, response.response_header().as_ref()).map_err(Fault::unknown)?;
        Ok(response)
    }

    /// Like [`Inner::send`], without checking the cluster ID.
    pub(crate) async fn send_unchecked<Q: Rpc>(
        &self,
        member: &Arc<Member>,
        connection: &Arc<Connection>,
        method: Method,
        request: Q,
        timeouts: impl Into<Timeouts>,
    ) -> Result<Q::Response, Fault> {
        let timeouts: Timeouts = timeouts.into();
        let at = self.call_context(member, method.call);
        let token = match self.token(member, connection, timeouts.idle).await {
            Err(fault) if fault.stale => {
                member.discard(connection);
                return Err(fault);
            }
            token => token?,
        };
        let response = request.send(Transport { connection, method, token: token.clone() });
        let fault = match connection.received().wait(timeouts, response).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) => Fault::from_status(at, &status),
            Err(waited) => self.timed_out(at, waited).await,
        };
        // Behind a load balancer, the next connection may lead to a member that has a quorum.
        if fault.stale || matches!(fault.error, Error::LostQuorum { .. }) && member.route() != Route::Member {
            member.discard(connection);
        }
        Err(self.invalidate_stale_token(fault, &token).await)
    }

    pub(crate) async fn token(
        &self,
        member: &Arc<Member>,
        connection: &Connection,
        timeout: Duration,
    ) -> Result<Token, Fault> {
        match &self.auth {
            None => Ok(None),
            Some(auth) => auth.token(connection, member.url(), timeout).await,
        }
    }

    /// Handles a timeout, and discards the token. After a restore from a backup, etcd blocks a request with an older
    /// token until its log reaches that token's index again.
    async fn timed_out(&self, at: CallContext<'_>, after: Duration) -> Fault {
        if let Some(auth) = &self.auth {
            auth.clear_token().await;
        }
        Fault::timeout(at, after)
    }

    /// Discards a rejected token. Without credentials to get a new one, the fault is not retried.
    pub(crate) async fn invalidate_stale_token(&self, mut fault: Fault, token: &Token) -> Fault {
        if fault.stale_token {
            match &self.auth {
                Some(auth) => auth.invalidate(token).await,
                None => fault.stale_token = false,
            }
        }
        fault
    }

    /// Compares the response's cluster ID with the pinned one. A response without an ID passes.
    pub(crate) fn check_cluster(&self, member: &Member, header: Option<&ResponseHeader>) -> Result<(), Error> {
        let Some(got) = header.map(|header| header.cluster_id).filter(|&id| id != 0) else {
            return Ok(());
        };
        // The address of a recorded member may have passed to another cluster, whose ID must not be pinned.
        let recorded = self.recorded_cluster.get().filter(|&&id| member.is_listed() && id != got);
        let expected = *recorded.unwrap_or_else(|| self.cluster.get_or_init(|| got));
        if expected == got {
            return Ok(());
        }
        let endpoint = member.url().to_owned();
        Err(Error::ClusterChanged { labels: self.labels, endpoint, expected, got })
    }

    /// Records the revision from the response to a linearizable read or a write.
    pub(crate) fn record_head(&self, header: Option<&ResponseHeader>) {
        if let Some(header) = header {
            self.highest_revision.record(header.revision);
            lock(&self.heads).record(header.revision, Instant::now(), self.watch_silence);
        }
    }

    /// The cluster ID pinned by the first response.
    pub(crate) fn pinned_cluster_id(&self) -> Option<u64> {
        self.cluster.get().copied()
    }

    /// Records a failure against the member, if the error is specific to its endpoint.
    pub(crate) fn record_failure(&self, member: &Member, error: &Error) {
        if error.is_endpoint_specific() {
            self.pool.record_failure(member, error);
        }
    }

    pub(crate) fn call_context<'a>(&self, member: &'a Member, call: &'static str) -> CallContext<'a> {
        CallContext { labels: self.labels, endpoint: member.url(), call }
    }

    pub(crate) fn labels(&self) -> &'static Labels {
        self.labels
    }
}
