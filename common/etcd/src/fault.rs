//! Classifies gRPC failures.
//!
//! etcd's errors are matched by text, because their codes overlap: a lost quorum and a broken connection are both
//! Unavailable, and a compacted revision and an oversized response are both OutOfRange. The texts come from
//! `api/v3rpc/rpctypes/error.go`, and are the same in 3.4 to 3.6.

use std::error::Error as _;
use std::time::Duration;

use tonic::{Code, Status};

use crate::error::Error;
use crate::handshake::TlsFailure;
use crate::labels::Labels;

/// The cluster, endpoint and call to name in an error.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallContext<'a> {
    pub labels: &'static Labels,
    pub endpoint: &'a str,
    pub call: &'static str,
}

/// A failure to connect, passed through tonic's error chain.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    /// The channel's one connection has ended.
    #[error("the connection has ended")]
    Stale,
    #[error("{0}")]
    Tcp(String),
    #[error("{0}")]
    Tls(TlsFailure),
    /// The server closed the connection with an alert, which is how TLS 1.3 rejects a client certificate.
    #[error("{0}")]
    Alert(TlsFailure),
    #[error("no connection within {0:?}")]
    Slow(Duration),
    #[error("{0}")]
    Files(Box<Error>),
}

impl ConnectError {
    pub(crate) fn to_error(&self, at: CallContext<'_>) -> Error {
        match self {
            ConnectError::Tls(failure) | ConnectError::Alert(failure) => failure.to_error(at.labels, at.endpoint),
            ConnectError::Files(error) => (**error).clone(),
            ConnectError::Stale | ConnectError::Tcp(_) | ConnectError::Slow(_) => {
                Error::Connect { labels: at.labels, endpoint: at.endpoint.to_owned(), problem: self.to_string() }
            }
        }
    }
}

/// One failed attempt on one endpoint.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub error: Error,
    /// The request cannot have had an effect.
    pub no_effect: bool,
    /// The connection had already ended before the request: make a new one, nothing was sent.
    pub stale: bool,
    /// etcd refused our token; a new one may help.
    pub stale_token: bool,
}

impl Fault {
    /// A failure before anything was sent.
    pub(crate) fn unsent(error: Error) -> Self {
        Fault { error, no_effect: true, stale: false, stale_token: false }
    }

    /// A failure after which the request may or may not have been applied.
    pub(crate) fn unknown(error: Error) -> Self {
        Fault { error, no_effect: false, stale: false, stale_token: false }
    }

    pub(crate) fn timeout(at: CallContext<'_>, after: Duration) -> Self {
        let CallContext { labels, endpoint, call } = at;
        Fault::unknown(Error::Timeout { labels, endpoint: endpoint.to_owned(), call, after })
    }

    /// Classifies a status from the connector, the transport or etcd.
    pub(crate) fn from_status(at: CallContext<'_>, status: &Status) -> Self {
        if let Some(refused) = find_connect_error(status) {
            let error = refused.to_error(at);
            return match refused {
                // The alert may arrive after a request was sent.
                ConnectError::Alert(_) => Fault::unknown(error),
                refused => Fault { stale: matches!(refused, ConnectError::Stale), ..Fault::unsent(error) },
            };
        }
        let message = status.message();
        let error = classify_message(at, status.code(), message);
        // NOSPACE is not listed: etcd applies the request that fills the database, and then returns this error
        // (quotaApplierV3 in apply.go).
        let no_effect = match &error {
            Error::RequestTooLarge { .. }
            | Error::TooManyOps { .. }
            | Error::InvalidRequest { .. }
            | Error::PermissionDenied { .. }
            | Error::Unauthenticated { .. }
            | Error::LeaseGone { .. }
            | Error::Learner { .. } => true,
            // etcd returns this error before making a Raft proposal.
            Error::Rpc { .. } => message.contains("etcdserver: too many requests"),
            _ => false,
        };
        Fault { error, no_effect, stale: false, stale_token: is_stale_token(message) }
    }
}

