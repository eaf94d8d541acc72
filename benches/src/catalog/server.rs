//! The catalog as a process, with a new database and a client of its API.

use std::time::Instant;

use anyhow::{Result, ensure};
use etcd_sync_benches::measure::{usage, written_bytes};
use etcd_sync_harness::catalog::{Catalog, Database, PRIMARY};
use etcd_sync_harness::certs::Authority;
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::kube::Api;
use etcd_sync_harness::postgres::Postgres;
use etcd_sync_pair::Side;
use serde::Deserialize;
use serde::de::IgnoredAny;
use tempfile::TempDir;

use crate::WAIT;

/// The path of the primary's pods.
pub const PODS: &str = "/apis/clusterpedia.io/v1beta1/resources/clusters/site-a/api/v1/pods";

/// The flags that turn the read limits off.
pub const UNLIMITED: [&str; 2] = ["--read-keys-per-second=0", "--read-bytes-per-second=0"];

#[derive(Clone, Copy, PartialEq)]
pub enum Engine {
    Sqlite,
    Postgres,
}

/// An empty database. Dropping it deletes it.
pub struct Storage {
    pub engine: Engine,
    pub database: Database,
    _postgres: Option<Postgres>,
    _folder: Option<TempDir>,
}

/// `etcd-sync-catalog run` for one cluster.
pub struct Server {
    pub catalog: Catalog,
    pub api: Api,
    certificates: TempDir,
}

/// Measurements of the catalog's initial load, from the start of the process.
pub struct Fill {
    pub objects_per_second: f64,
    pub object_bytes: f64,
    /// The CPU time of the processes, as text.
    pub profile: String,
}

impl Storage {
    pub async fn new(engine: Engine) -> Result<Storage> {
        let postgres = if engine == Engine::Postgres { Some(Postgres::start_with_defaults().await?) } else { None };
        let database = postgres.as_ref().map_or_else(Database::sqlite, |server| Ok(Database::at(server.url())))?;
        Ok(Storage { engine, database, _postgres: postgres, _folder: None })
    }

    /// An SQLite file in memory, whose writes cannot delay those of an etcd on the same disk.
    pub fn in_memory() -> Result<Storage> {
        let folder = tempfile::tempdir_in("/dev/shm")?;
        let database = Database::at(format!("sqlite:{}", folder.path().join("catalog.db").display()));
        Ok(Storage { engine: Engine::Sqlite, database, _postgres: None, _folder: Some(folder) })
    }
}

impl Server {
    /// Starts a catalog with these flags, and returns at once.
    pub fn start(storage: &Storage, mut flags: Vec<String>) -> Result<Server> {
        let certificates = tempfile::tempdir()?;
        let file = |name: &str| certificates.path().join(name);
        let authority = Authority::create(&file("ca.crt"))?;
        authority.issue("admin", Some("system:masters"), &file("admin.crt"), &file("admin.key"))?;
        authority.issue("catalog", None, &file("server.crt"), &file("server.key"))?;
        let files = [("client-ca", "ca.crt"), ("tls-cert", "server.crt"), ("tls-private-key", "server.key")];
        flags.extend(files.map(|(flag, name)| format!("--{flag}-file={}", file(name).display())));
        let catalog = Catalog::start(storage.database.clone(), "run", &flags, &[])?;
        Ok(Server { api: client(&catalog, &certificates)?, catalog, certificates })
    }

    /// Starts a catalog of one etcd, and returns at once.
    pub fn start_for(storage: &Storage, etcd: &Cluster, more: &[&str]) -> Result<Server> {
        let mut flags = etcd.flags(Side::Primary);
        flags.extend(["--primary-name", PRIMARY].iter().chain(more).map(|flag| flag.to_string()));
        Server::start(storage, flags)
    }

    /// Starts a catalog of one etcd, and waits until it has stored all objects.
    pub async fn fill(storage: &Storage, etcd: &Cluster, objects: usize, more: &[&str]) -> Result<(Server, Fill)> {
        let etcd_before = usage(etcd.process_id(0)?)?.cpu;
        let server = Server::start_for(storage, etcd, more)?;
        let catalog = &server.catalog;
        let began = Instant::now();
        catalog.process.wait_line("read all objects", WAIT).await?;
        let seconds = began.elapsed().as_secs_f64();
        let etcd_cpu = usage(etcd.process_id(0)?)?.cpu - etcd_before;
        let own_cpu = usage(catalog.process.id())?.cpu;
        let mut profile = format!("{own_cpu:.0?} of CPU in the catalog and {etcd_cpu:.0?} in etcd, in {seconds:.0}s");
        if storage.engine == Engine::Sqlite {
            let written = written_bytes(catalog.process.id())? as f64 / objects as f64;
            profile += &format!("; {:.0} KB written for each object", written / 1e3);
        }

        let stored = storage.database.store().await?.usage(PRIMARY).await?;
        ensure!(
            stored.rows == objects as u64 && stored.flagged == 0,
            "a fill of {objects} objects ended with {stored:?}"
        );
        let object_bytes = stored.bytes as f64 / objects as f64;
        let fill = Fill { objects_per_second: objects as f64 / seconds, object_bytes, profile };
        Ok((server, fill))
    }

    /// Another client, with its own connection.
    pub fn new_client(&self) -> Result<Api> {
        client(&self.catalog, &self.certificates)
    }

    /// The seconds until the last byte of a list, which must have this many items.
    pub async fn time_list(&self, path: &str, expected: usize) -> Result<f64> {
        #[derive(Deserialize)]
        struct List {
            items: Vec<IgnoredAny>,
        }
        let started_at = Instant::now();
        let answer = self.api.request("GET", path, None).await?;
        let seconds = started_at.elapsed().as_secs_f64();
        ensure!(answer.status == 200, "{path}: {}", answer.text());
        let items = serde_json::from_slice::<List>(&answer.body)?.items.len();
        ensure!(items == expected, "{path} has {items} items instead of {expected}");
        Ok(seconds)
    }

    /// The process's highest resident memory so far.
    pub fn peak_mib(&self) -> Result<f64> {
        Ok(usage(self.catalog.process.id())?.rss_bytes as f64 / 1_048_576.0)
    }
}

fn client(catalog: &Catalog, certificates: &TempDir) -> Result<Api> {
    let [ca, certificate, key] = ["ca.crt", "admin.crt", "admin.key"].map(|name| certificates.path().join(name));
    Api::with_certificate("catalog", catalog.port(), &ca, &certificate, &key)
}
