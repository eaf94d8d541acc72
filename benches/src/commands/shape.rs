//! Generates the contents of a cluster of real shape from a seed.
//!
//! Built-in objects have the fields that the commands read, with the tags of k8s.io/api.

use std::collections::HashMap;

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_sync_benches::data::Items;
use etcd_sync_core::object::encryption::{EncryptionConfig, Keyring};
use etcd_sync_core::object::lease::Lease;
use etcd_sync_core::object::wire::Message;
use etcd_sync_harness::data::{Object, Random};
use serde_json::{Map, Value, json};

pub const ENCRYPTION_CONFIG: &str = "apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers:
  - aescbc: {keys: [{name: bench, secret: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}]}
  - identity: {}
";

/// The contents of one unit, beside its CRD. The large shape has 1,000 units.
const NAMESPACES: usize = 5;
const APPLICATIONS: usize = 10;
const CUSTOM_OBJECTS: usize = 30;
const LEASES: usize = 3;
const HELM_SECRETS: usize = 2;

const REPLICAS: u64 = 10;
/// The numbers of environment variables for a Pod of 6 KB, and of properties for a CRD of 100 KB.
const POD_VARIABLES: usize = 94;
const CRD_PROPERTIES: usize = 750;
const HELM_SECRET_BYTES: usize = 48_000;
const HELM_VERSIONS: usize = 20;

/// The size of [`Group::Few`] and [`Group::Surplus`]. It is above the default of `--brake-resource-keys`.
const FEW: usize = 30;

/// Keys that are written or read together. A key can be in several groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Group {
    /// All synchronized keys, including those that wait.
    Scope,
    Waiting,
    Definitions,
    Pods,
    Leases,
    Helm,
    /// A twentieth of `Helm`.
    FirstHelmVersions,
    /// One object of each CRD.
    OneOfEachKind,
    /// All objects of one small resource.
    Few,
    /// A Deployment with its ReplicaSet and its Pods, which have their own node. Only the catalog's steps write them.
    Shop,
    /// Keys that the primary lacks.
    Surplus,
    /// Each cluster's own namespace `kube-system`, with a Secret that proves its encryption key.
    PrimarySystem,
    StandbySystem,
}

pub struct Shape {
    pub name: &'static str,
    groups: HashMap<Group, Items>,
}

impl Shape {
    /// The result depends only on the seed and the size, except for the IVs of the encrypted values.
    pub fn generate(name: &'static str, seed: u64, units: usize) -> Result<Shape> {
        let keyring = Keyring::new(&EncryptionConfig::parse(ENCRYPTION_CONFIG)?)?;
        let mut generator = Generator { random: Random::new(seed), keyring, groups: HashMap::new() };
        generator.fixed_objects()?;
        for unit in 0..units {
            generator.unit(unit)?;
        }
        generator.workload([&[Group::Shop]; 2], "few", "shop", "node-2");
        Ok(Shape { name, groups: generator.groups })
    }

    /// The keys of a group. Owners precede their dependents.
    pub fn items(&self, group: Group) -> &[(Bytes, Bytes)] {
        &self.groups[&group]
    }
}

const LIVE: &[Group] = &[Group::Scope];
const WAITING: &[Group] = &[Group::Scope, Group::Waiting];

struct Generator {
    random: Random,
    keyring: Keyring,
    groups: HashMap<Group, Items>,
}

impl Generator {
    fn fixed_objects(&mut self) -> Result<()> {
        for group in [Group::PrimarySystem, Group::StandbySystem] {
            self.namespace(&[group], "kube-system");
            let secret = self.object("v1", "Secret", "kube-system", "own");
            self.secret(&[group], &secret, 100)?;
        }
        self.definition("argoproj.io", "Application", "v1alpha1", 1);
        self.namespace(LIVE, "few");
        for number in 0..FEW {
            let name = format!("item-{number}");
            let policy = self.object("networking.k8s.io/v1", "NetworkPolicy", "few", &name);
            let spec = Message::default().bytes(1, "").bytes(4, "Ingress");
            self.built_in(&[Group::Scope, Group::Few], "networkpolicies", &policy, &spec, &Message::default());
            let settings = self.object("v1", "ConfigMap", "few", &name);
            let value = settings.protobuf(&mut self.random, 500);
            self.add(&[Group::Surplus], key("configmaps", &settings), value);
        }
        Ok(())
    }

