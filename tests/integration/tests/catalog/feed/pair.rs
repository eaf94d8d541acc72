//! The feeds of a pair beside a real synchronizer.

use anyhow::{Context, Result, ensure};
use common_runtime::clock::now_ms;
use etcd_sync_catalog_core::feed::{Alias, Feed, Source};
use etcd_sync_core::link::reclaim::{RECLAIM, Reclaim};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::state::{Checkpoint, Phase};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY, STANDBY, pair_flags};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use serde_json::{Value, json};

use super::fixture::{CONFIG_MAPS, await_row, ensure_check_passes, ensure_exact, object, put_config_maps, row};

const VOLUME: &str = "/registry/persistentvolumes/disk";
const POD: &str = "/registry/pods/shop/web";
const OWNED_BY_POD: &str = "/registry/configmaps/shop/owned";
const WIDGET: &str = "/registry/a.example.com/gadgetry/shop/one";

/// Starts a pair whose primary has objects that are replicated, deferred until promotion, and out of scope.
async fn link_with_objects() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    put_config_maps(&link.primary, 0..3, "primary").await?;
    let owners = json!([{ "apiVersion": "v1", "kind": "Pod", "name": "web", "uid": "uid-web", "controller": true }]);
    let owned = json!({ "name": "owned", "namespace": "shop", "ownerReferences": owners });
    let names = json!({ "kind": "Widget", "plural": "gadgetry", "shortNames": ["wg"] });
    let versions = json!([{ "name": "v1", "served": true, "storage": true }]);
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": "gadgetry.a.example.com" },
        "spec": { "group": "a.example.com", "scope": "Namespaced", "names": names, "versions": versions },
    });
    for (key, value) in [
        ("/registry/apiextensions.k8s.io/customresourcedefinitions/gadgetry.a.example.com", crd),
        (
            WIDGET,
            json!({ "apiVersion": "a.example.com/v1", "kind": "Widget", "metadata": { "name": "one", "namespace": "shop" } }),
        ),
        (VOLUME, json!({ "apiVersion": "v1", "kind": "PersistentVolume", "metadata": { "name": "disk" } })),
        (POD, json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "web", "namespace": "shop" } })),
        (OWNED_BY_POD, json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": owned })),
    ] {
        link.primary.put(key, value.to_string()).await?;
    }
    Ok(link)
}

fn checkpoint(feed: &Feed) -> Result<Checkpoint> {
    let text = feed.link.as_ref().and_then(|link| link.entries.get("default/checkpoint"));
    Ok(Checkpoint::decode(text.context("the feed has no checkpoint")?.as_bytes())?)
}

/// Waits until `primary` has the alias of the primary, and the other cluster that of the standby.
async fn await_aliases(catalog: &Catalog, primary: &str) -> Result<()> {
    for name in [PRIMARY, STANDBY] {
        let alias = if name == primary { Alias::Primary } else { Alias::Standby };
        catalog.await_feed(name, &format!("is the {}", alias.name()), |feed| feed.alias == Some(alias)).await?;
    }
    Ok(())
}

