//! Deferred volumes and unbound claims during a first sync, streaming, outages, checks, promotion and rejoin.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::{await_until, dump};
use etcd_sync_harness::daemon::{Daemon, Output, run_command, run_command_with};
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::{Link, config_keys, registry};
use etcd_sync_harness::ports;
use etcd_sync_pair::Side;
use serde_json::Value;

const SYNCED: &str = "Start Sync update";
/// Enough data for etcd's periodic size check to trigger during activation.
const VOLUMES: usize = 1_000;
const VOLUME_BYTES: usize = 8 << 10;
const QUOTA_BYTES: u64 = 24 << 20;
/// Free space at the start of activation.
const FREE_BYTES: u64 = 6 << 20;

/// A length-delimited field of a protobuf message.
pub fn field(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![tag << 3 | 2];
    let mut length = bytes.len();
    while length > 0x7f {
        field.push((length & 0x7f) as u8 | 0x80);
        length >>= 7;
    }
    field.push(length as u8);
    field.extend(bytes);
    field
}

/// Encodes an object as the API server stores it: `k8s\0`, then a runtime.Unknown.
fn encode_stored_object(kind: &str, metadata: &[u8], spec: &[u8]) -> Vec<u8> {
    let type_meta = [field(1, b"v1"), field(2, kind.as_bytes())].concat();
    let object = [field(1, metadata), field(2, spec)].concat();
    [&b"k8s\0"[..], &field(1, &type_meta), &field(2, &object), &field(3, b""), &field(4, b"")].concat()
}

/// A volume with the reclaim policy Delete. `claim` is namespace, name and UID of its claim.
pub fn volume(name: &str, handle: &str, claim: Option<(&str, &str, &str)>) -> (String, Vec<u8>) {
    let metadata = [field(1, name.as_bytes()), field(5, format!("uid-{name}").as_bytes())].concat();
    let reference = claim.map(|(namespace, name, uid)| {
        let named = [field(1, b"PersistentVolumeClaim"), field(2, namespace.as_bytes()), field(3, name.as_bytes())];
        field(4, &[named.concat(), field(4, uid.as_bytes())].concat())
    });
    let source = field(2, &field(22, &[field(1, b"csi.example.com"), field(2, handle.as_bytes())].concat()));
    let spec = [source, reference.unwrap_or_default(), field(5, b"Delete")].concat();
    (format!("/registry/persistentvolumes/{name}"), encode_stored_object("PersistentVolume", &metadata, &spec))
}

/// A claim in the namespace `apps`, bound to this volume or not yet.
pub fn claim(name: &str, volume: Option<&str>) -> (String, Vec<u8>) {
    let mut metadata =
        [field(1, name.as_bytes()), field(3, b"apps"), field(5, format!("uid-{name}").as_bytes())].concat();
    let mut spec = field(1, b"ReadWriteOnce");
    if let Some(volume) = volume {
        metadata.extend(field(12, &[field(1, b"pv.kubernetes.io/bind-completed"), field(2, b"yes")].concat()));
        spec.extend(field(3, volume.as_bytes()));
    }
    (
        format!("/registry/persistentvolumeclaims/apps/{name}"),
        encode_stored_object("PersistentVolumeClaim", &metadata, &spec),
    )
}

pub async fn put(cluster: &Cluster, (key, value): (String, Vec<u8>)) -> Result<()> {
    cluster.put(&key, value).await?;
    Ok(())
}

/// The last path segment of each key below a prefix.
pub async fn names(cluster: &Cluster, prefix: &[u8]) -> Result<Vec<String>> {
    let found = dump(&cluster.client(), &KeyRange::prefix(prefix), 0).await?;
    let name = |key: &Bytes| String::from_utf8_lossy(key).rsplit('/').next().unwrap_or_default().to_owned();
    Ok(found.keys().map(name).collect())
}

/// The names of the standby's live claims, live volumes and waiting objects.
async fn live_and_deferred_names(link: &Link) -> Result<[Vec<String>; 3]> {
    Ok([
        names(&link.standby, b"/registry/persistentvolumeclaims/").await?,
        names(&link.standby, b"/registry/persistentvolumes/").await?,
        names(&link.standby, &link.keys.waiting_prefix).await?,
    ])
}

