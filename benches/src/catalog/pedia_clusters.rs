//! The fill of a large PediaCluster, and many small ones with watchers. One API server stands in for all of them.

use std::path::Path;
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::{median, percentile};
use etcd_sync_benches::table::thousands;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::kube::{Api, ControlPlane, PlaneOptions, objects};
use futures_util::future::try_join_all;
use futures_util::{Stream, TryStreamExt};
use k8s_openapi::ByteString;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{sleep, sleep_until, timeout};

use super::server::{Engine, Server, Storage};
use crate::report::Section;
use crate::{Args, WAIT};

const NAMESPACE: &str = "clusterpedia-system";
const PEDIA_CLUSTERS: &str = "/apis/cluster.clusterpedia.io/v1alpha2/pediaclusters";
const CLUSTERS: usize = 200;
const WATCHERS: usize = 100;

/// The number of ServiceAccounts in each small cluster. The benchmark changes each once.
const ACCOUNTS: usize = 25;
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts an API server on an etcd that has `pods` pods, and measures its feeds.
pub async fn measure(section: &mut Section, args: &Args, engine: Engine, etcd: &Cluster, pods: usize) -> Result<()> {
    let plane = ControlPlane::start("source", etcd, PlaneOptions { controllers: false, ..Default::default() }).await?;
    plane.api().create(&objects::namespace(NAMESPACE)).await?;
    for plural in ["pediaclusters", "clustersyncresources"] {
        let file = format!("../charts/etcd-sync-catalog/files/cluster.clusterpedia.io_{plural}.yaml");
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(file).display().to_string();
        plane.kubectl(&["create", "-f", &file]).await?;
        plane.kubectl(&["wait", "--for=condition=Established", "-f", &file]).await?;
    }

    plane.api().create(&pedia_cluster(&plane, "large", "pods")?).await?;
    let mut fills = Vec::new();
    let mut lists = Vec::new();
    let mut peak_mib = 0.0_f64;
    for _ in 0..args.rounds {
        lists.push(time_list(plane.api()).await?);
        let storage = Storage::new(engine).await?;
        let (server, seconds) = fill(&plane, &storage, 1, pods).await?;
        fills.push(seconds);
        peak_mib = peak_mib.max(server.peak_mib()?);
    }
    let [fills, lists] = [fills, lists].map(|times| median(times.into_iter()).unwrap_or_default());
    let description = format!("Fill of {} pods from a PediaCluster", thousands(pods as f64));
    section.add(description, fills, "s", format!("{peak_mib:.0} MiB of memory")).with_baseline("only listing", lists);
    plane.api().delete(&format!("{PEDIA_CLUSTERS}/large")).await?;
    measure_many(section, &plane, &Storage::new(engine).await?).await
}

async fn measure_many(section: &mut Section, plane: &ControlPlane, storage: &Storage) -> Result<()> {
    let account = |number| json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"namespace": NAMESPACE, "name": format!("a{number}")}});
    plane.api().create_all(&Vec::from_iter((0..ACCOUNTS).map(account))).await?;
    let clusters = (0..CLUSTERS).map(|number| pedia_cluster(plane, &format!("c{number}"), "serviceaccounts"));
    plane.api().create_all(&clusters.collect::<Result<Vec<_>>>()?).await?;
    let (server, seconds) = fill(plane, storage, CLUSTERS, ACCOUNTS).await?;
    section.add(format!("Fill of {CLUSTERS} PediaClusters with {ACCOUNTS} objects each"), seconds, "s", "");
    section.add("Peak memory with these clusters", server.peak_mib()?, "MiB", "");

    let mut clients = Vec::new();
    let mut watches = Vec::new();
    for number in 0..WATCHERS {
        let path = format!("/apis/clusterpedia.io/v1beta1/resources/clusters/c{number}/api/v1/serviceaccounts");
        let client = clients.push_mut(server.new_client()?);
        let list = client.need(&path).await?;
        let version = list["metadata"]["resourceVersion"].as_str().context("the list has no resourceVersion")?;
        watches.push(arrivals(client.watch(&format!("{path}?watch=true&resourceVersion={version}")).await?));
    }
    let (sent, seen) =
        timeout(WAIT, async { tokio::try_join!(change_accounts(plane.api()), try_join_all(watches)) }).await??;
    let lags = seen.iter().flat_map(|arrivals| arrivals.iter().zip(&sent).map(|(seen, sent)| *seen - *sent));
    let mut lags: Vec<f64> = lags.map(|lag| lag.as_secs_f64() * 1e3).collect();
    for percent in [50.0, 99.0] {
        let note = format!("{} events", thousands(lags.len() as f64));
        let description = format!("Write to event with {WATCHERS} watchers, p{percent}");
        section.add(description, percentile(&mut lags, percent), "ms", note);
    }
    section.add("Peak memory with these watchers", server.peak_mib()?, "MiB", "");
    Ok(())
}

