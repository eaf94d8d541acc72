//! Where to cut a range of which one key is known. A bad cut costs a count, never a key.

use bytes::Bytes;

use crate::kv::{KeyRange, prefix_end};

/// Cuts along one key at a time. What begins like it for longer is cut in the next round.
const DEPTH: usize = 16;

/// Cuts for `range`, in order. No key of it comes before `first`.
///
/// Keys share long beginnings (`/registry/secrets/team-`), so the range is cut where each beginning of `first` ends: the counts of those
/// parts show at which byte the keys differ. Such a part is then cut by that byte.
pub(super) fn cuts(range: &KeyRange, first: &[u8]) -> Vec<Bytes> {
    let Some(length) = (1..=first.len()).find(|&length| range.can_be_cut_at(&prefix_end(&first[..length]))) else {
        return Vec::new();
    };
    let mut cuts: Vec<Bytes> = (length..=first.len()).take(DEPTH).map(|length| prefix_end(&first[..length])).collect();
    if range.start.len() >= length {
        let (shared, byte) = (&first[..length - 1], first[length - 1]);
        cuts.extend((byte..=last_like(byte)).map(|byte| prefix_end(&[shared, &[byte]].concat())));
    }
    cuts.sort();
    cuts
}

/// Up to which byte a name may go on where another one has this.
fn last_like(byte: u8) -> u8 {
    match byte {
        b'0'..=b'9' => b'9',
        b'a'..=b'z' => b'z',
        _ => byte.saturating_add(32),
    }
}
