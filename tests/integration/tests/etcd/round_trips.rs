//! Commands over a long link: their sequential round trips do not grow with the data, and a slow read fails only its own check.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::daemon::{Daemon, Output, run_command};
use etcd_sync_harness::data::Item;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::load::load;
use etcd_sync_harness::relay::{Relay, RelayOptions, RoundTrips};
use etcd_sync_harness::soak;
use etcd_sync_pair::Side;
use serde_json::{Value, json};

/// Only requests that contain one of these key fragments are counted. This excludes polling of the link's state,
/// because the number of polls depends on the machine's load.
const COUNTED_KEY_FRAGMENTS: &[&[u8]] =
    &[b"/registry/", b"/folder-", b"/journal/", b"/local/", b"/saved", b"/waiting/"];

/// The sequential round trips of each command.
type RoundTripCounts = Vec<(&'static str, usize)>;

/// A pair that commands reach through relays, and the round trips of each command so far.
struct DistantPair {
    link: Link,
    options: RelayOptions,
    scope: &'static [&'static str],
    counts: RoundTripCounts,
}

impl DistantPair {
    async fn start(round_trip_ms: u64, scope: &'static [&'static str]) -> Result<DistantPair> {
        let link = Link::start(ClusterOptions::default(), ClusterOptions::default()).await?;
        let options = RelayOptions { round_trip: Duration::from_millis(round_trip_ms), ..RelayOptions::default() };
        Ok(DistantPair { link, options, scope, counts: Vec::new() })
    }

    /// Starts relays with a new count, and returns the flags that use them.
    async fn relays(&mut self) -> Result<([Relay; 2], Vec<String>)> {
        self.options.round_trips = RoundTrips::default();
        let primary = Relay::in_front_of(&self.link.primary, self.options.clone()).await?;
        let standby = Relay::in_front_of(&self.link.standby, self.options.clone()).await?;
        let mut flags = vec![primary.flag(Side::Primary), standby.flag(Side::Standby)];
        flags.extend(self.scope.iter().map(|&flag| flag.to_owned()));
        Ok(([primary, standby], flags))
    }

    async fn first_sync(&mut self) -> Result<()> {
        let (_relays, flags) = self.relays().await?;
        let daemon = Daemon::start(&flags, &[])?;
        self.link.await_caught_up(WAIT_TIMEOUT).await.with_context(|| daemon.tail())?;
        self.counts.push(("first sync", self.options.round_trips.count()));
        daemon.terminate(WAIT_TIMEOUT).await.map(drop)
    }

    /// Starts a synchronizer whose requests are not counted.
    async fn stream(&self) -> Result<Daemon> {
        let daemon = self.link.daemon(self.scope)?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        self.link.await_caught_up(WAIT_TIMEOUT).await?;
        Ok(daemon)
    }

    /// Runs a command, which must end with one of the exit `codes`.
    async fn run(&mut self, command: &'static str, more: &[&str], codes: &[i32]) -> Result<Output> {
        let (_relays, mut flags) = self.relays().await?;
        if command.starts_with("discard") {
            flags.push(flags[1].replace("--standby-endpoints", "--cluster"));
        }
        let args = command.split(' ').chain(more.iter().copied()).map(str::to_owned).chain(flags);
        let output = run_command(&args.collect::<Vec<_>>()).await?;
        ensure!(output.code.is_some_and(|code| codes.contains(&code)), "{command}: {output:?}");
        self.counts.push((command, self.options.round_trips.count()));
        Ok(output)
    }
}

async fn put_all(cluster: &Cluster, items: impl Iterator<Item = Item>) -> Result<()> {
    load(&cluster.client(), items.collect(), 2).await.map(drop)
}

fn object(key: &str, api_version: &str, kind: &str, spec: Value) -> Item {
    let metadata = json!({"name": key.rsplit('/').next(), "uid": key});
    let value = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec});
    (format!("/registry/{key}").into_bytes(), value.to_string().into_bytes())
}

fn config_maps(size: usize, name: &str, text: &str) -> impl Iterator<Item = Item> {
    (0..size)
        .map(move |index| object(&format!("configmaps/team-{index}/{name}"), "v1", "ConfigMap", json!({"text": text})))
}

