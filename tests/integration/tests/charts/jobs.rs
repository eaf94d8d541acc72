//! Runs the chart's drill and renewal CronJobs, and checks that the plugin's own platform objects are not synchronized.

use std::fs;
use std::path::Path;
use std::process::Output;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, secret as a_secret};
use etcd_sync_harness::kube::{ControlPlane, KubePair, Kwok};
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::sites::{ENCRYPTION_FILE, Sites, TOKEN_SECRET, decoded, secret};
use serde_json::{Value, json};

use crate::helm::Helm;
use crate::release::Release;
use crate::{NAMESPACE, documents, file};

const ZONE: &str = "example.test";
const NAME: &str = "global.example.test";
const DRILL_NAME: &str = "drill.example.test";
/// The platform's plugin resources, whose plurals are irregular, with etcd-sync's manifest for each.
const MODULES: [(&str, &str); 3] = [
    ("moduleplugins", "moduleplugin.yaml"),
    ("moduleconfigs", "moduleconfig.yaml"),
    ("moduleinfoes", "moduleinfo.example.yaml"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn cron_jobs_run_a_drill_and_renew_certificates() -> Result<()> {
    let (sites, helm) = (Sites::start().await?, Helm::new()?);
    let key = Key::new("drill-key")?;
    let records = "global 1 IN A 10.0.0.1\n".to_owned();
    let zone = Zone::Primary { name: ZONE.into(), records, update: Some(key.name.clone()) };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let _node = Kwok::management(&sites.pair.standby, &bind).await?;
    let outcome = async {
        secret(&sites.pair, "drill-files", &[("tsig.key", key.text().into_bytes())]).await?;
        sites.pair.primary.api().create(&a_secret(APPS, "first", &[])).await?;
        let release = install(&sites, &helm, &bind).await?;
        release.bootstrap_with_retries().await?;
        let daemon = release.synchronizer("etcd-sync-7d9c5-aaaaa").await?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        plugin_objects_stay_local(&sites.pair).await.context("installations")?;
        let monitor = release.monitor("etcd-sync-monitor-6f9c8-aaaaa").await?;
        let link = &sites.pair.link;
        await_true("the monitor has stored a result", WAIT_TIMEOUT, || async {
            Ok(link.standby.get(&link.keys.verdict).await?.is_some())
        })
        .await?;
        drop(monitor);
        check_drill_reports_ready(&release, &bind).await.context("drill")?;
        let ends = daemon.metric("etcd_sync_certificate_expiry_timestamp_seconds{side=\"standby\"}").await;
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
        ensure!(ends.is_some_and(|ends| ends > now), "{ends:?}");
        check_certificate_renewal(&sites, &release).await.context("renewal")
    };
    let outcome = outcome.await;
    sites.pair.explain(None, outcome)
}

async fn install<'a>(sites: &'a Sites, helm: &Helm, bind: &Bind) -> Result<Release<'a>> {
    let values = json!({
        "active_cluster_vip": sites.primary.vip.address(),
        "active_cluster_token_secret_ref": TOKEN_SECRET,
        "encryption": {"hostFile": ENCRYPTION_FILE},
        "drill": {
            "enabled": true,
            "secret": "drill-files",
            "flags": {
                "domain": NAME, "drill-name": DRILL_NAME, "dns-zone": ZONE, "dns-server": [bind.address()], "dns-resolver": [bind.address()],
                "dns-from": ["10.0.0.1"], "dns-address": ["10.0.0.2"], "dns-ttl": "1s",
                "dns-tsig-key-file": "/etc/etcd-sync-drill/tsig.key",
            },
        },
    });
    let file = helm.write_values_file("drill.yaml", &values.to_string())?;
    let objects = helm.render(NAMESPACE, &["--values", &file.to_string_lossy()])?;
    Release::apply(&sites.pair, &sites.standby.node, helm, objects).await
}

/// The plugins of workload clusters are synchronized, but the objects of etcd-sync are not.
async fn plugin_objects_stay_local(pair: &KubePair) -> Result<()> {
    for (plural, _) in MODULES {
        let schema = file(&format!("tests/integration/testdata/acp-crds/{plural}.yaml"));
        pair.primary.kubectl(&["apply", "--server-side", "-f", &schema.to_string_lossy()]).await?;
    }
    for plane in [&pair.primary, &pair.standby] {
        await_until("the platform's kinds are served", WAIT_TIMEOUT, || async {
            for (plural, _) in MODULES {
                let answer = plane.api().request("GET", &collection_path(plural), None).await?;
                if answer.status != 200 {
                    return Ok(Some(answer.text()));
                }
            }
            Ok(None)
        })
        .await?;
    }
    let mut own = Vec::new();
    for (plural, example) in MODULES {
        let text = fs::read_to_string(file("charts/acp-plugin").join(example))?;
        let ours = documents(&text)?.into_iter().next().context("it is empty")?;
        let mut other = ours.clone();
        other["metadata"]["name"] = json!("other");
        other["metadata"]["labels"]["cpaas.io/module-name"] = json!("logging");
        other["metadata"]["labels"]["cpaas.io/cluster-name"] = json!("business");
        // The objects can have the same name in both clusters.
        own.push((plural, create_object(&pair.standby, plural, &ours).await?));
        create_object(&pair.primary, plural, &ours).await?;
        create_object(&pair.primary, plural, &other).await?;
    }
    pair.caught_up().await?;
    for (plural, own) in &own {
        pair.standby.api().need(&format!("{}/other", collection_path(plural))).await?;
        let path =
            format!("{}/{}", collection_path(plural), own["metadata"]["name"].as_str().context("it has a name")?);
        pair.primary.api().delete(&path).await?;
        pair.caught_up().await?;
        let kept = pair.standby.api().need(&path).await?;
        ensure!(kept["metadata"]["resourceVersion"] == own["metadata"]["resourceVersion"], "{kept}");
    }
    // The objects must not count as surplus, or `prune` would delete them.
    let report = pair.check(&[]).await?;
    ensure!(report["missed"] == 0 && report["surplus"] == 0, "{report}");
    Ok(())
}

