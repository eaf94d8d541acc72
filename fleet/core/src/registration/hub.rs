//! The hub's decision about a request.

use super::denial::Denial;
use super::request::{Phase, Request};
use crate::names;

pub const CLUSTERS_MAX: usize = 2_000;
pub const PENDING_MAX: usize = 500;
/// The number of generated namespaces that are tried for one cluster.
const NAMESPACE_ATTEMPTS: usize = 8;

/// The hub's settings.
#[derive(Clone, Copy, Debug)]
pub struct Policy {
    /// Whether the first request for an unknown ID needs no approval.
    pub auto_approve: bool,
    pub clusters_max: usize,
    pub pending_max: usize,
}

/// The state of the parent, as far as it concerns one request.
#[derive(Clone, Debug, Default)]
pub struct RegistrationState {
    /// The fingerprint in the ManagedCluster with this ID, if that exists. Empty if it records no key.
    pub recorded_key: Option<String>,
    /// The other approved requests with this ID.
    pub approved: Vec<Request>,
    /// The number of registered clusters.
    pub clusters: usize,
    /// The number of pending requests.
    pub pending: usize,
    /// Whether the request comes from the parent's own primary or standby.
    pub is_peer: bool,
}

/// The hub's next step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Leave a denied request as it is.
    Ignore,
    /// Deny the request, and remove its token.
    Deny(Denial),
    /// Mark the request as pending.
    Wait {
        /// The key that an approval would replace.
        registered_key: Option<String>,
    },
    /// In this order: deny the replaced requests, record the key in the ManagedCluster, and issue a token. The order
    /// ensures that a replaced key cannot become valid again if the hub is interrupted.
    Register {
        /// The names of the requests that lose their approval, with the reason.
        replaced: Vec<(String, Denial)>,
    },
    /// Keep the token of a registered cluster valid.
    Maintain,
}

/// Decides about a request.
pub fn decide(request: &Request, facts: &RegistrationState, policy: &Policy) -> Decision {
    match request.phase {
        Phase::Denied => Decision::Ignore,
        _ => admit(request, facts, policy).unwrap_or_else(Decision::Deny),
    }
}

/// Returns the names to try for a new dedicated namespace, in order. The parent's peer gets a prefix that excludes the
/// namespace from synchronization.
pub fn namespace_candidates(request: &Request, is_peer: bool) -> Vec<String> {
    let prefix = if is_peer { names::SYSTEM_NAMESPACE } else { "clusternet" };
    let generate_name = |attempt| names::generated(prefix, &format!("{}/{attempt}", request.cluster_id));
    match &request.profile.namespace {
        Some(namespace) => vec![namespace.clone()],
        None => (0..NAMESPACE_ATTEMPTS).map(generate_name).collect(),
    }
}

/// Whether an admitted request may use an existing namespace that records this ID and key. The namespace of a removed cluster can
/// still contain its Secret, so another key needs the operator's approval.
pub fn owns_namespace(request: &Request, cluster_id: Option<&str>, key: Option<&str>) -> bool {
    cluster_id == Some(&request.cluster_id) && (key == request.key.as_deref() || request.approval == request.key)
}