async fn ensure_live_and_deferred(link: &Link, claims: &[&str], volumes: &[&str], waiting: &[&str]) -> Result<()> {
    let found = live_and_deferred_names(link).await?;
    ensure!(
        found == [claims, volumes, waiting].map(|names| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>()),
        "{found:?}"
    );
    Ok(())
}

async fn start() -> Result<Link> {
    let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
    for key in config_keys(20) {
        link.primary.put(&key, "x").await?;
    }
    put(&link.primary, claim("data", Some("pv-data"))).await?;
    put(&link.primary, claim("pending", None)).await?;
    put(&link.primary, volume("pv-data", "disk-1", Some(("apps", "data", "uid-data")))).await?;
    put(&link.primary, volume("pv-free", "disk-2", None)).await?;
    // This volume's claim is filtered, so the standby's driver would destroy the disk after a promotion.
    put(&link.primary, volume("pv-system", "disk-3", Some(("kube-system", "x", "uid-x")))).await?;
    Ok(link)
}

async fn stop(link: &Link, daemon: &Daemon) -> Result<()> {
    daemon.kill()?;
    link.expire_leader().await
}

fn json(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))
}

/// A live claim would bind to the standby's local volume, which would then be deleted with the claim.
#[tokio::test]
async fn claim_is_deferred_while_its_volume_name_conflicts_with_a_local_volume() -> Result<()> {
    let link = start().await?;
    let (_, own) = volume("own", "own-disk", None);
    link.standby.put("/registry/persistentvolumes/pv-data", own).await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &[], &["pv-data"], &["data", "pending", "pv-data", "pv-free"]).await?;
    // A streamed claim waits too.
    put(&link.primary, claim("other", Some("pv-data"))).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &[], &["pv-data"], &["data", "other", "pending", "pv-data", "pv-free"]).await?;

    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let flags = ["--yes", "--accept-unchecked", &format!("--journal-folder={}", folder.path().display())];
    let output = link.run("failover", &flags).await?;
    let reported = output.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    ensure!(reported.contains("this cluster already has its own volume with that name"), "{output:?}");
    ensure_live_and_deferred(&link, &["pending"], &["pv-data", "pv-free"], &["data", "other", "pv-data"]).await
}

#[tokio::test]
async fn volumes_stay_deferred_across_updates_and_outages() -> Result<()> {
    let link = start().await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &["data"], &[], &["pending", "pv-data", "pv-free"]).await?;

    // Bind, change, create and delete objects during streaming.
    put(&link.primary, volume("pv-free", "disk-2", Some(("apps", "pending", "uid-pending")))).await?;
    put(&link.primary, claim("pending", Some("pv-free"))).await?;
    put(&link.primary, volume("pv-new", "disk-4", None)).await?;
    put(&link.primary, claim("soon", None)).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &["data", "pending"], &[], &["soon", "pv-data", "pv-free", "pv-new"]).await?;
    link.primary.delete("/registry/persistentvolumes/pv-new").await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &["data", "pending"], &[], &["soon", "pv-data", "pv-free"]).await?;

    // A restart, and an outage past a compaction.
    for compact in [false, true] {
        stop(&link, &daemon).await?;
        let (bound, gone) = if compact { ("later", "pv-1") } else { ("soon", "pv-0") };
        put(&link.primary, claim(bound, Some("pv-free"))).await?;
        link.primary.delete("/registry/persistentvolumes/pv-free").await?;
        put(&link.primary, volume(gone, "disk-5", None)).await?;
        if compact {
            link.primary.delete("/registry/persistentvolumes/pv-0").await?;
            link.primary.compact(link.primary.revision().await?).await?;
        }
        link.expire_leader().await?;
        let daemon = link.daemon(&[])?;
        link.await_equal(WAIT_TIMEOUT).await?;
        let claims: &[&str] =
            if compact { &["data", "later", "pending", "soon"] } else { &["data", "pending", "soon"] };
        ensure_live_and_deferred(&link, claims, &[], &[gone, "pv-data"]).await?;
        ensure!(
            daemon.lines().iter().any(|line| line.contains("resync by difference")) == compact,
            "{:?}",
            daemon.lines()
        );
        stop(&link, &daemon).await?;
    }
    Ok(())
}

