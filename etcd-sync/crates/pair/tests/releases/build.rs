//! The synchronizer and monitor binaries, either current or from an earlier release.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::daemon::{Daemon, Output, run_program};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::link::Link;
use etcd_sync_harness::tools;
use serde_json::Value;

/// A fixed host name, so that recordings do not contain the real one.
pub const HOST: (&str, &str) = ("HOSTNAME", "node");

pub struct Build {
    pub synchronizer: PathBuf,
    pub monitor: PathBuf,
}

impl Build {
    pub fn current() -> Result<Build> {
        Ok(Build { synchronizer: tools::etcd_sync()?, monitor: tools::etcd_sync_monitor()? })
    }

    pub fn of_release(commit: &str) -> Result<Build> {
        let releases = std::env::var_os("ETCD_SYNC_RELEASES")
            .context("ETCD_SYNC_RELEASES is not set: use scripts/suite --soak")?;
        let directory = Path::new(&releases).join(commit);
        Ok(Build { synchronizer: directory.join("etcd-sync"), monitor: directory.join("etcd-sync-monitor") })
    }

    pub fn daemon(&self, link: &Link, flags: &[&str]) -> Result<Daemon> {
        Daemon::start_program(&self.synchronizer, &link.flags(flags), &[HOST])
    }

    /// Starts a daemon, and waits until it streams and has caught up.
    pub async fn start_caught_up_daemon(&self, link: &Link, flags: &[&str]) -> Result<Daemon> {
        let daemon = self.daemon(link, flags)?;
        daemon.wait_line("Start Sync update", WAIT_TIMEOUT).await?;
        link.await_caught_up(WAIT_TIMEOUT).await?;
        Ok(daemon)
    }

    /// Runs a command of a link. Its journal goes to a temporary folder.
    pub async fn run(&self, link: &Link, command: &str, flags: &[&str]) -> Result<Output> {
        let journal = tempfile::tempdir()?;
        let args = [vec![command.to_owned()], link.flags(flags)].concat();
        let env =
            [("ETCD_SYNC_JOURNAL_FOLDER", journal.path().to_str().context("a path")?), ("USER", "operator"), HOST];
        run_program(&self.synchronizer, &args, &env, WAIT_TIMEOUT).await
    }

    /// Runs a command that must succeed, and returns its JSON.
    pub async fn json(&self, link: &Link, command: &str, flags: &[&str]) -> Result<Value> {
        let output = self.run(link, command, &[flags, &["--output=json"]].concat()).await?;
        ensure!(output.is_complete(), "{command}: {output:?}");
        json(&output)
    }
}

pub fn json(output: &Output) -> Result<Value> {
    serde_json::from_str(&output.stdout).with_context(|| format!("{output:?}"))
}

pub fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// Swaps the primary and the standby.
pub fn reversed(link: Link) -> Link {
    Link { primary: link.standby, standby: link.primary, keys: link.keys }
}
