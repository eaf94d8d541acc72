//! Detects data inconsistency between the members of one etcd cluster.
//!
//! A bug, a bad disk or an operator can make members diverge. etcd does not notice this in normal operation: a client
//! gets the data of whichever member it reads from.

use crate::kv::Revision;

/// One voting member of a cluster and its hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberHash {
    /// The member's URL, for display.
    pub endpoint: String,
    pub hash: HashResult,
}

/// The result of `HashKV` on one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashResult {
    /// The hash of all keys up to the requested revision, which is the same for all members.
    Hash {
        hash: u32,
        /// The compaction revision, which determines the old revisions that the hash includes.
        compacted: Revision,
    },
    /// The member has applied all committed entries, but its revision is below one that another member reported
    /// earlier.
    Behind { revision: Revision },
    /// The reason why no hash is available.
    Unavailable(String),
}

/// The result of comparing the members' hashes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Agreement {
    SingleMember,
    /// All compared members have the same hash.
    Agree {
        /// Number of compared members; at least two.
        asked: usize,
        /// The endpoint of each skipped member, and the reason.
        not_asked: Vec<(String, String)>,
    },
    Disagree {
        /// Endpoints of the majority that shares a hash; empty if there is no such majority.
        majority: Vec<String>,
        /// Endpoints of the other compared members.
        outliers: Vec<String>,
    },
    /// The reason why fewer than two members could be compared.
    NotCompared(String),
}

/// Compares the voting members of one cluster.
///
/// Follows `etcdserver/corrupt.go`: hashes are comparable only at the same revision and compaction revision, and the
/// majority's hash counts as correct, even if the leader has another.
pub fn compare_members(members: &[MemberHash]) -> Agreement {
    if members.len() == 1 {
        return Agreement::SingleMember;
    }
    let compacted = common_compaction(members);
    let mut groups: Vec<(&HashResult, Vec<String>)> = Vec::new();
    let mut not_asked = Vec::new();
    for member in members {
        let hash = match &member.hash {
            HashResult::Unavailable(reason) => {
                not_asked.push((member.endpoint.clone(), reason.clone()));
                continue;
            }
            HashResult::Hash { compacted: own, .. } if Some(*own) != compacted => {
                let reason = format!("it is compacted at revision {own}, and other members are not");
                not_asked.push((member.endpoint.clone(), reason));
                continue;
            }
            hash => hash,
        };
        match groups.iter_mut().find(|(same, _)| results_match(same, hash)) {
            Some((_, endpoints)) => endpoints.push(member.endpoint.clone()),
            None => groups.push((hash, vec![member.endpoint.clone()])),
        }
    }
    let hashed_member_count: usize = groups.iter().map(|(_, endpoints)| endpoints.len()).sum();
    if hashed_member_count < 2 {
        let mut reason: Vec<String> = not_asked.into_iter().map(|(_, reason)| reason).collect();
        reason.dedup();
        return Agreement::NotCompared(reason.join("; "));
    }
    if groups.len() == 1 {
        return Agreement::Agree { asked: hashed_member_count, not_asked };
    }
    let quorum = members.len() / 2 + 1;
    let (majority, outliers): (Vec<_>, Vec<_>) =
        groups.into_iter().partition(|(_, endpoints)| endpoints.len() >= quorum);
    let endpoints =
        |groups: Vec<(&HashResult, Vec<String>)>| groups.into_iter().flat_map(|(_, endpoints)| endpoints).collect();
    Agreement::Disagree { majority: endpoints(majority), outliers: endpoints(outliers) }
}

/// Whether the hashes were taken at different compaction revisions, so that a retry may help.
pub fn compactions_differ(members: &[MemberHash]) -> bool {
    let common = common_compaction(members);
    members.iter().any(|member| matches!(member.hash, HashResult::Hash { compacted, .. } if Some(compacted) != common))
}

