//! Rows of valid objects.

use super::*;

#[test]
fn decoder_fills_row_columns_from_etcd_key_and_metadata() {
    let NewRow { row, labels } = decoder().etcd_value(origin(WIDGET), Ok(&widget("{}"))).unwrap().row;
    let expected = Row {
        key: WIDGET.into(),
        resource: GroupResource::new("example.com", "widgets"),
        version: "v1".into(),
        kind: "Widget".into(),
        namespace: "shop".into(),
        name: "web".into(),
        uid: "u1".into(),
        owner_uid: "owner".into(),
        object: row.object.clone(),
        revision: 7,
        create_revision: 5,
        created_ms: 1_000,
        deleted_ms: Some(2_000),
        ..Row::default()
    };
    assert_eq!((&row, labels), (&expected, vec![("app".into(), "web".into())]));
    assert_eq!(object(&row)["metadata"]["resourceVersion"], "7");
    assert_eq!(object(&row)["metadata"]["annotations"], json!({"shadow.clusterpedia.io/cluster-name": "site-a"}));
}

#[test]
fn decoder_skips_non_object_keys() {
    for key in ["ranges/serviceips", "masterleases/10.0.0.1", "health"] {
        assert!(decoder().etcd_value(origin(key), Ok(&widget("{}"))).is_none(), "{key}");
    }
}

#[test]
fn api_group_missing_from_key_is_inferred_from_built_in_kinds_or_value() {
    for (key, api_version, kind, resource, namespace) in [
        ("minions/n1", "v1", "Node", "nodes", ""),
        ("ingress/shop/web", "networking.k8s.io/v1", "Ingress", "ingresses.networking.k8s.io", "shop"),
        ("services/endpoints/shop/web", "v1", "Endpoints", "endpoints", "shop"),
        ("novelties/shop/web", "future.k8s.io/v1", "Novelty", "novelties.future.k8s.io", "shop"),
        ("routes/shop/web", "route.openshift.io/v1", "Route", "routes.route.openshift.io", "shop"),
        ("roles/shop/web", "authorization.openshift.io/v1", "Role", "roles.authorization.openshift.io", "shop"),
        ("oauth/clients/console", "oauth.openshift.io/v1", "OAuthClient", "oauthclients.oauth.openshift.io", ""),
        ("useridentities/one", "user.openshift.io/v1", "Identity", "identities.user.openshift.io", ""),
    ] {
        let row = decode(key, protobuf(api_version, kind, []));
        assert_eq!((&*row.resource.to_string(), &*row.namespace, &*row.kind), (resource, namespace, kind));
        assert_eq!(kind_of(&row).namespaced, !namespace.is_empty(), "{key}");
    }
}

#[test]
fn absent_protobuf_fields_match_go_json_output() {
    let pod = object(&decode("pods/shop/web", protobuf("v1", "Pod", [])));
    assert_eq!((&pod["spec"], &pod["status"]), (&json!({"containers": null}), &json!({})));
    assert!(pod["metadata"].get("creationTimestamp").is_none());

    // A pointer to zero is written, and a plain zero is not.
    let spec = field(2, [0x08, 0, 0x28, 0]);
    let spec = &object(&decode("deployments/shop/web", protobuf("apps/v1", "Deployment", spec)))["spec"];
    let template = json!({"metadata": {}, "spec": {"containers": null}});
    assert_eq!(*spec, json!({"replicas": 0, "selector": null, "template": template, "strategy": {}}));
}

