//! Replicas, failovers, settings and a pooler for a [`Postgres`] server.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{NOBODY, PASSWORD, Postgres, is_root, output, program};
use crate::compare::await_true;
use crate::exact::WAIT_TIMEOUT;
use crate::ports;
use crate::process::Process;

/// PgBouncer from Debian's package, with its default settings. Dropping it stops it.
#[derive(Debug)]
pub struct Pooler {
    /// The port on 127.0.0.1.
    pub port: u16,
    _process: Process,
}

impl Postgres {
    /// Like [`Postgres::start`], also on `::1` and on a socket in [`Postgres::directory`].
    pub async fn start_with_sockets() -> Result<Postgres> {
        Postgres::create(false, true).await
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Writes a file in the data directory, which only the server may read.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.directory().join("data").join(name);
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        Ok(std::os::unix::fs::chown(path, is_root()?.then_some(NOBODY), None)?)
    }

    /// Replaces the settings of an earlier call, reloads all files, and waits until new sessions have the last setting.
    pub async fn set(&self, settings: &[(&str, &str)]) -> Result<()> {
        let lines: Vec<_> = settings.iter().map(|(name, value)| format!("{name} = '{value}'\n")).collect();
        self.write("postgresql.auto.conf", &lines.concat())?;
        Postgres::sql(&self.url(), "SELECT pg_reload_conf()")?;
        let (name, value) = settings.last().context("no setting")?;
        await_true(name, WAIT_TIMEOUT, || async { Ok(Postgres::sql(&self.url(), &format!("SHOW {name}"))? == *value) })
            .await
    }

    /// Starts a streaming replica.
    pub async fn start_replica(&self) -> Result<Postgres> {
        let mut replica = Postgres::empty(false, self.has_sockets)?;
        let mut backup = replica.unprivileged(program("pg_basebackup")?)?;
        output(backup.args(["-D", "data", "--checkpoint=fast", "--no-sync", "-d", &self.url()]))?;
        replica.resume_as_replica_of(self).await?;
        Ok(replica)
    }

    /// Shuts the server down cleanly, so that its replicas have all changes.
    pub async fn stop(&mut self) -> Result<()> {
        let mut process = self.process.take().context("PostgreSQL is not running")?;
        process.signal(Signal::SIGINT)?;
        process.wait(WAIT_TIMEOUT).await.map(drop)
    }

    /// Starts a stopped server as a replica.
    pub async fn resume_as_replica_of(&mut self, primary: &Postgres) -> Result<()> {
        self.write("standby.signal", "")?;
        let settings = format!("primary_conninfo = '{}'\nwal_keep_size = 64MB\n", primary.url());
        self.write("postgresql.auto.conf", &settings)?;
        self.resume().await
    }

    /// Makes a replica the primary.
    pub fn promote(&self) -> Result<()> {
        Postgres::sql(&self.url(), &format!("SELECT pg_promote(true, {})", WAIT_TIMEOUT.as_secs())).map(drop)
    }

    /// Sends a signal to the server and to its sessions.
    pub fn signal_all(&mut self, signal: Signal) -> Result<()> {
        let process = self.process.as_mut().context("PostgreSQL is not running")?;
        process.signal(signal)?;
        let parent = format!("PPid:\t{}\n", process.id());
        for entry in fs::read_dir("/proc")?.flatten() {
            if let Ok(id) = entry.file_name().to_string_lossy().parse()
                && fs::read_to_string(entry.path().join("status")).is_ok_and(|status| status.contains(&parent))
            {
                // A session can end meanwhile.
                let _ = kill(Pid::from_raw(id), signal);
            }
        }
        Ok(())
    }

    /// Starts a pooler for all databases.
    pub async fn start_pooler(&self) -> Result<Pooler> {
        let port = ports::free(1)?[0];
        self.write("users.txt", &format!("\"catalog\" \"{PASSWORD}\"\n"))?;
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n\
             unix_socket_dir =\nauth_file = data/users.txt\n",
            self.port
        );
        self.write("pgbouncer.ini", &settings)?;
        let pgbouncer =
            crate::bind::find_program("pgbouncer").context("install it with `scripts/require pgbouncer`")?;
        let mut command = self.unprivileged(pgbouncer)?;
        let log = self.directory().join("pooler.log");
        command.arg("data/pgbouncer.ini").stderr(File::create(&log)?);
        let process = Process::spawn("pgbouncer", command)?;
        await_true("PgBouncer listens", WAIT_TIMEOUT, || async {
            Ok(fs::read_to_string(&log)?.contains("process up"))
        })
        .await?;
        Ok(Pooler { port, _process: process })
    }
}
