//! A chart upgrade under load resumes from the checkpoint, and uninstalling keeps the link's state.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::state::Phase;
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::Api;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::link::await_ready;
use etcd_sync_harness::sites::{Sites, secret};
use etcd_sync_harness::{ports, soak};
use serde_json::{Value, json};

use crate::helm::{Helm, succeeded, validation_flags};
use crate::release::{Release, await_holder, json_of, output_text, role};
use crate::sites::{run_hook, uninstall};
use crate::{CHART, NAMESPACE, file};

const EARLIER: &str = "0.1.0";
/// The pods' termination grace period.
const GRACE: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn upgrade_resumes_from_the_checkpoint_and_uninstall_keeps_it() -> Result<()> {
    let (sites, helm) = (Sites::start().await?, Helm::new()?);
    let outcome = install_upgrade_and_uninstall(&sites, &helm).await;
    sites.pair.explain(None, outcome)
}

async fn install_upgrade_and_uninstall(sites: &Sites, helm: &Helm) -> Result<()> {
    let pair = &sites.pair;
    let values = helm.write_values_file("form.yaml", &sites.minimal_values())?;
    run(sites, helm, &["install"], &package_earlier_version(helm)?, &values).await.context("install")?;
    let release = Release::installed(pair, &sites.standby.node).await?;
    ensure!(version(&release)? == EARLIER, "{}", version(&release)?);
    ensure_image_tag(&release, EARLIER)?;
    let (one, other) = ("etcd-sync-64f8d-aaaaa", "etcd-sync-64f8d-bbbbb");
    let first = release.synchronizer(one).await?;
    first.wait_line("first sync begins", WAIT_TIMEOUT).await?;
    first.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let old = [first, release.synchronizer(other).await?];
    await_ready(&old[1], 200, "", WAIT_TIMEOUT).await?;
    let monitor = release.monitor("etcd-sync-monitor-5c7b6-aaaaa").await?;
    await_holder(pair, one).await?;
    let before = pair.link.checkpoint().await?.context("a record")?;

    let stop = AtomicBool::new(false);
    let rolled = async {
        let rolled = upgrade(sites, helm, &values, old, monitor).await;
        stop.store(true, Ordering::Relaxed);
        rolled
    };
    let (written, rolled) = tokio::join!(keep_writing(pair.primary.api(), &stop), rolled);
    let (pods, monitor) = rolled.context("upgrade")?;
    let written = written?;
    pair.caught_up().await?;
    let report = json_of(&monitor, "/check?deep=1").await?;
    ensure!(report["localMissedKeys"] == json!([]) && report["mismatched"] == 0, "{report}");
    let last = format!("/api/v1/namespaces/{APPS}/configmaps/during-{}", written - 1);
    pair.standby.api().need(&last).await?;
    let after = pair.link.checkpoint().await?.context("a record")?;
    ensure!(after.phase == Phase::Streaming && after.base == before.base, "{before:?} {after:?}");
    ensure!(after.writes > before.writes && after.epoch > before.epoch, "{before:?} {after:?}");

    breaking_values_are_refused(sites, helm, &values).await?;
    upgrade_succeeds_without_the_primary(sites, helm, &values).await.context("without a primary")?;

    let (output, job) = uninstall(sites, helm).await?;
    ensure!(
        output.status.success() && output_text(&job).contains("this cluster stays a standby"),
        "{output:?} {}",
        output_text(&job)
    );
    for pod in &pods {
        pod.terminate(GRACE).await?;
    }
    monitor.terminate(GRACE).await?;
    let kept_checkpoint = pair.link.checkpoint().await?.context("the checkpoint went with the release")?;
    ensure!(
        kept_checkpoint.base == before.base
            && kept_checkpoint.writes >= after.writes
            && kept_checkpoint.revision >= after.revision,
        "{kept_checkpoint:?}"
    );
    ensure!(role(pair).await? == "standby", "{}", role(pair).await?);
    pair.standby.api().need(&last).await?;
    let secret = async |name| pair.standby.api().get(&format!("/api/v1/namespaces/{NAMESPACE}/secrets/{name}")).await;
    for name in ["etcd-sync-standby-etcd", "etcd-sync-encryption"] {
        await_true(&format!("{name} is deleted"), WAIT_TIMEOUT, || async { Ok(secret(name).await?.is_none()) }).await?;
    }
    ensure!(secret("remote-etcd-client").await?.is_some(), "the user's own Secret was deleted");
    Ok(())
}

