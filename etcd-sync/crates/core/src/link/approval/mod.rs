//! Approval requests and approvals. Both are stored in the standby's etcd, so they survive restarts and leader changes.
//! An approval is used once, for its request.

mod evidence;
mod group;

use std::collections::BTreeMap;

use common_text::UnixMs;
use serde::{Deserialize, Serialize};

use super::history::RaftMark;
use crate::etcd::cluster_id::ClusterId;
use crate::etcd::kv::KeyValue;
use crate::object::encryption::Keyring;
use crate::object::managers::has_only_status_writes_since;
use crate::revision::StandbyRevision;
use crate::scope::Scope;
use crate::{named_enum, versioned_record};

pub use self::evidence::{BrakeTrigger, Evidence};
pub use self::group::{ALL_NAMESPACES, Group};

pub const APPROVAL_TTL_MS: u64 = 60 * 60 * 1_000;

/// The most that the clock of an API server is assumed to be behind that of `accept`.
const CLOCK_MARGIN_SECONDS: i64 = 300;

/// Maximum number of groups. Further keys are counted in one unnamed group.
pub const GROUPS_MAX: usize = 2_000;

/// Maximum number of keys that a request names.
pub const FIRST_KEYS_MAX: usize = 20;

named_enum! {
    /// The kind of incident that needs an approval.
    #[derive(Deserialize)]
    Topic::name {
        /// The primary's cluster ID differs from the recorded one.
        OtherPrimary = "other-primary",
        /// The primary's history differs from the synchronized one.
        OtherHistory = "other-history",
        /// The standby's own etcd was restored from a backup.
        StandbyRestored = "standby-restored",
        /// The primary has no key in scope.
        EmptyPrimary = "empty-primary",
        /// A copy would delete, or overwrite with older data, more than the limit. In a first sync, every replaced value counts.
        Deletions = "deletions",
        /// The primary's history is unverified, and a copy would remove more than the standby can save.
        Unproved = "unproved",
        /// A mass deletion on the primary engaged the brake.
        Brake = "brake",
    }
}

/// The keys that the standby would lose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Losses {
    /// Keys that would be deleted.
    pub deletions: u64,
    /// Keys that would be overwritten with older data.
    pub overwrites: u64,
    /// Keys by group, deletions and overwrites together.
    #[serde(with = "pairs")]
    pub groups: BTreeMap<Group, u64>,
    /// The first affected keys, escaped for display.
    pub first: Vec<String>,
}

impl Losses {
    pub fn count(&self) -> u64 {
        self.deletions + self.overwrites
    }

    pub fn add_deletion(&mut self, scope: &Scope, key: &[u8]) {
        self.deletions += 1;
        self.add(scope, key);
    }

    /// Counts a key that would be overwritten with older data.
    pub fn add_overwrite(&mut self, scope: &Scope, key: &[u8]) {
        self.overwrites += 1;
        self.add(scope, key);
    }

    pub fn add_all(&mut self, other: &Losses) {
        self.deletions += other.deletions;
        self.overwrites += other.overwrites;
        other.groups.iter().for_each(|(group, &keys)| self.add_to(group.clone(), keys));
        let room = FIRST_KEYS_MAX.saturating_sub(self.first.len());
        self.first.extend(other.first.iter().take(room).cloned());
    }

    fn add(&mut self, scope: &Scope, key: &[u8]) {
        self.add_to(Group::of(scope, key), 1);
        if self.first.len() < FIRST_KEYS_MAX {
            self.first.push(crate::etcd::kv::printable(key));
        }
    }

    fn add_to(&mut self, mut group: Group, keys: u64) {
        if self.groups.len() >= GROUPS_MAX && !self.groups.contains_key(&group) {
            group = Group::default();
        }
        *self.groups.entry(group).or_default() += keys;
    }

    /// Describes the largest groups and the first keys. It follows the total, so it omits a group of all keys that has no
    /// name.
    pub fn summary(&self) -> String {
        const GROUPS_SHOWN: usize = 5;
        const KEYS_SHOWN: usize = 5;
        let first = format!("first keys: {}", self.first[..KEYS_SHOWN.min(self.first.len())].join(", "));
        if self.groups.keys().all(|group| group.resource.is_empty()) {
            return first;
        }
        let mut groups: Vec<(&Group, &u64)> = self.groups.iter().collect();
        groups.sort_by_key(|(group, keys)| (group.resource.is_empty(), std::cmp::Reverse(**keys)));
        let shown = groups.iter().take(GROUPS_SHOWN).map(|(group, keys)| format!("{keys} {group}"));
        let mut text = shown.collect::<Vec<_>>().join(", ");
        if groups.len() > GROUPS_SHOWN {
            text += &format!(" and {}", common_text::count((groups.len() - GROUPS_SHOWN) as u64, "more group"));
        }
        format!("{text}; {first}")
    }
}

