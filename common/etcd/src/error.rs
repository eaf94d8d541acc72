//! What can go wrong, in words that tell the reader what to do next.

use std::path::PathBuf;
use std::time::Duration;

use common_etcd_core::kv::Revision;

use crate::labels::Labels;

/// A failure of the client. Messages name the cluster, the endpoint and the next step; values and passwords are never in
/// them.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No endpoint was given.
    #[error("the {labels} etcd has no endpoints: set {endpoints}", endpoints = .labels.endpoints)]
    NoEndpoints {
        /// Which cluster.
        labels: &'static Labels,
    },
    /// An endpoint cannot be read.
    #[error("the {labels} endpoint {endpoint:?} cannot be used: {problem}; correct {endpoints}", endpoints = .labels.endpoints)]
    BadEndpoint {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint as it was given.
        endpoint: String,
        /// What is wrong with it.
        problem: String,
    },
    /// An https endpoint without a CA to verify its certificate.
    #[error(
        "the {labels} endpoint {endpoint} is https, but there is no CA to verify its certificate: set {ca_file}",
        ca_file = .labels.ca_file
    )]
    MissingCa {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
    },
    /// A certificate or key file cannot be used.
    #[error("the {labels} {what} {path:?} cannot be used: {problem}; correct the file or {setting}", path = path)]
    TlsFile {
        /// Which cluster.
        labels: &'static Labels,
        /// `CA file`, `client certificate` or `client key`.
        what: &'static str,
        /// The setting that names the file.
        setting: &'static str,
        /// The file.
        path: PathBuf,
        /// What is wrong with it and what was expected.
        problem: String,
    },
    /// The password file cannot be read.
    #[error("the {labels} password file {path:?} cannot be read: {problem}; correct the file or {password_file}", path = path, password_file = .labels.password_file)]
    PasswordFile {
        /// Which cluster.
        labels: &'static Labels,
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        problem: String,
    },
    /// No connection could be made; nothing was sent.
    #[error(
        "cannot connect to the {labels} etcd at {endpoint}: {problem}; check that etcd runs and that the network allows the connection"
    )]
    Connect {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// What the system said.
        problem: String,
    },
    /// TLS was refused by one of the two ends.
    #[error("TLS with the {labels} etcd at {endpoint} failed: {problem}; {hint}")]
    Handshake {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// What the TLS library said.
        problem: String,
        /// What to check.
        hint: String,
    },
    /// The connection broke, or the member went away, after the request was sent.
    #[error(
        "the connection to the {labels} etcd at {endpoint} broke during {call}: {problem}; if this repeats, check \
         that etcd runs and whether the endpoint is http or https"
    )]
    Broken {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// The call.
        call: &'static str,
        /// What gRPC said.
        problem: String,
    },
    /// The answer is HTTP, and no gRPC.
    #[error(
        "{endpoint} of the {labels} answers {call} like a web server, not like etcd. It may be an API server (etcd's \
         port is 2379), or a load balancer that does not forward plain TCP; correct {endpoints} or the load balancer",
        endpoints = .labels.endpoints
    )]
    NoEtcd {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// The call.
        call: &'static str,
    },
    /// etcd does not know the user, or the password is wrong.
    #[error(
        "authentication failed at the {labels} etcd at {endpoint}: {problem}; check {user} and \
         {password_file}, or the client certificate's common name",
        user = .labels.user,
        password_file = .labels.password_file
    )]
    Unauthenticated {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// What etcd said.
        problem: String,
    },
    /// The user lacks a permission.
    #[error(
        "the {labels} etcd at {endpoint} denies {call}{keys} to the user of {program}; grant its role {permissions}",
        program = .labels.program,
        permissions = .labels.permissions
    )]
    PermissionDenied {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// The call.
        call: &'static str,
        /// The keys of the call, to be read after its name; empty if it has none.
        keys: String,
    },
    /// The requested revision was compacted away.
    #[error("the requested revision is already compacted on the {labels} etcd: read again at a newer revision")]
    Compacted {
        /// Which cluster.
        labels: &'static Labels,
    },
    /// The requested revision does not exist yet.
    #[error(
        "the requested revision is ahead of the {labels} etcd: its history went back, as after a restore from a backup"
    )]
    FutureRevision {
        /// Which cluster.
        labels: &'static Labels,
    },
    /// etcd's database reached its quota: it refuses every write until space is made.
    #[error(
        "the {labels} etcd is out of space (alarm NOSPACE) and refuses writes: compact it, run etcdctl defrag on every \
         member, then etcdctl alarm disarm; or raise --quota-backend-bytes"
    )]
    NoSpace {
        /// Which cluster.
        labels: &'static Labels,
    },
    /// The cluster has no leader, or no majority to agree with.
    #[error(
        "the {labels} etcd has no quorum as seen by {endpoint}: {problem}; bring back a majority of its members, or \
         check the network between them"
    )]
    LostQuorum {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// What etcd said.
        problem: String,
    },
    /// No answer in time.
    #[error(
        "the {labels} etcd at {endpoint} did not answer {call} within {after:?}; it hangs, or the network drops packets"
    )]
    Timeout {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// The call.
        call: &'static str,
        /// How long we waited.
        after: Duration,
    },
    /// The answer is longer than [`crate::MAX_ANSWER_BYTES`], or than the caller has allowed.
    #[error("the response of the {labels} etcd to {call} is too large: request fewer keys at once")]
    MessageTooLarge {
        /// Which cluster.
        labels: &'static Labels,
        /// The call.
        call: &'static str,
    },
    /// etcd refused a request for its size.
    #[error("the {labels} etcd refuses {call} as too large: send less at once, or raise its --max-request-bytes")]
    RequestTooLarge {
        /// Which cluster.
        labels: &'static Labels,
        /// The call.
        call: &'static str,
    },
    /// etcd refused a transaction for the number of its operations or compares.
    #[error(
        "the {labels} etcd refuses {call}: it has more operations than its --max-txn-ops allows; send fewer at once, \
         or raise it (etcd's default is 128)"
    )]
    TooManyOps {
        /// Which cluster.
        labels: &'static Labels,
        /// The call.
        call: &'static str,
    },
    /// etcd refused a request as malformed: a key twice, an empty key.
    #[error("the {labels} etcd refuses {call}: {problem}")]
    InvalidRequest {
        /// Which cluster.
        labels: &'static Labels,
        /// The call.
        call: &'static str,
        /// What etcd said.
        problem: String,
    },
    /// The lease is unknown to etcd: it ran out or was revoked.
    #[error("the lease on the {labels} etcd expired or was revoked; a new lease is needed")]
    LeaseGone {
        /// Which cluster.
        labels: &'static Labels,
    },
    /// An endpoint belongs to another cluster than the first answer did. It is not used again.
    #[error(
        "{endpoint} belongs to cluster {got:x}, but the {labels} etcd is cluster {expected:x}; correct {endpoints} \
         so that all belong to one cluster, or restart this program if the cluster was rebuilt",
        endpoints = .labels.endpoints
    )]
    ClusterChanged {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// Cluster id of the first answer.
        expected: u64,
        /// Cluster id of this endpoint.
        got: u64,
    },
    /// The endpoint is a learner, which serves neither watches nor linearizable reads.
    #[error(
        "{endpoint} of the {labels} etcd is a learner, which cannot serve watches and linearizable reads: promote it \
         (etcdctl member promote), or list the endpoints of voting members in {endpoints}",
        endpoints = .labels.endpoints
    )]
    Learner {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
    },
    /// The endpoint is not a member but `etcd grpc-proxy`, or something else that stands in for one.
    #[error(
        "{endpoint} of the {labels} etcd is a gRPC proxy (etcd grpc-proxy), not a member. It ignores watch progress \
         requests, so missing changes cannot be detected; list the client URLs of the members in {endpoints}",
        endpoints = .labels.endpoints
    )]
    GrpcProxy {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
    },
    /// A member answers, but what the rest of the cluster has agreed on does not reach it.
    #[error(
        "the {labels} etcd at {endpoint} is at revision {revision}, while the cluster has been at {head} for \
         {after:?}: the member has stopped applying writes; check its disk and its log. Another member is used"
    )]
    Stalled {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// The revision of its watches.
        revision: Revision,
        /// A revision of the cluster.
        head: Revision,
        /// How long, at least.
        after: Duration,
    },
    /// Anything else.
    #[error("{call} on the {labels} etcd at {endpoint} failed: {problem} ({code})")]
    Rpc {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// The call.
        call: &'static str,
        /// The gRPC code, in words.
        code: &'static str,
        /// What etcd said.
        problem: String,
    },
}

