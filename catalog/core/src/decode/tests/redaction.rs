//! Pruning, redaction and the options.

use common_decode::LAST_APPLIED;

use super::*;

/// Decodes an object with these members, and returns them as they are stored.
fn stored(options: &Options, key: &str, members: Value) -> Option<Value> {
    let mut value = json!({"apiVersion": "v1", "kind": "Any", "metadata": {"name": "web"}});
    value.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    let row = Decoder::new(options).unwrap().etcd_value(origin(key), Ok(value.to_string().as_bytes()))?.row.row;
    assert_eq!((row.flag, &*row.kind), (None, "Any"));
    let found = object(&row);
    Some(members.as_object().unwrap().keys().map(|key| (key, found[key].clone())).collect())
}

fn redacting(entry: &str) -> Options {
    Options { redact: vec![entry.to_owned()], ..Options::default() }
}

#[test]
fn default_rules_redact_credential_values_and_keep_field_names() {
    let with = |secret: &str| {
        let machine = json!({"ip": "10.0.0.1", "password": secret, "privateKey": secret, "passPhrase": secret});
        let spec = json!({"apiserver": "a", "caData": "b", "kubeconfig": secret, "tokenData": secret, "certData": secret, "keyData": secret});
        [
            ("secrets/shop/web", json!({"type": "Opaque", "data": {"a": secret}, "stringData": {"b": secret}})),
            ("cluster.clusterpedia.io/pediaclusters/c", json!({"spec": spec})),
            (
                "clusters.clusternet.io/clusterregistrationrequests/c",
                json!({"status": {"result": "Approved", "token": secret}}),
            ),
            ("apps.clusternet.io/manifests/n/m", json!({"template": {"data": {"a": secret}}})),
            ("apps.clusternet.io/descriptions/n/d", json!({"spec": {"deployer": "Helm", "raw": [secret]}})),
            ("apps.clusternet.io/bases/n/b", json!({"spec": {"appliedOverrides": {"a": secret}}})),
            ("apps.clusternet.io/helmreleases/n/r", json!({"spec": {"chart": "a", "overrides": secret}})),
            ("apps.clusternet.io/localizations/n/l", json!({"spec": {"overrides": [{"name": "a", "value": secret}]}})),
            ("apps.clusternet.io/globalizations/g", json!({"spec": {"overrides": [{"name": "a", "value": secret}]}})),
            ("platform.tkestack.io/clustercredentials/c", json!({"token": secret, "more": [{"key": secret}]})),
            ("platform.tkestack.io/machines/m", json!({"spec": machine})),
            ("platform.tkestack.io/clusters/c", json!({"spec": {"machines": [machine, machine]}})),
        ]
    };
    for ((key, members), (_, expected)) in with("MARKER").into_iter().zip(with("")) {
        assert_eq!(stored(&Options::default(), key, members), Some(expected), "{key}");
    }
}

#[test]
fn secrets_are_redacted_in_every_encoding_and_lose_unknown_fields() {
    let data = field(2, [field(1, "password"), field(2, b"MARKER\0\xff")].concat());
    let secret = protobuf("v1", "Secret", [data, field(99, "MARKER")].concat());
    let decoded = decoder().etcd_value(origin("secrets/shop/web"), Ok(&secret)).unwrap();
    assert_eq!((decoded.unknown_fields, &object(&decoded.row.row)["data"]), (1, &json!({"password": ""})));
    assert!(!decoded.row.row.object.0.contains(UNKNOWN_FIELD_PREFIX));

    let kind = built_in_kinds().iter().find(|kind| kind.kind == "Secret").unwrap();
    let listed = br#"{"metadata":{"name":"web"},"data":{"a":"MARKER"},"d\u0061ta":{"b":"MARKER\u0000"}}"#;
    let row = decoder().api_object("site-c", kind, "v1", listed).unwrap().row.row;
    assert_eq!((row.flag, &object(&row)["data"]), (None, &json!({"b": ""})));

    let decoder = Decoder::new(&redacting("example.com/widgets:spec")).unwrap();
    assert_eq!(object(&decoder.etcd_value(origin(WIDGET), Ok(&cbor(b"\x46MARKER"))).unwrap().row.row)["spec"], "");
}

#[test]
fn secrets_mode_omits_or_keeps_values_but_never_stores_service_account_tokens() {
    let secret = |kind: &str, value: &str| json!({"type": kind, "data": {"token": value}});
    let with = |secrets, members| stored(&Options { secrets, ..Options::default() }, "secrets/shop/web", members);
    assert_eq!(with(Secrets::Omit, secret("Opaque", "a")), None);
    assert_eq!(with(Secrets::Whole, secret("Opaque", "a")), Some(secret("Opaque", "a")));
    let token = "kubernetes.io/service-account-token";
    assert_eq!(with(Secrets::Whole, secret(token, "a")), Some(secret(token, "")));
    let annotated = json!({"metadata": {"annotations": {"openshift.io/token-secret.value": "MARKER"}}});
    assert!(!with(Secrets::Whole, annotated).unwrap().to_string().contains("MARKER"));
}

#[test]
fn managed_fields_are_optional_and_the_last_applied_annotation_is_always_removed() {
    let annotations = json!({LAST_APPLIED: "MARKER", "note": "kept", "shadow.clusterpedia.io/cluster-name": "forged"});
    let members = json!({"metadata": {"annotations": annotations, "managedFields": [{"manager": "kubectl"}]}});
    let managed =
        [b"k8s\0".to_vec(), field(1, [field(1, "v1"), field(2, "Pod")].concat()), field(2, field(1, field(17, [])))]
            .concat();
    for keep_managed_fields in [false, true] {
        let options = Options { keep_managed_fields, ..Options::default() };
        let metadata = &stored(&options, WIDGET, members.clone()).unwrap()["metadata"];
        assert_eq!(metadata["annotations"], json!({"note": "kept", "shadow.clusterpedia.io/cluster-name": "site-a"}));
        assert_eq!(metadata.get("managedFields").is_some(), keep_managed_fields);
        let row = Decoder::new(&options).unwrap().etcd_value(origin("pods/shop/web"), Ok(&managed)).unwrap().row.row;
        assert_eq!(row.object.0.contains("managedFields"), keep_managed_fields);
    }
}

