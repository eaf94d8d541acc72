//! Installation with only a token for the primary's API server. The bootstrap Job creates the other credentials.

use std::collections::BTreeSet;
use std::fs;
use std::net::IpAddr;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::kube::{ControlPlane, path};
use etcd_sync_harness::process::Process;
use etcd_sync_harness::sites::{API_PORT, ENCRYPTION_FILE, ETCD_PORT, Sites, decoded, secret};
use etcd_sync_harness::virtual_ip::VirtualIp;
use etcd_sync_harness::{docs, soak, tools};
use serde_json::{Value, json};

use crate::helm::Helm;
use crate::live::LiveCluster;
use crate::release::output_text;
use crate::{NAMESPACE, file, readme};

/// The Secret's name in the platform's guide.
const SECRET: &str = "etcd-sync-active-cluster-token";
/// The command with which the hook's refusal asks to confirm a fingerprint.
const FINGERPRINT_COMMAND: &str =
    "openssl s_client -connect 127.0.0.1:6443 </dev/null 2>/dev/null | openssl x509 -noout -fingerprint -sha256";
/// The inspection commands of the platform's guide.
const INSPECT_COMMANDS: [&str; 4] = [
    "kubectl get job -n cpaas-system etcd-sync-bootstrap",
    "kubectl logs -n cpaas-system job/etcd-sync-bootstrap",
    "kubectl get secret -n cpaas-system remote-etcd-ca",
    "kubectl get secret -n cpaas-system remote-etcd-client",
];
/// Additional commands for a cluster with cert-manager, such as the platform.
const CERT_MANAGER_COMMANDS: [&str; 2] = [
    "kubectl get issuer -n cpaas-system remote-etcd-issuer",
    "kubectl get certificate -n cpaas-system remote-etcd-client",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn documented_commands_install_on_one_cluster_and_on_both() -> Result<()> {
    let vips = [VirtualIp::at(readme::PRIMARY_VIP.into())?, VirtualIp::at(readme::STANDBY_VIP.into())?];
    let sites = Sites::at(vips).await?;
    let outcome = install_as_documented(&sites).await;
    sites.pair.explain(None, outcome)
}

async fn install_as_documented(sites: &Sites) -> Result<()> {
    let standby = LiveCluster::start_without_workloads(&sites.pair.standby, &sites.standby).await?;
    let primary = LiveCluster::start_without_workloads(&sites.pair.primary, &sites.primary).await?;
    sites.pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;
    readme::install_chart(sites).await.with_context(|| standby.logs(""))?;
    readme::install_on_both_clusters(sites).await.with_context(|| standby.logs(""))?;
    standby.uninstall(&Helm::new()?).await?;
    for cluster in [&primary, &standby] {
        cluster.await_objects("secrets", &[]).await.context("the Secrets of the scripts and of the Job")?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn token_bootstraps_credentials_with_the_ca_key_on_nodes() -> Result<()> {
    let vips = [VirtualIp::at(readme::PRIMARY_VIP.into())?, VirtualIp::at(readme::STANDBY_VIP.into())?];
    let mut sites = Sites::at(vips).await?;
    let outcome = install_and_upgrade_with_ca_key_on_nodes(&mut sites).await;
    sites.pair.explain(None, outcome)
}

async fn install_and_upgrade_with_ca_key_on_nodes(sites: &mut Sites) -> Result<()> {
    let standby = install_with_ca_key_on_nodes(sites).await?;
    if soak::is_enabled() {
        upgrade_keeps_credentials(sites, &standby).await?;
    }
    Ok(())
}

async fn install_with_ca_key_on_nodes(sites: &Sites) -> Result<LiveCluster> {
    let (helm, pair) = (Helm::new()?, &sites.pair);
    let standby = LiveCluster::start_without_workloads(&pair.standby, &sites.standby).await?;
    pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;

    // Without a token, the error names the missing Secret and the alternative.
    let failed = standby.install(&helm, &values(sites), &[]).await.err().context("there is no token")?;
    let failed = format!("{failed:#}");
    for words in [
        "secret generic etcd-sync-active-cluster-token --from-literal=token=",
        "kubectl -n cpaas-system create secret tls remote-etcd-client",
    ] {
        ensure!(failed.contains(words), "{words}: {failed}");
    }
    standby.uninstall(&helm).await?;

    // The account has only the permissions in charts/primary-account.yaml.
    let token = create_primary_account(&pair.primary).await?;
    // Pass the token as a chart value.
    let mut values = with_token(sites.primary.vip.address(), &token);
    let refusal = format!("{:#}", standby.install(&helm, &values, &[]).await.err().context("there is no CA")?);
    let advice = refusal.lines().find_map(|line| line.find("openssl s_client").map(|at| &line[at..]));
    ensure!(advice == Some(FINGERPRINT_COMMAND) && refusal.contains("the token was not sent"), "{refusal}");
    let confirmed = fingerprint(&standby, &pair.primary).await?;
    ensure!(refusal.contains(&confirmed), "{confirmed}: {refusal}");
    standby.uninstall(&helm).await?;
    standby.await_objects("secrets", &[]).await.context("a failed installation")?;

    values["active_cluster_fingerprint"] = json!(confirmed);
    let (failed, refused) = tokio::join!(standby.install(&helm, &values, &[]), simulate_image_pull_failure(sites));
    refused?;
    let failed = format!("{:#}", failed.err().context("there is no image")?);
    for words in [
        "(no such image). Set bootstrap.primaryImage",
        "bootstrap.primaryImage",
        "create secret tls remote-etcd-client",
    ] {
        ensure!(failed.contains(words), "{words}: {failed}");
    }
    standby.uninstall(&helm).await?;

    let _primary = LiveCluster::start_without_workloads(&pair.primary, &sites.primary).await?;
    standby.install(&helm, &values, &[]).await?;
    let mut log = String::new();
    for line in INSPECT_COMMANDS {
        log += &standby.run_script(line).await.context(line)?;
    }
    ensure!(log.contains("kube-system/etcd-sync-sign signs the certificate there") && !log.contains(&token), "{log}");
    standby.await_consistent().await?;

    // The signing pod is deleted, and the CA's key was not copied from the primary.
    let pods = pair.primary.api().need("/api/v1/namespaces/kube-system/pods").await?;
    ensure!(pods["items"] == json!([]), "{pods}");
    let key = fs::read(&pair.link.primary.certs().context("certificates")?.ca_key)?;
    for name in ["remote-etcd-ca", "remote-etcd-client"] {
        let created_secret = read_secret(sites, name).await?;
        let data: BTreeSet<&String> = created_secret["data"].as_object().context("data")?.keys().collect();
        ensure!(
            !data.iter().any(|part| decoded(&created_secret, part).is_ok_and(|part| part == key)),
            "{name} has the CA's key"
        );
    }
    // The Job stored the API server's CA, so later connections verify it.
    let authority = fs::read(pair.primary.authority_file())?;
    ensure!(decoded(&read_secret(sites, SECRET).await?, "ca.crt")? == authority, "another CA was taken");
    if soak::is_enabled() {
        check_renewal(sites, &standby).await?;
    }
    Ok(standby)
}

/// An upgrade keeps working credentials, needs no fingerprint beside a stored CA, and succeeds while the primary is down.
async fn upgrade_keeps_credentials(sites: &mut Sites, standby: &LiveCluster) -> Result<()> {
    let (helm, pair) = (Helm::new()?, &sites.pair);
    let token = create_primary_account(&pair.primary).await?;
    let values = with_token(sites.primary.vip.address(), &token);
    let token_secret = format!("/api/v1/namespaces/{NAMESPACE}/secrets/{SECRET}");
    pair.standby.api().patch(&token_secret, &json!({"stringData": {"token": "earlier"}})).await?;
    standby.upgrade(&helm, &values).await?;
    ensure!(decoded(&read_secret(sites, SECRET).await?, "token")? == token.as_bytes(), "the token was not stored");
    let authority = fs::read(pair.primary.authority_file())?;
    ensure!(
        decoded(&read_secret(sites, SECRET).await?, "ca.crt")? == authority,
        "the API server is not known any more"
    );

    // Point the values at another cluster, with a valid token for it.
    let all = async || {
        let names = ["remote-etcd-ca", "remote-etcd-client", SECRET];
        futures_util::future::try_join_all(names.map(|name| read_secret(sites, name))).await
    };
    let before = all().await?;
    let mut other = with_token(sites.standby.vip.address(), &create_primary_account(&pair.standby).await?);
    other["active_cluster_fingerprint"] = json!(fingerprint(standby, &pair.standby).await?);
    let refused = format!("{:#}", standby.upgrade(&helm, &other).await.err().context("that is another primary")?);
    ensure!(refused.contains("these values point to another cluster"), "{refused}");
    ensure!(all().await? == before, "the Secrets were replaced");

    // Without the primary's account, the expired certificate cannot be renewed.
    let certs = pair.link.primary.certs().context("certificates")?;
    let ended =
        json!({"tls.crt": base64(&fs::read(&certs.expired_cert)?), "tls.key": base64(&fs::read(&certs.expired_key)?)});
    let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/remote-etcd-client");
    pair.standby.api().patch(&path, &json!({ "data": ended })).await?;
    pair.primary.kubectl(&["-n", "kube-system", "delete", "serviceaccount,rolebinding", "etcd-sync-bootstrap"]).await?;
    let renew = "kubectl -n cpaas-system create job --from=cronjob/etcd-sync-renew no-account && \
        kubectl -n cpaas-system wait --for=condition=Failed job/no-account --timeout=60s";
    standby.run_script(renew).await.with_context(|| standby.logs("no-account"))?;

    // That does not block an upgrade while the primary is down.
    for port in [ETCD_PORT, API_PORT] {
        sites.primary.vip.close(port).await;
    }
    await_until("the installation can be changed", WAIT_TIMEOUT, || async {
        Ok(standby.upgrade(&helm, &values).await.err().map(|error| format!("{error:#}")))
    })
    .await
}

/// Marks the signing pod as unable to pull its image.
async fn simulate_image_pull_failure(sites: &Sites) -> Result<()> {
    let (api, pod) = (sites.pair.primary.api(), "/api/v1/namespaces/kube-system/pods/etcd-sync-sign");
    await_until("the pod is there", WAIT_TIMEOUT, || async {
        Ok(api.get(pod).await?.is_none().then(|| "there is none".to_owned()))
    })
    .await?;
    let state = json!({"waiting": {"reason": "ErrImagePull", "message": "no such image"}});
    let container =
        json!({"name": "sign", "image": "", "imageID": "", "ready": false, "restartCount": 0, "state": state});
    api.patch(&format!("{pod}/status"), &json!({"status": {"containerStatuses": [container]}})).await.map(drop)
}

/// With an administrator's token and the CA in a Cluster API Secret, no pod runs on the primary.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn token_bootstraps_credentials_from_a_cluster_api_secret_over_ipv6() -> Result<()> {
    let sites = Sites::at([VirtualIp::v6()?, VirtualIp::v6()?]).await?;
    let outcome = install_with_ca_key_in_secret(&sites).await;
    sites.pair.explain(None, outcome)
}

async fn install_with_ca_key_in_secret(sites: &Sites) -> Result<()> {
    let (helm, pair) = (Helm::new()?, &sites.pair);
    let standby = LiveCluster::start_without_workloads(&pair.standby, &sites.standby).await?;
    pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;
    create_ca_secrets(sites).await?;
    copy_token_as_documented(sites).await?;
    let admin =
        "create clusterrolebinding admin --clusterrole=cluster-admin --serviceaccount=kube-system:etcd-sync-bootstrap";
    pair.primary.kubectl(&admin.split(' ').collect::<Vec<_>>()).await?;
    standby.install(&helm, &values(sites), &[]).await?;
    let log = standby.run_script(INSPECT_COMMANDS[1]).await?;
    ensure!(log.contains("in the primary's Secret cpaas-system/global-etcd") && !log.contains("fingerprint"), "{log}");
    standby.await_consistent().await?;
    credentials_last_while_a_deployment_needs_them(sites, &standby).await
}

async fn credentials_last_while_a_deployment_needs_them(sites: &Sites, standby: &LiveCluster) -> Result<()> {
    let (helm, api) = (Helm::new()?, sites.pair.standby.api());
    // Like the catalog, this Deployment outlives the synchronizer.
    let sources = ["remote-etcd-ca", "remote-etcd-client"].map(|name| json!({"secret": {"name": name}}));
    let pod = json!({
        "containers": [{"name": "main", "image": "example.test/reader"}],
        "volumes": [{"name": "files", "projected": {"sources": sources}}],
    });
    let labels = json!({"app": "reader"});
    let template = json!({"metadata": {"labels": labels}, "spec": pod});
    let reader = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "reader", "namespace": NAMESPACE},
        "spec": {"replicas": 0, "selector": {"matchLabels": labels}, "template": template},
    });
    api.create(&reader).await?;
    // Release 0.7.0 stored the value active_cluster_token in a hook with this label.
    let metadata = json!({"name": "hook", "namespace": NAMESPACE, "labels": {"app.kubernetes.io/component": "etcd-sync-bootstrap"}});
    api.create(&json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata})).await?;
    standby.uninstall(&helm).await?;
    standby.await_objects("secrets", &["secret/remote-etcd-ca", "secret/remote-etcd-client"]).await?;
    ensure!(read_secret(sites, "remote-etcd-client").await?["metadata"]["ownerReferences"][0]["name"] == "reader");

    // A new installation must not lose them with that Deployment. Its token is a value, beside the user's CA.
    secret(&sites.pair, SECRET, &[("ca.crt", fs::read(sites.pair.primary.authority_file())?)]).await?;
    let token = create_primary_account(&sites.pair.primary).await?;
    standby.install(&helm, &with_token(sites.primary.vip.address(), &token), &[]).await?;
    let metadata = read_secret(sites, "remote-etcd-client").await?["metadata"].take();
    ensure!(metadata["ownerReferences"].is_null(), "{metadata}");
    standby.uninstall(&helm).await?;
    api.delete(&path(&reader)?).await?;
    standby.await_objects("secrets", &[]).await
}

