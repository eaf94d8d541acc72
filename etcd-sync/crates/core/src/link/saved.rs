//! The values that commands save in etcd, because a pod's files do not last.
//!
//! Each is stored in `saved-runs/<run>/<reason>/<key>`, so several runs can save the same key. The synchronizer saves
//! its values in `saved/<key>`, as the commands of earlier releases did.

use bytes::Bytes;

use crate::etcd::kv::printable;
use crate::link::state::StateKeys;
use crate::named_enum;

named_enum! {
    /// Why a command saved a value.
    ///
    /// The names appear in the entry's key and in JSON.
    Reason::name {
        /// The value was written after the point of divergence.
        NotReplicated = "not-replicated",
        /// The value may never have reached the other cluster.
        Unproved = "unproved",
        /// The value is older than the point of divergence, and the other cluster has another one or none.
        Older = "older",
        /// The object was waiting for a promotion, and the other cluster lacks it.
        NeverActivated = "never-activated",
        /// A client wrote the value while the command ran.
        WrittenMeanwhile = "written-meanwhile",
        Pruned = "pruned",
        /// `accept` approved its deletion or replacement.
        Approved = "approved",
        Rewound = "rewound",
        /// The value was not replicated, and the new primary has deleted its key since.
        DeletedSince = "deleted-since",
        /// `discard` dropped it from a cluster that was promoted for a test.
        Discarded = "discarded",
        /// `rewind restore --from` replaced it with a saved value.
        Replaced = "replaced",
        /// The command removed its owner, so the garbage collector deleted it.
        Dependent = "dependent",
        /// The standby had made the value itself, and a copy replaced it.
        Own = "own",
        /// The promotion omitted the primary's object, in favour of the standby's own.
        Omitted = "omitted",
        /// A newer release saved the value for a reason that this one does not know.
        Unknown = "unknown",
    }
}

impl Reason {
    /// The inverse of [`Reason::name`].
    pub fn from_name(name: &[u8]) -> Reason {
        Reason::ALL.into_iter().find(|known| known.name().as_bytes() == name).unwrap_or(Reason::Unknown)
    }

    /// Whether users wrote the value, and lost it in a failover or a rewind.
    pub fn is_lost_write(self) -> bool {
        matches!(self, Reason::NotReplicated | Reason::WrittenMeanwhile | Reason::Rewound)
    }
}

/// The run that saved a value, and its reason.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    /// The command, link and time. It has no slash.
    pub run: String,
    pub reason: Reason,
}

impl StateKeys {
    /// Prefix of the values that commands have saved.
    pub fn saved_runs_prefix(&self) -> Bytes {
        [&self.root[..], b"saved-runs/"].concat().into()
    }

    pub fn saved_run_entry(&self, Origin { run, reason }: &Origin, key: &[u8]) -> Bytes {
        [&self.saved_runs_prefix()[..], run.as_bytes(), b"/", reason.name().as_bytes(), b"/", key].concat().into()
    }

    /// The inverse of [`Self::saved_run_entry`], or `None` for any other key.
    pub fn saved_run_key(&self, entry: &Bytes) -> Option<(Origin, Bytes)> {
        let mut parts = entry.strip_prefix(&self.saved_runs_prefix()[..])?.splitn(3, |&byte| byte == b'/');
        let run = parts.next()?;
        let reason = parts.next()?;
        let key = parts.next()?;
        Some((Origin { run: printable(run), reason: Reason::from_name(reason) }, entry.slice_ref(key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entry_keeps_any_key_apart_from_the_values_of_the_synchronizer() {
        let keys = StateKeys::new("default");
        for reason in Reason::ALL {
            for key in [&b"/registry/secrets/a/b"[..], b"plain", b"//\xff"] {
                let origin = Origin { run: "rejoin-default-20260102T030405.678Z".into(), reason };
                let entry = keys.saved_run_entry(&origin, key);
                assert!(!entry.starts_with(&keys.saved_prefix));
                assert_eq!(keys.saved_run_key(&entry), Some((origin, Bytes::copy_from_slice(key))));
            }
        }
    }
}