/// The most frequent compaction revision. The highest wins a tie.
fn common_compaction(members: &[MemberHash]) -> Option<Revision> {
    let all = members.iter().filter_map(|member| match member.hash {
        HashResult::Hash { compacted, .. } => Some(compacted),
        _ => None,
    });
    all.clone().max_by_key(|one| (all.clone().filter(|other| other == one).count(), *one))
}

fn results_match(one: &HashResult, other: &HashResult) -> bool {
    match (one, other) {
        (HashResult::Behind { .. }, HashResult::Behind { .. }) => true,
        _ => one == other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(endpoint: &str, hash: u32, compacted: Revision) -> MemberHash {
        MemberHash { endpoint: endpoint.into(), hash: HashResult::Hash { hash, compacted } }
    }

    fn not_asked(endpoint: &str) -> MemberHash {
        MemberHash { endpoint: endpoint.into(), hash: HashResult::Unavailable(format!("{endpoint} is away")) }
    }

    fn behind(endpoint: &str, revision: Revision) -> MemberHash {
        MemberHash { endpoint: endpoint.into(), hash: HashResult::Behind { revision } }
    }

    fn disagree(majority: &[&str], outliers: &[&str]) -> Agreement {
        let owned = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
        Agreement::Disagree { majority: owned(majority), outliers: owned(outliers) }
    }

    #[test]
    fn members_that_differ_from_the_majority_are_outliers() {
        assert_eq!(compare_members(&[hash("a", 1, 5)]), Agreement::SingleMember);
        let all = [hash("a", 1, 5), hash("b", 1, 5), hash("c", 1, 5)];
        assert_eq!(compare_members(&all), Agreement::Agree { asked: 3, not_asked: Vec::new() });
        // The first member gets no preference, although it may be the leader.
        assert_eq!(
            compare_members(&[hash("a", 1, 5), hash("b", 2, 5), hash("c", 2, 5)]),
            disagree(&["b", "c"], &["a"])
        );
        assert_eq!(
            compare_members(&[hash("a", 1, 5), hash("b", 2, 5), hash("c", 3, 5)]),
            disagree(&[], &["a", "b", "c"])
        );
    }

    #[test]
    fn two_different_hashes_of_three_members_give_no_majority() {
        let unreachable_member = ("c".to_owned(), "c is away".to_owned());
        let equal = [hash("a", 1, 5), hash("b", 1, 5), not_asked("c")];
        assert_eq!(compare_members(&equal), Agreement::Agree { asked: 2, not_asked: vec![unreachable_member] });
        assert_eq!(compare_members(&[hash("a", 1, 5), hash("b", 2, 5), not_asked("c")]), disagree(&[], &["a", "b"]));
    }

    #[test]
    fn single_responding_member_is_not_compared() {
        let single_response = [hash("a", 1, 5), not_asked("b"), not_asked("c")];
        assert_eq!(compare_members(&single_response), Agreement::NotCompared("b is away; c is away".into()));
        assert!(!compactions_differ(&single_response));
    }

    #[test]
    fn hashes_with_different_compact_revisions_are_not_compared() {
        let late = [hash("a", 1, 5), hash("b", 1, 5), hash("c", 2, 4)];
        assert!(compactions_differ(&late));
        let Agreement::Agree { asked: 2, not_asked } = compare_members(&late) else {
            panic!("{:?}", compare_members(&late))
        };
        assert!(not_asked[0].1.contains("compacted at revision 4"), "{not_asked:?}");
        assert!(matches!(compare_members(&[hash("a", 1, 5), hash("b", 2, 4)]), Agreement::NotCompared(_)));
    }

    #[test]
    fn member_with_a_diverged_revision_is_an_outlier() {
        let counted = [hash("a", 1, 5), behind("b", 9), hash("c", 1, 5)];
        assert_eq!(compare_members(&counted), disagree(&["a", "c"], &["b"]));
        // One member is ahead of all others.
        assert_eq!(compare_members(&[hash("a", 1, 5), behind("b", 9), behind("c", 10)]), disagree(&["b", "c"], &["a"]));
    }
}
