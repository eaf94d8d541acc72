//! The output of a walk.

use std::cmp::Ordering;

use crate::etcd::kv::{KeyRange, KeyValue, Revision};

/// The contents of one key range on both clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Chunk {
    pub range: KeyRange,
    /// The leading side's keys.
    pub lead: Vec<KeyValue>,
    /// The other side's keys.
    pub follow: Vec<KeyValue>,
    /// Revision the leading page was read at.
    pub lead_revision: Revision,
    /// Revision at which the other side was read, or 0 if that read was skipped.
    pub follow_revision: Revision,
}

/// One key of a [`Chunk`], seen from both sides.
#[derive(Debug, PartialEq, Eq)]
pub enum Joined {
    Lead(KeyValue),
    Follow(KeyValue),
    /// The key exists on both sides. The leading side's value comes first.
    Both(KeyValue, KeyValue),
}

/// Merges the two sides of a chunk in key order.
pub fn join(chunk: Chunk) -> impl Iterator<Item = Joined> {
    let mut lead = chunk.lead.into_iter().peekable();
    let mut follow = chunk.follow.into_iter().peekable();
    std::iter::from_fn(move || match (lead.peek(), follow.peek()) {
        (None, None) => None,
        (Some(_), None) => lead.next().map(Joined::Lead),
        (None, Some(_)) => follow.next().map(Joined::Follow),
        (Some(a), Some(b)) => match a.key.cmp(&b.key) {
            Ordering::Less => lead.next().map(Joined::Lead),
            Ordering::Greater => follow.next().map(Joined::Follow),
            Ordering::Equal => lead.next().zip(follow.next()).map(|(a, b)| Joined::Both(a, b)),
        },
    })
}