#[test]
fn protobuf_decoder_sorts_maps_and_reads_packed_integers() {
    let entry = |key, value| field(2, [field(1, key), field(2, value)].concat());
    let data = [entry("b", "1"), entry("a", "2"), entry("b", "3")].concat();
    assert!(
        decode("configmaps/shop/web", protobuf("v1", "ConfigMap", data))
            .object
            .0
            .contains(r#""data":{"a":"2","b":"3"}"#)
    );

    let groups = field(2, field(14, [field(4, [1, 0x96, 1]), vec![0x20, 3]].concat()));
    let pod = object(&decode("pods/shop/web", protobuf("v1", "Pod", groups)));
    assert_eq!(pod["spec"]["securityContext"]["supplementalGroups"], json!([1, 150, 3]));
}

#[test]
fn unknown_protobuf_fields_are_preserved_with_wire_tags() {
    let unknown = [field(900, "a"), vec![0xa8, 0x38, 5], field(900, "b"), vec![0xb5, 0x38, 1, 2, 3, 4]].concat();
    let decoded = decoder().etcd_value(origin("pods/shop/web"), Ok(&protobuf("v1", "Pod", field(3, unknown)))).unwrap();
    let expected = json!({
        "catalog.etcd-sync.io/field-900": "ojgBYaI4AWI=",
        "catalog.etcd-sync.io/field-901": "qDgF",
        "catalog.etcd-sync.io/field-902": "tTgBAgME",
    });
    assert_eq!((decoded.unknown_fields, &object(&decoded.row.row)["status"]), (3, &expected));
}

#[test]
fn json_decoder_preserves_number_precision_and_deduplicates_keys() {
    let row = decode(
        WIDGET,
        widget(r#" { "n" : [ 123456789012345678901234567890 , -0.10E+2 ] , "a":1, "a":"\ud83d\ude00\/" } "#),
    );
    assert!(row.object.0.contains(r#""spec":{"a":"😀/","n":[123456789012345678901234567890,-0.10E+2]}"#));
}

#[test]
fn cbor_items_become_json() {
    let items: [(&[u8], &str); 10] = [
        (b"\x39\x03\xe7", "-1000"),
        (b"\xf9\xc4\x00", "-4"),
        (b"\xf9\x00\x01", "5.960464477539063e-8"),
        (b"\xfa\x47\xc3\x50\x00", "100000"),
        (b"\xfb\x7e\x37\xe4\x3c\x88\x00\x75\x9c", "1e+300"),
        (b"\xd6\x42\xff\x00", r#""/wA=""#),
        (b"\x5f\x41a\x42bc\xff", r#""abc""#),
        (b"\x9f\xf4\xf5\xf6\xff", "[false,true,null]"),
        (b"\xbf\x61b\x01\x61a\x02\xff", r#"{"a":2,"b":1}"#),
        (b"\xc0\x61t", r#""t""#),
    ];
    for (item, expected) in items {
        let json = decode(WIDGET, cbor(item)).object.0;
        assert!(json.ends_with(&format!(r#""spec":{expected}}}"#)), "{json}");
    }
}

#[test]
fn decoding_api_list_item_sets_type_row_key_and_revision() {
    let kind = built_in_kinds().iter().find(|kind| kind.kind == "Deployment").unwrap();
    let item = |version: &str| {
        let item = json!({"metadata": {"name": "web", "namespace": "shop", "resourceVersion": version}});
        decoder().api_object("site-c", kind, "v1", item.to_string().as_bytes()).unwrap().row.row
    };
    let row = item("42");
    assert_eq!((&*row.key, row.revision, row.flag), ("apps/deployments/shop/web", 42, None));
    assert!(row.object.0.starts_with(r#"{"kind":"Deployment","apiVersion":"apps/v1","metadata":"#));
    assert_eq!(object(&item("opaque"))["metadata"]["resourceVersion"], "opaque");
}

#[test]
fn v1beta1_crd_without_versions_list_is_converted_to_v1() {
    let names = json!({"plural": "widgets", "kind": "Widget"});
    let spec = json!({"group": "example.com", "names": names, "scope": "Cluster", "version": "v1", "validation": {}});
    let crd = json!({"apiVersion": "apiextensions.k8s.io/v1beta1", "kind": "CustomResourceDefinition", "metadata": {}, "spec": spec});
    let key = "apiextensions.k8s.io/customresourcedefinitions/widgets.example.com";
    let decoded = decoder().etcd_value(origin(key), Ok(crd.to_string().as_bytes())).unwrap();
    let versions = json!([{"name": "v1", "served": true, "storage": true, "schema": {}}]);
    let expected = json!({"group": "example.com", "names": names, "scope": "Cluster", "versions": versions, "preserveUnknownFields": true});
    assert_eq!((&*decoded.row.row.version, &object(&decoded.row.row)["spec"]), ("v1", &expected));
    let kind = decoded.defines.unwrap();
    assert_eq!((&*kind.singular, kind.namespaced, kind.same_in_all_versions), ("widget", false, true));
}

#[test]
fn definition_has_the_served_versions_and_is_established_only_by_its_condition() {
    let versions =
        json!([{"name": "v1", "served": true, "storage": true}, {"name": "v2", "served": true}, {"name": "v3"}]);
    let spec = json!({"group": "example.com", "names": {"plural": "widgets", "kind": "Widget"}, "versions": versions});
    for (status, expected) in [("True", true), ("False", false)] {
        let conditions =
            json!([{"type": "NamesAccepted", "status": "True"}, {"type": "Established", "status": status}]);
        let crd = json!({"spec": spec, "status": {"conditions": conditions}}).to_string();
        let definition = Definition::parse(crd.as_bytes()).unwrap();
        assert_eq!(definition.kind.versions, ["v2", "v1"]);
        assert_eq!((definition.storage_version.as_deref(), definition.is_established), (Some("v1"), expected));
    }
}
