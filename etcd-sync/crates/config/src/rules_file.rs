//! The file of `--rules-file`.

use std::io::ErrorKind;
use std::path::PathBuf;

use common_runtime::config::ConfigError;
use common_runtime::input::{CONFIG_BYTES_MAX, entries, read_text};
use etcd_sync_core::scope::{Scope, ScopeConfig};

/// The path of the rules file, and the scope flags that it extends.
#[derive(Clone, Debug)]
pub struct RulesFile {
    pub(crate) path: PathBuf,
    pub(crate) flags: ScopeConfig,
    pub(crate) in_pod: bool,
}

impl RulesFile {
    /// Builds the scope from the file's current content. Blocks on the disk.
    pub(crate) fn scope(&self) -> Result<Scope, ConfigError> {
        let origin = format!("--rules-file {} (in the chart, the ConfigMap etcd-sync-rules)", self.path.display());
        let bad = |problem: String| ConfigError::Value { origin: origin.clone(), problem };
        let mut config = self.flags.clone();
        match read_text(&self.path, CONFIG_BYTES_MAX) {
            Ok(text) => config.rules.extend(entries(&text).map(str::to_owned)),
            // In a pod, a missing file is normal: the chart always passes this path, and its ConfigMap is optional.
            Err(error)
                if error.kind() == ErrorKind::NotFound && self.in_pod && self.path.ends_with("etcd-sync/rules") => {}
            Err(error) if error.kind() == ErrorKind::NotFound => {
                config.absent_rules_file = Some(self.path.display().to_string())
            }
            Err(error) => return Err(bad(error.to_string())),
        }
        Scope::new(&config).map_err(|error| bad(error.to_string()))
    }
}