/// Classifies etcd's message from a status or a cancelled watch.
pub(crate) fn classify_message(at: CallContext<'_>, code: Code, message: &str) -> Error {
    let CallContext { labels, endpoint, call } = at;
    let endpoint = endpoint.to_owned();
    let problem = message.to_owned();
    let contains = |text: &str| message.contains(text);
    if contains("required revision has been compacted") {
        Error::Compacted { labels }
    } else if contains("required revision is a future revision") {
        Error::FutureRevision { labels }
    } else if contains("database space exceeded") {
        Error::NoSpace { labels }
    } else if contains("request is too large") || contains("grpc: received message larger than max") {
        Error::RequestTooLarge { labels, call }
    } else if contains("too many operations in txn request") {
        Error::TooManyOps { labels, call }
    } else if (code == Code::OutOfRange && contains("message length too large"))
        || contains("exceeded while decompressing")
    {
        Error::MessageTooLarge { labels, call }
    } else if contains("rpc not supported for learner") {
        Error::Learner { labels, endpoint }
    } else if LOST_QUORUM.iter().any(|text| contains(text)) {
        Error::LostQuorum { labels, endpoint, problem }
    } else if contains("requested lease not found") {
        Error::LeaseGone { labels }
    } else if contains("invalid compression flag") || contains("mapped from HTTP status code") {
        Error::NoEtcd { labels, endpoint, call }
    } else if UNAUTHENTICATED.iter().any(|text| contains(text)) || code == Code::Unauthenticated {
        Error::Unauthenticated { labels, endpoint, problem }
    } else if contains("etcdserver: permission denied") || code == Code::PermissionDenied {
        Error::PermissionDenied { labels, endpoint, call, keys: String::new() }
    } else {
        classify_code(at, code, problem)
    }
}

/// etcd's messages for a lack of consensus.
const LOST_QUORUM: &[&str] = &[
    "etcdserver: no leader",
    "etcdserver: leader changed",
    "etcdserver: not leader",
    "etcdserver: request timed out",
    "etcdserver: unhealthy cluster",
    "raft proposal dropped",
];

const UNAUTHENTICATED: &[&str] = &[
    "invalid auth token",
    "revision of auth store is old",
    "user name is empty",
    "authentication failed, invalid user ID or password",
];

fn classify_code(at: CallContext<'_>, code: Code, problem: String) -> Error {
    let CallContext { labels, endpoint, call } = at;
    let endpoint = endpoint.to_owned();
    match code {
        Code::InvalidArgument => Error::InvalidRequest { labels, call, problem },
        // The HTTP/2 layer also reports a broken connection as Unknown, Internal or Cancelled.
        Code::Unavailable | Code::Unknown | Code::Internal | Code::Cancelled | Code::Aborted => {
            Error::Broken { labels, endpoint, call, problem }
        }
        Code::DeadlineExceeded => Error::LostQuorum { labels, endpoint, problem },
        _ => Error::Rpc { labels, endpoint, call, code, problem },
    }
}

/// Whether an error calls for a new token. "user name is empty" means that authentication was enabled after the client
/// connected.
fn is_stale_token(message: &str) -> bool {
    ["invalid auth token", "revision of auth store is old", "user name is empty"]
        .iter()
        .any(|text| message.contains(text))
}