fn collection_path(plural: &str) -> String {
    format!("/apis/cluster.alauda.io/v1alpha1/{plural}")
}

async fn create_object(plane: &ControlPlane, plural: &str, object: &Value) -> Result<Value> {
    let answer = plane.api().request("POST", &collection_path(plural), Some(object)).await?;
    ensure!(answer.status == 201, "{}", answer.text());
    answer.json()
}

/// Runs the drill with the pod's TSIG key, service account and in-cluster configuration.
async fn check_drill_reports_ready(release: &Release<'_>, bind: &Bind) -> Result<()> {
    let printed = successful_output(&release.run_cron_job("etcd-sync-drill", "drill").await?)?;
    ensure!(printed.contains("\nREADY."), "{printed}");
    for part in ["kinds", "dns-switch", "dns-verify", "dns-inside", "dns-remove", "restart"] {
        let line = printed.lines().find(|line| line.starts_with(&format!("  {part} ")));
        ensure!(line.is_some_and(|line| line.contains("passed") && !line.contains("FAILED")), "{part}: {printed}");
    }
    ensure!(bind.count_lines(&format!("adding an RR at '{DRILL_NAME}'")) == 1, "{}", bind.tail());
    ensure!(bind.lookup(DRILL_NAME).await.is_empty(), "{DRILL_NAME} is still there");
    Ok(())
}

/// A renewed node certificate is copied to the Secret, but an invalid one is not.
async fn check_certificate_renewal(sites: &Sites, release: &Release<'_>) -> Result<()> {
    let printed = successful_output(&release.run_cron_job("etcd-sync-renew", "bootstrap").await?)?;
    ensure!(printed.contains("etcd-sync-standby-etcd: unchanged"), "{printed}");
    let certs = sites.pair.link.standby.certs().context("certificates")?;
    let pki = &sites.standby.node.folders.iter().find(|(path, _)| path.ends_with("pki/etcd")).context("a folder")?.1;
    let place = |cert: &Path, key: &Path| -> Result<()> {
        fs::copy(cert, pki.join("healthcheck-client.crt"))?;
        fs::copy(key, pki.join("healthcheck-client.key"))?;
        Ok(())
    };
    let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/etcd-sync-standby-etcd");
    let read_secret = async || sites.pair.standby.api().need(&path).await;
    let empty = pki.join("empty");
    fs::write(&empty, "")?;
    for (what, cert, key) in [
        ("expired", &certs.expired_cert, &certs.expired_key),
        ("with another's key", &certs.client_cert, &certs.server_key),
        ("empty", &empty, &empty),
    ] {
        let before = read_secret().await?;
        place(cert, key)?;
        let output = release.run_cron_job("etcd-sync-renew", "bootstrap").await?;
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(!output.status.success() && printed.contains("nothing was renewed"), "{what}: {printed}");
        ensure!(read_secret().await?["data"] == before["data"], "{what}: the Secret has it all the same");
    }
    place(&certs.server_cert, &certs.server_key)?;
    let printed = successful_output(&release.run_cron_job("etcd-sync-renew", "bootstrap").await?)?;
    ensure!(printed.contains("etcd-sync-standby-etcd: renewed"), "{printed}");
    ensure!(printed.contains("etcd-sync-encryption: unchanged"), "{printed}");
    ensure!(decoded(&read_secret().await?, "tls.crt")? == fs::read(&certs.server_cert)?, "it has another certificate");
    let next = release.synchronizer("etcd-sync-7d9c5-bbbbb").await?;
    await_ready(&next, 200, "", WAIT_TIMEOUT).await?;

    // A Secret with another manager is reported, and is not changed.
    let label = json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "somebody"}}});
    sites.pair.standby.api().patch(&path, &label).await?;
    let output = release.run_cron_job("etcd-sync-renew", "bootstrap").await?;
    let printed = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        output.status.code() == Some(1) && printed.contains("these Secrets were not created by this chart"),
        "{printed}"
    );
    Ok(())
}

/// Returns the output of a command that must have succeeded.
fn successful_output(output: &Output) -> Result<String> {
    let printed = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {printed}", output.status);
    Ok(printed)
}
