//! Tests the chart values that are not in the platform's form.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::tools;
use serde_json::{Value, json};

use crate::helm::Helm;
use crate::{NAMESPACE, object, template, value_files};

const VIP: &str = "--set=active_cluster_vip=192.0.2.10";
const ENCRYPTED: &str = "--set=encryption.hostFile=/etc/kubernetes/encryption-provider.conf";

fn pod(kind: &str, name: &str, args: &[&str]) -> Result<Value> {
    let objects = Helm::new()?.render(NAMESPACE, &[&[VIP], args].concat())?;
    Ok(template(object(&objects, kind, name)?)["spec"].clone())
}

/// Returns the name of the Secret that is mounted at `path`.
fn mounted_secret_name(pod: &Value, path: &str) -> Result<String> {
    let sources = pod["volumes"][0]["projected"]["sources"].as_array().context("no volume")?;
    let found = sources.iter().find(|source| source["secret"]["items"][0]["path"] == path);
    let name = found.and_then(|source| source["secret"]["name"].as_str());
    Ok(name.with_context(|| format!("{path} is not mounted: {sources:?}"))?.to_owned())
}

#[test]
fn monitor_uses_separate_credentials_if_configured() -> Result<()> {
    let monitor_secret_flags = [
        "--set=monitor.primary.clientSecret=read-primary,monitor.standby.secret=read-standby",
        "--set=monitor.primary.user=reader,monitor.primary.passwordSecret=reader",
    ];
    let (sync, monitor) = (
        pod("Deployment", "etcd-sync", &monitor_secret_flags)?,
        pod("Deployment", "etcd-sync-monitor", &monitor_secret_flags)?,
    );
    for (path, of_sync, of_monitor) in [
        ("primary/ca.crt", "remote-etcd-ca", "remote-etcd-ca"),
        ("primary-client/tls.key", "remote-etcd-client", "read-primary"),
        ("standby/tls.key", "etcd-sync-standby-etcd", "read-standby"),
    ] {
        ensure!(
            mounted_secret_name(&sync, path)? == of_sync && mounted_secret_name(&monitor, path)? == of_monitor,
            "{path}: {sync} {monitor}"
        );
    }
    ensure!(
        mounted_secret_name(&monitor, "primary-user/password")? == "reader"
            && mounted_secret_name(&sync, "primary-user/password").is_err()
    );
    let user = |pod: &Value| {
        let all = pod["containers"][0]["env"].as_array().cloned().unwrap_or_default();
        all.into_iter().find(|one| one["name"] == "ETCD_SYNC_PRIMARY_USER").map(|one| one["value"].clone())
    };
    ensure!(user(&monitor) == Some(json!("reader")) && user(&sync).is_none(), "{monitor}");
    // The monitor's certificate is used even if the synchronizer has none.
    let monitor_only_flag = "--set=primary.clientSecret=,monitor.primary.clientSecret=read-primary";
    let monitor = pod("Deployment", "etcd-sync-monitor", &[monitor_only_flag])?.to_string();
    ensure!(
        monitor.contains("\"value\":\"/etc/etcd-sync/primary-client/tls.crt\""),
        "the certificate is not configured: {monitor}"
    );
    // By default, the monitor uses the synchronizer's credentials.
    let monitor = pod("Deployment", "etcd-sync-monitor", &[])?;
    ensure!(mounted_secret_name(&monitor, "standby/tls.key")? == "etcd-sync-standby-etcd" && user(&monitor).is_none());
    Ok(())
}

