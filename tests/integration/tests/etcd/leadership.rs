//! Only one synchronizer writes at a time, none writes to a promoted standby, and a failed leader is replaced.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::{Event, Revision};
use etcd_sync_core::link::state::{Checkpoint, ROLE_PRIMARY};
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::STATE_ROOT;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, run_command};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, await_ready, config_keys};
use etcd_sync_harness::load::{Writer, WriterOptions};
use etcd_sync_pair::Side;

const ELECTED_MESSAGE: &str = "Acquired leader lease";
/// For tests that wait for lease expiry. Twice the minimum TTL, to tolerate stalls.
const SHORT_TTL: &[&str] = &["--leader-ttl=10s"];
/// The maximum TTL, so that lease expiry cannot be mistaken for a handover.
const LONG_TTL: &[&str] = &["--leader-ttl=60s"];
/// Handover timeout, shorter than the maximum TTL.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(45);

/// A link in use: some data, a writer on the primary, a leader that has caught up, and a candidate that waits.
struct Fixture {
    link: Link,
    writer: Writer,
    leader: Daemon,
    candidate: Daemon,
}

impl Fixture {
    async fn start() -> Result<Fixture> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let keys = config_keys(40);
        for key in &keys {
            link.primary.put(key, "first").await?;
        }
        let writer = Writer::start(
            link.primary.client(),
            WriterOptions { per_second: 200.0, changes_per_txn: 3, ..WriterOptions::new(keys) },
        );
        let leader = link.daemon(SHORT_TTL)?;
        leader.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?;
        let candidate = link.daemon(SHORT_TTL)?;
        candidate.wait_line("waiting behind another leader", WAIT_TIMEOUT).await?;
        leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        Ok(Fixture { link, writer, leader, candidate })
    }

    /// Waits for a checkpoint of this epoch.
    async fn await_epoch(&self, epoch: Revision) -> Result<()> {
        await_until("the new leader's epoch is in the checkpoint", WAIT_TIMEOUT, || async {
            let found = self.link.checkpoint().await?.context("there is a checkpoint")?.epoch;
            Ok((found != StandbyRevision(epoch)).then(|| format!("epoch {found}, not {epoch}")))
        })
        .await
    }

    /// Stops the writer, waits until both sides are equal, and returns the history of the checkpoint.
    async fn finish_and_read_checkpoints(self) -> Result<Vec<(Revision, Checkpoint)>> {
        ensure!(self.writer.stop().await?.errors == 0, "the writer had trouble");
        self.link.await_equal(WAIT_TIMEOUT).await?;
        let history = self.link.standby_history(1).await?;
        let records = self.link.checkpoints(&history)?;
        assert_one_writer(&records);
        Ok(records)
    }
}

/// Asserts that epochs never decrease, and that no checkpoint is skipped, repeated or forked.
fn assert_one_writer(records: &[(Revision, Checkpoint)]) {
    for [(_, before), (revision, after)] in records.array_windows() {
        assert!(after.epoch >= before.epoch, "at {revision}: epoch {} after {}", after.epoch, before.epoch);
        assert_eq!(after.writes, before.writes + 1, "at {revision}");
        assert!(after.revision >= before.revision, "at {revision}: {after:?} after {before:?}");
    }
}

fn epochs(records: &[(Revision, Checkpoint)]) -> Vec<Revision> {
    let mut epochs: Vec<Revision> = records.iter().map(|(_, record)| record.epoch.get()).collect();
    epochs.dedup();
    epochs
}

/// Parses the epoch from the log line of an election.
fn epoch_of(line: &str) -> Result<Revision> {
    let text = line.split_once("epoch=").context("the line names an epoch")?.1;
    Ok(text.split_whitespace().next().unwrap_or_default().parse()?)
}

