//! A first sync through the tunnel, beside a direct one over the same link.
//!
//! For the tunnel, the slow link lies between the agent and the parent's API server.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::Result;
use etcd_sync_benches::measure::usage;
use etcd_sync_benches::table::thousands;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::fleet::{BOOTSTRAP_TOKEN, ConnectListener, NAMESPACE, Site};
use etcd_sync_harness::toxiproxy::{NetworkProfile, Toxiproxy};

use super::TUNNEL_GATE;
use crate::args::CLUSTERS;
use crate::distance::{BYTES_PER_SECOND, NO_COMPRESSION_FLAG, ROUND_TRIP, slow_link_to, url};
use crate::report::Section;
use crate::report::Target::AtLeast;
use crate::run::{Run, etcd_sync};
use crate::{Args, WAIT, objects, peers, production_options};

/// Measures tunneled and direct first syncs. The slow link is between the agent and the parent's API server.
pub async fn measure(args: &Args) -> Result<Section> {
    let mut section = Section::new("First sync through the tunnel, at 100 ms and 100 Mbit/s");
    // A trial run with fewer clusters also has fewer keys.
    let keys = objects::KEYS * usize::from(args.clusters.min(CLUSTERS)) / usize::from(CLUSTERS);
    let primary = Cluster::start(production_options()).await?;
    peers::fill(&primary, &objects::from_api_server(keys).await?).await?;
    let direct_path = slow_link_to(&primary).await?;
    let endpoint = primary.endpoint(0);

    let site = Site::parent().await?;
    let listener = ConnectListener::new(Ipv4Addr::LOCALHOST.into())?;
    let hub = site.hub(&as_strs(&listener.hub_flags())).await?;
    let network = NetworkProfile { round_trip: ROUND_TRIP, bytes_per_second: BYTES_PER_SECOND };
    let path = Toxiproxy::start(site.plane.address().parse::<SocketAddr>()?.port(), network).await?;
    // The agent is the client on this path, so the data flows towards the server.
    path.limit_upstream(BYTES_PER_SECOND).await?;
    site.install_agent(NAMESPACE, &format!("https://127.0.0.1:{}", path.port()), BOOTSTRAP_TOKEN).await?;
    let allowed = format!("--etcd-endpoints={endpoint}");
    let agent = site.start_agent(NAMESPACE, &[TUNNEL_GATE, &allowed]).await?;
    agent.process.wait_line("tunnel opened", WAIT).await?;
    let proxy = listener.client_flags(&site.cluster_id(&agent).await?)?;
    let tunnel_cpu = || anyhow::Ok(usage(hub.process.id())?.cpu + usage(agent.process.id())?.cpu);

    for (flags, how) in [(&[][..], ""), (&[NO_COMPRESSION_FLAG], ", without gzip")] {
        let mut direct = Vec::new();
        let mut tunneled = Vec::new();
        let cpu_before = tunnel_cpu()?;
        for _ in 0..args.rounds {
            direct.push(etcd_sync(args, &primary, &url(&direct_path), flags).await?);
            tunneled.push(etcd_sync(args, &primary, &endpoint, &[flags, &as_strs(&proxy)].concat()).await?);
        }
        let direct = Run::median(direct);
        let tunneled = Run::median(tunneled);
        let cpu = (tunnel_cpu()? - cpu_before).as_secs_f64() / f64::from(args.rounds);
        let note = format!("{}; hub and agent {cpu:.1} s of CPU", tunneled.profile());
        section
            .add(
                format!("First sync of {} real objects{how}", thousands(keys as f64)),
                keys as f64 / tunneled.wall,
                "keys/s",
                note,
            )
            .with_baseline("direct", keys as f64 / direct.wall)
            .target(AtLeast(0.8));
    }
    Ok(section)
}

fn as_strs(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}
