//! The table of resource profiles, ready for lookups: the operator's entries, then the built-in ones.

use std::collections::BTreeSet;

use crate::object::{Header, LOCK_KINDS};
use crate::scope::by_resource::ByResource;
use crate::scope::directory::directory_of;
use crate::scope::own_fields::KindName;
use crate::scope::policy::{ADD_ON, Line};
use crate::scope::profile::{BUILT_IN, Class, Profile};

/// Local patterns that the fingerprint omits, even in the operator's profiles. A new fingerprint would affect every pair:
/// during an upgrade, each change of the leader would start a resync. New entries use [`Profile::unhashed`].
pub(crate) const UNHASHED_PATTERNS: &[&str] = &[
    "cluster.alauda.io/moduleinfoes/global-*",
    "compositepodgroups/**",
    "evictionrequests/**",
    "evictions/**",
    "karpenter.sh/nodeclaims/**",
    "platform.tkestack.io/clustercredentials/cc-global",
    "podschedulingcontexts/**",
];

/// Profiles indexed by resource directory, which is relative to the Kubernetes prefix and has no trailing slash.
#[derive(Clone, Debug, Default)]
pub struct Profiles {
    resources: ByResource<Facts>,
    /// Patterns of the Leases that are not held.
    controllers: Vec<String>,
    /// Patterns of the namespaces whose pods run on a passive standby.
    running_namespaces: Vec<String>,
    /// The patterns of `running_namespaces` whose pods are never ended.
    namespaces_keeping_pods: Vec<String>,
    /// See [`Profiles::is_removable`].
    removable: BTreeSet<String>,
    own_fields: Vec<Profile>,
    /// The annotations of each type of lock.
    locks: Vec<Vec<String>>,
}

/// What the profiles say about one resource or API group.
#[derive(Clone, Debug, Default)]
struct Facts {
    /// The first entry that gives it a class.
    class: Option<ClassEntry>,
    /// The name in that entry, unless this is a group.
    name: Option<String>,
    turnover: bool,
    expected_surplus: bool,
    grants_access: bool,
}

#[derive(Clone, Copy, Debug)]
struct ClassEntry {
    /// The entry's position. The first one that matches a resource applies.
    position: usize,
    class: Class,
    waits: bool,
}

impl Profiles {
    /// Builds the table from the operator's entries (`own`) and the built-in ones. `live_storage` disables the built-in
    /// `wait` entries that are not removable.
    pub fn new(own: &[Profile], live_storage: bool) -> Self {
        let mut table = Profiles::default();
        for (index, profile) in own.iter().chain(BUILT_IN.iter()).enumerate() {
            let class = match profile.class {
                Some(Class::Wait) if live_storage && index >= own.len() && !profile.removable => {
                    Some(Class::ActsOutside)
                }
                class => class,
            };
            let acts_outside = profile.class == Some(Class::ActsOutside) && profile.stays_live.is_none();
            let waits = acts_outside || class == Some(Class::Wait);
            for name in &profile.resources {
                table.add(name, profile, class.map(|class| ClassEntry { position: index, class, waits }));
            }
            table.controllers.extend(profile.controllers.iter().cloned());
            table.running_namespaces.extend(profile.run_namespaces.iter().cloned());
            if profile.keeps_pods {
                table.namespaces_keeping_pods.extend(profile.run_namespaces.iter().cloned());
            }
            table.own_fields.extend((!profile.kinds.is_empty()).then(|| profile.clone()));
            table.locks.extend((!profile.lock_annotations.is_empty()).then(|| profile.lock_annotations.clone()));
        }
        table
    }

    /// Adds one of a profile's resources, which is a name for kubectl, or `*.GROUP`.
    fn add(&mut self, name: &str, profile: &Profile, entry: Option<ClassEntry>) {
        let directory = directory_of(name).map(|directory| directory.trim_end_matches('/').to_owned());
        let facts = match &directory {
            Some(directory) => {
                if profile.removable && self.class(directory.as_bytes()).is_none() {
                    self.removable.insert(directory.clone());
                }
                self.resources.of_directory(directory.as_bytes())
            }
            None => self.resources.of_group(name.trim_start_matches("*.").as_bytes()),
        };
        if facts.class.is_none() && entry.is_some() {
            facts.class = entry;
            facts.name = directory.is_some().then(|| name.to_owned());
        }
        facts.turnover |= profile.turnover;
        facts.expected_surplus |= profile.expected_surplus;
        facts.grants_access |= profile.grants_access;
    }

    fn class_entry(&self, directory: &[u8]) -> Option<ClassEntry> {
        self.resources.matching(directory).filter_map(|facts| facts.class).min_by_key(|entry| entry.position)
    }

