//! Runs psql and `status` with the same settings, and compares the sessions that they get.

use std::path::Path;

use anyhow::{Result, ensure};
use etcd_sync_harness::catalog::{Catalog, Database};
use etcd_sync_harness::daemon::Output;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::postgres::{PASSWORD, Postgres, program};
use etcd_sync_harness::tools;
use futures_util::{StreamExt, TryStreamExt, stream};
use tempfile::TempDir;
use tokio::process::Command;

/// SQL that replaces the feeds table with a view that reports the client's session as a feed name.
const SESSION_VIEW: &str = "ALTER TABLE catalog_feeds RENAME TO unused;
    CREATE VIEW catalog_feeds AS SELECT cluster, json_build_object('cluster', cluster)::text AS state,
        0::bigint AS row_count, 0::bigint AS flagged_count, 0::bigint AS object_bytes
    FROM (SELECT concat_ws(' ', CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE 'primary' END,
        coalesce(host(inet_server_addr()), 'socket'), coalesce(version, 'plain'), session_user, client_dn,
        current_setting('application_name'), current_setting('work_mem')) AS cluster
        FROM pg_stat_ssl WHERE pid = pg_backend_pid()) AS session";

/// Connection settings, and a text that the catalog must print. A leading `!` means that an error with this text is
/// expected.
///
/// The settings are a URL or `key=value` pairs. Variables can precede them, as in `PGUSER=a PGPORT=1 | host=b`.
pub type Case = (&'static str, &'static str);

/// The files and defaults of both clients.
pub struct Clients {
    directory: TempDir,
    /// Placeholders in the settings, with their values.
    pub placeholders: Vec<(&'static str, String)>,
    port: u16,
}

impl Clients {
    /// Prepares the server's database `postgres`.
    pub async fn new(server: &Postgres) -> Result<Clients> {
        let creator = Catalog::start(Database::at(server.url()), "apiserver", &[] as &[&str], &[])?;
        creator.process.wait_line("serving the API", WAIT_TIMEOUT).await?;
        drop(creator);
        Postgres::sql(&server.url(), SESSION_VIEW)?;
        let placeholders = vec![("{password}", PASSWORD.to_owned()), ("{primary}", server.port().to_string())];
        Ok(Clients { directory: tempfile::tempdir()?, placeholders, port: server.port() })
    }

    /// The working directory of the clients.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub fn expand(&self, text: &str) -> String {
        self.placeholders.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
    }

    /// Returns the cases in which the catalog differs from psql or from the expectation.
    pub async fn compare(&self, cases: &[Case]) -> Result<Vec<String>> {
        let compare = |&(settings, expected): &Case| async move {
            let psql = self.run(&program("psql")?, &["-XAtwc", "SELECT cluster FROM catalog_feeds"], settings).await?;
            let ours = self.status("--database", settings).await?;
            let is_same = match psql.code {
                Some(0) => ours.stdout.contains(&format!("\"{}\"", psql.stdout.trim())),
                _ => ours.code == Some(2),
            };
            anyhow::Ok(
                (!is_same || !meets(&ours, expected)).then(|| format!("{settings}\n  {ours:?}\n  psql: {psql:?}")),
            )
        };
        let differences: Vec<_> = stream::iter(cases).map(compare).buffered(3).try_collect().await?;
        Ok(differences.into_iter().flatten().collect())
    }

    /// Returns the cases in which the catalog's result is not the expected one. It does not run psql.
    pub async fn check(&self, flag: &str, cases: &[Case]) -> Result<Vec<String>> {
        let mut differences = Vec::new();
        for (settings, expected) in cases {
            let ours = self.status(flag, settings).await?;
            differences.extend((!meets(&ours, expected)).then(|| format!("{settings}\n  {ours:?}")));
        }
        Ok(differences)
    }

    async fn status(&self, flag: &str, settings: &str) -> Result<Output> {
        self.run(&tools::etcd_sync_catalog()?, &["status", "-o", "json", flag], settings).await
    }

    async fn run(&self, program: &Path, args: &[&str], settings: &str) -> Result<Output> {
        let settings = self.expand(settings);
        let (variables, settings) = settings.split_once(" | ").unwrap_or(("", &settings));
        let mut command = Command::new(program);
        command.args(args).arg(settings).current_dir(self.directory()).env_clear().kill_on_drop(true);
        command.env("HOME", self.directory()).env("PGPORT", self.port.to_string()).envs([
            ("PGHOST", "localhost"),
            ("PGUSER", "catalog"),
            ("PGPASSWORD", PASSWORD),
            ("PGDATABASE", "postgres"),
            ("PGAPPNAME", "test"),
            ("PGCONNECT_TIMEOUT", "120"),
        ]);
        let output = command.envs(variables.split(' ').filter_map(|pair| pair.split_once('='))).output().await?;
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        ensure!(!stderr.contains(PASSWORD) && !stderr.contains("panicked"), "{stderr}");
        Ok(Output { code: output.status.code(), stdout, stderr })
    }
}

pub fn ensure_none(differences: &[String]) -> Result<()> {
    ensure!(differences.is_empty(), "{} cases differ:\n{}", differences.len(), differences.join("\n"));
    Ok(())
}

fn meets(output: &Output, expected: &str) -> bool {
    match expected.strip_prefix('!') {
        Some(error) => output.code == Some(2) && output.stderr.contains(error),
        None => output.code == Some(1) && (output.stdout.contains(expected) || output.stderr.contains(expected)),
    }
}