/// Serializes the groups as a list, because JSON object keys must be strings.
mod pairs {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::Group;

    #[derive(Serialize, Deserialize)]
    struct Row {
        #[serde(flatten)]
        group: Group,
        keys: u64,
    }

    pub fn serialize<S: Serializer>(groups: &BTreeMap<Group, u64>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(groups.iter().map(|(group, &keys)| Row { group: group.clone(), keys }))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<Group, u64>, D::Error> {
        let rows = Vec::<Row>::deserialize(deserializer)?;
        Ok(rows.into_iter().map(|row| (row.group, row.keys)).collect())
    }
}

/// A paused leader's request for an approval.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ApprovalRequest {
    pub format: u32,
    pub topic: Topic,
    #[serde(flatten, with = "evidence")]
    pub evidence: Evidence,
    /// The primary's cluster id, as found.
    pub primary: ClusterId,
    /// The expected losses, if the leader has counted them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub losses: Option<Losses>,
    /// Time of the request.
    pub asked_ms: UnixMs,
    /// The replica that made the request.
    pub holder: String,
}

versioned_record!(ApprovalRequest, name: "pending approval", format: 1);

/// The operator's permission to continue replication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Approval {
    pub format: u32,
    pub topic: Topic,
    /// Copied from the request. An approval of the brake or of a different history needs an exact match.
    #[serde(flatten, with = "evidence")]
    pub evidence: Evidence,
    /// The primary's cluster id.
    pub primary: ClusterId,
    /// The primary's Raft position at the time of the approval. A later restore invalidates the approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_raft: Option<RaftMark>,
    /// `accept` has saved the standby's values up to this revision. Without it, a first sync replaces newer values too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_revision: Option<StandbyRevision>,
    /// The groups in which deletions are approved. Their number is not limited, because a namespace is deleted in
    /// batches, and more deletions can follow the approval.
    pub groups: Vec<Group>,
    /// The link continues with a resync, so that the changes that engaged the brake are never applied.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub resync: bool,
    /// Approvals that this one replaced and that are still valid. A session may need several approvals before it can
    /// start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierApproval>,
    /// Time of the approval.
    pub given_ms: UnixMs,
    /// The user or replica that approved.
    pub by: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EarlierApproval {
    pub topic: Topic,
    #[serde(flatten, with = "evidence")]
    pub evidence: Evidence,
}

versioned_record!(Approval, name: "approval", format: 1);

impl Approval {
    /// Whether the approval is for this primary and has not expired. A clock that is behind does not invalidate it.
    pub fn is_valid(&self, primary: ClusterId, now_ms: UnixMs) -> bool {
        self.primary == primary && now_ms < self.given_ms + APPROVAL_TTL_MS
    }

    /// The approved evidence for a topic, including that of earlier approvals.
    pub fn evidence_on(&self, topic: Topic) -> impl Iterator<Item = &Evidence> {
        let own = std::iter::once((self.topic, &self.evidence));
        let earlier = self.earlier.iter().map(|approved| (approved.topic, &approved.evidence));
        own.chain(earlier).filter(move |(approved, _)| *approved == topic).map(|(_, evidence)| evidence)
    }

    /// Whether exactly this evidence was approved.
    pub fn matches(&self, topic: Topic, evidence: &Evidence) -> bool {
        self.evidence_on(topic).any(|approved| approved == evidence)
    }

    /// Whether the approval is for this request, and has not expired.
    pub fn approves(&self, request: &ApprovalRequest, now_ms: UnixMs) -> bool {
        self.is_valid(request.primary, now_ms)
            && self.evidence_on(request.topic).any(|approved| approved.is_same_incident(&request.evidence))
    }