#[tokio::test]
async fn of_two_daemons_one_writes_and_the_other_takes_over_when_it_is_killed() -> Result<()> {
    let fixture = Fixture::start().await?;
    let first = epoch_of(&fixture.leader.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    await_until("the link works for a while", WAIT_TIMEOUT, || async {
        let writes = fixture.link.checkpoint().await?.context("there is a checkpoint")?.writes;
        Ok((writes < 30).then(|| format!("{writes} records")))
    })
    .await?;
    // The candidate logs this too, because operators may read the log of any pod.
    fixture.candidate.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    assert!(!fixture.candidate.lines().iter().any(|line| line.contains(ELECTED_MESSAGE)), "two leaders");
    let candidates = fixture.link.candidates().await?;
    assert_eq!(candidates.len(), 2);
    assert_eq!(candidates[0].create_revision, first);

    let killed = Instant::now();
    fixture.leader.kill()?;
    let second = epoch_of(&fixture.candidate.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    println!("took over {:?} after SIGKILL", killed.elapsed());
    assert!(second > first);
    fixture.await_epoch(second).await?;

    let old = fixture.link.daemon(SHORT_TTL)?;
    old.wait_line("waiting behind another leader", WAIT_TIMEOUT).await?;
    let records = fixture.finish_and_read_checkpoints().await?;
    assert_eq!(epochs(&records), [first, second]);
    assert!(
        records.iter().filter(|(_, record)| record.epoch == StandbyRevision(first)).count() > 20,
        "the first leader did little"
    );
    Ok(())
}

#[tokio::test]
async fn a_paused_leader_commits_nothing_when_it_resumes() -> Result<()> {
    let fixture = Fixture::start().await?;
    let first = epoch_of(&fixture.leader.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    fixture.leader.pause()?;
    let second = epoch_of(&fixture.candidate.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    fixture.await_epoch(second).await?;
    let mark = fixture.leader.mark();
    fixture.leader.resume()?;
    fixture.leader.wait_line_from(mark, "no longer the leader", WAIT_TIMEOUT).await?;
    fixture.leader.wait_line_from(mark, "waiting behind another leader", WAIT_TIMEOUT).await?;
    await_ready(&fixture.leader, 200, "standing by", WAIT_TIMEOUT).await?;
    assert_eq!(fixture.leader.metric("etcd_sync_role{role=\"candidate\"}").await, Some(1.0));
    // The former leader is elected again when its successor exits.
    let mark = fixture.leader.mark();
    assert!(fixture.candidate.terminate(WAIT_TIMEOUT).await?.success());
    let third = epoch_of(&fixture.leader.wait_line_from(mark, ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    fixture.await_epoch(third).await?;
    assert_eq!(epochs(&fixture.finish_and_read_checkpoints().await?), [first, second, third]);
    Ok(())
}

/// The lease stays valid, so only the fence detects the deleted election key.
#[tokio::test]
async fn leader_whose_election_key_is_deleted_writes_nothing_until_reelected() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let keys = config_keys(40);
    link.primary.put(&keys[0], "first").await?;
    let options = WriterOptions { per_second: 200.0, ..WriterOptions::new(keys) };
    let writer = Writer::start(link.primary.client(), options);
    let daemon = link.daemon(LONG_TTL)?;
    let first = epoch_of(&daemon.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let mark = daemon.mark();
    let deleted = link.standby.delete(&link.candidates().await?[0].key).await?;
    daemon.wait_line_from(mark, "no longer the leader", WAIT_TIMEOUT).await?;
    let second = epoch_of(&daemon.wait_line_from(mark, ELECTED_MESSAGE, WAIT_TIMEOUT).await?)?;
    writer.stop().await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let records = link.checkpoints(&link.standby_history(1).await?)?;
    assert_one_writer(&records);
    assert_eq!(epochs(&records), [first, second]);
    let late =
        records.iter().filter(|(revision, record)| *revision > deleted && record.epoch == StandbyRevision(first));
    assert_eq!(late.count(), 0, "records of an epoch that was over");
    Ok(())
}

#[tokio::test]
async fn a_reelected_leader_stops_renewing_its_old_lease() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let key = &config_keys(1)[0];
    link.primary.put(key, "first").await?;
    let daemon = link.daemon(SHORT_TTL)?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.standby.delete(&link.candidates().await?[0].key).await?;
    link.primary.put(key, "second").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_until("the old lease expires", WAIT_TIMEOUT, || async {
        let expired = link.standby.metric("etcd_debugging_server_lease_expired_total").await?;
        Ok((expired == 0.0).then(|| daemon.tail()))
    })
    .await?;
    Ok(())
}

#[tokio::test]
async fn a_leader_asked_to_stop_hands_over_at_once() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let keys = config_keys(40);
    link.primary.put(&keys[0], "first").await?;
    let options = WriterOptions { per_second: 200.0, ..WriterOptions::new(keys) };
    let writer = Writer::start(link.primary.client(), options);
    let leader = link.daemon(LONG_TTL)?;
    leader.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    let candidate = link.daemon(LONG_TTL)?;
    candidate.wait_line("waiting behind another leader", WAIT_TIMEOUT).await?;
    let leader_key = link.candidates().await?[0].key.clone();

    let requested_at = Instant::now();
    let status = leader.terminate(WAIT_TIMEOUT).await?;
    let ended = requested_at.elapsed();
    assert!(link.standby.get(&leader_key).await?.is_none(), "the leader's key is still there");
    candidate.wait_line(ELECTED_MESSAGE, HANDOVER_TIMEOUT.saturating_sub(requested_at.elapsed())).await?;
    println!("ended after {ended:?}, the other led after {:?}", requested_at.elapsed());
    assert_eq!(status.code(), Some(0), "{}", leader.tail());
    assert!(leader.lines().last().is_some_and(|line| line.contains("stopped")), "{}", leader.tail());

    writer.stop().await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let records = link.checkpoints(&link.standby_history(1).await?)?;
    assert_one_writer(&records);
    assert_eq!(epochs(&records).len(), 2);
    Ok(())
}

/// Rolling restarts end candidates too: the next in line must not wait for the lease of one that is gone.
#[tokio::test]
async fn terminated_candidate_does_not_delay_election() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put(&config_keys(1)[0], "first").await?;
    let leader = link.daemon(LONG_TTL)?;
    leader.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?;
    let candidates = [link.daemon(LONG_TTL)?, link.daemon(LONG_TTL)?];
    for candidate in &candidates {
        candidate.wait_line("waiting behind another leader", WAIT_TIMEOUT).await?;
    }
    let [gone, next] = candidates;
    assert_eq!(gone.terminate(WAIT_TIMEOUT).await?.code(), Some(0));
    assert_eq!(link.candidates().await?.len(), 2);
    let requested_at = Instant::now();
    leader.terminate(WAIT_TIMEOUT).await?;
    next.wait_line(ELECTED_MESSAGE, HANDOVER_TIMEOUT.saturating_sub(requested_at.elapsed())).await?;
    Ok(())
}

/// The keys of all events, except election keys.
fn written_keys(link: &Link, history: &[Event]) -> Vec<String> {
    let election = |event: &&Event| !event.key().starts_with(&link.keys.leader_prefix);
    history.iter().filter(election).map(|event| etcd_sync_core::etcd::kv::printable(event.key())).collect()
}

#[tokio::test]
async fn after_a_promotion_nothing_is_written_any_more() -> Result<()> {
    let fixture = Fixture::start().await?;
    let leader_mark = fixture.leader.mark();
    let promoted = fixture.link.standby.put(&fixture.link.keys.role, ROLE_PRIMARY).await?;
    let line = fixture.leader.wait_line_from(leader_mark, "It was promoted", WAIT_TIMEOUT).await?;
    assert!(line.contains("ERROR") && line.contains("reason=\"promoted\""), "{line}");
    await_ready(&fixture.leader, 503, "It was promoted", WAIT_TIMEOUT).await?;
    assert_eq!(fixture.leader.metric("etcd_sync_paused").await, Some(1.0));
    // The leader retried, read the role again and was refused.
    fixture.leader.wait_line_from(leader_mark, "serves users now", WAIT_TIMEOUT).await?;
    let (status, _) = fixture.leader.http("/healthz").await?;
    assert_eq!(status, 200);
    // The next leader writes nothing either.
    fixture.leader.kill()?;
    fixture.candidate.wait_line(ELECTED_MESSAGE, WAIT_TIMEOUT).await?;
    await_ready(&fixture.candidate, 503, "It was promoted", WAIT_TIMEOUT).await?;
    assert_eq!((fixture.leader.exited()?.is_some(), fixture.candidate.exited()?), (true, None));

    assert!(fixture.writer.stop().await?.transactions > 0);
    let history = fixture.link.standby_history(promoted + 1).await?;
    assert_eq!(written_keys(&fixture.link, &history), Vec::<String>::new());
    assert!(!fixture.link.difference().await?.is_empty(), "the primary wrote nothing that could have been copied");
    Ok(())
}

#[tokio::test]
async fn a_daemon_started_against_a_promoted_standby_writes_nothing() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/team-a/new", "1").await?;
    let promoted = link.standby.put(&link.keys.role, ROLE_PRIMARY).await?;
    let daemon = link.daemon(SHORT_TTL)?;
    await_ready(&daemon, 503, "It was promoted and serves users now", WAIT_TIMEOUT).await?;
    daemon.wait_line("paused: the role of this standby is", WAIT_TIMEOUT).await?;
    assert!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.tail());
    let history = link.standby_history(promoted + 1).await?;
    assert_eq!(written_keys(&link, &history), Vec::<String>::new());
    assert!(!history.is_empty(), "it took part in no election");
    Ok(())
}

#[tokio::test]
async fn replication_resumes_after_a_deleted_role_is_restored() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/team-a/old", "1").await?;
    let daemon = link.daemon(SHORT_TTL)?;
    link.await_equal(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.delete(&link.keys.role).await?;
    link.standby.put(&link.keys.role, "standby").await?;
    // The repair of this deletion shows that the daemon has read the standby's history beyond the role's changes.
    link.standby.delete("/registry/configmaps/team-a/old").await?;
    let daemon = link.daemon(SHORT_TTL)?;
    await_until("the key is repaired", WAIT_TIMEOUT, || async {
        Ok((!link.difference().await?.is_empty()).then(|| daemon.tail()))
    })
    .await?;
    assert!(!daemon.lines().concat().contains("no role at all"), "{}", daemon.tail());
    Ok(())
}

#[tokio::test]
async fn standby_is_refused_as_source() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/team-a/new", "1").await?;
    link.primary.put(&link.keys.role, "standby").await?;
    link.primary.put("/etcd-sync/other/scope", r#"{"format":1,"prefixes":["/other/"]}"#).await?;
    let daemon = link.daemon(SHORT_TTL)?;
    await_ready(&daemon, 503, "the primary is itself a standby (pair other)", WAIT_TIMEOUT).await?;
    let line = daemon.wait_line("itself a standby", WAIT_TIMEOUT).await?;
    assert!(line.contains("--primary-endpoints") && line.contains("reason=\"primary_is_standby\""), "{line}");
    let history = link.standby_history(1).await?;
    let others = history.iter().filter(|event| !event.key().starts_with(STATE_ROOT)).count();
    assert_eq!((others, link.checkpoint().await?), (0, None));
    // Unlinking removes the standby role.
    let mut args = vec!["unlink".to_owned(), "other".to_owned(), "--yes".to_owned()];
    args.extend(link.primary.flags(Side::Standby));
    let unlinked = run_command(&args).await?;
    ensure!(unlinked.code == Some(0), "{unlinked:?}");
    link.await_equal(WAIT_TIMEOUT).await
}

/// Another name for the link must not make a cluster that serves users a standby again.
#[tokio::test]
async fn new_link_does_not_write_to_promoted_or_demoted_cluster() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/team-a/new", "1").await?;
    for role in ["primary", "demoted:0123456789abcdef"] {
        let promoted = link.standby.put(&link.keys.role, role).await?;
        let daemon = link.daemon(&[SHORT_TTL[0], "--link=new"])?;
        await_ready(&daemon, 503, "It was promoted and serves users now", WAIT_TIMEOUT).await?;
        assert!(daemon.terminate(WAIT_TIMEOUT).await?.success(), "{}", daemon.tail());
        let history = link.standby_history(promoted + 1).await?;
        let others = history.iter().filter(|event| !event.key().starts_with(STATE_ROOT)).count();
        assert_eq!((others, link.checkpoint().await?), (0, None));
    }
    Ok(())
}

