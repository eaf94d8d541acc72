//! Steady state: every kind of change arrives, in order, whole, and exactly once, whatever dies meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::{Event, Revision, printable};
use etcd_sync_core::etcd::request::{Op, Txn};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_harness::client::Client;
use etcd_sync_harness::compare::{Difference, await_true, dump};
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::{Keys, WAIT_TIMEOUT, default_scope, delete_all, put_all, single};
use etcd_sync_harness::link::{Link, config_keys, history, registry};
use etcd_sync_harness::load::{Writer, WriterOptions};
use etcd_sync_harness::tools::EtcdVersion;

const SYNCED: &str = "Start Sync update";

#[tokio::test]
async fn every_kind_of_change_is_replicated() -> Result<()> {
    changes_arrive(EtcdVersion::V3_6).await
}

#[tokio::test]
async fn every_kind_of_change_is_replicated_on_etcd_3_5() -> Result<()> {
    changes_arrive(EtcdVersion::V3_5).await
}

#[tokio::test]
async fn restart_needs_no_resync_if_the_newest_key_was_deleted_before_the_copy() -> Result<()> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    let keys = config_keys(2);
    put_all(&link.primary, &keys[..1]).await?;
    put_all(&link.primary, &keys[1..]).await?;
    delete_all(&link.primary.client(), &keys[1..]).await?;
    start_streaming(&link).await?.terminate(WAIT_TIMEOUT).await?;

    let daemon = start_streaming(&link).await?;
    // The watch delivers this change after those of the deleted key.
    link.primary.put(keys[0].clone(), "later").await?;
    await_and_verify(&link).await?;
    ensure!(!daemon.lines().iter().any(|line| line.contains("resync")), "{}", daemon.tail());
    Ok(())
}

async fn changes_arrive(version: EtcdVersion) -> Result<()> {
    let link = Link::start(single(version), single(version)).await?;
    put_all(&link.primary, &config_keys(50)).await?;
    let daemon = start_streaming(&link).await?;
    let client = link.primary.client();
    let begin = link.standby.revision().await? + 1;

    // Puts, overwrites, deletes, transactions of all three.
    let random = WriterOptions { per_second: 300.0, changes_per_txn: 8, ..WriterOptions::new(config_keys(300)) };
    let writer = Writer::start(client.clone(), random);
    await_true("the writer has written", WAIT_TIMEOUT, || async { Ok(writer.transactions() >= 200) }).await?;
    link.verify(&Keys::new()).await?;
    ensure!(writer.stop().await?.errors == 0);

    ensure_leased_keys_are_filtered(&link, &client).await?;
    ensure_recreation_is_not_merged(&link, &daemon).await?;
    ensure_transactions_stay_atomic(&link, &daemon, &client).await?;
    await_and_verify(&link).await?;

    // The daemon wrote only its own state and keys in scope, and attached no lease to a copied key.
    for event in history(&link.standby.client(), begin).await? {
        let key = event.key();
        let expected = key.starts_with(b"/registry/configmaps/") || key.starts_with(b"/etcd-sync/");
        ensure!(expected, "the daemon wrote {}", printable(key));
        if let Event::Put(kv) = &event {
            ensure!(kv.lease == 0 || key.starts_with(&link.keys.leader_prefix), "{} has a lease", printable(key));
        }
    }
    Ok(())
}

async fn ensure_leased_keys_are_filtered(link: &Link, client: &Client) -> Result<()> {
    let begin = link.standby.revision().await? + 1;
    let lease = grant_lease(&link.primary).await?;
    let (never, later) = ("/registry/configmaps/apps/leased", "/registry/configmaps/apps/leased-later");
    put_leased(client, never.as_bytes(), lease).await?;
    link.primary.put(later, "plain").await?;
    await_and_verify(link).await?;
    ensure!(link.standby.get(later).await?.is_some());
    put_leased(client, later.as_bytes(), lease).await?;
    await_and_verify(link).await?;
    ensure!(link.standby.get(later).await?.is_none(), "a key that came to hang on a lease stayed");
    // Without its lease, the key is synchronized again.
    link.primary.put(later, "plain again").await?;
    await_and_verify(link).await?;
    ensure!(link.standby.get(later).await?.is_some_and(|kv| kv.value == "plain again"));
    let history = history(&link.standby.client(), begin).await?;
    ensure!(history.iter().all(|event| event.key() != never), "a key on a lease came over for a while");
    Ok(())
}

