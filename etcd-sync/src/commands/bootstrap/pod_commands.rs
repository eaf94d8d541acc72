//! Validates the settings of the release's pods, each with the program that will read them.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result};
use etcd_sync_config::environment::CHECK_CONFIG;
use serde::Deserialize;
use tokio::process::Command;

use super::plan::BootstrapRefusal;
use crate::output::refuse;

#[derive(Clone, Debug, Deserialize)]
pub struct PodCommand {
    /// A command of `etcd-sync`, or `None` for the monitor.
    command: Option<String>,
    args: Vec<String>,
}

/// Refuses if a command rejects its settings. No command does its work.
pub async fn validate(commands: &[PodCommand]) -> Result<()> {
    let own_path = PathBuf::from(std::env::args_os().next().context("the program's path is unknown")?);
    for PodCommand { command, args } in commands {
        let (program, name) = match command {
            Some(command) => (own_path.clone(), format!("etcd-sync {command}")),
            None => (own_path.with_file_name("etcd-sync-monitor"), "etcd-sync-monitor".to_owned()),
        };
        let mut child = Command::new(program);
        child.args(command).args(args).env(CHECK_CONFIG, "true").stdin(Stdio::null());
        let output = child.output().await.with_context(|| format!("cannot run {name} to validate its settings"))?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            // The first paragraph has the error, and the rest is usage.
            let error = stderr.split_once("error: ").map_or(&*stderr, |(_, error)| error);
            let error = error.split("\n\n").next().unwrap_or_default().trim().to_owned();
            return refuse(BootstrapRefusal::InvalidSettings { command: name, error });
        }
    }
    Ok(())
}
