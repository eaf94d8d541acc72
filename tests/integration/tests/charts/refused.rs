//! The chart rejects invalid values during rendering, and names them in the error.

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::helm::Helm;
use crate::{CHART, NAMESPACE, file};

const VIP: &str = "--set=active_cluster_vip=192.0.2.10";

/// The parameters of the platform's form.
const PARAMETERS: &[&str] = &[
    "active_cluster_vip",
    "active_cluster_etcd_endpoints",
    "standby_cluster_etcd_endpoints",
    "active_cluster_token_secret_ref",
    "active_cluster_fingerprint",
    "monitor_check_interval",
    "detail",
    "workload_clusters",
];

/// Invalid values, each with a text that the error must contain.
const WRONG: &[(&str, &str)] = &[
    // The platform's parameters.
    ("--set=active_cluster_vip=https://192.0.2.10", "active_cluster_vip"),
    ("--set=active_cluster_vip=192.0.2.10:2379", "active_cluster_vip"),
    ("--set=active_cluster_vip=10", "active_cluster_vip"),
    ("--set-string=active_cluster_vip=two words", "active_cluster_vip"),
    ("--set=active_cluster_etcd_endpoints=192.0.2.11", "active_cluster_etcd_endpoints"),
    ("--set-json=active_cluster_etcd_endpoints=[\"ftp://a:2379\"]", "active_cluster_etcd_endpoints"),
    ("--set-json=active_cluster_etcd_endpoints=\"a:2379,,b:2379\"", "active_cluster_etcd_endpoints"),
    ("--set=standby_cluster_etcd_endpoints=https://fd00::1:2379", "standby_cluster_etcd_endpoints"),
    ("--set-json=standby_cluster_etcd_endpoints={\"a\":1}", "standby_cluster_etcd_endpoints"),
    ("--set-json=standby_cluster_etcd_endpoints=[\"192.0.2.11\"]", "standby_cluster_etcd_endpoints"),
    ("--set=standby_cluster_etcd_endpoints=a:0", "standby_cluster_etcd_endpoints"),
    ("--set=standby_cluster_etcd_endpoints=a:99999", "standby_cluster_etcd_endpoints"),
    ("--set=standby_cluster_etcd_endpoints=a:02379", "standby_cluster_etcd_endpoints"),
    ("--set=active_cluster_token_secret_ref=My_Token", "active_cluster_token_secret_ref"),
    ("--set-json=active_cluster_token_secret_ref={\"name\":\"a\"}", "active_cluster_token_secret_ref"),
    ("--set=active_cluster_fingerprint=3A:F1", "active_cluster_fingerprint"),
    ("--set=monitor_check_interval=0", "monitor_check_interval"),
    ("--set=monitor_check_interval=1441", "monitor_check_interval"),
    ("--set=monitor_check_interval=1m", "monitor_check_interval"),
    ("--set-json=monitor_check_interval=1.5", "monitor_check_interval"),
    ("--set-string=detail=yes", "detail"),
    ("--set=detail=1", "detail"),
    ("--set-string=workload_clusters=yes", "workload_clusters"),
    // Misspelled keys, then other invalid values.
    ("--set=activ_cluster_vip=192.0.2.10", "activ_cluster_vip"),
    ("--set=primary.caSecrets=a", "caSecrets"),
    ("--set=link=My_Link", "link"),
    ("--set=replicas=0", "replicas"),
    ("--set=global.images.etcdSync.repository=registry.example.com/etcd-sync", "repository"),
    ("--set=global.images.etcdSync.repository=etcd-sync:v1", "repository"),
    ("--set=global.images.etcdSync.tag=", "tag"),
    ("--set=global.images.etcdSync.tag=null", "tag"),
    ("--set=global.images.etcdSync.tag=v 1", "tag"),
    ("--set=global.images.etcdSync.tags=v1", "tags"),
    ("--set=global.images.etcdSync.digest=abc", "digest"),
    ("--set=global.images=null", "images"),
    ("--set=primary.tunnel=true,primary.proxy=null", "primary.proxy"),
    ("--set=image.tag=v1", "tag"),
    ("--set=image.pullPolicy=Sometimes", "pullPolicy"),
    ("--set=standby.certificates=file", "certificates"),
    ("--set=standby.hostPki=pki", "hostPki"),
    ("--set=standby.secret=", "standby.secret"),
    ("--set=encryption.hostFile=provider.conf", "hostFile"),
    ("--set=encryption.hostFile=/provider.conf", "hostFile"),
    ("--set=standby.certificates=secret,encryption.hostFile=/etc/kubernetes/provider.conf", "encryption.hostFile"),
    ("--set=standby.secret=etcd-sync-encryption", "standby.secret"),
    (
        "--set=active_cluster_vip=,active_cluster_etcd_endpoints=a:1,active_cluster_token_secret_ref=b",
        "active_cluster_vip",
    ),
    ("--set=active_cluster_token=two words", "active_cluster_token"),
    ("--set=bootstrap.primaryImage=two words", "primaryImage"),
    ("--set=global.registry.address=https://registry.example.com", "address"),
    ("--set=global.imagePullSecrets={Not a name}", "imagePullSecrets"),
    ("--set-json=global.imagePullSecrets=[{\"name\":\"\"}]", "imagePullSecrets"),
    ("--set=priorityClassName=Very_High", "priorityClassName"),
    ("--set-json=priorityClassName=1", "priorityClassName"),
    ("--set-string=certManager.enabled=yes", "enabled"),
    ("--set=certManager.issuerRef.name=a: b", "issuerRef"),
    ("--set=certManager.enabled=true", "certManager.issuerRef.name"),
    ("--set=primary.user=root", "primary.passwordSecret"),
    ("--set=config.--detail=true", "config.--detail"),
    ("--set=config.detail=true", "config.detail"),
    ("--set=config.follow-roles=true", "cannot follow the roles"),
    ("--set=console.flags.follow-roles=true", "cannot follow the roles"),
    ("--set=config.listen=0.0.0.0:1", "config.listen"),
    ("--set=monitor.service.ipFamilyPolicy=Dual", "ipFamilyPolicy"),
    ("--set=podLabels.app=other", "podLabels"),
    ("--set=runAs=0", "runAs"),
    ("--set=standby.renew=61", "renew"),
    ("--set=standby.hostFiles.ca=../ca.crt", "hostFiles"),
    ("--set=standby.user=root", "standby.passwordSecret"),
    ("--set=encryption.kmsFolder=/var/../etc", "kmsFolder"),
    ("--set=monitor.primary.passwordSecret=a", "monitor.primary.user"),
    ("--set=drill.enabled=true,drill.schedule=", "schedule"),
    ("--set=drill.enabled=true,drill.schedule=AAAA B C D E", "schedule"),
    ("--set=console.flags.before-elasticsearch-command=true", "the image has no shell"),
    ("--set=drill.enabled=true,drill.flags.lookup-pod=sentry", "lookup-pod"),
    ("--set=drill.enabled=true,drill.flags.json=/report", "drill.flags.json"),
    ("--set=drill.enabled=true,drill.flags.domain=", "drill.flags.domain"),
    ("--set=metrics.rules=perhaps", "rules"),
];

