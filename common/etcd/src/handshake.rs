//! Explains a failed TLS handshake, and names the setting to correct.

use std::io::{self, ErrorKind};

use common_net::tls_error;
use rustls::{AlertDescription, CertificateError};

use crate::error::Error;
use crate::labels::Labels;
use crate::tls::CertificateFlaw;

/// A TLS connection that one of the two ends has refused.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{cause}")]
pub(crate) struct TlsFailure {
    pub cause: TlsCause,
    /// A defect of the client certificate that may explain the failure.
    pub flaw: Option<CertificateFlaw>,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum TlsCause {
    #[error(transparent)]
    Protocol(rustls::Error),
    #[error("{message}")]
    Io { kind: ErrorKind, message: String },
    /// etcd closed the connection before its alert was read.
    #[error("etcd closed the connection")]
    ClosedWithoutAlert,
    #[error("{0} is neither a host name nor an IP address")]
    InvalidHost(String),
}

impl From<io::Error> for TlsCause {
    fn from(error: io::Error) -> TlsCause {
        match tls_error::find(&error) {
            Some(found) => TlsCause::Protocol(found.clone()),
            None => TlsCause::Io { kind: error.kind(), message: error.to_string() },
        }
    }
}

impl TlsFailure {
    pub(crate) fn to_error(&self, labels: &'static Labels, endpoint: &str) -> Error {
        let Labels { ca_file, cert_file, key_file, .. } = labels;
        let hint = self
            .hint(labels, endpoint)
            .unwrap_or_else(|| format!("check {ca_file}, {cert_file} and {key_file} against etcd's own settings"));
        let is_unanswered =
            matches!(self.cause, TlsCause::Io { kind: ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset, .. });
        Error::Handshake { labels, endpoint: endpoint.to_owned(), problem: self.to_string(), hint, is_unanswered }
    }

