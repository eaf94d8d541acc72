//! Random objects that vary every field that a table shows, and selectable fields.

use etcd_sync_catalog_core::query::format_time;
use etcd_sync_harness::data::Random;
use serde_json::{Value, json};

pub struct States {
    random: Random,
    now_ms: i64,
}

/// One of the JSON values, at random.
macro_rules! pick {
    ($states:expr, $($values:tt)+) => {{
        let values = json!([$($values)+]);
        $states.pick(values)
    }};
}
pub(super) use pick;

impl States {
    pub fn new(seed: u64, now_ms: i64) -> States {
        States { random: Random::new(seed), now_ms }
    }

    /// An object without `apiVersion` and name.
    pub fn object(&mut self, kind: &str) -> Value {
        let mut object = match kind {
            "Pod" => self.pod(),
            "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" => self.workload(),
            "Job" => self.job(),
            "CronJob" => self.cron_job(),
            "Service" => self.service(),
            "Ingress" => self.ingress(),
            "Node" => self.node(),
            "PersistentVolumeClaim" => self.claim(),
            "Event" => self.event(),
            "Namespace" => json!({"status": {"phase": pick!(self, "Active", "Terminating")}}),
            "ConfigMap" => json!({"data": self.labels(), "binaryData": pick!(self, null, {"binary": "AA=="})}),
            _ => self.other(kind),
        };
        object["kind"] = kind.into();
        object["metadata"]["creationTimestamp"] = self.time();
        object["metadata"]["deletionTimestamp"] = pick!(self, null, null, null, null, self.time());
        object
    }

    fn pod(&mut self) -> Value {
        let (init_count, count) = (self.below(3), 1 + self.below(3));
        let init =
            self.list(init_count, |s, i| json!({"name": format!("c{i}"), "restartPolicy": pick!(s, null, "Always")}));
        let gates = pick!(self, null, [{"conditionType": "Ready"}, {"conditionType": "Initialized"}]);
        let mut conditions = self.conditions(&["Ready", "Initialized"]);
        conditions
            .push(json!({"type": "PodScheduled", "status": "False", "reason": pick!(self, "", "", "SchedulingGated")}));
        let reported = if self.below(4) == 0 { 0 } else { count };
        json!({
            "spec": {"initContainers": init, "containers": self.containers(count), "readinessGates": gates,
                "nodeName": pick!(self, "", "n1"), "hostNetwork": pick!(self, false, true), "serviceAccountName": pick!(self, "", "web")},
            "status": {
                "phase": pick!(self, "Pending", "Running", "Running", "Succeeded", "Failed"),
                "reason": pick!(self, "", "", "", "Evicted", "NodeLost"),
                "conditions": conditions,
                "initContainerStatuses": self.list(init_count, States::container_status),
                "containerStatuses": self.list(reported, States::container_status),
                "podIPs": pick!(self, null, [{"ip": "10.1.0.1"}, {"ip": "fd00::1"}]),
                "nominatedNodeName": pick!(self, "", "n2"),
            },
        })
    }

    fn container_status(&mut self, index: usize) -> Value {
        let state = pick!(self, {}, {"running": {}}, {"running": {}}, {"running": {}},
            {"waiting": {"reason": pick!(self, "", "PodInitializing", "CrashLoopBackOff")}},
            {"terminated": {"exitCode": 0, "reason": "Completed"}}, {"terminated": {"exitCode": 0, "reason": "Completed"}},
            {"terminated": {"exitCode": self.below(3), "signal": pick!(self, 0, 9), "reason": pick!(self, "", "Error")}});
        let last = pick!(self, {}, {"terminated": {"finishedAt": pick!(self, null, self.time(), self.time())}});
        json!({"name": format!("c{index}"), "state": state, "lastState": last, "restartCount": self.below(3),
            "ready": pick!(self, true, true, false), "started": pick!(self, null, true, true, false)})
    }

