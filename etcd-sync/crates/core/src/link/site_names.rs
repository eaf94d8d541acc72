//! The names of the two clusters. A name belongs to its cluster, whatever role that has.

use crate::link::addresses::PrimaryAddresses;
use crate::link::side::{Side, Sides};

/// The name of each cluster, if it has one.
pub type SiteNames = Sides<Option<String>>;

/// The names that apply, given the `configured` ones and the `record` that a leader has stored in the cluster `holder`.
/// `peer_endpoints` are the configured endpoints of the other cluster.
///
/// A configured name replaces a stored one, unless it is the name of the other cluster. That happens if the endpoints
/// were exchanged after a switch, and the names were not.
pub fn resolve(
    configured: &SiteNames,
    holder: Side,
    record: &PrimaryAddresses,
    peer_endpoints: &[String],
) -> SiteNames {
    let is_recorded = |endpoint: &String| record.endpoints.contains(endpoint) || record.members.contains(endpoint);
    let stored_own = record.standby_name.clone();
    let stored_peer = record.primary_name.clone().filter(|_| peer_endpoints.iter().any(is_recorded));
    let mut own = configured.get(holder).clone();
    let mut peer = configured.get(holder.other()).clone();
    if (peer.is_some() && peer == stored_own) || (own.is_some() && own == stored_peer) {
        std::mem::swap(&mut own, &mut peer);
    }
    let mut names = SiteNames::default();
    *names.get_mut(holder) = own.or(stored_own);
    *names.get_mut(holder.other()) = peer.or(stored_peer);
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(primary: &str, standby: &str) -> SiteNames {
        let name = |name: &str| (!name.is_empty()).then(|| name.to_owned());
        Sides { primary: name(primary), standby: name(standby) }
    }

    /// The record in cluster b, from its time as the standby of cluster a.
    fn record() -> PrimaryAddresses {
        let stored = r#"{"format":1,"primary":"1","endpoints":["url-a"],"primaryName":"a","standbyName":"b"}"#;
        PrimaryAddresses::decode(stored.as_bytes()).unwrap()
    }

    #[test]
    fn names_stay_with_their_clusters_whichever_way_they_are_configured() {
        for configured in [names("a", "b"), names("b", "a"), names("a", ""), names("", "a"), names("", "")] {
            let resolved = |holder| resolve(&configured, holder, &record(), &["url-a".into()]);
            assert_eq!(resolved(Side::Standby), names("a", "b"), "{configured:?}");
            assert_eq!(resolved(Side::Primary), names("b", "a"), "{configured:?}");
        }
    }

    #[test]
    fn new_names_apply_and_a_third_cluster_gets_no_stored_name() {
        assert_eq!(resolve(&names("x", "y"), Side::Standby, &record(), &["url-a".into()]), names("x", "y"));
        assert_eq!(resolve(&names("", ""), Side::Standby, &record(), &["url-c".into()]), names("", "b"));
    }
}
