//! Runs the pure planner on objects in memory, so that tests can stop it after every write.

use std::collections::BTreeMap;

use etcd_sync_fleet_api::apps::{Feed, Raw};
use etcd_sync_fleet_core::distribution::planner::{Action, Change, Cluster, Input, Metadata, Source, plan};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::objects::{chart, config_map, manifest, subscription, with};

/// The kind, the namespace and the name of an object.
pub type Key<'a> = [&'a str; 3];

pub const SUBSCRIPTION: Key = ["Subscription", "default", "app"];
pub const CHART: Key = ["HelmChart", "default", "web"];
pub const MANIFEST: Key = ["Manifest", "clusternet-reserved", "configmaps.shop.one"];
pub const CLUSTER: Key = ["ManagedCluster", "a", "child"];
pub const BASE: Key = ["Base", "a", "app"];
pub const GENERIC: Key = ["Description", "a", "app-generic"];
pub const RELEASE: Key = ["HelmRelease", "a", "app-helm-default-web"];

#[derive(Clone, Default)]
pub struct Simulation {
    pub objects: BTreeMap<[String; 3], Value>,
    /// The contents of the children: a ConfigMap, or the values of a release, by `cluster/name`.
    pub children: BTreeMap<String, Value>,
    /// The keys that were ever removed from `children`.
    pub removed: Vec<String>,
    pub events: Vec<String>,
    created: u64,
}

pub fn web() -> Value {
    chart("https://charts.example.com")
}

pub fn cluster(namespace: &str) -> Value {
    json!({"kind": "ManagedCluster", "metadata": {"namespace": namespace, "name": "child", "labels": {"tier": "edge"}}})
}

impl Simulation {
    /// A new Subscription of the ConfigMaps `one` and `two` and the chart `web`, for the clusters `a` and `b`.
    pub fn new() -> Simulation {
        let (mut simulation, one, two) = (Simulation::default(), config_map("one"), config_map("two"));
        let subscription = subscription("default", &[&one, &two, &web()]);
        for object in [cluster("a"), cluster("b"), manifest(&one), manifest(&two), web(), subscription] {
            simulation.create(object);
        }
        simulation
    }

    pub fn deployed() -> Simulation {
        let mut simulation = Simulation::new();
        assert_eq!(simulation.settle().get(SUBSCRIPTION)["status"]["completedReleases"], 2);
        assert_eq!(simulation.children.len(), 6);
        simulation
    }

    pub fn get(&self, key: Key) -> &Value {
        self.objects.get(&key.map(str::to_owned)).unwrap_or(&Value::Null)
    }

    pub fn reason(&self, key: Key) -> &str {
        self.get(key)["status"]["reason"].as_str().unwrap_or_default()
    }

    /// Stores an object with a new UID, in place of any other of that name.
    pub fn create(&mut self, object: Value) -> &mut Self {
        self.created += 1;
        let Feed { kind, namespace, name, .. } = Feed::of(&object);
        let metadata = json!({"metadata": {"uid": self.created.to_string(), "generation": 1}});
        self.objects.insert([kind, namespace, name], with(&object, metadata));
        self
    }

    pub fn patch(&mut self, key: Key, patch: Value) -> &mut Self {
        self.update(key, with(self.get(key), patch))
    }

