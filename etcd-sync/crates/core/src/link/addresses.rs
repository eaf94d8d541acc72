//! The addresses at which the primary was last reached. Silence at any other address proves nothing.

use serde::{Deserialize, Serialize};

use crate::etcd::cluster_id::ClusterId;
use crate::versioned_record;

/// The maximum number of earlier addresses. A failover probes each of them.
const EARLIER_MAX: usize = 32;

/// The settings with which the last session reached the primary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PrimaryAddresses {
    pub format: u32,
    /// The primary's cluster ID.
    pub primary: ClusterId,
    pub endpoints: Vec<String>,
    /// The URL of the primary's API server.
    pub api_server: Option<String>,
    /// The URL of the proxy for these addresses.
    pub proxy: Option<String>,
    /// The voting members' own endpoints.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// No member advertises one of `endpoints`, so they belong to a virtual IP, a load balancer or a forwarded port.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_balanced: bool,
    /// The endpoints and members that were recorded for this cluster before, the most recent first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<String>,
    /// An API server has used the primary's etcd, so the standby needs one too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_had_api_server: bool,
    /// The name of the cluster at these addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub primary_name: Option<String>,
    /// The name of the cluster that holds this record. It stays that cluster's name after a promotion.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_name: Option<String>,
}

versioned_record!(PrimaryAddresses, name: "record of the primary's addresses", format: 1);

impl PrimaryAddresses {
    /// A record of nothing but the configured endpoints.
    pub fn new(primary: ClusterId, endpoints: &[String]) -> PrimaryAddresses {
        PrimaryAddresses {
            format: Self::FORMAT,
            primary,
            endpoints: endpoints.to_vec(),
            api_server: None,
            proxy: None,
            members: Vec::new(),
            is_balanced: false,
            earlier: Vec::new(),
            has_had_api_server: false,
            primary_name: None,
            standby_name: None,
        }
    }

    /// Whether a probe of the recorded addresses includes this endpoint.
    pub fn has(&self, endpoint: &String) -> bool {
        [&self.endpoints, &self.members, &self.earlier].iter().any(|list| list.contains(endpoint))
    }

    /// Keeps what `stored` knows about the same cluster. Its addresses become earlier ones.
    pub fn replacing(mut self, stored: &PrimaryAddresses) -> PrimaryAddresses {
        if stored.primary == self.primary {
            for endpoint in stored.endpoints.iter().chain(&stored.members).chain(&stored.earlier) {
                if !self.has(endpoint) {
                    self.earlier.push(endpoint.clone());
                }
            }
            self.earlier.truncate(EARLIER_MAX);
            self.has_had_api_server |= stored.has_had_api_server;
        }
        self
    }

    /// Whether a client with these endpoints may use the members instead, if all of them fail.
    ///
    /// An operator may close a load balancer to stop replication, so only a switchover bypasses it. That needs the
    /// members, because kube-vip gives up its address once the API servers are stopped. `open_run` is the journal entry
    /// of the standby's unfinished run.
    pub fn allows_members(&self, configured: &[String], open_run: Option<&[u8]>) -> bool {
        let is_switchover =
            |entry| serde_json::from_slice(entry).is_ok_and(|run: serde_json::Value| run["command"] == "switchover");
        let is_known = |endpoint: &String| {
            self.endpoints.contains(endpoint) && (!self.is_balanced || open_run.is_some_and(is_switchover))
                || self.members.contains(endpoint)
        };
        configured.iter().any(is_known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(primary: u64, endpoint: &str, members: &[&str]) -> PrimaryAddresses {
        let stored = format!(r#"{{"format":1,"primary":"{primary}","endpoints":["{endpoint}"]}}"#);
        let members = members.iter().map(|member| (*member).to_owned()).collect();
        PrimaryAddresses { members, ..PrimaryAddresses::decode(stored.as_bytes()).unwrap() }
    }

    #[test]
    fn no_address_of_the_same_cluster_is_forgotten() {
        let second = record(1, "b", &["b", "c"]).replacing(&record(1, "a", &["a", "b"]));
        assert_eq!(record(1, "vip", &["c", "d"]).replacing(&second).earlier, ["b", "a"]);
        assert_eq!(record(1, "b", &["b", "c"]).replacing(&second), second);
        assert!(record(2, "b", &[]).replacing(&second).earlier.is_empty());
    }

    #[test]
    fn only_a_switchover_bypasses_a_load_balancer() {
        let direct = record(1, "a", &["a", "b"]);
        assert!(direct.allows_members(&["a".into()], None) && !direct.allows_members(&["mistyped".into()], None));
        let balanced = PrimaryAddresses { is_balanced: true, ..record(1, "vip", &["a", "b"]) };
        let runs: [Option<&[u8]>; 3] = [None, Some(br#"{"command":"failover"}"#), Some(br#"{"command":"switchover"}"#)];
        assert_eq!(runs.map(|run| balanced.allows_members(&["vip".into()], run)), [false, false, true]);
    }
}
