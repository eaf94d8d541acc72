//! Creates the Secrets with the CA and a client certificate for the primary's etcd, using a token for its API server.
//! Secrets that users created are used unchanged.

mod api_server_ca;
mod authority;
pub(super) mod cert_manager;
mod issued;
mod once;
pub mod sign;
mod token;

use std::path::PathBuf;

use anyhow::{Context, Error, Result, bail};
use common_etcd::TlsFiles;
use common_kube::{Cluster, Error as ClusterError};
use common_runtime::clock::now_ms;
use common_runtime::pem;
use common_text::causes;
use etcd_sync_config::{Config, Connection, certificates};
use etcd_sync_core::distribution::Distribution;
use rcgen::KeyPair;
use zeroize::Zeroizing;

use self::cert_manager::is_served;
use super::manifests::{CredentialsError, SecretNames, needs_renewal};
use super::plan::Link;
use super::secrets::{self, StoredSecret, TlsPair, WriteOutcome};
use crate::checks::liveness::{PRIMARY_TIMEOUT, probe_etcd};
use crate::commands::bootstrap::flags::BootstrapArgs;
use crate::commands::bootstrap::{own_cluster, print_warning};
use crate::output::{print, private_file, refuse};

/// The PEM credentials of a client of the primary's etcd.
struct Identity {
    ca: String,
    cert: String,
    key: Zeroizing<String>,
}

impl Identity {
    fn of(ca: &StoredSecret, client: &StoredSecret) -> Identity {
        let text = |found: &StoredSecret, key: &str| {
            found.content.get(key).and_then(|bytes| pem::text(&bytes.0).ok()).unwrap_or_default()
        };
        Identity { ca: text(ca, "ca.crt"), cert: text(client, "tls.crt"), key: text(client, "tls.key").into() }
    }
}

/// New credentials, and the signing CA if its key is available.
struct NewCredentials {
    identity: Identity,
    authority: Option<TlsPair>,
}

/// Credentials that are not stored yet, so that a refused upgrade changes no Secret.
#[derive(Default)]
pub struct PendingCredentials {
    /// Its CA is kept only if cert-manager may use it.
    etcd: Option<NewCredentials>,
    /// The CA of the primary's API server, if it was fetched with a fingerprint.
    api_server_ca: Option<Vec<u8>>,
}

/// Creates missing credentials, and renews a certificate that expires soon or that the primary rejects. Updates `config`
/// to use them.
///
/// Refuses credentials that would connect a running `link` to a different primary. In a Helm upgrade, which may be
/// urgent, a failed renewal is only a warning if the link can continue without it.
pub async fn prepare(config: &mut Config, options: &BootstrapArgs, link: Option<&Link>) -> Result<PendingCredentials> {
    let mut pending = PendingCredentials::default();
    let Some(names) = &options.primary_secrets() else { return Ok(pending) };
    let SecretNames { namespace, ca, client } = names;
    let standby = own_cluster(config).await?;
    let ca_secret = secrets::read(&standby, namespace, ca).await?;
    let client_secret = secrets::read(&standby, namespace, client).await?;
    let now_s = now_ms().seconds().cast_signed();
    let expiry_s = client_secret.as_ref().map(|found| expiry(found).unwrap_or_default());
    let is_due = expiry_s.is_none_or(|expiry_s| needs_renewal(expiry_s, now_s));
    if let (Some(ca_secret), Some(client_secret)) = (&ca_secret, &client_secret) {
        let is_accepted = async || authority::accepts(config, &Identity::of(ca_secret, client_secret), "there").await;
        if !client_secret.is_managed || !is_due && is_accepted().await {
            // The preflight and the pods use the API server too, but can do without it.
            if !options.active_cluster_fingerprint.is_empty()
                && let Err(error) = verify_api_server(config, options, &mut pending).await
            {
                print_warning(&format!("{error:#}\n"));
            }
            return Ok(pending);
        }
    }
    let mut created = match create_credentials(config, options, names, ca_secret.as_ref(), &mut pending).await {
        Ok(created) => created,
        Err(error) => {
            let can_wait = if options.renew {
                // A primary that is down has not rejected the certificate.
                !is_due && probe_etcd(&config.primary, PRIMARY_TIMEOUT).await.is_none()
            } else {
                expiry_s.is_some_and(|expiry_s| expiry_s > now_s || link.is_some_and(Link::needs_no_copy))
            };
            if ca_secret.is_none() || !can_wait {
                // The primary may be unreachable, and a pair usually has one distribution.
                let distribution = authority::distribution(&standby).await.unwrap_or_default();
                return Err(creation_error(names, distribution, &error));
            }
            print_warning(&format!(
                "the Secret {namespace}/{client} may need renewal, but could not be renewed: {error:#}\n"
            ));
            return Ok(pending);
        }
    };
    if let Some(link) = link.filter(|link| link.is_receiving(now_ms())) {
        let etcd = connection(config, &created.identity, "made")?.etcd()?;
        let found = etcd.identity().await.context("the primary's etcd cannot be read with the new certificate")?;
        link.ensure_same_primary(found.cluster_id, now_ms()).or_else(refuse)?;
    }
    // cert-manager needs the CA's key in the CA's Secret. The key cannot be added if a user created that Secret.
    let may_issue = client_secret.is_none()
        && ca_secret.is_none_or(|ca_secret| ca_secret.is_managed || ca_secret.content.contains_key("tls.key"));
    created.authority = created.authority.filter(|_| may_issue);
    config.primary = connection(config, &created.identity, "primary")?;
    pending.etcd = Some(created);
    Ok(pending)
}

