//! Redaction of values in error messages that contain field paths.

use std::collections::BTreeSet;
use std::path::Path;

use etcd_sync_fleet_core::distribution::deploy::redact::redact;
use serde_json::json;

#[test]
fn redaction_keeps_field_paths_whose_words_also_occur_in_values() {
    let values =
        json!({"note": "the spec of a strategy or template, with data of type 0", "size": "size", "app": "web"});
    for message in [
        "spec.strategy.rollingUpdate: Forbidden: may not be specified",
        "[spec.template.spec.containers[0].image: Required value, type: Forbidden]",
        ".spec.size: expected numeric",
        ".spec.unknown: field not declared in schema",
        ".data.key: expected string",
    ] {
        assert_eq!(redact(message, &values), message);
    }
    assert_eq!(
        redact(r#".spec.template.spec.containers[name="web"].env: no such strategy"#, &values),
        r#".spec.template.spec.containers[name="***"].env: no such ***"#
    );
}

#[test]
fn values_are_redacted_even_inside_or_resembling_field_paths() {
    let values = json!({"a": "hunter", "b": "spec.replicas", "c": 4711, "d": "secret", "data": {"hunter": 1}});
    for (message, expected) in [
        ("metadata.hunter: Forbidden", "metadata.***: Forbidden"),
        ("metadata.labels.secret: Forbidden", "metadata.labels.***: Forbidden"),
        ("data[hunter]: Forbidden", "data[***]: Forbidden"),
        ("hunter: Forbidden", "***: Forbidden"),
        ("status.conditions[4711].type", "status.conditions[***].type"),
        ("cannot use spec.replicas: too short", "cannot use ***: too short"),
        ("lookup secret.example.com", "lookup ***.example.com"),
        ("é.metadata.é[é status[é] metadata.", "é.metadata.é[é status[é] metadata."),
    ] {
        assert_eq!(redact(message, &values), expected);
    }
}

#[test]
fn field_names_file_matches_kubernetes_field_table() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let table = std::fs::read_to_string(root.join("common/decode/src/fields.txt")).unwrap();
    let names = table.lines().filter_map(|line| line.strip_prefix('\t')?.split(' ').nth(1)).filter(|name| *name != "-");
    let expected = String::from_iter(BTreeSet::from_iter(names).into_iter().flat_map(|name| [name, "\n"]));
    let file = root.join("fleet/core/src/distribution/deploy/field_names.txt");
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&file, &expected).unwrap();
    }
    assert!(std::fs::read_to_string(file).unwrap() == expected, "UPDATE_DOCS=1 renews field_names.txt");
}
