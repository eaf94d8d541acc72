use bytes::Bytes;
use proptest::prelude::*;

use super::prefixes::FORBIDDEN;
use super::*;
use crate::object::object_key::namespace_of;

fn scope() -> Scope {
    Scope::new(&ScopeConfig::default()).unwrap()
}

fn strings(list: &[&str]) -> Vec<String> {
    list.iter().map(|&text| text.to_owned()).collect()
}

/// Returns the scope's decision as short text: `in`, `ns <namespace>`, or the label of the exclusion reason.
fn outcome(scope: &Scope, key: &[u8]) -> String {
    match scope.decide(key) {
        Decision::InScope => "in".into(),
        Decision::Out(Reason::ExcludedNamespace(name)) => format!("ns {name}"),
        Decision::Out(Reason::ClusterLocal { reason, .. }) => reason.into(),
        Decision::Out(reason) => reason.label().into(),
    }
}

#[test]
fn default_scope_filters_excluded_namespaces_and_cluster_local_keys() {
    let scope = scope();
    for (key, expected) in [
        ("/registry/secrets/team/a", "in"),
        ("/registry/namespaces/team", "in"),
        ("/registry/services/specs/team/web", "in"),
        ("/registry/deployments/team/web", "in"),
        ("/registry/persistentvolumes/pv", "in"),
        ("/registry/clusterroles/my-system:x", "in"),
        ("/registry/configmaps/team/kube-root-ca.crt.bak", "in"),
        ("/registry/flowschemas/tenant", "in"),
        ("/registry/prioritylevelconfigurations/tenant", "in"),
        ("/registry/priorityclasses/tenant", "in"),
        ("/registry/apiregistration.k8s.io/apiservices/v1.apps", "in"),
        ("/registry/apiextensions.k8s.io/customresourcedefinitions/a.example.com", "in"),
        ("/registry/example.com/leases/team/l", "in"),
        ("/registry/example.com/pods/p", "in"),
        ("/registry/something/of/another/shape/altogether", "in"),
        ("/registry/podtemplates/team/x", "in"),
        ("/registry/namespaces/kube-system", "ns kube-system"),
        ("/registry/secrets/kube-system/a", "ns kube-system"),
        ("/registry/services/specs/default/kubernetes", "ns default"),
        ("/registry/services/endpoints/default/kubernetes", "ns default"),
        ("/registry/example.com/widgets/cpaas-system/w", "ns cpaas-system"),
        ("/registry/leases/kube-node-lease/n", "ns kube-node-lease"),
        ("/registry/persistentvolumes/kube-system", "in"),
        ("/registry/masterleases/10.0.0.1", "apiserver_identity"),
        ("/registry/peerserverleases/apiserver-x", "apiserver_identity"),
        ("/registry/storageversions/apps.deployments", "apiserver_identity"),
        ("/registry/ranges/serviceips", "allocator"),
        ("/registry/ipaddresses/10.96.0.1", "allocator"),
        ("/registry/servicecidrs/kubernetes", "allocator"),
        ("/registry/minions/node", "node_identity"),
        ("/registry/csinodes/node", "node_identity"),
        ("/registry/volumeattachments/v", "node_identity"),
        ("/registry/resourceslices/s", "node_identity"),
        ("/registry/pods/team/p", "pod"),
        ("/registry/podcertificaterequests/team/p", "pod"),
        ("/registry/leases/team/l", "lease_holder"),
        ("/registry/leasecandidates/team/l", "lease_holder"),
        ("/registry/events/team/e", "event"),
        ("/registry/services/endpoints/team/web", "in"),
        ("/registry/endpointslices/team/web-x", "in"),
        ("/registry/configmaps/team/kube-root-ca.crt", "cluster_ca"),
        ("/registry/configmaps/team/etcd-sync-role", "catalog"),
        ("/registry/configmaps/team/etcd-sync-rules", "in"),
        ("/registry/apiregistration.k8s.io/apiservices/v1beta1.clusterpedia.io", "catalog"),
        ("/registry/apiextensions.k8s.io/customresourcedefinitions/pediaclusters.cluster.clusterpedia.io", "in"),
        ("/registry/cluster.clusterpedia.io/pediaclusters/edge", "in"),
        ("/registry/namespaces/clusternet-system", "fleet"),
        ("/registry/secrets/clusternet-system-b/etcd-sync-agent-key", "fleet"),
        ("/registry/services/specs/clusternet-system/etcd-sync-hub", "fleet"),
        ("/registry/secrets/team/clusternet-system", "in"),
        ("/registry/namespaces/clusternet-b7x2k", "in"),
        ("/registry/clusters.clusternet.io/managedclusters/clusternet-b7x2k/edge", "in"),
        ("/registry/clusterroles/system:node", "bootstrap_policy"),
        ("/registry/clusterrolebindings/system:node", "bootstrap_policy"),
        ("/registry/roles/team/system:r", "bootstrap_policy"),
        ("/registry/rolebindings/team/system:r", "bootstrap_policy"),
        ("/registry/flowschemas/exempt", "bootstrap_policy"),
        ("/registry/flowschemas/system-nodes", "bootstrap_policy"),
        ("/registry/flowschemas/of-an-operator", "in"),
        ("/registry/prioritylevelconfigurations/node-high", "bootstrap_policy"),
        ("/registry/prioritylevelconfigurations/of-an-operator", "in"),
        ("/registry/clusterroles/cluster-admin", "bootstrap_policy"),
        ("/registry/clusterroles/admin", "bootstrap_policy"),
        ("/registry/clusterroles/of-an-operator", "in"),
        ("/registry/clusterrolebindings/cluster-admin", "bootstrap_policy"),
        ("/registry/clusterroles/kubeadm:get-nodes", "bootstrap"),
        ("/registry/priorityclasses/system-node-critical", "bootstrap_policy"),
        ("/registry/priorityclasses/high", "in"),
        ("/registry/certificatesigningrequests/csr-x", "request"),
        ("/registry/storageversionmigrations/m", "request"),
        ("/registry/clustertrustbundles/kubernetes.io:kube-apiserver-serving:1234", "cluster_ca"),
        ("/registry/clustertrustbundles/example.com:signer:1234", "in"),
        ("/registry/configmaps/team/openshift-service-ca.crt", "cluster_ca"),
        ("/registry/csistoragecapacities/team/c", "node_identity"),
        ("/registry/podgroups/team/g", "pod"),
        ("/registry/workloads/team/w", "in"),
        ("/registry/resourceclaims/team/c", "in"),
        ("/registry/serviceaccounts/team/default", "in"),
        ("/registry/machine.openshift.io/machines/openshift-machine-api/m", "openshift"),
        ("/registry/config.openshift.io/featuregates/cluster", "openshift"),
        ("/registry/operator.openshift.io/etcds/cluster", "openshift"),
        ("/registry/imageregistry.operator.openshift.io/configs/cluster", "openshift"),
        ("/registry/security.internal.openshift.io/rangeallocations/scc-uid", "allocator"),
        ("/registry/route.openshift.io/routes/team/shop", "in"),
        ("/registry/console.openshift.io/consolelinks/docs", "in"),
        ("/registry", "outside_prefixes"),
        ("/registry0/secrets/team/a", "outside_prefixes"),
        ("/etcd-sync/default/checkpoint", "outside_prefixes"),
        ("compact_rev_key", "outside_prefixes"),
        ("", "outside_prefixes"),
    ] {
        assert_eq!(outcome(&scope, key.as_bytes()), expected, "{key}");
    }
}

