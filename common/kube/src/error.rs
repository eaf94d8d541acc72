use std::error::Error as StdError;
use std::path::PathBuf;
use std::time::Duration;

use common_text::causes;

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The URL is malformed.
    #[error("this is not the URL of an API server")]
    Url(#[from] http::uri::InvalidUri),
    /// A token, certificate or key file cannot be read.
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] std::io::Error),
    #[error("{} is empty, a token was expected", .0.display())]
    TokenEmpty(PathBuf),
    #[error("the token is not one line of printable ASCII: check that it is the right one")]
    TokenNotAscii,
    #[error(
        "its client certificate is X.509 version 1, which does not work through a proxy: sign it again with `openssl x509 -req -extfile FILE`"
    )]
    Version1WithProxy,
    /// A certificate or key cannot be used. The first field names it.
    #[error("{0} cannot be used")]
    Pem(String, #[source] common_runtime::pem::PemError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Kube(#[from] Box<kube::Error>),
}

/// A failure to configure a client or to call an API server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the kubeconfig {} cannot be used: {}", file.display(), chain(&**source))]
    Kubeconfig { file: PathBuf, source: Box<dyn StdError + Send + Sync> },
    /// The files for an API server cannot be used.
    #[error("cannot create a client for the {cluster}'s API server: {}", chain(source))]
    Client { cluster: String, source: ClientError },
    #[error("{cluster}: cannot {what}: no answer within {}s; check that its API server runs and that this host can reach it", TIMEOUT.as_secs())]
    Timeout { cluster: String, what: String },
    /// The token or certificate is not accepted, or lacks a permission.
    #[error(
        "{cluster}: cannot {what}: {message}. If that API server has just started, try again. Otherwise grant that \
         permission to the user of this token or kubeconfig"
    )]
    Forbidden {
        cluster: String,
        what: String,
        /// The API server's message.
        message: String,
    },
    /// The API server refuses for another reason.
    #[error("{cluster}: cannot {what}: {message} ({code})")]
    Refused {
        cluster: String,
        what: String,
        /// The HTTP status.
        code: u16,
        /// The API server's message.
        message: String,
    },
    /// There was no valid answer.
    #[error(
        "{cluster}: cannot {what}: {}; check that its API server runs and that this host can reach it",
        chain(source)
    )]
    Unreachable { cluster: String, what: String, source: kube::Error },
}

impl Error {
    /// Whether a retry may succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            Error::Timeout { .. } | Error::Unreachable { .. } => true,
            Error::Refused { code, .. } => *code == 429 || *code >= 500,
            _ => false,
        }
    }

    /// The HTTP status, when the API server answered with one.
    pub fn status(&self) -> Option<u16> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            Error::Forbidden { .. } => Some(403),
            _ => None,
        }
    }

    pub(crate) fn new(cluster: &str, what: &str, error: kube::Error) -> Error {
        let cluster = cluster.to_owned();
        let what = what.to_owned();
        match error {
            kube::Error::Api(status) => {
                let code = status.code;
                let message = if status.message.is_empty() { status.reason } else { status.message };
                if matches!(code, 401 | 403) {
                    Error::Forbidden { cluster, what, message }
                } else {
                    Error::Refused { cluster, what, code, message }
                }
            }
            source => Error::Unreachable { cluster, what, source },
        }
    }
}

/// Awaits a request with a timeout. In the error, `cluster` names the API server, and `what` completes "cannot …".
pub async fn request<T>(
    cluster: &str,
    what: &str,
    response: impl Future<Output = Result<T, kube::Error>>,
) -> Result<T, Error> {
    match tokio::time::timeout(TIMEOUT, response).await {
        Ok(answer) => answer.map_err(|error| Error::new(cluster, what, error)),
        Err(_) => Err(Error::Timeout { cluster: cluster.to_owned(), what: what.to_owned() }),
    }
}

/// Formats an error and its sources.
fn chain(error: &(dyn StdError + 'static)) -> String {
    // kube adds this prefix to every transport error.
    causes(error).trim_start_matches("ServiceError: ").to_owned()
}