/// A deletion and a creation of one key stay separate, even in one batch.
async fn ensure_recreation_is_not_merged(link: &Link, daemon: &Daemon) -> Result<()> {
    let key = "/registry/configmaps/apps/reborn";
    link.primary.put(key, "first life").await?;
    link.primary.put(key, "first life, changed").await?;
    await_and_verify(link).await?;
    let first = link.standby.get(key).await?.context("it arrived")?;
    daemon.pause()?;
    // Create a backlog, so that the changes can be batched.
    put_all(&link.primary, &config_keys(20)).await?;
    link.primary.delete(key).await?;
    link.primary.put(key, "second life").await?;
    link.primary.delete(key).await?;
    link.primary.put(key, "third life").await?;
    daemon.resume()?;
    await_and_verify(link).await?;
    let third = link.standby.get(key).await?.context("it arrived again")?;
    ensure!(third.value == "third life");
    ensure!(third.create_revision == third.mod_revision && third.create_revision > first.mod_revision, "{third:?}");
    let lives = history(&link.standby.client(), first.mod_revision + 1).await?;
    let deletions = lives.iter().filter(|event| matches!(event, Event::Delete { .. }) && event.key() == key).count();
    // The short-lived second incarnation may be skipped.
    ensure!((1..=2).contains(&deletions), "{deletions} deletions");
    Ok(())
}

/// The primary changes groups of 20 keys atomically, and no revision of the standby may show a partial group. Seven
/// groups exceed one transaction.
async fn ensure_transactions_stay_atomic(link: &Link, daemon: &Daemon, client: &Client) -> Result<()> {
    const KEYS: usize = 20;
    const GROUPS: usize = 9;
    let begin = link.standby.revision().await? + 1;
    for round in 0..60 {
        // Cover single transactions, a backlog and a burst.
        match round {
            10 => daemon.pause()?,
            40 => daemon.resume()?,
            0..10 => await_and_verify(link).await?,
            _ => {}
        }
        let put = |i| {
            let key = format!("/registry/configmaps/apps/atomic-{}-{i:02}", round % GROUPS).into();
            Op::Put { key, value: format!("round {round}").into(), lease: 0 }
        };
        client.txn(Txn { success: (0..KEYS).map(put).collect(), ..Txn::default() }).await?;
    }
    await_and_verify(link).await?;
    let mut groups: BTreeMap<(Revision, Bytes), Vec<Bytes>> = BTreeMap::new();
    for event in history(&link.standby.client(), begin).await? {
        if let Event::Put(kv) = event
            && kv.key.starts_with(b"/registry/configmaps/apps/atomic-")
        {
            let group = kv.key.slice(..kv.key.len() - 3);
            groups.entry((kv.mod_revision, group)).or_default().push(kv.value);
        }
    }
    ensure!(groups.len() > 10, "only {} groups: nothing was seen of the slow ones", groups.len());
    for ((revision, _), values) in &groups {
        let same = values.iter().collect::<BTreeSet<_>>().len() == 1;
        ensure!(same && values.len() == KEYS, "revision {revision} of the standby shows a part of a transaction");
    }
    Ok(())
}

#[tokio::test]
async fn replication_survives_member_failures() -> Result<()> {
    check_member_failures(EtcdVersion::V3_6).await
}

#[tokio::test]
#[ignore = "runs in make soak"]
async fn replication_survives_member_failures_3_5() -> Result<()> {
    check_member_failures(EtcdVersion::V3_5).await
}

