//! The file of `--profiles-file`.

use std::path::Path;

use common_runtime::config::ConfigError;
use common_runtime::input::{CONFIG_BYTES_MAX, read_text};
use etcd_sync_core::scope::profile::{Profile, parse};

/// Reads the operator's resource profiles. Blocks on the disk.
pub(crate) fn read(path: &Path) -> Result<Vec<Profile>, ConfigError> {
    let bad = |problem: String| ConfigError::Value { origin: format!("--profiles-file {}", path.display()), problem };
    let text = read_text(path, CONFIG_BYTES_MAX).map_err(|error| bad(error.to_string()))?;
    parse(&text).map_err(|error| bad(error.to_string()))
}
