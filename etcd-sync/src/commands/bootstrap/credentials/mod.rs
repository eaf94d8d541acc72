//! Makes the way into the primary's etcd from a token of its API server: the Secret with the authority of that etcd, and the one with a client's
//! certificate. What people made themselves is taken as it is.

mod authority;
mod issued;

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Error, Result, bail};
use common_kube::{Cluster, Error as ClusterError};
use common_runtime::clock::now_ms;
use common_text::causes;
use etcd_sync_cluster::cert_manager;
use etcd_sync_cluster::secrets::{self, Found, TlsPair, Written};
use etcd_sync_config::{Config, Connection, ConnectionFiles, certificates};
use etcd_sync_core::link::state::cluster_id_text;
use etcd_sync_planner::bootstrap::Link;
use etcd_sync_planner::credentials::{Names, NotMade, SIGNER_NAMESPACE, is_due};
use rcgen::KeyPair;
use zeroize::Zeroizing;

use crate::commands::bootstrap::flags::BootstrapConfig;
use crate::executor::private_file;
use crate::output::{print, refuse};

/// All that a client of the primary's etcd needs, PEM.
struct Identity {
    ca: String,
    cert: String,
    key: Zeroizing<String>,
}

impl Identity {
    /// What the two Secrets hold.
    fn of(ca: &Found, client: &Found) -> Identity {
        let text = |found: &Found, key: &str| {
            found.content.get(key).map(|bytes| String::from_utf8_lossy(&bytes.0).into_owned()).unwrap_or_default()
        };
        Identity { ca: text(ca, "ca.crt"), cert: text(client, "tls.crt"), key: text(client, "tls.key").into() }
    }
}

/// What was made, and whose signature it has, where the key of that authority is at hand.
struct Made {
    identity: Identity,
    authority: Option<TlsPair>,
}

/// Makes what is missing of the two Secrets, and makes a certificate again that ends soon, or that is for another primary of before. The rest of
/// this run uses what was made: the pod's own files are older. `link` is the one that goes on with them: it is not led away from its primary, and an
/// emergency does not have to wait for a new certificate.
pub async fn prepare(config: &mut Config, options: &BootstrapConfig, link: Option<&Link>) -> Result<()> {
    let Some(names) = &options.primary else { return Ok(()) };
    let Names { namespace, ca, client } = names;
    let standby =
        config.api_servers.standby_cluster().await?.context("no API server is configured for this cluster")?;
    let (there, own) =
        (secrets::read(&standby, namespace, ca).await?, secrets::read(&standby, namespace, client).await?);
    let now_s = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
    let ends_s = own.as_ref().map(|found| end(found).unwrap_or_default());
    if let (Some(there), Some(own)) = (&there, &own) {
        let is_good = async || authority::accepts(config, &Identity::of(there, own), "there").await;
        if !own.is_ours || ends_s.is_some_and(|ends_s| !is_due(ends_s, now_s)) && is_good().await {
            return Ok(());
        }
    }
    let made = match make(config, options, names, there.as_ref()).await {
        // It is tried again every day, and no change of the installation waits for it.
        Err(error)
            if there.is_some() && ends_s.is_some_and(|ends_s| ends_s > now_s || link.is_some_and(Link::is_settled)) =>
        {
            print(&format!(
                "warn: the Secret {namespace}/{client} needs renewal, but could not be renewed: {error:#}\n"
            ));
            return Ok(());
        }
        Err(error) => return Err(not_made(names, &error)),
        Ok(made) => made,
    };
    if let Some(link) = link.filter(|link| link.is_receiving(now_ms())) {
        let etcd = connection(config, &made.identity, "made")?.etcd()?;
        let found = etcd.identity().await.context("the primary's etcd cannot be read with the new certificate")?;
        link.same_primary(&cluster_id_text(found.cluster_id), now_ms()).or_else(refuse)?;
    }
    // It needs the CA's key in that Secret, which is not ours to change where people made it.
    let may_issue = own.is_none() && there.is_none_or(|there| there.is_ours || there.content.contains_key("tls.key"));
    let issued = match &made.authority {
        Some(authority) if may_issue && cert_manager::is_served(&standby).await? => {
            issued::issue(&standby, names, authority).await?
        }
        _ => None,
    };
    let identity = match issued {
        Some(identity) => identity,
        None => {
            let Identity { ca: authority, cert, key } = &made.identity;
            // With these files alone: the key of the authority is for cert-manager only.
            put(&standby, namespace, (ca, "Opaque"), &[("ca.crt", authority.as_bytes())]).await?;
            let own = [("tls.crt", cert.as_bytes()), ("tls.key", key.as_bytes())];
            put(&standby, namespace, (client, "kubernetes.io/tls"), &own).await?;
            made.identity
        }
    };
    config.primary = connection(config, &identity, "primary")?;
    Ok(())
}