    /// The class of a resource, or `None` if it has no profile.
    pub fn class(&self, directory: &[u8]) -> Option<Class> {
        self.class_entry(directory).map(|entry| entry.class)
    }

    /// The resource's name in its profile, such as `cronjobs.batch`. The directory of a built-in resource does not show
    /// the group.
    pub fn name(&self, directory: &[u8]) -> Option<&str> {
        self.resources.matching(directory).find_map(|facts| facts.name.as_deref())
    }

    /// Whether all objects of a resource are routinely deleted.
    pub fn has_turnover(&self, directory: &[u8]) -> bool {
        self.resources.matching(directory).any(|facts| facts.turnover || facts.expected_surplus)
    }

    pub(super) fn expects_surplus(&self, directory: &[u8]) -> bool {
        self.resources.matching(directory).any(|facts| facts.expected_surplus)
    }

    /// Whether the objects of a resource are credentials or bindings.
    pub fn grants_access(&self, directory: &[u8]) -> bool {
        self.resources.matching(directory).any(|facts| facts.grants_access)
    }

    /// Whether the objects of a resource wait for the promotion.
    pub fn is_waiting(&self, directory: &[u8]) -> bool {
        self.class_entry(directory).is_some_and(|entry| entry.waits)
    }

    pub(super) fn controllers(&self) -> &[String] {
        &self.controllers
    }

    /// Patterns of the namespaces whose pods run on a passive standby.
    pub fn running_namespaces(&self) -> &[String] {
        &self.running_namespaces
    }

    /// Patterns of the running namespaces whose pods are not ended when a cluster becomes a standby.
    pub fn namespaces_keeping_pods(&self) -> &[String] {
        &self.namespaces_keeping_pods
    }

    /// Whether a resource waits, and the standby's own objects with the name of a waiting one are removed.
    pub fn is_removable(&self, directory: &[u8]) -> bool {
        std::str::from_utf8(directory).is_ok_and(|directory| self.removable.contains(directory))
    }

    pub fn is_lock(&self, header: &Header) -> bool {
        LOCK_KINDS.contains(&header.kind.as_str())
            && self.locks.iter().any(|names| names.iter().all(|name| header.has_annotation(name)))
    }

    /// The profiles that list cluster-specific fields for the object's kind.
    pub fn own_fields<'a>(&'a self, header: &'a Header) -> impl Iterator<Item = &'a Profile> {
        let is_named = move |kind: &String| KindName::new(kind).matches(&header.api_version, &header.kind);
        self.own_fields.iter().filter(move |profile| profile.kinds.iter().any(is_named))
    }
}

/// The cluster-local policy: the patterns of all local entries, without those that the operator has given another class.
pub fn local_lines(own: &[Profile]) -> Vec<Line> {
    lines_of(own, BUILT_IN.iter())
}

/// The patterns of [`local_lines`], without those of the built-in entries that the fingerprint omits.
pub(crate) fn fingerprint_patterns(own: &[Profile]) -> BTreeSet<String> {
    let hashed = BUILT_IN.iter().filter(|profile| !profile.unhashed);
    lines_of(own, hashed).into_iter().map(|line| line.pattern).collect()
}