/// Live copies from an earlier synchronizer or role are removed. Local volumes stay.
#[tokio::test]
async fn replicated_pvs_are_removed_from_standby_before_their_pvcs_change() -> Result<()> {
    let link = start().await?;
    let daemon = link.daemon(&["--live-volumes"])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &["data", "pending"], &["pv-data", "pv-free"], &[]).await?;
    put(&link.standby, volume("own", "disk-9", None)).await?;
    link.primary.put("/registry/configmaps/apps/more", "x").await?;
    link.await_equal(WAIT_TIMEOUT).await.err().context("the standby has one of its own")?;
    stop(&link, &daemon).await?;

    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_caught_up(WAIT_TIMEOUT).await?;
    ensure_live_and_deferred(&link, &["data"], &["own"], &["pending", "pv-data", "pv-free"]).await
}

#[tokio::test]
async fn deferred_objects_are_compared_and_activated_on_promotion() -> Result<()> {
    let link = start().await?;
    let daemon = link.daemon(&["--checkpoint-interval=100ms"])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let check = async || link.run("check", &["--deep", "-o", "json"]).await;
    let report = json(&check().await?)?;
    ensure!(
        (&report["consistent"], &report["missed"], &report["waiting"]) == (&true.into(), &0.into(), &3.into()),
        "{report:#}"
    );
    let text = link.run("check", &[]).await?;
    ensure!(text.is_complete() && text.stdout.contains("LOCAL ETCD waiting keys: 3"), "{text:?}");

    stop(&link, &daemon).await?;
    let entry = |name: &str| link.keys.waiting_entry(format!("/registry/persistentvolumes/{name}").as_bytes());
    let kept = link.standby.get(&entry("pv-data")).await?.context("it waits")?.value;
    link.standby.put(&entry("pv-data"), "another").await?;
    link.standby.put(&entry("pv-gone"), "another").await?;
    let free = link.standby.get(&entry("pv-free")).await?.context("it waits")?.value;
    link.standby.delete(&entry("pv-free")).await?;
    let report = json(&check().await?)?;
    for (list, name) in [("mismatchedKeys", "pv-data"), ("localSurplusKeys", "pv-gone"), ("localMissedKeys", "pv-free")]
    {
        ensure!(
            report[list] == serde_json::json!([format!("/registry/persistentvolumes/{name}")]),
            "{list}: {report:#}"
        );
    }
    link.standby.put(&entry("pv-data"), kept).await?;
    link.standby.put(&entry("pv-free"), free).await?;
    link.standby.delete(&entry("pv-gone")).await?;

    link.primary.kill_all()?;
    let folder = tempfile::tempdir()?;
    let flags = ["--yes", "--accept-unchecked", &format!("--journal-folder={}", folder.path().display())];
    let output = link.run("failover", &flags).await?;
    ensure!(output.is_complete() && output.stdout.contains("3 objects activated"), "{output:?}");
    ensure_live_and_deferred(&link, &["data", "pending"], &["pv-data", "pv-free"], &[]).await?;
    rejoin_old_primary(link, folder.path()).await
}

/// Rejoins the old primary, and checks that its volumes become deferred.
async fn rejoin_old_primary(link: Link, folder: &Path) -> Result<()> {
    link.primary.restart_all().await?;
    let link = Link { primary: link.standby, standby: link.primary, keys: link.keys };
    let mut args = vec!["rejoin".to_owned()];
    args.extend(link.flags(&[
        "--yes",
        &format!("--journal-folder={}", folder.display()),
        &format!("--backup={}", folder.join("lost.jsonl").display()),
    ]));
    let output = run_command(&args).await?;
    ensure!(output.is_complete(), "{output:?}");
    let daemon = link.daemon(&[])?;
    await_until("the old primary's volumes wait", WAIT_TIMEOUT, || async {
        let found = live_and_deferred_names(&link).await?;
        Ok((found[1] != ["pv-system"] || found[2] != ["pending", "pv-data", "pv-free"])
            .then(|| format!("{found:?}\n{}", daemon.tail())))
    })
    .await
}

