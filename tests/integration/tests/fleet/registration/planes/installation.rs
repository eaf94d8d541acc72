//! The commands that install the hub and register a child, and the rights that the child gets.

use anyhow::{Result, ensure};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::fleet::{
    BOOTSTRAP_TOKEN, MANAGED_CLUSTERS, NAMESPACE, Program, Registered, SOCKETS, Site, cluster_info, shipped,
};
use etcd_sync_harness::kube::{collection, objects, path};
use serde_json::{Value, json};
use tokio::process::Command;

use super::parent::{CREDENTIALS, FAST, Parent, REQUESTS, TUNNEL, text};
use super::trust::ca_hash;

pub async fn hub_check_reports_each_installation_step(site: Site) -> Result<Parent> {
    let before = site.hub_command(&["check", "-o", "json"]).await?;
    let report: Value = serde_json::from_str(&before.stdout)?;
    let missing = report["checks"].as_array().into_iter().flatten().filter(|check| check["result"] == "missing");
    let missing: Vec<&str> = missing.map(|check| text(&check["name"])).collect();
    assert_eq!((before.code, missing), (Some(1), vec!["installation", "leader", "api-service", "token"]));

    shell(&site, "kubectl apply -f deploy/hub; kubectl apply -f manifests/samples/cluster_bootstrap_token.yaml")
        .await?;
    let hub = site.hub(&[TUNNEL]).await?;
    hub.process.wait_line("became the leader", WAIT_TIMEOUT).await?;
    let has_ca =
        || async { site.api().need("/api/v1/namespaces/kube-public/configmaps/kube-root-ca.crt").await.map(|_| None) };
    hub.await_until("the CA is published", has_ca).await?;
    let after = site.hub_command(&["check"]).await?;
    assert!(
        after.code == Some(0) && after.contains_text("publicly known") && !after.contains_text(BOOTSTRAP_TOKEN),
        "{after:?}"
    );
    let forbidden =
        site.hub_command(&["check", "--kubeconfig", &site.kubeconfig(BOOTSTRAP_TOKEN)?.to_string_lossy()]).await?;
    assert!(forbidden.code == Some(2) && forbidden.stdout.starts_with("unknown"), "{forbidden:?}");
    Ok(Parent { hub, site })
}

pub async fn a_bootstrap_token_registers(parent: &Parent) -> Result<(Program, Registered)> {
    let site = &parent.site;
    // The controller manager adds the signature.
    site.create_missing(&cluster_info(&site.plane, None)?).await?;
    install_agent(site, &site.url(), BOOTSTRAP_TOKEN, "").await?;
    let frequencies = [FAST, "--cluster-status-collect-frequency=1s", "--cluster-status-update-frequency=2s"];
    let agent = site.start_agent(NAMESPACE, &frequencies).await?;
    let child = site.await_ready(site, &agent).await?;
    assert_eq!(child.namespace.strip_prefix("clusternet-").map(str::len), Some(5));
    assert_eq!(child.name.strip_prefix("clusternet-cluster-").map(str::len), Some(5));

    let version = parent.api().need("/version").await?;
    let clusters = table(&shell(site, "kubectl get mcls -A").await?);
    assert_eq!(clusters[0], ["NAMESPACE", "NAME", "CLUSTER ID", "SYNC MODE", "KUBERNETES", "READYZ", "AGE"]);
    assert_eq!(
        clusters[1][..6],
        [&child.namespace, &child.name, &child.id, "Pull", text(&version["gitVersion"]), "true"]
    );
    let requests = table(&shell(site, "kubectl get clsrr").await?);
    assert_eq!(requests[0], ["NAME", "CLUSTER ID", "STATUS", "AGE"]);
    assert_eq!(requests[1][..3], [&format!("clusternet-{}", child.id), &child.id, "Approved"]);

    assert_eq!(parent.secret(CREDENTIALS, "namespace").await?, child.namespace);
    assert_eq!(parent.secret(CREDENTIALS, "apiserver-advertise-url").await?, site.url());
    assert_eq!(parent.secret(CREDENTIALS, "ca.crt").await?, std::fs::read_to_string(site.plane.authority_file())?);
    Ok((agent, child))
}