fn with_rules(rules: &[&str]) -> Scope {
    Scope::new(&ScopeConfig { rules: strings(rules), ..ScopeConfig::default() }).unwrap()
}

#[test]
fn every_policy_line_filters_its_keys_unless_included_by_key() {
    for line in profiles::local_lines(&[]) {
        let key = format!("/registry/{}", line.pattern.replace("**", "x").replace('*', "x"));
        let excluded =
            namespace_of(&key.as_bytes()[10..]).is_some_and(|name| find(scope().excluded_namespaces(), name).is_some());
        let expected = Decision::Out(Reason::ClusterLocal { reason: &line.reason, why: &line.why });
        if !excluded {
            assert_eq!(scope().decide(key.as_bytes()), expected, "{key}");
        }
        let is_own = SYSTEM_NAMESPACES.iter().any(|own| key == format!("/registry/namespaces/{own}"));
        if !is_own {
            assert!(with_rules(&[&format!("include key={key}")]).in_scope(key.as_bytes()), "{key}");
        }
    }
}

#[test]
fn first_matching_rule_wins_even_in_excluded_namespaces() {
    let scope = with_rules(&[
        "exclude machines.platform.tkestack.io name=global",
        "exclude secrets name=plan-global",
        "include secrets namespace=cpaas-system name=plan-*",
        "exclude configmaps namespace=apps name=local-*",
    ]);
    for (key, expected) in [
        ("platform.tkestack.io/machines/global", "rule"),
        ("platform.tkestack.io/machines/business", "in"),
        ("secrets/cpaas-system/plan-business", "in"),
        ("secrets/cpaas-system/plan-global", "rule"),
        ("secrets/cpaas-system/other", "ns cpaas-system"),
        ("secrets/kube-system/plan-business", "ns kube-system"),
        ("namespaces/cpaas-system", "ns cpaas-system"),
        ("configmaps/apps/local-1", "rule"),
        ("configmaps/apps/shared", "in"),
    ] {
        assert_eq!(outcome(&scope, format!("/registry/{key}").as_bytes()), expected, "{key}");
    }
    let text = scope.decide(b"/registry/secrets/a/plan-global");
    assert_eq!(text, Decision::Out(Reason::Rule("exclude secrets name=plan-global")));
}

