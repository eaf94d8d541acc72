//! Stored values stay through resyncs, compactions and promotions.

use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::data::Random;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::soak;

use super::restore::{ensure_primary_equals, snapshot};
use super::*;
use crate::advice::shell_words;

const SEGMENTS: &[u8] = b"/etcd-sync/default/undo-log/segments/";

async fn compact(cluster: &Cluster) -> Result<()> {
    for value in ["one", "two"] {
        cluster.put("/registry/leases/kube-system/holder", value).await?;
    }
    cluster.compact(cluster.revision().await?).await
}

async fn damage(link: &Link, keys: &[String], random: &mut Random) -> Result<()> {
    let deleted = &keys[random.range(0..keys.len())];
    let edited = &keys[random.range(0..keys.len())];
    link.primary.delete(deleted).await?;
    link.primary.put(edited, object(edited, &random.range(0..1_000_000).to_string())).await.map(drop)
}

#[tokio::test]
async fn every_moment_can_be_restored_after_stops_and_compactions_of_either_cluster() -> Result<()> {
    let keys = config_maps("shop", 60);
    let (link, mut daemon) = start_link(&keys, &[]).await?;
    let mut random = Random::new(soak::seed()?);
    let mut moments = Vec::new();
    let first = random.range(0..3);
    for round in 0..soak::rounds(3, 12) {
        moments.push((to_now(&link).await?, snapshot(&link).await?));
        damage(&link, &keys, &mut random).await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        daemon.terminate(WAIT_TIMEOUT).await?;
        damage(&link, &keys, &mut random).await?;
        let both = [&link.primary, &link.standby];
        for cluster in [&both[..1], &both[1..], &both][(first + round) % 3] {
            compact(cluster).await?;
        }
        daemon = link.daemon(&[])?;
        link.await_equal(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        await_recording(&link).await?;
    }
    // Only the stored segments have the values after this.
    link.standby.compact(await_stored(&link).await?).await?;
    link.primary.compact(link.primary.revision().await?).await?;
    for (to, expected) in moments.iter().rev() {
        let output = run_in_pod(&link, &["rewind", "restore", to, "--revert-edits"]).await?;
        ensure!(output.code == Some(0), "{output:?}\n{}", head(&link).await?);
        // A restore deletes nothing, so keys that were created again stay.
        let expected = snapshot(&link).await?.into_iter().chain(expected.clone()).collect();
        ensure_primary_equals(&link, &expected).await.with_context(|| format!("{output:?}"))?;
    }
    Ok(())
}

#[tokio::test]
async fn real_gap_keeps_the_known_values_and_calls_the_rest_unknown() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, daemon) = start_link(&keys, &[]).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&keys[0]).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    // Putting this head back stands for a leader that was killed before it stored the next deletion.
    let stored = link.standby.get(HEAD).await?.context("there is no head")?;
    link.primary.delete(&keys[1]).await?;
    let daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    link.standby.put(HEAD, stored.value).await?;
    tokio::try_join!(compact(&link.primary), compact(&link.standby))?;
    let _daemon = link.daemon(&[])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    await_stored(&link).await?;

    let output = rewind(&link, "restore", &[&to, "--yes"]).await?;
    ensure!(output.code == Some(1) && output.contains_text("the rest is unknown"), "{output:?}");
    ensure!(link.primary.get(&keys[0]).await?.is_some() && link.primary.get(&keys[1]).await?.is_none());
    let refused = run_in_pod(&link, &["failover", &to]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("before the undo log begins"), "{refused:?}");
    Ok(())
}