fn admit(request: &Request, facts: &RegistrationState, policy: &Policy) -> Result<Decision, Denial> {
    let key = request.validate(facts.is_peer)?;
    let other_key = |key: &str| Denial::OtherKey(names::request_for_key(&request.cluster_id, key));
    if request.phase == Phase::Approved {
        return match facts.recorded_key.as_deref() {
            Some(recorded) if recorded == key => Ok(Decision::Maintain),
            Some(_) => Err(other_key(key)),
            None => Ok(Decision::Register { replaced: Vec::new() }),
        };
    }
    // Deny a second request with the same key, because anyone can copy a public key into a request with other labels.
    if let Some(original) = facts.approved.iter().find(|other| other.key == request.key) {
        return Err(Denial::Duplicate(original.name.clone()));
    }
    // If the ManagedCluster is missing, take the registered key from an approved request.
    let registered_key = facts.recorded_key.clone().or_else(|| facts.approved.first()?.key.clone());
    let has_default_request_name = request.name == names::request(&request.cluster_id);
    let needs_approval = match registered_key.as_deref() {
        Some(registered) if registered == key => false,
        Some(_) if has_default_request_name => return Err(other_key(key)),
        Some(_) => true,
        None if facts.clusters >= policy.clusters_max => return Err(Denial::TooManyClusters(policy.clusters_max)),
        None => !(policy.auto_approve && has_default_request_name),
    };
    if !needs_approval || request.approval.as_deref() == Some(key) {
        let deny_replaced = |other: &Request| (other.name.clone(), other_key(other.key.as_deref().unwrap_or_default()));
        Ok(Decision::Register { replaced: facts.approved.iter().map(deny_replaced).collect() })
    } else if request.phase == Phase::New && facts.pending >= policy.pending_max {
        Err(Denial::TooManyPending(policy.pending_max))
    } else {
        Ok(Decision::Wait { registered_key })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "00000000-0000-4000-8000-000000000001";
    const AUTO: Policy = Policy { auto_approve: true, clusters_max: CLUSTERS_MAX, pending_max: PENDING_MAX };
    const MANUAL: Policy = Policy { auto_approve: false, ..AUTO };
    const REGISTER: Decision = Decision::Register { replaced: Vec::new() };
    const WAIT: Decision = Decision::Wait { registered_key: None };

    fn first(phase: Phase) -> Request {
        Request { name: names::request(ID), cluster_id: ID.into(), key: Some("a".into()), phase, ..Request::default() }
    }

    #[test]
    fn max_clusters_limit_denies_new_clusters_but_not_registered_ones() {
        let new = first(Phase::New);
        let facts = |clusters| RegistrationState { clusters, ..RegistrationState::default() };
        assert_eq!(decide(&new, &facts(1_999), &AUTO), REGISTER);
        assert_eq!(decide(&new, &facts(2_000), &AUTO), Decision::Deny(Denial::TooManyClusters(2_000)));
        assert_eq!(
            decide(&new, &RegistrationState { recorded_key: Some("a".into()), ..facts(2_000) }, &MANUAL),
            REGISTER
        );
    }

    #[test]
    fn pending_request_limit_denies_only_new_registrations_that_need_approval() {
        let new = first(Phase::New);
        let facts = |pending| RegistrationState { pending, ..RegistrationState::default() };
        assert_eq!(decide(&new, &facts(499), &MANUAL), WAIT);
        assert_eq!(decide(&new, &facts(500), &MANUAL), Decision::Deny(Denial::TooManyPending(500)));
        assert_eq!(decide(&first(Phase::Pending), &facts(500), &MANUAL), WAIT);
        assert_eq!(decide(&new, &facts(500), &AUTO), REGISTER);
    }

    #[test]
    fn registration_approval_must_match_agent_key_and_cannot_restore_a_replaced_key() {
        let approved = |phase, key: &str| Request { approval: Some(key.into()), ..first(phase) };
        assert_eq!(decide(&approved(Phase::Pending, "b"), &RegistrationState::default(), &MANUAL), WAIT);
        assert_eq!(decide(&approved(Phase::Pending, "a"), &RegistrationState::default(), &MANUAL), REGISTER);
        let replaced = RegistrationState { recorded_key: Some("b".into()), ..RegistrationState::default() };
        assert!(matches!(
            decide(&approved(Phase::Approved, "a"), &replaced, &AUTO),
            Decision::Deny(Denial::OtherKey(_))
        ));
    }

    #[test]
    fn reusing_a_namespace_requires_the_same_key_or_an_approval() {
        let new = first(Phase::New);
        let approved = Request { approval: Some("a".into()), ..first(Phase::Pending) };
        assert!(owns_namespace(&new, Some(ID), Some("a")) && owns_namespace(&approved, Some(ID), Some("b")));
        assert!(!owns_namespace(&new, Some(ID), Some("b")) && !owns_namespace(&approved, None, Some("a")));
    }
}
