//! The reasons why a login fails.

use std::error::Error as _;
use std::{fmt, io};

use tokio_postgres::error::SqlState;

use crate::error::printable;

/// The reason why a login failed.
#[derive(Debug)]
pub(super) enum LoginError {
    /// The connection failed or broke.
    Unreachable(String),
    /// The server is not accepting connections, for example during startup.
    Unavailable(String),
    /// The role, the database, the server or a pooler has reached its limit of connections.
    TooManyConnections(String),
    /// The server has refused the user, or the TLS handshake has failed.
    Refused(String),
    /// The server is too old, rejects the client certificate, or asks for an authentication that the settings prevent.
    Unsuitable(String),
}

impl From<io::Error> for LoginError {
    fn from(error: io::Error) -> LoginError {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(error) => LoginError::Unsuitable(describe_tls(error)),
            None => LoginError::Unreachable(error.to_string()),
        }
    }
}

impl From<tokio_postgres::Error> for LoginError {
    fn from(error: tokio_postgres::Error) -> LoginError {
        if let Some(error) = error.as_db_error() {
            let message = format!("the database reports: {}", printable(error.message()));
            // PgBouncer has no error code for `max_client_conn`.
            if *error.code() == SqlState::TOO_MANY_CONNECTIONS || message.contains("no more connections allowed") {
                return LoginError::TooManyConnections(message);
            }
            // Connection exceptions, exhausted resources, and a start or shutdown.
            let is_temporary = ["08", "53", "57"].iter().any(|class| error.code().code().starts_with(class));
            return if is_temporary { LoginError::Unavailable(message) } else { LoginError::Refused(message) };
        }
        let Some(cause) = error.source().map(ToString::to_string) else {
            return LoginError::Unreachable(error.to_string());
        };
        match error.into_source().map(|source| source.downcast::<io::Error>()) {
            Some(Ok(error)) => LoginError::from(*error),
            _ if cause == "password missing" => LoginError::Unsuitable(
                "the server asks for a password: set it in DB_PASSWORD, PGPASSWORD or a password file".to_owned(),
            ),
            _ => LoginError::Unsuitable(format!(
                "authentication failed ({cause}): check channel_binding, and that pg_hba.conf asks for a password or a certificate"
            )),
        }
    }
}

impl fmt::Display for LoginError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LoginError::Unreachable(cause) => {
                write!(f, "the database is unreachable ({cause}): check that it runs, and its address")
            }
            LoginError::Unavailable(text)
            | LoginError::TooManyConnections(text)
            | LoginError::Refused(text)
            | LoginError::Unsuitable(text) => f.write_str(text),
        }
    }
}

/// The reason of a failed handshake.
fn describe_tls(error: &rustls::Error) -> String {
    match error {
        rustls::Error::General(reason) => reason.clone(),
        rustls::Error::AlertReceived(alert) => {
            format!(
                "the server ended TLS with the alert {alert:?}: see its log, and check sslcert and the TLS versions"
            )
        }
        other => format!("TLS failed ({other}): the server needs TLS 1.2 or later, and a key that is not weak"),
    }
}
