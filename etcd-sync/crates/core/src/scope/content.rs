//! Decisions that need an object's content: whether it is filtered although its key is in scope, and the keys of its
//! owners.

use bytes::Bytes;

use crate::etcd::kv::KeyValue;
use crate::object::encryption::Keyring;
use crate::object::object_key::{ObjectKey, split_first};
use crate::object::{self, Header, Owner};
use crate::scope::directory::{is_cluster_scoped, keys_omit_group};
use crate::scope::platform::{Membership, PlatformObjects, is_part_of_global};
use crate::scope::profiles::Profiles;
use crate::scope::{Decision, Reason, Scope};

pub use super::kinds::Kinds;

/// Directory of CRDs, relative to the Kubernetes prefix.
pub const CRDS: &str = "apiextensions.k8s.io/customresourcedefinitions/";

/// Directory of namespaces, relative to the Kubernetes prefix.
pub const NAMESPACES: &str = "namespaces/";

/// Directories of the built-in workloads, whose controllers create dependents.
pub const ALL_WORKLOADS: [&str; 7] =
    ["replicasets/", "statefulsets/", "daemonsets/", "controllers/", "jobs/", "deployments/", "cronjobs/"];

/// Label of the APIServices that the API server registers for CRDs and built-in groups.
/// Source: kube-aggregator/pkg/controllers/autoregister.
const AUTOMANAGED: &str = "kube-aggregator.kubernetes.io/automanaged";

/// Label of the RBAC objects that the API server reconciles with its built-in policy.
/// Source: plugin/pkg/auth/authorizer/rbac/bootstrappolicy.
const BOOTSTRAPPING: (&str, &str) = ("kubernetes.io/bootstrapping", "rbac-defaults");

/// Group, kinds and label of the cluster-scoped objects that install the synchronizer, which are local to each cluster.
/// Alauda Container Platform manages the installation through its Module objects, and the chart creates cluster roles.
const INSTALLATION: [(&str, &[&str], &str); 2] = [
    ("cluster.alauda.io/", &["ModulePlugin", "ModuleConfig", "ModuleInfo"], "cpaas.io/module-name"),
    ("rbac.authorization.k8s.io/", &["ClusterRole", "ClusterRoleBinding"], "app.kubernetes.io/name"),
];
const OWN_NAME: &str = "etcd-sync";

/// Label of the ClusterServiceVersions that OLM copies into other namespaces. It deletes a copy whose original is missing.
/// Source: `CopiedLabelKey` in github.com/operator-framework/api.
const COPIED_FROM: &str = "olm.copiedFrom";

/// Label of the objects that a fleet hub creates for its own primary or standby peer.
const FLEET_CLUSTER_LOCAL: &str = "fleet.etcd-sync.io/cluster-local";

/// Annotations that link a token Secret to its ServiceAccount. The token controller deletes the Secret if the account
/// is missing.
/// Source: k8s.io/api/core/v1, ServiceAccountNameKey and ServiceAccountUIDKey.
const SERVICE_ACCOUNT: (&str, &str) = ("kubernetes.io/service-account.name", "kubernetes.io/service-account.uid");

/// Labels of Endpoints and EndpointSlices that Kubernetes makes itself. Source: pkg/controller/{endpoint,endpointslice,endpointslicemirroring}.
const MANAGED_BY: [(&str, &str); 3] = [
    ("endpoints.kubernetes.io/managed-by", "endpoint-controller"),
    ("endpointslice.kubernetes.io/managed-by", "endpointslice-controller.k8s.io"),
    ("endpointslice.kubernetes.io/managed-by", "endpointslicemirroring-controller.k8s.io"),
];

/// Field manager names of the programs that run the built-in controllers.
const CONTROLLER_MANAGERS: [&str; 3] = ["kube-controller-manager", "k3s", "kubelite"];

