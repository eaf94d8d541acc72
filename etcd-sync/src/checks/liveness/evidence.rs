//! Classifies the primary's liveness from the results of probes.

pub use etcd_sync_model::promotion::Alive;

/// The result of probing the primary, ordered from the weakest evidence that it is up to the strongest.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// No response. A connection that is accepted and closed counts as none, because load balancers do that for dead
    /// backends.
    Unreachable,
    /// The named server responds, but no etcd member has a quorum and no API server is ready.
    Responding(String),
    /// The probe was inconclusive for this reason, such as rejected credentials.
    Unknown(String),
    /// The primary's etcd has a quorum, or its API server is ready.
    Serving(Server),
}

/// The component of the primary that serves requests.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Server {
    /// Only the monitor reaches it.
    Observed,
    /// The API server at this URL.
    Api(String),
    /// The etcd at this endpoint, which is recorded but not configured.
    RecordedEtcd(String),
    Etcd,
}

impl Liveness {
    /// Combines the results of several probes. The strongest evidence wins.
    pub fn strongest(results: impl IntoIterator<Item = Liveness>) -> Liveness {
        results.into_iter().max().unwrap_or(Liveness::Unreachable)
    }

    /// Corrects an observation that was made through a proxy. A broken tunnel is as silent as a failed primary, so only the
    /// operator can confirm that the primary is down.
    pub fn through_proxy(self, url: &str) -> Liveness {
        match self {
            Liveness::Unreachable => Liveness::Unknown(format!(
                "it does not answer through the proxy {url}, but the proxy or its tunnel may have failed instead"
            )),
            other => other,
        }
    }

    /// The evidence that the primary is up, if any. `receiving` means that a synchronizer still has contact with it.
    pub fn evidence(self, receiving: bool) -> Option<Alive> {
        match self {
            Liveness::Serving(Server::Etcd) => Some(Alive::Etcd),
            Liveness::Serving(Server::Api(url)) => Some(Alive::Api(url)),
            Liveness::Serving(Server::RecordedEtcd(endpoint)) => Some(Alive::RecordedEtcd(endpoint)),
            _ if receiving => Some(Alive::Receiving),
            Liveness::Serving(Server::Observed) => Some(Alive::Observed),
            Liveness::Unknown(reason) => Some(Alive::Unknown(reason)),
            Liveness::Responding(server) => Some(Alive::Responding(server)),
            Liveness::Unreachable => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn primary_unreachable_through_a_proxy_needs_confirmation() {
        let alive = Liveness::Unreachable.through_proxy("https://hub:8123").evidence(false).unwrap();
        assert!(!alive.serves() && alive.to_string().contains("https://hub:8123"), "{alive}");
        assert_eq!(Liveness::Serving(Server::Etcd).through_proxy("https://hub:8123"), Liveness::Serving(Server::Etcd));
    }

    #[test]
    fn combined_probes_report_the_strongest_evidence_that_the_primary_is_up() {
        let unknown = || Liveness::Unknown("refused".into());
        let answers = || Liveness::Responding("x".into());
        let serving_result = || Liveness::Serving(Server::Api("https://10.0.0.1:6443".into()));
        assert_eq!(Liveness::strongest([]), Liveness::Unreachable);
        assert_eq!(Liveness::strongest([Liveness::Unreachable, answers(), Liveness::Unreachable]), answers());
        assert_eq!(Liveness::strongest([answers(), unknown(), Liveness::Unreachable]), unknown());
        assert_eq!(Liveness::strongest([unknown(), serving_result(), answers()]), serving_result());
        assert_eq!(Liveness::Unreachable.evidence(false), None);
        assert_eq!(
            (Liveness::Unreachable.evidence(true), answers().evidence(true)),
            (Some(Alive::Receiving), Some(Alive::Receiving))
        );
    }
}