#[test]
fn wildcard_rule_does_not_include_cluster_local_objects() {
    let wildcard_scope = with_rules(&["include * namespace=cpaas-system", "include configmaps namespace=apps"]);
    for (key, expected) in [
        ("secrets/cpaas-system/a", "in"),
        ("deployments/cpaas-system/a", "in"),
        ("namespaces/cpaas-system", "ns cpaas-system"),
        ("pods/cpaas-system/a", "pod"),
        ("leases/cpaas-system/a", "lease_holder"),
        ("configmaps/cpaas-system/kube-root-ca.crt", "cluster_ca"),
        ("configmaps/apps/kube-root-ca.crt", "cluster_ca"),
        ("secrets/cpaas-system/remote-etcd-client", "own_installation"),
        ("deployments/cpaas-system/etcd-sync-monitor", "own_installation"),
        ("secrets/cpaas-system/sh.helm.release.v1.etcd-sync.v3", "own_installation"),
    ] {
        assert_eq!(outcome(&wildcard_scope, format!("/registry/{key}").as_bytes()), expected, "{key}");
    }
    let explicit_scope =
        with_rules(&["include pods namespace=apps", "include configmaps name=kube-root-ca.crt namespace=apps"]);
    assert!(
        explicit_scope.in_scope(b"/registry/pods/apps/a")
            && explicit_scope.in_scope(b"/registry/configmaps/apps/kube-root-ca.crt")
    );
    assert!(!explicit_scope.in_scope(b"/registry/pods/other/a"));
}

#[test]
fn included_object_is_filtered_if_its_owner_is_excluded() {
    let scope =
        with_rules(&["include secrets namespace=cpaas-system", "include deployments namespace=cpaas-system name=plan"]);
    let decide = |kind: &str, name: &str| {
        let owner = crate::object::Owner {
            api_version: "apps/v1".into(),
            kind: kind.into(),
            name: name.into(),
            ..Default::default()
        };
        let header = Header { owners: vec![owner], ..Header::default() };
        content::decide(&scope, &content::Kinds::default(), b"/registry/secrets/cpaas-system/a", &header)
    };
    assert_eq!(decide("Deployment", "plan"), Decision::InScope);
    assert_eq!(decide("Deployment", "other"), Decision::Out(Reason::OwnerOutOfScope));
}

#[test]
fn label_exclusion_overrides_a_later_include_rule() {
    let scope = with_rules(&[
        "include secrets namespace=cpaas-system name=plan-always",
        "exclude secrets label=cluster=global",
        "include secrets namespace=cpaas-system name=plan-*",
    ]);
    let header = |cluster: &str| Header { labels: vec![("cluster".into(), cluster.into())], ..Header::default() };
    let decide = |name: &str, cluster: &str| {
        let key = format!("/registry/secrets/cpaas-system/{name}");
        assert!(scope.in_scope(key.as_bytes()), "its key alone does not exclude {name}");
        content::decide(&scope, &content::Kinds::default(), key.as_bytes(), &header(cluster)) == Decision::InScope
    };
    assert!(decide("plan-a", "business") && !decide("plan-a", "global") && decide("plan-always", "global"));
}

#[test]
fn leased_key_is_filtered_despite_an_include_rule() {
    let scope = with_rules(&["include pods namespace=team name=wanted"]);
    let mut kv = KeyValue {
        key: Bytes::from_static(b"/registry/pods/team/wanted"),
        value: Bytes::new(),
        create_revision: 1,
        mod_revision: 1,
        lease: 0,
    };
    assert_eq!(scope.decide_kv(&kv), Decision::InScope);
    kv.lease = 7;
    assert_eq!(scope.decide_kv(&kv), Decision::Out(Reason::LeaseBound));
}

