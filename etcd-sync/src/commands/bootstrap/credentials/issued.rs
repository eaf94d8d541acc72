//! A certificate from this cluster's cert-manager, which also renews it.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use common_kube::Cluster;
use etcd_sync_cluster::cert_manager;
use etcd_sync_cluster::secrets::{self, TlsPair};
use etcd_sync_planner::credentials::{Names, issued};
use serde_json::Value;
use zeroize::Zeroizing;

use super::{Identity, put};
use crate::output::print;

/// How long it may take.
const PATIENCE: Duration = Duration::from_secs(90);
/// Between two looks.
const PAUSE: Duration = Duration::from_millis(500);

/// Gives it the authority with its key, says what is wanted, and waits for the Secret. `None`: it does not issue, and nothing of this is left but the
/// authority's Secret, which is for the caller to write again.
pub async fn issue(cluster: &Cluster, names: &Names, authority: &TlsPair) -> Result<Option<Identity>> {
    let Names { namespace, ca, client } = names;
    let files = [("ca.crt", &authority.cert[..]), ("tls.crt", &authority.cert), ("tls.key", &authority.key)];
    put(cluster, namespace, (ca, "Opaque"), &files).await?;
    let mut created = Vec::new();
    for object in issued(names) {
        let [kind, name] = [&object["kind"], &object["metadata"]["name"]].map(|text| text.as_str().unwrap_or_default());
        let told = match cert_manager::create(cluster, &object).await {
            Ok(true) => "created".to_owned(),
            Ok(false) => "already exists, used unchanged".to_owned(),
            Err(error) => {
                print(&format!("warn: {kind} {namespace}/{name}: {error}\n"));
                return give_up(cluster, &created).await;
            }
        };
        print(&format!("{kind} {namespace}/{name}: {told}\n"));
        if told == "created" {
            created.push(object);
        }
    }
    let until = Instant::now() + PATIENCE;
    loop {
        let found = secrets::read(cluster, namespace, client).await?;
        if let Some(made) = found.and_then(|found| TlsPair::of(String::new(), &found.content)) {
            print(&format!("Secret {namespace}/{client}: issued by cert-manager, which renews it\n"));
            let text =
                |bytes: &[u8]| String::from_utf8(bytes.to_vec()).ok().context("a certificate is not in PEM format");
            let key = Zeroizing::new(text(&made.key)?);
            return Ok(Some(Identity { ca: text(&authority.cert)?, cert: text(&made.cert)?, key }));
        }
        if Instant::now() >= until {
            print(&format!(
                "warn: cert-manager has not issued the Certificate {client} within {}s\n",
                PATIENCE.as_secs()
            ));
            return give_up(cluster, &created).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Leaves nothing that would wait for an authority's key.
async fn give_up(cluster: &Cluster, created: &[Value]) -> Result<Option<Identity>> {
    for object in created {
        cert_manager::delete(cluster, object).await?;
    }
    print("etcd-sync signs and renews the certificate itself.\n");
    Ok(None)
}
