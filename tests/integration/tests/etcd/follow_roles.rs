//! `--follow-roles`: one configuration serves both directions.

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::daemon::{Daemon, Output, run_command_with};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::isolation;
use etcd_sync_harness::link::{Link, await_ready};
use tempfile::TempDir;

use crate::plain::{await_value, await_verdict};

const FOLLOW: [&str; 2] = ["--all-keys", "--follow-roles"];
const TWO_PRIMARIES: &str = "both clusters claim to be the primary";

/// A pair whose clusters are `a`, the configured primary, and `b`.
struct Fixture {
    link: Link,
    folder: TempDir,
}

/// A synchronizer and a monitor.
struct Services {
    synchronizer: Daemon,
    monitor: Daemon,
}

impl Services {
    async fn await_pause(&self, reason: &str) -> Result<()> {
        await_ready(&self.synchronizer, 503, reason, WAIT_TIMEOUT).await.with_context(|| self.synchronizer.tail())?;
        await_ready(&self.monitor, 200, reason, WAIT_TIMEOUT).await.with_context(|| self.monitor.tail())
    }

    /// Checks that both programs are still running, and stops them.
    async fn stop(self) -> Result<()> {
        await_ready(&self.monitor, 200, "answering", WAIT_TIMEOUT).await.with_context(|| self.monitor.tail())?;
        for service in [self.synchronizer, self.monitor] {
            ensure!(
                service.exited()?.is_none() && service.terminate(WAIT_TIMEOUT).await?.success(),
                "{}",
                service.tail()
            );
        }
        Ok(())
    }
}

impl Fixture {
    /// Replicates with these flags, kills `a`, and fails over to `b`.
    async fn failed_over(options: ClusterOptions, flags: &[&str]) -> Result<(Fixture, Services)> {
        let fixture = Fixture { link: Link::start(options.clone(), options).await?, folder: tempfile::tempdir()? };
        fixture.a().put("/price", "1").await?;
        let services = fixture.start(flags)?;
        await_verdict(fixture.b(), &fixture.link).await.with_context(|| services.synchronizer.tail())?;
        fixture.a().kill_all()?;
        fixture.change("failover", &[flags, &["--silent-for=1s"]].concat()).await?;
        fixture.b().put("/price", "2").await?;
        Ok((fixture, services))
    }

    fn a(&self) -> &Cluster {
        &self.link.primary
    }

    fn b(&self) -> &Cluster {
        &self.link.standby
    }

    fn start(&self, flags: &[&str]) -> Result<Services> {
        Ok(Services { synchronizer: self.link.daemon(flags)?, monitor: self.link.monitor(flags)? })
    }

    async fn run(&self, command: &str, flags: &[&str]) -> Result<Output> {
        let args = [vec![command.to_owned()], self.link.flags(flags)].concat();
        run_command_with(&args, &[("HOME", &self.folder.path().display().to_string())], WAIT_TIMEOUT).await
    }

    async fn change(&self, command: &str, flags: &[&str]) -> Result<Output> {
        let output = self.run(command, &[flags, &["--yes"]].concat()).await?;
        ensure!(output.is_complete(), "{output:?}");
        Ok(output)
    }

    /// Runs `rejoin`, saving the replaced values in `file`.
    async fn rejoin(&self, flags: &[&str], file: &str) -> Result<Output> {
        let backup = format!("--backup={}", self.folder.path().join(file).display());
        self.change("rejoin", &[flags, &[&backup]].concat()).await
    }

    async fn revisions(&self) -> Result<[i64; 2]> {
        Ok([self.a().revision().await?, self.b().revision().await?])
    }