#[tokio::test]
async fn secret_that_gitops_has_replaced_can_be_restored_after_the_brake_releases_itself() -> Result<()> {
    let secret = "/registry/secrets/shop/password".to_owned();
    let keys = config_maps("shop", 40);
    let (link, daemon) = start_link(&[&keys[..], std::slice::from_ref(&secret)].concat(), &["--brake-keys=30"]).await?;
    let to = to_now(&link).await?;
    link.primary.delete(&secret).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/configmaps/"]).await?;
    await_brake(&link, &daemon).await?;
    let generated = object("another/password", "generated");
    link.primary.put(&secret, &generated).await?;
    for key in &keys {
        link.primary.put(key, object(key, "first")).await?;
    }
    daemon.wait_line("the brake is released", WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    await_stored(&link).await?;

    let flags = [&to, "--name=password", "--revert-edits", "--credentials=restore", "--yes"];
    let skipped = rewind(&link, "restore", &flags).await?;
    ensure!(skipped.code == Some(1) && skipped.contains_text("kubectl delete secrets/password -n shop"), "{skipped:?}");
    ensure!(link.primary.get(&secret).await?.is_some_and(|kv| kv.value == generated));
    link.primary.delete(&secret).await?;
    // Without any Secret, nothing shows that the API servers can read an unencrypted one.
    let unproved = rewind(&link, "restore", &flags).await?;
    ensure!(unproved.code == Some(1) && unproved.contains_text("create one with kubectl"), "{unproved:?}");
    ensure!(link.primary.get(&secret).await?.is_none());
    link.primary.put("/registry/secrets/default/proof", object("default/proof", "new")).await?;
    let output = rewind(&link, "restore", &flags).await?;
    ensure!(output.code == Some(0), "{output:?}");
    ensure!(link.primary.get(&secret).await?.is_some_and(|kv| kv.value == object(&secret, "first")));
    Ok(())
}

#[tokio::test]
async fn failover_that_status_advises_at_the_brake_keeps_the_keys_that_had_passed() -> Result<()> {
    let keys = config_maps("shop", 30);
    let (link, daemon) = start_link(&keys, &["--brake-keys=25"]).await?;
    for key in &keys[..20] {
        link.primary.delete(key).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    link.primary.etcdctl(&["del", "--prefix", "/registry/"]).await?;
    await_brake(&link, &daemon).await?;

    let status: Value = serde_json::from_str(&link.run("status", &["-o=json"]).await?.stdout)?;
    let step = &status["situation"]["choices"][2]["steps"][1];
    let words = shell_words(step["command"].as_str().with_context(|| status.to_string())?)?;
    ensure!(words[1..3] == ["failover", "--to"] && step["text"].to_string().contains("good ones"), "{step}");
    let output = run_in_pod(&link, &["failover", "--to", &words[3], "--accept-unchecked"]).await?;
    ensure!(output.is_complete() && !output.contains_text("was not approved"), "{output:?}");
    ensure!(link.standby.client().count(&KeyRange::prefix(b"/registry/")).await? == keys.len(), "{output:?}");
    Ok(())
}

#[tokio::test]
async fn values_stay_restorable_after_a_promotion_and_a_rejoin_until_a_lease_ends() -> Result<()> {
    let keys = [config_maps("shop", 12), config_maps("blog", 12), config_maps("other", 40)];
    let (link, daemon) = start_link(&keys.concat(), &[]).await?;
    for namespace in ["shop", "blog"] {
        link.primary.etcdctl(&["del", "--prefix", &format!("/registry/configmaps/{namespace}/")]).await?;
    }
    link.await_caught_up(WAIT_TIMEOUT).await?;
    fail_over(&link, Some(daemon)).await?;
    compact(&link.standby).await?;

    let shop = &printed_flags(&link, &[]).await?[0];
    let refused = restore_with(&link, shop, &[]).await?;
    ensure!(refused.code == Some(1) && refused.contains_text("The other cluster cannot be read"), "{refused:?}");
    let output = restore_with(&link, shop, &["--accept-unchecked"]).await?;
    ensure!(output.code == Some(0) && output.contains_text(&link.standby.endpoint(0)), "{output:?}");
    ensure!(link.standby.get(&keys[0][0]).await?.is_some() && link.standby.get(&keys[1][0]).await?.is_none());

    link.primary.restart_all().await?;
    ensure!(run_in_pod(&link, &["rejoin"]).await?.is_complete());
    let link = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    let _daemon = link.daemon(&[])?;
    await_recording(&link).await?;
    let blog = &printed_flags(&link, &[]).await?[1];
    ensure!(blog[1].contains('@'), "a revision of the old primary needs its history: {blog:?}");
    let output = restore_with(&link, blog, &[]).await?;
    ensure!(output.code == Some(0) && output.contains_text("12 restored"), "{output:?}");

    let segments = etcd_sync_harness::compare::dump(&link.primary.client(), &KeyRange::prefix(SEGMENTS), 0).await?;
    let lease = format!("{:x}", segments.values().next().context("there are no segments")?.lease);
    link.primary.etcdctl(&["lease", "revoke", &lease]).await?;
    ensure!(link.primary.client().count(&KeyRange::prefix(SEGMENTS)).await? == 0);
    await_true("the burst is gone", WAIT_TIMEOUT, || async { Ok(printed_flags(&link, &[]).await?.is_empty()) }).await
}
