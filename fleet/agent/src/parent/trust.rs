//! Selects the CAs against which the parent is verified.
//!
//! An API server does not send its CA certificate in the handshake. The agent therefore reads the certificate that the cluster
//! publishes, without credentials, and accepts it if it has a pinned hash or the signature of the bootstrap token.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_runtime::pem;
use etcd_sync_fleet_core::registration::BootstrapToken;
use http_body_util::{BodyExt, Limited};
use kube::config::Kubeconfig;
use serde_json::Value;
use tracing::info;

use super::args::Settings;
use super::client::{Failure, call, unverified_client};

/// The largest response that is read from a server that is not verified.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

const CLUSTER_INFO: &str = "cluster-info";

type Certificates = Vec<Vec<u8>>;

/// The trusted certificates: those of the CA file, and the stored ones that the settings still allow.
pub fn trusted_certificates(settings: &Settings, stored: &str) -> Certificates {
    let is_allowed = |der: &Vec<u8>| has_no_pins(settings) || has_pinned_hash(settings, der);
    let stored = parse_pem_certificates(stored)
        .into_iter()
        .filter(is_allowed)
        .filter(|der| !settings.ca_certificates.contains(der));
    settings.ca_certificates.iter().cloned().chain(stored).collect()
}

/// Reads the CA that the parent publishes, and returns `known` with that CA if the settings allow it.
pub async fn discover_parent_ca(settings: &Settings, mut known: Certificates) -> Result<Certificates, Failure> {
    // All children know the token, so its signature never replaces a CA.
    if has_no_pins(settings) && known.is_empty() {
        return fetch_signed_cas(settings).await;
    }
    if settings.ca_hashes.is_empty() {
        return Ok(known);
    }
    let published = fetch_published_cas(&settings.url).await?;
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

/// Reads the CAs in `cluster-info`, as `kubeadm join` does. Fails unless the registration token has signed them.
async fn fetch_signed_cas(settings: &Settings) -> Result<Certificates, Failure> {
    let unverified_error = |cause: &str| {
        format!(
            "cannot verify the parent, so no token was sent: {cause}. To verify it by its CA, set agent.caBundle or \
             agent.caHashes in the chart, or caHash in the registration Secret"
        )
    };
    let token = BootstrapToken::parse(&settings.token)
        .ok_or_else(|| Failure::Settings(unverified_error("the registration token is not a bootstrap token")))?;
    let data = fetch_config_map(&settings.url, CLUSTER_INFO).await?;
    let signed = token.signed_kubeconfig(&data).and_then(ca_of_kubeconfig);
    let found = parse_pem_certificates(&signed.unwrap_or_default());
    if found.is_empty() {
        // The signature of a new token appears a moment later.
        return Err(Failure::Waiting(unverified_error(if data.is_null() {
            "anonymous clients cannot read the ConfigMap kube-public/cluster-info"
        } else {
            "kube-public/cluster-info has no CA that the token has signed; check the registration token, and that it has \
             usage-bootstrap-signing"
        })));
    }
    info!("verified the parent's CA {} with the bootstrap token", hashes(&found));
    Ok(found)
}

async fn fetch_published_cas(url: &str) -> Result<Certificates, Failure> {
    if let Some(text) = fetch_config_map(url, "kube-root-ca.crt").await?["ca.crt"].as_str() {
        return Ok(parse_pem_certificates(text));
    }
    let text = fetch_config_map(url, CLUSTER_INFO).await?["kubeconfig"].as_str().and_then(ca_of_kubeconfig);
    Ok(parse_pem_certificates(&text.unwrap_or_default()))
}

/// Reads the data of a ConfigMap in `kube-public`. It is null if the ConfigMap is missing or forbidden.
async fn fetch_config_map(url: &str, name: &str) -> Result<Value, Failure> {
    let client = unverified_client(url)?;
    let read = async {
        let request = http::Request::get(format!("/api/v1/namespaces/kube-public/configmaps/{name}"));
        let response = client.send(request.body(Vec::new().into()).map_err(kube::Error::HttpError)?).await?;
        Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await.map_err(kube::Error::Service)
    };
    let object: Value = serde_json::from_slice(&call("publish its CA", read).await?.to_bytes()).unwrap_or_default();
    Ok(object["data"].clone())
}

fn ca_of_kubeconfig(text: &str) -> Option<String> {
    let cluster = Kubeconfig::from_yaml(text).ok()?.clusters.pop()?.cluster?;
    String::from_utf8(STANDARD.decode(cluster.certificate_authority_data?).ok()?).ok()
}

fn has_no_pins(settings: &Settings) -> bool {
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
    use super::*;

    #[test]
    fn parent_ca_is_extracted_from_cluster_info_config_map() {
        let kubeconfig = "apiVersion: v1\nclusters:\n- cluster:\n    certificate-authority-data: UEVN\n  name: \"\"\n\
                          contexts: null\ncurrent-context: \"\"\nkind: Config\nusers: null\n";
        assert_eq!(ca_of_kubeconfig(kubeconfig).as_deref(), Some("PEM"));
        assert_eq!(ca_of_kubeconfig("["), None);
    }
}