    fn unit(&mut self, unit: usize) -> Result<()> {
        let namespaces = Vec::from_iter((0..NAMESPACES).map(|number| format!("team-{unit}-{number}")));
        for namespace in &namespaces {
            self.namespace(LIVE, namespace);
        }
        let api_group = format!("group-{unit}.example.com");
        self.definition(&api_group, "Widget", "v1", CRD_PROPERTIES);
        for number in 0..CUSTOM_OBJECTS {
            let namespace = self.random.pick(&namespaces);
            let widget = self.object(&format!("{api_group}/v1"), "Widget", namespace, &format!("widget-{number}"));
            let value = widget.json(&mut self.random, json!({}), 500);
            let groups = if number == 0 { &[Group::Scope, Group::OneOfEachKind] } else { LIVE };
            self.add(groups, key(&format!("{api_group}/widgets"), &widget), value);
        }
        for _ in 0..APPLICATIONS {
            let namespace = self.random.pick(&namespaces);
            let name = format!("web-{}", self.random.suffix(8));
            self.workload([LIVE, &[Group::Pods]], namespace, &name, "node-1");
            self.volume(namespace, &name);
            self.acting_objects(namespace, &name)?;
        }
        for namespace in &namespaces[..LEASES] {
            let lease = Lease {
                namespace: namespace.clone(),
                name: "operator".to_owned(),
                uid: self.random.uid(),
                holder: self.random.suffix(20),
                duration_seconds: Some(15),
                ..Lease::default()
            };
            self.add(&[Group::Leases], format!("/registry/leases/{namespace}/operator"), lease.encode());
        }
        for (number, namespace) in namespaces[..HELM_SECRETS].iter().enumerate() {
            let version = (unit * HELM_SECRETS + number) % HELM_VERSIONS + 1;
            let release = self.object("v1", "Secret", namespace, &format!("sh.helm.release.v1.web.v{version}"));
            let mut groups = vec![Group::Scope, Group::Helm];
            groups.extend((version == 1).then_some(Group::FirstHelmVersions));
            self.secret(&groups, &release, HELM_SECRET_BYTES)?;
        }
        Ok(())
    }

    /// Adds a ready Deployment with its ReplicaSet and its Pods.
    fn workload(&mut self, [owner_groups, pod_groups]: [&[Group]; 2], namespace: &str, name: &str, node: &str) {
        let template = Message::default().bytes(2, self.pod_spec(POD_VARIABLES / 4));
        let spec = Message::default().number(1, REPLICAS).bytes(3, template);
        let deployment = self.object("apps/v1", "Deployment", namespace, name);
        let status = Message::default().number(1, 1).number(2, REPLICAS).number(7, REPLICAS);
        self.built_in(owner_groups, "deployments", &deployment, &spec, &status);
        let set = self.object("apps/v1", "ReplicaSet", namespace, &format!("{name}-1")).owned_by(&deployment);
        let status = Message::default().number(1, REPLICAS).number(3, 1).number(4, REPLICAS);
        self.built_in(owner_groups, "replicasets", &set, &spec, &status);
        let spec = self.pod_spec(POD_VARIABLES).bytes(10, node);
        let status = Message::default().bytes(1, "Running").bytes(2, true_condition("Ready"));
        let mut labels = deployment.labels.clone();
        labels.push(("pod-template-hash".to_owned(), self.random.suffix(10)));
        for number in 0..REPLICAS {
            let mut pod = self.object("v1", "Pod", namespace, &format!("{name}-1-{number}")).owned_by(&set);
            pod.labels.clone_from(&labels);
            self.built_in(pod_groups, "pods", &pod, &spec, &status);
        }
    }

    /// Adds a bound claim, and its volume, which waits.
    fn volume(&mut self, namespace: &str, name: &str) {
        let mut claim = self.object("v1", "PersistentVolumeClaim", namespace, name);
        claim.annotations.push(("pv.kubernetes.io/bind-completed".to_owned(), "yes".to_owned()));
        let volume = self.object("v1", "PersistentVolume", "", &format!("pvc-{}", claim.uid));
        let bound = Message::default().bytes(1, "Bound");
        let spec = Message::default().bytes(1, "ReadWriteOnce").bytes(3, &volume.name);
        self.built_in(LIVE, "persistentvolumeclaims", &claim, &spec, &bound);
        let source = Message::default().bytes(22, Message::default().bytes(1, "csi.example.com").bytes(2, &volume.uid));
        let reference =
            Message::default().bytes(1, &claim.kind).bytes(2, namespace).bytes(3, name).bytes(4, &claim.uid);
        let spec = Message::default().bytes(2, source).bytes(4, reference).bytes(5, "Delete");
        self.built_in(WAITING, "persistentvolumes", &volume, &spec, &bound);
    }

