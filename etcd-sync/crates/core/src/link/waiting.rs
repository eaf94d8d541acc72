//! Waiting objects. Their values are kept up to date under a separate key
//! ([`StateKeys::waiting_entry`](super::state::StateKeys::waiting_entry)) until the promotion activates them.
//!
//! Source: `syncVolume`, `reclaimVolume` and `provisionClaim` in
//! kubernetes/pkg/controller/volume/persistentvolume/pv_controller.go.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;

use crate::etcd::kv::{KeyRange, KeyValue};
use crate::object::encryption::Keyring;
use crate::object::{Header, Owner};
use crate::revision::StandbyRevision;
use crate::scope::Scope;
use crate::scope::content::{self, Kinds};
use crate::scope::pods::ROUTES;

/// The directories of the mutating and the validating webhook configurations.
pub const WEBHOOK_DIRECTORIES: [&str; 2] = ["mutatingwebhookconfigurations/", "validatingwebhookconfigurations/"];

pub const WAITING_KEYS_MAX: usize = 100_000;

/// Directory of PersistentVolumes, relative to the Kubernetes prefix.
pub const VOLUMES: &str = "persistentvolumes/";

/// Directory of PersistentVolumeClaims, relative to the Kubernetes prefix.
pub const CLAIMS: &str = "persistentvolumeclaims/";

/// Directory of Services, relative to the Kubernetes prefix.
pub const SERVICES: &str = "services/specs/";

const API_SERVICES: &str = "apiregistration.k8s.io/apiservices/";

/// The event that activates the waiting objects of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitUntil {
    Promotion,
    /// Until the primary has bound the claim to a volume.
    Bound,
    /// Until the promotion, because of `--defer` or the resource's profile.
    Deferred,
    /// Until the promotion, if the object sends requests to pods that are blocked. A call of the API server would fail,
    /// and could refuse the standby's own requests. A cloud controller would take over the primary's load balancer.
    BackendRuns,
}

/// The event for which the objects of a key's kind wait, if they may wait.
pub fn kind_of(scope: &Scope, key: &[u8]) -> Option<WaitUntil> {
    let (_, relative) = scope.split(key)?;
    let is_in = |directory: &str| relative.starts_with(directory.as_bytes());
    if is_in(VOLUMES) && !scope.has_live_volumes() {
        // If its claim were deleted or replaced, the standby would release the volume, and destroy the real storage.
        Some(WaitUntil::Promotion)
    } else if is_in(CLAIMS) && !scope.has_live_volumes() {
        // The standby's provisioner would create its own real volume for an unbound claim.
        Some(WaitUntil::Bound)
    } else if scope.is_deferred(key) {
        // The standby's controllers would repeat actions that the primary's controllers perform outside the cluster.
        Some(WaitUntil::Deferred)
    } else {
        let calls_pods = is_in(SERVICES) || is_in(API_SERVICES) || WEBHOOK_DIRECTORIES.into_iter().any(is_in);
        (calls_pods && !scope.pod_rules().runs_all()).then_some(WaitUntil::BackendRuns)
    }
}

fn has_blocked_backend(scope: &Scope, key: &[u8], header: &Header) -> bool {
    scope
        .split(key)
        .is_some_and(|(prefix, _)| header.backend_namespaces.iter().any(|name| scope.blocks_copies(prefix, name)))
}

/// Whether a key is that of a Service, an Ingress or a Gateway.
pub fn is_entry_point(scope: &Scope, key: &[u8]) -> bool {
    let is_in = |relative: &[u8], directory: &str| relative.starts_with(directory.as_bytes());
    scope
        .split(key)
        .is_some_and(|(_, relative)| ROUTES.iter().chain(&[SERVICES]).any(|directory| is_in(relative, directory)))
}

/// Whether a key is that of a mutating or a validating webhook configuration.
pub fn is_webhook_configuration(scope: &Scope, key: &[u8]) -> bool {
    let is_in =
        |relative: &[u8]| WEBHOOK_DIRECTORIES.iter().any(|directory| relative.starts_with(directory.as_bytes()));
    scope.split(key).is_some_and(|(_, relative)| is_in(relative))
}

/// Whether any object in the directory of a resource may wait. `directory` begins with the Kubernetes prefix.
pub fn may_wait_in_directory(scope: &Scope, directory: &[u8]) -> bool {
    // A workload waits only in an excluded namespace.
    let sample = [directory, b"kube-node-lease/name"].concat();
    kind_of(scope, &sample).is_some() || is_entry_point(scope, directory)
}