impl PendingCredentials {
    /// Writes the Secrets. cert-manager issues a new client certificate instead, if it can.
    pub async fn store(self, config: &Config, options: &BootstrapArgs) -> Result<()> {
        token::store(config, options, self.api_server_ca).await?;
        let (Some(created), Some(names)) = (self.etcd, options.primary_secrets()) else { return Ok(()) };
        let standby = own_cluster(config).await?;
        if let Some(authority) = &created.authority
            && is_served(&standby).await?
            && issued::issue(&standby, &names, authority).await?
        {
            return Ok(());
        }
        let Identity { ca, cert, key } = &created.identity;
        // Omit the CA's key, which only cert-manager needs.
        put(&standby, &names.namespace, (&names.ca, "Opaque"), &[("ca.crt", ca.as_bytes())]).await?;
        let client_files = [("tls.crt", cert.as_bytes()), ("tls.key", key.as_bytes())];
        put(&standby, &names.namespace, (&names.client, "kubernetes.io/tls"), &client_files).await
    }
}

async fn put(cluster: &Cluster, namespace: &str, name: (&str, &str), files: &[(&str, &[u8])]) -> Result<()> {
    let files = files.iter().map(|(name, file)| ((*name).to_owned(), file.to_vec())).collect();
    let written = secrets::write(cluster, namespace, name, files, |_| false).await?;
    let written = if written == WriteOutcome::Foreign {
        "already exists, used unchanged".to_owned()
    } else {
        written.to_string()
    };
    print(&format!("Secret {namespace}/{}: {written}\n", name.0));
    Ok(())
}

/// The expiry of the client certificate, in Unix seconds.
fn expiry(found: &StoredSecret) -> Option<i64> {
    certificates::first_expiry(&found.content.get("tls.crt")?.0)
}

/// Turns a permanent failure into a refusal, so that the Job retries only transient errors.
fn creation_error(names: &SecretNames, distribution: Distribution, error: &Error) -> Error {
    let is_transient =
        error.chain().any(|cause| cause.downcast_ref::<ClusterError>().is_some_and(ClusterError::is_transient));
    let refusal = CredentialsError { why: causes(error.as_ref()), names: names.clone(), distribution };
    if is_transient { refusal.into() } else { refuse::<()>(refusal).expect_err("it refuses") }
}

/// Generates a key, and has it signed wherever the CA's key is available.
async fn create_credentials(
    config: &mut Config,
    options: &BootstrapArgs,
    names: &SecretNames,
    ca_secret: Option<&StoredSecret>,
    pending: &mut PendingCredentials,
) -> Result<NewCredentials> {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).context("cannot generate a private key")?;
    // The user may have provided the CA with its key.
    let place = format!("{}/{}", names.namespace, names.ca);
    if let Some(given) =
        ca_secret.filter(|ca_secret| !ca_secret.is_managed).and_then(|ca_secret| TlsPair::of(place, &ca_secret.content))
    {
        return Ok(NewCredentials { identity: authority::sign_with_ca(&given, &key)?, authority: Some(given) });
    }
    verify_api_server(config, options, pending).await?;
    let primary = config.api_servers.primary_cluster().await?.context("no API server is configured for the primary")?;
    if let Some(created) = authority::sign_with_cluster_api(config, &primary, &key).await? {
        return Ok(created);
    }
    let image = options.primary_image.as_deref().context("--primary-image is missing")?;
    let settings = options.primary_pod.clone().unwrap_or_default();
    Ok(NewCredentials { identity: authority::sign_on_node(&primary, image, &settings, &key).await?, authority: None })
}

/// Ensures that `config` has a token for the primary's API server, and a CA that verifies that server.
async fn verify_api_server(
    config: &mut Config,
    options: &BootstrapArgs,
    pending: &mut PendingCredentials,
) -> Result<()> {
    let Some(server) = &mut config.api_servers.primary else {
        bail!(
            "the address of the primary's API server is not set (--active-cluster-vip, or active_cluster_vip in the \
             chart)"
        );
    };
    if !server.token_file.as_ref().is_some_and(|file| file.exists()) {
        let secret = options.active_cluster_token_secret.as_deref().unwrap_or("etcd-sync-active-cluster-token");
        let namespace = options.namespace.as_deref().unwrap_or_default();
        bail!(
            "there is no token for the primary's API server; create its Secret with `kubectl -n {namespace} create \
             secret generic {secret} --from-literal=token=TOKEN --from-file=ca.crt`"
        );
    }
    pending.api_server_ca = api_server_ca::fetch(server, &options.active_cluster_fingerprint).await?;
    if let Some(found) = &pending.api_server_ca {
        server.cacert = Some(write_temp_file("api-server-ca.crt", found)?);
    }
    Ok(())
}

/// The connection to the primary's etcd, with these credentials instead of the configured files.
fn connection(config: &Config, created: &Identity, name: &str) -> Result<Connection> {
    let [ca, cert, key] = [("ca.crt", &created.ca), ("crt", &created.cert), ("key", &*created.key)]
        .map(|(end, text)| write_temp_file(&format!("{name}.{end}"), text.as_bytes()));
    Ok(config.primary.with_files(TlsFiles { ca: Some(ca?), cert: Some(cert?), key: Some(key?) }))
}

/// Writes a private temporary file. In the chart's pod, the directory is in memory.
fn write_temp_file(name: &str, content: &[u8]) -> Result<PathBuf> {
    let path = std::env::temp_dir().join(name);
    private_file::replace(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}
