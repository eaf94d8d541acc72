//! The platform's manual failover: uninstall, switch the domain, and install on the other cluster. That procedure uses
//! no etcd-sync command, so the new installation must print the one that is needed.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::sites::{ETCD_PORT, Sites};
use serde_json::Value;

use crate::helm::Helm;
use crate::live::LiveCluster;
use crate::release::output_text;
use crate::runbook;

const ZONE: &str = "example.test";
const NAME: &str = "global.example.test";

const PODS: &str = "kubectl get po -n cpaas-system -l app=etcd-sync";
/// The platform guide's log command, with `awk` added to select the pod name.
const LOG: &str = r#"kubectl logs -n cpaas-system $(kubectl get po -n cpaas-system -l app=etcd-sync --no-headers | head -1 | awk '{print $1}') | grep -i "Start Sync update""#;
const DELETE: &str = "kubectl delete po -n cpaas-system $(kubectl get po -n cpaas-system -l app=etcd-sync --no-headers | head -1 | awk '{print $1}')";
const CHECK: &str = r#"
mirror_svc=$(kubectl get svc -n cpaas-system etcd-sync-monitor -o jsonpath='{.spec.clusterIP}')
ipv6_regex="^[0-9a-fA-F:]+$"
if [[ $mirror_svc =~ $ipv6_regex ]]; then
  export mirror_new_svc="$mirror_svc"
else
  export mirror_new_svc=$mirror_svc
fi
curl -s $mirror_new_svc/check
"#;
const ELASTICSEARCH: &str = r#"
_es_pods=$(kubectl get po -n cpaas-system | grep cpaas-elasticsearch | awk '{print $1}')
if [[ -n "$_es_pods" ]]; then
    bash /root/ensure-asm-template.sh
    xargs -r -t -- kubectl delete po -n cpaas-system <<< "$_es_pods"
