//! The catalog's data set: applications in Kubernetes' protobuf encoding, the same ones in every run.

use bytes::Bytes;
use etcd_sync_benches::data::Items;
use etcd_sync_harness::data::Random;
use prost::encoding::{bytes as length_delimited, int64};

/// An application is a Deployment, its ReplicaSet, its pods, a ConfigMap and an Event.
const APPLICATION_OBJECTS: usize = APPLICATION_PODS + 4;
const APPLICATION_PODS: usize = 16;
/// The number of applications in a release. Their Deployments share one controller.
const APPLICATIONS_PER_RELEASE: usize = 5;
const NAMESPACES: usize = 200;
const PODS_PER_NODE: usize = 100;
/// The number of values of the label `team`, each of which is spread over all namespaces.
const TEAMS: usize = 499;

/// The stored objects, and the values to search for.
pub struct Workload {
    pub items: Items,
    pub pods: usize,
    /// The application in the middle of the data set, whose names the searches use.
    pub sample: Application,
}

/// The names that an application's objects share.
#[derive(Clone, Default)]
pub struct Application {
    pub name: String,
    namespace: String,
    pub team: String,
    /// The node of its first pod.
    pub node: String,
    pub replica_set_uid: String,
    /// The UID of its Deployment's controller, which is not stored.
    pub release_uid: String,
    labels: Vec<(&'static str, String)>,
    created: i64,
    /// The number of environment variables in its pods.
    variables: usize,
}

/// A protobuf message.
#[derive(Clone, Default)]
struct Message(Vec<u8>);

/// An object's type, name and UID.
#[derive(Clone, Copy)]
struct Identity<'a> {
    api_version: &'a str,
    kind: &'a str,
    name: &'a str,
    uid: &'a str,
}

impl Workload {
    /// Generates `objects` objects, of which 80% are pods.
    pub fn new(objects: usize, has_labels: bool) -> Workload {
        Workload::generate(objects, has_labels, 0)
    }

    /// Generates 25,000 pods of about 4 KB as JSON, with their applications.
    pub fn with_large_pods() -> Workload {
        Workload::generate(25_000_usize.div_ceil(APPLICATION_PODS) * APPLICATION_OBJECTS, true, 40)
    }

    fn generate(objects: usize, has_labels: bool, variables: usize) -> Workload {
        let mut random = Random::new(47);
        let applications = objects / APPLICATION_OBJECTS;
        let pods = applications * APPLICATION_PODS;
        let mut workload = Workload { items: Vec::with_capacity(objects), pods, sample: Application::default() };
        let mut release_uid = String::new();
        for number in 0..applications {
            if number % APPLICATIONS_PER_RELEASE == 0 {
                release_uid = random.uid();
            }
            let mut application = Application { variables, ..Application::new(&mut random, number, &release_uid) };
            if !has_labels {
                application.labels.clear();
            }
            let nodes: Vec<_> =
                (0..APPLICATION_PODS).map(|_| format!("node-{:05}", random.range(0..pods / PODS_PER_NODE))).collect();
            application.node.clone_from(&nodes[0]);
            workload.items.extend(application.objects(&mut random, &nodes));
            if number == applications / 2 {
                workload.sample = application;
            }
        }
        workload
    }
}

/// Generates ConfigMaps that are in the synchronizer's scope.
pub fn config_maps(count: usize) -> Items {
    let mut random = Random::new(48);
    (0..count).map(|number| Application::new(&mut random, number, "").config_map(&mut random)).collect()
}

impl Application {
    fn new(random: &mut Random, number: usize, release_uid: &str) -> Application {
        let name = format!("{}-{}", random.pick(&["api", "cache", "queue", "shop", "web"]), random.suffix(8));
        let team = format!("team-{}", number % TEAMS);
        let tier = random.pick(&["backend", "batch", "frontend"]).to_string();
        Application {
            labels: vec![("app.kubernetes.io/name", name.clone()), ("team", team.clone()), ("tier", tier)],
            name,
            namespace: format!("project-{:03}", number / APPLICATIONS_PER_RELEASE % NAMESPACES),
            team,
            node: String::new(),
            replica_set_uid: random.uid(),
            release_uid: release_uid.to_owned(),
            created: 1_750_000_000 + 60 * number as i64,
            variables: 0,
        }
    }

