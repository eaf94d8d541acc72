//! A PostgreSQL server from Debian's package, with its data in a temporary directory.

mod topology;

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use nix::sys::signal::Signal;
use tempfile::TempDir;
pub use topology::Pooler;

use crate::compare::await_until;
use crate::exact::WAIT_TIMEOUT;
use crate::process::Process;
use crate::{isolation, ports};

/// The password of the superuser `catalog`.
pub const PASSWORD: &str = "postgres-test-password";

/// The ID of the user and group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

/// A running server on a loopback port, with the empty database `postgres`. Dropping it stops it.
#[derive(Debug)]
pub struct Postgres {
    process: Option<Process>,
    directory: TempDir,
    port: u16,
    has_defaults: bool,
    has_sockets: bool,
}

impl Postgres {
    /// Creates a server and waits until it accepts connections.
    pub async fn start() -> Result<Postgres> {
        Postgres::create(false, false).await
    }

    /// Like [`Postgres::start`], with PostgreSQL's default buffers and log, and with fsync.
    pub async fn start_with_defaults() -> Result<Postgres> {
        Postgres::create(true, false).await
    }

    /// Creates the directory and reserves a port, without initializing the database.
    fn empty(has_defaults: bool, has_sockets: bool) -> Result<Postgres> {
        let parent = &std::env::temp_dir();
        let directory = tempfile::tempdir_in(parent)?;
        fs::write(directory.path().join("password"), PASSWORD)?;
        if is_root()? {
            // Let the server's user traverse the test's private directory.
            fs::set_permissions(parent, fs::Permissions::from_mode(fs::metadata(parent)?.mode() | 0o001))?;
            for path in [directory.path().to_owned(), directory.path().join("password")] {
                std::os::unix::fs::chown(path, Some(NOBODY), Some(NOBODY)).context("run the tests as root")?;
            }
        }
        Ok(Postgres { process: None, directory, port: ports::free(1)?[0], has_defaults, has_sockets })
    }

    async fn create(has_defaults: bool, has_sockets: bool) -> Result<Postgres> {
        let mut server = Postgres::empty(has_defaults, has_sockets)?;
        let mut initdb = server.unprivileged(program("initdb")?)?;
        // Use MD5, because SCRAM is slow in debug builds.
        initdb.args(["-D", "data", "-U", "catalog", "--pwfile=password", "--auth=md5", "--no-sync"]);
        output(initdb.args(["--encoding=UTF8", "--locale=C"]).args((!has_defaults).then_some("--wal-segsize=1")))?;
        server.resume().await?;
        Ok(server)
    }

    /// The value of `--database` for the database `postgres`.
    pub fn url(&self) -> String {
        self.url_of("postgres")
    }

    /// Creates another empty database, and returns its URL. Its default collation is not binary, as in most installations.
    pub fn create_database(&self, name: &str) -> Result<String> {
        let sql = format!("CREATE DATABASE {name} TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'");
        Postgres::sql(&self.url(), &sql)?;
        Ok(self.url_of(name))
    }

    /// Runs statements with psql, and returns the rows with `|` between their columns.
    pub fn sql(url: &str, statements: &str) -> Result<String> {
        output(Command::new(program("psql")?).args(["-XqAt", "-v", "ON_ERROR_STOP=1", "-c", statements, url]))
    }

    /// Returns a database as SQL statements.
    pub fn dump(url: &str) -> Result<String> {
        output(Command::new(program("pg_dump")?).args(["--inserts", "--no-owner", "--no-comments", url]))
    }

    /// Stops the server without a checkpoint, as a crash does.
    pub async fn crash(&mut self) -> Result<()> {
        let mut process = self.process.take().context("PostgreSQL is not running")?;
        process.signal(Signal::SIGQUIT)?;
        process.wait(WAIT_TIMEOUT).await.map(drop)
    }

    /// Starts the server again on the same port.
    pub async fn resume(&mut self) -> Result<()> {
        let mut command = self.unprivileged(program("postgres")?)?;
        let log = self.directory.path().join("log");
        command.args(["-D", "data", "-h", "127.0.0.1", "-k", "", "-p", &self.port.to_string()]);
        command.args(["-c", "dynamic_shared_memory_type=mmap"]);
        if self.has_sockets {
            command.args(["-h", "127.0.0.1,::1", "-k"]).arg(self.directory.path());
        }
        if !self.has_defaults {
            command.args(["-F", "-c", "shared_buffers=64MB"]);
        }
        command.stdout(Stdio::null()).stderr(File::create(&log)?);
        self.process = Some(Process::spawn("postgres", command)?);
        await_until("PostgreSQL accepts connections", WAIT_TIMEOUT, || async {
            Ok(Some(fs::read_to_string(&log)?).filter(|log| !log.contains("ready to accept")))
        })
        .await
        .map(drop)
    }

    /// The value of `--database` for another database.
    pub fn url_of(&self, database: &str) -> String {
        format!("postgres://catalog:{PASSWORD}@127.0.0.1:{}/{database}", self.port)
    }

    fn unprivileged(&self, program: PathBuf) -> Result<Command> {
        let mut command = Command::new(program);
        command.current_dir(self.directory.path()).env_clear().stdin(Stdio::null());
        if is_root()? {
            command.uid(NOBODY).gid(NOBODY);
        }
        Ok(command)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        let _ = self.signal_all(Signal::SIGCONT);
        // Unlike SIGKILL, this signal also ends the server's children and frees its shared memory.
        if let Some(process) = &mut self.process
            && process.signal(Signal::SIGQUIT).is_ok()
        {
            let _ = process.child().wait();
        }
    }
}

/// A program of the newest installed release. Debian keeps them outside the `PATH`.
pub fn program(name: &str) -> Result<PathBuf> {
    isolation::require_full_suite("PostgreSQL")?;
    let releases = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten().map(|entry| entry.path());
    let complete = releases.map(|release| release.join("bin")).filter(|bin| bin.join("initdb").exists());
    match complete.max() {
        Some(bin) => Ok(bin.join(name)),
        None => crate::bind::find_program(name).context("install PostgreSQL with `scripts/require postgres`"),
    }
}

fn is_root() -> Result<bool> {
    Ok(fs::metadata("/proc/self")?.uid() == 0)
}

fn output(command: &mut Command) -> Result<String> {
    let name = command.get_program().to_owned();
    let output = command.output().with_context(|| format!("run {name:?}"))?;
    ensure!(output.status.success(), "{name:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim_end().to_owned())
}