impl Error {
    /// Whether the other end took the connection and closed it without a word of TLS: a load balancer with no live server behind it does that.
    pub fn is_closed_unanswered(&self) -> bool {
        matches!(self, Error::Handshake { problem, .. } if problem.contains("handshake eof") || problem.contains("reset by peer"))
    }

    /// Whether the same request may succeed later, or on another member, without anybody changing a setting, a file,
    /// a permission or the request itself.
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
            Error::Rpc { code, .. } => *code == "resource exhausted",
            _ => false,
        }
    }

    /// Whether another endpoint may do better.
    pub(crate) fn is_of_endpoint(&self) -> bool {
        match self {
            Error::NoSpace { .. } | Error::LeaseGone { .. } => false,
            Error::ClusterChanged { .. } => true,
            _ => self.is_transient(),
        }
    }

    /// Whether it says only that nothing answers, or not in time.
    pub(crate) fn is_silence(&self) -> bool {
        matches!(self, Error::Connect { .. } | Error::Broken { .. } | Error::Timeout { .. } | Error::Stalled { .. })
    }

    /// Which of the errors of several endpoints is most informative about the cluster: the highest.
    pub(crate) fn weight(&self) -> u8 {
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

/// How a write failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WriteError {
    /// etcd refused it, or it was never sent: nothing was applied.
    #[error("not applied: {0}")]
    NotApplied(#[source] Error),
    /// It may have been applied, or may still be: read before writing again.
    #[error("the outcome is unknown: {0}")]
    Unknown(#[source] Error),
}

impl WriteError {
    /// The error.
    pub fn error(&self) -> &Error {
        match self {
            WriteError::NotApplied(error) | WriteError::Unknown(error) => error,
        }
    }
}

/// How a watch ended.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WatchError {
    /// The history after the watch's position is compacted: events were missed, a new read is needed.
    #[error(
        "the {labels} etcd compacted its history up to revision {compact_revision}, past the position of the \
         watch: the keys must be read again"
    )]
    Compacted {
        /// Which cluster.
        labels: &'static Labels,
        /// The oldest revision still there.
        compact_revision: Revision,
    },
    /// Neither events nor progress for a while, although we were reading.
    #[error("the watch on the {labels} etcd at {endpoint} was silent for {after:?}: reopening it")]
    Silent {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// How long nothing came.
        after: Duration,
    },
    /// etcd ended the watch by itself.
    #[error("the {labels} etcd at {endpoint} ended the watch: {reason}")]
    Cancelled {
        /// Which cluster.
        labels: &'static Labels,
        /// The endpoint.
        endpoint: String,
        /// What etcd said.
        reason: String,
    },
    /// The watch has ended before, or its task is gone; open a new one.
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
