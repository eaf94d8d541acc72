//! The client's errors.

use std::path::PathBuf;
use std::time::Duration;

use common_etcd_core::kv::Revision;
use tonic::Code;

use crate::labels::Labels;
use crate::timeouts::RESPONSE_TIME_MAX;

/// A failure of the client. Messages name the cluster, the endpoint and the next step; values and passwords are never in
/// them.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    #[error("the {labels} etcd has no endpoints: set {endpoints}", endpoints = .labels.endpoints)]
    NoEndpoints { labels: &'static Labels },
    #[error("the {labels} endpoint {endpoint:?} cannot be used: {problem}; correct {endpoints}", endpoints = .labels.endpoints)]
    BadEndpoint {
        labels: &'static Labels,
        /// The endpoint as it was given.
        endpoint: String,
        problem: String,
    },
    /// An https endpoint without a CA to verify its certificate.
    #[error(
        "the {labels} endpoint {endpoint} is https, but there is no CA to verify its certificate: set {ca_file}",
        ca_file = .labels.ca_file
    )]
    MissingCa { labels: &'static Labels, endpoint: String },
    /// A certificate or key file cannot be used.
    #[error("the {labels} {what} {path:?} cannot be used: {problem}; correct the file or {setting}", path = path)]
    TlsFile {
        labels: &'static Labels,
        /// `CA file`, `client certificate` or `client key`.
        what: &'static str,
        /// The setting that names the file.
        setting: &'static str,
        path: PathBuf,
        problem: String,
    },
    #[error("the {labels} password file {path:?} cannot be read: {problem}; correct the file or {password_file}", path = path, password_file = .labels.password_file)]
    PasswordFile { labels: &'static Labels, path: PathBuf, problem: String },
    /// No connection could be made; nothing was sent.
    #[error(
        "cannot connect to the {labels} etcd at {endpoint}: {problem}; check that etcd runs and that the network allows the connection"
    )]
    Connect { labels: &'static Labels, endpoint: String, problem: String },
    /// TLS was refused by one of the two ends.
    #[error("TLS with the {labels} etcd at {endpoint} failed: {problem}; {hint}")]
    Handshake {
        labels: &'static Labels,
        endpoint: String,
        problem: String,
        hint: String,
        /// See [`Error::is_closed_unanswered`].
        is_unanswered: bool,
    },
    /// The connection broke, or the member went away, after the request was sent.
    #[error(
        "the connection to the {labels} etcd at {endpoint} broke during {call}: {problem}; if this repeats, check \
         that etcd runs and whether the endpoint is http or https"
    )]
    Broken { labels: &'static Labels, endpoint: String, call: &'static str, problem: String },
    /// The response is plain HTTP, not gRPC.
    #[error(
        "{endpoint} of the {labels} answers {call} like a web server, not like etcd. It may be an API server (etcd's \
         port is 2379), or a load balancer that does not forward plain TCP; correct {endpoints} or the load balancer",
        endpoints = .labels.endpoints
    )]
    NoEtcd { labels: &'static Labels, endpoint: String, call: &'static str },
    /// etcd does not know the user, or the password is wrong.
    #[error(
        "authentication failed at the {labels} etcd at {endpoint}: {problem}; check {user} and \
         {password_file}, or the client certificate's common name",
        user = .labels.user,
        password_file = .labels.password_file
    )]
    Unauthenticated { labels: &'static Labels, endpoint: String, problem: String },
    #[error(
        "the {labels} etcd at {endpoint} denies {call}{keys} to the user of {program}; grant its role {permissions}",
        program = .labels.program,
        permissions = .labels.permissions
    )]
    PermissionDenied {
        labels: &'static Labels,
        endpoint: String,
        call: &'static str,
        /// Text that names the keys, appended to `call`; empty if the call has none.
        keys: String,
    },
    /// The requested revision was compacted away.
    #[error("the requested revision is already compacted on the {labels} etcd: read again at a newer revision")]
    Compacted { labels: &'static Labels },
    /// The requested revision does not exist yet.
    #[error(
        "the requested revision is ahead of the {labels} etcd: its history went back, as after a restore from a backup"
    )]
    FutureRevision { labels: &'static Labels },
    /// etcd's database reached its quota: it refuses every write until space is made.
    #[error(
        "the {labels} etcd is out of space (alarm NOSPACE) and refuses writes: compact it, run etcdctl defrag on every \
         member, then etcdctl alarm disarm; or raise --quota-backend-bytes"
    )]
    NoSpace { labels: &'static Labels },
    /// The cluster has no leader or no quorum.
    #[error(
        "the {labels} etcd has no quorum as seen by {endpoint}: {problem}; bring back a majority of its members, or \
         check the network between them"
    )]
    LostQuorum { labels: &'static Labels, endpoint: String, problem: String },
    #[error(
        "the {labels} etcd at {endpoint} did not answer {call} within {after:?}; it hangs, or the network drops packets"
    )]
    Timeout { labels: &'static Labels, endpoint: String, call: &'static str, after: Duration },
    /// The response exceeds [`crate::MAX_RESPONSE_BYTES`] or the caller's limit.
    #[error("the response of the {labels} etcd to {call} is too large: request fewer keys at once")]
    MessageTooLarge { labels: &'static Labels, call: &'static str },
    /// etcd refused a request for its size.
    #[error("the {labels} etcd refuses {call} as too large: send less at once, or raise its --max-request-bytes")]
    RequestTooLarge { labels: &'static Labels, call: &'static str },
    /// etcd refused a transaction for the number of its operations or compares.
    #[error(
        "the {labels} etcd refuses {call}: it has more operations than its --max-txn-ops allows; send fewer at once, \
         or raise it (etcd's default is 128)"
    )]
    TooManyOps { labels: &'static Labels, call: &'static str },
    /// etcd refused a request as malformed, for example because of a duplicate or empty key.
    #[error("the {labels} etcd refuses {call}: {problem}")]
    InvalidRequest { labels: &'static Labels, call: &'static str, problem: String },
    /// The lease expired or was revoked.
    #[error("the lease on the {labels} etcd expired or was revoked; a new lease is needed")]
    LeaseGone { labels: &'static Labels },
    /// An endpoint's cluster ID differs from the pinned one. The endpoint is not used again.
    #[error(
        "{endpoint} belongs to cluster {got:x}, but the {labels} etcd is cluster {expected:x}; correct {endpoints} \
         so that all belong to one cluster, or restart this program if the cluster was rebuilt",
        endpoints = .labels.endpoints
    )]
    ClusterChanged {
        labels: &'static Labels,
        endpoint: String,
        /// The cluster ID pinned by the first response.
        expected: u64,
        got: u64,
    },
    /// The endpoint is a learner, which serves neither watches nor linearizable reads.
    #[error(
        "{endpoint} of the {labels} etcd is a learner, which cannot serve watches and linearizable reads: promote it \
         (etcdctl member promote), or list the endpoints of voting members in {endpoints}",
        endpoints = .labels.endpoints
    )]
    Learner { labels: &'static Labels, endpoint: String },
    /// The endpoint is `etcd grpc-proxy` or a similar proxy, not a member.
    #[error(
        "{endpoint} of the {labels} etcd is a gRPC proxy (etcd grpc-proxy), not a member. It ignores watch progress \
         requests, so missing changes cannot be detected; list the client URLs of the members in {endpoints}",
        endpoints = .labels.endpoints
    )]
    GrpcProxy { labels: &'static Labels, endpoint: String },
    /// A member responds, but has stopped applying committed entries.
    #[error(
        "the {labels} etcd at {endpoint} is at revision {revision}, while the cluster has been at {head} for \
         {after:?}: the member has stopped applying writes; check its disk and its log. Another member is used"
    )]
    Stalled {
        labels: &'static Labels,
        endpoint: String,
        /// The revision that the member's watch reports.
        revision: Revision,
        /// A later revision that the cluster has reached.
        head: Revision,
        /// Minimum duration of the stall.
        after: Duration,
    },
    #[error("{call} on the {labels} etcd at {endpoint} failed: {problem} ({})", code_name(*.code))]
    Rpc { labels: &'static Labels, endpoint: String, call: &'static str, code: Code, problem: String },
}

