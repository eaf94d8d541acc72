//! The result of the monitor's last check. It is stored in the standby's etcd, because no comparison is possible after
//! the primary is lost, and the monitor may be lost too.

use std::time::Duration;

use common_text::{UnixMs, age, count, moment};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::{Compare, Op, Txn};
use etcd_sync_core::link::drift::Drift;
use etcd_sync_core::link::rejoining::role_unchanged;
use etcd_sync_core::link::state::{Checkpoint, ROLE_STANDBY, StateKeys};
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::versioned_record;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::compare::check::{Basis, CappedList, CheckReport, ComparedAt, Difference, Finding, SurplusReason};
use crate::situation;

/// Fallback advice, shown until the monitor has determined why checks fail.
const FALLBACK_ADVICE: &str = "For the next steps, run: etcd-sync status";

/// The interval at which an unchanged result is rewritten. Each write uses a revision of the standby.
const REWRITE_INTERVAL_MS: u64 = 5 * 60 * 1_000;

/// Limits for each stored list of keys.
const KEYS_MAX: usize = 100;
const BYTES_MAX: usize = 16 * 1024;

/// The stored result of a check. It contains keys, but no values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckRecord {
    pub format: u32,
    /// The primary's cluster id.
    pub primary: ClusterId,
    /// When the comparison ended by the monitor's clock.
    pub ended_ms: UnixMs,
    pub took_ms: u64,
    /// Which state of the primary was compared.
    pub basis: Basis,
    /// A synchronizer was running.
    pub synchronizer: bool,
    pub primary_revision: PrimaryRevision,
    /// The primary's newest revision at that time.
    pub primary_head: PrimaryRevision,
    pub standby_revision: StandbyRevision,
    /// Keys compared.
    pub keys: u64,
    /// Differences that were not examined.
    pub unproved: u64,
    /// Differences that cannot be decrypted.
    pub undecryptable: u64,
    /// Keys that only the primary has.
    pub missed: Keys,
    /// Keys that only the standby has.
    pub surplus: Keys,
    /// Keys whose values are known to differ. Earlier releases do not record them.
    #[serde(default)]
    pub mismatched: Keys,
}

/// The total number of keys, and the first few of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keys {
    pub count: u64,
    pub first: Vec<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Key {
    /// The key in printable form.
    pub key: String,
    /// The reason why only the standby has the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<SurplusReason>,
    /// Size of the primary's value in bytes, if it exceeds the standby's request limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub too_large: Option<u64>,
}

versioned_record!(CheckRecord, name: "last verdict", format: 1);

impl CheckRecord {
    pub fn of(report: &CheckReport, primary: ClusterId, ended_ms: UnixMs) -> CheckRecord {
        CheckRecord {
            format: Self::FORMAT,
            primary: primary.to_owned(),
            ended_ms,
            took_ms: report.at.took_ms,
            basis: report.at.basis,
            synchronizer: report.at.synchronizer,
            primary_revision: report.at.primary_revision,
            primary_head: report.at.primary_head,
            standby_revision: report.at.standby_revision,
            keys: report.compared,
            unproved: report.unproved,
            undecryptable: report.undecryptable,
            missed: Keys::of(&report.missed),
            surplus: Keys::of(&report.surplus),
            mismatched: Keys::of(&report.mismatched),
        }
    }

    /// Reconstructs the report from the stored fields.
    pub fn report(&self) -> CheckReport {
        CheckReport {
            at: ComparedAt {
                basis: self.basis,
                primary_revision: self.primary_revision,
                standby_revision: self.standby_revision,
                primary_head: self.primary_head,
                synchronizer: self.synchronizer,
                revision_pairs: 1,
                took_ms: self.took_ms,
                ..ComparedAt::default()
            },
            compared: self.keys,
            unproved: self.unproved,
            undecryptable: self.undecryptable,
            missed: self.missed.kept(Difference::Missed),
            surplus: self.surplus.kept(Difference::Surplus(SurplusReason::Leftover)),
            mismatched: self.mismatched.kept(Difference::Mismatched(Drift::Content)),
            ..CheckReport::default()
        }
    }

