//! The limits of `helm` processes, and children that report bad settings.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_sync_harness::exact::PATIENCE;
use etcd_sync_harness::fleet::NAMESPACE;
use etcd_sync_harness::kube::{objects, path};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::fixture::Fixture;

pub async fn names_and_time(it: &Fixture) -> Result<()> {
    let (silent, folder) = (TcpListener::bind("127.0.0.1:0").await?, tempfile::tempdir()?);
    let command = format!("$(touch {}/ran)", folder.path().display());
    for (field, value, reason) in [
        ("chart", json!("--help"), "chart must be"),
        ("chart", json!(folder.path()), "not a path"),
        ("version", json!(command), "version must be"),
        ("releaseName", json!("--dry-run"), "release name must"),
        ("targetNamespace", json!("-A"), "targetNamespace must"),
        ("timeoutSeconds", json!(3601), "limit of 3600"),
        ("repo", json!(format!("http://{}", silent.local_addr()?)), "limit of 1 s"),
    ] {
        let mut release = it.release("limits", json!({}));
        release["spec"]["timeoutSeconds"] = json!(1);
        release["spec"][field] = value;
        it.deploy(&release, "failed", reason).await?;
        it.uninstall(&release).await?;
    }
    let text = format!("{command} `id` --set=a \"{{{{ .Release.Name }}}}\"\né\u{85}");
    it.deploy(&it.release("text", json!({"text": text})), "deployed", "").await?;
    let values = it.child.helm(&["get", "values", "text", "-n", it.namespace, "-o", "json"]).await?;
    assert_eq!(serde_json::from_str::<Value>(&values)?, json!({"text": text}));
    it.deploy(&it.description("text", &[&it.config_map("verbatim", &text)]), "Success", "").await?;
    assert_eq!(it.text("verbatim").await?, text);
    assert!(!folder.path().join("ran").exists());
    Ok(())
}

/// The hub runs one process for each cluster and eight in all. Neither a hanging chart nor a broken child blocks another.
pub async fn processes(it: &Fixture) -> Result<()> {
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    let (url, token) = (it.parent.site.url(), it.api().token(NAMESPACE, "etcd-sync-deployer").await?);
    let release = |namespace: &str, name: &str| {
        let mut release = it.release(&format!("{namespace}-{name}"), json!({}));
        release["metadata"]["namespace"] = json!(namespace);
        release
    };
    let add_hanging = async |number| {
        let namespace = add_cluster(it, number, &url, &token).await?;
        for mut release in ["a", "b"].map(|name| release(&namespace, name)) {
            release["spec"]["repo"] = json!(format!("http://{}/{number}", silent.local_addr()?));
            it.put(&release).await?;
        }
        anyhow::Ok(())
    };
    let next_request = async || {
        let accepted = timeout(PATIENCE, silent.accept()).await.with_context(|| it.parent.hub.tail())?;
        let (mut stream, mut line) = (BufReader::new(accepted?.0), String::new());
        stream.read_line(&mut line).await?;
        anyhow::Ok((line, stream))
    };

    add_hanging(0).await?;
    let mut requests = vec![next_request().await?];
    let plain = url.replace("https", "http");
    for (number, url, token, reason) in [(10, &plain, token.as_str(), "HTTPS URL"), (11, &url, "a\nb", "malformed")] {
        it.deploy(&release(&add_cluster(it, number, url, token).await?, "a"), "failed", reason).await?;
    }
    it.deploy(&release(&add_cluster(it, 12, &url, &token).await?, "a"), "deployed", "").await?;

    for number in 1..9 {
        add_hanging(number).await?;
    }
    while requests.len() < 8 {
        requests.push(next_request().await?);
    }
    assert!(timeout(Duration::from_secs(2), silent.accept()).await.is_err(), "a ninth process runs");
    assert_eq!(BTreeSet::from_iter(requests.iter().map(|(line, _)| line)).len(), 8, "a cluster has two processes");
    requests.pop();
    next_request().await?;
    it.parent.hub.stop().await
}

/// Registers the control plane as another child in Push mode, without an agent. Returns the dedicated namespace.
async fn add_cluster(it: &Fixture, number: u8, url: &str, token: &str) -> Result<String> {
    let namespace = format!("cluster-{number}");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": namespace, "name": "child-cluster-deployer"},
        "stringData": {"token": token},
    });
    let cluster = json!({
        "apiVersion": "clusters.clusternet.io/v1beta1", "kind": "ManagedCluster",
        "metadata": {"namespace": namespace, "name": namespace},
        "spec": {"clusterId": format!("00000000-0000-4000-8000-{number:012}"), "syncMode": "Push"},
    });
    it.parent.site.create_missing(&[objects::namespace(&namespace), secret, cluster.clone()]).await?;
    let authority: Value = it.api().need(&it.child.cluster.path).await?["status"]["caCertificate"].take();
    let status = json!({"status": {"appPusher": true, "apiserverURL": url, "caCertificate": authority}});
    it.api().patch(&format!("{}/status", path(&cluster)?), &status).await?;
    Ok(namespace)
}
