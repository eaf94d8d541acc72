//! Scope decisions and their reasons.

/// Whether a key is synchronized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    InScope,
    Out(Reason<'a>),
}

/// The reason why a key is filtered. `Display` explains it to users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason<'a> {
    #[error("outside the synchronized prefixes (--prefix, --plain-prefix)")]
    OutsidePrefixes,
    /// The key is an excluded namespace or an object in one.
    #[error("namespace {0} is excluded (--exclude-namespace)")]
    ExcludedNamespace(&'a str),
    /// A line of the cluster-local policy.
    #[error("belongs to one cluster ({reason}): {why}")]
    ClusterLocal {
        /// Label of the line, for metrics.
        reason: &'a str,
        /// Explanation for users.
        why: &'a str,
    },
    /// A rule of the operator, as it was given.
    #[error("excluded by the rule: {0}")]
    Rule(&'a str),
    #[error("bound to an etcd lease, which exists in its own cluster only")]
    LeaseBound,
    /// The object's labels show that the local API server writes it (see [`crate::scope::content`]).
    #[error("written by the local API server itself (see its labels)")]
    RewrittenLocally,
    /// A ConfigMap or Endpoints object that is used as a leader election lock.
    #[error("a leader election lock; the primary's holder would block the election on the standby")]
    ElectionLock,
    #[error("endpoints that each cluster's controllers manage")]
    ManagedEndpoints,
    #[error("endpoints with the addresses of pods, which exist in one cluster only")]
    PodAddresses,
    #[error("part of the etcd-sync installation on this cluster")]
    OwnInstallation,
    #[error("belongs to the platform's cluster global; each site has its own")]
    GlobalCluster,
    /// `--workload-clusters` finds no cluster for an object in the platform's namespace.
    #[error("in cpaas-system, and not known to belong to a workload cluster (--workload-clusters)")]
    NoWorkloadCluster,
    #[error("a copy of a ClusterServiceVersion, which each cluster's OLM makes")]
    CopiedOperator,
    #[error("all its owners are out of scope; the standby's garbage collector would delete it")]
    OwnerOutOfScope,
    /// Like `OwnerOutOfScope`, but an add-on's profile makes an owner local, or an owner is filtered by its content. The
    /// sweep never deletes an older copy, because that of the owner stays too.
    #[error("{}", Reason::OwnerOutOfScope)]
    OwnerIsLocal,
    /// The object refers to one that is out of scope. An APIService without its Service blocks namespace deletions, and
    /// an admission policy without its parameters blocks writes.
    #[error(
        "it refers to an object that is out of scope (an APIService's Service, or an admission policy \
         binding's parameters); the standby's API server would refuse requests"
    )]
    ReferenceOutOfScope,
    #[error("a volume whose claim is out of scope; the standby's storage driver would destroy the real one")]
    ClaimOutOfScope,
}

impl Reason<'_> {
    /// A label for metrics.
    pub fn label(&self) -> &'static str {
        match self {
            Reason::OutsidePrefixes => "outside_prefixes",
            Reason::ExcludedNamespace(_) => "excluded_namespace",
            Reason::ClusterLocal { .. } => "cluster_local",
            Reason::Rule(_) => "rule",
            Reason::LeaseBound => "lease_bound",
            Reason::RewrittenLocally => "rewritten_locally",
            Reason::ElectionLock => "election_lock",
            Reason::ManagedEndpoints => "managed_endpoints",
            Reason::PodAddresses => "pod_addresses",
            Reason::OwnInstallation => "own_installation",
            Reason::GlobalCluster => "global_cluster",
            Reason::NoWorkloadCluster => "no_workload_cluster",
            Reason::CopiedOperator => "copied_operator",
            Reason::OwnerOutOfScope | Reason::OwnerIsLocal => "owner_out_of_scope",
            Reason::ReferenceOutOfScope => "reference_out_of_scope",
            Reason::ClaimOutOfScope => "claim_out_of_scope",
        }
    }
}