/// The synchronizer keeps running during the chart's uninstall hook, and the old primary recovers afterwards.
#[tokio::test]
async fn uninstall_hook_leaves_no_deferred_objects() -> Result<()> {
    let link = start().await?;
    let before_uninstall = async || link.run("before-uninstall", &[]).await;
    let never = before_uninstall().await?;
    ensure!(never.is_complete() && never.stdout.contains("there are no waiting objects"), "{never:?}");
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;

    // Omit the checkpoint, because the running synchronizer rewrites it whenever it records a Raft position.
    let standby = link.standby.client();
    let deferred = KeyRange::prefix(&link.keys.waiting_prefix);
    let objects = async || anyhow::Ok([dump(&standby, &registry(), 0).await?, dump(&standby, &deferred, 0).await?]);
    let before = objects().await?;
    let refused = before_uninstall().await?;
    ensure!(
        refused.code == Some(1) && refused.stderr.contains("the primary is up: its etcd accepts reads and writes"),
        "{refused:?}"
    );
    for advice in ["`etcd-sync switchover`", "`etcd-sync unlink default`", "uninstall.activate=false"] {
        ensure!(refused.stderr.contains(advice), "{advice}: {refused:?}");
    }
    ensure!(objects().await? == before, "it changed something");
    ensure!(role(&link).await? == "standby");

    link.record_check_result(&[]).await?;
    // This cluster has another volume under that name.
    let (taken, own) = volume("pv-free", "disk-9", None);
    link.standby.put(&taken, own.clone()).await?;
    link.primary.kill_all()?;
    let left = before_uninstall().await?;
    ensure!(left.code == Some(1) && left.contains_text("promoted at its revision"), "{left:?}");
    ensure!(left.stderr.contains("its own volume with that name"), "{left:?}");
    ensure!(role(&link).await? == "primary");
    ensure_live_and_deferred(&link, &["data", "pending"], &["pv-data", "pv-free"], &["pv-free"]).await?;
    ensure!(link.standby.get(&taken).await?.is_some_and(|kv| kv.value == own), "it was overwritten");
    link.standby.delete(&taken).await?;
    let done = before_uninstall().await?;
    ensure!(done.is_complete() && done.stdout.contains("1 object activated"), "{done:?}");
    ensure_live_and_deferred(&link, &["data", "pending"], &["pv-data", "pv-free"], &[]).await?;

    link.primary.restart_all().await?;
    link.primary.delete("/registry/persistentvolumes/pv-data").await?;
    daemon.wait_line("It was promoted", WAIT_TIMEOUT).await?;
    let after = link.synchronized_state().await?;
    stop(&link, &daemon).await?;
    let later = link.daemon(&[])?;
    later.wait_line("It was promoted", WAIT_TIMEOUT).await?;
    ensure!(link.synchronized_state().await? == after, "the old primary still writes here");
    let again = before_uninstall().await?;
    ensure!(again.is_complete() && again.stdout.contains("there are no waiting objects"), "{again:?}");
    Ok(())
}

#[tokio::test]
async fn uninstalling_one_link_does_not_stop_another() -> Result<()> {
    let (link, other) = tokio::try_join!(start(), Cluster::start(ClusterOptions::default()))?;
    other.put("/other/configmaps/apps/one", "x").await?;
    let daemon = link.daemon(&[])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    let mut flags = other.flags(Side::Primary);
    flags.extend(link.standby.flags(Side::Standby));
    flags.extend(["--link=second", "--prefix=/other/"].map(str::to_owned));
    let second = Daemon::start(&flags, &[])?;
    second.wait_line(SYNCED, WAIT_TIMEOUT).await?;

    link.record_check_result(&[]).await?;
    link.primary.kill_all()?;
    let refused = link.run("before-uninstall", &[]).await?;
    ensure!(refused.code == Some(1) && refused.stderr.contains("also end the pair second"), "{refused:?}");
    ensure_live_and_deferred(&link, &["data"], &[], &["pending", "pv-data", "pv-free"]).await?;
    second.terminate(WAIT_TIMEOUT).await?;
    let done = link.run("before-uninstall", &[]).await?;
    ensure!(done.is_complete() && role(&link).await? == "primary", "{done:?}");
    Ok(())
}

async fn role(link: &Link) -> Result<String> {
    let role = link.standby.get(&link.keys.role).await?.context("it has a role")?;
    Ok(String::from_utf8_lossy(&role.value).into_owned())
}