async fn check_member_failures(version: EtcdVersion) -> Result<()> {
    let three = ClusterOptions { version, ..ClusterOptions::three() };
    let link = Link::start(three.clone(), three).await?;
    put_all(&link.primary, &config_keys(20)).await?;
    let daemon = start_streaming(&link).await?;
    let random = WriterOptions { per_second: 60.0, changes_per_txn: 4, ..WriterOptions::new(config_keys(200)) };
    let writer = Writer::start(link.primary.client(), random);
    // Kill each member in turn, to include the one that the daemon uses.
    for member in 0..3 {
        link.primary.kill_member(member)?;
        link.standby.kill_member(member)?;
        let before = writer.transactions();
        await_true("the primary takes writes again", WAIT_TIMEOUT, || async {
            Ok(writer.transactions() > before + 20)
        })
        .await?;
        let head = link.primary.revision().await?;
        link.await_checkpoint_reaches(head, WAIT_TIMEOUT)
            .await
            .with_context(|| format!("without member {member}: {}", daemon.tail()))?;
        tokio::try_join!(link.primary.restart_member(member), link.standby.restart_member(member))?;
    }
    writer.stop().await?;
    await_and_verify(&link).await?;
    ensure!(daemon.exited()?.is_none(), "the daemon ended");
    let leads = daemon.lines().iter().filter(|line| line.contains("Acquired leader lease")).count();
    ensure!(leads == 1, "it lost its leadership over one dead member:\n{}", daemon.tail());
    Ok(())
}

/// Revisions of 1,000 changes exceed one transaction of the standby. Covers puts, a deletion by prefix and a revoked
/// lease.
#[tokio::test]
async fn huge_revisions_are_replicated_completely() -> Result<()> {
    let link = Link::start(huge_primary(), single(EtcdVersion::V3_6)).await?;
    put_all(&link.primary, &config_keys(5)).await?;
    let daemon = start_streaming(&link).await?;
    let client = link.primary.client();
    let begin = link.standby.revision().await? + 1;
    let written = put_at_once(&client, 1000, "one").await?;
    await_and_verify(&link).await?;
    let lease = grant_lease(&link.primary).await?;
    let leased = |i: usize| Op::Put { key: huge_key(2000 + i), value: "leased".into(), lease };
    client.txn(Txn { success: (0..1000).map(leased).collect(), ..Txn::default() }).await?;
    let gone = link.primary.etcdctl(&["del", "--prefix", "/registry/configmaps/huge/k-0"]).await?;
    ensure!(gone.trim() == "1000", "{gone}");
    await_and_verify(&link).await?;
    link.primary.etcdctl(&["lease", "revoke", &format!("{lease:x}")]).await?;
    await_and_verify(&link).await?;
    put_all(&link.primary, &config_keys(7)).await?;
    await_and_verify(&link).await?;

    let events = history(&link.standby.client(), begin).await?;
    let (mut puts, mut deletes) = (0, 0);
    for event in events.iter().filter(|event| event.key().starts_with(b"/registry/configmaps/huge/")) {
        match event {
            Event::Put(_) => puts += 1,
            Event::Delete { .. } => deletes += 1,
        }
    }
    ensure!((puts, deletes) == (1000, 1000), "{puts} puts and {deletes} deletions of 1,000 each");
    let inside = link.checkpoints(&events)?.into_iter().filter(|(_, record)| record.offset > 0);
    ensure!(
        inside.clone().any(|(_, record)| record.revision == PrimaryRevision(written)),
        "the record never stood inside the revision"
    );
    drop(daemon);
    Ok(())
}

/// After a kill inside a revision, the daemon resumes at the exact offset.
#[tokio::test]
#[ignore = "runs in make soak"]
async fn huge_revision_is_applied_once_despite_kill() -> Result<()> {
    const KEYS: usize = 5000;
    let link = Link::start(huge_primary(), single(EtcdVersion::V3_6)).await?;
    put_all(&link.primary, &config_keys(5)).await?;
    let client = link.primary.client();
    let mut daemon = start_streaming(&link).await?;
    let begin = link.standby.revision().await? + 1;
    let mut inside = 0;
    for round in 0..6 {
        let deletes = round % 2 == 1;
        let kill = kill_mid_revision(&link, &daemon);
        let write = async {
            if deletes {
                delete_prefix(&link.primary).await
            } else {
                put_at_once(&client, KEYS, &format!("round {round}")).await
            }
        };
        let (revision, ()) = tokio::try_join!(write, kill)?;
        let record = link.checkpoint().await?.context("there is a record")?;
        inside += usize::from(record.revision == PrimaryRevision(revision) && record.offset > 0);
        link.expire_leader().await?;
        // This mass deletion is intended.
        daemon = link.daemon(&["--brake-keys=0", "--brake-resource-keys=0"])?;
        await_and_verify(&link).await.with_context(|| format!("round {round}"))?;
    }
    ensure!(inside >= 2, "only {inside} of 6 kills fell into the revision");
    // Each key must have been created exactly three times and deleted exactly three times.
    let mut puts: BTreeMap<Bytes, (usize, usize)> = BTreeMap::new();
    for event in history(&link.standby.client(), begin).await? {
        if event.key().starts_with(b"/registry/configmaps/huge/") {
            let count = puts.entry(event.key().clone()).or_default();
            match event {
                Event::Put(_) => count.0 += 1,
                Event::Delete { .. } => count.1 += 1,
            }
        }
    }
    ensure!(puts.len() == KEYS);
    let wrong = puts.iter().find(|(_, count)| **count != (3, 3));
    if let Some((key, count)) = wrong {
        bail!("{} was put and deleted {count:?} times instead of 3 and 3", printable(key));
    }
    let log = daemon.lines().join("\n");
    ensure!(!log.contains("resync"), "{log}");
    Ok(())
}

