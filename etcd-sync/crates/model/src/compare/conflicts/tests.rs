mod objects;

use self::objects::*;
use super::*;
use etcd_sync_core::object;
use etcd_sync_core::scope::ScopeConfig;

struct Fixture {
    scope: Scope,
    conflicts: Conflicts,
}

impl Fixture {
    fn new() -> Self {
        Self::with(Limits::default())
    }

    fn with(limits: Limits) -> Self {
        Fixture { scope: Scope::new(&ScopeConfig::default()).unwrap(), conflicts: Conflicts::new(limits) }
    }

    fn add_key(&mut self, key: &str, action: KeyAction, primary: Option<&[u8]>, standby: Option<&[u8]>) {
        let header = |plain: Option<&[u8]>| plain.map(|plain| object::header(plain).unwrap());
        let primary_header = header(primary);
        let standby_header = header(standby);
        let primary = primary.zip(primary_header.as_ref()).map(|(plain, header)| View { plain, header });
        let standby = standby.zip(standby_header.as_ref()).map(|(plain, header)| View { plain, header });
        let key = Bytes::from(format!("/registry/{key}"));
        self.conflicts.add_key(&self.scope, &key, action, primary, standby);
    }

    fn written(&mut self, key: &str, primary: &[u8]) {
        self.add_key(key, KeyAction::Written, Some(primary), None);
    }

    fn local(&mut self, key: &str, standby: &[u8]) {
        self.add_key(key, KeyAction::Kept, None, Some(standby));
    }

    fn report(self) -> ConflictReport {
        self.conflicts.finish(&self.scope, None)
    }

    /// Renders each conflict as `kind key [standby keys] detail`, without the key prefix.
    fn found(self) -> Vec<String> {
        self.report().groups.iter().flat_map(conflict_lines).collect()
    }
}

fn conflict_lines(group: &Group) -> Vec<String> {
    assert_eq!(group.count, group.examples.len() as u64);
    let label = serde_json::to_value(group.kind).unwrap();
    let line = |example: &Example| {
        let Example { key, standby_keys, detail, .. } = example;
        let line = format!("{} {key} [{}] {detail}", label.as_str().unwrap(), standby_keys.join(" "));
        line.replace("/registry/", "").trim_end().to_owned()
    };
    group.examples.iter().map(line).collect()
}

#[test]
fn different_uid_is_reported_with_local_dependents() {
    let mut fixture = Fixture::new();
    fixture.add_key(
        "configmaps/apps/same",
        KeyAction::Written,
        Some(&config_map("u1", b"")),
        Some(&config_map("u1", b"")),
    );
    fixture.add_key(
        "configmaps/apps/other",
        KeyAction::Written,
        Some(&config_map("u2", b"")),
        Some(&config_map("old", b"")),
    );
    fixture.add_key(
        "configmaps/apps/bare",
        KeyAction::Written,
        Some(&config_map("u3", b"")),
        Some(&config_map("bare", b"")),
    );
    // Local dependents count regardless of order and scope. Deleted ones do not.
    for name in ["a", "b", "c", "d"] {
        fixture.local(&format!("pods/apps/{name}"), &config_map(name, &owned_by("ConfigMap", "other", "old")));
    }
    fixture.add_key(
        "pods/apps/e",
        KeyAction::Deleted,
        None,
        Some(&config_map("e", &owned_by("ConfigMap", "other", "old"))),
    );
    assert_eq!(
        fixture.found(),
        [
            "other-uid configmaps/apps/other [pods/apps/a pods/apps/b pods/apps/c] dependents of the replaced object \
             that the standby will delete: 4",
            "other-uid configmaps/apps/bare [] the replaced object has no dependents on the standby",
        ]
    );
}

#[test]
fn absent_owners_are_reported_in_any_scan_order() {
    let mut fixture = Fixture::new();
    fixture.written("configmaps/apps/before", &config_map("c1", &owned_by("Deployment", "d", "d1")));
    fixture.written("configmaps/apps/lost", &config_map("c2", &owned_by("Deployment", "gone", "d9")));
    let two_owners = [owned_by("Deployment", "d", "d1"), owned_by("Deployment", "gone", "d9")].concat();
    fixture.written("configmaps/apps/partly", &config_map("c3", &two_owners));
    fixture.written("deployments/apps/d", &protobuf("apps/v1", "Deployment", "d1", b"", b""));
    fixture.written("replicasets/apps/after", &protobuf("apps/v1", "ReplicaSet", "r1", &owned_by("D", "d", "d1"), b""));
    let account = |key: &str, value: &str| field(12, [field(1, key), field(2, value)].concat());
    let token =
        [account("kubernetes.io/service-account.name", "robot"), account("kubernetes.io/service-account.uid", "s1")];
    fixture.written("secrets/apps/token", &protobuf("v1", "Secret", "t1", &token.concat(), b""));
    // An owner that the sync deletes from the standby counts as absent.
    fixture.add_key(
        "deployments/apps/gone",
        KeyAction::Deleted,
        None,
        Some(&protobuf("apps/v1", "Deployment", "d9", b"", b"")),
    );
    assert_eq!(
        fixture.found(),
        [
            "owner-absent configmaps/apps/lost [] absent: Deployment gone",
            "owner-absent secrets/apps/token [] absent: ServiceAccount robot",
            "owner-reference-absent configmaps/apps/partly [] absent: Deployment gone",
        ]
    );
}