/// Whether the primary's object waits. An unreadable object (no header) waits if objects of its kind can.
pub fn waits(scope: &Scope, key: &[u8], header: Option<&Header>) -> bool {
    kind_of(scope, key).is_some_and(|until| match until {
        WaitUntil::Promotion | WaitUntil::Deferred => true,
        WaitUntil::Bound => !header.is_some_and(Header::is_claim_bound),
        WaitUntil::BackendRuns => header.is_none_or(|header| has_blocked_backend(scope, key, header)),
    })
}

/// Whether all owners of an object are deferred, as for the Job of a deferred CronJob. If the object were live, the
/// standby's controllers would act on it, or its garbage collector would delete it.
pub fn belongs_to_deferred(scope: &Scope, kinds: &Kinds, key: &[u8], header: &Header) -> bool {
    if header.owners.is_empty() {
        return false;
    }
    let owners = content::owners(header);
    let is_deferred = |owner: &Owner| kinds.keys_of(scope, owner, key).iter().any(|key| scope.is_deferred(key));
    !owners.is_empty() && owners.iter().all(is_deferred)
}

/// The key of the volume that a claim names, if it names one.
pub fn volume_of(scope: &Scope, claim: &[u8], header: &Header) -> Option<Bytes> {
    let is_claim = header.kind == "PersistentVolumeClaim" && !header.bound_to.is_empty();
    let (prefix, _) = is_claim.then(|| scope.split(claim))??;
    Some(format!("{prefix}{VOLUMES}{}", header.bound_to).into())
}

/// The key of the claim that a volume names, or that of a bound claim itself.
pub fn bound_claim(scope: &Scope, key: &[u8], header: &Header) -> Option<Bytes> {
    let (prefix, _) = scope.split(key)?;
    if header.kind == "PersistentVolume" && !header.bound_to.is_empty() {
        return Some(format!("{prefix}{CLAIMS}{}", header.bound_to).into());
    }
    header.is_claim_bound().then(|| Bytes::copy_from_slice(key))
}

/// Like [`waits`], but decodes the stored value first.
pub fn value_waits(scope: &Scope, keyring: &Keyring, kv: &KeyValue) -> bool {
    kind_of(scope, &kv.key).is_some() && waits(scope, &kv.key, content::header(keyring, kv).as_ref())
}

/// Hash and revisions of a waiting value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    hash: [u8; 16],
    /// The entry's `create_revision` on the standby.
    pub created: StandbyRevision,
    /// The entry's `mod_revision` on the standby.
    pub changed: StandbyRevision,
    /// The result of [`Waiting::examine`], or `false` before it.
    pub is_lasting: bool,
}

impl Entry {
    pub fn has_value(&self, value: &[u8]) -> bool {
        self.hash == hash(value)
    }
}

/// In-memory index of the waiting values, by object key.
#[derive(Clone, Debug, Default)]
pub struct Waiting {
    entries: BTreeMap<Bytes, Entry>,
}

impl Waiting {
    /// Adds a stored entry under the key of its object.
    pub fn insert(&mut self, key: &[u8], entry: &KeyValue) {
        let [created, changed] = [entry.create_revision, entry.mod_revision].map(StandbyRevision);
        let entry = Entry { hash: hash(&entry.value), created, changed, is_lasting: false };
        self.entries.insert(Bytes::copy_from_slice(key), entry);
    }

    /// Copies the entry of `earlier` if the stored one has not changed since, and its kind waits. Returns whether it
    /// did. Otherwise the value must be read.
    pub fn try_reuse(&mut self, earlier: &Waiting, scope: &Scope, key: &[u8], changed: StandbyRevision) -> bool {
        let known = earlier.entries.get_key_value(key);
        let known = known.filter(|(_, entry)| entry.changed == changed && kind_of(scope, key).is_some());
        self.entries.extend(known.map(|(key, entry)| (key.clone(), Entry { is_lasting: true, ..*entry })));
        known.is_some()
    }

    /// Records a value that was written at this revision of the standby.
    pub fn put(&mut self, key: &[u8], value: &[u8], revision: StandbyRevision) {
        let created = self.entries.get(key).map_or(revision, |entry| entry.created);
        let entry = Entry { hash: hash(value), created, changed: revision, is_lasting: false };
        self.entries.insert(Bytes::copy_from_slice(key), entry);
    }

