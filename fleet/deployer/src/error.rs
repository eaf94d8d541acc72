//! The failures of a deployment.

use etcd_sync_fleet_core::distribution::deploy::chart::InvalidChart;
use etcd_sync_fleet_core::distribution::deploy::temporary::has_temporary_cause;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// The reason for a failed attempt. Values have been removed from the message.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// An API server or its credentials are not available. This says nothing about the deployed objects.
    #[error("{0}")]
    Unavailable(String),
    /// The child refused a request with this HTTP status.
    #[error("{1}")]
    Refused(u16, String),
    /// The input is invalid, or Helm failed.
    #[error("{0}")]
    Failed(String),
    /// An upgrade failed, and this revision was restored.
    #[error("rolled back to revision {0}: {1}")]
    RolledBack(u32, Box<Error>),
    /// The attempt failed for a cause that may pass, such as a missing CRD or a repository that is down.
    #[error("{0}")]
    Temporary(String),
    /// Something in the child must change first, perhaps by a user. This is reported as a failure, and retried soon.
    #[error("{0}")]
    Waiting(String),
    /// Other work must end first. This is reported as progress, and retried soon.
    #[error("{0}")]
    Deferred(String),
    /// The attempt yielded its slot to other work, or the spec is changing. The status is not updated.
    #[error("postponed until other slow deployments end")]
    Postponed,
}

impl Error {
    /// Whether another attempt with the same spec may succeed. A rollout waits for such errors until its timeout.
    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Error::Failed(_) => false,
            Error::Refused(403, message) => has_temporary_cause(message),
            Error::Refused(status, _) => matches!(status, 401 | 404 | 408 | 409 | 429 | 500..),
            Error::RolledBack(_, cause) => cause.is_temporary(),
            Error::Unavailable(_) | Error::Temporary(_) | Error::Waiting(_) | Error::Deferred(_) | Error::Postponed => {
                true
            }
        }
    }

    /// A failure with another message, which is temporary if this one is.
    pub(crate) fn reworded(&self, message: String) -> Error {
        if self.is_temporary() { Error::Temporary(message) } else { Error::Failed(message) }
    }
}

/// Prefixes a redacted message with advice if the original is an RBAC denial. The check uses the text, because quotas
/// and admission policies also return 403. The advice comes first, because a status truncates long messages.
pub(crate) fn with_rbac_advice(original: &str, redacted: String) -> String {
    if ["forbidden: User \"", "attempting to grant RBAC permissions"].iter().any(|text| original.contains(text)) {
        format!("add the permission to agent.deployerRules in the child: {redacted}")
    } else {
        redacted
    }
}

impl From<common_kube::Error> for Error {
    fn from(error: common_kube::Error) -> Error {
        Error::Unavailable(error.to_string())
    }
}

impl From<InvalidChart> for Error {
    fn from(error: InvalidChart) -> Error {
        Error::Failed(error.to_string())
    }
}
