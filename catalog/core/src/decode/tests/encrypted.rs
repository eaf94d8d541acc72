//! Objects that etcd stores encrypted.

use common_object::encryption::EncryptionConfig;

use super::*;
use crate::feed::Feed;

const CONFIG: &str = "apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [exempt.example.com]
  providers: [{identity: {}}]
- resources: [secrets, configmaps, '*.example.com']
  providers: [{identity: {}}, {aescbc: {keys: [{name: a, secret: dGVzdC1vbmx5LWFlc2NiYw==}]}}]
";

fn options(secrets: Secrets) -> Options {
    let encrypted = EncryptionConfig::parse(CONFIG).unwrap().encrypted_resources();
    Options { secrets, encrypted, ..Options::default() }
}

fn value() -> String {
    let metadata = json!({"name": "web", "labels": {"app": "web"}, "annotations": {"copy": "MARKER"}});
    json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata, "data": {"a": "MARKER"}, "type": "Opaque"})
        .to_string()
}

fn row(options: &Options, key: &str, is_encrypted: bool) -> Row {
    let origin = Origin { is_encrypted, ..origin(key) };
    Decoder::new(options).unwrap().etcd_value(origin, Ok(value().as_bytes())).unwrap().row.row
}

#[test]
fn object_is_redacted_if_its_resource_or_its_value_is_encrypted() {
    for (key, is_encrypted, is_hidden) in [
        ("configmaps/shop/web", false, true),
        (WIDGET, false, true),
        ("example.com/exempt/shop/web", false, false),
        ("pods/shop/web", false, false),
        ("pods/shop/web", true, true),
    ] {
        for secrets in [Secrets::Keys, Secrets::Omit] {
            let row = row(&options(secrets), key, is_encrypted);
            assert_eq!([!row.object.0.contains("MARKER"), has_mark(&row.object.0)], [is_hidden; 2], "{key}");
            assert!(object(&row)["data"]["a"].is_string() && object(&row)["metadata"]["labels"]["app"] == "web");
        }
        assert_eq!(row(&options(Secrets::Whole), key, is_encrypted), decode(key, value()), "{key}");
    }
}

#[test]
fn encryption_does_not_change_the_rows_of_secrets() {
    assert_eq!(row(&options(Secrets::Keys), "secrets/shop/web", true), decode("secrets/shop/web", value()));
}

#[test]
fn stored_rows_of_an_encrypted_resource_are_redacted_in_place() {
    let options = options(Secrets::Keys);
    let stricter = Decoder::new(&options).unwrap();
    assert_ne!(stricter.redaction_digest(), decoder().redaction_digest());
    let new = stricter.redact_stored("site-a", &decode(WIDGET, value())).unwrap().row;
    assert_eq!(object(&new), object(&row(&options, WIDGET, true)));
    assert_eq!(stricter.redact_stored("site-a", &new), None);
}

#[test]
fn readers_know_the_encrypted_resources_of_a_feed() {
    for (secrets, expected) in [("keys", true), ("whole", false)] {
        let encrypted = options(Secrets::Keys).encrypted;
        let recorded = json!({"secrets": secrets, "redact": [], "excludeData": [], "excludeResources": [], "encrypted": encrypted});
        let feed = Feed { resume: json!({"settings": {"decoder": recorded, "redaction": {}}}), ..Feed::default() };
        assert_eq!(is_redacted(&feed, &GroupResource::new("example.com", "widgets")), expected);
        assert!(!is_redacted(&feed, &GroupResource::new("", "pods")));
    }
}
