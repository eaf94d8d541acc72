//! Two sites, each with an etcd behind an address that can be cut off. Users reach the etcds directly.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use anyhow::{Context, Result};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::firewall::Firewall;
use etcd_sync_harness::haproxy::Haproxy;
use etcd_sync_harness::ports;
use etcd_sync_harness::virtual_ip::VirtualIp;
use tempfile::TempDir;

use super::failure::Failure;
use super::plan::{Fate, Fault};

/// The quota of a site with one member. It holds about three times the history of [`Step::LargeWrites`].
///
/// [`Step::LargeWrites`]: super::plan::Step::LargeWrites
const QUOTA_BYTES: u64 = 160 << 20;

/// The keys and values in scope.
pub type Data = BTreeMap<String, String>;

/// The name of a site. `A` is the first primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    A,
    B,
}

impl Name {
    pub const BOTH: [Name; 2] = [Name::A, Name::B];

    pub fn other(self) -> Name {
        if self == Name::A { Name::B } else { Name::A }
    }
}

/// One value for each site.
#[derive(Clone, Debug, Default)]
pub struct PerSite<T>(pub [T; 2]);

impl<T> Index<Name> for PerSite<T> {
    type Output = T;

    fn index(&self, name: Name) -> &T {
        &self.0[name as usize]
    }
}

impl<T> IndexMut<Name> for PerSite<T> {
    fn index_mut(&mut self, name: Name) -> &mut T {
        &mut self.0[name as usize]
    }
}

pub type Sites = PerSite<Site>;

/// The members of each site, and the addresses that the configuration has for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    OneMember,
    /// Three members, all of which are configured.
    List,
    /// Three members, of which only the first is configured.
    FirstAddress,
    /// Three members behind HAProxy with TCP checks.
    Balancer,
}

pub struct Site {
    pub etcd: Cluster,
    pub is_running: bool,
    pub is_reachable: bool,
    layout: Layout,
    /// The failed member, if there is one.
    failure: Option<Failure>,
    /// The product reaches every member and the load balancer at this address.
    address: VirtualIp,
    member_ports: Vec<u16>,
    balancer_port: u16,
    balancer: Option<Haproxy>,
    backups: TempDir,
}

impl Site {
    pub async fn start(layout: Layout) -> Result<Site> {
        let address = VirtualIp::new();
        let mut member_ports = ports::free(if layout == Layout::OneMember { 2 } else { 4 })?;
        let balancer_port = member_ports.remove(0);
        let mut site = Site {
            etcd: start_cluster(&address, &member_ports).await?,
            is_running: true,
            is_reachable: false,
            layout,
            failure: None,
            address,
            member_ports,
            balancer_port,
            balancer: None,
            backups: tempfile::tempdir()?,
        };
        site.connect().await?;
        Ok(site)
    }

    /// The endpoints of the configuration.
    pub fn endpoints(&self) -> Vec<String> {
        self.configured_ports().iter().map(|port| format!("http://{}:{port}", self.address.address())).collect()
    }

    /// The endpoint by which the product names this site.
    pub fn endpoint(&self) -> String {
        self.endpoints().remove(0)
    }

    fn configured_ports(&self) -> Vec<u16> {
        match self.layout {
            Layout::OneMember | Layout::List => self.member_ports.clone(),
            Layout::FirstAddress => vec![self.member_ports[0]],
            Layout::Balancer => vec![self.balancer_port],
        }
    }

    pub async fn cut_off(&mut self) {
        self.cut_off_except(None).await;
        self.is_reachable = false;
    }

    /// Leaves the product only the own address of one working member, which is not the first.
    pub async fn hide(&mut self) {
        let is_last_failed = self.failure.as_ref().is_some_and(|failure| failure.member == 2);
        self.cut_off_except(Some(self.member_ports[if is_last_failed { 1 } else { 2 }])).await;
    }

