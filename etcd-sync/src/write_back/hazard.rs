//! The rules of Kubernetes' validation and controllers that a direct write to etcd would bypass.
//!
//! Sources, in Kubernetes 1.36: the functions `Validate…Update` in `pkg/apis/{core,apps,batch}/validation` and in
//! apiextensions-apiserver, and the controllers `statefulset`, `cronjob`, `ttlafterfinished` and `persistentvolume`.

use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::object::Header;
use etcd_sync_core::object::definition::version_name;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::fields::{ANNOTATIONS, Fields, Path, RECLAIM_POLICY};
use etcd_sync_model::recovery::object::{self, CLAIMS, SERVICES, VOLUMES};
use serde::Serialize;

/// The reason why an earlier value must not be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hazard {
    /// The present value cannot be decrypted, so no rule can be checked.
    Unreadable,
    ImmutableField,
    Resized,
    /// The volume is bound to another claim now, or has got the policy `Retain`.
    VolumeBinding,
    TemplateGeneration,
    DeletesClaims,
    JobProgressed,
    /// The CRD has stored objects in a version that its earlier value does not list.
    StoredVersion,
    /// The object does not fit the primary's CRD.
    UnknownVersion,
}

/// The changes that validation allows for a field.
#[derive(Clone, Copy)]
enum Mutability {
    Never,
    /// The field can be set once.
    WhileUnset,
    /// The field can be changed, but not removed.
    ExceptRemoval,
    /// The field can be set or removed, but not changed.
    OnlyPresence,
    /// The field can be changed until this boolean is set.
    Until(Path),
}

const CRDS: &[u8] = b"apiextensions.k8s.io/customresourcedefinitions";
const SECRET_IMMUTABLE: Path = Path("/immutable", &[5]);
const CONFIG_MAP_IMMUTABLE: Path = Path("/immutable", &[4]);

/// CRDs are always stored as JSON.
const CRD_KIND: Path = Path("/spec/names/kind", &[]);
const CRD_SCOPE: Path = Path("/spec/scope", &[]);
const STORED_VERSIONS: Path = Path("/status/storedVersions", &[]);

const RESTRICTED_FIELDS: &[(&[u8], Path, Mutability)] = &[
    (b"secrets", Path("/type", &[3]), Mutability::Never),
    (b"secrets", Path("/data", &[2]), Mutability::Until(SECRET_IMMUTABLE)),
    (b"secrets", SECRET_IMMUTABLE, Mutability::Until(SECRET_IMMUTABLE)),
    (b"configmaps", Path("/data", &[2]), Mutability::Until(CONFIG_MAP_IMMUTABLE)),
    (b"configmaps", Path("/binaryData", &[3]), Mutability::Until(CONFIG_MAP_IMMUTABLE)),
    (b"configmaps", CONFIG_MAP_IMMUTABLE, Mutability::Until(CONFIG_MAP_IMMUTABLE)),
    (SERVICES, Path("/spec/clusterIP", &[2, 3]), Mutability::OnlyPresence),
    (SERVICES, Path("/spec/clusterIPs", &[2, 18]), Mutability::OnlyPresence),
    (SERVICES, Path("/spec/healthCheckNodePort", &[2, 12]), Mutability::OnlyPresence),
    (CLAIMS, Path("/spec/accessModes", &[2, 1]), Mutability::Never),
    (CLAIMS, Path("/spec/storageClassName", &[2, 5]), Mutability::WhileUnset),
    (CLAIMS, Path("/spec/volumeAttributesClassName", &[2, 9]), Mutability::ExceptRemoval),
    // In JSON, each type of source has its own field. Only a CSI source can ever have changed.
    (VOLUMES, Path("/spec/csi", &[2, 2]), Mutability::Never),
    (VOLUMES, Path("/spec/nodeAffinity", &[2, 9]), Mutability::WhileUnset),
    (VOLUMES, Path("/spec/volumeAttributesClassName", &[2, 10]), Mutability::ExceptRemoval),
    (b"deployments", Path("/spec/selector", &[2, 2]), Mutability::Never),
    (b"replicasets", Path("/spec/selector", &[2, 2]), Mutability::Never),
    (b"daemonsets", Path("/spec/selector", &[2, 1]), Mutability::Never),
    (b"statefulsets", Path("/spec/selector", &[2, 2]), Mutability::Never),
    (b"statefulsets", Path("/spec/volumeClaimTemplates", &[2, 4]), Mutability::Never),
    (b"statefulsets", Path("/spec/serviceName", &[2, 5]), Mutability::Never),
    (b"statefulsets", Path("/spec/podManagementPolicy", &[2, 6]), Mutability::Never),
    // Validation allows some changes of these two for suspended and indexed Jobs, but a revert also resets the status.
    (b"jobs", Path("/spec/completions", &[2, 2]), Mutability::Never),
    (b"jobs", Path("/spec/template", &[2, 6]), Mutability::Never),
    (CRDS, CRD_KIND, Mutability::Never),
    (CRDS, CRD_SCOPE, Mutability::Never),
];

