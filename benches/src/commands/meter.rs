//! Two clusters, the link to the primary, and the counters of their traffic.

use std::time::Instant;

use anyhow::{Context, Result};
use etcd_sync_harness::daemon::metric_in;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::http;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::relay::{Relay, RelayOptions, RoundTrips};
use etcd_sync_harness::toxiproxy::Toxiproxy;
use etcd_sync_pair::Side;

use crate::costs::{Cost, Network};
use crate::{WAIT, distance, production_options};

pub struct Meter {
    pub link: Link,
    /// A primary that is down has no counters.
    pub is_primary_down: bool,
    slow_link: Toxiproxy,
    started_at: Instant,
}

/// The address at which one program reaches the primary.
pub struct Route {
    pub url: String,
    round_trips: RoundTrips,
    _relay: Option<Relay>,
}

impl Meter {
    pub async fn start() -> Result<Meter> {
        let link = Link::start(production_options(), production_options()).await?;
        let slow_link = distance::slow_link_to(&link.primary).await?;
        slow_link.limit_upstream(distance::BYTES_PER_SECOND).await?;
        Ok(Meter { link, is_primary_down: false, slow_link, started_at: Instant::now() })
    }

    pub fn cluster(&self, side: Side) -> &Cluster {
        match side {
            Side::Primary => &self.link.primary,
            Side::Standby => &self.link.standby,
        }
    }

    /// Opens a route. On the slow link, it counts its own round trips.
    pub async fn route(&self, network: Network) -> Result<Route> {
        let options = RelayOptions::default();
        let round_trips = options.round_trips.clone();
        if network == Network::Loopback {
            return Ok(Route { url: self.link.primary.endpoint(0), round_trips, _relay: None });
        }
        let relay = Relay::start(&distance::url(&self.slow_link), options).await?;
        Ok(Route { url: relay.url(), round_trips, _relay: Some(relay) })
    }

    /// Reads the counters at the start of a job. The reading is not part of the job's time.
    pub async fn read_before(&self, route: &Route) -> Result<Cost> {
        let counters = self.read(route).await?;
        Ok(Cost { seconds: self.started_at.elapsed().as_secs_f64(), ..counters })
    }

    /// Reads the counters, with the time at which the reading began.
    pub async fn read(&self, route: &Route) -> Result<Cost> {
        let seconds = self.started_at.elapsed().as_secs_f64();
        let round_trips = route.round_trips.count() as f64;
        let read_primary =
            async { if self.is_primary_down { Ok(Traffic::default()) } else { traffic(&self.link.primary).await } };
        let (primary, standby) = tokio::try_join!(read_primary, traffic(&self.link.standby))?;
        Ok(Cost {
            seconds,
            requests: primary.requests + standby.requests,
            round_trips,
            primary_bytes: primary.sent_bytes,
            standby_bytes: standby.sent_bytes,
        })
    }
}

#[derive(Default)]
struct Traffic {
    requests: f64,
    sent_bytes: f64,
}

async fn traffic(cluster: &Cluster) -> Result<Traffic> {
    let port = cluster.endpoint(0).rsplit_once(':').context("the endpoint has no port")?.1.parse()?;
    let page = http::get(port, "/metrics", &[], WAIT).await?.body;
    let metric = |name| metric_in(&page, name).with_context(|| format!("etcd has no metric {name}"));
    Ok(Traffic {
        requests: metric("grpc_server_started_total")?,
        sent_bytes: metric("etcd_network_client_grpc_sent_bytes_total")?,
    })
}
