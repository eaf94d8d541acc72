//! Connects once to each server to see its port, certificates and clock. Untrusted certificates are inspected too, but
//! their servers get no credential.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use axum::http::Uri;
use common_etcd::TlsFiles;
use common_net::Proxy;
use common_net::recorder::{AcceptedServers, CertificateRecorder};
use common_runtime::pem;
use etcd_sync_config::Config;
use etcd_sync_config::certificates::{Certificate, CertificateError, parse};
use etcd_sync_core::link::side::Side;
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::sources::api_servers::ApiClients;
use etcd_sync_pair::read::read_within;
use futures_util::future::join_all;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, ServerName};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::TlsConnector;

const CONNECT_LIMIT: Duration = Duration::from_secs(2);
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(3);
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// The limit for the headers of a response.
const HEAD_BYTES_MAX: u64 = 16 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFact {
    /// The flag and file that hold the certificate, or the server that presents it.
    pub origin: String,
    pub usage: CertificateUse,
    pub found: Result<Certificate, CertificateError>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateUse {
    /// A client or server certificate. Connections fail when it expires.
    Identity,
    /// A CA certificate. An expired one in a bundle may be left over from a renewal.
    Authority {
        /// The same file holds a valid certificate.
        others_valid: bool,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockFact {
    pub server: String,
    /// The offset from this machine's clock. Negative if the server is behind.
    pub ahead_ms: i64,
    /// The maximum measurement error.
    pub accuracy_ms: u64,
}

/// The client port of an etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortFact {
    pub side: Side,
    /// `host:port`.
    pub address: String,
    /// The connection error. `None` if the port is open.
    pub connect_error: Option<String>,
}

/// The results of connecting to the servers.
#[derive(Default)]
pub struct Inspection {
    pub certificates: Vec<CertificateFact>,
    pub clocks: Vec<ClockFact>,
    pub ports: Vec<PortFact>,
}

#[derive(Clone)]
struct Server {
    label: String,
    host: String,
    port: u16,
    tls: bool,
    side: Side,
    is_etcd: bool,
    /// The TLS server name, if it differs from the host.
    name: Option<String>,
    /// The client certificate and key, which some servers require.
    client: Option<TlsFiles>,
    proxy: Option<Proxy>,
}

/// Connects to the configured etcd endpoints, to every member of the standby, and to both API servers.
pub async fn inspect_all(config: &Config, clusters: &ApiClients, pair: &Pair) -> Inspection {
    // The first connection lists the standby's members. Another check reports a standby that does not answer.
    if !pair.standby.has_answered() {
        let _ = read_within(ANSWER_LIMIT, pair.standby.identity()).await;
    }
    let mut inspection = Inspection::default();
    for one in join_all(servers(config, clusters, pair).iter().map(inspect)).await {
        inspection.certificates.extend(one.certificates);
        inspection.clocks.extend(one.clocks);
        inspection.ports.extend(one.ports);
    }
    inspection
}

/// Names a server of the primary that responds, even with an error. An accepted connection is not enough, because a
/// load balancer accepts it even if all backends are down. `other_api_server` is a URL that is not configured.
pub async fn responding_server(config: &Config, pair: &Pair, other_api_server: Option<&str>) -> Option<String> {
    let clusters = ApiClients { primary: config.api_servers.primary_cluster().await, standby: Ok(None) };
    let mut servers = servers(config, &clusters, pair);
    servers.retain(|server| server.side == Side::Primary);
    let other = other_api_server.and_then(|url| api_server(Side::Primary, url, config.primary.proxy()));
    servers.extend(web_console(&servers));
    servers.extend(web_console(other.as_slice()));
    servers.extend(other);
    let query = servers.iter().map(async |server| {
        let inspection = inspect(server).await;
        let answers = !inspection.clocks.is_empty() || inspection.certificates.iter().any(|fact| fact.found.is_ok());
        answers.then(|| server.label.clone())
    });
    join_all(query).await.into_iter().flatten().next()
}

/// The platform's web console, which shares the API server's VIP.
fn web_console(servers: &[Server]) -> Option<Server> {
    let api_server = servers.iter().find(|server| !server.is_etcd && server.port != 443)?;
    let label = format!("the primary's page at {}", api_server.host);
    Some(Server { label, port: 443, name: None, ..api_server.clone() })
}

fn servers(config: &Config, clusters: &ApiClients, pair: &Pair) -> Vec<Server> {
    let mut servers = Vec::new();
    for (side, etcd, connection) in
        [(Side::Primary, &pair.primary, &config.primary), (Side::Standby, &pair.standby, &config.standby)]
    {
        let options = connection.options();
        let client = options.tls.filter(|files| files.cert.is_some());
        let mut addresses = etcd.addresses();
        // A single member is behind the configured endpoint.
        let members = etcd.member_addresses().filter(|members| side == Side::Standby && members.len() > 1);
        for member in members.unwrap_or_default() {
            if addresses.iter().all(|address| address.url != member.url) {
                addresses.push(member);
            }
        }
        for address in addresses {
            servers.push(Server {
                label: format!("the {side}'s etcd {}", address.url),
                host: address.host,
                port: address.port,
                tls: address.tls,
                side,
                is_etcd: true,
                name: options.server_name.clone(),
                client: client.clone(),
                proxy: options.proxy.clone(),
            });
        }
    }
    for (side, cluster) in clusters.each() {
        let Ok(Some(cluster)) = cluster else { continue };
        let access = cluster.access();
        let name = access.server_name().map(str::to_owned);
        servers.extend(api_server(side, access.url(), access.proxy()).map(|server| Server { name, ..server }));
    }
    servers
}

fn api_server(side: Side, url: &str, proxy: Option<&Proxy>) -> Option<Server> {
    let uri: Uri = url.parse().ok()?;
    Some(Server {
        label: format!("the {side}'s API server {uri}").trim_end_matches('/').to_owned(),
        host: uri.host()?.trim_start_matches('[').trim_end_matches(']').to_owned(),
        port: uri.port_u16().unwrap_or(443),
        tls: true,
        side,
        is_etcd: false,
        name: None,
        client: None,
        proxy: proxy.cloned(),
    })
}

async fn inspect(server: &Server) -> Inspection {
    let mut inspection = Inspection::default();
    let connected =
        read_within(CONNECT_LIMIT, common_net::connect(server.proxy.as_ref(), &server.host, server.port)).await;
    if server.is_etcd {
        let host = if server.host.contains(':') { format!("[{}]", server.host) } else { server.host.clone() };
        let address = format!("{host}:{}", server.port);
        let connect_error = connected.as_ref().err().map(ToString::to_string);
        inspection.ports.push(PortFact { side: server.side, address, connect_error });
    }
    let Ok(stream) = connected else { return inspection };
    if !server.tls {
        inspection.clocks.extend(measure_clock_offset(server, stream).await);
        return inspection;
    }
    let recorder = CertificateRecorder::new(accepted_servers(server));
    let handshake = match connector(server, &recorder) {
        Ok((connector, name)) => read_within(HANDSHAKE_LIMIT, connector.connect(name, stream)).await,
        Err(why) => Err(why),
    };
    let presented = recorder.presented();
    let identity = |found| CertificateFact { origin: server.label.clone(), usage: CertificateUse::Identity, found };
    inspection.certificates.extend(presented.iter().map(|der| identity(parse(der))));
    match handshake {
        Ok(stream) => inspection.clocks.extend(measure_clock_offset(server, stream).await),
        Err(why) if presented.is_empty() => {
            inspection.certificates.push(identity(Err(CertificateError::Unreadable(why.to_string()))))
        }
        // The handshake may have failed only because one side does not trust the other. The server's certificate was
        // already recorded, so the error is ignored.
        Err(_) => {}
    }
    inspection
}

/// Reads the `Date` header, which even error responses have (RFC 9110, 6.6.1). etcd's client port also serves HTTP.
async fn measure_clock_offset(server: &Server, mut stream: impl AsyncRead + AsyncWrite + Unpin) -> Option<ClockFact> {
    let sent_at = SystemTime::now();
    let began = Instant::now();
    let query = async {
        let request = format!("GET /version HTTP/1.1\r\nHost: {}\r\nConnection: close\r\n\r\n", server.host);
        stream.write_all(request.as_bytes()).await?;
        let mut head = Vec::new();
        let mut limited = stream.take(HEAD_BYTES_MAX);
        while !head.windows(4).any(|end| end == b"\r\n\r\n") {
            if limited.read_buf(&mut head).await? == 0 {
                break;
            }
        }
        std::io::Result::Ok(head)
    };
    let head = read_within(ANSWER_LIMIT, query).await.ok()?;
    let round_trip = began.elapsed();
    let server_time = date(&head)?.duration_since(UNIX_EPOCH).ok()?;
    let local_time = sent_at.duration_since(UNIX_EPOCH).ok()? + round_trip / 2;
    // `Date` is truncated to whole seconds.
    let ahead_ms = server_time.as_millis() as i64 + 500 - local_time.as_millis() as i64;
    Some(ClockFact { server: server.label.clone(), ahead_ms, accuracy_ms: 500 + (round_trip / 2).as_millis() as u64 })
}

fn date(head: &[u8]) -> Option<SystemTime> {
    let head = String::from_utf8_lossy(head);
    let mut fields = head.split("\r\n").skip(1).take_while(|line| !line.is_empty());
    let value = fields.find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("date").then_some(value.trim())
    })?;
    httpdate::parse_http_date(value).ok()
}

