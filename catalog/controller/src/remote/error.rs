//! Failures of requests to a PediaCluster. Messages end up in its status and in logs, so they never quote a response.

use common_net::tls_error;

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Error {
    /// The connection failed or timed out.
    #[error("{0}")]
    Unreachable(String),
    /// The TLS handshake failed because of a certificate.
    #[error("{0}")]
    Certificate(String),
    /// The server answered with another status than 200.
    #[error("the API server answered with status {0}{hint}", hint = hint(*.0))]
    Status(u16),
    /// The response is malformed or exceeds a limit.
    #[error("{0}")]
    Response(String),
}

impl Error {
    pub(super) fn transport(error: &kube::Error) -> Error {
        let text = common_text::causes(error);
        let text = text.trim_start_matches("ServiceError: ").chars().filter(|c| !c.is_control()).take(300);
        let text: String = text.collect();
        if tls_error::is_server_certificate_refused(error) {
            Error::Certificate(format!(
                "{text}. Put the API server's CA into spec.caData or the kubeconfig, and use an address that its \
                 certificate names"
            ))
        } else if tls_error::is_certificate_refused(error) {
            Error::Certificate(format!("{text}. Check the client certificate"))
        } else {
            Error::Unreachable(text)
        }
    }

    /// The error for a response that is not the expected JSON.
    pub fn malformed() -> Error {
        Error::Response("the response is not the JSON of a Kubernetes API server".to_owned())
    }
}

fn hint(status: u16) -> &'static str {
    match status {
        300..=399 => ". Redirects are not followed; use the final URL",
        401 => " (Unauthorized). Check the token or client certificate",
        403 => " (Forbidden). Grant the user the permission to list and watch",
        404 => " (Not Found)",
        _ => "",
    }
}