#[test]
fn default_excluded_namespaces_can_be_extended_and_reduced() {
    let config = |excluded: &[&str], included: &[&str]| ScopeConfig {
        excluded_namespaces: strings(excluded),
        included_namespaces: strings(included),
        ..ScopeConfig::default()
    };
    let scope = Scope::new(&config(&["shop", "kube-system"], &["default"])).unwrap();
    assert_eq!(outcome(&scope, b"/registry/secrets/shop/a"), "ns shop");
    assert_eq!(outcome(&scope, b"/registry/secrets/kube-system/a"), "ns kube-system");
    assert_eq!(outcome(&scope, b"/registry/secrets/default/a"), "in");
    let error = |excluded: &[&str], included: &[&str]| Scope::new(&config(excluded, included)).unwrap_err().to_string();
    for own in SYSTEM_NAMESPACES {
        assert!(error(&[], &[own]).starts_with(&format!("{own} is always excluded, because the primary's accounts")));
    }
    assert!(error(&[], &["shop"]).starts_with("shop is not excluded by default"));
    assert!(error(&["default"], &["default"]).contains("both included and excluded"));
    for name in ["kube-*", "", "Kube", "a/b", "-a"] {
        assert!(error(&[name], &[]).contains("is not a namespace"), "{name}");
    }
}

#[test]
fn no_kubernetes_rule_applies_below_a_plain_prefix() {
    let scope =
        Scope::new(&ScopeConfig { plain_prefixes: strings(&["/app", "calico/"]), ..ScopeConfig::default() }).unwrap();
    assert!(scope.in_scope(b"/app/pods/kube-system/x"));
    assert!(scope.in_scope(b"/apple"));
    assert!(scope.in_scope(b"calico/\xff"));
    let ranges = [&b"/app"[..], b"/registry/", b"calico/"].map(KeyRange::prefix);
    assert_eq!(scope.ranges(), ranges);
    assert_eq!(
        scope.covering_range(),
        KeyRange { start: Bytes::from_static(b"/app"), end: Bytes::from_static(b"calico0") }
    );
}

#[test]
fn malformed_and_non_utf8_keys_are_classified() {
    let scope = scope();
    assert_eq!(outcome(&scope, b"/registry/secrets/kube-system/\xff\x00"), "ns kube-system");
    assert_eq!(outcome(&scope, b"/registry/secrets/\xff/a"), "in");
    assert_eq!(outcome(&scope, b"/registry/pods/\xff/a"), "pod");
    assert_eq!(outcome(&scope, b"/registry/"), "in");
    assert_eq!(outcome(&scope, b"/registry//"), "in");
    assert_eq!(outcome(&scope, b"\xff"), "outside_prefixes");
}

#[test]
fn missing_slashes_are_added_to_kubernetes_prefixes() {
    for given in ["registry", "/registry", "registry/", "/registry/"] {
        let config = ScopeConfig { prefixes: strings(&[given]), ..ScopeConfig::default() };
        let built_scope = Scope::new(&config).unwrap();
        assert_eq!(outcome(&built_scope, b"/registry/pods/team/p"), "pod", "{given}");
        assert_eq!(built_scope.fingerprint(), scope().fingerprint(), "{given}");
    }
}

#[test]
fn state_root_is_a_forbidden_prefix() {
    assert_eq!(FORBIDDEN[0].0.as_bytes(), STATE_ROOT);
}

#[test]
fn empty_overlapping_and_reserved_prefixes_are_rejected() {
    let error = |prefixes: &[&str], plain: &[&str]| {
        let config =
            ScopeConfig { prefixes: strings(prefixes), plain_prefixes: strings(plain), ..ScopeConfig::default() };
        Scope::new(&config).unwrap_err().to_string()
    };
    assert_eq!(error(&[], &[]), "no prefix is set, so nothing would be synchronized");
    assert!(error(&[""], &[]).contains("--all-keys"));
    assert!(error(&["/registry/"], &[""]).contains("--all-keys"));
    let overlap = r#"the prefixes "/registry/" and "/registry/x/" overlap: keep one of them"#;
    assert_eq!(error(&["/registry/x", "/registry/"], &[]), overlap);
    assert_eq!(error(&["/registry/"], &["/registry/x/"]), overlap);
    assert!(error(&["/registry/", "/registry"], &[]).contains("overlap"));
    for plain in ["/e", "/etcd-sync", "/etcd-sync/", "/etcd-sync/default/", "c", "compact_rev_key"] {
        assert!(error(&[], &[plain]).contains("must never be copied"), "{plain}");
    }
    let config = ScopeConfig { plain_prefixes: strings(&["/etcd-sync2/", "compact_rev_key2"]), ..Default::default() };
    assert!(Scope::new(&config).is_ok());
}

