//! Builds a client from an [`ApiServer`].

use std::path::{Path, PathBuf};
use std::time::Duration;

use kube::{Client, Config};
use rustls::ClientConfig;

use crate::access::ApiServer;
use crate::credentials::{use_authorities, use_token};
use crate::error::ClientError;

/// A short timeout, so that an unresponsive server does not block other work.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Builds a client without connecting. The token and CA files are reloaded periodically.
///
/// # Errors
/// A file is unreadable or invalid.
pub fn client(server: &ApiServer) -> Result<Client, ClientError> {
    build(server, config(server)?)
}

/// Like [`client`], but `tls` verifies the server instead of its CA file.
///
/// # Errors
/// A file is unreadable or invalid.
pub fn client_with_tls(server: &ApiServer, tls: ClientConfig) -> Result<Client, ClientError> {
    crate::retry::with_tls(config(server)?, server.proxy.clone(), tls)
}

pub(crate) fn build(server: &ApiServer, config: Config) -> Result<Client, ClientError> {
    match &server.proxy {
        Some(proxy) => crate::retry::with_connector(config, Some(proxy.clone())),
        None => crate::retry::client(config),
    }
}

pub(crate) fn config(server: &ApiServer) -> Result<Config, ClientError> {
    let mut config = Config::new(server.url.parse()?);
    if let Some(file) = ca_file(server) {
        use_authorities(&mut config, &file)?;
    }
    // The pod may start before the token's Secret exists. Requests are then anonymous, and the server's error shows the
    // cause.
    let token_path = server.token_file.as_ref().filter(|file| server.flag.is_none() || file.exists());
    if let Some(file) = token_path {
        use_token(&mut config.auth_info, file)?;
    }
    config.connect_timeout = Some(TIMEOUT);
    Ok(config)
}

/// The API server's CA file, or `None` to use the system's roots.
pub fn ca_file(server: &ApiServer) -> Option<PathBuf> {
    server.cacert.clone().or_else(|| ca_next_to_token(server.token_file.as_deref()?))
}

/// Finds the `ca.crt` that a service account's Secret has next to its token.
fn ca_next_to_token(token: &Path) -> Option<PathBuf> {
    Some(token.with_file_name("ca.crt")).filter(|file| file.exists())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;
    use std::sync::Arc;

    use common_net::tls_error;
    use common_runtime::pem;
    use rustls::ServerConfig;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Captures the HTTP request of a client whose token file has this content.
    async fn capture_request(token: &str) -> String {
        let file = std::env::temp_dir().join(format!("etcd-sync-token-{}-{}", std::process::id(), token.len()));
        std::fs::write(&file, token).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                let mut byte = [0];
                stream.read_exact(&mut byte).unwrap();
                request.push(byte[0]);
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n").unwrap();
            String::from_utf8(request).unwrap()
        });
        let client = client(&ApiServer { url, token_file: Some(file.clone()), cacert: None, flag: None, proxy: None });
        std::fs::remove_file(&file).unwrap();
        // The response is empty. Only the request matters.
        let _ = client.unwrap().apiserver_version().await;
        server.join().unwrap()
    }

    #[tokio::test]
    async fn a_token_may_end_with_a_line_feed() {
        for token in ["abc", "abc\n", " abc\r\n"] {
            let request = capture_request(token).await;
            assert!(request.to_lowercase().contains("authorization: bearer abc\r\n"), "{request}");
        }
    }

    #[test]
    fn token_that_fits_in_no_header_is_refused() {
        for token in ["two\nlines", "büro"] {
            let mut config = Config::new("http://127.0.0.1:1".parse().unwrap());
            config.auth_info.token = Some(token.to_owned().into());
            for built in [crate::retry::client(config.clone()), crate::retry::low_latency_client(config)] {
                assert!(matches!(built, Err(ClientError::TokenNotAscii)));
            }
        }
    }

    #[tokio::test]
    async fn refusal_of_a_server_certificate_is_found_in_the_error_of_kube() {
        let generate = || rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
        let served = generate();
        let identity = pem::identity(vec![served.cert.der().clone()], &served.signing_key.serialize_pem()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(builder.with_no_client_auth().with_cert_resolver(identity)));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut config = Config::new(format!("https://{}", listener.local_addr().unwrap()).parse().unwrap());
        config.root_cert = Some(vec![generate().cert.der().to_vec()]);

        for client in [crate::client_from_config(config.clone()), crate::low_latency_client(config)] {
            let client = client.unwrap();
            let handshake = async { acceptor.accept(listener.accept().await.unwrap().0).await };
            let (response, _) = tokio::join!(client.apiserver_version(), handshake);
            let error = response.unwrap_err();
            assert!(tls_error::is_server_certificate_refused(&error), "{error:?}");
        }
    }

    #[tokio::test]
    async fn missing_token_file_is_an_error_only_for_in_cluster_access() {
        let server = |flag| ApiServer {
            url: "https://192.0.2.1:6443".into(),
            token_file: Some("/none/token".into()),
            cacert: None,
            flag,
            proxy: None,
        };
        // A server that is configured by a flag must get a client. An error would make the running server seem
        // unreachable.
        assert!(client(&server(Some("server"))).is_ok());
        let error = client(&server(None)).err().map(|error| error.to_string());
        assert_eq!(error.as_deref(), Some("cannot read /none/token"));
    }
}