/// Two synchronizers start concurrently in opposite directions. At most one proceeds, and there is no write loop.
#[tokio::test]
async fn opposite_links_started_together_do_not_loop() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for cluster in [&link.primary, &link.standby] {
        cluster.put("/registry/configmaps/apps/one", "one").await?;
    }
    let back = [link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat();
    let daemons = [link.daemon(&[])?, Daemon::start(&back, &[])?];
    let ends = ["the primary is itself a standby", "this cluster serves users, and the other one is its standby"];
    await_until("one of them waits", WAIT_TIMEOUT, || async {
        let (mut bodies, mut any) = (Vec::new(), false);
        for daemon in &daemons {
            let (_, body) = daemon.http("/readyz").await?;
            any |= ends.iter().any(|words| body.contains(words));
            bodies.push(body);
        }
        Ok((!any).then(|| bodies.join("; ")))
    })
    .await?;
    // Once the winner streams, only election keys and progress are written.
    link.primary.put("/registry/configmaps/apps/one", "two").await?;
    let before = (link.primary.revision().await?, link.standby.revision().await?);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let after = (link.primary.revision().await?, link.standby.revision().await?);
    ensure!(after.0 - before.0 < 60 && after.1 - before.1 < 60, "from {before:?} to {after:?} in 3 s");
    Ok(())
}