    /// Whether the result is about the primary in `checkpoint`, and the cluster has been its standby ever since.
    pub(crate) fn is_current(&self, role: &KeyValue, checkpoint: &Checkpoint) -> bool {
        role.value == ROLE_STANDBY
            && StandbyRevision(role.mod_revision) <= self.standby_revision
            && checkpoint.primary == self.primary
    }

    /// Whether this result should replace the stored one.
    pub fn is_due(&self, stored: Option<&CheckRecord>) -> bool {
        let summary = |verdict: &CheckRecord| {
            // While nothing is replicated, only this record shows how far ahead the primary is. A new revision of the
            // primary therefore counts as a changed result.
            let head = (verdict.basis == Basis::Head).then_some(verdict.primary_head);
            let lists = [verdict.missed.clone(), verdict.mismatched.clone()];
            (lists, verdict.surplus.count, verdict.unproved > 0, verdict.synchronizer, head)
        };
        stored.is_none_or(|old| {
            summary(old) != summary(self) || self.ended_ms.abs_diff(old.ended_ms) >= REWRITE_INTERVAL_MS
        })
    }

    /// Builds the transaction that stores the result. `None` if the role has changed or a copy has run since the
    /// comparison.
    pub fn store_txn(
        &self,
        keys: &StateKeys,
        role: &KeyValue,
        checkpoint: &KeyValue,
        copied: Option<&KeyValue>,
    ) -> Option<Txn> {
        let copied = copied.map_or(0, |kv| kv.mod_revision);
        if role.value != ROLE_STANDBY || StandbyRevision(role.mod_revision.max(copied)) > self.standby_revision {
            return None;
        }
        let compares = vec![
            role_unchanged(keys, Some(role)),
            Compare::ModRevision { key: keys.copied.clone(), revision: copied },
            Compare::CreateRevision { key: keys.checkpoint.clone(), revision: checkpoint.create_revision },
        ];
        let put = Op::Put { key: keys.verdict.clone(), value: self.encode(), lease: 0 };
        Some(Txn { compares, success: vec![put], failure: vec![] })
    }
}

impl Keys {
    fn of(kept: &CappedList) -> Keys {
        let mut bytes = 0;
        let first = kept.first.iter().take(KEYS_MAX).take_while(|finding| {
            bytes += finding.key.len();
            bytes <= BYTES_MAX
        });
        let first = first.map(|finding| Key {
            key: finding.key.to_string(),
            reason: match finding.difference {
                Difference::Surplus(reason) => Some(reason),
                _ => None,
            },
            too_large: finding.too_large,
        });
        Keys { count: kept.count, first: first.collect() }
    }

    fn kept(&self, difference: Difference) -> CappedList {
        let finding = |one: &Key| Finding {
            too_large: one.too_large,
            ..Finding::new(&one.key, one.reason.map_or(difference, Difference::Surplus))
        };
        CappedList { first: self.first.iter().map(finding).collect(), count: self.count }
    }
}

/// Describes the time of a comparison, as in `20.0 s before the last contact with the primary`.
pub fn when(ended_ms: UnixMs, contact_ms: Option<UnixMs>) -> String {
    match contact_ms.map_or(0, |contact| contact.ms_since(ended_ms)) {
        0 => "at the last contact with the primary".to_owned(),
        before => format!("{} before the last contact with the primary", age(Duration::from_millis(before))),
    }
}

/// Renders the last result while no new check is possible.
pub struct LastCheckSummary<'a> {
    pub report: &'a CheckReport,
    /// The end of the comparison.
    pub ended_ms: UnixMs,
    /// The synchronizer's last contact with the primary.
    pub contact_ms: Option<UnixMs>,
    /// The advice for the pair. `None` if it was replicating when it was last observed.
    pub advice: Option<&'a situation::AdviceReport>,
}