    /// Builds a random workload with the fields of all workload kinds. The API server ignores those that do not apply.
    pub fn workload(&mut self) -> Value {
        let expressions = json!([{"key": "z", "operator": "NotIn", "values": ["2", "1"]}, {"key": "a", "operator": "Exists"},
            {"key": "b", "operator": "In", "values": ["x"]}, {"key": "y", "operator": "DoesNotExist"}]);
        let selector = json!({"matchLabels": self.labels(), "matchExpressions": pick!(self, null, expressions)});
        let count = 1 + self.below(3);
        let template = json!({"spec": {"containers": self.containers(count), "nodeSelector": self.labels()}});
        let counts = [
            "replicas",
            "readyReplicas",
            "updatedReplicas",
            "availableReplicas",
            "desiredNumberScheduled",
            "currentNumberScheduled",
            "numberReady",
            "updatedNumberScheduled",
            "numberAvailable",
            "succeeded",
        ];
        let status: Value = counts.into_iter().map(|name| (name, self.below(5))).collect();
        json!({"spec": {"replicas": self.below(5), "selector": pick!(self, null, selector, selector), "template": template}, "status": status})
    }

    fn job(&mut self) -> Value {
        let mut job = self.workload();
        job["spec"]["completions"] = pick!(self, null, null, 0, 3);
        job["spec"]["parallelism"] = pick!(self, null, 1, 4);
        job["status"]["startTime"] = pick!(self, null, self.time(), self.time());
        job["status"]["completionTime"] = pick!(self, null, self.time());
        job["status"]["conditions"] =
            self.conditions(&["Complete", "Failed", "Suspended", "FailureTarget", "SuccessCriteriaMet"]).into();
        job
    }

    fn cron_job(&mut self) -> Value {
        json!({
            "spec": {"schedule": "*/5 * * * *", "timeZone": pick!(self, null, "Etc/UTC"), "suspend": pick!(self, null, true),
                "jobTemplate": {"spec": self.workload()["spec"]}},
            "status": {"active": pick!(self, null, [{"name": "a"}, {"name": "b"}]), "lastScheduleTime": pick!(self, null, self.time())},
        })
    }

    fn service(&mut self) -> Value {
        let ports =
            pick!(self, null, [{"port": 80}], [{"port": 53, "protocol": "UDP", "nodePort": 30053}, {"port": 443}]);
        json!({
            "spec": {"type": pick!(self, "ClusterIP", "NodePort", "LoadBalancer", "LoadBalancer", "ExternalName"),
                "clusterIP": pick!(self, "", "None", "10.0.0.9"), "externalName": "db.example.com", "ports": ports,
                "externalIPs": pick!(self, null, ["192.0.2.9", "192.0.2.1"]), "selector": self.labels()},
            "status": self.load_balancer(),
        })
    }

    fn ingress(&mut self) -> Value {
        let count = self.below(7);
        let rules =
            self.list(count, |s, i| json!({"host": pick!(s, "", format!("h{i}.example.com"), "*.example.com")}));
        let spec =
            json!({"ingressClassName": pick!(self, null, "nginx"), "rules": rules, "tls": pick!(self, null, [{}])});
        json!({"spec": spec, "status": self.load_balancer()})
    }

    fn load_balancer(&mut self) -> Value {
        let count = self.below(4);
        let point = |s: &mut States, _| json!({"ip": pick!(s, "", "192.0.2.7", "192.0.2.30"), "hostname": pick!(s, "", "lb.example.com")});
        json!({"loadBalancer": {"ingress": self.list(count, point)}})
    }