/// Upgrades to the current chart, one pod at a time. Returns the new synchronizers and monitor.
async fn upgrade(
    sites: &Sites,
    helm: &Helm,
    values: &Path,
    old: [Daemon; 2],
    monitor: Daemon,
) -> Result<(Vec<Daemon>, Daemon)> {
    let pair = &sites.pair;
    run(sites, helm, &["upgrade", "--reset-then-reuse-values"], &file(CHART), values).await?;
    let release = Release::installed(pair, &sites.standby.node).await?;
    ensure!(version(&release)? == env!("CARGO_PKG_VERSION"), "the pods stay: {}", version(&release)?);
    ensure_image_tag(&release, env!("CARGO_PKG_VERSION"))?;
    let names = ["etcd-sync-7d9c5-ccccc", "etcd-sync-7d9c5-ddddd"];
    let mut pods = Vec::new();
    // Simulate a rolling update with maxSurge 1 and maxUnavailable 0: each new pod is ready before an old one stops.
    for (name, old) in names.into_iter().zip(&old) {
        let pod = release.synchronizer(name).await?;
        await_ready(&pod, 200, "", WAIT_TIMEOUT).await?;
        ensure!(old.terminate(GRACE).await?.success(), "the old pod ends badly:\n{}", old.tail());
        pods.push(pod);
    }
    let next = release.monitor("etcd-sync-monitor-7d9c5-ccccc").await?;
    await_ready(&next, 200, "", WAIT_TIMEOUT).await?;
    monitor.terminate(GRACE).await?;
    // The oldest candidate becomes the leader.
    pods[0].wait_line("Acquired leader lease", WAIT_TIMEOUT).await?;
    pods[0].wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    await_holder(pair, names[0]).await?;
    for pod in pods.iter().chain(&old[1..]) {
        for line in ["first sync begins", "resync by difference begins"] {
            ensure!(!pod.lines().iter().any(|logged| logged.contains(line)), "it started again:\n{}", pod.tail());
        }
    }
    Ok((pods, next))
}

/// While the pods are connected to the primary, an upgrade that would break replication is refused and changes nothing.
async fn breaking_values_are_refused(sites: &Sites, helm: &Helm, values: &Path) -> Result<()> {
    let unused_ports = ports::free(1)?;
    let unreachable_endpoint = format!("active_cluster_etcd_endpoints=https://127.0.0.1:{}", unused_ports[0]);
    let standby = sites.pair.link.standby.endpoint(0);
    let endpoint_setting =
        format!("active_cluster_etcd_endpoints={standby},primary.caSecret=own-etcd,primary.clientSecret=own-etcd");
    create_standby_credentials_secret(sites).await?;
    let before = secrets(sites).await?;
    for (mistake, code, expected) in [
        (unreachable_endpoint.as_str(), 1, "is connected to the primary, but this Job cannot connect"),
        (&endpoint_setting, 1, "these values point to another cluster"),
        ("encryption.hostFile=", 1, "the running replication continues unchanged"),
        ("link=another", 1, "the pair default already replicates from this primary. Check whether --link"),
        ("standby.hostFiles.cert=ca.crt", 2, "the files on this node failed validation"),
    ] {
        let set = format!("--set={mistake}");
        let (output, job) = try_helm_with_bootstrap(sites, helm, &["upgrade", &set], &file(CHART), values).await?;
        let printed = output_text(&job);
        ensure!(!output.status.success(), "helm took {mistake}: {printed}");
        ensure!(job.status.code() == Some(code) && printed.contains(expected), "{mistake}: {printed}");
        ensure!(secrets(sites).await? == before, "{mistake}: the Secrets of those that run were changed");
    }
    Ok(())
}

/// Returns the data of the Secrets that the bootstrap Job creates.
async fn secrets(sites: &Sites) -> Result<Vec<Value>> {
    let mut data = Vec::new();
    for name in ["etcd-sync-standby-etcd", "etcd-sync-encryption"] {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/secrets/{name}");
        data.push(sites.pair.standby.api().need(&path).await?["data"].take());
    }
    Ok(data)
}

