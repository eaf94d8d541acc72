//! The flags `run --accept-…` of release 14450b8.
//!
//! In that release, a flag that stayed in the configuration approved every later incident too. Now each value is
//! consumed when a leader first sees it, and approves only a request that is pending then.

use std::fmt;

use bytes::Bytes;
use clap::Args;
use common_runtime::flags::{Switch, number};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::approval::{ApprovalRequest, is_same_request};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_session::SessionRefusal;

/// Hidden flags that `etcd-sync accept` has replaced.
#[derive(Clone, Debug, Args)]
pub struct AcceptArgs {
    /// Approve the cluster with this ID (hexadecimal) as the new primary
    #[arg(long, hide = true, value_name = "CLUSTER_ID", value_parser = cluster_id)]
    accept_new_primary: Option<ClusterId>,

    /// Approve a primary that has no key in scope
    #[arg(long, hide = true, switch = false)]
    accept_empty_primary: bool,

    /// Approve a resync that deletes up to this many keys
    #[arg(long, hide = true, value_name = "KEYS", value_parser = number(1, u64::MAX))]
    accept_deletions: Option<u64>,
}

impl AcceptArgs {
    pub fn flags(self) -> Vec<AcceptFlag> {
        let flags = [
            self.accept_new_primary.map(AcceptFlag::NewPrimary),
            self.accept_empty_primary.then_some(AcceptFlag::EmptyPrimary),
            self.accept_deletions.map(AcceptFlag::Deletions),
        ];
        flags.into_iter().flatten().collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AcceptFlag {
    /// `--accept-new-primary`, with the cluster ID in hexadecimal.
    NewPrimary(ClusterId),
    /// `--accept-empty-primary`
    EmptyPrimary,
    /// `--accept-deletions`
    Deletions(u64),
}

impl AcceptFlag {
    /// The key in the standby that records this value as consumed.
    pub fn consumed_key(&self, keys: &StateKeys) -> Bytes {
        [&keys.root[..], format!("consumed-flags/{self}").as_bytes()].concat().into()
    }

    /// The number of keys that the flag lets a copy remove despite the deletion guard.
    pub fn losses_max(&self) -> Option<u64> {
        match self {
            AcceptFlag::Deletions(count) => Some(*count),
            AcceptFlag::NewPrimary(_) | AcceptFlag::EmptyPrimary => None,
        }
    }

    fn applies_to(&self, refusal: &SessionRefusal, request: &ApprovalRequest) -> bool {
        match (self, refusal) {
            (AcceptFlag::NewPrimary(id), SessionRefusal::OtherPrimary { .. } | SessionRefusal::OtherHistory { .. }) => {
                *id == request.primary
            }
            (AcceptFlag::EmptyPrimary, SessionRefusal::EmptyPrimary) => true,
            (AcceptFlag::Deletions(count), SessionRefusal::Deletions { losses, .. }) => losses.count() <= *count,
            _ => false,
        }
    }
}

impl fmt::Display for AcceptFlag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AcceptFlag::NewPrimary(id) => write!(f, "accept-new-primary={id}"),
            AcceptFlag::EmptyPrimary => f.write_str("accept-empty-primary=true"),
            AcceptFlag::Deletions(count) => write!(f, "accept-deletions={count}"),
        }
    }
}

/// Flags that this leader has consumed and may still act on.
///
/// A flag approves only a pending request: the one that was stored when the flags were consumed, or the one with which
/// the next session ends. The session that follows an approval also counts, because one incident may need several
/// approvals in a row.
#[derive(Debug, Default)]
pub struct ConsumedFlags {
    flags: Vec<AcceptFlag>,
    recorded: Option<ApprovalRequest>,
    covers_next_session: bool,
}

impl ConsumedFlags {
    /// Wraps the newly consumed `flags`. `recorded` is the request that was stored in the standby at that time.
    pub fn new(flags: Vec<AcceptFlag>, recorded: Option<ApprovalRequest>) -> ConsumedFlags {
        ConsumedFlags { flags, recorded, covers_next_session: true }
    }

