//! The file of `--rules-file`.

use std::io::ErrorKind;
use std::path::PathBuf;

use common_runtime::Restart;
use common_runtime::config::ConfigError;
use common_runtime::input::{CONFIG_BYTES_MAX, read_text};
use etcd_sync_core::scope::{Scope, ScopeConfig};

/// Where it is, and the scope that it adds to.
#[derive(Clone, Debug)]
pub struct RulesFile {
    pub(crate) path: PathBuf,
    pub(crate) flags: ScopeConfig,
    /// Requested when the rules have changed.
    pub(crate) restart: Restart,
}

impl RulesFile {
    /// The scope with the file as it is now. Blocks on the disk.
    pub(crate) fn scope(&self) -> Result<Scope, ConfigError> {
        let origin = format!("--rules-file {} (in the chart, the ConfigMap etcd-sync-rules)", self.path.display());
        let bad = |problem: String| ConfigError::Value { origin: origin.clone(), problem };
        let text = match read_text(&self.path, CONFIG_BYTES_MAX) {
            // A ConfigMap that nobody has made yet.
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            read => read.map_err(|error| bad(error.to_string()))?,
        };
        let mut config = self.flags.clone();
        config.rules.extend(
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned),
        );
        Scope::new(&config).map_err(|error| bad(error.to_string()))
    }
}