#[test]
fn service_ip_and_port_conflicts_are_detected_for_ipv4_and_ipv6() {
    let mut fixture = Fixture::new();
    fixture.local("services/specs/kube-system/dns", &service("s1", &["10.0.0.10", "fd00::a"], &[30053]));
    fixture.local("services/specs/kube-system/headless", &service("s2", &["None"], &[]));
    fixture.written("services/specs/apps/six", &service("p1", &["10.0.0.7", "fd00:0:0::a"], &[0]));
    fixture.written("services/specs/apps/port", &service("p2", &["10.0.0.8"], &[30053, 30054]));
    fixture.written("services/specs/apps/headless", &service("p3", &["None"], &[]));
    let json = br#"{"kind":"Service","apiVersion":"v1","metadata":{"uid":"p4"},
        "spec":{"clusterIP":"10.0.0.10","clusterIPs":null,"ports":[{"port":1}],"healthCheckNodePort":30053}}"#;
    fixture.written("services/specs/apps/stored-as-json", json);
    // The sync replaces this standby Service, so its old address cannot collide.
    fixture.add_key(
        "services/specs/apps/both",
        KeyAction::Written,
        Some(&service("p5", &["10.0.0.20"], &[])),
        Some(&service("s5", &["10.0.0.7"], &[])),
    );
    assert_eq!(
        fixture.found(),
        [
            "other-uid services/specs/apps/both [] the replaced object has no dependents on the standby",
            "cluster-ip services/specs/apps/six [services/specs/kube-system/dns] fd00::a",
            "cluster-ip services/specs/apps/stored-as-json [services/specs/kube-system/dns] 10.0.0.10",
            "node-port services/specs/apps/port [services/specs/kube-system/dns] 30053",
        ]
    );
}

#[test]
fn volumes_with_absent_or_replaced_claims_are_reported() {
    let mut fixture = Fixture::new();
    fixture.written("persistentvolumeclaims/apps/good", &claim("c1"));
    fixture.written("persistentvolumes/good", &volume("v1", "good", "c1"));
    fixture.written("persistentvolumes/unbound", &volume("v2", "not-yet", ""));
    fixture.written("persistentvolumes/absent", &volume("v3", "absent", "c3"));
    fixture.add_key("persistentvolumeclaims/apps/other", KeyAction::Kept, None, Some(&claim("x4")));
    fixture.written("persistentvolumes/other", &volume("v4", "other", "c4"));
    fixture.add_key("persistentvolumeclaims/apps/gone", KeyAction::Deleted, None, Some(&claim("c5")));
    fixture.written("persistentvolumes/gone", &volume("v5", "gone", "c5"));
    fixture.add_key("persistentvolumeclaims/apps/soon", KeyAction::Written, Some(&claim("c6")), Some(&claim("x6")));
    fixture.written("persistentvolumes/soon", &volume("v6", "soon", "c6"));
    let json = br#"{"kind":"PersistentVolume","apiVersion":"v1","metadata":{"uid":"v7"},"spec":{"claimRef":
        {"namespace":"kube-system","name":"data","uid":"c7"},"persistentVolumeReclaimPolicy":"Retain"}}"#;
    fixture.written("persistentvolumes/excluded", json);
    let lines = fixture.found();
    let (uids, lines): (Vec<_>, Vec<_>) = lines.into_iter().partition(|line| line.starts_with("other-uid"));
    assert_eq!(uids.len(), 1);
    assert_eq!(
        lines,
        [
            "volume-claim-absent persistentvolumes/absent [] claim apps/absent: the primary has none, or it is not in scope; \
             reclaim policy Delete",
            "volume-claim-absent persistentvolumes/excluded [] claim kube-system/data: out of scope, namespace kube-system \
             is excluded (--exclude-namespace); reclaim policy Retain",
            "volume-claim-absent persistentvolumes/gone [persistentvolumeclaims/apps/gone] claim apps/gone: the primary has \
             none, or it is not in scope; reclaim policy Delete",
            "volume-claim-other-uid persistentvolumes/other [persistentvolumeclaims/apps/other] claim apps/other: the \
             standby keeps another object of that name; reclaim policy Delete",
            "volume-claim-other-uid persistentvolumes/soon [persistentvolumeclaims/apps/soon] claim apps/soon: the standby \
             has another object of that name until the sync replaces it; reclaim policy Delete",
        ]
    );
}