#[test]
fn error_for_an_invalid_value_names_its_key() -> Result<()> {
    let helm = Helm::new()?;
    for (wrong, name) in WRONG {
        let printed = helm.render_error(&[VIP, wrong])?;
        ensure!(printed.contains(name), "{wrong}: the refusal does not name {name}: {printed}");
    }
    for parameter in PARAMETERS {
        ensure!(WRONG.iter().any(|(_, name)| name == parameter), "nothing is wrong for {parameter}");
    }
    Ok(())
}

/// Values with a default that may be set to null.
const NULLABLE: &[&str] = &[
    "workload_clusters",
    "primary.tunnel",
    "primary.proxy",
    "bootstrap.resources",
    "drill.resources",
    "encryption.resources",
    "uninstall.resources",
    "global.images.etcdSync.support_arm",
    "global.images.etcdSync.thirdparty",
    "monitor.resources",
    "primary.caSecret",
    "primary.clientSecret",
    "priorityClassName",
    "resources",
    "runAs",
    "standby.renew",
    "tolerations",
];

#[test]
fn null_is_rejected_only_for_required_values() -> Result<()> {
    let (helm, text) = (Helm::new()?, std::fs::read_to_string(file(CHART).join("values.yaml"))?);
    let mut paths = Vec::new();
    collect_value_paths("", &serde_saphyr::from_str(&text)?, &mut paths);
    let (none, needed): (Vec<_>, Vec<_>) = paths.into_iter().partition(|(_, may_be_none)| *may_be_none);
    let nulls: Vec<String> = none.iter().map(|(path, _)| format!("--set={path}=null")).collect();
    // Set all optional values to null, except the primary's address.
    let args: Vec<&str> = nulls.iter().map(String::as_str).chain([VIP]).collect();
    let rendered = helm.render_text(NAMESPACE, &args)?;
    // Skip the dashboard's JSON, which contains nulls.
    let yaml = rendered.lines().filter(|line| !line.trim_start().starts_with('"'));
    let null_lines: Vec<&str> = yaml.filter(|line| line.contains("<nil>") || line.ends_with(": null")).collect();
    ensure!(null_lines.is_empty(), "{null_lines:?}");
    for (path, _) in needed {
        let printed = helm.render_error(&[VIP, &format!("--set={path}=null")])?;
        let name = path.rsplit('.').next().unwrap_or_default();
        // The error comes from either the schema or a template.
        let names_key = printed.contains(&format!("'{name}'")) || printed.contains(&format!("{path} is not set"));
        ensure!(names_key, "{path}=null: the refusal does not name it: {printed}");
    }
    Ok(())
}

/// Collects the path of each value and map, and whether it may be null. Does not descend into `resources`.
fn collect_value_paths(above: &str, value: &Value, found: &mut Vec<(String, bool)>) {
    for (name, value) in value.as_object().into_iter().flatten() {
        let path = if above.is_empty() { name.clone() } else { format!("{above}.{name}") };
        let is_empty = match value {
            Value::Null => true,
            Value::String(text) => text.is_empty(),
            Value::Array(entries) => entries.is_empty(),
            Value::Object(entries) => entries.is_empty(),
            _ => false,
        };
        let may_be_none = is_empty || NULLABLE.contains(&&path[..]);
        if !path.ends_with("resources") {
            collect_value_paths(&path, value, found);
        }
        found.push((path, may_be_none));
    }
}

#[test]
fn missing_primary_address_error_names_the_parameters() -> Result<()> {
    let printed = Helm::new()?.render_error(&[])?;
    ensure!(printed.contains("active_cluster_vip is not set"), "{printed}");
    ensure!(printed.contains("active_cluster_etcd_endpoints"), "{printed}");
    Ok(())
}