/// Finds the connector's error among the sources of a status.
fn find_connect_error(status: &Status) -> Option<&ConnectError> {
    std::iter::successors(status.source(), |error| (*error).source()).find_map(|error| error.downcast_ref())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::labels::tests::STANDBY;

    const AT: CallContext<'_> = CallContext { labels: &STANDBY, endpoint: "http://a:2379", call: "a transaction" };

    fn fault(code: Code, message: &str) -> Fault {
        Fault::from_status(AT, &Status::new(code, message))
    }

    #[test]
    fn rejected_requests_are_classified_as_not_applied() {
        for (code, message) in [
            (Code::InvalidArgument, "etcdserver: request is too large"),
            (Code::ResourceExhausted, "grpc: received message larger than max (2097170 vs. 2097152)"),
            (Code::InvalidArgument, "etcdserver: too many operations in txn request"),
            (Code::InvalidArgument, "etcdserver: duplicate key given in txn request"),
            (Code::ResourceExhausted, "etcdserver: too many requests"),
            (Code::PermissionDenied, "etcdserver: permission denied"),
            (Code::Unauthenticated, "etcdserver: invalid auth token"),
            (Code::InvalidArgument, "etcdserver: revision of auth store is old"),
            (Code::NotFound, "etcdserver: requested lease not found"),
            (Code::Unavailable, "etcdserver: rpc not supported for learner"),
        ] {
            assert!(fault(code, message).no_effect, "{message}");
        }
    }

    #[test]
    fn timeouts_and_server_failures_have_an_unknown_outcome() {
        for (code, message) in [
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            (Code::Unavailable, "etcdserver: request timed out"),
            (Code::Unavailable, "etcdserver: request timed out, possibly due to previous leader failure"),
            (Code::Unavailable, "etcdserver: no leader"),
            (Code::Unavailable, "etcdserver: leader changed"),
            (Code::Unavailable, "etcdserver: server stopped"),
            (Code::Unavailable, "transport is closing"),
            (Code::Cancelled, "etcdserver: request canceled"),
            (Code::Unknown, "h2 protocol error: broken pipe"),
            (Code::OutOfRange, "Error, decoded message length too large: found 9 bytes, the limit is: 8 bytes"),
            (Code::DataLoss, "etcdserver: corrupt cluster"),
        ] {
            assert!(!fault(code, message).no_effect, "{message}");
        }
    }

    #[test]
    fn nospace_and_lost_quorum_are_classified_separately() {
        let full = fault(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded").error;
        assert!(matches!(full, Error::NoSpace { .. }) && full.to_string().contains("disarm"));
        let no_quorum_fault =
            fault(Code::Unavailable, "etcdserver: request timed out, possibly due to connection lost").error;
        assert!(
            matches!(no_quorum_fault, Error::LostQuorum { .. }) && no_quorum_fault.to_string().contains("majority")
        );
        assert!(no_quorum_fault.is_transient() && no_quorum_fault.is_endpoint_specific());
        assert!(!full.is_endpoint_specific());
    }

    #[test]
    fn size_and_operation_limits_give_different_errors() {
        let error = |message| fault(Code::InvalidArgument, message).error;
        assert!(matches!(error("etcdserver: request is too large"), Error::RequestTooLarge { .. }));
        let many = error("etcdserver: too many operations in txn request");
        assert!(matches!(many, Error::TooManyOps { .. }) && !many.is_transient());
        assert!(many.to_string().contains("--max-txn-ops"));
        assert!(matches!(error("etcdserver: duplicate key given in txn request"), Error::InvalidRequest { .. }));
    }

    #[test]
    fn out_of_range_errors_are_classified_by_message() {
        let error = |message| fault(Code::OutOfRange, message).error;
        let compacted = error("etcdserver: mvcc: required revision has been compacted");
        assert!(matches!(compacted, Error::Compacted { .. }));
        let future = error("etcdserver: mvcc: required revision is a future revision");
        assert!(matches!(future, Error::FutureRevision { .. }));
        let long = error("Error, decoded message length too large: found 70000000 bytes, the limit is: 67108864 bytes");
        assert!(matches!(long, Error::MessageTooLarge { .. }));
    }

    #[test]
    fn stale_token_is_renewed_but_wrong_password_is_not_retried() {
        assert!(fault(Code::Unauthenticated, "etcdserver: invalid auth token").stale_token);
        assert!(fault(Code::InvalidArgument, "etcdserver: revision of auth store is old").stale_token);
        let wrong = "etcdserver: authentication failed, invalid user ID or password";
        assert!(!fault(Code::InvalidArgument, wrong).stale_token);
        let error = fault(Code::InvalidArgument, wrong).error;
        assert!(matches!(error, Error::Unauthenticated { .. }) && !error.is_transient());
        assert!(error.to_string().contains("--standby-user"));
    }
}
