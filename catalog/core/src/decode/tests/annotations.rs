//! Annotations and marks of redacted objects, and the redaction of stored rows.

use super::*;
use crate::feed::Feed;

const SECRET: &str = "secrets/shop/web";
const COPIES: [&str; 5] = [
    "app.oam.dev/last-applied-configuration",
    "kopf.zalando.org/last-handled-configuration",
    "kapp.k14s.io/original-diff",
    "kubernetes.io/change-cause",
    "meta.helm.sh/release-name-2",
];

fn annotated(members: Value) -> Value {
    let mut annotations: Value = COPIES.into_iter().map(|name| (name, "MARKER")).collect();
    annotations["meta.helm.sh/release-name"] = "shop".into();
    let metadata =
        json!({"name": "web", "annotations": annotations, "managedFields": [{"fieldsV1": {"v:MARKER": {}}}]});
    let mut value = json!({"apiVersion": "v1", "kind": "Any", "metadata": metadata});
    value.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    value
}

fn decoder_with(options: Options) -> Decoder {
    Decoder::new(&Options { keep_managed_fields: true, ..options }).unwrap()
}

fn redacting(entry: &str) -> Decoder {
    decoder_with(Options { redact: vec![entry.to_owned()], ..Options::default() })
}

fn row(decoder: &Decoder, key: &str, value: &Value) -> Row {
    decoder.etcd_value(origin(key), Ok(value.to_string().as_bytes())).unwrap().row.row
}

/// A row that was stored without any redaction.
fn plain_row(key: &str, value: &Value) -> Row {
    Row {
        resource: decode(key, "").resource,
        ..row(&decoder_with(Options::default()), "example.com/plain/shop/web", value)
    }
}

fn cases() -> Vec<(Decoder, &'static str, Value)> {
    let template = json!({"metadata": {"annotations": {"checksum/secret": "MARKER"}}});
    let whole_secrets_decoder = || decoder_with(Options { secrets: Secrets::Whole, ..Options::default() });
    let no_data = decoder_with(Options { exclude_data: vec!["configmaps".into()], ..Options::default() });
    vec![
        (decoder_with(Options::default()), SECRET, json!({"data": {"a": "MARKER"}})),
        (decoder_with(Options::default()), "cluster.clusterpedia.io/pediaclusters/web", json!({})),
        (
            whole_secrets_decoder(),
            SECRET,
            json!({"type": "kubernetes.io/service-account-token", "data": {"token": "MARKER"}}),
        ),
        (no_data, "configmaps/shop/web", json!({"data": {"a": "MARKER"}})),
        (redacting("example.com/widgets:spec.pin"), WIDGET, json!({"spec": {"pin": 7, "templates": [template]}})),
        (redacting("example.com/widgets:metadata.labels.a"), WIDGET, json!({})),
    ]
}

#[test]
fn redaction_empties_all_annotations_except_allowlisted_ones() {
    for (decoder, key, members) in cases() {
        let row = row(&decoder, key, &annotated(members));
        let annotations = &object(&row)["metadata"]["annotations"];
        assert!(!row.object.0.contains("MARKER") && has_mark(&row.object.0), "{}", row.object.0);
        assert!(COPIES.iter().all(|name| annotations[name] == ""));
        let kept =
            ["meta.helm.sh/release-name", CLUSTER_ANNOTATION, REDACTED_ANNOTATION].map(|name| &annotations[name]);
        assert_eq!(kept, ["shop", "site-a", "true"]);
    }
}

#[test]
fn annotations_are_emptied_in_every_encoding() {
    let metadata = field(1, field(12, [field(1, "a"), field(2, b"MARKER\0")].concat()));
    let secret = [b"k8s\0".to_vec(), field(1, [field(1, "v1"), field(2, "Secret")].concat()), field(2, metadata)];
    let cbor = b"\xd9\xd9\xf7\xa2\x44kind\x41S\x48metadata\xa1\x4bannotations\xa1\x41a\x46MARKER".to_vec();
    for value in [secret.concat(), cbor] {
        let row = decode(SECRET, value);
        assert_eq!((row.flag, &object(&row)["metadata"]["annotations"]["a"]), (None, &json!("")));
    }
    for malformed in [json!("MARKER"), json!(["MARKER"]), json!({"a": {"b": "MARKER"}})] {
        let row = decode(SECRET, json!({"kind": "Secret", "metadata": {"annotations": malformed}}).to_string());
        assert!(!row.object.0.contains("MARKER") && has_mark(&row.object.0), "{}", row.object.0);
    }
}