/// A change of the primary's role does not interrupt streaming by itself, so the synchronizer must check the role.
#[tokio::test]
async fn a_primary_that_becomes_a_standby_is_noticed_while_streaming() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/one", "one").await?;
    let daemon = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    link.primary.put(&link.keys.role, "standby").await?;
    await_ready(&daemon, 503, "the primary is itself a standby (pair none on record)", WAIT_TIMEOUT).await?;
    link.primary.put("/registry/configmaps/apps/one", "two").await?;
    assert!(!link.difference().await?.is_empty(), "it streams on");
    link.primary.delete(&link.keys.role).await?;
    link.await_equal(WAIT_TIMEOUT).await
}

const SECOND: &str = "--link=second";

#[tokio::test]
async fn of_two_links_with_the_same_keys_the_second_is_refused() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/one", "one").await?;
    let first = link.daemon(&[])?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let second = link.daemon(&[SECOND, "--prefix=/registry/configmaps/"])?;
    let refused = "already receives keys below /registry/configmaps/ through the pair default";
    await_ready(&second, 503, refused, WAIT_TIMEOUT).await?;
    let line = second.wait_line(refused, WAIT_TIMEOUT).await?;
    assert!(line.contains("ERROR") && line.contains("etcd-sync unlink default"), "{line}");
    for key in ["scope", "checkpoint"] {
        assert!(link.standby.get(format!("/etcd-sync/second/{key}")).await?.is_none(), "{key}");
    }
    let plan = link.run("plan", &[SECOND]).await?;
    assert!(plan.contains_text("through the pair default. Two pairs"), "{plan:?}");
    // The first link is unaffected, even after a restart.
    assert!(first.terminate(WAIT_TIMEOUT).await?.success());
    let first = link.daemon(&["--exclude-namespace=other"])?;
    link.primary.put("/registry/configmaps/apps/one", "two").await?;
    link.await_equal(WAIT_TIMEOUT).await?;

    assert!(first.terminate(WAIT_TIMEOUT).await?.success());
    let mut args = vec!["unlink".to_owned(), "default".to_owned(), "--yes".to_owned()];
    args.extend(link.standby.flags(Side::Standby));
    let unlinked = run_command(&args).await?;
    ensure!(unlinked.code == Some(0), "{unlinked:?}");
    second.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok(())
}