/// The setup matches the platform: an administrator's token, a cluster created by Cluster API, and cert-manager.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn cert_manager_issues_the_certificate_where_it_is_installed() -> Result<()> {
    let sites = Sites::bare().await?;
    let outcome = install_with_cert_manager(&sites).await;
    sites.pair.explain(None, outcome)
}

async fn install_with_cert_manager(sites: &Sites) -> Result<()> {
    let (helm, pair, folder) = (Helm::new()?, &sites.pair, tools::cert_manager()?);
    let standby = LiveCluster::start_without_workloads(&pair.standby, &sites.standby).await?;
    let crds = folder.join("crds");
    pair.standby.kubectl(&["apply", "--server-side", "-f", &crds.to_string_lossy()]).await?;
    pair.standby.kubectl(&["wait", "crd", "--all", "--for=condition=Established", "--timeout=30s"]).await?;
    pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;
    create_ca_secrets(sites).await?;
    let token = create_primary_account(&pair.primary).await?;
    grant_cluster_admin(sites).await?;
    secret(pair, SECRET, &[("token", token.into_bytes())]).await?;
    let mut values = values(sites);
    values["active_cluster_fingerprint"] = json!([fingerprint(&standby, &pair.primary).await?]);
    let own_secret = format!("secret/{SECRET}");

    // cert-manager's CRDs exist, but it is not running. The Job signs the certificate itself, and does not store the
    // CA's key.
    standby.install(&helm, &values, &[]).await?;
    let authority = read_secret(sites, "remote-etcd-ca").await?;
    ensure!(authority["data"].as_object().is_some_and(|data| data.keys().eq(["ca.crt"])), "the CA's key is there");
    let leftovers = standby.run_script("kubectl get issuers,certificates -n cpaas-system").await?;
    ensure!(leftovers.contains("No resources found"), "{leftovers}");
    standby.await_consistent().await?;
    standby.uninstall(&helm).await?;
    standby.await_objects("secrets", &[&own_secret]).await?;

    let log = tempfile::NamedTempFile::new()?;
    let mut command = std::process::Command::new(folder.join("cert-manager"));
    command.arg(pair.standby.kubeconfig_file()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log.reopen()?);
    let _issuer = Process::spawn("cert-manager", command)?;
    let installed = standby.install(&helm, &values, &[]).await;
    installed.with_context(|| fs::read_to_string(log.path()).unwrap_or_default())?;
    for line in INSPECT_COMMANDS.into_iter().chain(CERT_MANAGER_COMMANDS) {
        standby.run_script(line).await.context(line)?;
    }
    let client = read_secret(sites, "remote-etcd-client").await?;
    ensure!(client["metadata"]["annotations"]["cert-manager.io/issuer-name"] == "remote-etcd-issuer", "{client}");
    standby.await_consistent().await?;
    // The CronJob must leave the renewal to cert-manager.
    let renew = "kubectl -n cpaas-system create job --from=cronjob/etcd-sync-renew renew && \
        kubectl -n cpaas-system wait --for=condition=Complete job/renew --timeout=60s";
    standby.run_script(renew).await?;
    ensure!(read_secret(sites, "remote-etcd-client").await?["data"] == client["data"], "it was renewed by two");
    standby.uninstall(&helm).await?;
    standby.await_objects("secrets,issuers,certificates", &[&own_secret]).await
}

