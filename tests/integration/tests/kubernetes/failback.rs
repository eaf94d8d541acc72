//! Switchover and failback between two real control planes, while clients resolve the domain and write continuously.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::ControlPlane;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::transcript;
use serde_json::Value;

use crate::fixture::{COMMAND_TIMEOUT, DOMAIN, Fixture, Site, Sites};
use crate::restart;

/// The writes of the clients.
#[derive(Default)]
struct ClientWrites {
    /// Object name, server and revision of each acknowledged write.
    acknowledged: Mutex<Vec<(String, Ipv4Addr, i64)>>,
    /// Number of writes sent. Also used to name the objects.
    sent: AtomicUsize,
    stop: AtomicBool,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn switchover_and_failback_lose_nothing() -> Result<()> {
    let fixture = Fixture::start().await?;
    let sites = fixture.sites();
    let written = ClientWrites::default();
    let (test_result, ()) = tokio::join!(
        async {
            let test_result = switchover_and_failback(&sites, &written).await;
            written.stop.store(true, Ordering::Relaxed);
            test_result
        },
        run_clients(&sites, &written),
    );
    fixture.pair.explain(None, test_result)
}

async fn switchover_and_failback(sites: &Sites<'_>, written: &ClientWrites) -> Result<()> {
    let Sites { a, b, .. } = *sites;
    let daemon = sites.sync(a, b).await?;
    written.await_more(20).await?;
    sites.switchover(a, b).await?;
    written.await_more(20).await?;
    // Replication in the old direction is paused permanently.
    daemon.wait_line("was promoted", WAIT_TIMEOUT).await?;
    drop(daemon);

    let rejoin = sites.command("rejoin", b, a, &["--yes"]).await?;
    ensure!(rejoin.is_complete(), "{rejoin:?}");
    sites.restart_control_plane(a).await?;
    let daemon = sites.sync(b, a).await?;
    written.await_more(20).await?;
    sites.switchover(b, a).await?;
    written.await_more(20).await?;
    drop(daemon);
    sites.check_no_write_is_lost(a, written).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failover_loses_only_reported_writes_and_rejoin_saves_them() -> Result<()> {
    let fixture = Fixture::start().await?;
    let sites = fixture.sites();
    let written = ClientWrites::default();
    let (test_result, ()) = tokio::join!(
        async {
            let test_result = fail_over_and_rejoin(&sites, &written).await;
            written.stop.store(true, Ordering::Relaxed);
            test_result
        },
        run_clients(&sites, &written),
    );
    fixture.pair.explain(None, test_result)
}

async fn fail_over_and_rejoin(sites: &Sites<'_>, written: &ClientWrites) -> Result<()> {
    let Sites { a, b, folder, .. } = *sites;
    let daemon = sites.sync(a, b).await?;
    written.await_more(20).await?;
    // Writes after this point are lost.
    daemon.kill()?;
    written.await_more(20).await?;
    a.plane.kill_controllers()?;
    a.plane.kill_apiserver()?;
    a.etcd.kill_all()?;

    let output = sites.command("failover", a, b, &["--yes", "--accept-unchecked", "-o", "json"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let report: Value = serde_json::from_str(&output.stdout)?;
    let loss = &report["run"]["account"]["position"];
    let (applied, offset) = (loss["appliedRevision"].as_i64().context("a revision")?, &loss["offset"]);
    ensure!(*offset == 0, "{loss}");
    print_times("failover", &report);
    written.await_more(20).await?;
    // Replication in the old direction is paused permanently.
    let daemon = sites.daemon(a, b)?;
    daemon.wait_line("was promoted", WAIT_TIMEOUT).await?;
    drop(daemon);

    // The new primary has exactly the writes up to the reported revision.
    let existing = names(b.plane).await?;
    let by_a = written.acknowledged_by(a.address);
    let (kept, lost): (Vec<_>, Vec<_>) = by_a.iter().partition(|(_, revision)| *revision <= applied);
    ensure!(!lost.is_empty(), "nothing was lost, so nothing was tried: applied {applied} of {by_a:?}");
    ensure!(kept.iter().all(|(name, _)| existing.contains(name)), "something at or below {applied} is lost");
    ensure!(lost.iter().all(|(name, _)| !existing.contains(name)), "something above {applied} is there");

    // The old primary restarts with its data.
    a.etcd.restart_all().await?;
    let file = folder.join("saved.jsonl");
    let saved = format!("--backup={}", file.display());
    let output = sites.command("rejoin", b, a, &["--yes", &saved, "-o", "json"]).await?;
    ensure!(output.is_complete(), "{output:?}");
    let text = std::fs::read_to_string(&file)?;
    let keys: BTreeSet<String> = text
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok()?["key"].as_str().map(str::to_owned))
        .filter(|key| key.contains("/w-"))
        .collect();
    let expected: BTreeSet<String> =
        lost.iter().map(|(name, _)| format!("/registry/configmaps/{APPS}/{name}")).collect();
    // A write whose response never arrived may still have been applied.
    let acknowledged: BTreeSet<String> = written.all().into_iter().map(|(name, ..)| name).collect();
    let unanswered = (0..written.sent.load(Ordering::Relaxed)).map(|number| format!("w-{number:06}"));
    let unanswered: BTreeSet<String> = unanswered
        .filter(|name| !acknowledged.contains(name))
        .map(|name| format!("/registry/configmaps/{APPS}/{name}"))
        .collect();
    ensure!(
        keys.is_superset(&expected) && keys.difference(&expected).all(|key| unanswered.contains(key)),
        "saved {keys:?}, and {expected:?} was lost"
    );
    sites.restart_control_plane(a).await?;
    let _daemon = sites.sync(b, a).await?;
    let check = sites.command("check", b, a, &["-o", "json"]).await?;
    ensure!(serde_json::from_str::<Value>(&check.stdout)?["missed"] == 0, "{check:?}");
    ensure!(
        names(a.plane).await?.is_disjoint(&lost.iter().map(|(name, _)| name.clone()).collect()),
        "what was saved is still there"
    );
    Ok(())
}

impl Sites<'_> {
    /// Runs a switchover, and stops the API server when prompted.
    pub async fn hand_over(&self, from: Site<'_>, to: Site<'_>, more: &[&str]) -> Result<Output> {
        let (asked, done) =
            (self.folder.join(format!("stop-{}", from.name)), self.folder.join(format!("stopped-{}", from.name)));
        let stop = format!(
            "--stop-writers-command=touch {}; until [ -e {} ]; do sleep 0.05; done",
            asked.display(),
            done.display()
        );
        let flags = [&["--yes", &stop], more].concat();
        let command = self.command("switchover", from, to, &flags);
        let operator = async {
            await_true("the writers are asked to stop", COMMAND_TIMEOUT, || async { Ok(asked.exists()) }).await?;
            from.plane.kill_controllers()?;
            from.plane.kill_apiserver()?;
            std::fs::write(&done, "")?;
            anyhow::Ok(())
        };
        let (output, operated) = tokio::join!(command, operator);
        let output = output?;
        operated.with_context(|| format!("{output:?}"))?;
        // The site may hand over again later.
        std::fs::remove_file(&asked)?;
        std::fs::remove_file(&done)?;
        Ok(output)
    }

    /// Runs a switchover without revision bands, and checks its summary.
    async fn switchover(&self, from: Site<'_>, to: Site<'_>) -> Result<()> {
        let sentry = restart::pods(to.plane.api(), "app=sentry").await?;
        let sentry =
            sentry.first().and_then(|pod| pod["metadata"]["name"].as_str()).context("there is one")?.to_owned();
        let output = self.hand_over(from, to, &["--accept=revisions"]).await?;
        // Exit code 3 means that urgent manual steps remain.
        ensure!(output.code == Some(3), "{output:?}");
        println!("{}", output.stdout);
        ensure!(output.stdout.contains("\nRecovery point  nothing in scope was lost"), "{output:?}");
        ensure!(output.contains_text("keys in the namespace cpaas-system"), "{output:?}");
        if from.name == self.a.name {
            // Check the final output when the standby's API server is configured.
            let (_, end) = output.stdout.rsplit_once("\n   9  dns-switch").context("dns-switch is printed")?;
            transcript::assert_matches_manual("switchover-end", &format!("   9  dns-switch{end}"), |text| {
                self.with_example_names(text).replace(&sentry, "sentry-7c644d9f64-x2x4k")
            })?;
        }
        Ok(())
    }

    /// Restarts a site's API server and controllers.
    pub async fn restart_control_plane(&self, site: Site<'_>) -> Result<()> {
        site.plane.start_apiserver().await?;
        site.plane.start_controllers()
    }

    /// Checks that `site` has every acknowledged write.
    async fn check_no_write_is_lost(&self, site: Site<'_>, written: &ClientWrites) -> Result<()> {
        // Take the snapshot before listing, because clients keep writing.
        let acknowledged = written.all();
        let existing = names(site.plane).await?;
        let lost: Vec<_> = acknowledged.into_iter().filter(|(name, ..)| !existing.contains(name)).collect();
        ensure!(lost.is_empty(), "acknowledged, and not on {}: {lost:?}", site.name);
        ensure!(
            !written.acknowledged_by(self.a.address).is_empty() && !written.acknowledged_by(self.b.address).is_empty(),
            "one site took nothing"
        );
        Ok(())
    }
}

/// Repeatedly resolves the domain and writes to the site that it points at.
async fn run_clients(sites: &Sites<'_>, written: &ClientWrites) {
    while !written.stop.load(Ordering::Relaxed) {
        let address = sites.bind.lookup(DOMAIN).await.first().copied();
        let site = [sites.a, sites.b].into_iter().find(|site| Some(site.address) == address);
        if let Some(site) = site {
            let name = format!("w-{:06}", written.sent.fetch_add(1, Ordering::Relaxed));
            let object = config_map(APPS, &name, &[]);
            let created = tokio::time::timeout(Duration::from_secs(2), site.plane.api().create(&object)).await;
            if let Ok(Ok(object)) = created {
                let revision = object["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
                written.lock().push((name, site.address, revision.unwrap_or(0)));
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

impl ClientWrites {
    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<(String, Ipv4Addr, i64)>> {
        self.acknowledged.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
    }

    fn all(&self) -> Vec<(String, Ipv4Addr, i64)> {
        self.lock().clone()
    }

    /// The writes that one site acknowledged.
    fn acknowledged_by(&self, address: Ipv4Addr) -> Vec<(String, i64)> {
        self.all().into_iter().filter(|(_, by, _)| *by == address).map(|(name, _, revision)| (name, revision)).collect()
    }

    async fn await_more(&self, more: usize) -> Result<()> {
        let enough = self.lock().len() + more;
        await_true("clients write", WAIT_TIMEOUT, || async { Ok(self.lock().len() >= enough) }).await
    }
}

async fn names(plane: &ControlPlane) -> Result<BTreeSet<String>> {
    let list = plane.kubectl(&["get", "configmaps", "-n", APPS, "-o", "name"]).await?;
    Ok(list.lines().filter_map(|line| line.strip_prefix("configmap/")).map(str::to_owned).collect())
}

/// Prints the duration of each step.
fn print_times(what: &str, report: &Value) {
    println!("{what}: recovery time {} ms", report["recoveryTimeMilliseconds"]);
    let Some(steps) = report["run"]["plan"].as_array() else { return };
    for step in steps.iter().filter_map(|planned| planned["step"].as_str()) {
        println!("  {step:16}  {:>6} ms", report["tookMilliseconds"][step]);
    }
}