pub async fn a_service_account_token_registers(parent: &Parent, edge: &Site) -> Result<(Program, Registered)> {
    let site = &parent.site;
    shell(site, "kubectl apply -f manifests/samples/cluster_serviceaccount_token.yaml").await?;
    parent.secret("/api/v1/namespaces/clusternet-system/secrets/cluster-bootstrap-use", "token").await?;
    let filter = r#"@.metadata.annotations.kubernetes\.io/service-account\.name=="cluster-bootstrap-use""#;
    let read = format!("kubectl get secret -n {NAMESPACE} -o 'jsonpath={{.items[?({filter})].data.token}}'");
    let token = shell(site, &format!("{read} | base64 -d")).await?;
    shell(edge, "kubectl create ns clusternet-system").await?;
    install_agent(edge, &site.url(), &token, "").await?;
    let args = [
        "--cluster-status-collect-frequency=1s",
        "--cluster-reg-name=edge-1",
        "--cluster-reg-namespace=edge",
        "--cluster-reg-type=StandardCluster",
        "--cluster-sync-mode=Dual",
        "--cluster-labels=region=eu,tier=1",
    ];
    let agent = edge.start_agent(NAMESPACE, &args).await?;
    agent.process.wait_line("the registration token is not a bootstrap token", WAIT_TIMEOUT).await?;
    install_agent(edge, &site.url(), &token, &ca_hash(site).await?).await?;
    let child = site.await_ready(edge, &agent).await?;
    let cluster = parent.api().need(&child.path).await?;
    assert_eq!((child.namespace.as_str(), child.name.as_str()), ("edge", "edge-1"));
    assert_eq!(cluster["spec"], json!({"clusterId": child.id, "clusterType": "StandardCluster", "syncMode": "Dual"}));
    let labels = json!({
        "clusters.clusternet.io/cluster-id": child.id, "clusters.clusternet.io/cluster-name": "edge-1",
        "region": "eu", "tier": "1",
    });
    assert_eq!(cluster["metadata"]["labels"], labels);
    Ok((agent, child))
}

pub async fn the_childs_token_has_only_its_own_rights(
    parent: &Parent,
    child: &Registered,
    other: &Registered,
) -> Result<()> {
    let token = parent.secret(CREDENTIALS, "token").await?;
    let link = |namespace: &str| {
        let metadata = json!({"namespace": namespace, "name": "main"});
        json!({"apiVersion": "fleet.etcd-sync.io/v1alpha1", "kind": "Link", "metadata": metadata, "spec": {"link": "main"}})
    };
    let (own, foreign) = (link(&child.namespace), link(&other.namespace));
    let [deployer, second] =
        ["child-cluster-deployer", "second"].map(|name| objects::secret(&child.namespace, name, &[]));
    let change = json!({"metadata": {"labels": {"tier": "gold"}}, "spec": {"syncMode": "Push"}});
    let (none, lag) = (Value::Null, json!({"status": {"lagSeconds": 1}}));
    let cases = [
        ("POST", collection(&own)?, &own, 201),
        ("PATCH", path(&own)? + "/status", &lag, 200),
        ("POST", collection(&foreign)?, &foreign, 403),
        ("PATCH", path(&deployer)? + "?fieldManager=test", &deployer, 403),
        ("PATCH", path(&second)? + "?fieldManager=test", &second, 403),
        ("GET", CREDENTIALS.to_owned(), &none, 403),
        ("GET", format!("/api/v1/namespaces/{}/secrets/child-cluster-deployer", other.namespace), &none, 403),
        ("GET", "/api/v1/secrets".to_owned(), &none, 403),
        ("GET", child.path.clone(), &none, 200),
        ("PATCH", child.path.clone(), &change, 403),
        ("PATCH", format!("{}/status", child.path), &change, 200),
        ("GET", MANAGED_CLUSTERS.to_owned(), &none, 403),
        ("GET", format!("{REQUESTS}/clusternet-{}", child.id), &none, 200),
        ("PATCH", format!("{REQUESTS}/clusternet-{}", child.id), &change, 403),
        ("GET", format!("{REQUESTS}/clusternet-{}", other.id), &none, 403),
        ("GET", format!("{SOCKETS}/{}", other.id), &none, 403),
    ];
    for (method, path, body, expected) in cases {
        assert_eq!(parent.send(&token, method, &path, body).await?, expected, "{method} {path}");
    }
    let cluster = parent.api().need(&child.path).await?;
    assert!(cluster["metadata"]["labels"]["tier"].is_null() && cluster["spec"]["syncMode"] == "Pull", "{cluster}");
    Ok(())
}

async fn install_agent(child: &Site, url: &str, token: &str, hash: &str) -> Result<()> {
    let secret = format!(
        "PARENTURL={url} REGTOKEN={token} CAHASH={hash} envsubst < deploy/templates/clusternet_agent_secret.yaml"
    );
    shell(child, &format!("{secret} | kubectl apply -f -; kubectl apply -f deploy/agent")).await.map(drop)
}

/// Runs commands in the folder `fleet`, as the administrator.
async fn shell(site: &Site, script: &str) -> Result<String> {
    let kubeconfig = site.plane.kubeconfig_file();
    let search_path = format!("{}:{}", site.plane.options().version.directory()?.display(), std::env::var("PATH")?);
    let mut command = Command::new("bash");
    command.args(["-eo", "pipefail", "-c", script]).current_dir(shipped("")).env_clear().kill_on_drop(true);
    command.env("PATH", search_path).env("KUBECONFIG", &kubeconfig).env("HOME", kubeconfig.with_file_name("home"));
    let output = command.output().await?;
    ensure!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn table(output: &str) -> Vec<Vec<String>> {
    let cells =
        |line: &str| line.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).map(String::from).collect();
    output.lines().map(cells).collect()
}