    /// Adds four waiting objects: an autoscaler, a finished Job, and an Argo CD Application that owns a Secret.
    fn acting_objects(&mut self, namespace: &str, name: &str) -> Result<()> {
        let autoscaler = self.object("autoscaling/v2", "HorizontalPodAutoscaler", namespace, name);
        let target = Message::default().bytes(1, "Deployment").bytes(2, name).bytes(3, "apps/v1");
        let spec = Message::default().bytes(1, target).number(3, REPLICAS);
        self.built_in(WAITING, "horizontalpodautoscalers", &autoscaler, &spec, &Message::default());
        let job = self.object("batch/v1", "Job", namespace, name);
        let spec = Message::default().bytes(6, Message::default().bytes(2, self.pod_spec(POD_VARIABLES / 4)));
        self.built_in(WAITING, "jobs", &job, &spec, &Message::default().bytes(1, true_condition("Complete")));
        let application = self.object("argoproj.io/v1alpha1", "Application", namespace, name);
        let value = application.json(&mut self.random, json!({"project": "default"}), 1_500);
        self.add(WAITING, key("argoproj.io/applications", &application), value);
        let secret = self.object("v1", "Secret", namespace, name).owned_by(&application);
        self.secret(WAITING, &secret, 500)
    }

    fn definition(&mut self, group: &str, kind: &str, version: &str, properties: usize) {
        let plural = format!("{}s", kind.to_lowercase());
        let property = |number| {
            let text = format!(
                "This optional field sets a property of the object. It defaults to {}.",
                self.random.suffix(20)
            );
            (format!("field{number}"), json!({"type": "string", "description": text}))
        };
        let properties: Map<String, Value> = (0..properties).map(property).collect();
        let spec = json!({
            "group": group,
            "names": {"plural": plural, "kind": kind},
            "scope": "Namespaced",
            "versions": [{"name": version, "served": true, "storage": true}],
            "validation": {"openAPIV3Schema": {"type": "object", "properties": properties}},
        });
        let name = format!("{plural}.{group}");
        let definition = self.object("apiextensions.k8s.io/v1beta1", "CustomResourceDefinition", "", &name);
        let value = definition.json(&mut self.random, spec, 0);
        let key = key("apiextensions.k8s.io/customresourcedefinitions", &definition);
        self.add(&[Group::Scope, Group::Definitions], key, value);
    }

    fn namespace(&mut self, groups: &[Group], name: &str) {
        let namespace = self.object("v1", "Namespace", "", name);
        let spec = Message::default().bytes(1, "kubernetes");
        self.built_in(groups, "namespaces", &namespace, &spec, &Message::default().bytes(1, "Active"));
    }

    fn secret(&mut self, groups: &[Group], secret: &Object, bytes: usize) -> Result<()> {
        let key = key("secrets", secret);
        let plain = secret.protobuf(&mut self.random, bytes);
        let number = self.keyring.write_key("secrets", "").context("no key encrypts Secrets")?;
        let value = self.keyring.encrypt(number, key.as_bytes(), &plain).context("encrypt a Secret")?;
        self.add(groups, key, value);
        Ok(())
    }

    fn pod_spec(&mut self, variables: usize) -> Message {
        let mut container = Message::default().bytes(1, "web").bytes(2, "registry.example.com/web:1");
        for number in 0..variables {
            let value = format!("https://{}.internal.example.com/v1", self.random.suffix(8));
            container =
                container.bytes(7, Message::default().bytes(1, format!("SERVICE_URL_{number}")).bytes(2, value));
        }
        Message::default().bytes(2, container)
    }

    fn object(&mut self, api_version: &str, kind: &str, namespace: &str, name: &str) -> Object {
        Object::new(&mut self.random, api_version, kind, namespace, name)
    }

    fn built_in(&mut self, groups: &[Group], resource: &str, object: &Object, spec: &Message, status: &Message) {
        self.add(groups, key(resource, object), object.protobuf_with(&[(2, spec.as_ref()), (3, status.as_ref())]));
    }

    fn add(&mut self, groups: &[Group], key: String, value: impl Into<Bytes>) {
        let item = (Bytes::from(key), value.into());
        for group in groups {
            self.groups.entry(*group).or_default().push(item.clone());
        }
    }
}

fn key(resource: &str, object: &Object) -> String {
    let Object { namespace, name, .. } = object;
    let separator = if namespace.is_empty() { "" } else { "/" };
    format!("/registry/{resource}/{namespace}{separator}{name}")
}

fn true_condition(name: &str) -> Message {
    Message::default().bytes(1, name).bytes(2, "True")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hundredth_of_the_large_shape_has_the_documented_counts_and_sizes() -> Result<()> {
        let shape = Shape::generate("large", 1, 10)?;
        let groups = [Group::Pods, Group::Waiting, Group::Leases, Group::Helm, Group::FirstHelmVersions];
        assert_eq!(groups.map(|group| shape.items(group).len()), [1_000, 500, 30, 20, 1]);
        let largest = |group| shape.items(group).iter().map(|(_, value)| value.len()).max().unwrap_or(0);
        assert!((5_700..6_300).contains(&largest(Group::Pods)), "{}", largest(Group::Pods));
        assert!((95_000..105_000).contains(&largest(Group::Scope)), "{}", largest(Group::Scope));
        Ok(())
    }
}