fn lines_of<'a>(own: &'a [Profile], built_in: impl Iterator<Item = &'a Profile>) -> Vec<Line> {
    let mut decided = BTreeSet::new();
    let mut lines = Vec::new();
    for (index, profile) in own.iter().chain(built_in).enumerate().filter(|(_, entry)| entry.class.is_some()) {
        let label = profile.label.as_deref().filter(|_| index >= own.len()).unwrap_or(ADD_ON);
        for pattern in profile.patterns() {
            if decided.insert(pattern.clone()) && profile.class == Some(Class::Local) {
                lines.push(Line { pattern, reason: label.to_owned(), why: profile.why.clone() });
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::controllers::Controller;
    use crate::scope::lease_pattern::matches_any;
    use crate::scope::profile::parse;
    use crate::scope::{Scope, ScopeConfig};

    fn default_scope() -> Scope {
        Scope::new(&ScopeConfig::default()).unwrap()
    }

    fn key(directory: &str) -> Vec<u8> {
        format!("/registry/{directory}/name").into_bytes()
    }

    #[test]
    fn own_namespaces_are_added_to_the_built_in_ones() {
        let own = parse("- {run-namespaces: [dns]}\n- {run-namespaces: ['san-*'], keeps-pods: true}").unwrap();
        let table = Profiles::new(&own, false);
        for (namespace, runs, keeps_pods) in [
            ("dns", true, false),
            ("san-a", true, true),
            ("cpaas-system", true, true),
            ("clusternet-system-2", true, true),
            ("calico-system", true, true),
            ("metallb-system", true, false),
            ("shop", false, false),
        ] {
            assert_eq!(matches_any(table.running_namespaces(), namespace), runs, "{namespace}");
            assert_eq!(matches_any(table.namespaces_keeping_pods(), namespace), keeps_pods, "{namespace}");
        }
    }

    #[test]
    fn programs_that_act_outside_or_collect_volumes_do_not_run() {
        let table = Profiles::new(&[], false);
        for namespace in [
            "argocd",
            "crossplane-system",
            "envoy-gateway-system",
            "external-dns",
            "flux-system",
            "monitoring",
            "openebs",
            "openshift-gitops",
            "velero",
            "vmware-system-csi",
        ] {
            assert!(!matches_any(table.running_namespaces(), namespace), "{namespace}");
        }
    }

    #[test]
    fn needed_controllers_in_known_namespaces_have_pods() {
        let scope = default_scope();
        let table = scope.profiles();
        for lease in table.controllers() {
            let (namespace, _) = lease.split_once('/').unwrap();
            let has_pods = matches_any(table.running_namespaces(), namespace)
                || matches_any(scope.excluded_namespaces(), namespace);
            assert!(namespace == "*" || has_pods, "{lease}");
        }
    }

    #[test]
    fn only_advertisements_of_metallb_wait() {
        let scope = default_scope();
        for (resource, waits) in
            [("ipaddresspools", false), ("bgppeers", false), ("l2advertisements", true), ("bgpadvertisements", true)]
        {
            let key = key(&format!("metallb.io/{resource}/metallb-system"));
            assert!(scope.in_scope(&key), "{resource}");
            assert_eq!(scope.is_deferred(&key), waits, "{resource}");
        }
    }

    #[test]
    fn managed_resources_of_crossplane_wait_but_owners_of_crds_do_not() {
        let scope = default_scope();
        for (directory, waits) in [
            ("helm.crossplane.io/releases", true),
            ("helm.m.crossplane.io/releases/shop", true),
            ("postgresql.sql.crossplane.io/databases", true),
            ("s3.aws.m.upbound.io/buckets/shop", true),
            ("ops.crossplane.io/operations", true),
            ("apiextensions.crossplane.io/usages", true),
            ("protection.crossplane.io/clusterusages", true),
            ("apiextensions.crossplane.io/compositeresourcedefinitions", false),
            ("apiextensions.crossplane.io/managedresourcedefinitions", false),
            ("apiextensions.crossplane.io/compositions", false),
            ("pkg.crossplane.io/providerrevisions", false),
        ] {
            assert_eq!(scope.is_deferred(&key(directory)), waits, "{directory}");
        }
    }

    #[test]
    fn node_claims_are_local_and_do_not_change_the_fingerprint() {
        let scope = default_scope();
        assert!(scope.is_local_add_on(&key("karpenter.sh/nodeclaims")));
        assert!(scope.in_scope(&key("karpenter.sh/nodepools")));
        assert_eq!(scope.fingerprint(), "06db55f43b04d9f2", "the fingerprint of 0.6.0");
    }

    #[test]
    fn operators_entry_stays_in_the_fingerprint_when_it_becomes_built_in() {
        let own = parse("- {resources: [virtualmachineinstances.kubevirt.io], class: local}").unwrap();
        let pattern = "kubevirt.io/virtualmachineinstances/**";
        assert!(fingerprint_patterns(&own).contains(pattern) && !fingerprint_patterns(&[]).contains(pattern));
    }

    #[test]
    fn agents_are_local_and_keep_running() {
        let scope = default_scope();
        for namespace in ["open-cluster-management-agent", "open-cluster-management-agent-addon", "k0s-autopilot"] {
            assert!(!scope.in_scope(&key(&format!("secrets/{namespace}"))), "{namespace}");
            assert!(!scope.blocks_pods("/registry/", namespace), "{namespace}");
            let lease = key(&format!("leases/{namespace}"));
            assert_eq!(scope.controller(&lease), Controller::InExcludedNamespace, "{namespace}");
        }
        for namespace in ["cattle-global-data", "fleet-default", "open-cluster-management-hub", "d8-shop"] {
            assert!(scope.in_scope(&key(&format!("secrets/{namespace}"))), "{namespace}");
        }
    }

    #[test]
    fn server_is_copied_without_the_agent_in_its_namespace() {
        let scope = default_scope();
        for (relative, expected) in [
            ("namespaces/cattle-system", true),
            ("deployments/cattle-system/rancher", true),
            ("deployments/cattle-fleet-system/fleet-controller", true),
            ("secrets/karmada-system/karmada-cert", true),
            ("secrets/cattle-system/cattle-credentials-5ec1f7e", false),
            ("deployments/cattle-system/cattle-cluster-agent", false),
            ("deployments/karmada-system/karmada-agent", false),
            ("secrets/cattle-system/stv-aggregation", false),
            ("secrets/cattle-fleet-system/fleet-agent", false),
        ] {
            assert_eq!(scope.in_scope(format!("/registry/{relative}").as_bytes()), expected, "{relative}");
        }
    }

    #[test]
    fn own_machines_networks_and_plans_are_local() {
        let scope = default_scope();
        for (relative, is_local) in [
            ("autopilot.k0sproject.io/controlnodes/controller-0", true),
            ("autopilot.k0sproject.io/plans/autopilot", true),
            ("etcd.k0sproject.io/etcdmembers/controller-0", true),
            ("kops.k8s.io/hosts/kops-system/vm0", true),
            ("crd.projectcalico.org/ippools/default-pool", true),
            ("crd.projectcalico.org/ippools/shop", false),
            ("cluster.k8s.io/machinedeployments/workers/pool", true),
            ("anywhere.eks.amazonaws.com/clusters/fleet/mgmt", true),
            ("cluster.x-k8s.io/machines/eksa-system/mgmt-0", true),
            ("cluster.x-k8s.io/machines/fleet/shop-0", false),
            ("deckhouse.io/nodegroups/master", true),
            ("deckhouse.io/yandexinstanceclasses/worker", true),
            ("deckhouse.io/clusterauthorizationrules/admins", false),
            ("operator.open-cluster-management.io/klusterlets/klusterlet", true),
            ("operator.open-cluster-management.io/klusterlets/klusterlet-hosted", false),
        ] {
            assert_eq!(scope.is_local_add_on(format!("/registry/{relative}").as_bytes()), is_local, "{relative}");
        }
    }

    #[test]
    fn group_matches_subgroups_but_not_similar_names() {
        let table = Profiles::new(&[], false);
        for directory in ["cluster.x-k8s.io/machines", "infrastructure.cluster.x-k8s.io/awsmachines", "cronjobs"] {
            assert_eq!(table.class(directory.as_bytes()), Some(Class::ActsOutside), "{directory}");
        }
        assert_eq!(table.class(b"mycluster.x-k8s.io/machines"), None);
        assert_eq!(table.name(b"cronjobs"), Some("cronjobs.batch"));
        assert!(
            table.has_turnover(b"jobs")
                && table.has_turnover(b"services/endpoints")
                && !table.has_turnover(b"cronjobs")
        );
    }

    #[test]
    fn autoscalers_are_deferred_despite_live_volumes_unless_overridden() {
        let table = Profiles::new(&[], true);
        for directory in [&b"horizontalpodautoscalers"[..], b"keda.sh/scaledobjects"] {
            assert!(table.is_waiting(directory) && table.is_removable(directory));
        }
        let own = parse("- {resources: [horizontalpodautoscalers], class: inert}").unwrap();
        let table = Profiles::new(&own, false);
        assert!(!table.is_waiting(b"horizontalpodautoscalers") && !table.is_removable(b"horizontalpodautoscalers"));
    }

    #[test]
    fn acting_resources_wait_unless_a_profile_or_live_volumes_keep_them_live() {
        let own = parse(
            "- {resources: [jobs.batch], class: inert}\n\
             - {resources: [backups.velero.io], class: acts-outside, stays-live: Each site has its own.}",
        )
        .unwrap();
        let table = Profiles::new(&own, true);
        for directory in ["cronjobs", "velero.io/schedules", "infrastructure.cluster.x-k8s.io/awsmachines"] {
            assert!(table.is_waiting(directory.as_bytes()), "{directory}");
        }
        for directory in ["jobs", "velero.io/backups", "longhorn.io/volumes", "example.com/widgets", "secrets"] {
            assert!(!table.is_waiting(directory.as_bytes()), "{directory}");
        }
    }

    #[test]
    fn custom_profiles_override_built_in_ones() {
        let own = parse(
            "- {resources: [volumes.longhorn.io, ciliumnodes.cilium.io], class: inert}\n\
             - {resources: [schedules.velero.io], class: wait}",
        )
        .unwrap();
        let table = Profiles::new(&own, false);
        assert!(table.is_waiting(b"velero.io/schedules") && table.is_waiting(b"longhorn.io/engines"));
        assert!(!table.is_waiting(b"longhorn.io/volumes"));
        let is_local = |own| local_lines(own).iter().any(|line| line.pattern == "cilium.io/ciliumnodes/**");
        assert!(is_local(&[]) && !is_local(&own));
        assert!(Profiles::new(&own, true).is_waiting(b"velero.io/schedules"));
    }
}
