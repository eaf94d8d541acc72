//! Values that are unreadable, encrypted or secret.

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start};
use etcd_sync_catalog_core::row::{Flag, Row};
use etcd_sync_core::link::history::content_hash;
use etcd_sync_harness::catalog::{Catalog, PRIMARY};
use etcd_sync_harness::compare::await_true;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kms_plugin::KmsPlugin;

use super::fixture::{
    CONFIG_MAPS, await_row, ensure_check_passes, flags, object, put_config_maps, row, start, value_of,
};

/// A searchable marker value, valid as base64 Secret data.
const MARKER: &str = "TWFya2VyT2ZBU2VjcmV0";

const NO_KEYS: &str = "apiVersion: apiserver.config.k8s.io/v1\nkind: EncryptionConfiguration\n\
                       resources:\n- resources: [configmaps]\n  providers:\n  - identity: {}\n";

fn has_value(row: &Row, value: &str) -> bool {
    row.flag.is_none() && value_of(row.object.0.as_bytes()).as_deref() == Some(value)
}

async fn versions(catalog: &Catalog, resource: &str, name: &str) -> Result<usize> {
    let (store, resource) = (catalog.database.store().await?, GroupResource::new("", resource));
    Ok(store.versions_of(&Query::object(PRIMARY, resource, "shop", name), &Start::First, 100).await?.rows.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn unreadable_values_are_flagged_and_reread_after_encryption_keys_change() -> Result<()> {
    let (cluster, folder) = (Cluster::start(ClusterOptions::default()).await?, tempfile::tempdir()?);
    let (plugin, file) = (KmsPlugin::start(folder.path())?, folder.path().join("encryption.yaml"));
    std::fs::write(&file, NO_KEYS)?;
    let config = format!("--encryption-config={}", file.display());
    let catalog = start(&cluster, &[&config])?;
    catalog.await_current(PRIMARY, &cluster).await?;

    let key = |name: &str| format!("{CONFIG_MAPS}{name}");
    let encrypted = |key: &str, name| plugin.encrypt(key.as_bytes(), object("ConfigMap", name, MARKER).as_bytes());
    let flagged = [
        ("garbage", format!("\x01{MARKER}").into_bytes(), Flag::Undecodable),
        ("nul", object("ConfigMap", "nul", &format!("{MARKER}\0")).into_bytes(), Flag::CannotBeStored),
        ("encrypted", encrypted(&key("encrypted"), "encrypted")?, Flag::CannotBeDecrypted),
    ];
    for (name, value, _) in &flagged {
        cluster.put(key(name), value).await?;
    }
    // A waiting object is encrypted with its live key as the authenticated data.
    let waiting = format!("/etcd-sync/default/waiting/{}", key("waits"));
    cluster.put(&waiting, encrypted(&key("waits"), "waits")?).await?;
    put_config_maps(&cluster, [1], "later").await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    for (name, _, flag) in flagged {
        let row = row(&catalog, PRIMARY, &key(name)).await?;
        ensure!((row.flag, row.name.as_str()) == (Some(flag), name), "{row:?}");
    }
    ensure!(has_value(&row(&catalog, PRIMARY, &key("c1")).await?, "later"));

    std::fs::write(&file, "not a configuration")?;
    catalog.process.wait_line("previous encryption keys stay in use", WAIT_TIMEOUT).await?;

    // The new file names a plugin that does not answer yet.
    let (socket, moved) = (folder.path().join("kms.sock"), folder.path().join("moved.sock"));
    std::fs::rename(&socket, &moved)?;
    std::fs::write(&file, plugin.config(&["configmaps"]))?;
    catalog.process.wait_line("cannot unwrap the data keys", WAIT_TIMEOUT).await?;
    std::fs::rename(&moved, &socket)?;
    await_row(&catalog, &key("encrypted"), "is decrypted", |row| has_value(row, "")).await?;
    await_row(&catalog, &waiting, "is decrypted", |row| row.waiting && has_value(row, "")).await?;

    cluster.put(key("live"), encrypted(&key("live"), "live")?).await?;
    let feed = catalog.await_current(PRIMARY, &cluster).await?;
    ensure!(has_value(&row(&catalog, PRIMARY, &key("live")).await?, "") && feed.position.timeline == 0);
    ensure_check_passes(&catalog, &flags(&cluster, &[&config])).await?;
    catalog.ensure_absent(MARKER)
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_rows_are_redacted_when_their_resource_becomes_encrypted() -> Result<()> {
    let (cluster, folder) = (Cluster::start(ClusterOptions::default()).await?, tempfile::tempdir()?);
    let (plugin, file) = (KmsPlugin::start(folder.path())?, folder.path().join("encryption.yaml"));
    std::fs::write(&file, plugin.config(&["secrets"]))?;
    let config = format!("--encryption-config={}", file.display());
    let mut catalog = start(&cluster, &[&config])?;
    catalog.await_current(PRIMARY, &cluster).await?;

    // The catalog's copy of the configuration can be older than that of the API servers.
    let unlisted = format!("{CONFIG_MAPS}unlisted");
    let value = plugin.encrypt(unlisted.as_bytes(), object("ConfigMap", "unlisted", MARKER).as_bytes())?;
    cluster.put(&unlisted, value).await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    ensure!(has_value(&row(&catalog, PRIMARY, &unlisted).await?, ""));
    catalog.ensure_absent(MARKER)?;

    put_config_maps(&cluster, [1, 1, 2], MARKER).await?;
    cluster.delete(format!("{CONFIG_MAPS}c2")).await?;
    let (widget, other_marker) = ("/registry/example.com/widgets/shop/w", "value-of-a-widget");
    cluster.put(widget, object("Widget", "w", other_marker).replace("\"v1\"", "\"example.com/v1\"")).await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    ensure!(catalog.ensure_absent(MARKER).is_err());

    std::fs::write(&file, plugin.config(&["secrets", "configmaps"]))?;
    let is_erased = || async { Ok(catalog.ensure_absent(MARKER).is_ok()) };
    await_true("the values have left the database's files", WAIT_TIMEOUT, is_erased).await?;
    put_config_maps(&cluster, [3], MARKER).await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    catalog.ensure_absent(MARKER)?;
    ensure!((versions(&catalog, "configmaps", "c1").await?, versions(&catalog, "configmaps", "c2").await?) == (2, 1));
    ensure!(has_value(&row(&catalog, PRIMARY, widget).await?, other_marker));
    ensure_check_passes(&catalog, &flags(&cluster, &[&config])).await?;

    // The rows of a cluster that is down are redacted at the start.
    cluster.kill_all()?;
    catalog.kill()?;
    std::fs::write(&file, plugin.config(&["*.*"]))?;
    catalog.restart_with(&flags(&cluster, &[&config])).await?;
    catalog.process.wait_line("the feed is interrupted", WAIT_TIMEOUT).await?;
    ensure!(has_value(&row(&catalog, PRIMARY, widget).await?, ""));
    let search = catalog.command(&["search", "--node=n1", "--no-wait"]).await?;
    ensure!(search.contains_text("pods are redacted"), "{search:?}");
    catalog.ensure_absent(other_marker)
}

#[tokio::test(flavor = "multi_thread")]
async fn redacted_values_are_never_stored_and_rule_change_rewrites_rows() -> Result<()> {
    let cluster = Cluster::start(ClusterOptions::default()).await?;
    let (filled, watched) = (object("Secret", "filled", MARKER), object("Secret", "watched", MARKER));
    cluster.put("/registry/secrets/shop/filled", &filled).await?;
    put_config_maps(&cluster, [1], "first").await?;
    let mut catalog = start(&cluster, &["--log-level=debug"])?;
    catalog.await_current(PRIMARY, &cluster).await?;
    put_config_maps(&cluster, [1], "second").await?;
    for _ in 0..2 {
        cluster.put("/registry/secrets/shop/watched", &watched).await?;
    }
    catalog.await_current(PRIMARY, &cluster).await?;
    ensure!(has_value(&row(&catalog, PRIMARY, "/registry/secrets/shop/watched").await?, ""));
    for text in [MARKER, &content_hash(filled.as_bytes()), &content_hash(watched.as_bytes())] {
        catalog.ensure_absent(text)?;
    }
    ensure!(catalog.ensure_absent("second").is_err(), "the search must be able to find a stored value");
    ensure!((versions(&catalog, "configmaps", "c1").await?, versions(&catalog, "secrets", "watched").await?) == (2, 2));

    catalog.kill()?;
    put_config_maps(&cluster, [1], "third").await?;
    catalog.restart_with(&flags(&cluster, &["--exclude-data=configmaps"])).await?;
    catalog.await_current(PRIMARY, &cluster).await?;
    ensure!(has_value(&row(&catalog, PRIMARY, &format!("{CONFIG_MAPS}c1")).await?, ""));
    ensure!((versions(&catalog, "configmaps", "c1").await?, versions(&catalog, "secrets", "watched").await?) == (1, 2));
    // `check` passes without the redaction flags, because it reads the redaction rules from the database.
    ensure_check_passes(&catalog, &flags(&cluster, &[])).await?;

    catalog.restart_with(&flags(&cluster, &[])).await?;
    await_row(&catalog, &format!("{CONFIG_MAPS}c1"), "has its value again", |row| has_value(row, "third")).await?;

    // Excluding a resource deletes its rows even while the cluster is down.
    cluster.kill_all()?;
    catalog.restart_with(&flags(&cluster, &["--secrets=omit"])).await?;
    catalog.process.wait_line("the feed is interrupted", WAIT_TIMEOUT).await?;
    let (feed, rows) = catalog.database.rows(PRIMARY).await?;
    ensure!(feed.excluded_resources == ["secrets"] && rows.len() == 1, "{rows:?}");
    ensure!(versions(&catalog, "secrets", "watched").await? == 0);
    Ok(())
}
