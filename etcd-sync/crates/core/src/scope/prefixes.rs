//! The synchronized prefixes and their validation.

use crate::etcd::kv::KeyRange;
use crate::scope::config::ScopeConfig;
use crate::scope::error::ScopeError;
use crate::scope::rules::{Rule, RuleError, is_system_namespace};

#[derive(Clone, Debug)]
pub(super) struct Prefix {
    pub text: String,
    pub plain: bool,
}

impl Prefix {
    /// Whether the prefix is `/` or empty, and so covers the synchronizer's state and the keys of any API server.
    pub fn is_root_or_empty(&self) -> bool {
        self.plain && matches!(&self.text[..], "" | "/")
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(self.text.as_bytes()) && !(self.is_root_or_empty() && key.starts_with(STATE_ROOT))
    }

    /// The ranges of the prefix, without the synchronizer's state.
    pub fn ranges(&self) -> Vec<KeyRange> {
        let prefix_range = if self.text.is_empty() { KeyRange::all() } else { KeyRange::prefix(self.text.as_bytes()) };
        prefix_range.without(&[KeyRange::prefix(STATE_ROOT)])
    }
}

/// Everything the synchronizer owns in an etcd lies below this prefix.
pub const STATE_ROOT: &[u8] = b"/etcd-sync/";

/// Keys that no scope may include, each with the reason.
pub(super) const FORBIDDEN: [(&str, &str); 2] = [
    // An assertion in the tests keeps this equal to STATE_ROOT.
    ("/etcd-sync/", "this program keeps its own state there"),
    ("compact_rev_key", "the API server's compactor keeps its state there"),
];

/// The prefixes of both kinds, sorted.
pub(super) fn prefixes(config: &ScopeConfig) -> Result<Vec<Prefix>, ScopeError> {
    if config.prefixes.iter().chain(&config.plain_prefixes).any(String::is_empty) {
        return Err(ScopeError::EmptyPrefix);
    }
    let kubernetes = config.prefixes.iter().map(|text| Prefix { text: with_slashes(text), plain: false });
    let plain = config.plain_prefixes.iter().map(|text| Prefix { text: text.clone(), plain: true });
    let all = config.all_keys.then(|| Prefix { text: String::new(), plain: true });
    let mut prefixes: Vec<Prefix> = kubernetes.chain(plain).chain(all).collect();
    if prefixes.is_empty() {
        return Err(ScopeError::NoPrefix);
    }
    prefixes.sort_by(|a, b| a.text.cmp(&b.text));
    for prefix in prefixes.iter().filter(|prefix| !prefix.is_root_or_empty()) {
        for (key, why) in FORBIDDEN {
            // The state root is reserved as a prefix, and the other entry as a single key.
            let is_under_state_root = key.as_bytes() == STATE_ROOT && prefix.text.starts_with(key);
            if is_under_state_root || key.starts_with(&prefix.text) {
                return Err(ScopeError::ForbiddenPrefix { prefix: prefix.text.clone(), key, why });
            }
        }
    }
    // After sorting, a prefix directly precedes the first prefix that it contains.
    if let Some([first, second]) = prefixes.array_windows().find(|[a, b]| b.text.starts_with(&a.text)) {
        return Err(ScopeError::OverlappingPrefixes { first: first.text.clone(), second: second.text.clone() });
    }
    Ok(prefixes)
}

/// Validates a `key=` rule against the prefixes.
pub(super) fn check_key(rule: &Rule, prefixes: &[Prefix]) -> Result<(), RuleError> {
    let Some(key) = rule.key() else { return Ok(()) };
    let prefix = prefixes.iter().find(|prefix| key.starts_with(&prefix.text)).ok_or(RuleError::KeyOutsidePrefixes)?;
    if prefix.plain {
        return Ok(());
    }
    if key.contains('*') {
        return Err(RuleError::KeyPattern);
    }
    match key[prefix.text.len()..].strip_prefix("namespaces/") {
        Some(name) if rule.includes() && is_system_namespace(name.as_bytes()) => {
            Err(RuleError::OwnNamespace(name.to_owned()))
        }
        _ => Ok(()),
    }
}

/// Adds leading and trailing slashes, as the API server does with `--etcd-prefix`.
pub fn with_slashes(text: &str) -> String {
    format!("{}{text}{}", if text.starts_with('/') { "" } else { "/" }, if text.ends_with('/') { "" } else { "/" })
}