/// Decides by content whether an object whose key is in scope is synchronized.
pub fn decide<'a>(scope: &'a Scope, kinds: &Kinds, key: &[u8], header: &Header) -> Decision<'a> {
    if let Some(rule) = scope.excluded_by_content(key, header) {
        return Decision::Out(Reason::Rule(rule.text()));
    }
    if let Some(reason) = platform_reason(scope, &kinds.platform, key, header) {
        return Decision::Out(reason);
    }
    if header.kind == "ClusterServiceVersion" && header.label(COPIED_FROM).is_some() && !scope.includes_by_name(key) {
        return Decision::Out(Reason::CopiedOperator);
    }
    let automanaged = header.kind == "APIService" && header.label(AUTOMANAGED).is_some();
    let bootstrapping = header.api_version.starts_with("rbac.authorization.k8s.io/")
        && header.label(BOOTSTRAPPING.0) == Some(BOOTSTRAPPING.1);
    if (automanaged || bootstrapping) && !scope.includes_by_name(key) {
        return Decision::Out(Reason::RewrittenLocally);
    }
    if let Some(reason) = cluster_specific_reason(scope.profiles(), header).filter(|_| !scope.includes_by_name(key)) {
        return Decision::Out(reason);
    }
    if is_installer(header) && !scope.includes_by_name(key) {
        return Decision::Out(Reason::OwnInstallation);
    }
    let installation = INSTALLATION.iter().any(|(group, kinds, label)| {
        header.api_version.starts_with(group)
            && kinds.contains(&header.kind.as_str())
            && header.label(label) == Some(OWN_NAME)
    });
    if installation || header.label(FLEET_CLUSTER_LOCAL) == Some("true") {
        return Decision::Out(Reason::OwnInstallation);
    }
    if let Some(reason) = owner_reason(scope, kinds, key, &header.owners) {
        return Decision::Out(reason);
    }
    // The owner may be gone long before the finalizers of its dependent have finished.
    if header.deleting && kinds.filtered_owners.contains(key) {
        return Decision::Out(Reason::OwnerIsLocal);
    }
    let needed = reference(header).and_then(|relative| Some(format!("{}{relative}", scope.split(key)?.0)));
    if needed.is_some_and(|needed| !scope.in_scope(needed.as_bytes())) && !scope.includes_by_name(key) {
        return Decision::Out(Reason::ReferenceOutOfScope);
    }
    if header.kind == "PersistentVolume" && !header.bound_to.is_empty() {
        let claim = scope.split(key).map(|(prefix, _)| format!("{prefix}persistentvolumeclaims/{}", header.bound_to));
        if claim.is_some_and(|claim| !scope.in_scope(claim.as_bytes())) {
            return Decision::Out(Reason::ClaimOutOfScope);
        }
    }
    Decision::InScope
}

/// The reason to filter an object if all its owners are filtered, by their keys or by their content.
pub fn owner_reason(scope: &Scope, kinds: &Kinds, key: &[u8], owners: &[Owner]) -> Option<Reason<'static>> {
    let mut reason = None;
    for owner in owners {
        let mut keys = kinds.keys_of(scope, owner, key);
        // It is known whether a built-in kind is namespaced, so only one of the two possible keys is valid. Drop the
        // other: it could be in scope although the owner's namespace is excluded.
        if keys_omit_group(owner.api_version.split_once('/').map_or("", |(group, _)| group)) && keys.len() > 1 {
            keys.remove(usize::from(!is_cluster_scoped(&owner.kind)));
        }
        let is_listed = keys.iter().any(|key| kinds.filtered_owners.contains(key));
        if !is_listed && (keys.is_empty() || keys.iter().any(|key| scope.in_scope(key))) {
            return None;
        }
        if is_listed || keys.iter().any(|key| scope.is_local_add_on(key)) {
            reason = Some(Reason::OwnerIsLocal);
        }
        reason.get_or_insert(Reason::OwnerOutOfScope);
    }
    reason
}

/// Whether an object is the Flux or Argo CD object that installs the synchronizer into its cluster. Its values name the
/// other cluster, so a copy would point the standby at itself.
pub fn is_installer(header: &Header) -> bool {
    header.installs.iter().any(|name| name == OWN_NAME)
}

/// The reason to filter an object of Alauda Container Platform.
fn platform_reason(scope: &Scope, objects: &PlatformObjects, key: &[u8], header: &Header) -> Option<Reason<'static>> {
    if is_part_of_global(header) && !scope.includes_global && !scope.includes_by_name(key) {
        return Some(Reason::GlobalCluster);
    }
    match scope.depends_on_membership(key).then(|| objects.membership(key, header))? {
        Membership::Workload => None,
        Membership::Global | Membership::Shared => (!scope.includes_global).then_some(Reason::GlobalCluster),
        Membership::Unknown => Some(Reason::NoWorkloadCluster),
    }
}

