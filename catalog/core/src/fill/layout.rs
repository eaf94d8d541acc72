//! The etcd key ranges that hold Kubernetes objects.

use std::borrow::Cow;
use std::fmt::Write;

use bytes::Bytes;
use common_etcd_core::kv::KeyRange;
use common_object::object_key::resource_of;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_core::scope::STATE_ROOT;
use etcd_sync_core::scope::content::CRDS;

/// The key ranges that a feed reads.
#[derive(Clone, Debug)]
pub struct Layout {
    prefixes: Vec<String>,
    waiting_prefix: String,
}

/// A parsed etcd key of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParsedObjectKey<'a> {
    /// The key at which the API server reads the object. It differs from the etcd key while the object waits.
    pub live_key: &'a [u8],
    /// The part after the Kubernetes prefix.
    pub relative: &'a [u8],
    /// Whether the object waits for a promotion.
    pub waiting: bool,
}

impl Layout {
    /// The layout for the API servers' prefixes and one link.
    pub fn new<'a>(prefixes: impl IntoIterator<Item = &'a str>, keys: &StateKeys) -> Layout {
        let waiting_prefix = String::from_utf8_lossy(&keys.waiting_prefix).into_owned();
        Layout { prefixes: prefixes.into_iter().map(str::to_owned).collect(), waiting_prefix }
    }

    /// The prefixes of live and waiting objects, sorted.
    pub fn roots(&self) -> Vec<String> {
        let waiting = self.prefixes.iter().map(|prefix| format!("{}{prefix}", self.waiting_prefix));
        let mut roots: Vec<String> = waiting.chain(self.prefixes.iter().cloned()).collect();
        roots.sort();
        roots
    }

    /// The ranges of live and waiting objects, sorted.
    pub fn object_ranges(&self) -> Vec<KeyRange> {
        self.roots().iter().map(|root| KeyRange::prefix(root.as_bytes())).collect()
    }

    /// The ranges of CRDs. They are read first, because they describe other objects.
    pub fn crd_ranges(&self) -> Vec<KeyRange> {
        self.prefixes.iter().map(|prefix| KeyRange::prefix(format!("{prefix}{CRDS}").as_bytes())).collect()
    }

    /// The ranges to watch: the objects and the synchronizer's records.
    pub fn watched_ranges(&self) -> Vec<KeyRange> {
        self.watched_prefixes().map(KeyRange::prefix).collect()
    }

    /// Whether a key is in one of the [watched ranges](Layout::watched_ranges).
    pub fn watches(&self, key: &[u8]) -> bool {
        self.watched_prefixes().any(|prefix| key.starts_with(prefix))
    }

    /// Interprets an etcd key. `None`: it is in no resource's directory.
    pub fn parse_key<'a>(&self, key: &'a [u8]) -> Option<ParsedObjectKey<'a>> {
        let waiting_key = key.strip_prefix(self.waiting_prefix.as_bytes());
        let live_key = waiting_key.unwrap_or(key);
        let relative = self.prefixes.iter().find_map(|prefix| live_key.strip_prefix(prefix.as_bytes()))?;
        // Resource prefixes bound the range deletions of stale rows, so a prefix that needs escaping in the database is
        // rejected.
        let is_text = matches!(row_key(resource_of(relative)?), Cow::Borrowed(_));
        is_text.then_some(ParsedObjectKey { live_key, relative, waiting: waiting_key.is_some() })
    }

    /// The prefix that a key shares with the other objects of its resource.
    pub(super) fn directory(&self, key: &[u8]) -> Option<Bytes> {
        let relative = self.parse_key(key)?.relative;
        let length = key.len() - relative.len() + resource_of(relative)?.len() + 1;
        Some(Bytes::copy_from_slice(&key[..length]))
    }

    fn watched_prefixes(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(STATE_ROOT).chain(self.prefixes.iter().map(String::as_bytes))
    }
}

/// An etcd key as text that every database accepts. NUL and invalid UTF-8 become `%XX`; Kubernetes allows no `%` in names.
pub fn row_key(key: &[u8]) -> Cow<'_, str> {
    if let Some(text) = str::from_utf8(key).ok().filter(|text| !text.contains('\0')) {
        return Cow::Borrowed(text);
    }
    let mut text = String::new();
    for chunk in key.utf8_chunks() {
        text += &chunk.valid().replace('\0', "%00");
        for byte in chunk.invalid() {
            let _ = write!(text, "%{byte:02X}");
        }
    }
    Cow::Owned(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_of_object_awaiting_promotion_parses_to_live_key_and_waiting_prefix() {
        let layout = Layout::new(["/registry/"], &StateKeys::new("default"));
        let key = b"/etcd-sync/default/waiting//registry/persistentvolumes/one";
        let live_key = b"/registry/persistentvolumes/one";
        let relative = b"persistentvolumes/one";
        assert_eq!(layout.parse_key(key), Some(ParsedObjectKey { live_key, relative, waiting: true }));
        assert_eq!(layout.directory(key).unwrap(), "/etcd-sync/default/waiting//registry/persistentvolumes/");
        assert_eq!(layout.directory(b"/registry/services/specs/a/b").unwrap(), "/registry/services/specs/");
        for other in [&b"/etcd-sync/default/saved//registry/pods/a/b"[..], b"/registry/ranges/x", b"/registry/p\xff/a"]
        {
            assert_eq!(layout.parse_key(other), None);
        }
    }

    #[test]
    fn row_key_escapes_nul_and_invalid_utf8() {
        assert_eq!(row_key("/registry/roles/a/é".as_bytes()), "/registry/roles/a/é");
        assert_eq!(row_key(b"a\0b\xffc"), "a%00b%FFc");
    }
}
