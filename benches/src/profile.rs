//! Where the cycles of a first sync go, by `perf`.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_integration::process::Process;
use nix::sys::signal::Signal;

use crate::WAIT;

/// Functions with a smaller share, in percent, are omitted.
const SHARE_LEAST: &str = "3";

/// One process that is being sampled.
pub struct Profile {
    name: &'static str,
    file: PathBuf,
    perf: Process,
}

impl Profile {
    /// Begins; the samples are kept in `folder`.
    pub fn begin(name: &'static str, id: u32, folder: &Path) -> Result<Profile> {
        let (file, mut command) = (folder.join(id.to_string()), Command::new("perf"));
        command
            .args(["record", "--quiet", "-g", "--no-buildid-cache", "--freq=999", "--pid", &id.to_string(), "--output"])
            .arg(&file);
        let perf = Process::spawn("perf", command).context("install the package linux-perf")?;
        Ok(Profile { name, file, perf })
    }

    /// Ends, and prints the share of each function: with what it calls, and by itself.
    pub async fn print(mut self) -> Result<()> {
        self.perf.signal(Signal::SIGINT).context("perf needs root, or a lower kernel.perf_event_paranoid")?;
        self.perf.wait(WAIT).await?;
        println!("{}:", self.name);
        let mut report = Command::new("perf");
        report.args([
            "--no-pager",
            "report",
            "--stdio",
            "--quiet",
            "--sort=symbol",
            "--call-graph=none",
            "--percent-limit",
            SHARE_LEAST,
        ]);
        ensure!(report.arg("--input").arg(&self.file).status()?.success(), "perf report has failed");
        Ok(())
    }
}
