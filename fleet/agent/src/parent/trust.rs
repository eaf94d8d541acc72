//! Selects the CAs against which the parent is verified.
//!
//! An API server does not send its CA certificate in the handshake. For a pinned hash and for trust on first use, the agent
//! therefore reads the certificate that the cluster publishes, over a connection that is not verified.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_runtime::pem;
use http_body_util::{BodyExt, Limited};
use kube::config::Kubeconfig;
use serde_json::Value;
use tracing::{info, warn};

use super::args::Settings;
use super::client::{Failure, Trust, call, client};

/// The largest response that is read from a server that is not verified.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

type Certificates = Vec<Vec<u8>>;

/// The trusted certificates: those of the CA file, and the stored ones that the settings still allow.
pub fn trusted_certificates(settings: &Settings, stored: &str) -> Certificates {
    let is_allowed = |der: &Vec<u8>| is_first_use(settings) || has_pinned_hash(settings, der);
    let stored = parse_pem_certificates(stored)
        .into_iter()
        .filter(is_allowed)
        .filter(|der| !settings.ca_certificates.contains(der));
    settings.ca_certificates.iter().cloned().chain(stored).collect()
}

/// Reads the CA that the parent publishes, and returns `known` with that CA if the settings allow it.
pub async fn discover_parent_ca(settings: &Settings, mut known: Certificates) -> Result<Certificates, Failure> {
    if is_first_use(settings) && known.is_empty() {
        return trust_on_first_use(settings).await;
    }
    if settings.ca_hashes.is_empty() {
        return Ok(known);
    }
    // No token is sent before the parent is verified.
    let published = fetch_published_cas(settings, "").await?;
    let matching: Certificates = published.iter().filter(|der| has_pinned_hash(settings, der)).cloned().collect();
    if matching.is_empty() {
        return Err(Failure::Tls(if published.is_empty() {
            "the parent does not let anonymous clients read its CA, so a hash cannot be used".to_owned()
        } else {
            format!("the parent publishes the CA {}, which is not pinned", hashes(&published))
        }));
    }
    if !matching.iter().all(|der| known.contains(der)) {
        info!("found the parent's pinned CA {}", hashes(&matching));
    }
    // A renewed certificate replaces the one with the same key.
    known.retain(|old| matching.iter().all(|new| pem::public_key_hash(new) != pem::public_key_hash(old)));
    Ok([known, matching].concat())
}

async fn trust_on_first_use(settings: &Settings) -> Result<Certificates, Failure> {
    let mut found = fetch_published_cas(settings, "").await?;
    if found.is_empty() {
        found = fetch_published_cas(settings, &settings.token).await?;
    }
    if found.is_empty() {
        let advice = "check the registration token and that the hub is installed, or set --cluster-reg-ca-file";
        return Err(Failure::Refused(format!(
            "cannot read the parent's CA from kube-public/kube-root-ca.crt; {advice}"
        )));
    }
    // Any response shows that this CA has signed the server's certificate.
    let verifying_client = client(&settings.url, Trust::Pinned(found.clone()), "")?;
    match call("report its version", verifying_client.apiserver_version()).await {
        Ok(_) | Err(Failure::Refused(_)) => {}
        Err(failure) => return Err(failure),
    }
    warn!("pinned the parent's CA on first use; compare its fingerprint with the parent's: {}", hashes(&found));
    Ok(found)
}

async fn fetch_published_cas(settings: &Settings, token: &str) -> Result<Certificates, Failure> {
    let client = client(&settings.url, Trust::Unverified, token)?;
    for name in ["kube-root-ca.crt", "cluster-info"] {
        let read = async {
            let request = http::Request::get(format!("/api/v1/namespaces/kube-public/configmaps/{name}"));
            let response = client.send(request.body(Vec::new().into()).map_err(kube::Error::HttpError)?).await?;
            Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.map_err(kube::Error::Service)
        };
        let object: Value = serde_json::from_slice(&call("publish its CA", read).await?.to_bytes()).unwrap_or_default();
        if let Some(text) = ca_of_config_map(&object["data"]) {
            return Ok(parse_pem_certificates(&text));
        }
    }
    Ok(Vec::new())
}

/// Extracts the CA from `ca.crt`, or from the kubeconfig in kubeadm's `cluster-info`.
fn ca_of_config_map(data: &Value) -> Option<String> {
    data["ca.crt"].as_str().map(str::to_owned).or_else(|| {
        let cluster = Kubeconfig::from_yaml(data["kubeconfig"].as_str()?).ok()?.clusters.pop()?.cluster?;
        String::from_utf8(STANDARD.decode(cluster.certificate_authority_data?).ok()?).ok()
    })
}

fn is_first_use(settings: &Settings) -> bool {
    settings.ca_certificates.is_empty() && settings.ca_hashes.is_empty()
}

fn has_pinned_hash(settings: &Settings, der: &[u8]) -> bool {
    pem::public_key_hash(der).is_some_and(|hash| settings.ca_hashes.contains(&hash))
}

fn hashes(certificates: &Certificates) -> String {
    certificates.iter().filter_map(|der| pem::public_key_hash(der)).collect::<Vec<_>>().join(", ")
}

/// Parses PEM certificates. Skips those that rustls rejects, because one of them would make every connection fail.
fn parse_pem_certificates(text: &str) -> Certificates {
    let certificates = pem::certificates(text).unwrap_or_default().into_iter();
    certificates.filter(|der| rustls::RootCertStore::empty().add(der.clone()).is_ok()).map(|der| der.to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parent_ca_is_extracted_from_cluster_info_config_map() {
        let kubeconfig = "apiVersion: v1\nclusters:\n- cluster:\n    certificate-authority-data: UEVN\n  name: \"\"\n\
                          contexts: null\ncurrent-context: \"\"\nkind: Config\nusers: null\n";
        assert_eq!(ca_of_config_map(&json!({"kubeconfig": kubeconfig})).as_deref(), Some("PEM"));
        assert_eq!(ca_of_config_map(&json!({"kubeconfig": "["})), None);
    }
}