#[test]
fn webhooks_into_excluded_namespaces_are_reported_by_failure_policy() {
    let mut fixture = Fixture::new();
    let hook = |namespace: &str, policy: &str| {
        let client = field(1, [field(1, namespace), field(2, "hook")].concat());
        field(2, [field(1, "a.b.c"), field(2, client), field(4, policy)].concat())
    };
    let configuration =
        |kind: &str, hooks: &[Vec<u8>]| protobuf("admissionregistration.k8s.io/v1", kind, kind, b"", &hooks.concat());
    let kind = "ValidatingWebhookConfiguration";
    let hooks =
        [hook("apps", "Fail"), hook("cert-manager", "Fail"), hook("cert-manager", "Fail"), hook("operators", "Ignore")];
    fixture.written("validatingwebhookconfigurations/v", &configuration(kind, &hooks));
    let url = field(2, [field(1, "x"), field(2, field(3, "https://example.com"))].concat());
    fixture.written("mutatingwebhookconfigurations/url", &configuration("MutatingWebhookConfiguration", &[url]));
    let json = br#"{"kind":"MutatingWebhookConfiguration","apiVersion":"admissionregistration.k8s.io/v1","metadata":{"uid":"m"},
        "webhooks":[{"name":"x","clientConfig":{"service":{"namespace":"kube-system","name":"hook"}}}]}"#;
    fixture.written("mutatingwebhookconfigurations/json", json);
    fixture.written(
        "apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io",
        br#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1","metadata":{"uid":"crd"},"spec":{
        "group":"acme.io","names":{"plural":"widgets","kind":"Widget"},"scope":"Namespaced","versions":[{"name":"v1"}],
        "conversion":{"strategy":"Webhook","webhook":{"clientConfig":{"service":{"namespace":"operators","name":"c"}}}}}}"#,
    );
    fixture.written(
        "apiextensions.k8s.io/customresourcedefinitions/gadgets.acme.io",
        br#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1beta1","metadata":{"uid":"crd2"},"spec":{
        "group":"acme.io","names":{"plural":"gadgets","kind":"Gadget"},
        "conversion":{"strategy":"Webhook","webhookClientConfig":{"service":{"namespace":"operators","name":"c"}}}}}"#,
    );
    fixture.local("services/specs/cert-manager/hook", &service("s", &[], &[]));
    assert_eq!(
        fixture.found(),
        [
            "webhook-fail mutatingwebhookconfigurations/json [] Service kube-system/hook: namespace kube-system is \
             excluded (--exclude-namespace); the standby has none",
            "webhook-fail validatingwebhookconfigurations/v [services/specs/cert-manager/hook] Service cert-manager/hook: \
             namespace cert-manager is excluded (--exclude-namespace); the standby has one of its own, 2 webhooks",
            "webhook-ignore validatingwebhookconfigurations/v [] Service operators/hook: namespace operators is \
             excluded (--exclude-namespace); the standby has none",
            "conversion-webhook apiextensions.k8s.io/customresourcedefinitions/gadgets.acme.io [] Service operators/c: \
             namespace operators is excluded (--exclude-namespace); the standby has none",
            "conversion-webhook apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io [] Service operators/c: \
             namespace operators is excluded (--exclude-namespace); the standby has none",
        ]
    );
}

#[test]
fn terminating_namespaces_and_crds_are_reported() {
    let mut fixture = Fixture::new();
    let deleting = field(9, number(1, 1));
    fixture.written("namespaces/going", &protobuf("v1", "Namespace", "n1", &deleting, b""));
    fixture.written("namespaces/staying", &protobuf("v1", "Namespace", "n2", b"", b""));
    fixture.written("configmaps/apps/going", &config_map("c1", &deleting));
    fixture.written(
        "apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io",
        br#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1","metadata":{"uid":"crd",
        "deletionTimestamp":"2026-01-01T00:00:00Z"},"spec":{"group":"acme.io","names":{"plural":"widgets","kind":"Widget"}}}"#,
    );
    assert_eq!(
        fixture.found(),
        [
            "namespace-deleting namespaces/going []",
            "crd-deleting apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io []",
        ]
    );
}