    fn objects(&self, random: &mut Random, nodes: &[String]) -> Items {
        let uid = random.uid();
        let set_name = format!("{}-{}", self.name, random.suffix(10));
        let release = Identity { api_version: "example.com/v1", kind: "Release", name: "main", uid: &self.release_uid };
        let deployment = Identity { api_version: "apps/v1", kind: "Deployment", name: &self.name, uid: &uid };
        let set = Identity { kind: "ReplicaSet", name: &set_name, uid: &self.replica_set_uid, ..deployment };

        let port = Message::default().number(3, 8080).field(4, "TCP");
        let image = format!("example.com/{}:{}", self.name, random.suffix(7));
        let container = Message::default().field(1, "app").field(2, image).field(6, port).field(14, "IfNotPresent");
        let container = (0..self.variables).fold(container, |container, number| {
            container.field(7, Message::default().field(1, format!("SETTING_{number:02}")).field(2, random.suffix(42)))
        });
        let pod_spec = Message::default().field(2, container).field(3, "Always").number(4, 30).field(6, "ClusterFirst");
        let template = Message::default().field(1, self.append_labels(Message::default(), 11)).field(2, &pod_spec);
        let spec = Message::default().number(1, nodes.len() as i64).field(2, self.append_labels(Message::default(), 1));
        let controller = Message::default().field(2, spec.field(3, template));

        let mut items = vec![
            self.encode_object(deployment, Some(release), &controller),
            self.encode_object(set, Some(deployment), &controller),
            self.config_map(random),
            self.event(random, set),
        ];
        for node in nodes {
            let name = format!("{set_name}-{}", random.suffix(5));
            let uid = random.uid();
            let ready = Message::default().field(1, "Ready").field(2, "True").field(4, self.time());
            let address = format!("10.{}.{}.{}", random.range(0..256), random.range(0..256), random.range(1..255));
            let status = Message::default().field(1, "Running").field(2, ready).field(6, address).field(7, self.time());
            let body = Message::default().field(2, pod_spec.clone().field(10, node)).field(3, status);
            items.push(self.encode_object(
                Identity { api_version: "v1", kind: "Pod", name: &name, uid: &uid },
                Some(set),
                &body,
            ));
        }
        items
    }

    fn config_map(&self, random: &mut Random) -> (Bytes, Bytes) {
        let entry = Message::default().field(1, "settings").field(2, random.text(700));
        let identity = Identity { api_version: "v1", kind: "ConfigMap", name: &self.name, uid: &random.uid() };
        self.encode_object(identity, None, &Message::default().field(2, entry))
    }

    fn event(&self, random: &mut Random, about: Identity<'_>) -> (Bytes, Bytes) {
        let involved =
            Message::default().field(1, about.kind).field(2, &self.namespace).field(3, about.name).field(4, about.uid);
        let body = Message::default().field(2, involved).field(3, "SuccessfulCreate").field(4, random.text(200));
        let name = format!("{}.{:016x}", about.name, random.bits());
        let uid = random.uid();
        let identity = Identity { api_version: "v1", kind: "Event", name: &name, uid: &uid };
        self.encode_object(
            identity,
            None,
            &body.field(6, self.time()).field(7, self.time()).number(8, 1).field(9, "Normal"),
        )
    }

    /// An object's key and value. `body` has the fields after the metadata.
    fn encode_object(&self, object: Identity<'_>, owner: Option<Identity<'_>>, body: &Message) -> (Bytes, Bytes) {
        let metadata = Message::default().field(1, object.name).field(3, &self.namespace).field(5, object.uid);
        let mut metadata = self.append_labels(metadata.field(8, self.time()), 11);
        if let Some(Identity { api_version, kind, name, uid }) = owner {
            let reference = Message::default().field(1, kind).field(3, name).field(4, uid).field(5, api_version);
            metadata = metadata.field(13, reference.number(6, 1).number(7, 1));
        }
        let raw = [Message::default().field(1, metadata).as_ref(), body.as_ref()].concat();
        let type_meta = Message::default().field(1, object.api_version).field(2, object.kind);
        let value = [b"k8s\0", Message::default().field(1, type_meta).field(2, raw).as_ref()].concat();
        (format!("/registry/{}s/{}/{}", object.kind.to_lowercase(), self.namespace, object.name).into(), value.into())
    }

    fn append_labels(&self, message: Message, tag: u32) -> Message {
        let entries = self.labels.iter().map(|(name, value)| Message::default().field(1, name).field(2, value));
        entries.fold(message, |message, entry| message.field(tag, entry))
    }

    fn time(&self) -> Message {
        Message::default().number(1, self.created)
    }
}

impl Message {
    fn field(mut self, tag: u32, content: impl AsRef<[u8]>) -> Message {
        length_delimited::encode(tag, &content.as_ref().to_vec(), &mut self.0);
        self
    }

    fn number(mut self, tag: u32, value: i64) -> Message {
        int64::encode(tag, &value, &mut self.0);
        self
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