impl LastCheckSummary<'_> {
    /// Renders the summary. `url` points to the full report.
    pub fn text(&self, url: &str) -> String {
        let CheckReport { missed, compared, .. } = self.report;
        let found = match missed.count {
            0 => "nothing was missed".to_owned(),
            missed => format!("MISSED: {}", count(missed, "key")),
        };
        let at = moment(self.ended_ms);
        let when = when(self.ended_ms, self.contact_ms);
        let headline = format!("The last verdict, {at} ({when}): {found}, {} compared.", count(*compared, "key"));
        let next = if self.advice.is_some() { String::new() } else { format!("  # {FALLBACK_ADVICE}\n") };
        format!("{headline}\n{next}  # Full report: {url}\n")
    }

    pub fn json(&self) -> Value {
        let CheckReport { missed, surplus, .. } = self.report;
        let keys = |kept: &CappedList| Vec::from_iter(kept.first.iter().take(KEYS_MAX).map(|one| one.key.to_string()));
        json!({
            "endedMs": self.ended_ms,
            "contactMs": self.contact_ms,
            "consistent": self.report.consistent(),
            "complete": self.report.complete(),
            "primaryRevision": self.report.at.primary_revision,
            "keysCompared": self.report.compared,
            "missed": missed.count,
            "surplus": surplus.count,
            "unproved": self.report.unproved,
            "localMissedKeys": keys(missed),
            "localSurplusKeys": keys(surplus),
            "next": self.advice.map_or_else(|| FALLBACK_ADVICE.to_owned(), situation::AdviceReport::line),
        })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use etcd_sync_core::etcd::kv::Revision;
    use etcd_sync_core::link::fixture::checkpoint;

    use super::*;
    use crate::promotion::is_old;

    fn verdict(missed: &[&str]) -> CheckRecord {
        let first = missed.iter().map(|key| Key { key: (*key).to_owned(), reason: None, too_large: None }).collect();
        CheckRecord {
            format: CheckRecord::FORMAT,
            primary: checkpoint().primary,
            ended_ms: UnixMs(1_767_323_045_000),
            took_ms: 7,
            basis: Basis::Checkpoint,
            synchronizer: true,
            primary_revision: PrimaryRevision(12),
            primary_head: PrimaryRevision(12),
            standby_revision: StandbyRevision(40),
            keys: 100,
            unproved: 0,
            undecryptable: 0,
            missed: Keys { count: missed.len() as u64, first },
            surplus: Keys { count: 0, first: vec![] },
            mismatched: Keys::default(),
        }
    }

    fn kv(value: impl Into<Bytes>, mod_revision: Revision) -> KeyValue {
        KeyValue { key: Bytes::new(), value: value.into(), create_revision: 1, mod_revision, lease: 0 }
    }

    #[test]
    fn check_record_round_trips_and_is_bounded() {
        let surplus = Difference::Surplus(SurplusReason::Local);
        let mut report = verdict(&[]).report();
        report.missed.first = (0..KEYS_MAX + 9).map(|n| Finding::new(&format!("/a/{n}"), Difference::Missed)).collect();
        report.missed.count = 1_000;
        report.surplus = CappedList {
            first: vec![Finding::new("/b", surplus), Finding::new(&"x".repeat(BYTES_MAX), surplus)],
            count: 2,
        };
        report.mismatched.add(|_| Finding::new("/c", Difference::Mismatched(Drift::Content)));
        let verdict = CheckRecord::of(&report, ClusterId(0xc1), UnixMs(5));
        assert_eq!(verdict.report().mismatched, report.mismatched);
        assert_eq!((verdict.missed.first.len(), verdict.missed.count), (KEYS_MAX, 1_000));
        assert_eq!((verdict.surplus.first.len(), verdict.surplus.count), (1, 2));
        assert_eq!(serde_json::from_slice::<CheckRecord>(&verdict.encode()).unwrap(), verdict);
        assert_eq!(CheckRecord::of(&verdict.report(), ClusterId(0xc1), UnixMs(5)), verdict);
    }

    #[test]
    fn stored_check_result_is_ignored_after_a_switch_or_for_another_primary() {
        let stored = CheckRecord::decode(&verdict(&[]).encode()).unwrap();
        let standby = kv(ROLE_STANDBY, 40);
        let is_valid = |role: &KeyValue, checkpoint: &Checkpoint| stored.is_current(role, checkpoint);
        assert!(is_valid(&standby, &checkpoint()));
        assert!(!is_valid(&kv(ROLE_STANDBY, 42), &checkpoint()), "it has become a standby again since");
        assert!(!is_valid(&kv("primary", 2), &checkpoint()));
        assert!(!is_valid(&standby, &Checkpoint { primary: ClusterId(0xa0), ..checkpoint() }));
        assert!(CheckRecord::decode(b"rubbish").is_err());
    }

    #[test]
    fn changed_result_is_stored_at_once_and_unchanged_result_periodically() {
        let later = |by: u64, missed: &[&str]| CheckRecord {
            ended_ms: verdict(&[]).ended_ms + by,
            keys: 101,
            primary_revision: PrimaryRevision(13),
            ..verdict(missed)
        };
        let is_due = |new: CheckRecord| new.is_due(Some(&verdict(&[])));
        assert!(verdict(&[]).is_due(None) && is_due(later(1, &["/a"])) && is_due(later(REWRITE_INTERVAL_MS, &[])));
        assert!(!is_due(later(REWRITE_INTERVAL_MS - 1, &[])));
        let at_head = |primary_head| CheckRecord { basis: Basis::Head, primary_head, ..verdict(&[]) };
        assert!(
            at_head(PrimaryRevision(13)).is_due(Some(&at_head(PrimaryRevision(12))))
                && !at_head(PrimaryRevision(12)).is_due(Some(&at_head(PrimaryRevision(12))))
        );
    }

    #[test]
    fn result_is_not_stored_after_a_copy_or_role_change() {
        let keys = StateKeys::new("default");
        let compare_count = |role: &KeyValue, copied| {
            verdict(&[]).store_txn(&keys, role, &kv("c", 50), Some(&kv("", copied))).map(|txn| txn.compares.len())
        };
        assert_eq!(compare_count(&kv(ROLE_STANDBY, 3), 40), Some(3));
        assert_eq!(compare_count(&kv(ROLE_STANDBY, 3), 41), None, "something was copied since");
        assert_eq!(compare_count(&kv(ROLE_STANDBY, 41), 40), None);
        assert_eq!(compare_count(&kv("primary", 3), 40), None);
    }

    #[test]
    fn check_result_age_is_measured_at_the_last_contact_with_the_primary() {
        assert!(
            !is_old(UnixMs(5), None)
                && !is_old(UnixMs(5), Some(UnixMs(900_005)))
                && is_old(UnixMs(5), Some(UnixMs(900_006)))
        );
        assert_eq!(when(UnixMs(5_000), Some(UnixMs(25_000))), "20.0 s before the last contact with the primary");
        assert_eq!(when(UnixMs(5_000), Some(UnixMs(4_000))), "at the last contact with the primary");
        let text = |missed: &[&str], before: u64| {
            let verdict = verdict(missed);
            let report = verdict.report();
            let ended_ms = verdict.ended_ms;
            LastCheckSummary { report: &report, ended_ms, contact_ms: Some(ended_ms + before), advice: None }
                .text("http://m/check?last=1")
        };
        let expected = "\
The last verdict, 2026-01-02T03:04:05Z (20.0 s before the last contact with the primary): nothing was missed, 100 keys compared.
  # For the next steps, run: etcd-sync status
  # Full report: http://m/check?last=1
";
        assert_eq!(text(&[], 20_000), expected);
        assert!(text(&["/a"], 0).contains("MISSED: 1 key, 100 keys compared."));
    }
}
