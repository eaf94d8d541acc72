//! Unusual kubeconfigs that kubectl accepts also work with `etcd-sync`.

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::certs::issue_version_1;
use etcd_sync_harness::daemon::run_command;
use etcd_sync_harness::kube::ControlPlane;
use serde_json::json;

pub async fn token_file_and_version_1_certificate_work(plane: &ControlPlane) -> Result<()> {
    plane.kubectl(&["create", "serviceaccount", "operator"]).await?;
    let subjects = ["--user=ada", "--serviceaccount=default:operator"];
    plane
        .kubectl(
            &[&["create", "clusterrolebinding", "operators", "--clusterrole=cluster-admin"], &subjects[..]].concat(),
        )
        .await?;

    let (folder, authority) = (tempfile::tempdir()?, plane.authority_file());
    issue_version_1(folder.path(), &authority, &authority.with_extension("key"), "ada")?;
    std::fs::write(folder.path().join("token"), plane.api().token("default", "operator").await? + "\n")?;
    std::fs::write(folder.path().join("ca.crt"), format!("\u{feff}{}", std::fs::read_to_string(&authority)?))?;
    for user in [json!({"tokenFile": "token"}), json!({"client-certificate": "v1.crt", "client-key": "v1.key"})] {
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "it",
            "clusters": [{"name": "it", "cluster": {"server": format!("https://{}", plane.address()), "certificate-authority": "ca.crt"}}],
            "users": [{"name": "it", "user": user}],
            "contexts": [{"name": "it", "context": {"cluster": "it", "user": "it"}}],
        });
        let file = folder.path().join("kubeconfig");
        std::fs::write(&file, format!("{kubeconfig}\n---\n"))?;
        let flag = format!("--standby-kubeconfig={}", file.to_str().context("a path")?);
        let output = run_command(&["restart-services".to_owned(), "--dry-run".to_owned(), flag]).await?;
        ensure!(output.code == Some(0), "{user}: {output:?}");
    }
    Ok(())
}