/// Checks that the standby's history shows the activation of the volume as a move.
async fn ensure_volume_moved(catalog: &Catalog) -> Result<()> {
    let history = ["history", STANDBY, "persistentvolumes", "disk"];
    let table = catalog.command(&history).await?;
    ensure!(table.contains_text("moved to live") && table.contains_text("created (waiting)"), "{table:?}");
    ensure!(!table.stdout.contains("deleted"), "{table:?}");
    let removed = catalog.command(&["search", "disk", "--removed", "--cluster", STANDBY]).await?;
    ensure!(removed.contains_text("No objects match"), "{removed:?}");
    let output = catalog.command(&[&history[..], &["-o", "json"]].concat()).await?;
    let document: Value = serde_json::from_str(&output.stdout)?;
    let items = document["items"].as_array().context("no items")?;
    let events: Value = items.iter().map(|item| json!([item["event"], item["waiting"], item["moved"]])).collect();
    ensure!(events == json!([["created", false, true], ["deleted", true, true], ["created", true, false]]), "{events}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_record_replication_state_and_primary_alias_moves_on_failover() -> Result<()> {
    let (link, folder) = (link_with_objects().await?, tempfile::tempdir()?);
    let rules = folder.path().join("rules");
    let daemon = link.daemon(&[])?;
    let mut catalog = Catalog::for_pair(&link, &[&format!("--rules-file={}", rules.display())])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    catalog.await_pair(&link).await?;
    ensure_check_passes(&catalog, &pair_flags(&link, &[])).await?;

    // The flags of a catalog in the primary describe its own cluster as the standby.
    let mut reversed = [link.standby.flags(Side::Primary), link.primary.flags(Side::Standby)].concat();
    reversed.extend([format!("--primary-name={STANDBY}"), format!("--standby-name={PRIMARY}")]);
    let mut in_primary = Catalog::start(Database::sqlite()?, "run", &reversed, &[])?;
    in_primary.await_pair(&link).await?;
    await_aliases(&in_primary, PRIMARY).await?;

    let kept = format!("{CONFIG_MAPS}c1");
    for (key, in_scope, reason) in [(&kept[..], true, ""), (POD, false, "one cluster"), (OWNED_BY_POD, false, "owners")]
    {
        let row = row(&catalog, PRIMARY, key).await?;
        ensure!(row.in_scope == Some(in_scope) && row.scope_rule.contains(reason), "{row:?}");
    }
    let waiting = row(&catalog, STANDBY, &format!("/etcd-sync/default/waiting/{VOLUME}")).await?;
    ensure!(waiting.waiting && waiting.name == "disk" && row(&catalog, STANDBY, VOLUME).await.is_err());

    let kinds = catalog.database.store().await?.kinds().await?;
    let kind = |name: &str| kinds.iter().find(|(cluster, kind)| cluster == PRIMARY && kind.resource.resource == name);
    ensure!(kind("gadgetry").is_some_and(|(_, kind)| kind.short_names == ["wg"]), "a CRD defines its kind");
    ensure!(kind("statefulsets").is_some(), "built-in kinds need no objects");

    let (primary, standby) = (catalog.database.feed("primary").await?, catalog.database.feed("standby").await?);
    ensure!(
        (&primary.cluster[..], primary.local, &standby.cluster[..], standby.local) == (PRIMARY, false, STANDBY, true)
    );
    let replicated = checkpoint(&standby)?;
    ensure!(
        (&replicated.scope, &replicated.primary.to_string()) == (&primary.scope_fingerprint, &primary.etcd_cluster_id)
    );

    std::fs::write(&rules, "exclude configmaps name=c1\n")?;
    await_row(&catalog, &kept, "is excluded", |row| row.in_scope == Some(false) && row.scope_rule.contains("name=c1"))
        .await?;
    catalog.await_feed(PRIMARY, "has the new scope", |feed| feed.scope_fingerprint != replicated.scope).await?;

    drop(daemon);
    link.primary.kill_all()?;
    catalog.await_feed(PRIMARY, "has lost its cluster", |feed| feed.problem.is_some()).await?;
    let journal = format!("--journal-folder={}", folder.path().display());
    let output = link.run("failover", &["--yes", "--accept-unchecked", &journal]).await?;
    ensure!(output.is_complete(), "{output:?}");
    catalog.await_feed(PRIMARY, "is the standby", |feed| feed.alias == Some(Alias::Standby)).await?;
    await_aliases(&in_primary, STANDBY).await?;
    link.standby.delete(&link.keys.checkpoint).await?;
    catalog.restart().await?;
    let promoted = catalog.await_current(STANDBY, &link.standby).await?;
    ensure!(catalog.database.feed("primary").await?.cluster == STANDBY);
    ensure!(checkpoint(&promoted)?.revision == replicated.revision, "the last checkpoint must stay");
    ensure!(promoted.link.is_some_and(|link| link.entries.contains_key("promotion")));
    ensure!(!row(&catalog, STANDBY, VOLUME).await?.waiting && row(&catalog, PRIMARY, POD).await.is_ok());
    ensure_volume_moved(&catalog).await?;

    // The old primary returns with the role of an earlier promotion, and the promoted cluster goes down.
    link.primary.restart_all().await?;
    link.primary.put(&link.keys.role, "primary").await?;
    link.standby.kill_all()?;
    in_primary.restart().await?;
    for catalog in [&catalog, &in_primary] {
        catalog.await_current(PRIMARY, &link.primary).await?;
        await_aliases(catalog, STANDBY).await?;
    }

    link.primary.put(RECLAIM, Reclaim::new("run", "ada", now_ms()).encode()).await?;
    await_aliases(&catalog, PRIMARY).await?;
    await_aliases(&in_primary, PRIMARY).await
}

#[tokio::test(flavor = "multi_thread")]
async fn primary_feed_waits_while_synchronizer_runs_initial_copy() -> Result<()> {
    let link = link_with_objects().await?;
    put_config_maps(&link.primary, 10..300, "more").await?;
    let daemon = link.daemon(&["--copy-writes-per-second=10", "--leader-ttl=60s"])?;
    let is_copying = || async { Ok(link.checkpoint().await?.is_some_and(|found| found.phase == Phase::FirstSync)) };
    await_true("the copy runs", WAIT_TIMEOUT, is_copying).await.with_context(|| daemon.tail())?;
    daemon.pause()?;

    let catalog = Catalog::for_pair(&link, &[])?;
    let waits = |feed: &Feed| feed.problem.as_ref().is_some_and(|problem| problem.contains("its copy"));
    catalog.await_feed(PRIMARY, "waits", waits).await?;
    catalog.await_current(STANDBY, &link.standby).await?;
    ensure!(catalog.database.rows(PRIMARY).await?.1.is_empty());

    // An unfinished initial copy stops blocking the catalog once the synchronizer is gone.
    daemon.kill()?;
    link.expire_leader().await?;
    ensure_exact(&catalog, &link.primary).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn running_fill_gives_way_to_a_later_copy() -> Result<()> {
    let link = link_with_objects().await?;
    put_config_maps(&link.primary, 10..300, "more").await?;
    let catalog = Catalog::for_pair(&link, &["--read-keys-per-second=1"])?;
    catalog.await_feed(PRIMARY, "fills", |feed| feed.fill.is_some_and(|fill| fill.done > 0)).await?;
    let _daemon = link.daemon(&["--copy-writes-per-second=10"])?;
    catalog.process.wait_line("stays at its base rate while the synchronizer copies", WAIT_TIMEOUT).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn standby_copies_are_served_if_primary_is_unreachable() -> Result<()> {
    let link = link_with_objects().await?;
    link.standby.put(format!("{CONFIG_MAPS}local"), object("ConfigMap", "local", "standby")).await?;
    link.standby.put("/registry/pods/shop/local", object("Pod", "local", "")).await?;
    let daemon = link.daemon(&["--run-namespace=shop"])?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    drop(daemon);
    link.primary.kill_all()?;

    let catalog = Catalog::for_pair(&link, &[])?;
    catalog.await_feed(PRIMARY, "is mirrored", |feed| feed.source == Source::Mirror && feed.fill.is_none()).await?;
    let (feed, rows) = catalog.database.rows(PRIMARY).await?;
    let names: Vec<&str> = rows.iter().map(|stored| stored.row.name.as_str()).collect();
    ensure!(names == ["one", "gadgetry.a.example.com", "c0", "c1", "c2", "disk"], "{names:?}");
    ensure!(!row(&catalog, PRIMARY, VOLUME).await?.waiting, "the volume is live in the primary");
    ensure!(feed.not_ready(0).is_some_and(|reason| reason.contains("without pods, nodes, events and Leases")));

    link.primary.restart_all().await?;
    let feed = ensure_exact(&catalog, &link.primary).await?;
    ensure!((feed.source, feed.position.timeline) == (Source::Etcd, 1) && row(&catalog, PRIMARY, POD).await.is_ok());
    Ok(())
}