/// A missing configuration, certificate or etcd does not block the uninstallation.
#[tokio::test]
async fn an_installation_that_never_worked_can_be_uninstalled() -> Result<()> {
    let (folder, port) = (tempfile::tempdir()?, ports::free(1)?);
    let unreachable_endpoint = format!("://127.0.0.1:{}", port[0]);
    let config = folder.path().join("config.yaml");
    for (scheme, more, expected) in [
        ("http", "no-such-flag: 1\n", "unknown key 'no-such-flag'"),
        ("https", "standby-cacert: /nowhere/ca.crt\n", "/nowhere/ca.crt"),
        ("http", "", "cannot connect"),
    ] {
        let endpoint = format!("{scheme}{unreachable_endpoint}");
        std::fs::write(&config, format!("primary-endpoints: [{endpoint}]\nstandby-endpoints: [{endpoint}]\n{more}"))?;
        let config = format!("--config={}", config.display());
        let output = run_command_with(&["before-uninstall".to_owned(), config], &[], WAIT_TIMEOUT).await?;
        ensure!(output.is_complete() && output.stdout.contains("can be uninstalled"), "{output:?}");
        ensure!(output.stdout.contains(expected), "{expected}: {output:?}");
    }
    Ok(())
}

/// The operator overrides the refusal, so the space runs out in the middle.
#[tokio::test]
async fn activation_stops_before_the_quota_and_resumes_without_loss() -> Result<()> {
    let standby = ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..ClusterOptions::default() };
    let link = Link::start(ClusterOptions::default(), standby).await?;
    let handle = "x".repeat(VOLUME_BYTES);
    for index in 0..VOLUMES {
        put(&link.primary, volume(&format!("pv-{index:03}"), &handle, None)).await?;
    }
    let daemon = link.daemon(&["--standby-quota-reserve=0"])?;
    daemon.wait_line(SYNCED, WAIT_TIMEOUT).await?;
    link.await_equal(WAIT_TIMEOUT).await?;
    stop(&link, &daemon).await?;
    link.primary.kill_all()?;
    let mut junk = 0;
    while link.standby.database_bytes().await? < QUOTA_BYTES - FREE_BYTES {
        link.standby.put(format!("/junk/{junk}"), vec![b'x'; 128 << 10]).await?;
        junk += 1;
    }

    let failover = ["--yes", "--accept-unchecked", "--accept=quota"];
    for (command, flags) in [("before-uninstall", &[][..]), ("failover", &failover[..2])] {
        let output = link.run(command, flags).await?;
        ensure!(output.code == Some(1) && output.contains_text("etcdctl defrag"), "{output:?}");
        ensure!(link.standby.get(&link.keys.promotion).await?.is_none(), "{output:?}");
    }

    let output = link.run("failover", &failover).await?;
    ensure!(output.code == Some(1) && output.contains_text("none are lost"), "{output:?}");
    ensure!(link.standby.etcdctl(&["alarm", "list"]).await?.trim().is_empty(), "{output:?}");
    let [_, live, waiting] = live_and_deferred_names(&link).await?;
    ensure!(!live.is_empty() && !waiting.is_empty(), "it was not in the middle: {} {}", live.len(), waiting.len());
    ensure!(live.len() + waiting.len() == VOLUMES && live.iter().all(|name| !waiting.contains(name)));

    link.standby.etcdctl(&["del", "--prefix", "/junk/"]).await?;
    link.standby.compact(link.standby.revision().await?).await?;
    link.standby.etcdctl(&["defrag"]).await?;
    let output = link.run("activate", &[]).await?;
    let placed = format!("{} objects activated", waiting.len());
    ensure!(output.is_complete() && output.stdout.contains(&placed), "{output:?}");
    let found = dump(&link.standby.client(), &KeyRange::prefix(b"/registry/persistentvolumes/"), 0).await?;
    for index in 0..VOLUMES {
        let (key, value) = volume(&format!("pv-{index:03}"), &handle, None);
        let found = found.get(key.as_bytes()).with_context(|| format!("{key} is lost"))?;
        ensure!(found.value == value && found.create_revision == found.mod_revision, "{key} was written twice");
    }
    ensure!(names(&link.standby, &link.keys.waiting_prefix).await?.is_empty());
    Ok(())
}
