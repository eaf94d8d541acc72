//! Gets the CA of the primary's API server, from a server whose certificate the operator has confirmed.
//!
//! The fingerprint is that of the server's own certificate, because an API server does not present its CA.

use anyhow::{Context, Result};
use common_kube::{ApiServer, Cluster, Error};
use common_net::recorder::{AcceptedServers, CertificateRecorder};
use common_net::tls_error;
use common_runtime::pem;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use rustls::CertificateError::{NotValidForName, NotValidForNameContext};

use crate::commands::bootstrap::manifests::SIGNER_NAMESPACE;

/// Kubernetes publishes the API server's CA certificates in this ConfigMap, in every namespace.
const ROOTS: &str = "kube-root-ca.crt";

/// A load balancer leads to several API servers, and only one may have been confirmed.
const CONNECTIONS_MAX: usize = 20;

#[derive(Debug, thiserror::Error)]
#[error(
    "the server at {url} cannot be verified, so the token was not sent. Its certificate has the SHA-256 fingerprint\n\
     \n  {fingerprint}\n\
     \nTo confirm that it is the primary, run this on each control plane node of the primary:\n\
     \n  openssl s_client -connect 127.0.0.1:6443 </dev/null 2>/dev/null | openssl x509 -noout -fingerprint -sha256\n\
     \nIf no node prints that fingerprint, check the address. Otherwise set active_cluster_fingerprint (Active Global \
     Cluster Fingerprint in the plugin's form) to the nodes' fingerprints, separated by commas. Alternatively, add the \
     primary's CA certificate to the token's Secret, as ca.crt."
)]
struct UnverifiedServer {
    url: String,
    fingerprint: String,
}

/// Returns the CA certificates (PEM), or `None` if the configured ones verify the server. Otherwise only a server with
/// one of the `fingerprints` gets the token.
pub async fn fetch(server: &ApiServer, fingerprints: &[String]) -> Result<Option<Vec<u8>>> {
    let primary = Cluster::from_server("primary", server)?;
    match primary.request("read its version", primary.client().apiserver_version()).await {
        Err(error) if is_untrusted(&error) => {}
        Err(error) if error.status().is_none() => return Err(error.into()),
        _ => return Ok(None),
    }
    let recorder = CertificateRecorder::new(AcceptedServers::Fingerprints(fingerprints.to_vec()));
    let client = common_kube::client_with_tls(server, recorder.client_config()?.with_no_client_auth())?;
    let api: Api<ConfigMap> = Api::namespaced(client, SIGNER_NAMESPACE);
    let what = format!("read the ConfigMap {SIGNER_NAMESPACE}/{ROOTS}");
    for _ in 0..CONNECTIONS_MAX {
        let found = primary.request(&what, api.get(ROOTS)).await;
        if !found.as_ref().is_err_and(is_untrusted) {
            let ca = found?.data.unwrap_or_default().remove("ca.crt");
            return Ok(Some(ca.with_context(|| format!("cannot {what}: it has no ca.crt"))?.into_bytes()));
        }
    }
    let fingerprint = pem::fingerprint(recorder.presented().first().context("the server has no certificate")?);
    Err(UnverifiedServer { url: server.url.clone(), fingerprint }.into())
}

/// Whether the server's certificate was refused for a reason that another CA could remove.
fn is_untrusted(error: &Error) -> bool {
    let Error::Unreachable { source, .. } = error else { return false };
    let Some(rustls::Error::InvalidCertificate(reason)) = tls_error::find(source) else { return false };
    !matches!(reason, NotValidForName | NotValidForNameContext { .. })
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use rustls::ServerConfig;
    use tempfile::TempDir;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Three API servers with unknown certificates, which take turns behind one address.
    struct Balancer {
        server: ApiServer,
        fingerprints: Vec<String>,
        /// The index of the API server, for each request.
        requests: Arc<Mutex<Vec<usize>>>,
        _files: TempDir,
    }

    async fn start_balancer() -> Balancer {
        let generate = || rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
        let identities = [generate(), generate(), generate()];
        let fingerprints = identities.iter().map(|one| pem::fingerprint(one.cert.der())).collect();
        let acceptors = identities.map(|one| {
            let identity = pem::identity(vec![one.cert.der().clone()], &one.signing_key.serialize_pem()).unwrap();
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
            TlsAcceptor::from(Arc::new(builder.with_no_client_auth().with_cert_resolver(identity)))
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = Arc::clone(&requests);
        tokio::spawn(async move {
            for index in (0..acceptors.len()).cycle() {
                let Ok(stream) = acceptors[index].accept(listener.accept().await.unwrap().0).await else { continue };
                seen.lock().unwrap().push(index);
                let mut stream = BufReader::new(stream);
                while stream.read_line(&mut String::new()).await.unwrap() > "\r\n".len() {}
                let body = r#"{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {}, "data": {"ca.crt": "CA"}}"#;
                let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.shutdown().await.unwrap();
            }
        });
        let files = tempfile::tempdir().unwrap();
        std::fs::write(files.path().join("token"), "secret").unwrap();
        std::fs::write(files.path().join("ca.crt"), generate().cert.pem()).unwrap();
        let server =
            ApiServer { url, token_file: Some(files.path().join("token")), cacert: None, flag: None, proxy: None };
        Balancer { server, fingerprints, requests, _files: files }
    }

    #[tokio::test]
    async fn unconfirmed_server_gets_no_request() {
        let balancer = start_balancer().await;
        for given in [vec![], vec![pem::fingerprint(b"another certificate")]] {
            let error = fetch(&balancer.server, &given).await.unwrap_err();
            let refusal = error.downcast::<UnverifiedServer>().unwrap();
            assert!(balancer.fingerprints.contains(&refusal.fingerprint), "{refusal}");
        }
        assert!(balancer.requests.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn one_confirmed_server_behind_a_load_balancer_is_found() {
        let balancer = start_balancer().await;
        let found = fetch(&balancer.server, &[balancer.fingerprints[0].to_lowercase()]).await.unwrap();
        assert_eq!(found.as_deref(), Some(&b"CA"[..]));
        assert_eq!(*balancer.requests.lock().unwrap(), [0]);
    }
}