fn pedia_cluster(plane: &ControlPlane, name: &str, resource: &str) -> Result<Value> {
    let (certificate, key) = plane.certificate("admin");
    let read = |path| std::fs::read(path).map(ByteString);
    Ok(json!({
        "apiVersion": "cluster.clusterpedia.io/v1alpha2", "kind": "PediaCluster", "metadata": {"name": name},
        "spec": {
            "apiserver": format!("https://{}", plane.address()),
            "caData": read(plane.authority_file())?, "certData": read(certificate)?, "keyData": read(key)?,
            "syncResources": [{"group": "", "resources": [resource]}],
        },
    }))
}

/// Starts a catalog, and returns it with the seconds until all feeds are complete.
async fn fill(plane: &ControlPlane, storage: &Storage, clusters: usize, objects: usize) -> Result<(Server, f64)> {
    let flags = vec![format!("--kubeconfig={}", plane.kubeconfig_file().display()), "--leader-elect=false".to_owned()];
    let server = Server::start(storage, flags)?;
    let started_at = Instant::now();
    loop {
        ensure!(
            started_at.elapsed() < WAIT && server.catalog.process.exited()?.is_none(),
            "{}",
            server.catalog.process.tail()
        );
        sleep(POLL_INTERVAL).await;
        let Ok(store) = storage.database.store().await else { continue };
        let feeds: Vec<Feed> = store.feeds().await?;
        if feeds.iter().filter(|feed| feed.fill.is_none()).count() == clusters {
            let seconds = started_at.elapsed().as_secs_f64();
            for feed in feeds {
                let rows = store.usage(&feed.cluster).await?.rows;
                ensure!(rows == objects as u64, "{} has {rows} of {objects} objects", feed.cluster);
            }
            return Ok((server, seconds));
        }
    }
}

/// The seconds that it takes to read all pods in the catalog's pages, without storing them.
async fn time_list(api: &Api) -> Result<f64> {
    #[derive(Deserialize)]
    struct List {
        metadata: Value,
    }
    let started_at = Instant::now();
    let mut token = Some(String::new());
    while let Some(next) = token {
        let response = api.request("GET", &format!("/api/v1/pods?limit=500&continue={next}"), None).await?;
        ensure!(response.status == 200, "{}", response.text());
        token = serde_json::from_slice::<List>(&response.body)?.metadata["continue"].as_str().map(str::to_owned);
    }
    Ok(started_at.elapsed().as_secs_f64())
}

/// Changes one account after the other, and returns the times of the requests.
async fn change_accounts(api: &Api) -> Result<Vec<Instant>> {
    let started_at = Instant::now();
    let mut sent = Vec::new();
    for number in 0..ACCOUNTS {
        sleep_until((started_at + WRITE_INTERVAL * number as u32).into()).await;
        sent.push(Instant::now());
        let path = format!("/api/v1/namespaces/{NAMESPACE}/serviceaccounts/a{number}");
        api.patch(&path, &json!({"metadata": {"labels": {"changed": "yes"}}})).await?;
    }
    Ok(sent)
}

/// The times at which a watch delivers the changes of [`change_accounts`].
async fn arrivals(events: impl Stream<Item = Result<Value>>) -> Result<Vec<Instant>> {
    let mut events = pin!(events);
    let mut seen = Vec::new();
    while seen.len() < ACCOUNTS {
        let event = events.try_next().await?.context("a watch has ended")?;
        ensure!(event["object"]["metadata"]["name"] == format!("a{}", seen.len()), "an unexpected event: {event}");
        seen.push(Instant::now());
    }
    Ok(seen)
}