impl Error {
    /// Whether the peer closed the connection without any TLS response, as a load balancer without healthy backends
    /// does.
    pub fn is_closed_unanswered(&self) -> bool {
        matches!(self, Error::Handshake { is_unanswered: true, .. })
    }

    /// Whether the unchanged request may succeed later or on another member, without an operator's action.
    pub fn is_transient(&self) -> bool {
        match self {
            Error::Connect { .. }
            | Error::Handshake { .. }
            | Error::Broken { .. }
            | Error::NoEtcd { .. }
            | Error::LostQuorum { .. }
            | Error::Timeout { .. }
            | Error::LeaseGone { .. }
            | Error::Stalled { .. }
            | Error::GrpcProxy { .. }
            | Error::NoSpace { .. }
            | Error::Learner { .. } => true,
            Error::Rpc { code, .. } => *code == Code::ResourceExhausted,
            _ => false,
        }
    }

    /// Whether the error is specific to one endpoint, so that another may succeed.
    pub(crate) fn is_endpoint_specific(&self) -> bool {
        match self {
            Error::NoSpace { .. } | Error::LeaseGone { .. } => false,
            Error::ClusterChanged { .. } => true,
            _ => self.is_transient(),
        }
    }

    /// Whether the error means only that the member is unreachable or unresponsive.
    pub(crate) fn is_unresponsive(&self) -> bool {
        matches!(self, Error::Connect { .. } | Error::Broken { .. } | Error::Timeout { .. } | Error::Stalled { .. })
    }

