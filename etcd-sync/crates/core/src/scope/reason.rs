//! Scope decisions and their reasons.

use std::fmt;

/// Whether a key is synchronized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    InScope,
    Out(Reason<'a>),
}

/// The reason why a key is filtered. `Display` explains it to users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason<'a> {
    OutsidePrefixes,
    /// The key is an excluded namespace or an object in one.
    ExcludedNamespace(&'a str),
    /// A line of the cluster-local policy.
    ClusterLocal {
        /// Label of the line, for metrics.
        reason: &'a str,
        /// Explanation for users.
        why: &'a str,
    },
    /// A rule of the operator, as it was given.
    Rule(&'a str),
    /// The key has an etcd lease, and leases cannot be copied.
    LeaseBound,
    /// The object's labels show that the local API server writes it (see [`crate::scope::content`]).
    RewrittenLocally,
    /// A ConfigMap or Endpoints object that is used as a leader election lock.
    ElectionLock,
    /// Endpoints or an EndpointSlice that a built-in controller manages.
    ManagedEndpoints,
    /// Endpoints or an EndpointSlice with the address of a pod.
    PodAddresses,
    /// The object belongs to this cluster's installation of the synchronizer.
    OwnInstallation,
    /// The object belongs to the platform's cluster `global`, which each site manages for itself.
    GlobalCluster,
    /// `--workload-clusters` finds no cluster for an object in the platform's namespace.
    NoWorkloadCluster,
    /// A copy of a ClusterServiceVersion, which each cluster's Operator Lifecycle Manager makes and removes.
    CopiedOperator,
    /// All owners are out of scope, so the standby's garbage collector would delete the object.
    OwnerOutOfScope,
    /// Like `OwnerOutOfScope`, but an add-on's profile makes an owner local, or an owner is filtered by its content. The
    /// sweep never deletes an older copy, because that of the owner stays too.
    OwnerIsLocal,
    /// The object refers to one that is out of scope. An APIService without its Service blocks namespace deletions, and
    /// an admission policy without its parameters blocks writes.
    ReferenceOutOfScope,
    /// The volume's claim is out of scope. The standby would release the volume, and its driver would destroy the
    /// storage.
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

impl fmt::Display for Reason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::OutsidePrefixes => f.write_str("outside the synchronized prefixes (--prefix, --plain-prefix)"),
            Reason::ExcludedNamespace(name) => write!(f, "namespace {name} is excluded (--exclude-namespace)"),
            Reason::ClusterLocal { reason, why } => write!(f, "belongs to one cluster ({reason}): {why}"),
            Reason::Rule(rule) => write!(f, "excluded by the rule: {rule}"),
            Reason::LeaseBound => f.write_str("bound to an etcd lease, which exists in its own cluster only"),
            Reason::RewrittenLocally => f.write_str("written by the local API server itself (see its labels)"),
            Reason::ElectionLock => {
                f.write_str("a leader election lock; the primary's holder would block the election on the standby")
            }
            Reason::ManagedEndpoints => f.write_str("endpoints that each cluster's controllers manage"),
            Reason::PodAddresses => {
                f.write_str("endpoints with the addresses of pods, which exist in one cluster only")
            }
            Reason::OwnInstallation => f.write_str("part of the etcd-sync installation on this cluster"),
            Reason::GlobalCluster => f.write_str("belongs to the platform's cluster global; each site has its own"),
            Reason::NoWorkloadCluster => {
                f.write_str("in cpaas-system, and not known to belong to a workload cluster (--workload-clusters)")
            }
            Reason::CopiedOperator => f.write_str("a copy of a ClusterServiceVersion, which each cluster's OLM makes"),
            Reason::OwnerOutOfScope | Reason::OwnerIsLocal => {
                f.write_str("all its owners are out of scope; the standby's garbage collector would delete it")
            }
            Reason::ReferenceOutOfScope => f.write_str(
                "it refers to an object that is out of scope (an APIService's Service, or an admission policy \
                 binding's parameters); the standby's API server would refuse requests",
            ),
            Reason::ClaimOutOfScope => f.write_str(
                "a volume whose claim is out of scope; the standby's storage driver would destroy the real one",
            ),
        }
    }
}
