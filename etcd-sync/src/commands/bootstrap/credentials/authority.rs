//! Finds the CA of the primary's etcd, and has it sign a client certificate. Cluster API keeps the CA's key in a
//! Secret, and distributions keep it only on the control plane nodes.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use common_kube::Cluster;
use common_runtime::pem;
use etcd_sync_config::Config;
use etcd_sync_core::distribution::Distribution;
use futures_util::future::join_all;
use rcgen::KeyPair;
use zeroize::Zeroizing;

use super::once::{PodOutcome, run_once};
use super::{Identity, NewCredentials, connection, sign};
use crate::commands::bootstrap::manifests::{PodSettings, SIGNER, SIGNER_NAMESPACE, signer_pod};
use crate::commands::bootstrap::secrets::{self, TlsPair};
use crate::output::print;

/// How long an etcd may take to accept a certificate.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// The time limit of the signing pod, including the image pull. The whole Job has four minutes.
const POD_TIMEOUT: Duration = Duration::from_secs(100);

/// Signs a client certificate for `key`.
pub fn sign_with_ca(authority: &TlsPair, key: &KeyPair) -> Result<Identity> {
    let error_context = || format!("the CA in the Secret {}", authority.secret_name);
    let ca = pem::text(&authority.cert).with_context(error_context)?;
    let ca_key = pem::text(&authority.key).map(Zeroizing::new);
    let cert = sign::sign(&key.public_key_pem(), &ca, &ca_key.with_context(error_context)?, SystemTime::now());
    Ok(Identity { cert: cert.with_context(error_context)?, ca, key: Zeroizing::new(key.serialize_pem()) })
}

/// Whether the primary's etcd accepts the credentials. `name` is the prefix of their temporary files.
pub async fn accepts(config: &Config, identity: &Identity, name: &str) -> bool {
    let Some(etcd) = connection(config, identity, name).ok().and_then(|connection| connection.etcd().ok()) else {
        return false;
    };
    matches!(tokio::time::timeout(CONNECT_TIMEOUT, etcd.identity()).await, Ok(Ok(_)))
}

/// Signs with a CA from Cluster API's Secrets. A management cluster has several, so this picks the one that the
/// primary's etcd accepts.
pub async fn sign_with_cluster_api(
    config: &Config,
    primary: &Cluster,
    key: &KeyPair,
) -> Result<Option<NewCredentials>> {
    let mut found = match secrets::etcd_authorities(primary).await {
        Ok(found) => found,
        Err(error) if error.status() == Some(403) => {
            print("The token is not allowed to read the Cluster API Secrets, so they are skipped.\n");
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };
    let tried = found.iter().enumerate().map(async |(at, authority)| {
        let identity = sign_with_ca(authority, key).ok()?;
        accepts(config, &identity, &format!("try-{at}")).await.then_some((at, identity))
    });
    let accepted = join_all(tried).await.into_iter().flatten().next();
    let Some((at, identity)) = accepted else {
        if !found.is_empty() {
            print(&format!(
                "The primary's etcd accepts none of the CAs in Cluster API Secrets ({} found).\n",
                found.len()
            ));
        }
        return Ok(None);
    };
    let authority = found.swap_remove(at);
    print(&format!(
        "Found the CA of the primary's etcd, with its key, in the primary's Secret {}.\n",
        authority.secret_name
    ));
    Ok(Some(NewCredentials { identity, authority: Some(authority) }))
}

/// Recognizes the distribution from the API server's version, which needs no permission.
pub async fn distribution(cluster: &Cluster) -> Result<Distribution> {
    let version = cluster.request("read the version", cluster.client().apiserver_version()).await?;
    Ok(Distribution::of_version(&version.git_version))
}

/// Signs with the distribution's CA in a pod on a control plane node. The CA's key stays on the node.
pub async fn sign_on_node(primary: &Cluster, image: &str, settings: &PodSettings, key: &KeyPair) -> Result<Identity> {
    let pki = &distribution(primary).await?.data().pki;
    let place = format!("{SIGNER_NAMESPACE}/{SIGNER}");
    print(&format!(
        "The CA key is on the primary's control-plane nodes. The pod {place} signs the certificate there.\n"
    ));
    let mut failures = Vec::new();
    for directory in settings.ca_directories(pki) {
        let pod = signer_pod(image, &key.public_key_pem(), settings, pki, directory);
        failures.push(match run_once(primary, &pod, POD_TIMEOUT).await? {
            PodOutcome::Succeeded(log) => return parse_identity(&log, key),
            PodOutcome::Failed(log) => format!("the pod {place} on the primary failed: {}", log.trim()),
            PodOutcome::NoImage(reason) => bail!(
                "the primary cannot pull the image {image} ({reason}). Set bootstrap.primaryImage in the chart to an \
                 image of this etcd-sync version that the primary can pull"
            ),
            PodOutcome::TimedOut(reason) => format!(
                "the pod {place} on the primary did not finish within {}s: {reason}. It mounts {directory}",
                POD_TIMEOUT.as_secs()
            ),
        });
    }
    bail!("{}", failures.join("; then "))
}

/// Reads the client's and the CA's certificate from the log of the signing pod.
fn parse_identity(log: &str, key: &KeyPair) -> Result<Identity> {
    let end = "-----END CERTIFICATE-----\n";
    let (cert, ca) =
        log.split_once(end).filter(|(_, ca)| ca.contains(end)).context("the pod printed no certificates")?;
    Ok(Identity { cert: format!("{cert}{end}"), ca: ca.to_owned(), key: Zeroizing::new(key.serialize_pem()) })
}