#[test]
fn redact_paths_support_lists_wildcards_and_quoted_keys() {
    let spec = |first: Value, second: Value| json!({"spec": {"env": [{"name": "A", "value": first}], "a.b": second}});
    let original = spec(json!("x"), json!({"pin": 1234}));
    let first = spec(json!(""), json!({"pin": 1234}));
    let second = spec(json!("x"), json!({"pin": null}));
    for (path, expected) in [
        ("spec.env.value", &first),
        (".spec.env[].value", &first),
        ("spec.env[*].value", &first),
        ("**.value", &first),
        ("spec['a.b']", &second),
        ("spec.*.pin", &second),
        ("spec.absent", &original),
    ] {
        let options = redacting(&format!("example.com/widgets:{path}"));
        assert_eq!(stored(&options, WIDGET, original.clone()).as_ref(), Some(expected), "{path}");
    }
}

#[test]
fn a_redacted_label_is_absent_from_the_index_and_from_a_flagged_row() {
    let decoder = Decoder::new(&redacting("example.com/widgets:metadata.labels.app")).unwrap();
    for spec in ["1", r#""\u0000""#] {
        let new = decoder.etcd_value(origin(WIDGET), Ok(&widget(spec))).unwrap().row;
        assert_eq!(
            (&object(&new.row)["metadata"]["labels"], new.labels),
            (&json!({"app": ""}), vec![("app".into(), "".into())])
        );
    }
}

#[test]
fn exclude_options_omit_whole_resources_or_only_their_data() {
    let exclude_resources = ["example.com/widgets", "events.k8s.io/events", "core/pods"].map(String::from).into();
    let options = Options { exclude_data: vec!["configmaps".into()], exclude_resources, ..Options::default() };
    let data = |value: &str| json!({"data": {"a": value}, "binaryData": {"b": value}});
    assert_eq!(stored(&options, "configmaps/shop/web", data("MARKER")), Some(data("")));
    let decoder = Decoder::new(&options).unwrap();
    for key in [WIDGET, "events/shop/web", "pods/shop/web"] {
        assert!(stored(&options, key, json!({})).is_none() && decoder.etcd_value(origin(key), Err("no key")).is_none());
    }
    assert!(decoder.excludes(&GroupResource::new("events.k8s.io", "events")));
}

#[test]
fn redact_option_with_invalid_resource_or_path_is_rejected() {
    let too_long = format!("/pods:{}", ["a"; 33].join("."));
    for (entry, expected) in [
        ("example.com/widgets", "GROUP/RESOURCE:PATH"),
        ("deployments:spec", "as apps/deployments"),
        ("deployments.apps:spec", "as apps/deployments"),
        ("v1/ConfigMap:data", "as /configmaps"),
        ("networking.k8s.io/ingress:spec", "as networking.k8s.io/ingresses"),
        ("example.com/v1/widgets:spec", "without a version"),
        ("example.com/Widget:spec", "plural name"),
        ("events.k8s.io/events:note", "Write /events"),
        ("/pods:", "a key is empty"),
        ("/pods:spec..a", "a key is empty"),
        ("/pods:spec.containers[0].env", "brackets must be empty"),
        ("/pods:spec['a", "no closing"),
        ("/pods:spec.pass*", "must be quoted"),
        ("/pods:spec.a, spec.b", "must be quoted"),
        ("/pods:spec.**", "must follow **"),
        ("/pods:**.a.**.b", "only one **"),
        ("/pods:metadata.name", "cannot be redacted"),
        (&too_long, "33 keys; the limit is 32"),
    ] {
        let error = Decoder::new(&redacting(entry)).unwrap_err().to_string();
        assert!(error.starts_with("invalid --redact") && error.contains(expected), "{error}");
    }
    assert!(Decoder::new(&Options { exclude_data: vec!["pods".into()], ..Options::default() }).is_err());
    assert!(Decoder::new(&Options { exclude_resources: vec!["apps/".into()], ..Options::default() }).is_err());
}

#[test]
fn redaction_rule_change_alters_fingerprints_only_of_affected_resources() {
    let fingerprints_of = |options: &Options| Decoder::new(options).unwrap().fingerprints();
    let changed = |options: Options| {
        let default = fingerprints_of(&Options::default());
        fingerprints_of(&options)
            .into_iter()
            .filter(|(key, value)| default.get(key) != Some(value))
            .map(|(key, _)| key)
            .collect::<Vec<_>>()
    };
    assert_eq!(changed(Options { secrets: Secrets::Whole, ..Options::default() }), ["secrets"]);
    assert_eq!(changed(Options { secrets: Secrets::Omit, ..Options::default() }), ["secrets"]);
    assert_eq!(changed(Options { keep_managed_fields: true, ..Options::default() }), ["*"]);
    assert_eq!(changed(redacting("apps/deployments:spec")), ["deployments.apps"]);
    assert_eq!(changed(redacting("core/secrets:.['data']")), [""; 0]);
    // A release that changed this digest would delete the history of all Secrets.
    assert_eq!(fingerprints_of(&Options::default())["secrets"], "d8b2bdbdf9290170");
}