/// Checks the change of an object from its `present` value to an `earlier` one.
pub(super) fn of_revert(scope: &Scope, keyring: &Keyring, present: &KeyValue, earlier: &KeyValue) -> Option<Hazard> {
    scope.split(&present.key)?;
    if keyring.decrypt(&present.key, &present.value).is_err() {
        return Some(Hazard::Unreadable);
    }
    let change = Change { from: Fields::of(keyring, present)?, to: Fields::of(keyring, earlier)? };
    let directory = object::directory(scope, &present.key);
    let mut restricted = RESTRICTED_FIELDS.iter().filter(|(resource, ..)| *resource == directory);
    if restricted.any(|(_, path, mutability)| !change.is_allowed(*path, *mutability)) {
        return Some(Hazard::ImmutableField);
    }
    match directory {
        CLAIMS if change.alters(Path("/spec/resources/requests", &[2, 2, 2])) => Some(Hazard::Resized),
        VOLUMES if change.alters(Path("/spec/capacity", &[2, 1])) => Some(Hazard::Resized),
        VOLUMES if change.endangers_volume() => Some(Hazard::VolumeBinding),
        SERVICES if change.alters_load_balancer_class() => Some(Hazard::ImmutableField),
        b"daemonsets" if change.lowers_template_generation() => Some(Hazard::TemplateGeneration),
        b"statefulsets" if change.deletes_claims() => Some(Hazard::DeletesClaims),
        b"jobs" if change.resets_job() => Some(Hazard::JobProgressed),
        CRDS if change.drops_stored_version() => Some(Hazard::StoredVersion),
        _ => None,
    }
}

/// The fields of a CRD that decide whether the API server can decode a custom object.
#[derive(Clone, Debug)]
pub(super) struct Definition {
    versions: Vec<String>,
    kind: String,
    is_cluster_scoped: bool,
}

impl Definition {
    pub(super) fn of(keyring: &Keyring, crd: &KeyValue) -> Option<Definition> {
        let crd = Fields::of(keyring, crd)?;
        let stored: Vec<String> = crd.all(STORED_VERSIONS).iter().map(Fields::to_text).collect();
        Some(Definition {
            versions: if stored.is_empty() { versions(&crd) } else { stored },
            kind: crd.text(CRD_KIND),
            is_cluster_scoped: crd.text(CRD_SCOPE) == "Cluster",
        })
    }

    /// Checks a custom object. One that the API server cannot decode makes every list fail.
    pub(super) fn check(&self, header: &Header) -> Option<Hazard> {
        let Definition { versions, kind, is_cluster_scoped } = self;
        let has_version = versions.is_empty() || versions.iter().any(|name| name == version_name(&header.api_version));
        let has_kind = kind.is_empty() || *kind == header.kind;
        let has_scope = header.namespace.is_empty() || !is_cluster_scoped;
        (!(has_version && has_kind && has_scope)).then_some(Hazard::UnknownVersion)
    }
}

/// Whether an `earlier` StatefulSet would delete claims after it has adopted the pods of the `present` one.
pub(super) fn deletes_claims(scope: &Scope, keyring: &Keyring, present: &KeyValue, earlier: &KeyValue) -> bool {
    object::directory(scope, &present.key) == b"statefulsets"
        && Fields::of(keyring, present)
            .zip(Fields::of(keyring, earlier))
            .is_some_and(|(from, to)| Change { from, to }.deletes_claims())
}