/// The reason to filter an Endpoints object, EndpointSlice or lock that describes the processes of one cluster. The key
/// alone cannot decide this, because users create objects of the same kinds.
pub fn cluster_specific_reason(profiles: &Profiles, header: &Header) -> Option<Reason<'static>> {
    let is_managed = || {
        MANAGED_BY.iter().any(|(label, value)| header.label(label) == Some(value))
            || CONTROLLER_MANAGERS.contains(&header.manager.as_str())
    };
    match header.kind.as_str() {
        "Endpoints" | "EndpointSlice" if is_managed() && !profiles.is_lock(header) => Some(Reason::ManagedEndpoints),
        _ => process_local_reason(profiles, header),
    }
}

/// The reason to filter an object that is a leader election lock or contains pod addresses.
pub fn process_local_reason(profiles: &Profiles, header: &Header) -> Option<Reason<'static>> {
    profiles.is_lock(header).then_some(Reason::ElectionLock).or(header.targets_pods.then_some(Reason::PodAddresses))
}

/// Whether only the built-in controllers have written a decrypted object.
pub fn is_made_by_kubernetes(plain: &[u8]) -> bool {
    let managers = object::managers::all_managers(plain);
    let is_built_in = |name: &String| CONTROLLER_MANAGERS.contains(&name.as_str()) || name == "kube-scheduler";
    !managers.is_empty() && managers.iter().all(is_built_in)
}

/// The CRD name in a key, such as `widgets.example.com`, or `None` if the key is not a CRD.
pub fn crd_name<'a>(scope: &Scope, key: &'a [u8]) -> Option<&'a str> {
    std::str::from_utf8(scope.split(key)?.1.strip_prefix(CRDS.as_bytes())?).ok()
}

/// The key of an object's Namespace.
pub fn namespace_key(scope: &Scope, key: &[u8]) -> Option<Bytes> {
    let (prefix, relative) = scope.split(key)?;
    Some(format!("{prefix}{NAMESPACES}{}", ObjectKey::parse(relative)?.namespace?).into())
}

/// The key of the Namespace `kube-system`, which every kube-apiserver creates below its prefix.
pub fn kube_system_key(prefix: impl AsRef<[u8]>) -> Bytes {
    [prefix.as_ref(), NAMESPACES.as_bytes(), b"kube-system"].concat().into()
}

/// The relative key of an object that this object refers to, and without which the API server refuses requests. For the
/// parameters of an admission policy, the kind is unknown here, so the key of their namespace is returned.
fn reference(header: &Header) -> Option<String> {
    let (namespace, _) = header.bound_to.split_once('/')?;
    match header.kind.as_str() {
        "APIService" => Some(format!("services/specs/{}", header.bound_to)),
        "ValidatingAdmissionPolicyBinding" | "MutatingAdmissionPolicyBinding" if !namespace.is_empty() => {
            Some(format!("{NAMESPACES}{namespace}"))
        }
        _ => None,
    }
}

/// A value, decrypted and decoded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decoded {
    /// `None` if the value cannot be decrypted or decoded.
    pub header: Option<Header>,
    /// The value is encrypted and cannot be decrypted here.
    pub undecryptable: bool,
}

/// Decrypts a value and reads its header.
pub fn decode(keyring: &Keyring, kv: &KeyValue) -> Decoded {
    match keyring.decrypt(&kv.key, &kv.value) {
        Ok(plain) => Decoded { header: object::header(&plain).ok(), undecryptable: false },
        Err(_) => Decoded { header: None, undecryptable: true },
    }
}

/// The header of a value; `None` when it cannot be decrypted or decoded.
pub fn header(keyring: &Keyring, kv: &KeyValue) -> Option<Header> {
    decode(keyring, kv).header
}

/// Whether a value is filtered by its content. A value that cannot be decrypted or decoded stays in scope, unless it
/// could belong to the platform's cluster `global`.
pub fn is_filtered(scope: &Scope, kinds: &Kinds, keyring: &Keyring, kv: &KeyValue) -> bool {
    decide_value(scope, kinds, keyring, kv) != Decision::InScope
}

/// Like [`is_filtered`], and filters the object's dependents that are passed later.
pub fn learn_if_filtered(scope: &Scope, kinds: &mut Kinds, keyring: &Keyring, kv: &KeyValue) -> bool {
    let decision = decide_value(scope, kinds, keyring, kv);
    kinds.filtered_owners.learn(scope, &kv.key, decision);
    decision != Decision::InScope
}

fn decide_value<'a>(scope: &'a Scope, kinds: &Kinds, keyring: &Keyring, kv: &KeyValue) -> Decision<'a> {
    match scope.object_key(&kv.key).and_then(|_| header(keyring, kv)) {
        Some(header) => decide(scope, kinds, &kv.key, &header),
        None if scope.depends_on_membership(&kv.key) => Decision::Out(Reason::NoWorkloadCluster),
        None => Decision::InScope,
    }
}

