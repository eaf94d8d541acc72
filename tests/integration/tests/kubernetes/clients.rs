//! Watch clients (client-go informers and kube watchers) use one address across a failover and a switchover back. With
//! revision bands, their caches must end up equal to the new primary.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_sync_core::link::band::BAND;
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::{Daemon, Output};
use etcd_sync_harness::etcd::ClusterOptions;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::kube::{ControlPlane, PairOptions};
use etcd_sync_harness::process::Process;
use etcd_sync_harness::virtual_ip::VirtualIp;
use etcd_sync_harness::{http, ports, tools};
use futures_util::StreamExt;
use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::runtime::utils::Backoff;
use kube::runtime::{WatchStreamExt, reflector, watcher};
use kube::{Api, Client, Config, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::task::JoinSet;

use crate::fixture::{Fixture, Site, Sites};

/// A token that both API servers accept, like user tokens on the platform.
const TOKEN: &str = "a-token-of-both-clusters";
const PORT: u16 = 6443;

/// Time for clients to converge after the address is switched.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);

/// The resource version of each object, by namespace/name.
type ResourceVersions = BTreeMap<String, String>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs in make soak"]
async fn clients_survive_a_failover_and_the_switchover_back() -> Result<()> {
    let users = tempfile::NamedTempFile::new()?;
    std::fs::write(users.path(), format!("{TOKEN},admin,admin,system:masters\n"))?;
    let mut options = PairOptions::new();
    let etcd = ClusterOptions { token: Some("etcd-cluster".to_owned()), ..ClusterOptions::default() };
    (options.primary_etcd, options.standby_etcd) = (etcd.clone(), etcd);
    for plane in [&mut options.primary, &mut options.standby] {
        plane.apiserver_args.push(format!("--token-auth-file={}", users.path().display()));
    }
    let fixture = Fixture::start_with(options).await?;
    let sites = Sites { domain: false, ..fixture.sites() };
    let outcome = fail_over_and_back(&sites).await;
    fixture.pair.explain(None, outcome)
}

async fn fail_over_and_back(sites: &Sites<'_>) -> Result<()> {
    let Sites { a, b, .. } = *sites;
    for number in 0..20 {
        a.plane.api().create(&config_map(APPS, &format!("settings-{number}"), &[])).await?;
    }
    let daemon = sites.sync(a, b).await?;
    let daemon = raise_revisions(sites, a, b, daemon).await?;
    let mut address = VirtualIp::new();
    route_to(&mut address, a.plane).await?;
    let clients = Clients::start(&address).await?;
    clients.await_same(a.plane, WAIT_TIMEOUT).await.context("before the switch")?;

    a.plane.kill_controllers()?;
    a.plane.kill_apiserver()?;
    a.etcd.kill_all()?;
    let failover = sites.command("failover", a, b, &["--yes", "--accept-unchecked"]).await?;
    redirect_clients(&failover, b, &mut address, &clients).await?;
    a.etcd.restart_all().await?;
    drop(daemon);

    let rejoin = sites.command("rejoin", b, a, &["--yes"]).await?;
    ensure!(rejoin.is_complete() && rejoin.stdout.contains("`etcd-sync revisions`"), "{rejoin:?}");
    sites.restart_control_plane(a).await?;
    let daemon = sites.sync(b, a).await?;
    let _daemon = raise_revisions(sites, b, a, daemon).await?;
    redirect_clients(&sites.hand_over(b, a, &[]).await?, a, &mut address, &clients).await
}

/// Raises the standby's revisions on its hosts, with its API server stopped.
async fn raise_revisions(sites: &Sites<'_>, primary: Site<'_>, standby: Site<'_>, daemon: Daemon) -> Result<Daemon> {
    let prepared = sites.command("revisions", primary, standby, &["--prepare", "-o", "json"]).await?;
    ensure!(prepared.code == Some(0), "{prepared:?}");
    let instructions: Value = serde_json::from_str(&prepared.stdout)?;
    standby.plane.kill_controllers()?;
    standby.plane.kill_apiserver()?;
    standby.etcd.run_host_steps(&instructions["steps"]).await?;
    // Also restart the controllers, which may have exited while the API server was down.
    sites.restart_control_plane(standby).await?;
    // The synchronizer sees a different cluster and exits. A kubelet would restart it.
    daemon.wait(WAIT_TIMEOUT).await?;
    let daemon = sites.sync(primary, standby).await?;
    await_until("the copy after the restore has ended", WAIT_TIMEOUT, || async {
        let checkpoint = standby.checkpoint().await?;
        Ok((checkpoint.phase != Phase::Streaming || checkpoint.seen < StandbyRevision(BAND))
            .then(|| format!("{checkpoint:?}")))
    })
    .await?;
    let proof = sites.command("revisions", primary, standby, &[]).await?;
    ensure!(proof.code == Some(0), "{proof:?}");
    Ok(daemon)
}

/// Points the address at the new primary after a switch.
async fn redirect_clients(output: &Output, to: Site<'_>, address: &mut VirtualIp, clients: &Clients) -> Result<()> {
    ensure!(output.is_complete() && !output.contains_text("Restart the external clients"), "{output:?}");
    to.plane.api().create(&config_map(APPS, &format!("made-on-{}", to.name), &[])).await?;
    route_to(address, to.plane).await?;
    clients.await_same(to.plane, CONVERGENCE_TIMEOUT).await.with_context(|| format!("on {}", to.name))
}

async fn route_to(address: &mut VirtualIp, plane: &ControlPlane) -> Result<()> {
    address.close(PORT).await;
    address.open(PORT, plane.address().parse()?).await
}

struct Clients {
    _informer: Process,
    port: u16,
    config_maps: Arc<Mutex<ResourceVersions>>,
    pods: Arc<Mutex<ResourceVersions>>,
    _watchers: JoinSet<()>,
}

impl Clients {
    async fn start(address: &VirtualIp) -> Result<Clients> {
        let url = format!("https://{}:{PORT}", address.address());
        let port = ports::free(1)?[0];
        let mut command = Command::new(tools::informer()?);
        command.env_clear().args([&url, TOKEN, &format!("127.0.0.1:{port}")]).stdin(Stdio::null());
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let informer = Process::spawn("informer", command)?;
        let mut config = Config::new(url.parse()?);
        config.accept_invalid_certs = true;
        config.auth_info.token = Some(TOKEN.to_owned().into());
        let client = Client::try_from(config)?;
        let mut watchers = JoinSet::new();
        let config_maps = start_reflector::<ConfigMap>(&client, &mut watchers);
        let pods = start_reflector::<Pod>(&client, &mut watchers);
        Ok(Clients { _informer: informer, port, config_maps, pods, _watchers: watchers })
    }

    /// Waits until all client caches match this API server.
    async fn await_same(&self, plane: &ControlPlane, timeout: Duration) -> Result<()> {
        await_until("clients know what the API server has", timeout, || async {
            for (resource, watched) in [("configmaps", &self.config_maps), ("pods", &self.pods)] {
                let list = plane.api().need(&format!("/api/v1/{resource}")).await?;
                let items = list["items"].as_array().context("a list has items")?;
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                let entry = |meta: &Value| {
                    (format!("{}/{}", text(&meta["namespace"]), text(&meta["name"])), text(&meta["resourceVersion"]))
                };
                let expected: ResourceVersions = items.iter().map(|item| entry(&item["metadata"])).collect();
                ensure!(!expected.is_empty(), "there are no {resource} to compare");
                let answer = http::get(self.port, &format!("/{resource}"), &[], timeout).await?;
                let informed: ResourceVersions = serde_json::from_str(&answer.body).unwrap_or_default();
                let watched = watched.lock().unwrap_or_else(|poisoned| poisoned.into_inner()).clone();
                for (client, cached) in [("client-go", informed), ("kube", watched)] {
                    if cached != expected {
                        let differs =
                            expected.iter().filter(|(name, version)| cached.get(*name) != Some(version)).count();
                        let (has, had) = (expected.len(), cached.len());
                        return Ok(Some(format!("{client} knows {had} {resource} of {has}, {differs} differ")));
                    }
                }
            }
            Ok(None)
        })
        .await
    }
}

/// A short retry delay. The default back-off grows beyond 30 s, which would dominate the measurement.
struct FixedBackoff;

impl Iterator for FixedBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(Duration::from_millis(500))
    }
}

impl Backoff for FixedBackoff {
    fn reset(&mut self) {}
}

/// Runs a kube reflector, and snapshots its store after each event.
fn start_reflector<K>(client: &Client, watchers: &mut JoinSet<()>) -> Arc<Mutex<ResourceVersions>>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + Sync + 'static,
{
    let cached = Arc::new(Mutex::new(ResourceVersions::new()));
    let shared_versions = Arc::clone(&cached);
    let (store, writer) = reflector::store::<K>();
    let events = watcher(Api::<K>::all(client.clone()), watcher::Config::default());
    let mut events = Box::pin(reflector(writer, events).backoff(FixedBackoff));
    watchers.spawn(async move {
        while events.next().await.is_some() {
            let entry = |object: &Arc<K>| {
                let meta = object.meta();
                let (namespace, name) = (meta.namespace.as_deref(), meta.name.as_deref());
                let name = format!("{}/{}", namespace.unwrap_or_default(), name.unwrap_or_default());
                (name, meta.resource_version.clone().unwrap_or_default())
            };
            *shared_versions.lock().unwrap_or_else(|poisoned| poisoned.into_inner()) =
                store.state().iter().map(entry).collect();
        }
    });
    cached
}