#[test]
fn local_objects_must_be_readable_with_the_primary_crd() {
    let mut fixture = Fixture::new();
    let crd = br#"{"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"w","uid":"c"},"spec":{
        "group":"acme.io","names":{"plural":"widgets","kind":"Widget"},"scope":"Namespaced","versions":[{"name":"v1"}]}}"#;
    fixture.written("apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io", crd);
    for version in ["v1", "v1alpha1"] {
        let own = format!(
            r#"{{"apiVersion":"acme.io/{version}","kind":"Widget","metadata":{{"name":"{version}","uid":"{version}"}}}}"#
        );
        fixture.local(&format!("acme.io/widgets/own/{version}"), own.as_bytes());
    }
    let found = fixture.found();
    assert_eq!(found, ["custom-version acme.io/widgets/own/v1alpha1 [] widgets in acme.io/v1alpha1, count 1"]);
}

fn versions_fixture() -> Fixture {
    let mut fixture = Fixture::new();
    for (key, version) in [("a", "apps/v1"), ("b", "apps/v2"), ("c", "apps/v2")] {
        fixture.written(&format!("deployments/apps/{key}"), &protobuf(version, "Deployment", key, b"", b""));
    }
    fixture.written("jobs/apps/j", &protobuf("batch/v1", "Job", "j", b"", b""));
    fixture.local("deployments/kube-system/d", &protobuf("apps/v1", "Deployment", "d", b"", b""));
    fixture.written(
        "apiextensions.k8s.io/customresourcedefinitions/widgets.acme.io",
        br#"{"kind":"CustomResourceDefinition","apiVersion":"apiextensions.k8s.io/v1beta1","metadata":{"uid":"crd"},"spec":{
        "group":"acme.io","names":{"plural":"widgets","kind":"Widget"},"versions":[{"name":"v1"},{"name":"v2"}]}}"#,
    );
    for version in ["v1", "v1beta1"] {
        let widget =
            format!(r#"{{"kind":"Widget","apiVersion":"acme.io/{version}","metadata":{{"uid":"{version}"}}}}"#);
        fixture.written(&format!("acme.io/widgets/apps/{version}"), widget.as_bytes());
        fixture.written(&format!("other.dev/gadgets/apps/{version}"), widget.as_bytes());
    }
    fixture
}

#[test]
fn storage_version_that_differs_from_the_standby_is_reported() {
    let report = versions_fixture().report();
    let found: Vec<_> = report.groups.iter().flat_map(conflict_lines).collect();
    assert_eq!(
        found,
        [
            "storage-version deployments/apps/b [] deployments in apps/v2, count 2: the standby stores its own in \
             apps/v1, and may not be able to read other versions",
            "custom-version acme.io/widgets/apps/v1beta1 [] widgets in acme.io/v1beta1, count 1",
        ]
    );
    let gap = &report.not_looked_into[0];
    assert!(gap.ends_with(": jobs batch/v1."), "{gap}");
}

#[test]
fn api_versions_are_checked_against_those_served_by_the_standby() {
    let fixture = versions_fixture();
    let served = ServedVersions::from(["apps/v1", "batch/v1"].map(String::from));
    let report = fixture.conflicts.finish(&fixture.scope, Some(&served));
    assert_eq!(report.groups[0].kind, Kind::StorageVersion);
    assert!(
        report.groups[0].examples[0].detail.starts_with("deployments in apps/v2, count 2: the standby's API server")
    );
    assert_eq!(report.not_looked_into, Vec::<String>::new());
}

#[test]
fn exceeded_limits_are_reported() {
    let limits = Limits { examples: 1, uids: 1, entries: 1 };
    let mut fixture = Fixture::with(limits);
    for name in ["a", "b"] {
        fixture.add_key(
            &format!("configmaps/apps/{name}"),
            KeyAction::Written,
            Some(&config_map(name, &owned_by("X", "x", "x"))),
            Some(&config_map(&format!("old-{name}"), b"")),
        );
        fixture.written(&format!("services/specs/apps/{name}"), &service(name, &["10.0.0.1", "10.0.0.2"], &[]));
        fixture.written(&format!("persistentvolumes/{name}"), &volume(name, name, "u"));
        let deleting = field(9, number(1, 1));
        fixture.written(&format!("namespaces/{name}"), &protobuf("v1", "Namespace", name, &deleting, b""));
    }
    fixture.conflicts.count_unreadable();
    let report = fixture.report();
    for part in [
        "objects with a different UID",
        "More than 1 objects",
        "node ports of Services",
        "PersistentVolumes or",
        "being deleted",
        "decrypted",
    ] {
        assert!(report.not_looked_into.iter().any(|gap| gap.contains(part)), "{part}: {:?}", report.not_looked_into);
    }
    assert!(report.groups.iter().all(|group| group.examples.len() == 1 && group.kind != Kind::OwnerAbsent));
}