    /// Records and returns whether a value waits for a reason that no change of its owners can end.
    pub fn examine(&mut self, scope: &Scope, kinds: &Kinds, keyring: &Keyring, key: &[u8], value: &Bytes) -> bool {
        let header = || crate::object::header(&keyring.decrypt(key, value).ok()?).ok();
        let is_lasting = kind_of(scope, key).is_some()
            || scope.definition_waits(key)
            || header().is_some_and(|header| belongs_to_deferred(scope, kinds, key, &header));
        if let Some(entry) = self.entries.get_mut(key) {
            entry.is_lasting = is_lasting;
        }
        is_lasting
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.entries.remove(key);
    }

    pub fn get(&self, key: &[u8]) -> Option<&Entry> {
        self.entries.get(key)
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.entries.contains_key(key)
    }

    /// The object keys, sorted.
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.entries.keys()
    }

    /// The entries whose object keys are in `range`, sorted.
    pub fn within<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = (&'a Bytes, &'a Entry)> {
        self.entries.range(range.start.clone()..).take_while(|(key, _)| range.contains(key))
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }
}

/// Half of the SHA-256.
fn hash(value: &[u8]) -> [u8; 16] {
    let mut half = [0; 16];
    half.copy_from_slice(&digest(&SHA256, value).as_ref()[..16]);
    half
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;
    use crate::scope::pods::PodRules;

    fn scope(live_volumes: bool) -> Scope {
        Scope::new(&ScopeConfig { live_volumes, ..ScopeConfig::default() }).unwrap()
    }

    fn kv(key: &str, value: &str) -> KeyValue {
        let key = Bytes::from(key.to_owned());
        let value = Bytes::from(value.to_owned());
        KeyValue { key, value, create_revision: 3, mod_revision: 5, lease: 0 }
    }

    fn claim(volume: &str, annotation: &str) -> KeyValue {
        let value = format!(
            r#"{{"apiVersion":"v1","kind":"PersistentVolumeClaim","metadata":{{"name":"a","annotations":{{{annotation}}}}},"spec":{{"volumeName":"{volume}"}}}}"#
        );
        kv("/registry/persistentvolumeclaims/apps/a", &value)
    }

    const BOUND: &str = r#""pv.kubernetes.io/bind-completed":"yes""#;

    #[test]
    fn volumes_and_unbound_claims_are_deferred() {
        let scope = scope(false);
        let keyring = Keyring::none();
        let waits = |kv: &KeyValue| value_waits(&scope, &keyring, kv);
        assert!(waits(&kv("/registry/persistentvolumes/a", "unreadable")));
        assert!(waits(&claim("", "")) && waits(&claim("pv", "")) && waits(&claim("", BOUND)));
        assert!(waits(&kv("/registry/persistentvolumeclaims/apps/a", "unreadable")));
        assert!(!waits(&claim("pv", BOUND)));
        assert!(!waits(&kv("/registry/configmaps/apps/a", "unreadable")));
        assert!(!waits(&kv("/registry/persistentvolumesx/a", "")));
    }

    #[test]
    fn live_volumes_setting_disables_deferral_of_volumes() {
        let live = scope(true);
        assert!(!value_waits(&live, &Keyring::none(), &kv("/registry/persistentvolumes/a", "")));
        assert_ne!(live.fingerprint(), scope(false).fingerprint());
    }

    #[test]
    fn deferred_objects_and_their_dependents_wait() {
        let scope = Scope::new(&ScopeConfig { deferred: vec!["podtemplates".into()], ..ScopeConfig::default() });
        let scope = scope.unwrap();
        let kinds = Kinds::default();
        assert!(value_waits(&scope, &Keyring::none(), &kv("/registry/podtemplates/apps/a", "unreadable")));
        let job = |kinds_of_owners: &[&str]| {
            let owner = |kind: &&str| format!(r#"{{"apiVersion":"batch/v1","kind":"{kind}","name":"a","uid":"u"}}"#);
            let owners: Vec<String> = kinds_of_owners.iter().map(owner).collect();
            let value = format!(
                r#"{{"apiVersion":"batch/v1","kind":"Job","metadata":{{"name":"j","ownerReferences":[{}]}}}}"#,
                owners.join(",")
            );
            crate::object::header(value.as_bytes()).unwrap()
        };
        let belongs = |owners: &[&str]| belongs_to_deferred(&scope, &kinds, b"/registry/jobs/apps/j", &job(owners));
        assert!(belongs(&["CronJob"]) && !belongs(&["CronJob", "Workflow"]) && !belongs(&[]));
        assert_ne!(scope.fingerprint(), self::scope(false).fingerprint());
    }

    #[test]
    fn webhooks_and_api_services_wait_only_if_a_backend_is_blocked() {
        let rules = PodRules::running(vec!["runs".to_owned()]);
        let blocking = scope(false).with_pod_rules(rules);
        let webhooks = |namespaces: &[&str]| {
            let calls =
                namespaces.iter().map(|name| serde_json::json!({"clientConfig": {"service": {"namespace": name}}}));
            let object = serde_json::json!({
                "kind": "MutatingWebhookConfiguration", "metadata": {}, "webhooks": calls.collect::<Vec<_>>(),
            });
            kv("/registry/mutatingwebhookconfigurations/a", &object.to_string())
        };
        let api_service = r#"{"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {},
            "spec": {"service": {"namespace": "shop", "name": "a"}}}"#;
        for (object, expected) in [
            (webhooks(&["runs", "shop"]), true),
            (webhooks(&["runs", "kube-system"]), false),
            (webhooks(&[]), false),
            (kv("/registry/apiregistration.k8s.io/apiservices/v1.a", api_service), true),
        ] {
            assert_eq!(value_waits(&blocking, &Keyring::none(), &object), expected);
            assert!(!value_waits(&scope(false).with_pod_rules(PodRules::all_running()), &Keyring::none(), &object));
        }
    }

    #[test]
    fn entry_points_wait_unless_their_namespace_runs() {
        let scope = scope(false).with_pod_rules(PodRules::running(vec!["runs".to_owned()]));
        let waits = |directory: &str, namespace: &str, service_type: &str| {
            let object = serde_json::json!({
                "kind": "Service", "metadata": {"namespace": namespace}, "spec": {"type": service_type},
            });
            value_waits(
                &scope,
                &Keyring::none(),
                &kv(&format!("/registry/{directory}{namespace}/a"), &object.to_string()),
            )
        };
        for directory in ROUTES.into_iter().chain([SERVICES]) {
            assert!(waits(directory, "shop", "LoadBalancer") && !waits(directory, "runs", "LoadBalancer"));
        }
        assert!(!waits(SERVICES, "shop", "NodePort"));
    }

    #[test]
    fn only_unchanged_entries_of_waiting_kinds_are_reused() {
        let [volume, dependent] = [&b"/registry/persistentvolumes/a"[..], b"/registry/secrets/apps/a"];
        let mut earlier = Waiting::default();
        earlier.put(volume, b"1", StandbyRevision(9));
        earlier.put(dependent, b"2", StandbyRevision(9));
        let mut waiting = Waiting::default();
        let mut reuse = |key, changed| waiting.try_reuse(&earlier, &scope(false), key, StandbyRevision(changed));
        assert!(!reuse(volume, 10) && !reuse(dependent, 9) && reuse(volume, 9));
        assert!(waiting.len() == 1 && waiting.get(volume).is_some_and(|it| it.is_lasting && it.has_value(b"1")));
    }

    #[test]
    fn index_tracks_values_and_revisions_and_supports_range_queries() {
        let mut waiting = Waiting::default();
        waiting.insert(b"/registry/persistentvolumes/a", &kv("entry", "1"));
        waiting.put(b"/registry/persistentvolumes/a", b"2", StandbyRevision(9));
        waiting.put(b"/registry/persistentvolumeclaims/apps/a", b"3", StandbyRevision(10));
        let entry = waiting.get(b"/registry/persistentvolumes/a").unwrap();
        assert!(entry.has_value(b"2") && !entry.has_value(b"1"));
        assert_eq!((entry.created, entry.changed), (StandbyRevision(3), StandbyRevision(9)));
        let volumes = KeyRange::prefix(b"/registry/persistentvolumes/");
        assert_eq!(waiting.within(&volumes).count(), 1);
        waiting.remove(b"/registry/persistentvolumes/a");
        assert_eq!((waiting.len(), waiting.within(&volumes).count()), (1, 0));
    }
}
