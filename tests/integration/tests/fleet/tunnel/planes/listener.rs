//! The hub's CONNECT listener.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use common_net::Proxy;
use common_runtime::pem;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::ConnectListener;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt, split};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::pair::Pair;
use crate::tunnel::ends::with_timeout;

const OTHER_CLUSTER: &str = "00000000-0000-4000-8000-000000000001";

pub async fn only_the_certificate_of_the_cluster_is_accepted(pair: &Pair) -> Result<()> {
    let (valid, host) = (pair.proxy()?, pair.vip.address().to_string());
    let with = |identity| Proxy { identity, ..valid.clone() };
    let foreign = pair.kube.standby.issue_client(&pair.cluster_id, None)?;
    for (proxy, port, status, expected) in [
        (with(None), 2379, Some(403), "a client certificate is required"),
        (with(Some(foreign)), 2379, Some(403), "the client certificate was not issued"),
        (
            with(Some(pair.listener.identity(OTHER_CLUSTER)?)),
            2379,
            Some(503),
            &format!("{OTHER_CLUSTER:?} has no tunnel"),
        ),
        (valid.clone(), 2380, Some(403), "the agent does not allow"),
        (Proxy { cacert: Some(pair.kube.standby.authority_file()), ..valid.clone() }, 2379, None, "TLS handshake"),
        (Proxy { cacert: None, ..valid.clone() }, 2379, None, "cannot be verified"),
    ] {
        let error = proxy.connect(&host, port).await.err().with_context(|| format!("expected {expected}"))?;
        ensure!(error.status().map(u16::from) == status && error.to_string().contains(expected), "{error}");
    }
    Ok(())
}

pub async fn requests_are_limited(pair: &Pair) -> Result<()> {
    let padded = |bytes: usize| {
        let head = "GET / HTTP/1.1\r\nconnection: close\r\npadding: ";
        format!("{head}{}\r\n\r\n", "a".repeat(bytes - head.len() - 4))
    };
    let no_port = "CONNECT localhost HTTP/1.1\r\nconnection: close\r\n\r\n".to_owned();
    for (request, status) in [(padded(64 << 10), 405), (padded((64 << 10) + 1), 431), (no_port, 400)] {
        let response = exchange(&pair.listener, &pair.cluster_id, &request).await?;
        ensure!(response.starts_with(&format!("HTTP/1.1 {status}")), "expected {status}: {response}");
    }

    // A second replica has a low rate and no tunnels, so it answers the admitted requests with 503.
    let listener = ConnectListener::new([127, 0, 0, 1].into())?;
    let flags = [listener.hub_flags(), vec!["--max-request-rate=1".into()]].concat();
    let replica = pair.standby.start_hub(&Vec::from_iter(flags.iter().map(String::as_str))).await?;
    replica.process.wait_line("serving CONNECT requests", WAIT_TIMEOUT).await?;
    let requests = |count| "CONNECT localhost:1 HTTP/1.1\r\n\r\n".repeat(count) + &padded(100);
    let began = Instant::now();
    let responses = exchange(&listener, "a-busy-cluster", &requests(200)).await?;
    let max_admitted = 2 + began.elapsed().as_secs() as usize;
    let [admitted, limited, delayed, explained] =
        ["HTTP/1.1 503", "HTTP/1.1 429", "retry-after: 1", "per second, in bursts of 2,"]
            .map(|text| responses.matches(text).count());
    ensure!((2..=max_admitted).contains(&admitted) && limited > 0, "{admitted} were admitted, and {limited} limited");
    ensure!([limited, delayed, explained] == [200 - admitted; 3], "{responses}");
    let responses = exchange(&listener, OTHER_CLUSTER, &requests(2)).await?;
    ensure!(responses.matches("HTTP/1.1 503").count() == 2, "{responses}");
    replica.stop().await
}

/// Sends raw requests with a cluster's certificate, and reads until the hub closes the connection.
async fn exchange(listener: &ConnectListener, cluster_id: &str, requests: &str) -> Result<String> {
    let ((cert, key), mut roots) = (listener.identity(cluster_id)?, RootCertStore::empty());
    roots.add_parsable_certificates(pem::certificates(&pem::read(&listener.ca_file())?)?);
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_client_cert_resolver(pem::identity(pem::certificates(&pem::read(&cert)?)?, &pem::read(&key)?)?);
    let address = listener.address;
    let stream = TlsConnector::from(Arc::new(config)).connect(address.ip().into(), TcpStream::connect(address).await?);
    let ((mut read, mut write), mut responses) = (split(stream.await?), Vec::new());
    let send = async {
        write.write_all(requests.as_bytes()).await?;
        write.flush().await
    };
    // The hub may reset the connection after a refusal. The callers check the responses.
    let _ = with_timeout(async { tokio::join!(send, read.read_to_end(&mut responses)) }).await?;
    Ok(String::from_utf8(responses)?)
}