async fn put(cluster: &Cluster, namespace: &str, name: (&str, &str), files: &[(&str, &[u8])]) -> Result<()> {
    let files = files.iter().map(|(name, file)| ((*name).to_owned(), file.to_vec())).collect();
    let written = secrets::write(cluster, namespace, name, files, |_| false).await?;
    let written =
        if written == Written::Foreign { "already exists, used unchanged".to_owned() } else { written.to_string() };
    print(&format!("Secret {namespace}/{}: {written}\n", name.0));
    Ok(())
}

/// When the client's certificate ends.
fn end(found: &Found) -> Option<i64> {
    certificates::end(&found.content.get("tls.crt")?.0)
}

/// A request that got no answer is tried again by the Job; everything else would end in the same way.
fn not_made(names: &Names, error: &Error) -> Error {
    let passes =
        error.chain().any(|cause| cause.downcast_ref::<ClusterError>().is_some_and(ClusterError::is_transient));
    let refusal = NotMade { why: causes(error.as_ref()), names: names.clone() };
    if passes { refusal.into() } else { refuse::<()>(refusal).expect_err("it refuses") }
}

/// A new key, and a certificate for it by whoever has the authority's key.
async fn make(config: &mut Config, options: &BootstrapConfig, names: &Names, there: Option<&Found>) -> Result<Made> {
    let key = KeyPair::generate().context("cannot generate a private key")?;
    // People gave the authority itself.
    let place = format!("{}/{}", names.namespace, names.ca);
    if let Some(given) = there.filter(|there| !there.is_ours).and_then(|there| TlsPair::of(place, &there.content)) {
        return Ok(Made { identity: authority::signed(&given, &key)?, authority: Some(given) });
    }
    let Some(server) = &mut config.api_servers.primary else {
        bail!(
            "the address of the primary's API server is not set (--active-cluster-vip, or active_cluster_vip in the \
             chart)"
        );
    };
    if !server.token_file.as_ref().is_some_and(|file| file.exists()) {
        let (secret, namespace) =
            (options.token_secret.as_deref().unwrap_or("etcd-sync-active-cluster-token"), &names.namespace);
        bail!(
            "there is no token for the primary's API server; create its Secret with `kubectl -n {namespace} create \
             secret generic {secret} --from-literal=token=TOKEN`"
        );
    }
    if let Some(found) = common_kube::fetch_ca_certificates("primary", server, SIGNER_NAMESPACE).await? {
        server.cacert = Some(file("api-server-ca.crt", &found)?);
        authority::trusted(&found, &config.api_servers, options).await?;
    }
    let primary = config.api_servers.primary_cluster()?.context("no API server is configured for the primary")?;
    if let Some(made) = authority::of_secrets(config, &primary, &key).await? {
        return Ok(made);
    }
    let image = options.primary_image.as_deref().context("--primary-image is missing")?;
    Ok(Made { identity: authority::of_node(&primary, image, &key).await?, authority: None })
}

/// The primary's etcd, by these files instead of those that the flags name.
fn connection(config: &Config, made: &Identity, name: &str) -> Result<Connection> {
    let [ca, cert, key] = [("ca.crt", &made.ca), ("crt", &made.cert), ("key", &*made.key)]
        .map(|(end, text)| file(&format!("{name}.{end}"), text.as_bytes()));
    let (ca, cert, key) = (ca?, cert?, key?);
    Ok(config.primary.with_files(ConnectionFiles { cacert: Some(&ca), cert: Some(&cert), key: Some(&key) }))
}

/// A file of this run. In the chart's pod the folder is in memory.
fn file(name: &str, content: &[u8]) -> Result<PathBuf> {
    let path = std::env::temp_dir().join(name);
    private_file::replace(&path, content).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(path)
}
