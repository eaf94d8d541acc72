//! Obtains the client certificate from this cluster's cert-manager, which also renews it.

use std::time::{Duration, Instant};

use anyhow::Result;
use common_kube::Cluster;
use serde_json::Value;

use super::{cert_manager, put};
use crate::commands::bootstrap::manifests::{SecretNames, cert_manager_objects};
use crate::commands::bootstrap::print_warning;
use crate::commands::bootstrap::secrets::{self, TlsPair};
use crate::output::print;

const ISSUE_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Creates the CA's Secret, an Issuer and a Certificate, and waits for the client's Secret.
///
/// Returns false if cert-manager does not issue it. Only the CA's Secret remains then, and the caller must overwrite
/// it.
pub async fn issue(cluster: &Cluster, names: &SecretNames, authority: &TlsPair) -> Result<bool> {
    let SecretNames { namespace, ca, client } = names;
    let files = [("ca.crt", &authority.cert[..]), ("tls.crt", &authority.cert), ("tls.key", &authority.key)];
    put(cluster, namespace, (ca, "Opaque"), &files).await?;
    let mut created = Vec::new();
    for object in cert_manager_objects(names) {
        let [kind, name] = [&object["kind"], &object["metadata"]["name"]].map(|text| text.as_str().unwrap_or_default());
        let is_new = match cert_manager::create(cluster, &object).await {
            Ok(is_new) => is_new,
            Err(error) => {
                print_warning(&format!("{kind} {namespace}/{name}: {error}\n"));
                return give_up(cluster, &created).await;
            }
        };
        print(&format!(
            "{kind} {namespace}/{name}: {}\n",
            if is_new { "created" } else { "already exists, used unchanged" }
        ));
        if is_new {
            created.push(object);
        }
    }
    let until = Instant::now() + ISSUE_TIMEOUT;
    loop {
        let found = secrets::read(cluster, namespace, client).await?;
        if found.is_some_and(|found| TlsPair::of(String::new(), &found.content).is_some()) {
            print(&format!("Secret {namespace}/{client}: issued by cert-manager, which renews it\n"));
            return Ok(true);
        }
        if Instant::now() >= until {
            print_warning(&format!(
                "cert-manager has not issued the Certificate {client} within {}s\n",
                ISSUE_TIMEOUT.as_secs()
            ));
            return give_up(cluster, &created).await;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Deletes the created objects, which would otherwise wait forever for the CA's key.
async fn give_up(cluster: &Cluster, created: &[Value]) -> Result<bool> {
    for object in created {
        cert_manager::delete(cluster, object).await?;
    }
    print("etcd-sync signs and renews the certificate itself.\n");
    Ok(false)
}