    /// Reconnects the site, behind this firewall.
    pub async fn filter(&mut self, firewall: Firewall) -> Result<()> {
        self.address.firewall = firewall;
        self.connect().await
    }

    async fn cut_off_except(&mut self, kept: Option<u16>) {
        for &port in self.member_ports.iter().chain([&self.balancer_port]).filter(|&&port| Some(port) != kept) {
            self.address.close(port).await;
        }
    }

    pub async fn crash(&mut self) -> Result<()> {
        self.cut_off().await;
        self.repair_member().await?;
        self.is_running = false;
        self.etcd.kill_all()
    }

    /// Lets one member fail, and waits until the others serve.
    pub async fn fail_member(&mut self, member: usize, fault: Fault) -> Result<()> {
        self.repair_member().await?;
        self.failure = Some(Failure::begin(&mut self.etcd, member, fault).await?);
        Ok(())
    }

    pub async fn repair_member(&mut self) -> Result<()> {
        match self.failure.take() {
            Some(failure) => failure.end(&mut self.etcd).await,
            None => Ok(()),
        }
    }

    pub async fn back_up(&self) -> Result<()> {
        self.etcd.snapshot_save(&self.backups.path().join("last.db")).await
    }

    /// Brings the site back after [`Site::cut_off`], [`Site::hide`] or [`Site::crash`].
    pub async fn come_back(&mut self, fate: Fate) -> Result<()> {
        match fate {
            Fate::Intact if self.is_running => {}
            Fate::Intact => self.etcd.restart_all().await?,
            Fate::Emptied => self.etcd.wipe().await?,
            Fate::Replaced => self.etcd = start_cluster(&self.address, &self.member_ports).await?,
            Fate::Restored => self.etcd.restore_in_place(&self.backups.path().join("last.db")).await?,
        }
        self.is_running = true;
        self.connect().await
    }

    pub async fn compact(&self) -> Result<()> {
        self.etcd.compact(self.etcd.revision().await?).await
    }

    /// Reads the keys below `prefix`.
    pub async fn read(&self, prefix: &str) -> Result<Vec<KeyValue>> {
        let found = dump(&self.etcd.client(), &KeyRange::prefix(prefix.as_bytes()), 0).await?;
        Ok(found.into_values().collect())
    }

    pub async fn data(&self) -> Result<Data> {
        Ok(self.read("/app/").await?.iter().map(|kv| (text(&kv.key), text(&kv.value))).collect())
    }

    /// The cluster's role, or an empty string if it has none.
    pub async fn role(&self) -> Result<String> {
        Ok(self.etcd.get("/etcd-sync/role").await?.map(|kv| text(&kv.value)).unwrap_or_default())
    }

    async fn connect(&mut self) -> Result<()> {
        self.cut_off().await;
        let mut routes: Vec<(u16, String)> = self.member_ports.iter().copied().zip(self.etcd.endpoints()).collect();
        if self.layout == Layout::Balancer {
            let balancer = self.balancer.insert(Haproxy::in_front_of(&self.etcd).await?);
            routes.push((self.balancer_port, balancer.endpoint(&self.etcd)));
        }
        for (port, url) in routes {
            self.address.open(port, url.strip_prefix("http://").context("the etcd has no TLS")?.parse()?).await?;
        }
        self.is_reachable = true;
        Ok(())
    }
}

/// Starts a member for each port. Several members advertise these ports, so that no route avoids a cut.
async fn start_cluster(address: &VirtualIp, ports: &[u16]) -> Result<Cluster> {
    if ports.len() == 1 {
        return Cluster::start(ClusterOptions { quota_bytes: Some(QUOTA_BYTES), ..ClusterOptions::default() }).await;
    }
    let options = ClusterOptions {
        peer_tls: true,
        no_fsync: false,
        advertised: ports.iter().map(|&port| (address.address(), port).into()).collect(),
        extra_args: vec!["--strict-reconfig-check=false".into()],
        ..ClusterOptions::three()
    };
    Cluster::start(options).await
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