/// Covers the first sync and streaming. Values that are too large for the standby must be logged.
#[tokio::test]
async fn values_near_size_limit_are_copied_or_reported_as_too_large() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let mut random = Random::new(9);
    let mut too_large = Vec::new();
    for when in ["before", "after"] {
        let key = |what: &str| format!("/registry/configmaps/apps/{when}-{what}");
        link.primary.put(key("large"), random.text(1_400_000)).await?;
        too_large.push(Bytes::from(key("largest")));
        let size = put_largest(&link.primary, &key("largest"), &mut random).await?;
        ensure!(size > 1_500_000, "the primary takes only {size} bytes");
        link.primary.put(key("small"), "one").await?;
        if when == "before" {
            let daemon = link.daemon(&[])?;
            daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
            ensure_copied_or_logged(&link, &daemon, &too_large).await?;
            daemon.terminate(WAIT_TIMEOUT).await?;
        }
    }
    let daemon = link.daemon(&[])?;
    ensure_copied_or_logged(&link, &daemon, &too_large[1..]).await?;
    link.primary.put("/registry/configmaps/apps/afterwards", "still alive").await?;
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    ensure!(link.standby.get("/registry/configmaps/apps/afterwards").await?.is_some());
    Ok(())
}

/// Checks that each of `keys` was copied or logged as too large, and that all other keys were copied.
async fn ensure_copied_or_logged(link: &Link, daemon: &Daemon, keys: &[Bytes]) -> Result<()> {
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    let (primary, standby) = (link.primary.client(), link.standby.client());
    let difference =
        Difference::between(&dump(&primary, &registry(), 0).await?, &dump(&standby, &registry(), 0).await?);
    println!("after a value near the limit: {difference}");
    ensure!(difference.surplus.is_empty(), "{difference}");
    // A key that could not be overwritten keeps its old value.
    for key in difference.missed.iter().chain(&difference.mismatched) {
        let name = printable(key);
        let reports_too_large =
            |line: &String| line.contains("its value is too large for a transaction") && line.contains(&name);
        // Earlier keys were logged by the previous daemon.
        ensure!(!keys.contains(key) || daemon.lines().iter().any(reports_too_large), "{name} is missed and not named");
        ensure!(name.ends_with("-largest"), "{name} is missed");
    }
    Ok(())
}