fi
"#;
const LOOKUP: &str = "kubectl exec -n cpaas-system deployments/sentry -- nslookup global.example.test";
const RESTARTS: [&str; 3] = [
    "kubectl delete po -n cpaas-system -l service_name=cpaas-elasticsearch",
    "kubectl delete po -n cpaas-system -l 'service_name in (alertmanager,vmselect,vminsert)'",
    "kubectl delete po -n cpaas-system -l service_name=cluster-transformer",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn manual_platform_failover_works_in_both_directions() -> Result<()> {
    let key = Key::new("people")?;
    let records = "global 1 IN A 10.0.0.1\n".to_owned();
    let zone = Zone::Primary { name: ZONE.into(), records, update: Some(key.name.clone()) };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let mut sites = Sites::start().await?;
    let outcome = fail_over_and_back(&mut sites, &bind, &key).await;
    sites.pair.explain(None, outcome)
}

async fn fail_over_and_back(sites: &mut Sites, bind: &Bind, key: &Key) -> Result<()> {
    let helm = Helm::new()?;
    let mut live = [
        LiveCluster::start(&sites.pair.primary, &sites.primary, bind).await?,
        LiveCluster::start(&sites.pair.standby, &sites.standby, bind).await?,
    ];
    sites.pair.primary.api().create(&config_map(APPS, "kept", &[])).await?;
    install(sites, &helm, &live[1]).await?;
    verify_replication(sites, &live[1], "first").await.context("after the installation")?;

    // The primary is lost, and comes back later.
    switch_by_hand(sites, &helm, &live, bind, key, 2, true).await.context("failure")?;
    live.swap(0, 1);
    verify_replication(sites, &live[1], "second").await.context("after the failure")?;

    // Switch back while both clusters are healthy.
    switch_by_hand(sites, &helm, &live, bind, key, 1, false).await.context("the way back")?;
    live.swap(0, 1);
    verify_replication(sites, &live[1], "third").await.context("after the way back")?;
    runbook::run_kubectl_blocks(sites).await.context("the runbook's commands")
}

/// Installs with only the required values of the platform's form.
async fn install(sites: &Sites, helm: &Helm, live: &LiveCluster) -> Result<()> {
    let values: Value = serde_saphyr::from_str(&sites.minimal_values())?;
    live.install(helm, &values, &[]).await
}

/// Runs the checks of the platform's guide, and verifies that a change is replicated.
async fn verify_replication(sites: &Sites, live: &LiveCluster, name: &str) -> Result<()> {
    live.await_consistent().await?;
    sites.pair.primary.api().create(&config_map(APPS, name, &[])).await?;
    sites.pair.caught_up().await?;
    sites.pair.standby.api().need(&format!("/api/v1/namespaces/{APPS}/configmaps/{name}")).await?;
    ensure!(live.run_script(PODS).await?.matches("Running").count() == 2);
    // The guide reads only the first pod's log, and deletes that pod until the message appears.
    await_until("the log says that the first sync is done", WAIT_TIMEOUT, || async {
        if live.shell(LOG).await?.status.success() {
            return Ok(None);
        }
        live.run_script(DELETE).await.map(Some)
    })
    .await?;
    live.await_consistent().await?;
    let check = live.run_script(CHECK).await?;
    ensure!(check.contains("LOCAL ETCD missed keys: 0") && check.contains("LOCAL ETCD surplus keys: 0"), "{check}");
    Ok(())
}

/// Follows the guide's failover steps, which swap the roles and point the domain at 10.0.0.`to`.
async fn switch_by_hand(
    sites: &mut Sites,
    helm: &Helm,
    live: &[LiveCluster; 2],
    bind: &Bind,
    key: &Key,
    to: u8,
    primary_fails: bool,
) -> Result<()> {
    let [primary, standby] = live;
    if primary_fails {
        primary.plane.kill_controllers()?;
        primary.plane.kill_apiserver()?;
        sites.pair.link.primary.kill_all()?;
    }
    standby.run_script(ELASTICSEARCH).await?;
    let check = standby.run_script(CHECK).await?;
    ensure!(check.contains(if primary_fails { "nothing was missed" } else { "LOCAL ETCD missed keys: 0" }), "{check}");
    standby.uninstall(helm).await?;
    sites.primary.vip.close(ETCD_PORT).await;
    sites.standby.vip.close(ETCD_PORT).await;
    update_dns(bind, key, to)?;
    await_until("the domain leads here", WAIT_TIMEOUT, || async {
        let text = standby.run_script(LOOKUP).await?;
        Ok((!text.contains(&format!("10.0.0.{to}"))).then_some(text))
    })
    .await?;
    for restart in RESTARTS {
        standby.run_script(restart).await?;
    }

    if primary_fails {
        sites.pair.link.primary.restart_all().await?;
        primary.plane.start_apiserver().await?;
        primary.plane.start_controllers()?;
    }
    sites.swap_roles();
    let Sites { pair, primary: site, standby: other } = sites;
    site.open_etcd(&pair.link.primary).await?;
    other.open_etcd(&pair.link.standby).await?;
    // Create the Secrets only for the first switch. On the switch back, they remain from the first installation.
    if primary_fails {
        sites.prepare().await?;
    }
    let now_standby = primary;
    install(sites, helm, now_standby).await?;
    run_named_rejoin(now_standby).await
}

/// Runs the command that /check names. That is the only place where the operator learns which command to run.
pub async fn run_named_rejoin(now_standby: &LiveCluster) -> Result<()> {
    let line = std::sync::Mutex::new(String::new());
    await_until("it names the command", WAIT_TIMEOUT, || async {
        let text = output_text(&now_standby.shell(CHECK).await?);
        let Some(rejoin) = text.lines().find(|line| line.contains(" etcd-sync rejoin")) else { return Ok(Some(text)) };
        let rejoin = rejoin.trim_start_matches([' ', '#']).replace(" -it ", " ");
        *line.lock().expect("nobody panics") = format!("{rejoin} --yes --already-switched");
        Ok(None)
    })
    .await?;
    let line = line.into_inner().expect("nobody panics");
    let text = output_text(&now_standby.shell(&line).await?);
    ensure!(text.contains("The rejoin is complete"), "{line}: {text}");
    Ok(())
}

/// Updates the DNS record with nsupdate.
fn update_dns(bind: &Bind, key: &Key, to: u8) -> Result<()> {
    let address = Ipv4Addr::new(10, 0, 0, to);
    let script = format!(
        "server 127.0.0.1 {}\nzone {ZONE}\nupdate delete {NAME} A\nupdate add {NAME} 1 A {address}\nsend\n",
        bind.port()
    );
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(file.path(), script)?;
    let tsig_key = format!("{}:{}:{}", key.algorithm, key.name, key.secret);
    let output = Command::new("nsupdate").args(["-y", &tsig_key]).arg(file.path()).stdin(Stdio::null()).output();
    let output = output.context("run nsupdate (package bind9-dnsutils)")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