#[test]
fn key_rules_are_validated_against_the_prefixes() {
    let config = |rule: &str| ScopeConfig {
        plain_prefixes: strings(&["/app/"]),
        rules: strings(&[rule]),
        ..ScopeConfig::default()
    };
    let error = |rule| Scope::new(&config(rule)).unwrap_err().to_string();
    assert!(error("include key=/elsewhere").contains("is outside the synchronized prefixes"));
    assert!(error("exclude key=/registry/secrets/a/*").contains("needs a complete Kubernetes key"));
    assert!(error("include key=/registry/namespaces/kube-system").contains("belongs to one cluster"));
    assert_eq!(
        error("drop"),
        r#""drop": it must begin with include or exclude, as in: include secrets namespace=cpaas-system name=plan-*"#
    );
    let scope = Scope::new(&config("exclude key=/app/cache/*")).unwrap();
    assert_eq!(outcome(&scope, b"/app/cache/a/b"), "rule");
    assert_eq!(outcome(&scope, b"/app/data"), "in");
}

#[test]
fn the_configuration_is_read_with_defaults() {
    let config: ScopeConfig = serde_saphyr::from_str("excluded_namespaces: [team]").unwrap();
    assert_eq!(config.prefixes, ["/registry/"]);
    assert_eq!(config.excluded_namespaces, ["team"]);
    assert!(serde_saphyr::from_str::<ScopeConfig>("excluded_namespace: [team]").is_err());
}

fn any_config() -> impl Strategy<Value = ScopeConfig> {
    (
        proptest::collection::vec("[a-z]{1,6}", 0..5),
        proptest::sample::subsequence(vec!["default", "operators", "kubevirt"], 0..3),
        proptest::collection::vec("(include|exclude) [a-c]{1,2}( name=[a-c]{1,2})?", 0..4),
    )
        .prop_map(|(excluded_namespaces, included, rules)| ScopeConfig {
            prefixes: strings(&["/registry/", "/second/"]),
            plain_prefixes: strings(&["/third", "/fourth"]),
            excluded_namespaces,
            included_namespaces: strings(&included),
            rules,
            live_volumes: false,
            deferred: vec![],
            ..ScopeConfig::default()
        })
}

proptest! {
    #[test]
    fn decision_agrees_with_the_ranges_for_arbitrary_keys(
        prefix in prop::sample::select(vec!["", "/registry/", "/registry/services/", "/registry/pods/"]),
        key in proptest::collection::vec(any::<u8>(), 0..64),
    ) {
        let whole = [prefix.as_bytes(), &key].concat();
        let scope = scope();
        let inside = scope.ranges().iter().any(|range| range.contains(&whole));
        prop_assert_eq!(scope.decide(&whole) == Decision::Out(Reason::OutsidePrefixes), !inside);
    }

    #[test]
    fn fingerprint_ignores_order_and_duplicates_in_lists(config in any_config()) {
        let mut other = config.clone();
        for list in [
            &mut other.prefixes, &mut other.plain_prefixes, &mut other.excluded_namespaces, &mut other.included_namespaces,
        ] {
            list.reverse();
        }
        other.excluded_namespaces.extend(config.excluded_namespaces.clone());
        prop_assert_eq!(Scope::new(&config).unwrap().fingerprint(), Scope::new(&other).unwrap().fingerprint());
    }

    #[test]
    fn fingerprint_changes_with_every_setting(config in any_config(), which in 0usize..7) {
        let mut other = config.clone();
        match which {
            0 => other.prefixes.push("/fifth/".into()),
            1 => other.plain_prefixes.push("/fifth/".into()),
            2 => other.excluded_namespaces.push("another-one".into()),
            3 => other.included_namespaces.push("nsx-system".into()),
            4 => other.live_volumes = true,
            5 => other.rules.insert(0, "include another".into()),
            _ => other.rules.push("exclude another".into()),
        }
        prop_assert_ne!(Scope::new(&config).unwrap().fingerprint(), Scope::new(&other).unwrap().fingerprint());
    }
}

proptest! {
    #[test]
    fn valid_rule_round_trips_through_its_text(
        words in proptest::collection::vec("include|exclude|secrets|\\*|\\*\\.a\\.io|(key|name|namespace|label|owner)=[a-c*/=ä]{0,5}|\\PC{0,4}", 0..5),
        space in "[ \t]{1,3}",
    ) {
        if let Ok(rule) = Rule::parse(&words.join(&space)) {
            prop_assert_eq!(Rule::parse(rule.text()), Ok(rule));
        }
    }
}
