//! The reasons why a login fails.

use std::error::Error as _;
use std::io;

use rustls::CertificateError;
use tokio_postgres::error::{DbError, SqlState};

use crate::error::printable;

/// The reason why a login failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoginError {
    /// The connection failed or broke.
    #[error("the database is unreachable ({0}): check that it runs, and its address")]
    Unreachable(String),
    /// The server does not accept connections yet, or `target_session_attrs` excludes it.
    #[error("{0}")]
    Unavailable(String),
    /// The role, the database, the server or a pooler has reached its limit of connections.
    #[error("{0}")]
    TooManyConnections(String),
    /// TLS or the authentication has failed, or the server is too old.
    #[error("{0}")]
    Refused(String),
}

impl From<tokio_postgres::Error> for LoginError {
    fn from(error: tokio_postgres::Error) -> LoginError {
        if let Some(error) = error.as_db_error() {
            return from_server(error);
        }
        let Some(cause) = error.source() else { return LoginError::Unreachable(error.to_string()) };
        match cause.downcast_ref::<io::Error>() {
            Some(cause) => from_io(cause),
            None => LoginError::Refused(format!(
                "the login failed ({cause}): check the password (DB_PASSWORD), sslmode, channel_binding and pg_hba.conf"
            )),
        }
    }
}

fn from_server(error: &DbError) -> LoginError {
    let message = format!("the database reports: {}", printable(error.message()));
    // PgBouncer has no error code for `max_client_conn`.
    if *error.code() == SqlState::TOO_MANY_CONNECTIONS || message.contains("no more connections allowed") {
        return LoginError::TooManyConnections(message);
    }
    // Connection exceptions, exhausted resources, and a start or shutdown.
    let is_temporary = ["08", "53", "57"].iter().any(|class| error.code().code().starts_with(class));
    if is_temporary { LoginError::Unavailable(message) } else { LoginError::Refused(message) }
}

fn from_io(error: &io::Error) -> LoginError {
    let Some(inner) = error.get_ref() else { return LoginError::Unreachable(error.to_string()) };
    if let Some(error) = inner.downcast_ref::<rustls::Error>() {
        LoginError::Refused(format!("TLS failed ({}): {}", printable(&error.to_string()), tls_advice(error)))
    } else if error.kind() == io::ErrorKind::PermissionDenied {
        // The driver gives this kind to a server that has the wrong role.
        LoginError::Unavailable(format!("target_session_attrs excludes the server ({inner})"))
    } else {
        LoginError::Unreachable(error.to_string())
    }
}

fn tls_advice(error: &rustls::Error) -> &'static str {
    let rustls::Error::InvalidCertificate(problem) = error else {
        return "see the server's log, and check sslcert, sslcrl and that the server has TLS 1.2 or later";
    };
    match problem {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "set sslrootcert to a file with the server's CA, and with the intermediate CAs that the server does not send"
        }
        CertificateError::NotValidForNameContext { .. } => {
            "add the host to the certificate's subjectAltName, or connect to a name that it has"
        }
        CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. } => {
            "renew the server's certificate, or check the clock"
        }
        CertificateError::Revoked => "replace the server's certificate",
        CertificateError::UnknownRevocationStatus | CertificateError::ExpiredRevocationListContext { .. } => {
            "put a current revocation list of each CA in the chain into sslcrl"
        }
        _ => {
            "give the server an X.509 version 3 certificate with a subjectAltName and without CA:TRUE, \
             or add its own certificate to sslrootcert"
        }
    }
}