    /// Whether the loss of a key is covered.
    pub fn covers(&self, scope: &Scope, key: &[u8]) -> bool {
        let group = Group::of(scope, key);
        let is_covered = |covered: &Group| {
            covered.resource == group.resource
                && (covered.namespace == group.namespace || covered.namespace == ALL_NAMESPACES)
        };
        self.groups.iter().any(is_covered)
    }

    /// Whether the standby's value is too new for `accept` to have saved it. A new status does not count, because
    /// controllers write one all the time.
    pub fn is_edited_later(&self, keyring: &Keyring, standby: &KeyValue) -> bool {
        let is_later = |revision| self.standby_revision.is_some_and(|saved| StandbyRevision(revision) > saved);
        let since = self.given_ms.seconds().cast_signed() - CLOCK_MARGIN_SECONDS;
        let plain = || keyring.decrypt(&standby.key, &standby.value);
        let is_status_update = || plain().is_ok_and(|plain| has_only_status_writes_since(&plain, since));
        is_later(standby.create_revision) || is_later(standby.mod_revision) && !is_status_update()
    }

    /// Whether a first sync may replace later edits that the standby has no room to save. Otherwise, a client that
    /// never stops writing would keep it from ever being approved.
    pub fn allows_unsaved_edits(&self) -> bool {
        self.matches(Topic::Deletions, &Evidence::EditedAfterApproval)
    }
}

