//! Decides which of the old primary's values are superseded: the new primary had them, and has changed or deleted them.
//! Losing such a value is no loss.

use std::collections::HashSet;

use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_model::journal::account::{Account, Cause, Effect};

use super::classify::{Divergence, KeyClass};

/// Whether a value is superseded if it was replicated. `new_revision` is the revision that wrote the key on the new
/// primary, if that has the key.
pub fn may_be_superseded(class: KeyClass, new_revision: Option<PrimaryRevision>, divergence: &Divergence) -> bool {
    match (class, new_revision) {
        (KeyClass::Replaced, Some(revision)) => revision > divergence.promoted,
        (KeyClass::OnlyOld, None) => true,
        _ => false,
    }
}

/// The keys that a switch proved equal on both clusters at the point of divergence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatedKeys {
    exceptions: HashSet<String>,
}

impl ReplicatedKeys {
    /// Returns `None` if the account of the switch leaves a doubt about keys that it does not name.
    pub fn of(account: &Account) -> Option<ReplicatedKeys> {
        let mut exceptions = HashSet::new();
        for entry in &account.entries {
            match entry.cause {
                // These concern later writes, or keys that are not compared.
                Cause::LivePrimary
                | Cause::LateWrites
                | Cause::Saved
                | Cause::Reverted
                | Cause::Filtered { .. }
                | Cause::FilteredNotCounted
                | Cause::SiblingLink { .. }
                | Cause::OtherLinks => {}
                Cause::Missing
                | Cause::Mismatched
                | Cause::TooLarge
                | Cause::DeletedByOthers
                | Cause::EditedByOthers
                | Cause::Unverified
                | Cause::UnknownOrigin
                | Cause::Leftover
                | Cause::NotRewound
                    if entry.count == entry.names.len() as u64 =>
                {
                    exceptions.extend(entry.names.iter().cloned());
                }
                Cause::NotRewound => return None,
                _ if entry.cause.effect() == Effect::Excluded => {}
                _ => return None,
            }
        }
        Some(ReplicatedKeys { exceptions })
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        !self.exceptions.contains(&printable(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn account_proves_only_the_keys_that_it_leaves_no_doubt_about() {
        let mut account = Account::default();
        account.add_named(Cause::DeletedByOthers, ["/lost".to_owned()]);
        let replicated = ReplicatedKeys::of(&account).unwrap();
        assert!(replicated.contains(b"/other") && !replicated.contains(b"/lost"));

        let mut truncated = account.clone();
        truncated.add_counted(Cause::Missing, 2, ["/named".to_owned()]);
        assert_eq!(ReplicatedKeys::of(&truncated), None);
        for cause in [Cause::NotCompared, Cause::HistoryGap, Cause::PausedKinds, Cause::Rewound, Cause::NewerRelease] {
            let mut doubtful = account.clone();
            doubtful.add(cause);
            assert_eq!(ReplicatedKeys::of(&doubtful), None);
        }
    }
}