/// Follows the refusal's advice, as on a control plane node of `plane`.
async fn fingerprint(shell: &LiveCluster, plane: &ControlPlane) -> Result<String> {
    let printed = shell.run_script(&FINGERPRINT_COMMAND.replace("127.0.0.1:6443", &plane.address())).await?;
    Ok(printed.trim().split_once('=').with_context(|| printed.clone())?.1.to_owned())
}

/// Creates Cluster API's Secrets on the primary, with its own etcd CA and that of another cluster.
async fn create_ca_secrets(sites: &Sites) -> Result<()> {
    let pair = &sites.pair;
    let certs = [&pair.link.standby, &pair.link.primary].map(|etcd| etcd.certs().context("certificates"));
    for (cluster, certs) in ["another", "global"].into_iter().zip(certs) {
        let certs = certs?;
        let data = json!({"tls.crt": base64(&fs::read(&certs.ca)?), "tls.key": base64(&fs::read(&certs.ca_key)?)});
        let labels = json!({"cluster.x-k8s.io/cluster-name": cluster});
        let metadata = json!({"name": format!("{cluster}-etcd"), "namespace": NAMESPACE, "labels": labels});
        let kind = "cluster.x-k8s.io/secret";
        let object = json!({"apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata, "data": data});
        pair.primary.api().create(&object).await?;
    }
    Ok(())
}

async fn grant_cluster_admin(sites: &Sites) -> Result<()> {
    let admin =
        "create clusterrolebinding admin --clusterrole=cluster-admin --serviceaccount=kube-system:etcd-sync-bootstrap";
    sites.pair.primary.kubectl(&admin.split(' ').collect::<Vec<_>>()).await.map(drop)
}

/// Copies the token with the commands of docs/install.md.
async fn copy_token_as_documented(sites: &Sites) -> Result<()> {
    let shell = readme::shell_for_pair(sites).await?;
    let [account, copy_token, install] = docs::commands(&docs::page("install.md"), "three-lines")?;
    ensure!(install.starts_with("helm "), "{install}");
    shell.run(&account).await?;
    shell.run_expecting("scripts/copy-token primary primary", &[2]).await?;
    shell.run(&copy_token).await?;
    shell.run("scripts/copy-token primary standby new-namespace").await?;
    shell.run(&format!("kubectl -n new-namespace get secret {SECRET}")).await?;
    let token = read_secret(sites, SECRET).await?;
    ensure!(decoded(&token, "ca.crt")? == fs::read(sites.pair.primary.authority_file())?, "{token}");
    ensure!(!decoded(&token, "token")?.is_empty(), "no token");
    Ok(())
}

/// The minimal values. The token's Secret has its default name.
fn values(sites: &Sites) -> Value {
    json!({"active_cluster_vip": sites.primary.vip.address(), "encryption": {"hostFile": ENCRYPTION_FILE}})
}

fn with_token(vip: IpAddr, token: &str) -> Value {
    json!({"active_cluster_vip": vip, "active_cluster_token": token, "encryption": {"hostFile": ENCRYPTION_FILE}})
}

/// Applies charts/primary-account.yaml, and returns the account's token.
async fn create_primary_account(plane: &ControlPlane) -> Result<String> {
    let path = file("charts/primary-account.yaml");
    plane.kubectl(&["apply", "-f", &path.to_string_lossy()]).await?;
    let place = "/api/v1/namespaces/kube-system/secrets/etcd-sync-bootstrap";
    await_until("the account has a token", WAIT_TIMEOUT, || async {
        let made = plane.api().need(place).await?;
        Ok((!made["data"]["token"].is_string()).then(|| "it has none".to_owned()))
    })
    .await?;
    Ok(String::from_utf8(decoded(&plane.api().need(place).await?, "token")?)?)
}

async fn read_secret(sites: &Sites, name: &str) -> Result<Value> {
    sites.pair.standby.api().need(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/{name}")).await
}

/// The CronJob keeps a valid certificate, and replaces an invalid one.
async fn check_renewal(sites: &Sites, standby: &LiveCluster) -> Result<()> {
    let run = async |name: &str| {
        let job = format!("kubectl -n {NAMESPACE} create job --from=cronjob/etcd-sync-renew {name}");
        standby.run_script(&job).await?;
        standby
            .run_script(&format!("kubectl -n {NAMESPACE} wait --for=condition=Complete job/{name} --timeout=60s"))
            .await?;
        standby.run_script(&format!("kubectl -n {NAMESPACE} logs job/{name}")).await
    };
    let first = read_secret(sites, "remote-etcd-client").await?;
    run("renew-1").await?;
    ensure!(read_secret(sites, "remote-etcd-client").await?["data"] == first["data"], "it was renewed too early");
    // Try an expired certificate, and one for the previous primary.
    let certs_of = |etcd: &Cluster| etcd.certs().cloned().context("certificates");
    let (certs, others) = (certs_of(&sites.pair.link.primary)?, certs_of(&sites.pair.link.standby)?);
    let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/remote-etcd-client");
    for (name, cert, key) in
        [("renew-2", &certs.expired_cert, &certs.expired_key), ("renew-3", &others.client_cert, &others.client_key)]
    {
        let old = json!({"tls.crt": base64(&fs::read(cert)?), "tls.key": base64(&fs::read(key)?)});
        sites.pair.standby.api().patch(&path, &json!({ "data": old })).await?;
        let log = run(name).await?;
        let renewed = read_secret(sites, "remote-etcd-client").await?;
        ensure!(log.contains("remote-etcd-client: renewed") && renewed["data"] != old, "{log}");
    }
    let pods = output_text(&standby.shell("kubectl delete po -n cpaas-system -l app=etcd-sync").await?);
    ensure!(pods.contains("deleted"), "{pods}");
    standby.await_consistent().await
}

fn base64(bytes: &[u8]) -> String {
    use base64::Engine;
    base64::engine::general_purpose::STANDARD.encode(bytes)
}
