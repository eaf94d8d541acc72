//! `etcd-sync-hub links`. It reads the API server, so it needs no access to a running hub.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use common_kube::request;
use common_runtime::clock::now_ms;
use common_text::{UnixMs, count, escape, escape_json, moment, short_age, wide_table, wrap};
use etcd_sync_fleet_api::Collection;
use etcd_sync_fleet_api::cluster::{Lease, ManagedCluster};
use etcd_sync_fleet_core::link::{Cluster, Health, Index, Overview, Row, Summary, truncate};
use etcd_sync_fleet_core::names::AGENT_LEASE;
use futures_util::{StreamExt, stream};
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use super::source::{self, PAGE_SIZE};
use crate::commands::Output;

/// The maximum width of a table cell, so that long names do not widen the table.
const CELL_CHARS_MAX: usize = 30;

const LEASE_READS_MAX: usize = 8;

/// The flags of `links`.
#[derive(Clone, Debug, clap::Args)]
pub struct ListArgs {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "text")]
    output: Output,
}

/// Prints all links, worst first. The exit code is 1 if any is unhealthy, or else 2 if any is unknown or there is none.
pub async fn list(args: ListArgs, client: Client) -> Result<ExitCode> {
    let mut index = Index::default();
    let mut registered = Vec::new();
    for_each(&client, |link| source::insert(&mut index, &link)).await?;
    for_each(&client, |cluster| registered.push(cluster)).await?;
    let clusters = stream::iter(registered).map(|cluster| with_heartbeat(&client, cluster));
    let overview = Overview::new(&index, clusters.buffered(LEASE_READS_MAX).collect().await, now_ms().get());
    let text = match args.output {
        Output::Text => text(&overview),
        Output::Json => escape_json(&serde_json::to_string_pretty(&overview)?) + "\n",
    };
    common_runtime::stdout::print(&text);
    Ok(ExitCode::from(match overview.health() {
        Health::Healthy => 0,
        Health::Unhealthy => 1,
        Health::Unknown => 2,
    }))
}

async fn for_each<K: Resource<DynamicType = ()> + DeserializeOwned>(
    client: &Client,
    visit: impl FnMut(K),
) -> Result<()> {
    let params = ListParams::default().limit(PAGE_SIZE);
    match Collection::of::<K>("parent", client.clone()).for_each(None, params, visit).await {
        Err(error) if error.status() == Some(404) => {
            bail!("this cluster does not serve {}s: pass the parent's --kubeconfig, or install the hub", K::kind(&()))
        }
        result => Ok(result?),
    }
}

/// Reads the Lease of a silent agent. If that fails, the time of its last heartbeat is unknown.
async fn with_heartbeat(client: &Client, cluster: ManagedCluster) -> Cluster {
    if !cluster.is_silent() {
        return source::cluster(&cluster, None);
    }
    let leases = Api::<Lease>::namespaced(client.clone(), &cluster.namespace().unwrap_or_default());
    let lease = request("parent", "read a Lease", leases.get(AGENT_LEASE)).await.ok();
    source::cluster(&cluster, lease.and_then(|lease| lease.spec.renew_time).map(|time| time.0))
}

fn text(overview: &Overview) -> String {
    if overview.links.is_empty() {
        return "No links. Start an agent with --monitor in each standby cluster.\n".to_owned();
    }
    let header = ["CLUSTER", "NAMESPACE", "STATE", "PRIMARY", "STANDBY", "LAG", "HEADROOM", "CHECKED"];
    let mut rows = vec![header.map(str::to_owned)];
    rows.extend(overview.links.iter().map(|row| cells(row, overview.now_ms)));
    let problems: String = overview.links.iter().filter(|row| row.health != Health::Healthy).map(problem).collect();
    let Summary { unhealthy, unknown, healthy } = overview.summary;
    let total = count(overview.links.len() as u64, "link");
    let mut summary = format!("{total}: {unhealthy} unhealthy, {unknown} unknown, {healthy} healthy.\n");
    if let others @ 1.. = overview.clusters_without_links.len() {
        summary += &format!("{} without a link.\n", count(others as u64, "cluster"));
    }
    [wide_table(&rows), problems, summary].into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n")
}

fn cells(row: &Row, now_ms: u64) -> [String; 8] {
    let spec = &row.report.spec;
    let status = &row.report.status;
    let name = |name: &Option<String>| name.as_deref().map(|name| truncate(&escape(name), CELL_CHARS_MAX));
    let format_if_current =
        |seconds: Option<u64>| seconds.filter(|_| row.state.is_current()).map(Duration::from_secs).map(short_age);
    let (primary, standby) = match status.role.as_deref() {
        Some("primary") => (&spec.standby, &spec.primary),
        _ => (&spec.primary, &spec.standby),
    };
    let cells = [
        row.cluster.as_ref().map(|cluster| cluster.name.clone()),
        Some(row.namespace.clone()),
        Some(format!("{:?}", row.state)),
        name(primary),
        name(standby),
        format_if_current(status.lag_seconds),
        format_if_current(status.headroom_seconds),
        status.verdict_ms().map(|ms| short_age(Duration::from_millis(now_ms.saturating_sub(ms)))),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
}

/// Formats the reason why a link is not healthy. Continuation lines are indented, so that a child's text cannot imitate
/// another cluster's line.
fn problem(row: &Row) -> String {
    let cluster = row.cluster.as_ref();
    let heartbeat = cluster.and_then(|cluster| cluster.last_heartbeat_ms);
    let heartbeat = heartbeat.map(|ms| format!("; last heartbeat at {}", moment(UnixMs(ms)))).unwrap_or_default();
    let name = cluster.map_or("-", |cluster| &cluster.name);
    wrap(&format!("{name} ({}): {}{heartbeat}", row.namespace, escape(&row.reason)), "", "    ")
}