    /// Takes the flag that approves the request with which a session ended. Call it after every session; `streamed`
    /// says whether that session reached the streaming phase.
    pub fn take(&mut self, pending: Option<(&SessionRefusal, &ApprovalRequest)>, streamed: bool) -> Option<AcceptFlag> {
        let is_next_session = std::mem::take(&mut self.covers_next_session);
        if streamed {
            self.flags.clear();
        }
        let (refusal, request) = pending?;
        let is_pending =
            is_next_session || self.recorded.take().is_some_and(|recorded| is_same_request(&recorded, request));
        let position = self.flags.iter().position(|flag| is_pending && flag.applies_to(refusal, request))?;
        Some(self.flags.remove(position))
    }

    /// Records that the flag from the last [`ConsumedFlags::take`] has approved its request.
    pub fn on_approved(&mut self) {
        self.recorded = None;
        self.covers_next_session = true;
    }
}

fn cluster_id(text: &str) -> Result<ClusterId, String> {
    let digits = text.strip_prefix("0x").unwrap_or(text);
    // `from_str_radix` would accept a leading plus sign.
    let id = u64::from_str_radix(digits, 16).ok().filter(|&id| id != 0 && !digits.starts_with('+'));
    id.map(ClusterId).ok_or_else(|| "expected a cluster ID of 1 to 16 hexadecimal digits".to_owned())
}

#[cfg(test)]
mod tests {
    use common_text::UnixMs;
    use etcd_sync_core::link::approval::{BrakeTrigger, Evidence, Losses};

    use super::*;

    fn losses(deletions: u64) -> Box<Losses> {
        Box::new(Losses { deletions, ..Losses::default() })
    }

    fn deletions(count: u64) -> SessionRefusal {
        SessionRefusal::Deletions { losses: losses(count), synchronized_keys: 500 }
    }

    fn other_primary() -> SessionRefusal {
        SessionRefusal::OtherPrimary { recorded: ClusterId(0xa1), found: ClusterId(0xb2) }
    }

    fn request_for(refusal: &SessionRefusal) -> ApprovalRequest {
        refusal.approval_request(ClusterId(0xb2), UnixMs::ZERO, "leader").unwrap()
    }

    fn all_flags() -> Vec<AcceptFlag> {
        vec![AcceptFlag::NewPrimary(ClusterId(0xb2)), AcceptFlag::EmptyPrimary, AcceptFlag::Deletions(120)]
    }

    fn approves(consumed: &mut ConsumedFlags, refusal: &SessionRefusal) -> bool {
        consumed.take(Some((refusal, &request_for(refusal))), false).is_some()
    }

    #[test]
    fn accept_flag_approves_only_a_matching_refusal_within_its_limit() {
        let evidence = Evidence::Brake { trigger: BrakeTrigger::KeyCount { keys: 2, limit: 1 }, applied: None };
        let brake = SessionRefusal::Brake { evidence, losses: losses(1) };
        for (refusal, expected) in [
            (other_primary(), true),
            (SessionRefusal::EmptyPrimary, true),
            (deletions(120), true),
            (deletions(121), false),
            (SessionRefusal::Swapped, false),
            (SessionRefusal::Unproved { losses: losses(1) }, false),
            (brake, false),
        ] {
            assert_eq!(approves(&mut ConsumedFlags::new(all_flags(), None), &refusal), expected, "{refusal}");
        }
        assert!(!approves(
            &mut ConsumedFlags::new(vec![AcceptFlag::NewPrimary(ClusterId(0xc3))], None),
            &other_primary()
        ));
    }

    #[test]
    fn each_accept_flag_approves_at_most_one_request() {
        let mut consumed = ConsumedFlags::new(all_flags(), None);
        for (refusal, expected) in [(other_primary(), true), (deletions(5), true), (deletions(5), false)] {
            assert_eq!(approves(&mut consumed, &refusal), expected, "{refusal}");
            consumed.on_approved();
        }
    }

    #[test]
    fn after_failed_session_accept_flags_approve_only_the_stored_request() {
        for (refusal, expected) in [(other_primary(), true), (SessionRefusal::EmptyPrimary, false)] {
            let mut consumed = ConsumedFlags::new(all_flags(), Some(request_for(&other_primary())));
            assert_eq!(consumed.take(None, false), None);
            assert_eq!(approves(&mut consumed, &refusal), expected, "{refusal}");
        }
    }

    #[test]
    fn accept_flags_expire_once_streaming_starts() {
        let refusal = other_primary();
        let mut consumed = ConsumedFlags::new(all_flags(), Some(request_for(&refusal)));
        assert_eq!(consumed.take(Some((&refusal, &request_for(&refusal))), true), None);
        assert!(!approves(&mut consumed, &refusal));
    }
}