/// Returns a namespace, a CRD with an object, a deferred volume, and a key outside the scope.
fn team_objects(index: usize) -> [Item; 5] {
    let group = format!("team-{index}.example.com");
    let definition =
        json!({"group": group, "names": {"plural": "widgets", "kind": "Widget"}, "versions": [{"name": "v1"}]});
    let definition_key = format!("apiextensions.k8s.io/customresourcedefinitions/widgets.{group}");
    [
        object(&format!("namespaces/team-{index}"), "v1", "Namespace", json!({})),
        object(&definition_key, "apiextensions.k8s.io/v1beta1", "CustomResourceDefinition", definition),
        object(&format!("{group}/widgets/team-{index}/one"), &format!("{group}/v1"), "Widget", json!({})),
        object(&format!("persistentvolumes/volume-{index}"), "v1", "PersistentVolume", json!({})),
        (format!("/folder-{index}/key").into_bytes(), b"1".to_vec()),
    ]
}

/// Runs every command on a pair that has `size` items of each sort, and returns the round trips of each.
async fn count_all_commands(size: usize, round_trip_ms: u64) -> Result<RoundTripCounts> {
    let (mut pair, folder) =
        (DistantPair::start(round_trip_ms, &["--primary-compression=none"]).await?, tempfile::tempdir()?);
    pair.options.counted = COUNTED_KEY_FRAGMENTS;
    let path = |name: &str| folder.path().join(name).display().to_string();
    let journal = format!("--journal-folder={}", path("journal"));
    put_all(&pair.link.primary, (0..size).flat_map(team_objects).chain(config_maps(size, "settings", "first"))).await?;
    pair.first_sync().await?;
    let daemon = pair.stream().await?;
    pair.run("plan", &[], &[0]).await?;
    pair.run("status", &[], &[0]).await?;
    pair.run("preflight", &[], &[1]).await?;

    put_all(&pair.link.standby, config_maps(size, "surplus", "local")).await?;
    pair.run("check --deep", &[], &[0, 1]).await?;
    let limit = format!("--accept-deletions={size}");
    pair.run("prune --yes", &[&limit, &format!("--backup={}", path("pruned"))], &[0]).await?;
    ensure!(pair.link.standby.get("/registry/configmaps/team-0/surplus").await?.is_none(), "nothing was pruned");
    pair.run("restore --yes", &[&path("pruned")], &[0]).await?;

    pair.run("switchover --yes", &["--stop-writers-command=true", &journal], &[0, 3]).await?;
    daemon.terminate(WAIT_TIMEOUT).await?;
    pair.run("activate", &[], &[0]).await?;
    let runs = dump(&pair.link.standby.client(), &KeyRange::prefix(&pair.link.keys.journal_prefix), 0).await?;
    let run = runs.into_values().next().context("the switchover is in the journal")?.value;
    let entry = |index: usize| (pair.link.keys.journal_entry(&format!("2020-{index}")).to_vec(), run.to_vec());
    put_all(&pair.link.standby, (0..size).map(entry)).await?;
    pair.run("journal", &[], &[0]).await?;

    std::mem::swap(&mut pair.link.primary, &mut pair.link.standby);
    put_all(&pair.link.standby, config_maps(size, "unreplicated", "late")).await?;
    pair.run("rejoin --yes", &[&format!("--backup={}", path("rejoined")), &journal], &[0, 3]).await?;
    pair.stream().await?.terminate(WAIT_TIMEOUT).await?;

    pair.link.primary.kill_all()?;
    pair.run("preflight --for=failover", &[], &[1]).await?;
    pair.run("failover --yes", &["--accept-unchecked", &journal], &[0, 3]).await?;
    pair.link.primary.restart_all().await?;
    put_all(&pair.link.standby, config_maps(size, "settings", "edited")).await?;
    pair.run("undo --yes", &[], &[3]).await?;
    pair.run("restore --saved --discard --yes", &[], &[0]).await?;
    Ok(pair.counts)
}

/// Counts the round trips of the commands that save and restore edits made on the standby after the primary has died.
async fn count_edit_round_trips(size: usize, round_trip_ms: u64) -> Result<RoundTripCounts> {
    let (mut pair, folder) =
        (DistantPair::start(round_trip_ms, &["--primary-compression=none"]).await?, tempfile::tempdir()?);
    pair.options.counted = COUNTED_KEY_FRAGMENTS;
    let journal = format!("--journal-folder={}", folder.path().display());
    put_all(&pair.link.primary, config_maps(size, "settings", "first")).await?;
    pair.stream().await?.terminate(WAIT_TIMEOUT).await?;
    pair.link.primary.kill_all()?;
    put_all(&pair.link.standby, config_maps(size, "settings", "edited")).await?;
    pair.run("repair --yes", &[], &[0]).await?;
    pair.run("status", &[], &[1]).await?;
    pair.run("failover --yes", &["--accept-unchecked", &journal], &[0, 3]).await?;
    let restored = pair.run("restore --saved --yes", &[], &[0]).await?;
    ensure!(restored.contains_text(&format!("{size} removed from the saved values")), "{restored:?}");

    pair.link.primary.restart_all().await?;
    put_all(&pair.link.standby, config_maps(size, "tested", "new")).await?;
    let file = format!("--save-to={}", folder.path().join("discarded").display());
    pair.run("discard --yes", &["--stop-discarded-command=true", &file, &journal], &[0]).await?;
    Ok(pair.counts)
}