/// Whether two requests are for the same incident. Their replica, time and counted losses may differ.
pub fn is_same_request(one: &ApprovalRequest, other: &ApprovalRequest) -> bool {
    // The primary's Raft position advances with every write. A second restore is still noticed, because the approval
    // has the position at which its losses were counted.
    let has_same_evidence = match (&one.evidence, &other.evidence) {
        (Evidence::PrimaryRaft { .. }, Evidence::PrimaryRaft { .. }) => true,
        (one, other) => one.is_same_incident(other),
    };
    one.topic == other.topic && has_same_evidence && one.primary == other.primary
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::history::Contradiction;
    use crate::scope::ScopeConfig;

    fn scope() -> Scope {
        Scope::new(&ScopeConfig::default()).unwrap()
    }

    fn approval(topic: Topic, evidence: Evidence) -> Approval {
        Approval {
            format: Approval::FORMAT,
            resync: false,
            topic,
            evidence,
            primary: ClusterId(0xc1),
            primary_raft: None,
            standby_revision: None,
            groups: vec![],
            earlier: vec![],
            given_ms: UnixMs(1),
            by: "me".into(),
        }
    }

    #[test]
    fn request_without_evidence_data_decodes_to_its_text() {
        let stored = br#"{"format":1,"topic":"brake","evidence":"old","primary":"c1","askedMs":1,"holder":"h"}"#;
        assert_eq!(ApprovalRequest::decode(stored).unwrap().evidence, Evidence::Unrecognized { text: "old".into() });
    }

    #[test]
    fn restored_standby_stays_approved_while_its_raft_log_grows() {
        let request = |index: u64, from: &str| ApprovalRequest {
            format: ApprovalRequest::FORMAT,
            topic: Topic::StandbyRestored,
            evidence: Evidence::StandbyRaft {
                contradiction: Contradiction::IndexBack { now: index, seen: 649 },
                from: from.into(),
            },
            primary: ClusterId(0xc1),
            losses: None,
            asked_ms: UnixMs(1),
            holder: "h".into(),
        };
        let approval = approval(Topic::StandbyRestored, request(8, "2026-01-02T00:00:00Z").evidence);
        assert!(approval.approves(&request(13, "2026-01-02T00:00:00Z"), UnixMs(2)));
        assert!(!approval.approves(&request(8, "2026-01-01T00:00:00Z"), UnixMs(2)));
    }

    #[test]
    fn approval_round_trips_and_covers_only_its_groups() {
        let mut losses = Losses::default();
        losses.add_deletion(&scope(), b"/registry/configmaps/apps/a");
        losses.add_overwrite(&scope(), b"/registry/configmaps/apps/b");
        let request = ApprovalRequest {
            format: ApprovalRequest::FORMAT,
            topic: Topic::Deletions,
            evidence: Evidence::DeletionLimit,
            primary: ClusterId(0xc1),
            losses: Some(losses.clone()),
            asked_ms: UnixMs(1),
            holder: "h".into(),
        };
        assert_eq!(ApprovalRequest::decode(&request.encode()), Ok(request));
        let approval = Approval {
            groups: losses.groups.into_keys().collect(),
            ..approval(Topic::Deletions, Evidence::DeletionLimit)
        };
        assert_eq!(Approval::decode(&approval.encode()), Ok(approval.clone()));
        assert!(approval.covers(&scope(), b"/registry/configmaps/apps/c"));
        assert!(!approval.covers(&scope(), b"/registry/configmaps/other/c"));
        let group = Group { resource: "configmaps".into(), namespace: ALL_NAMESPACES.into() };
        let broad_approval = Approval { groups: vec![group], ..approval.clone() };
        assert!(broad_approval.covers(&scope(), b"/registry/configmaps/other/c"));
        assert!(!broad_approval.covers(&scope(), b"/registry/secrets/other/c"));
        assert!(
            approval.is_valid(ClusterId(0xc1), UnixMs(APPROVAL_TTL_MS))
                && !approval.is_valid(ClusterId(0xc2), UnixMs(2))
        );
        assert!(!approval.is_valid(ClusterId(0xc1), UnixMs(1 + APPROVAL_TTL_MS)));
    }

    #[test]
    fn approval_includes_the_evidence_of_earlier_approvals() {
        let other = Evidence::OtherCluster { recorded: ClusterId(0xc0), found: ClusterId(0xc1) };
        let earlier = vec![EarlierApproval { topic: Topic::OtherPrimary, evidence: other.clone() }];
        let mut approval = Approval { earlier, ..approval(Topic::EmptyPrimary, Evidence::EmptyPrimary) };
        assert_eq!(Approval::decode(&approval.encode()), Ok(approval.clone()));
        assert_eq!(approval.evidence_on(Topic::EmptyPrimary).collect::<Vec<_>>(), [&Evidence::EmptyPrimary]);
        assert_eq!(approval.evidence_on(Topic::OtherPrimary).collect::<Vec<_>>(), [&other]);
        assert_eq!(approval.evidence_on(Topic::OtherHistory).count(), 0);
        approval.earlier.clear();
        assert!(!String::from_utf8_lossy(&approval.encode()).contains("earlier"));
    }

    #[test]
    fn later_edit_counts_but_a_later_status_does_not() {
        let of_earlier_release = approval(Topic::Deletions, Evidence::OverwriteLimit);
        let given_ms = UnixMs(1_800_000_000_000);
        let approval = Approval { standby_revision: Some(StandbyRevision(10)), given_ms, ..of_earlier_release.clone() };
        for (entry, create_revision, mod_revision, is_edited) in [
            (r#"{"time":"2027-01-15T08:00:01Z"}"#, 5, 10, false),
            (r#"{"time":"2027-01-15T08:00:01Z"}"#, 5, 11, true),
            (r#"{"time":"2027-01-15T07:59:00Z"}"#, 5, 11, true),
            (r#"{"subresource":"scale"}"#, 5, 11, true),
            // The removal of a field leaves all entries as old as they were.
            (r#"{"time":"2026-01-01T00:00:01Z"}"#, 5, 11, true),
            (r#"{"time":"2026-01-01T00:00:01Z","subresource":"status"}"#, 5, 11, true),
            (r#"{"time":"2027-01-15T08:00:01Z","subresource":"status"}"#, 5, 11, false),
            (r#"{"time":"2027-01-15T08:00:01Z","subresource":"status"}"#, 11, 11, true),
        ] {
            let value = format!(r#"{{"metadata":{{"managedFields":[{{"time":"2026-01-01T00:00:00Z"}},{entry}]}}}}"#);
            let kv = KeyValue { key: "/a".into(), value: value.into(), create_revision, mod_revision, lease: 0 };
            assert_eq!(approval.is_edited_later(&Keyring::none(), &kv), is_edited, "{entry} at {mod_revision}");
            assert!(!of_earlier_release.is_edited_later(&Keyring::none(), &kv));
        }
    }

    #[test]
    fn summary_has_other_keys_only_after_named_groups() {
        let mut losses = Losses::default();
        losses.add_deletion(&scope(), b"/app/a");
        losses.add_deletion(&scope(), b"/app/b");
        assert_eq!(losses.summary(), "first keys: /app/a, /app/b");
        losses.add_deletion(&scope(), b"/registry/secrets/shop/c");
        assert!(losses.summary().starts_with("1 secrets in shop, 2 other keys; first keys: /app/a, "));
    }
}