#[test]
fn redaction_annotation_is_set_only_if_values_were_removed() {
    let whole = decoder_with(Options { secrets: Secrets::Whole, ..Options::default() });
    let empty = json!({"kind": "Secret", "metadata": {}, "data": {}});
    for complete in [
        row(&whole, SECRET, &annotated(json!({"data": {"a": "b"}}))),
        row(&decoder(), "configmaps/shop/web", &annotated(json!({"data": {"a": "b"}}))),
        row(&decoder(), SECRET, &empty),
    ] {
        assert!(!complete.object.0.contains(REDACTED_ANNOTATION), "{}", complete.object.0);
    }
    assert!(has_mark(&decode("configmaps/shop/web", "garbage").object.0));
    assert_eq!(object(&decode(SECRET, "garbage"))["stringData"], json!({DO_NOT_APPLY: ""}));
}

#[test]
fn redacting_stored_row_matches_fresh_decode_and_is_idempotent() {
    for (decoder, key, members) in cases() {
        let value = annotated(members);
        let new = decoder.redact_stored("site-a", &plain_row(key, &value)).unwrap();
        let expected = row(&decoder, key, &value);
        assert_eq!((object(&new.row), new.row.revision), (object(&expected), 7));
        assert_eq!(
            [decoder.redact_stored("site-a", &new.row), decoder.redact_stored("site-a", &expected)],
            [None, None]
        );
    }
}

#[test]
fn redacting_flagged_row_preserves_flag_reason() {
    let flagged = decode(WIDGET, widget(r#""\u0000""#));
    assert_eq!(decoder().redact_stored("site-a", &flagged), None);
    let new = redacting("example.com/widgets:metadata.labels.app").redact_stored("site-a", &flagged).unwrap();
    assert_eq!((reason(&new.row), new.labels), (reason(&flagged), vec![("app".into(), "".into())]));
}

#[test]
fn upgrade_redacts_rows_using_rules_recorded_by_feed() {
    let form = |decoder: Decoder, name: &str| {
        let redaction = format!("any/{}", decoder.fingerprints()[name]);
        json!({"forms": {name: {"redaction": redaction}, "pods": {"redaction": "any/"}}})
    };
    let whole = || decoder_with(Options { secrets: Secrets::Whole, ..Options::default() });
    let options = json!({"secrets": "whole", "redact": [], "excludeData": [], "excludeResources": []});
    let settings = json!({"decoder": options, "redaction": whole().fingerprints()});
    let widgets = || form(redacting("example.com/widgets:spec"), "widgets.example.com");
    // Each case has the feed's record, a key, and whether the data and the annotations stay.
    for (resume, key, expected) in [
        (Value::Null, SECRET, [false, false]),
        (form(decoder(), "secrets"), SECRET, [false, false]),
        (form(whole(), "secrets"), SECRET, [true, true]),
        (form(redacting("/secrets:type"), "secrets"), SECRET, [true, false]),
        (widgets(), WIDGET, [true, false]),
        (widgets(), "pods/shop/web", [true, true]),
        (json!({"settings": settings}), SECRET, [true, true]),
        (json!({"settings": settings, "purge": ["secrets"]}), SECRET, [true, false]),
    ] {
        let feed = Feed { resume, ..Feed::default() };
        let old = plain_row(key, &annotated(json!({"data": {"a": "b"}})));
        let new = Decoder::of_feed(&feed).redact_stored("site-a", &old).map_or(old, |new| new.row);
        let found = [object(&new)["data"]["a"] == "b", new.object.0.contains("MARKER")];
        assert_eq!((found, has_mark(&new.object.0)), (expected, !expected[1]), "{}", feed.resume);
        assert_eq!(is_redacted(&feed, &new.resource), !expected[1], "{}", feed.resume);
    }
}