/// The probes, the Service and the ServiceMonitor switch to HTTPS. The synchronizer's pods are unchanged.
#[test]
fn monitor_tls_secret_enables_https() -> Result<()> {
    let args =
        [VIP, "--set=monitor.tlsSecret=web,metrics.serviceMonitor=true", "--set=monitor.allowedHosts={dr.example.com}"];
    let objects = Helm::new()?.render(NAMESPACE, &args)?;
    let monitor = &template(object(&objects, "Deployment", "etcd-sync-monitor")?)["spec"];
    ensure!(
        mounted_secret_name(monitor, "monitor-tls/tls.crt")? == "web"
            && mounted_secret_name(monitor, "monitor-tls/tls.key")? == "web"
    );
    let container = &monitor["containers"][0];
    for probe in ["livenessProbe", "readinessProbe"] {
        ensure!(container[probe]["httpGet"]["scheme"] == "HTTPS", "{container}");
    }
    let variables = container["env"].to_string();
    for value in ["/etc/etcd-sync/monitor-tls/tls.crt", "etcd-sync-monitor.cpaas-system,dr.example.com"] {
        ensure!(variables.contains(&format!("\"{value}\"")), "{value}: {variables}");
    }
    let ports = &object(&objects, "Service", "etcd-sync-monitor")?["spec"]["ports"];
    ensure!(ports[0]["port"] == 80 && ports[1]["port"] == 443, "{ports}");
    let endpoint = |app| anyhow::Ok(object(&objects, "ServiceMonitor", app)?["spec"]["endpoints"][0].clone());
    ensure!(endpoint("etcd-sync-monitor")?["scheme"] == "https" && endpoint("etcd-sync")?["scheme"].is_null());
    let verified = serde_json::json!({
        "ca": {"secret": {"name": "web", "key": "tls.crt"}}, "serverName": "etcd-sync-monitor.cpaas-system.svc",
    });
    assert_eq!(endpoint("etcd-sync-monitor")?["tlsConfig"], verified);
    let named = Helm::new()?.render(NAMESPACE, &[args[0], args[1], "--set=monitor.tlsServerName=dr.example.com"])?;
    let named = object(&named, "ServiceMonitor", "etcd-sync-monitor")?;
    assert_eq!(named["spec"]["endpoints"][0]["tlsConfig"]["serverName"], "dr.example.com");
    ensure!(
        mounted_secret_name(&template(object(&objects, "Deployment", "etcd-sync")?)["spec"], "monitor-tls/tls.crt")
            .is_err()
    );
    Ok(())
}

#[test]
fn null_run_as_omits_the_user_id() -> Result<()> {
    let context = |args: &[&str]| anyhow::Ok(pod("Deployment", "etcd-sync", args)?["securityContext"].clone());
    let default_context = context(&[])?;
    ensure!(default_context["runAsUser"] == 65532 && default_context["fsGroup"] == 65532, "{default_context}");
    let chosen = context(&["--set=runAs=null"])?;
    ensure!(chosen == json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}}), "{chosen}");
    Ok(())
}