#[test]
fn dependents_with_resolved_owners_do_not_count_toward_the_tracking_limit() {
    let mut fixture = Fixture::with(Limits { entries: 8, ..Limits::default() });
    for round in 0..10 {
        for index in 0..8 {
            let uid = format!("c{round}-{index}");
            fixture.written(
                &format!("configmaps/apps/{uid}"),
                &config_map(&uid, &owned_by("D", "d", &format!("d{round}"))),
            );
        }
        let uid = format!("d{round}");
        fixture.written(&format!("deployments/apps/{uid}"), &protobuf("apps/v1", "Deployment", &uid, b"", b""));
    }
    let report = fixture.report();
    assert_eq!(report.count(), 0);
    assert!(
        !report.not_looked_into.iter().any(|gap| gap.contains("before their owners")),
        "{:?}",
        report.not_looked_into
    );
}

proptest::proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(plain in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..80), magic: bool) {
        let plain = if magic { [b"k8s\0".to_vec(), plain].concat() } else { plain };
        let header = Header::default();
        let mut fixture = Fixture::new();
        for key in ["services/specs/a/b", "persistentvolumes/a", "validatingwebhookconfigurations/a",
            "apiextensions.k8s.io/customresourcedefinitions/a", "persistentvolumeclaims/a/b"] {
            let key = Bytes::from(format!("/registry/{key}"));
            let view = Some(View { plain: &plain, header: &header });
            fixture.conflicts.add_key(&fixture.scope, &key, KeyAction::Written, view, view);
            fixture.conflicts.add_key(&fixture.scope, &key, KeyAction::Kept, None, view);
        }
        fixture.report();
    }
}

fn node(fixture: &mut Fixture, name: &str, labels: &[(&str, &str)]) {
    fixture.local(&format!("minions/{name}"), &protobuf("v1", "Node", name, &labeled(labels), b""));
}

#[test]
fn volume_is_reported_if_no_standby_node_matches_its_affinity_and_zone() {
    const ZONE: &str = "topology.kubernetes.io/zone";
    const OLD_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";
    const CSI: &str = "topology.ebs.csi.aws.com/zone";
    let mut fixture = Fixture::new();
    node(&mut fixture, "one", &[(ZONE, "b"), (CSI, "b"), ("rack", "4")]);
    node(&mut fixture, "two", &[(ZONE, "c"), ("disk", "ssd")]);
    let mut volume = |name: &str, labels: &[(&str, &str)], terms: &[&[Expression<'_>]]| {
        fixture.written(&format!("persistentvolumes/{name}"), &volume_with_topology(name, labels, terms));
    };
    volume("anywhere", &[], &[]);
    volume("listed", &[], &[&[(ZONE, "In", &["a", "b"])]]);
    volume("second-term", &[], &[&[(ZONE, "In", &["a"])], &[(CSI, "In", &["b"])]]);
    volume("regional", &[(OLD_ZONE, "a__c")], &[]);
    volume("operators", &[], &[&[("rack", "Gt", &["3"]), ("disk", "DoesNotExist", &[]), (ZONE, "NotIn", &["a"])]]);
    volume("affinity", &[(ZONE, "a")], &[&[("disk", "Exists", &[]), (ZONE, "In", &["a"])]]);
    volume("combination", &[], &[&[(ZONE, "In", &["b"]), ("disk", "Exists", &[])]]);
    volume("csi", &[], &[&[(CSI, "In", &["c"])], &[("rack", "Lt", &["4"])]]);
    volume("label", &[(OLD_ZONE, "a__d")], &[]);
    let expected = [
        format!("volume-zone persistentvolumes/affinity [] a in {ZONE}"),
        format!("volume-zone persistentvolumes/combination [] b in {ZONE} and disk Exists"),
        format!("volume-zone persistentvolumes/csi [] c in {CSI}, or rack Lt 4"),
        format!("volume-zone persistentvolumes/label [] a or d in {OLD_ZONE}"),
    ];
    assert_eq!(fixture.found(), expected);
}

#[test]
fn malformed_spec_is_unreadable_instead_of_empty() {
    let with_spec = |spec: &[u8]| protobuf("v1", "Service", "u", b"", &field(2, spec));
    assert_eq!(allocations(&with_spec(b"")), Some(Vec::new()));
    assert_eq!(allocations(&with_spec(b"\x1a\x0810.0")), None);
}