#[tokio::test]
async fn unusual_keys_are_replicated() -> Result<()> {
    let link = Link::start(single(EtcdVersion::V3_6), single(EtcdVersion::V3_6)).await?;
    let long = format!("/registry/configmaps/apps/{}", "x".repeat(1024));
    let odd: Vec<&[u8]> = vec![
        b"/registry/\x00",
        b"/registry/\xff",
        b"/registry/\xff\xff\xff",
        b"/registry/configmaps/apps/\x00zero\x00",
        b"/registry/configmaps/apps/\xc3\x28 not utf-8",
        b"/registry/configmaps/apps/a b\n\"'\\",
        b"/registry/configmaps//",
        b"/registry///",
        "/registry/configmaps/apps/größe-🦀".as_bytes(),
        long.as_bytes(),
    ];
    let scope = default_scope()?;
    ensure!(odd.iter().all(|key| scope.in_scope(key)), "the test asks for keys out of scope");
    // Write half of the keys before the first sync, and the rest during streaming.
    put_all(&link.primary, &odd[..5]).await?;
    let daemon = start_streaming(&link).await?;
    ensure!(link.verify(&Keys::new()).await?.keys.len() == 5);
    put_all(&link.primary, &odd).await?;
    link.primary.put("/registry/configmaps/apps/empty", "").await?;
    // Just outside of the prefix.
    put_all(&link.primary, &[&b"/registry"[..], b"/registry0", b"/registr\xff"]).await?;
    await_and_verify(&link).await?;
    ensure!(link.standby.get("/registry/configmaps/apps/empty").await?.is_some_and(|kv| kv.value.is_empty()));
    for outside in ["/registry", "/registry0"] {
        ensure!(link.standby.get(outside).await?.is_none(), "{outside} came over");
    }
    for key in &odd {
        link.primary.delete(key).await?;
    }
    await_and_verify(&link).await?;
    ensure!(link.verify(&Keys::new()).await?.keys.len() == 1);
    drop(daemon);
    Ok(())
}

async fn start_streaming(link: &Link) -> Result<Daemon> {
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    Ok(daemon)
}

/// Waits for the primary's present revision, then compares. The standby has nothing of its own in these tests.
async fn await_and_verify(link: &Link) -> Result<()> {
    link.await_checkpoint_reaches(link.primary.revision().await?, WAIT_TIMEOUT).await?;
    link.verify(&Keys::new()).await.map(drop)
}

/// A primary whose transactions may hold any number of operations.
fn huge_primary() -> ClusterOptions {
    ClusterOptions { extra_args: vec!["--max-txn-ops=10000".to_owned()], ..single(EtcdVersion::V3_6) }
}

fn huge_key(i: usize) -> Bytes {
    format!("/registry/configmaps/huge/k-{i:04}").into()
}

async fn put_at_once(client: &Client, count: usize, value: &str) -> Result<Revision> {
    let put = |i| Op::Put { key: huge_key(i), value: format!("{value}, key {i}").into(), lease: 0 };
    Ok(client.txn(Txn { success: (0..count).map(put).collect(), ..Txn::default() }).await?.revision)
}

async fn delete_prefix(cluster: &Cluster) -> Result<Revision> {
    cluster.etcdctl(&["del", "--prefix", "/registry/configmaps/huge/"]).await?;
    cluster.revision().await
}

/// Kills the daemon as soon as the checkpoint is inside a revision.
async fn kill_mid_revision(link: &Link, daemon: &Daemon) -> Result<()> {
    let client = link.standby.client();
    let from = link.standby.revision().await? + 1;
    let mut watch = client.watch(etcd_sync_core::etcd::kv::KeyRange::prefix(&link.keys.checkpoint), from).await?;
    loop {
        let next = tokio::time::timeout(WAIT_TIMEOUT, watch.next()).await.context("the record does not move")?;
        for event in next? {
            let Event::Put(kv) = event else { continue };
            if Checkpoint::decode(&kv.value)?.offset > 0 {
                return daemon.kill();
            }
        }
    }
}

async fn grant_lease(cluster: &Cluster) -> Result<i64> {
    let printed = cluster.etcdctl(&["lease", "grant", "600"]).await?;
    let id = printed.split(' ').nth(1).with_context(|| format!("no lease in {printed:?}"))?;
    i64::from_str_radix(id, 16).context("a lease's id is hexadecimal")
}

async fn put_leased(client: &Client, key: &[u8], lease: i64) -> Result<()> {
    let put = Op::Put { key: Bytes::copy_from_slice(key), value: "leased".into(), lease };
    client.txn(Txn { success: vec![put], ..Txn::default() }).await?;
    Ok(())
}

/// Writes the largest value that the cluster accepts, found by binary search.
async fn put_largest(cluster: &Cluster, key: &str, random: &mut Random) -> Result<usize> {
    let (mut taken, mut refused) = (1_000_000, 1_600_000);
    while refused - taken > 1 {
        let middle = (taken + refused) / 2;
        match cluster.put(key, random.text(middle)).await {
            Ok(_) => taken = middle,
            Err(_) => refused = middle,
        }
    }
    Ok(taken)
}
