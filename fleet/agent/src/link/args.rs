//! The flags of the Link.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common_runtime::flags::duration;
use common_runtime::input::read_token;
use etcd_sync_fleet_core::link::NAME_CHARS_MAX;
use http::Uri;

use super::monitor::Monitor;

/// The flags of the Link.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
#[command(next_help_heading = "Link")]
pub struct Args {
    /// URL of this cluster's monitor; without it, no Link is reported
    #[arg(long, value_name = "URL")]
    monitor: Option<String>,

    /// File with the monitor's token
    #[arg(long, value_name = "FILE")]
    monitor_token_file: Option<PathBuf>,

    /// CA certificates (PEM) of a monitor that uses HTTPS
    #[arg(long, value_name = "FILE")]
    monitor_ca_file: Option<PathBuf>,

    /// Time between two reads of the monitor
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration("100ms", "1m"))]
    pub(super) monitor_interval: Duration,

    /// Name of the pair's other cluster in the Link
    #[arg(long, value_name = "NAME", default_value = "primary", value_parser = name)]
    pub(super) primary_name: String,

    /// Name of this cluster in the Link
    #[arg(long, value_name = "NAME", default_value = "standby", value_parser = name)]
    pub(super) standby_name: String,
}

impl Args {
    /// Checks the URL and the files, so that a mistake stops the agent at its start.
    pub fn validate(&self) -> Result<()> {
        let has_files = self.monitor_token_file.is_some() || self.monitor_ca_file.is_some();
        let Some(monitor) = self.monitor() else {
            ensure!(!has_files, "--monitor-token-file and --monitor-ca-file need --monitor");
            return Ok(());
        };
        // The URL is not quoted, because it may contain a password.
        ensure!(
            is_base_url(monitor.url),
            "--monitor must be an HTTP or HTTPS URL without credentials or a query, such as http://etcd-sync-monitor.cpaas-system.svc"
        );
        monitor.token_file.map(read_token).transpose().context("--monitor-token-file")?;
        monitor.client().map(drop)
    }

    pub(super) fn monitor(&self) -> Option<Monitor<'_>> {
        let token_file = self.monitor_token_file.as_deref();
        let ca_file = self.monitor_ca_file.as_deref();
        Some(Monitor { url: self.monitor.as_deref()?, token_file, ca_file })
    }
}

fn is_base_url(text: &str) -> bool {
    let is_http = |url: Uri| matches!(url.scheme_str(), Some("http" | "https"));
    !text.contains(['@', '?', '#']) && text.parse().is_ok_and(is_http)
}

fn name(text: &str) -> Result<String, String> {
    match text.chars().count() {
        1..=NAME_CHARS_MAX => Ok(text.to_owned()),
        _ => Err(format!("expected 1 to {NAME_CHARS_MAX} characters")),
    }
}
