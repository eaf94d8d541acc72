//! Simulated deployers. They apply immediately, and use the production logic to decide on deletions.

use etcd_sync_fleet_api::apps::{Claims, Feed, Raw, Reference};
use etcd_sync_fleet_core::distribution::deploy::deletion::{
    Candidate, Completeness, Decision, Dependent, Holder, LiveObject, Removal, State, Step, decide,
};
use etcd_sync_fleet_core::distribution::deploy::objects::used_by;
use etcd_sync_fleet_core::distribution::names::OWNED_BY_ANNOTATION;
use etcd_sync_fleet_core::distribution::planner::{Metadata, Origin};
use serde_json::{Value, json};

use super::objects::{config_map, with};
use super::simulation::{Simulation, parse};

/// An object that a deployer deleted, directly or by deleting its Namespace or CRD.
#[derive(Clone, Debug)]
pub struct Deletion {
    pub subscription: String,
    pub cluster: String,
    pub object: Feed,
}

/// Whether `container` is the Namespace or the CRD of `object`.
pub fn contains(container: &Feed, object: &Feed) -> bool {
    (container.kind == "Namespace" && container.name == object.namespace)
        || (container.kind == "CustomResourceDefinition" && container.name.ends_with(&format!("s.{}", object.group())))
}

/// The objects of a Description or a release. A simulated release has a ConfigMap named after it, and the objects in
/// the Helm value `objects`.
pub fn contents(stored: &Value) -> Vec<Value> {
    let (spec, decode) = (&stored["spec"], |raw: &Value| parse::<Raw>(raw).parse::<Value>().unwrap());
    match spec["releaseName"].as_str() {
        _ if spec["uninstall"] == true => Vec::new(),
        None => spec["raw"].as_array().into_iter().flatten().map(decode).collect(),
        Some(name) => {
            let more: Option<Vec<Value>> = parse(&decode(&spec["overrides"])["objects"]);
            [config_map(name)].into_iter().chain(more.unwrap_or_default()).collect()
        }
    }
}

pub fn is_confirmed(stored: &Value) -> bool {
    stored["status"]["observedGeneration"] == stored["metadata"]["generation"]
}

impl Simulation {
    /// The generic Descriptions and the HelmReleases.
    pub fn deployables(&self) -> impl Iterator<Item = &Value> {
        self.objects.values().filter(|it| it["kind"] == "HelmRelease" || it["spec"]["deployer"] == "Generic")
    }

    /// Runs all deployers until each is finished or waits for the hub.
    pub fn deploy(&mut self) {
        loop {
            let is_due = |stored: &Value| !is_confirmed(stored) || stored["status"]["phase"] == "Failure";
            let due = Vec::from_iter(self.deployables().filter(|it| is_due(it) && !self.is_silent(it)).cloned());
            let before = self.removed.len();
            if due.iter().filter(|stored| self.reconcile(stored)).count() == 0 && self.removed.len() == before {
                return self.observe();
            }
        }
    }

    /// Reconciles a Description or HelmRelease once, and returns whether it is complete.
    pub fn reconcile(&mut self, stored: &Value) -> bool {
        let (metadata, remover): (Metadata, _) = (parse(&stored["metadata"]), self.holder(stored));
        let (cluster, mut tracked) = (&metadata.namespace, remover.wanted.clone());
        let is_refusing =
            remover.release.is_none() && self.observers.as_ref().is_some_and(|it| it.refusing.contains(cluster));
        let (refused, accepted): (Vec<_>, Vec<_>) =
            contents(stored).into_iter().partition(|object| is_refusing && object["kind"] == "ConfigMap");
        accepted.iter().for_each(|object| self.apply(&metadata, &remover, stored, object));
        self.observers.iter_mut().for_each(|observers| observers.on_applied(cluster, stored));
        if !refused.is_empty() {
            tracked.extend(remover.removed);
            let status = json!({
                "phase": "Failure", "isTemporary": true, "observedGeneration": metadata.generation, "manifestStatuses": tracked,
            });
            self.patch(["Description", cluster, &metadata.name], json!({"status": status}));
            return false;
        }
        let waiting = if remover.removed.is_empty() { Vec::new() } else { self.remove(&metadata, stored) };
        tracked.extend(waiting.iter().cloned());

        let (is_uninstall, mut status) = (stored["spec"]["uninstall"] == true, json!({}));
        let phases = if let Some(release) = &remover.release {
            if !(is_uninstall && self.is_release_wanted(&metadata, release)) {
                self.releases.insert((cluster.clone(), release.clone()), tracked);
            }
            ["deployed", "uninstalled"]
        } else {
            status["manifestStatuses"] = json!(tracked);
            ["Success", "Uninstalled"]
        };
        if waiting.is_empty() {
            status["phase"] = json!(phases[usize::from(is_uninstall)]);
            status["observedGeneration"] = json!(metadata.generation);
        }
        self.patch([stored["kind"].as_str().unwrap(), cluster, &metadata.name], json!({"status": status}));
        waiting.is_empty()
    }

    fn apply(&mut self, Metadata { namespace, name, .. }: &Metadata, holder: &Holder, stored: &Value, object: &Value) {
        let (id, owner) = (Feed::of(object), json!({OWNED_BY_ANNOTATION: format!("{namespace}.{name}")}));
        let (key, mut shown) = (format!("{namespace}/{}", id.name), object.clone());
        let mut live = self.live.get(&key).cloned();
        let annotations = match &holder.release {
            Some(Reference { namespace, name }) => {
                if *name == id.name {
                    shown = parse::<Raw>(&stored["spec"]["overrides"]).parse().unwrap();
                }
                json!({"meta.helm.sh/release-namespace": namespace, "meta.helm.sh/release-name": name})
            }
            None if live.is_none() => owner,
            None => json!({}),
        };
        let live = with(live.get_or_insert_with(|| object.clone()), json!({"metadata": {"annotations": annotations}}));
        self.live.insert(key.clone(), live);
        self.children.insert(key, shown);
    }