    fn node(&mut self) -> Value {
        let labels = pick!(self, null, {"kubernetes.io/role": "worker"}, {"kubernetes.io/role": ""},
            {"node-role.kubernetes.io/etcd": "", "node-role.kubernetes.io/worker": "", "kubernetes.io/role": "worker"});
        let count = self.below(4);
        let address = |s: &mut States, i| json!({"type": pick!(s, "Hostname", "InternalIP", "ExternalIP"), "address": format!("10.0.0.{i}")});
        let info = ["kubeletVersion", "osImage", "kernelVersion", "containerRuntimeVersion", "architecture"];
        let info: Value = info.into_iter().map(|name| (name, pick!(self, "", name))).collect();
        json!({"metadata": {"labels": labels}, "spec": {"unschedulable": pick!(self, false, true)},
            "status": {"conditions": self.conditions(&["DiskPressure", "Ready"]), "addresses": self.list(count, address), "nodeInfo": info}})
    }

    pub fn claim(&mut self) -> Value {
        let modes = pick!(
            self,
            null,
            ["ReadWriteOncePod"],
            ["ReadWriteMany", "ReadOnlyMany", "ReadWriteOnce", "ReadWriteMany"]
        );
        json!({
            "metadata": {"annotations": pick!(self, null, null, {"volume.beta.kubernetes.io/storage-class": "old"})},
            "spec": {"volumeName": pick!(self, "", "pv"), "storageClassName": pick!(self, null, "fast"),
                "volumeAttributesClassName": pick!(self, null, "gold"), "volumeMode": pick!(self, null, "Block")},
            "status": {"phase": pick!(self, "Pending", "Bound"), "accessModes": modes, "capacity": pick!(self, null, {"storage": "5Gi"})},
        })
    }

    fn event(&mut self) -> Value {
        let micro = |time: Value| time.as_str().map(|time| time.replace('Z', ".000000Z"));
        json!({
            "type": pick!(self, "Normal", "Warning"), "reason": "Pulled", "message": pick!(self, "", " two words\n"),
            "involvedObject": {"kind": "ReplicaSet", "name": pick!(self, "", "web"), "fieldPath": pick!(self, "", "spec.containers{a}"),
                "namespace": pick!(self, "", "default"), "uid": pick!(self, "", "u"), "apiVersion": pick!(self, "", "apps/v1"),
                "resourceVersion": pick!(self, "", "7")},
            "source": {"component": pick!(self, "", "kubelet"), "host": pick!(self, "", "n1")},
            "reportingComponent": pick!(self, "", "scheduler"), "reportingInstance": pick!(self, "", "n2"),
            "firstTimestamp": pick!(self, null, self.time()), "lastTimestamp": pick!(self, null, self.time()),
            "eventTime": pick!(self, null, micro(self.time())), "count": self.below(3),
            "series": pick!(self, null, null, {"count": 7, "lastObservedTime": micro(self.time())}),
        })
    }

    fn containers(&mut self, count: usize) -> Value {
        self.list(count, |_, index| json!({"name": format!("c{index}"), "image": format!("image:{index}")}))
    }

    pub fn labels(&mut self) -> Value {
        pick!(self, null, {"app": "web"}, {"tier": "", "app": "web", "app.kubernetes.io": "x"})
    }

    pub fn conditions(&mut self, types: &[&str]) -> Vec<Value> {
        let conditions = types.iter().map(|name| json!({"type": name, "status": pick!(self, null, "True", "False")}));
        conditions.filter(|condition| !condition["status"].is_null()).collect()
    }

    /// A time between seconds and decades ago.
    pub fn time(&mut self) -> Value {
        let range = 1 << (4 + self.below(26));
        format_time((self.now_ms / 1_000 - self.below(range) as i64) * 1_000).into()
    }

    pub fn list(&mut self, count: usize, item: impl Fn(&mut States, usize) -> Value) -> Value {
        (0..count).map(|index| item(self, index)).collect()
    }

    pub fn pick(&mut self, mut values: Value) -> Value {
        let index = self.below(values.as_array().map_or(1, Vec::len));
        values[index].take()
    }

    pub fn below(&mut self, bound: usize) -> usize {
        self.random.range(0..bound)
    }
}
