//! Two sites, each with an etcd behind an address that can be cut off. Users reach the etcds directly.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use anyhow::{Context, Result};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_harness::compare::dump;
use etcd_sync_harness::etcd::{Cluster, ClusterOptions};
use etcd_sync_harness::ports;
use etcd_sync_harness::virtual_ip::VirtualIp;
use tempfile::TempDir;

use super::plan::Fate;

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

pub struct Site {
    pub etcd: Cluster,
    pub is_running: bool,
    pub is_reachable: bool,
    address: VirtualIp,
    port: u16,
    backups: TempDir,
}

impl Site {
    pub async fn start() -> Result<Site> {
        let mut site = Site {
            etcd: Cluster::start(ClusterOptions::default()).await?,
            is_running: true,
            is_reachable: false,
            address: VirtualIp::new(),
            port: ports::free(1)?[0],
            backups: tempfile::tempdir()?,
        };
        site.connect().await?;
        Ok(site)
    }

    /// The endpoint that the product uses.
    pub fn endpoint(&self) -> String {
        format!("http://{}:{}", self.address.address(), self.port)
    }

    pub async fn cut_off(&mut self) {
        self.address.close(self.port).await;
        self.is_reachable = false;
    }

    pub async fn crash(&mut self) -> Result<()> {
        self.cut_off().await;
        self.is_running = false;
        self.etcd.kill_all()
    }

    pub async fn back_up(&self) -> Result<()> {
        self.etcd.snapshot_save(&self.backups.path().join("last.db")).await
    }

    /// Brings the site back after [`Site::cut_off`] or [`Site::crash`].
    pub async fn come_back(&mut self, fate: Fate) -> Result<()> {
        match fate {
            Fate::Intact if self.is_running => {}
            Fate::Intact => self.etcd.restart_all().await?,
            Fate::Emptied => self.etcd.wipe().await?,
            Fate::Replaced => self.etcd = Cluster::start(ClusterOptions::default()).await?,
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
        let member = self.etcd.endpoint(0);
        let member = member.strip_prefix("http://").context("the etcd has no TLS")?.parse()?;
        self.is_reachable = true;
        self.address.open(self.port, member).await
    }
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
