//! Guards for tests that must not run directly on a user's machine.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, ensure};

/// A file that exists only inside `scripts/isolate`.
const MARKER: &str = "/run/isolated-resolv.conf";

static HOST_IS_ALLOWED: AtomicBool = AtomicBool::new(false);

/// Fails outside the namespaces of `scripts/isolate`. `need` completes the sentence "This test needs".
pub fn require(need: &str) -> Result<()> {
    ensure!(
        Path::new(MARKER).exists() || HOST_IS_ALLOWED.load(Ordering::Relaxed),
        "This test needs {need}, so it runs only in its own namespaces. Run it as root with scripts/suite"
    );
    Ok(())
}

/// Turns [`require`] off, for a program whose purpose is to run servers on the host. Tests never call this.
pub fn allow_host() {
    HOST_IS_ALLOWED.store(true, Ordering::Relaxed);
}

/// Fails in `make test`, which installs no server but etcd 3.6. Without this guard, a test that is selected by mistake
/// would pass on every machine that has `program` already.
pub fn require_full_suite(program: &str) -> Result<()> {
    ensure!(
        std::env::var_os("ETCD_SYNC_QUICK").is_none(),
        "This test needs {program}, which `make test` does not install. Remove it from the profile `quick` in \
         .config/nextest.toml"
    );
    Ok(())
}