    /// Whether a read timed out although data kept arriving. A silent member times out much earlier.
    pub(crate) fn is_slow_response(&self) -> bool {
        matches!(self, Error::Timeout { after, .. } if *after >= RESPONSE_TIME_MAX)
    }

    /// Ranks the errors of several endpoints. A higher rank is more informative.
    pub(crate) fn reporting_priority(&self) -> u8 {
        match self {
            Error::Connect { .. } => 0,
            Error::Broken { .. } => 1,
            Error::Timeout { .. } | Error::Stalled { .. } => 2,
            Error::Learner { .. } | Error::GrpcProxy { .. } => 3,
            Error::Handshake { .. } => 4,
            Error::LostQuorum { .. } => 5,
            _ => 6,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// The write was rejected or never sent.
    #[error("not applied: {0}")]
    NotApplied(#[source] Error),
    /// The write may have been applied, or may still be. Read before writing again.
    #[error("the outcome is unknown: {0}")]
    Unknown(#[source] Error),
}

impl WriteError {
    pub fn error(&self) -> &Error {
        match self {
            WriteError::NotApplied(error) | WriteError::Unknown(error) => error,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum WatchError {
    /// The history after the watch's position is compacted: events were missed, a new read is needed.
    #[error(
        "the {labels} etcd compacted its history up to revision {compact_revision}, past the position of the \
         watch: the keys must be read again"
    )]
    Compacted {
        labels: &'static Labels,
        /// The oldest available revision.
        compact_revision: Revision,
    },
    /// Neither events nor progress notifications arrived in time.
    #[error("the watch on the {labels} etcd at {endpoint} was silent for {after:?}: reopening it")]
    Silent { labels: &'static Labels, endpoint: String, after: Duration },
    /// etcd ended the watch by itself.
    #[error("the {labels} etcd at {endpoint} ended the watch: {reason}")]
    Cancelled { labels: &'static Labels, endpoint: String, reason: String },
    /// The watch has already ended, or its task is gone. Open a new one.
    #[error("the watch has ended")]
    Ended,
    /// The request or its connection failed.
    #[error(transparent)]
    Client(#[from] Error),
}

impl WatchError {
    /// Whether opening the watch again at the same revision may succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            WatchError::Compacted { .. } => false,
            WatchError::Silent { .. } | WatchError::Cancelled { .. } | WatchError::Ended => true,
            WatchError::Client(error) => error.is_transient(),
        }
    }
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::NotFound => "not found",
        Code::AlreadyExists => "already exists",
        Code::ResourceExhausted => "resource exhausted",
        Code::FailedPrecondition => "failed precondition",
        Code::OutOfRange => "out of range",
        Code::Unimplemented => "unimplemented",
        Code::DataLoss => "data loss",
        _ => "error",
    }
}