/// Compares the round trips of `commands` with two items of each sort and with many.
async fn ensure_round_trips_grow_only_by_paging<F: Future<Output = Result<RoundTripCounts>>>(
    commands: fn(usize, u64) -> F,
) -> Result<()> {
    let (size, round_trip_ms) = if soak::is_enabled() { (1_000, 100) } else { (120, 30) };
    let (small, large) =
        tokio::try_join!(Box::pin(commands(2, round_trip_ms)), Box::pin(commands(size, round_trip_ms)))?;
    let growth_max = 20 + size / 16;
    let counts: Vec<_> =
        small.iter().zip(&large).map(|((command, small), (_, large))| (*command, *small, *large)).collect();
    println!("round trips with 2 and {size} items of each sort: {counts:?}");
    let grown: Vec<_> = counts.iter().filter(|(_, small, large)| *small == 0 || *large > small + growth_max).collect();
    ensure!(grown.is_empty(), "{grown:?} of {counts:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_needs_a_round_trip_for_each_item() -> Result<()> {
    ensure_round_trips_grow_only_by_paging(count_all_commands).await
}

#[tokio::test(flavor = "multi_thread")]
async fn no_command_needs_a_round_trip_for_each_edit() -> Result<()> {
    ensure_round_trips_grow_only_by_paging(count_edit_round_trips).await
}

#[tokio::test(flavor = "multi_thread")]
async fn differences_among_large_values_are_all_examined() -> Result<()> {
    let mut pair = DistantPair::start(0, &[]).await?;
    put_all(&pair.link.primary, config_maps(2, "settings", "first")).await?;
    pair.stream().await?.terminate(WAIT_TIMEOUT).await?;
    // The large values exceed a batch. Every third object is a lock, which is filtered by its content.
    let item = |index: usize| {
        let text = "x".repeat(if (140..160).contains(&index) { 300_000 } else { 1 });
        let annotations = index.is_multiple_of(3).then(|| json!({"ttl": "30", "renewTime": "now"}));
        let metadata = json!({"name": "a", "annotations": annotations.unwrap_or(json!({}))});
        let value = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"text": text}});
        (format!("/registry/configmaps/apps/{index:03}").into_bytes(), value.to_string().into_bytes())
    };
    put_all(&pair.link.primary, (0..300).map(item)).await?;
    let report: Value = serde_json::from_str(&pair.run("check", &["-o=json"], &[1]).await?.stdout)?;
    let missed = (0..300).filter(|index| index % 3 != 0).map(|index| format!("/registry/configmaps/apps/{index:03}"));
    ensure!(report["localMissedKeys"] == json!(missed.collect::<Vec<_>>()), "{}", report["localMissedKeys"]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn preflight_passes_with_many_key_directories_on_high_latency_link() -> Result<()> {
    let mut pair = DistantPair::start(90, &["--all-keys", "--reviewed=revisions"]).await?;
    let key = |index: usize| (format!("/folder-{}/items/{index}", index % 70).into_bytes(), b"1".to_vec());
    put_all(&pair.link.primary, (0..70 * soak::rounds(40, 400)).map(key)).await?;
    let _daemon = pair.stream().await?;
    pair.link.record_check_result(&["--all-keys"]).await?;
    pair.run("preflight", &[], &[0]).await?;
    ensure!(pair.counts[0].1 < 70, "{:?}", pair.counts);

    // The search still finds an API server's data behind all these folders.
    pair.link.standby.put("/folder-69/tenant/namespaces/kube-system", "1").await?;
    let output = pair.run("preflight", &[], &[2]).await?;
    ensure!(output.contains_text("the standby's etcd holds Kubernetes data"), "{output:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_that_times_out_affects_only_its_own_check() -> Result<()> {
    let mut pair = DistantPair::start(0, &[]).await?;
    put_all(&pair.link.primary, config_maps(2, "settings", "first")).await?;
    let _daemon = pair.stream().await?;
    // Only the check `networks` reads this key.
    pair.options.withheld = Some(b"services/specs/default/kubernetes");
    let output = pair.run("preflight", &["--reviewed=failover"], &[1]).await?;
    ensure!(
        output.contains_text("the networks check timed out") && output.contains_text("Warnings: networks."),
        "{output:?}"
    );
    Ok(())
}