    /// Deletes an object, subject to its finalizers.
    pub fn delete(&mut self, key: Key) -> &mut Self {
        self.patch(key, json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}))
    }

    /// Removes an object without a trace, as a failover can.
    pub fn lose(&mut self, key: Key) -> &mut Self {
        self.objects.remove(&key.map(str::to_owned)).expect("the object exists");
        self
    }

    /// Runs the planner and the deployers until nothing changes.
    pub fn settle(&mut self) -> &mut Self {
        assert!(self.run(200) < 200, "the planner does not stop writing");
        self
    }

    /// Makes at most `limit` writes, and returns their number.
    pub fn run(&mut self, limit: usize) -> usize {
        let mut writes = 0;
        loop {
            self.deploy();
            match self.step(limit - writes) {
                0 => return writes,
                more => writes += more,
            }
        }
    }

    /// Makes the first writes of one plan, without the deployers.
    pub fn step(&mut self, limit: usize) -> usize {
        let input = self.input();
        let plan = plan(&input);
        let status = input.subscription.and_then(|subscription| plan.report.action(&subscription));
        let actions = plan.finalizer.into_iter().chain(plan.clusters.into_values().flatten()).chain(status);
        let actions = Vec::from_iter(actions.take(limit));
        actions.iter().for_each(|action| self.write(action));
        actions.len()
    }

    fn write(&mut self, Action { kind, metadata, change, events }: &Action) {
        let kind = format!("{kind:?}");
        let key = [kind.as_str(), &metadata.namespace, &metadata.name];
        self.events.extend(events.iter().map(|event| format!("{}: {}", event.reason, event.message)));
        match change {
            Change::Put(content) if metadata.uid.is_empty() => {
                assert!(self.get(key).is_null(), "{key:?} exists");
                self.create(content.object(metadata))
            }
            Change::Put(content) => {
                self.update(key, with(&content.object(metadata), json!({"status": self.get(key)["status"]})))
            }
            Change::Patch(patch) => self.patch(key, patch.clone()),
            Change::Status(_) if self.get(key).is_null() => self,
            Change::Status(status) => self.patch(key, json!({"status": status})),
            Change::Delete => self.delete(key),
        };
    }

    fn update(&mut self, key: Key, mut new: Value) -> &mut Self {
        let metadata: Metadata = parse(&new["metadata"]);
        if metadata.deletion_timestamp.is_some() && metadata.finalizers.is_empty() {
            return self.lose(key);
        }
        new["metadata"]["generation"] = json!(metadata.generation + i64::from(self.get(key)["spec"] != new["spec"]));
        self.objects.insert(key.map(str::to_owned), new).expect("the object exists");
        self
    }

    fn deploy(&mut self) {
        for ([kind, namespace, _], object) in &mut self.objects {
            let (spec, decode) = (&object["spec"], |raw| parse::<Raw>(raw).parse::<Value>().unwrap());
            let (contents, phases) = match kind.as_str() {
                "HelmRelease" => {
                    (vec![(parse(&spec["releaseName"]), decode(&spec["overrides"]))], ["deployed", "uninstalled"])
                }
                "Description" if spec["deployer"] == "Generic" => {
                    let objects = spec["raw"].as_array().into_iter().flatten().map(decode);
                    (objects.map(|object| (Feed::of(&object).name, object)).collect(), ["Success", "Uninstalled"])
                }
                _ => continue,
            };
            let uninstall = spec["uninstall"] == true;
            let wanted =
                contents.into_iter().filter(|_| !uninstall).map(|(name, value)| (format!("{namespace}/{name}"), value));
            let wanted = BTreeMap::from_iter(wanted);
            for old in parse::<Option<Vec<String>>>(&object["status"]["deployed"]).unwrap_or_default() {
                if !wanted.contains_key(&old) {
                    self.children.remove(&old);
                    self.removed.push(old);
                }
            }
            object["status"] = json!({
                "phase": phases[usize::from(uninstall)],
                "observedGeneration": object["metadata"]["generation"],
                "deployed": Vec::from_iter(wanted.keys()),
            });
            self.children.extend(wanted);
        }
    }

    pub fn input(&self) -> Input {
        let mut input = Input::default();
        let source = |object: &Value| Source { feed: Feed::of(object), objects: vec![object.clone()] };
        for ([kind, namespace, _], object) in &self.objects {
            let (metadata, installed): (Metadata, _) =
                (parse(&object["metadata"]), input.installed.entry(namespace.clone()));
            match kind.as_str() {
                "Subscription" => input.subscription = parse(object),
                "Manifest" => input.sources.push(source(&object["template"])),
                "HelmChart" => input.sources.push(source(object)),
                "Globalization" | "Localization" => input.overrides.insert(0, parse(object)),
                "Base" => installed.or_default().base = parse(object),
                "Description" => installed.or_default().descriptions.push(parse(object)),
                "HelmRelease" => installed.or_default().releases.push(parse(object)),
                "Secret" if namespace != "default" => installed.or_default().secrets.push(parse(object)),
                "Secret" => _ = input.secrets.insert(metadata.reference(), Some(object["data"].clone())),
                _ => {
                    let (Metadata { name, uid, labels, .. }, pulls) = (metadata, object["spec"]["syncMode"] != "Push");
                    input.clusters.insert(namespace.clone(), Cluster { name, uid, labels, pulls });
                }
            }
        }
        input
    }
}

fn parse<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).unwrap()
}