    /// Deletes the objects that are no longer wanted, and returns those whose deletion is deferred.
    fn remove(&mut self, metadata: &Metadata, stored: &Value) -> Vec<Feed> {
        let (cluster, claims, remover) = (&metadata.namespace, Claims::of(&metadata.annotations), self.holder(stored));
        let step = match (&remover.release, remover.state) {
            _ if claims.is_pending || claims.is_truncated => return remover.removed,
            (None, _) => Step::Prune,
            (Some(_), State::Wanted) => Step::Upgrade,
            (Some(release), _) if self.is_release_wanted(metadata, release) => return Vec::new(),
            (Some(_), _) => Step::Uninstall,
        };
        let unfinished = self.neighbors(metadata).filter(|it| !(is_confirmed(it) && it["spec"]["uninstall"] == true));
        let others = unfinished.map(|other| self.holder(other)).chain(Holder::of_claims(&claims));
        let others = others.filter(|other| other.release.is_none() || other.release != remover.release);
        let (others, subscription) = (others.collect(), remover.subscription.clone().unwrap().name);
        let all = self.live.iter().filter(|(key, _)| key.starts_with(&format!("{cluster}/")));
        let all = Vec::from_iter(all.map(|(_, object)| LiveObject::of(Feed::of(object), object)));
        let candidate = |live: &LiveObject| {
            let inside = all.iter().filter(|other| contains(&live.id, &other.id));
            let inside =
                inside.map(|it| Dependent { object: it.clone(), root: Some(it.clone()), ..Dependent::default() });
            Candidate {
                live: live.clone(),
                dependents: Some(inside.chain(self.pod_using(cluster, &live.id)).collect()),
            }
        };
        let candidates = Vec::from_iter(all.iter().filter(|live| remover.removed.contains(&live.id)).map(candidate));
        let removal = Removal { namespace: cluster.clone(), step, remover, others, ..Removal::default() };
        let mut waiting = Vec::new();
        for (decision, Candidate { live, dependents }) in decide(&removal, &candidates).into_iter().zip(candidates) {
            match decision {
                Decision::Keep(_) => {}
                Decision::Wait(_) => waiting.push(live.id),
                Decision::Delete => {
                    for object in dependents.into_iter().flatten().map(|it| it.object.id).chain([live.id]) {
                        self.destroy(Deletion { subscription: subscription.clone(), cluster: cluster.clone(), object });
                    }
                }
            }
        }
        waiting
    }

    /// The serving pod of a cluster, if it uses this object.
    pub fn pod_using(&self, cluster: &str, object: &Feed) -> Option<Dependent> {
        let workload = self.observers.as_ref()?.serving.get(cluster)?;
        let root = LiveObject::of(Feed::of(workload), workload);
        let pod =
            LiveObject { id: Feed { api_version: "v1".into(), kind: "Pod".into(), ..root.id.clone() }, ..root.clone() };
        used_by(workload, "shop").contains(object).then(|| Dependent {
            object: pod,
            root: Some(root),
            ..Dependent::default()
        })
    }

    fn destroy(&mut self, deletion: Deletion) {
        let key = format!("{}/{}", deletion.cluster, deletion.object.name);
        if self.live.remove(&key).and(self.children.remove(&key)).is_some() {
            self.removed.push(key);
            self.deletions.push(deletion);
        }
    }

    fn holder(&self, stored: &Value) -> Holder {
        let (metadata, release): (Metadata, _) = (parse(&stored["metadata"]), release_of(stored));
        let wanted = Vec::from_iter(contents(stored).iter().map(Feed::of));
        let mut removed = match &release {
            Some(release) => self.releases.get(&(metadata.namespace, release.clone())).cloned(),
            None => parse(&stored["status"]["manifestStatuses"]),
        }
        .unwrap_or_default();
        removed.retain(|old| !wanted.contains(old));
        let is_uninstalling = release.is_some() && stored["spec"]["uninstall"] == true;
        let state = if is_uninstalling { State::Uninstalling } else { State::Wanted };
        let is_pending = release.is_some() && state == State::Wanted && stored["status"]["phase"].is_null();
        let completeness = if is_pending { Completeness::Pending } else { Completeness::Complete };
        let subscription = Origin::of(&metadata.annotations).map(|origin| origin.subscription);
        Holder { name: metadata.name, subscription, release, state, completeness, wanted, removed, ..Holder::default() }
    }

    fn neighbors<'a>(&'a self, of: &'a Metadata) -> impl Iterator<Item = &'a Value> {
        self.deployables().filter(|it| it["metadata"]["namespace"] == of.namespace && it["metadata"]["name"] != of.name)
    }

    fn is_release_wanted(&self, metadata: &Metadata, release: &Reference) -> bool {
        let wants = |other: &Value| other["spec"]["uninstall"] != true && release_of(other).as_ref() == Some(release);
        self.neighbors(metadata).any(wants) || Claims::of(&metadata.annotations).releases.contains(release)
    }
}

fn release_of(stored: &Value) -> Option<Reference> {
    let (spec, name) = (&stored["spec"], stored["spec"]["releaseName"].as_str()?.to_owned());
    Some(Reference { namespace: parse(&spec["targetNamespace"]), name })
}