#[tokio::test]
async fn links_with_disjoint_prefixes_run_concurrently() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/one", "one").await?;
    link.primary.put("/other/configmaps/apps/one", "one").await?;
    let daemons = [link.daemon(&[])?, link.daemon(&[SECOND, "--prefix=/other/"])?];
    for daemon in &daemons {
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    }
    let [first, second] = daemons;
    // If scopes overlap later, the link that widened its scope is refused.
    assert!(second.terminate(WAIT_TIMEOUT).await?.success());
    let second = link.daemon(&[SECOND, "--prefix=/other/", "--prefix=/registry/"])?;
    await_ready(&second, 503, "already receives keys below /registry/ through the pair default", WAIT_TIMEOUT).await?;
    assert!(first.terminate(WAIT_TIMEOUT).await?.success());
    let first = link.daemon(&["--deletion-limit-count=7"])?;
    first.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
    Ok(())
}

/// Both links check for overlap before either has written.
#[tokio::test]
async fn only_one_of_two_overlapping_links_started_together_runs() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    link.primary.put("/registry/configmaps/apps/one", "one").await?;
    let daemons = [link.daemon(&[])?, link.daemon(&[SECOND])?];
    await_until("one link runs and one is refused", WAIT_TIMEOUT, || async {
        let mut bodies = Vec::new();
        for daemon in &daemons {
            bodies.push(daemon.http("/readyz").await?.1);
        }
        let refused = bodies.iter().filter(|body| body.contains("Two pairs with the same keys")).count();
        let ready = bodies.iter().filter(|body| body.contains("caught up")).count();
        Ok(((refused, ready) != (1, 1)).then(|| bodies.join("; ")))
    })
    .await
}

#[tokio::test]
async fn a_leader_does_not_wait_for_its_own_lease_after_a_standby_outage() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let key = &config_keys(1)[0];
    link.primary.put(key, "first").await?;
    let daemon = link.daemon(&["--leader-ttl=25s"])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;

    link.standby.kill_all()?;
    daemon.wait_line("no longer the leader", WAIT_TIMEOUT).await?;
    link.primary.put(key, "second").await?;
    link.standby.restart_all().await?;
    link.await_equal(WAIT_TIMEOUT).await?;

    let expired = link.standby.metric("etcd_debugging_server_lease_expired_total").await?;
    ensure!(expired == 0.0, "the old lease expired instead of being revoked: {}", daemon.tail());
    Ok(())
}