#[test]
fn host_certificate_paths_follow_the_clusters_version() -> Result<()> {
    for (version, directory, cert) in [
        ("v1.34.1", "/etc/kubernetes/pki/etcd", "healthcheck-client.crt"),
        ("v1.34.1+k3s1", "/var/lib/rancher/k3s/server/tls/etcd", "client.crt"),
        ("v1.34.1+rke2r1", "/var/lib/rancher/rke2/server/tls/etcd", "client.crt"),
    ] {
        let spec = pod("Job", "etcd-sync-bootstrap", &["--kube-version", version])?.to_string();
        ensure!(spec.contains(&format!("\"path\":\"{directory}\"")), "{version}: {spec}");
        ensure!(spec.contains(&format!("--standby-cert=/host/pki/{cert}")), "{version}: {spec}");
    }
    // A moved data directory keeps the distribution's file names, and the signing pod gets it too.
    let moved = ["--kube-version=v1.34.1+k3s1", "--set=standby.hostPki=/data/server/tls/etcd"];
    let spec = pod("Job", "etcd-sync-bootstrap", &moved)?.to_string();
    for part in
        [r#""path":"/data/server/tls/etcd""#, "/host/pki/server-ca.crt", r#"\"hostPki\":\"/data/server/tls/etcd"#]
    {
        ensure!(spec.contains(part), "{part} is missing: {spec}");
    }
    Ok(())
}

#[test]
fn host_certificate_paths_are_configurable() -> Result<()> {
    let k3s = [
        "--set=standby.hostPki=/var/lib/rancher/k3s/server/tls/etcd",
        "--set=standby.hostFiles.ca=server-ca.crt,standby.hostFiles.cert=client.crt,standby.hostFiles.key=client.key",
    ];
    for (kind, name) in [("Job", "etcd-sync-bootstrap"), ("CronJob", "etcd-sync-renew")] {
        let spec = pod(kind, name, &k3s)?.to_string();
        for part in [
            "--standby-cacert=/host/pki/server-ca.crt",
            "--standby-cert=/host/pki/client.crt",
            "--standby-key=/host/pki/client.key",
            "\"path\":\"/var/lib/rancher/k3s/server/tls/etcd\"",
        ] {
            ensure!(spec.contains(part), "{name}: {part} is missing: {spec}");
        }
    }
    Ok(())
}

#[test]
fn kms_socket_directory_is_mounted_in_every_pod() -> Result<()> {
    let kms = ["--set=encryption.kmsFolder=/run/kms", "--set=standby_cluster_etcd_endpoints=https://etcd:2379"];
    for (kind, name) in [
        ("Deployment", "etcd-sync"),
        ("Deployment", "etcd-sync-monitor"),
        ("Job", "etcd-sync-bootstrap"),
        ("Job", "etcd-sync-before-uninstall"),
        ("CronJob", "etcd-sync-renew"),
        ("CronJob", "etcd-sync-drill"),
    ] {
        let pod = pod(kind, name, &[&kms[..], &["--set=drill.enabled=true"]].concat())?;
        let mounts = pod["containers"][0]["volumeMounts"].to_string();
        ensure!(mounts.contains("\"mountPath\":\"/run/kms\""), "{name}: {mounts}");
        // The pod needs a node affinity, because the socket exists only on control plane nodes.
        ensure!(pod["affinity"]["nodeAffinity"].is_object(), "{name}: {}", pod["affinity"]);
    }
    Ok(())
}

#[test]
fn host_certificates_pin_pods_to_control_plane_nodes() -> Result<()> {
    let members = "--set=standby_cluster_etcd_endpoints=https://192.0.2.21:2379";
    let elsewhere = [members, "--set=standby.certificates=secret"];
    for (args, bound) in [(&[][..], true), (&[members], true), (&elsewhere, false)] {
        for name in ["etcd-sync", "etcd-sync-monitor"] {
            let pod = pod("Deployment", name, args)?;
            ensure!(pod["affinity"]["nodeAffinity"].is_object() == bound, "{args:?}: {}", pod["affinity"]);
            ensure!(pod["priorityClassName"] == "system-cluster-critical", "{pod}");
            let spread = &pod["topologySpreadConstraints"][0];
            ensure!(
                spread["whenUnsatisfiable"] == "DoNotSchedule" && spread["labelSelector"]["matchLabels"]["app"] == name,
                "{pod}"
            );
            ensure!(pod["enableServiceLinks"] == json!(false), "{pod}");
        }
    }
    Ok(())
}

/// The synchronizer needs the token only to read API versions, and the monitor does not need it.
#[test]
fn token_secret_is_optional_for_pods() -> Result<()> {
    let token = "--set=active_cluster_token_secret_ref=primary-token";
    let sync = pod("Deployment", "etcd-sync", &[token])?;
    ensure!(mounted_secret_name(&sync, "active-cluster/token")? == "primary-token");
    let sources = sync["volumes"][0]["projected"]["sources"].as_array().context("no volume")?.iter();
    let of_token = sources.filter(|source| source["secret"]["name"] == "primary-token");
    ensure!(of_token.map(|source| &source["secret"]["optional"]).all(|optional| *optional == json!(true)), "{sync}");
    let monitor = pod("Deployment", "etcd-sync-monitor", &[token])?;
    ensure!(mounted_secret_name(&monitor, "active-cluster/token").is_err(), "{monitor}");
    Ok(())
}

#[test]
fn every_pod_is_selected_by_a_network_policy() -> Result<()> {
    let objects = Helm::new()?.render(NAMESPACE, &[VIP, "--set=drill.enabled=true", ENCRYPTED])?;
    let templates = objects.iter().map(template).filter(|template| template.is_object());
    let apps: Vec<&str> = templates.filter_map(|template| template["metadata"]["labels"]["app"].as_str()).collect();
    ensure!(apps.len() == 8, "{apps:?}");
    for app in apps {
        let policy = object(&objects, "NetworkPolicy", app)?;
        ensure!(policy["spec"]["podSelector"]["matchLabels"] == json!({"app": app}), "{policy}");
        ensure!(policy["spec"]["policyTypes"] == json!(["Ingress", "Egress"]), "{policy}");
        let serves = ["etcd-sync", "etcd-sync-monitor"].contains(&app);
        ensure!(
            policy["spec"]["ingress"].as_array().is_some_and(|peers| peers.len() == usize::from(serves)),
            "{policy}"
        );
        let egress = policy["spec"]["egress"].to_string();
        let allows_port = |port: &u16| egress.contains(&format!("\"port\":{port}"));
        let exact = [53, 443, 2379, 6443].iter().all(allows_port);
        // A blocked probe of the primary's recorded addresses would look like an outage.
        let everywhere =
            ["etcd-sync-before-uninstall", "etcd-sync-console", "etcd-sync-drill"].contains(&app) && egress == "[{}]";
        ensure!(exact || everywhere, "{policy}");
    }
    Ok(())
}

/// An invalid flag would otherwise be noticed only when the nightly drill fails.
#[test]
fn rendered_drill_flags_are_valid() -> Result<()> {
    let mut drills = 0;
    for values in value_files()? {
        let objects = Helm::new()?.render(NAMESPACE, &["--values", &values.to_string_lossy()])?;
        let Ok(drill) = object(&objects, "CronJob", "etcd-sync-drill") else { continue };
        drills += 1;
        let args = template(drill)["spec"]["containers"][0]["args"].clone();
        let args: Vec<String> = serde_json::from_value(args)?;
        ensure!(!args.iter().any(|arg| arg.contains("e+")), "{args:?}");
        // Without the primary's endpoints, the command exits before it connects to anything.
        let config = object(&objects, "ConfigMap", "etcd-sync-console")?["data"]["config.yaml"].as_str();
        let mut config: Value = serde_saphyr::from_str(config.context("no configuration")?)?;
        config.as_object_mut().context("not a map")?.remove("primary-endpoints");
        let file = tempfile::NamedTempFile::new()?;
        serde_json::to_writer(&file, &config)?;
        let args = args.iter().filter(|arg| !arg.starts_with("--config="));
        let mut command = Command::new(tools::etcd_sync()?);
        let output = command.env_clear().args(args).arg("--config").arg(file.path()).output()?;
        let printed = String::from_utf8_lossy(&output.stderr).into_owned();
        ensure!(
            output.status.code() == Some(2) && printed.contains("--primary-endpoints is missing"),
            "{values:?}: {printed}"
        );
    }
    ensure!(drills >= 2, "only {drills}");
    Ok(())
}

#[test]
fn drill_role_is_in_the_lookup_pod_namespace() -> Result<()> {
    for (flags, place) in [(None, NAMESPACE), (Some("--set=drill.flags.lookup-pod=web/deployments/front"), "web")] {
        let args: Vec<&str> = [VIP, "--set=drill.enabled=true"].into_iter().chain(flags).collect();
        let objects = Helm::new()?.render(NAMESPACE, &args)?;
        for kind in ["Role", "RoleBinding"] {
            let role = object(&objects, kind, "etcd-sync-drill-cpaas-system")?;
            ensure!(role["metadata"]["namespace"] == place, "{role}");
        }
    }
    Ok(())
}