/// The owner references, plus the ServiceAccount of a token Secret, because the Secret is deleted without it.
pub fn owners(header: &Header) -> Vec<Owner> {
    let mut owners = header.owners.clone();
    let name = header.annotation(SERVICE_ACCOUNT.0);
    let uid = header.annotation(SERVICE_ACCOUNT.1);
    if let (true, Some(name), Some(uid)) = (header.kind == "Secret", name, uid) {
        owners.push(Owner {
            api_version: "v1".into(),
            kind: "ServiceAccount".into(),
            name: name.into(),
            uid: uid.into(),
            ..Owner::default()
        });
    }
    owners
}

/// Whether controllers may create dependents for this object. A copy buffers such objects, to write them with their
/// dependents.
pub fn may_own(scope: &Scope, key: &[u8]) -> bool {
    let Some((_, relative)) = scope.split(key) else { return false };
    match split_first(relative).0 {
        b"apiextensions.k8s.io" | b"apiregistration.k8s.io" => false,
        first => first.contains(&b'.') || ALL_WORKLOADS.iter().any(|owner| relative.starts_with(owner.as_bytes())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    fn owner(api_version: &str, kind: &str, name: &str) -> Owner {
        Owner {
            api_version: api_version.into(),
            kind: kind.into(),
            name: name.into(),
            uid: "u".into(),
            ..Owner::default()
        }
    }

    fn keys(kinds: &Kinds, owner: &Owner, dependent: &str) -> Vec<String> {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let keys = kinds.keys_of(&scope, owner, dependent.as_bytes());
        keys.iter().map(|key| String::from_utf8(key.to_vec()).unwrap()).collect()
    }

    #[test]
    fn owner_references_map_to_etcd_keys() {
        let mut kinds = Kinds::default();
        kinds.learn(br#"{"spec":{"group":"acme.io","scope":"Namespaced","names":{"kind":"Mouse","plural":"mice"}}}"#);
        kinds.learn(br#"{"spec":{"group":"acme.io","scope":"Cluster","names":{"kind":"Farm","plural":"farms"}}}"#);
        let dependent = "/registry/configmaps/apps/a";
        let cases = [
            (owner("acme.io/v1", "Mouse", "m"), vec!["/registry/acme.io/mice/apps/m"]),
            (owner("acme.io/v1", "Farm", "f"), vec!["/registry/acme.io/farms/f"]),
            (owner("apps/v1", "Deployment", "d"), vec!["/registry/deployments/apps/d", "/registry/deployments/d"]),
            (owner("v1", "Node", "n"), vec!["/registry/minions/apps/n", "/registry/minions/n"]),
            (owner("v1", "Service", "s"), vec!["/registry/services/specs/apps/s", "/registry/services/specs/s"]),
            (
                owner("networking.k8s.io/v1", "NetworkPolicy", "p"),
                vec!["/registry/networkpolicies/apps/p", "/registry/networkpolicies/p"],
            ),
            (
                owner("other.dev/v1", "Widget", "w"),
                vec!["/registry/other.dev/widgets/apps/w", "/registry/other.dev/widgets/w"],
            ),
        ];
        for (owner, expected) in cases {
            assert_eq!(keys(&kinds, &owner, dependent), expected, "{owner:?}");
        }
        let crd = owner("apiextensions.k8s.io/v1", "CustomResourceDefinition", "x.y.z");
        let kept = ["/registry/apiextensions.k8s.io/customresourcedefinitions/x.y.z"];
        assert_eq!(keys(&kinds, &crd, "/registry/clusterroles/a"), kept);
    }

    #[test]
    fn objects_are_excluded_by_their_content() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let kinds = Kinds::default();
        let decide = |key: &str, header: &Header| decide(&scope, &kinds, key.as_bytes(), header);
        let mut map = Header { kind: "ConfigMap".into(), api_version: "v1".into(), ..Header::default() };
        assert_eq!(decide("/registry/configmaps/apps/a", &map), Decision::InScope);
        map.owners = vec![owner("v1", "Pod", "p")];
        assert_eq!(decide("/registry/configmaps/apps/a", &map), Decision::Out(Reason::OwnerOutOfScope));
        map.owners.push(owner("apps/v1", "Deployment", "d"));
        assert_eq!(decide("/registry/configmaps/apps/a", &map), Decision::InScope);
        let volume =
            |claim: &str| Header { kind: "PersistentVolume".into(), bound_to: claim.into(), ..Header::default() };
        let key = "/registry/persistentvolumes/pv";
        assert_eq!(decide(key, &volume("apps/data")), Decision::InScope);
        assert_eq!(decide(key, &volume("")), Decision::InScope);
        assert_eq!(decide(key, &volume("kube-system/data")), Decision::Out(Reason::ClaimOutOfScope));
        let needs =
            |kind: &str, target: &str| Header { kind: kind.into(), bound_to: target.into(), ..Header::default() };
        for (kind, key) in [
            ("APIService", "/registry/apiregistration.k8s.io/apiservices/v1beta1.metrics.k8s.io"),
            ("ValidatingAdmissionPolicyBinding", "/registry/validatingadmissionpolicybindings/limits"),
        ] {
            assert_eq!(decide(key, &needs(kind, "apps/a")), Decision::InScope);
            assert_eq!(decide(key, &needs(kind, "")), Decision::InScope);
            assert_eq!(decide(key, &needs(kind, "kube-system/a")), Decision::Out(Reason::ReferenceOutOfScope));
        }
        let role = Header {
            api_version: "rbac.authorization.k8s.io/v1".into(),
            labels: vec![("kubernetes.io/bootstrapping".into(), "rbac-defaults".into())],
            ..Header::default()
        };
        assert_eq!(decide("/registry/clusterroles/admin", &role), Decision::Out(Reason::RewrittenLocally));
        let module = |name: &str| Header {
            api_version: "cluster.alauda.io/v1alpha1".into(),
            kind: "ModuleInfo".into(),
            labels: vec![("cpaas.io/module-name".into(), name.into())],
            ..Header::default()
        };
        let key = "/registry/cluster.alauda.io/moduleinfoes/global-1f2e";
        assert_eq!(decide(key, &module("etcd-sync")), Decision::Out(Reason::OwnInstallation));
        assert_eq!(decide(key, &module("logging")), Decision::InScope);
        let role = |name: &str| Header {
            api_version: "rbac.authorization.k8s.io/v1".into(),
            kind: "ClusterRole".into(),
            labels: vec![("app.kubernetes.io/name".into(), name.into())],
            ..Header::default()
        };
        let key = "/registry/clusterroles/etcd-sync-drill-dr";
        assert_eq!(decide(key, &role("etcd-sync")), Decision::Out(Reason::OwnInstallation));
        assert_eq!(decide(key, &role("other")), Decision::InScope);
    }

    #[test]
    fn the_local_objects_of_a_hub_are_filtered() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let decide = |key: &str, header: Header| decide(&scope, &Kinds::default(), key.as_bytes(), &header);
        let local =
            |value: &str| Header { labels: vec![(FLEET_CLUSTER_LOCAL.into(), value.into())], ..Header::default() };
        let key = "/registry/clusters.clusternet.io/managedclusters/clusternet-b7x2k/peer";
        assert_eq!(decide(key, local("true")), Decision::Out(Reason::OwnInstallation));
        assert_eq!(decide(key, local("false")), Decision::InScope);
        let service = Header {
            kind: "APIService".into(),
            bound_to: "clusternet-system/etcd-sync-hub".into(),
            ..Header::default()
        };
        let key = "/registry/apiregistration.k8s.io/apiservices/v1alpha1.proxies.clusternet.io";
        assert_eq!(decide(key, service), Decision::Out(Reason::ReferenceOutOfScope));
    }

    #[test]
    fn a_token_secret_belongs_to_its_service_account() {
        let annotations =
            vec![(SERVICE_ACCOUNT.0.to_owned(), "robot".to_owned()), (SERVICE_ACCOUNT.1.to_owned(), "u1".to_owned())];
        let secret = Header { kind: "Secret".into(), annotations, ..Header::default() };
        let owners = owners(&secret);
        assert_eq!(
            (owners[0].kind.as_str(), owners[0].name.as_str(), owners[0].uid.as_str()),
            ("ServiceAccount", "robot", "u1")
        );
    }

    #[test]
    fn only_workloads_and_custom_resources_count_as_possible_owners() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        let buffered = |key: &str| may_own(&scope, key.as_bytes());
        assert!(buffered("/registry/deployments/apps/a") && buffered("/registry/acme.io/widgets/apps/a"));
        assert!(
            !buffered("/registry/configmaps/apps/a")
                && !buffered("/registry/apiregistration.k8s.io/apiservices/v1.acme.io")
        );
    }
}