/// Stores the standby's etcd credentials in the format of the primary's.
async fn create_standby_credentials_secret(sites: &Sites) -> Result<()> {
    let certs = sites.pair.link.standby.certs().context("certificates")?;
    let files = [("ca.crt", &certs.ca), ("tls.crt", &certs.client_cert), ("tls.key", &certs.client_key)];
    let files = files.map(|(key, file)| fs::read(file).map(|content| (key, content)));
    secret(&sites.pair, "own-etcd", &files.into_iter().collect::<Result<Vec<_>, _>>()?).await
}

/// Checks that `helm upgrade` works while the primary is down.
async fn upgrade_succeeds_without_the_primary(sites: &Sites, helm: &Helm, values: &Path) -> Result<()> {
    sites.pair.link.primary.kill_all()?;
    await_until("the last contact with the primary is old, and the upgrade goes through", WAIT_TIMEOUT, || async {
        let (output, job) = try_helm_with_bootstrap(sites, helm, &["upgrade"], &file(CHART), values).await?;
        let printed = output_text(&job);
        let warned =
            printed.contains("the preflight is incomplete") && printed.contains("This does not pause replication");
        Ok((!output.status.success() || !warned).then_some(printed))
    })
    .await
}

/// Packages the current chart with an earlier version number.
fn package_earlier_version(helm: &Helm) -> Result<PathBuf> {
    let (chart, folder) = (file(CHART), helm.home().to_string_lossy().into_owned());
    let version = ["--version", EARLIER, "--app-version", EARLIER, "--destination", &folder];
    succeeded(helm.run(&[&["package", &chart.to_string_lossy()], &version[..]].concat())?)?;
    Ok(helm.home().join(format!("etcd-sync-{EARLIER}.tgz")))
}

/// Runs `helm install` or `upgrade` with its bootstrap pod, and requires success.
pub async fn run(sites: &Sites, helm: &Helm, verb: &[&str], chart: &Path, values: &Path) -> Result<()> {
    let (output, job) = try_helm_with_bootstrap(sites, helm, verb, chart, values).await?;
    succeeded(output).with_context(|| format!("the bootstrap Job says: {}", output_text(&job))).map(drop)
}

/// Returns the outputs of Helm and of the bootstrap pod.
async fn try_helm_with_bootstrap(
    sites: &Sites,
    helm: &Helm,
    verb: &[&str],
    chart: &Path,
    values: &Path,
) -> Result<(Output, Output)> {
    let (plane, chart, values) = (&sites.pair.standby, chart.to_string_lossy(), values.to_string_lossy());
    let args = [verb, &["etcd-sync", &chart, "--values", &values, "--timeout=5m"], validation_flags()].concat();
    let mut command = tokio::process::Command::from(helm.command_for_cluster(plane, &args)?);
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (ran, output) = tokio::join!(run_hook(sites, "etcd-sync-bootstrap"), child.wait_with_output());
    Ok((output?, ran?))
}

/// Creates ConfigMaps until `stop` is set, and returns their number.
async fn keep_writing(api: &Api, stop: &AtomicBool) -> Result<usize> {
    // On a busy machine, the long form's rate takes the CPU time that the upgrade needs.
    let interval = Duration::from_millis(if soak::is_enabled() { 20 } else { 200 });
    let (mut written, mut ticks) = (0, tokio::time::interval(interval));
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while !stop.load(Ordering::Relaxed) {
        api.create(&config_map(APPS, &format!("during-{written}"), &[])).await?;
        written += 1;
        ticks.tick().await;
    }
    ensure!(written > 0, "nothing was written meanwhile");
    Ok(written)
}

/// Returns the version label of the pod template.
fn version(release: &Release<'_>) -> Result<String> {
    let labels: &Value = &release.template("etcd-sync")?["metadata"]["labels"];
    Ok(labels["app.kubernetes.io/version"].as_str().context("a label")?.to_owned())
}

/// Checks the image of the synchronizer and the monitor.
fn ensure_image_tag(release: &Release<'_>, tag: &str) -> Result<()> {
    for name in ["etcd-sync", "etcd-sync-monitor"] {
        let container: &Value = &release.template(name)?["spec"]["containers"][0];
        let image = container["image"].as_str().context("no image")?;
        ensure!(image.ends_with(&format!("etcd-sync:{tag}")), "{name} has the image {image}, not the tag {tag}");
    }
    Ok(())
}