    fn hint(&self, labels: &Labels, endpoint: &str) -> Option<String> {
        let flaw = self.flaw.as_ref();
        match &self.cause {
            TlsCause::Protocol(rustls::Error::AlertReceived(alert)) => alert_hint(labels, *alert, flaw),
            TlsCause::ClosedWithoutAlert => flaw.map(|flaw| flaw_hint(labels, flaw)),
            TlsCause::Protocol(rustls::Error::InvalidCertificate(error)) => server_hint(labels, endpoint, error),
            TlsCause::Protocol(rustls::Error::InvalidMessage(_)) => {
                Some("the endpoint may not speak TLS: check whether it is http".to_owned())
            }
            TlsCause::Io { kind: ErrorKind::UnexpectedEof, .. } => Some(
                "the connection was closed at once: the servers behind a load balancer may be down, or the endpoint is http"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}

/// Explains why etcd refused the client.
fn alert_hint(labels: &Labels, alert: AlertDescription, flaw: Option<&CertificateFlaw>) -> Option<String> {
    use AlertDescription::{BadCertificate, CertificateExpired, CertificateRequired, HandshakeFailure, UnknownCA};
    let cert_file = labels.cert_file;
    match (alert, flaw) {
        (CertificateRequired | HandshakeFailure, _) => Some(flaw_hint(labels, &CertificateFlaw::Missing)),
        (CertificateExpired, None | Some(CertificateFlaw::SelfSigned)) => {
            Some(format!("the client certificate has expired: renew {cert_file}"))
        }
        (BadCertificate | CertificateExpired | UnknownCA, Some(flaw)) => Some(flaw_hint(labels, flaw)),
        (BadCertificate | UnknownCA, None) => Some(format!(
            "etcd does not trust the client certificate: {cert_file} must be signed by etcd's --trusted-ca-file"
        )),
        _ => None,
    }
}

fn flaw_hint(labels: &Labels, flaw: &CertificateFlaw) -> String {
    let Labels { cert_file, key_file, .. } = labels;
    match flaw {
        CertificateFlaw::Missing => format!("etcd asks for a client certificate: set {cert_file} and {key_file}"),
        CertificateFlaw::Expired(end) => format!("the client certificate expired on {end}: renew {cert_file}"),
        CertificateFlaw::SelfSigned => format!(
            "etcd does not trust the self-signed client certificate: set {cert_file} to a certificate signed by \
             etcd's --trusted-ca-file, or add this one to that file"
        ),
    }
}

/// Explains why this client refused etcd's certificate.
fn server_hint(labels: &Labels, endpoint: &str, error: &CertificateError) -> Option<String> {
    let Labels { ca_file, server_name, .. } = labels;
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            let is_api_server = matches!(endpoint.rsplit(':').next(), Some("6443" | "443" | "8443"));
            let port = if is_api_server { "; this is an API server's port, and etcd's is 2379" } else { "" };
            Some(format!("etcd's certificate is not signed by the CA in {ca_file}{port}"))
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            Some(format!("etcd's certificate does not name this host: use one of its names, or set {server_name}"))
        }
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            Some("etcd's certificate is not valid now: renew it, and check both clocks".to_owned())
        }
        CertificateError::Other(other) if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)) => {
            Some(format!(
                "etcd's server certificate is a CA certificate (CA:TRUE, the default of `openssl req -x509`), which is \
                 not accepted from a server. Create etcd's --cert-file with CA:FALSE, and set {ca_file} to the \
                 certificate that signed it"
            ))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use rustls::pki_types::UnixTime;
    use rustls::{InvalidMessage, OtherError};

    use super::*;
    use crate::labels::tests::STANDBY;

    fn error(cause: TlsCause, flaw: Option<CertificateFlaw>) -> Error {
        TlsFailure { cause, flaw }.to_error(&STANDBY, "https://a:2379")
    }

    /// The message for an error of rustls, which tokio-rustls wraps in an I/O error.
    fn message(cause: rustls::Error, flaw: Option<CertificateFlaw>) -> String {
        error(io::Error::new(ErrorKind::InvalidData, cause).into(), flaw).to_string()
    }

    #[test]
    fn tls_failures_name_the_flag_to_correct() {
        let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
        let ca_as_server = OtherError(Arc::new(webpki::Error::CaUsedAsEndEntity));
        for (cause, expected) in [
            (CertificateError::UnknownIssuer.into(), "not signed by the CA in --standby-cacert"),
            (CertificateError::NotValidForName.into(), "--standby-server-name"),
            (CertificateError::ExpiredContext { time: at(2), not_after: at(1) }.into(), "clocks"),
            (CertificateError::NotValidYetContext { time: at(1), not_before: at(2) }.into(), "clocks"),
            (CertificateError::Other(ca_as_server).into(), "CA:FALSE"),
            (rustls::Error::AlertReceived(AlertDescription::CertificateRequired), "asks for a client certificate"),
            (rustls::Error::AlertReceived(AlertDescription::BadCertificate), "--trusted-ca-file"),
            (rustls::Error::AlertReceived(AlertDescription::InternalError), "against etcd's own settings"),
            (InvalidMessage::InvalidContentType.into(), "speak TLS"),
        ] {
            let text = message(cause, None);
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn known_flaw_of_the_client_certificate_explains_an_alert() {
        for alert in [AlertDescription::BadCertificate, AlertDescription::UnknownCA] {
            let text = message(rustls::Error::AlertReceived(alert), Some(CertificateFlaw::SelfSigned));
            assert!(text.contains("self-signed") && text.contains("--standby-cert"), "{text}");
            let text = message(rustls::Error::AlertReceived(alert), Some(CertificateFlaw::Expired("Jan 1".into())));
            assert!(text.contains("expired on Jan 1"), "{text}");
        }
    }

    #[test]
    fn error_reports_missing_client_certificate_even_without_a_tls_alert() {
        let text = error(TlsCause::ClosedWithoutAlert, Some(CertificateFlaw::Missing)).to_string();
        assert!(text.contains("etcd asks for a client certificate"), "{text}");
    }

    #[test]
    fn only_a_connection_that_ends_without_a_tls_response_is_unanswered() {
        let is_unanswered = |cause: io::Error| error(cause.into(), None).is_closed_unanswered();
        assert!(is_unanswered(ErrorKind::UnexpectedEof.into()));
        assert!(is_unanswered(ErrorKind::ConnectionReset.into()));
        assert!(!is_unanswered(io::Error::other(rustls::Error::AlertReceived(AlertDescription::UnknownCA))));
        assert!(!error(TlsCause::ClosedWithoutAlert, None).is_closed_unanswered());
    }
}