/// Whether a CronJob has started a run between two of its values. With the `earlier` one, it would start that run again.
pub(super) fn repeats_run(keyring: &Keyring, earlier: &KeyValue, later: &KeyValue) -> bool {
    let scheduled = |kv| Fields::of(keyring, kv)?.time(Path("/status/lastScheduleTime", &[3, 4]));
    scheduled(later) > scheduled(earlier)
}

/// The time at which the TTL controller deletes a Job, in Unix seconds.
pub(super) fn expiry_of_job(keyring: &Keyring, job: &KeyValue) -> Option<u64> {
    let job = Fields::of(keyring, job)?;
    let ended = end_of_job(&job)?.time(Path("/lastTransitionTime", &[4]))?;
    ended.checked_add(job.number(Path("/spec/ttlSecondsAfterFinished", &[2, 8]))?)
}

struct Change {
    from: Fields,
    to: Fields,
}

impl Change {
    fn alters(&self, path: Path) -> bool {
        self.from.all(path) != self.to.all(path)
    }

    fn is_allowed(&self, path: Path, mutability: Mutability) -> bool {
        let from = self.from.all(path);
        let to = self.to.all(path);
        match mutability {
            _ if from == to => true,
            Mutability::Never => false,
            Mutability::WhileUnset => from.is_empty(),
            Mutability::ExceptRemoval => !to.is_empty(),
            Mutability::OnlyPresence => {
                from.iter().zip(&to).all(|(from, to)| from == to || [from, to].contains(&&Fields::Number(0)))
            }
            Mutability::Until(flag) => self.from.number(flag) != Some(1),
        }
    }

    fn endangers_volume(&self) -> bool {
        let loses_protection = self.from.text(RECLAIM_POLICY) == "Retain" && self.alters(RECLAIM_POLICY);
        loses_protection || !self.is_allowed(Path("/spec/claimRef/uid", &[2, 4, 4]), Mutability::WhileUnset)
    }

    fn alters_load_balancer_class(&self) -> bool {
        [&self.from, &self.to].iter().all(|service| service.text(Path("/spec/type", &[2, 4])) == "LoadBalancer")
            && self.alters(Path("/spec/loadBalancerClass", &[2, 21]))
    }

    fn resets_job(&self) -> bool {
        let counters = [Path("/status/succeeded", &[3, 5]), Path("/status/failed", &[3, 6])];
        counters.into_iter().any(|path| self.to.number(path).unwrap_or(0) < self.from.number(path).unwrap_or(0))
            || (end_of_job(&self.from).is_some() && end_of_job(&self.to).is_none())
    }

    fn lowers_template_generation(&self) -> bool {
        let generation =
            |set: &Fields| set.entry(ANNOTATIONS, "deprecated.daemonset.template.generation")?.parse::<u64>().ok();
        generation(&self.to) < generation(&self.from)
    }

    /// Whether a StatefulSet loses pods whose claims its controller then deletes.
    fn deletes_claims(&self) -> bool {
        let ordinals = |set: &Fields| {
            let start = set.number(Path("/spec/ordinals/start", &[2, 11, 1])).unwrap_or(0);
            start..start.saturating_add(set.number(Path("/spec/replicas", &[2, 1])).unwrap_or(1))
        };
        let from = ordinals(&self.from);
        let to = ordinals(&self.to);
        self.to.text(Path("/spec/persistentVolumeClaimRetentionPolicy/whenScaled", &[2, 10, 2])) == "Delete"
            && !from.is_empty()
            && (from.start < to.start || to.end < from.end)
    }

    /// Whether a CRD loses a stored version. If only its status forgot one, a later edit could remove that version.
    fn drops_stored_version(&self) -> bool {
        let kept = self.to.all(STORED_VERSIONS);
        self.from.all(STORED_VERSIONS).iter().any(|version| !kept.contains(version))
    }
}

fn versions(crd: &Fields) -> Vec<String> {
    crd.all(Path("/spec/versions", &[])).iter().map(|version| version.text(Path("/name", &[]))).collect()
}

/// The condition that says that a Job has ended.
fn end_of_job(job: &Fields) -> Option<Fields> {
    job.all(Path("/status/conditions", &[3, 1])).into_iter().find(|condition| {
        matches!(&*condition.text(Path("/type", &[1])), "Complete" | "Failed")
            && condition.text(Path("/status", &[2])) == "True"
    })
}
