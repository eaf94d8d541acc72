//! The real server of Amazon's pod identity webhook. It fails open, so a pod that starts before it gets no credentials.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::namespace;
use etcd_sync_harness::process::Process;
use etcd_sync_harness::tools;
use serde_json::{Value, json};

use super::injector::Installation;
use super::{FAILOVER, await_pods, await_unready_on_primary, pods, ready, set_status, workload};
use crate::fixture::{Fixture, Site, Sites};
use crate::passive::cut_power;
use crate::passive::steps::await_copies;

const REPLICAS: usize = 20;

fn has_credentials(pod: &Value) -> bool {
    pod["spec"]["containers"][0]["env"].to_string().contains("AWS_ROLE_ARN")
}

async fn start_server(sites: &Sites<'_>, site: Site<'_>, installation: &Installation) -> Result<Process> {
    let [certificate, key] = ["webhook.crt", "webhook.key"].map(|name| sites.folder.join(name));
    fs::write(&certificate, installation.certificate.cert.pem())?;
    fs::write(&key, installation.certificate.signing_key.serialize_pem())?;
    let mut command = Command::new(tools::pod_identity_webhook()?);
    command.env_clear().args(["--in-cluster=false", "--service-account-lookup-grace-period=5s"]);
    command.arg("--kubeconfig").arg(site.plane.kubeconfig_file());
    command.arg("--tls-cert").arg(certificate).arg("--tls-key").arg(key).stdin(Stdio::null());
    let server = Process::spawn("pod-identity-webhook", command)?;
    let listens = || async { Ok(tokio::net::TcpStream::connect((installation.address, 443)).await.is_ok()) };
    await_true("the webhook listens", WAIT_TIMEOUT, listens).await?;
    Ok(server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn every_pod_gets_its_credentials_from_a_real_webhook_that_starts_late() -> Result<()> {
    let fixture = Fixture::start().await?;
    let outcome = run(&fixture).await;
    fixture.pair.explain(None, outcome)
}

async fn run(fixture: &Fixture) -> Result<()> {
    let sites = Sites { domain: false, ..fixture.sites() };
    let Sites { a, b, .. } = sites;
    let api = a.plane.api();
    let installation = Installation::new("identity", 1)?;
    api.create(&installation.configuration("Ignore", "v1beta1")).await?;
    let server = start_server(&sites, a, &installation).await?;
    installation.create_backend(a).await?;
    let annotations = json!({"eks.amazonaws.com/role-arn": "arn:aws:iam::111122223333:role/shop"});
    let metadata = json!({"name": "web", "namespace": "shop", "annotations": annotations});
    api.create(&namespace("shop")).await?;
    api.create(&json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata})).await?;
    let mut web = workload("Deployment", "shop", "web", REPLICAS);
    web["spec"]["template"]["spec"]["serviceAccountName"] = json!("web");
    api.create(&web).await?;
    ensure!(await_pods(a, "shop", REPLICAS).await?.iter().all(has_credentials));
    let _daemon = sites.sync(a, b).await?;
    await_unready_on_primary(b, 0).await?;
    await_copies(a, b).await?;

    cut_power(a)?;
    drop(server);
    let start_backend = async {
        await_pods(b, installation.name, 1).await?;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let server = start_server(&sites, b, &installation).await?;
        set_status(b, installation.name, ready()).await.map(|()| server)
    };
    let (output, _server) = tokio::try_join!(sites.command("failover", a, b, &FAILOVER), start_backend)?;
    ensure!(output.contains_text("2 of 2 workloads ready") && !output.contains_text("restarted to pass"), "{output:?}");
    let pods = pods(b, "shop").await?;
    ensure!(pods.len() == REPLICAS && pods.iter().all(has_credentials), "{pods:?}");
    Ok(())
}
