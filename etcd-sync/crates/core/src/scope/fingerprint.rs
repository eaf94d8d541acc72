//! The hash that identifies the scope in a checkpoint.

use std::collections::BTreeSet;
use std::fmt;

use super::ScopeConfig;

/// The inputs of a scope's fingerprint. They also give the fingerprints of the same settings under other built-in lists.
#[derive(Debug)]
pub(crate) struct FingerprintSource {
    pub config: ScopeConfig,
    /// The hash of the prefixes, the excluded namespaces and the rules.
    pub selection: Fingerprint,
    /// The hashed patterns of the cluster-local policy.
    pub patterns: BTreeSet<String>,
    /// The sorted directories of `--defer`.
    pub deferred: Vec<String>,
}

impl FingerprintSource {
    /// The fingerprint with these patterns of local keys, and of the platform's copied objects.
    pub fn with_patterns(&self, local: &BTreeSet<String>, platform: &[&str]) -> Fingerprint {
        let mut fingerprint = self.selection;
        fingerprint.list(local.iter().map(String::as_str));
        if self.config.live_volumes {
            fingerprint.list(std::iter::once("live volumes"));
        }
        if self.config.workload_clusters {
            fingerprint.list(std::iter::once("workload clusters").chain(platform.iter().copied()));
        }
        if !self.deferred.is_empty() {
            fingerprint.list(std::iter::once("deferred").chain(self.deferred.iter().map(String::as_str)));
        }
        fingerprint
    }
}

/// 64-bit FNV-1a. Unlike the standard library's hasher, it is stable across builds and machines.
#[derive(Clone, Copy, Debug)]
pub struct Fingerprint(u64);

impl Fingerprint {
    /// Adds a list. Lengths are hashed too, so that different lists never give the same byte sequence.
    pub fn list<'a>(&mut self, entries: impl Iterator<Item = &'a str>) {
        let mut count = 0;
        for entry in entries {
            self.bytes(&(entry.len() as u64).to_le_bytes());
            self.bytes(entry.as_bytes());
            count += 1;
        }
        self.bytes(&u64::MAX.to_le_bytes());
        self.bytes(&(count as u64).to_le_bytes());
    }

    fn bytes(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.0 = (self.0 ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}

impl Default for Fingerprint {
    fn default() -> Self {
        Fingerprint(0xcbf2_9ce4_8422_2325)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}