/// Accepts any certificate, unless the server would get our client certificate.
fn accepted_servers(server: &Server) -> AcceptedServers {
    let Some(files) = &server.client else { return AcceptedServers::Any };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(files.ca.as_deref().and_then(read_certificates).unwrap_or_default());
    AcceptedServers::SignedBy(roots)
}

fn connector(
    server: &Server,
    recorder: &Arc<CertificateRecorder>,
) -> Result<(TlsConnector, ServerName<'static>), ReadError> {
    let builder = recorder.client_config().map_err(|error| ReadError::Failed(error.to_string()))?;
    let client = server.client.as_ref().and_then(|files| {
        pem::identity(read_certificates(files.cert.as_deref()?)?, &pem::read(files.key.as_deref()?).ok()?).ok()
    });
    let config = match client {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    };
    let name = server.name.as_deref().unwrap_or(&server.host).to_owned();
    let name = ServerName::try_from(name)
        .map_err(|_| ReadError::Failed("its host is not a valid TLS server name".to_owned()))?;
    Ok((TlsConnector::from(Arc::new(config)), name))
}

fn read_certificates(file: &Path) -> Option<Vec<CertificateDer<'static>>> {
    pem::certificates(&pem::read(file).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn client_certificate_goes_only_to_a_server_of_the_configured_ca() {
        let generate = || rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
        let (served, own) = (generate(), generate());
        let identity = pem::identity(vec![served.cert.der().clone()], &served.signing_key.serialize_pem()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let config = builder.unwrap().with_no_client_auth().with_cert_resolver(identity);
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: String| {
            std::fs::write(folder.path().join(name), text).unwrap();
            Some(folder.path().join(name))
        };
        for (ca, is_trusted) in [(generate().cert.pem(), false), (served.cert.pem(), true)] {
            let (cert, key) = (write("cert", own.cert.pem()), write("key", own.signing_key.serialize_pem()));
            let client = Some(TlsFiles { ca: write("ca", ca), cert, key });
            let server = Server { client, ..api_server(Side::Primary, &url, None).unwrap() };
            let handshake = async { acceptor.accept(listener.accept().await.unwrap().0).await.is_ok() };
            let (inspection, is_connected) = tokio::join!(inspect(&server), handshake);
            assert_eq!(is_connected, is_trusted);
            assert!(inspection.certificates[0].found.is_ok());
        }
    }

    #[test]
    fn date_header_is_parsed_even_from_error_responses() {
        let head =
            b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\ndate: Sun, 06 Nov 1994 08:49:37 GMT\r\n\r\nDate: x";
        assert_eq!(date(head), Some(UNIX_EPOCH + Duration::from_secs(784_111_777)));
        for head in
            [&b"HTTP/1.1 200 OK\r\nDate: soon\r\n\r\n"[..], b"\x00\xff\r\n", b"", b"HTTP/1.1 200\r\n\r\nDate: x"]
        {
            assert_eq!(date(head), None);
        }
    }
}
