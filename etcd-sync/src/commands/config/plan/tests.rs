use serde_json::json;

use super::*;
use crate::output::CommandReport;

/// The console's pod template, as the chart renders it without configured endpoints.
fn template() -> Value {
    let secret = |name: &str, key: &str, path: &str, optional: bool| json!({ "secret": { "name": name, "items": [{ "key": key, "path": path }], "optional": optional } });
    let config =
        json!({ "configMap": { "name": "settings", "items": [{ "key": "config.yaml", "path": "config.yaml" }] } });
    json!({ "spec": {
        "containers": [{
            "env": [
                { "name": "POD_NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
                { "name": "ETCD_SYNC_STANDBY_ENDPOINTS", "valueFrom": { "fieldRef": { "fieldPath": "status.hostIP" } } },
                { "name": "ETCD_SYNC_LOOKUP_POD", "value": "" },
                { "name": "ETCD_SYNC_MAX_LAG", "value": "1m" },
            ],
            "volumeMounts": [
                { "name": "files", "mountPath": "/etc/etcd-sync" },
                { "name": "work", "mountPath": "/work" },
                { "name": "console", "mountPath": "/etc/etcd-sync-console" },
            ],
        }],
        "volumes": [
            { "name": "files", "projected": { "sources": [
                config,
                secret("etcd", "tls.crt", "standby/tls.crt", false),
                secret("token", "token", "active-cluster/token", true),
            ] } },
            { "name": "work", "emptyDir": {} },
            { "name": "console", "secret": { "secretName": "own" } },
            { "name": "other", "secret": { "secretName": "not-mounted" } },
        ],
    } })
}

fn contents(objects: &[(Object, &[&str])]) -> BTreeMap<Object, Content> {
    let content = |keys: &[&str]| keys.iter().map(|key| (key.to_string(), format!("of {key}").into_bytes())).collect();
    objects.iter().map(|(object, keys)| (object.clone(), content(keys))).collect()
}

fn settings(all: &[(&str, &[&str])]) -> Settings {
    all.iter().map(|(key, values)| (key.to_string(), values.iter().map(ToString::to_string).collect())).collect()
}

fn secret(name: &str) -> Object {
    Object::Secret(name.into())
}

fn all_mounted_contents() -> BTreeMap<Object, Content> {
    let map = Object::ConfigMap("settings".into());
    contents(&[
        (map, &["config.yaml"]),
        (secret("etcd"), &["tls.crt", "tls.key"]),
        (secret("own"), &["tsig.key", "w.conf"]),
    ])
}

#[test]
fn files_match_the_mounts_of_the_pod() {
    let Ok(files) = Files::new(&sources(&template()), &all_mounted_contents()) else { panic!("nothing is missing") };
    assert_eq!(files.config(), b"of config.yaml");
    let others: Vec<(&str, &[u8])> = files.others().collect();
    let wanted: [(&str, &[u8]); 3] =
        [("console/tsig.key", b"of tsig.key"), ("console/w.conf", b"of w.conf"), ("standby/tls.crt", b"of tls.crt")];
    assert_eq!(others, wanted);
}

#[test]
fn missing_required_secret_is_refused() {
    let mut contents = all_mounted_contents();
    contents.remove(&secret("etcd"));
    let refusal = Files::new(&sources(&template()), &contents).err();
    assert_eq!(refusal, Some(ConfigRefusal::Missing { object: secret("etcd"), key: "tls.crt".into() }));
}

#[test]
fn paths_in_settings_point_into_the_output_directory() {
    let Ok(files) = Files::new(&sources(&template()), &all_mounted_contents()) else { panic!("nothing is missing") };
    let input_settings = settings(&[
        ("active-cluster-token-file", &["/etc/etcd-sync/active-cluster/token"]),
        ("dns-tsig-key-file", &["/etc/etcd-sync-console/tsig.key"]),
        ("rule", &["exclude secrets name=a,b"]),
        ("plain-prefix", &[]),
        ("standby-cert", &["/etc/etcd-sync/standby/tls.crt"]),
        ("token-file", &["/etc/etcd-sync/monitor/token"]),
        ("workload-kubeconfig", &["/etc/etcd-sync-console/w.conf,/etc/etcd-sync-console/gone.conf"]),
    ]);
    let (placed, omitted) = files.relocate_settings(input_settings, "/root/dr");
    let wanted = settings(&[
        ("dns-tsig-key-file", &["/root/dr/console/tsig.key"]),
        ("rule", &["exclude secrets name=a,b"]),
        ("plain-prefix", &[]),
        ("standby-cert", &["/root/dr/standby/tls.crt"]),
        ("workload-kubeconfig", &["/root/dr/console/w.conf"]),
    ]);
    assert_eq!(placed, wanted);
    let messages: Vec<String> = omitted.into_iter().map(|one| format!("{}: {}", one.key, one.reason)).collect();
    let wanted = [
        "active-cluster-token-file: the Secret token has no key token",
        "workload-kubeconfig: the pod has no /etc/etcd-sync-console/gone.conf",
    ];
    assert_eq!(messages, wanted);
}

#[test]
fn the_environment_of_a_pod_becomes_settings() {
    let nodes = ["10.1.0.1".to_owned(), "fd00::2".to_owned()];
    let wanted = settings(&[("max-lag", &["1m"]), ("standby-endpoints", &["10.1.0.1", "fd00::2"])]);
    assert_eq!(environment(&template(), &nodes), wanted);
    // Without nodes, the endpoints are unknown. The setting is omitted, because an empty list would be an explicit
    // value.
    assert_eq!(environment(&template(), &[]), settings(&[("max-lag", &["1m"])]));
}

#[test]
fn generated_config_file_has_one_line_per_flag() {
    let file = yaml(&settings(&[("a", &["1"]), ("b", &["x: \"y\"", "# z"]), ("c", &[])]), "dr");
    let lines: Vec<&str> = file.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines, [r#"a: "1""#, r##"b: ["x: \"y\"","# z"]"##, "c: []"]);
}

#[test]
fn config_report_lists_the_next_steps() {
    let report = ConfigReport {
        namespace: "dr".into(),
        deployment: "etcd-sync-console".into(),
        config: "/etc/etcd-sync/config.yaml".into(),
        files: vec![
            ("/etc/etcd-sync/standby/tls.crt".into(), FileStatus::Unchanged),
            ("/etc/etcd-sync/config.yaml".into(), FileStatus::Changed),
        ],
        backup: Some("/etc/etcd-sync/config.yaml.20261220T210000Z".into()),
        dropped: vec!["domain".into()],
        omitted: vec![Omitted { key: "encryption-config".into(), reason: "the Secret x has no key y".into() }],
        expiry: Some(1_800_000_000),
    };
    let wanted = "\
Generated from the Deployment etcd-sync-console in the namespace dr:
  unchanged  /etc/etcd-sync/standby/tls.crt
  changed    /etc/etcd-sync/config.yaml
The old settings are in /etc/etcd-sync/config.yaml.20261220T210000Z.
Settings removed: domain. If you need them, add them to the chart value
console.flags and run this command again.
Omitted: encryption-config, because the Secret x has no key y.
These files are copies. Run this command again before 2027-01-15T08:00:00Z, when
the first certificate expires.

Next: etcd-sync preflight --config /etc/etcd-sync/config.yaml
";
    assert_eq!(report.text(), wanted);
    assert_eq!(json!(report.json())["files"][1]["state"], "changed");
}