    /// The number of writes to the promoted cluster `b` after a revision, without the monitor's sightings of its rival.
    async fn writes_besides_sightings(&self, after: i64) -> Result<i64> {
        let (client, key) = (self.b().client(), &self.link.keys.primary_sighting);
        let mut writes = 0;
        for revision in after + 1..=self.b().revision().await? {
            let sighting = client.read(ReadRange::single(key.clone(), true, revision)).await?.kvs.pop();
            writes += i64::from(sighting.is_none_or(|kv| kv.mod_revision != revision));
        }
        Ok(writes)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_primaries_pause_replication_and_direction_survives_daemon_restarts() -> Result<()> {
    // Each cluster has its own CA and client certificate, which must stay with it.
    let (pair, services) = Fixture::failed_over(ClusterOptions::default().secured(), &FOLLOW).await?;
    services.await_pause("was promoted").await?;
    services.stop().await?;
    let services = pair.start(&FOLLOW)?;
    services.await_pause("was promoted").await?;
    let early = pair.run("rejoin", &FOLLOW).await?;
    ensure!(early.code == Some(1) && early.contains_text("needs both clusters"), "{early:?}");

    pair.a().restart_all().await?;
    pair.a().put("/price", "stray").await?;
    services.await_pause(TWO_PRIMARIES).await?;
    await_true("the election is empty", WAIT_TIMEOUT, || async { Ok(pair.link.candidates().await?.is_empty()) })
        .await?;
    let [a_before, b_before] = pair.revisions().await?;
    services.stop().await?;
    let services = pair.start(&FOLLOW)?;
    services.await_pause(TWO_PRIMARIES).await?;
    let writes = [pair.a().revision().await? - a_before, pair.writes_besides_sightings(b_before).await?];
    ensure!(writes == [0, 0], "a paused program wrote to a cluster: {writes:?}");

    let output = pair.rejoin(&FOLLOW, "a").await?;
    ensure!(output.contains_text(&format!("Promoted: {} (--standby-endpoints)", pair.b().endpoint(0))), "{output:?}");
    await_value(pair.a(), b"/price", Some("2")).await?;
    await_verdict(pair.a(), &pair.link).await.with_context(|| services.monitor.tail())?;
    services.stop().await?;
    let services = pair.start(&FOLLOW)?;
    pair.b().put("/price", "3").await?;
    await_value(pair.a(), b"/price", Some("3")).await?;

    // Kill the new primary, and restart the synchronizer and the monitor while it is down.
    pair.b().kill_all()?;
    services.stop().await?;
    let services = pair.start(&FOLLOW)?;
    await_ready(&services.synchronizer, 503, "does not answer", WAIT_TIMEOUT).await?;
    let output = pair.change("failover", &[&FOLLOW[..], &["--silent-for=1s"]].concat()).await?;
    ensure!(output.contains_text(&format!("Standby: {} (--primary-endpoints)", pair.a().endpoint(0))), "{output:?}");

    // Now both clusters have a promotion on record. An undo takes back the later one.
    pair.b().restart_all().await?;
    services.await_pause(TWO_PRIMARIES).await?;
    pair.change("undo", &FOLLOW).await?;
    pair.b().put("/price", "4").await?;
    await_value(pair.a(), b"/price", Some("4")).await?;
    let journal = pair.run("journal", &FOLLOW).await?;
    ensure!(journal.stdout.matches("failover").count() >= 2 && journal.contains_text("rejoin"), "{journal:?}");
    services.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn follow_roles_works_after_rejoin_and_assigns_no_role_to_rebuilt_cluster() -> Result<()> {
    isolation::require("DNS")?;
    let (pair, services) = Fixture::failed_over(ClusterOptions::default(), &["--all-keys"]).await?;
    pair.a().restart_all().await?;
    pair.rejoin(&["--all-keys"], "a").await?;
    services.stop().await?;

    let services = pair.start(&FOLLOW)?;
    pair.b().put("/price", "3").await?;
    await_value(pair.a(), b"/price", Some("3")).await?;
    for command in ["status", "check"] {
        let output = pair.run(command, &[&FOLLOW[..], &["--output=json"]].concat()).await?;
        ensure!(
            output.code == Some(0) && output.contains_text(&format!("Primary: {}", pair.b().endpoint(0))),
            "{output:?}"
        );
        serde_json::from_str::<serde_json::Value>(&output.stdout)?;
    }
    let dns = ["--domain=shop.test", "--dns-address=127.0.0.2", "--dns-from=127.0.0.1", "--dns-command=true"];
    let local = ["--dns-authoritative=127.0.0.1:1", "--dns-resolver=127.0.0.1:1", "--accept=dns"];
    let flags = [&FOLLOW[..], &dns, &local, &["--stop-writers-command=false", "--dry-run"]].concat();
    let plan = pair.run("switchover", &flags).await?;
    ensure!(
        plan.contains_text("--stop-writers-command is not run") && plan.contains_text("shop.test at 127.0.0.1"),
        "{plan:?}"
    );

    // Without --dns-from, the site's address is that of its API server, as in the configured direction.
    let api_server = ["--primary-api-server=127.0.0.3:1", "--dns-command=true", "--accept=dns,api-servers"];
    let by_default = [&FOLLOW[..], &dns[..2], &local[..2], &api_server, &["--dry-run"]].concat();
    let plan = pair.run("switchover", &by_default).await?;
    ensure!(plan.contains_text("shop.test at 127.0.0.3"), "{plan:?}");

    pair.a().wipe().await?;
    services.await_pause(TWO_PRIMARIES).await?;
    ensure!(pair.a().get(&pair.link.keys.role).await?.is_none() && pair.a().get("/price").await?.is_none());
    ensure!(pair.b().get("/price").await?.is_some_and(|kv| kv.value == "3"));
    services.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_synchronizer_waits_for_an_interrupted_rejoin() -> Result<()> {
    let (pair, services) = Fixture::failed_over(ClusterOptions::default(), &FOLLOW).await?;
    pair.a().restart_all().await?;
    // Add an election key that never expires. The rejoin's embedded synchronizer then cannot become the leader, and
    // copies nothing.
    let blocker = [&pair.link.keys.leader_prefix[..], b"blocker"].concat();
    pair.a().put(&blocker, "blocker").await?;
    let backup = format!("--backup={}", pair.folder.path().join("first").display());
    let stopped = pair.run("rejoin", &[&FOLLOW[..], &["--yes", "--timeout=1s", &backup]].concat()).await?;
    ensure!(stopped.code == Some(2), "{stopped:?}");
    pair.a().delete(&blocker).await?;
    services.await_pause("an unfinished rejoin").await?;
    ensure!(pair.a().get("/price").await?.is_some_and(|kv| kv.value == "1"));

    let resumed = pair.rejoin(&FOLLOW, "second").await?;
    ensure!(resumed.contains_text("Continuing with the remaining steps"), "{resumed:?}");
    pair.b().put("/price", "3").await?;
    await_value(pair.a(), b"/price", Some("3")).await?;
    await_verdict(pair.a(), &pair.link).await.with_context(|| services.monitor.tail())?;
    services.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_synchronizer_resumes_after_a_discard() -> Result<()> {
    let (pair, services) = Fixture::failed_over(ClusterOptions::default(), &FOLLOW).await?;
    pair.a().restart_all().await?;
    services.await_pause(TWO_PRIMARIES).await?;
    let cluster = format!("--cluster={}", pair.b().endpoint(0));
    let file = format!("--save-to={}", pair.folder.path().join("b").display());
    pair.change("discard", &[&FOLLOW[..], &[&cluster, &file, "--stop-discarded-command=true"]].concat()).await?;
    await_value(pair.b(), b"/price", Some("1")).await?;
    pair.a().put("/price", "3").await?;
    await_value(pair.b(), b"/price", Some("3")).await?;
    services.stop().await
}
