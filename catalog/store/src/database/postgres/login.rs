//! Logs in at one host.

use tokio_postgres::tls::TlsStream;
use tokio_postgres::{Client, Config, Connection, NoTls, Socket, config};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::login_error::LoginError;
use super::session::Session;
use super::{tls, warn_once};
use crate::config::{Host, Server, SslMode, find_password};

/// Minimum PostgreSQL version, required for generated columns.
const VERSION_MIN: u32 = 12;

/// Connects and authenticates. Files are read each time, so that they can be replaced while the catalog runs.
pub(super) async fn login(server: &Server, host: &Host) -> Result<Session, LoginError> {
    let config = driver_config(server, host);
    if config.get_ssl_mode() == config::SslMode::Disable {
        return start_session(config.connect(NoTls).await?, server, host).await;
    }
    let settings = server.tls.clone();
    let tls_config = tokio::task::spawn_blocking(move || tls::client_config(&settings))
        .await
        .map_err(|error| LoginError::Unavailable(error.to_string()))?
        .map_err(|error| LoginError::Refused(error.to_string()))?;
    start_session(config.connect(MakeRustlsConnect::new(tls_config)).await?, server, host).await
}

/// Completes the driver's configuration for one host.
fn driver_config(server: &Server, host: &Host) -> Config {
    let mut config = server.driver.clone();
    config.host(&host.name).port(host.port);
    if let Some(address) = host.address {
        config.hostaddr(address);
    }
    config.ssl_mode(match server.tls.mode {
        // PostgreSQL has no TLS on Unix sockets.
        _ if host.is_unix_socket() => config::SslMode::Disable,
        SslMode::Disable => config::SslMode::Disable,
        SslMode::Prefer => config::SslMode::Prefer,
        SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => config::SslMode::Require,
    });
    if config.get_password().is_none() {
        match find_password(server, host) {
            Ok(Some(password)) => _ = config.password(password),
            Ok(None) => {}
            Err(reason) => warn_once(&reason),
        }
    }
    config
}

async fn start_session(
    (client, connection): (Client, Connection<Socket, impl TlsStream + Unpin + Send + 'static>),
    server: &Server,
    host: &Host,
) -> Result<Session, LoginError> {
    let version = connection.parameter("server_version").and_then(|text| text.split('.').next()?.parse::<u32>().ok());
    if let Some(version) = version.filter(|version| *version < VERSION_MIN) {
        return Err(LoginError::Refused(format!(
            "the server runs PostgreSQL {version}, but the catalog needs {VERSION_MIN} or later: use a newer server"
        )));
    }
    Ok(Session::start(client, connection, server, host).await?)
}
