//! Checks the rendered names that scripts rely on, and the effect of each parameter.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::{Value, json};

use crate::helm::{Helm, succeeded};
use crate::{CHART, NAMESPACE, documents, file, object, value_files};

const VIP: &str = "--set=active_cluster_vip=192.0.2.10";

#[test]
fn helm_lint_passes_for_every_values_file() -> Result<()> {
    let helm = Helm::new()?;
    for values in value_files()? {
        let (chart, values) = (file(CHART), values.to_string_lossy().into_owned());
        let output = helm.run(&["lint", "--strict", &chart.to_string_lossy(), "--values", &values])?;
        let printed = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "{values}: {}", String::from_utf8_lossy(&printed));
    }
    Ok(())
}

#[test]
fn helm_3_and_4_render_the_same_objects() -> Result<()> {
    let (new, old) = (Helm::new()?, Helm::with_helm_version(HelmVersion::V3_22)?);
    let chart = file(CHART);
    for values in value_files()? {
        let values = values.to_string_lossy().into_owned();
        succeeded(old.run(&["lint", "--strict", &chart.to_string_lossy(), "--values", &values])?)?;
        // Without a cluster, the two Helm versions assume different Kubernetes versions.
        let args = ["--values", &values, "--kube-version=1.36"];
        let by_name = |helm: &Helm| -> Result<BTreeMap<String, Value>> {
            let objects = helm.render(NAMESPACE, &args)?;
            Ok(objects.into_iter().map(|one| (format!("{} {}", one["kind"], one["metadata"]["name"]), one)).collect())
        };
        ensure!(by_name(&new)? == by_name(&old)?, "{values}: they differ");
    }
    Ok(())
}

#[test]
fn objects_have_their_documented_names() -> Result<()> {
    let objects = Helm::new()?.render(NAMESPACE, &[VIP])?;
    for name in ["etcd-sync", "etcd-sync-monitor"] {
        let deployment = object(&objects, "Deployment", name)?;
        ensure!(deployment["metadata"]["namespace"] == NAMESPACE);
        ensure!(deployment["spec"]["selector"]["matchLabels"] == json!({"app": name}), "{deployment}");
        ensure!(deployment["spec"]["template"]["metadata"]["labels"]["app"] == name, "{deployment}");
    }
    ensure!(object(&objects, "Deployment", "etcd-sync")?["spec"]["replicas"] == 2);
    let service = object(&objects, "Service", "etcd-sync-monitor")?;
    ensure!(service["spec"]["ports"] == json!([{"name": "http", "port": 80, "targetPort": "http"}]), "{service}");
    ensure!(service["spec"]["ipFamilyPolicy"] == "PreferDualStack", "{service}");
    let reads = object(&objects, "ClusterRole", &format!("etcd-sync-{NAMESPACE}"))?;
    ensure!(reads["rules"] == json!([{"apiGroups": ["*"], "resources": ["*"], "verbs": ["list"]}]), "{reads}");
    let deployment = object(&objects, "Deployment", "etcd-sync")?.to_string();
    for secret in ["remote-etcd-ca", "remote-etcd-client"] {
        ensure!(deployment.contains(&format!("\"name\":\"{secret}\"")), "{secret}: {deployment}");
    }
    Ok(())
}

#[test]
fn the_tunnel_is_configured_for_every_pod_and_job() -> Result<()> {
    let helm = Helm::new()?;
    let all = [VIP, "--set=drill.enabled=true,console.enabled=true,networkPolicy.enabled=true"];
    ensure!(!helm.render_text(NAMESPACE, &all)?.contains("primary-proxy"));
    for (values, url, port, secret) in [
        ("", "https://etcd-sync-hub.clusternet-system.svc:8123", 8123, "etcd-sync-tunnel-client"),
        (",primary.proxy.url=https://hub:9000,primary.proxy.secret=own", "https://hub:9000", 9000, "own"),
    ] {
        let objects = helm.render(NAMESPACE, &[all[0], all[1], &format!("--set=primary.tunnel=true{values}")])?;
        let pods: Vec<&Value> = objects.iter().map(crate::template).filter(|pod| pod.is_object()).collect();
        ensure!(pods.len() == 7, "{} pods", pods.len());
        for pod in pods {
            let app = pod["metadata"]["labels"]["app"].as_str().context("no label")?;
            let sources = pod["spec"]["volumes"][0]["projected"]["sources"].as_array().context("no files")?;
            let map = object(&objects, "ConfigMap", sources[0]["configMap"]["name"].as_str().context("no ConfigMap")?)?;
            let flags: Value = serde_saphyr::from_str(map["data"]["config.yaml"].as_str().context("no config.yaml")?)?;
            ensure!(flags["primary-proxy"] == url, "{app}: {flags}");
            for (flag, key) in [("cacert", "ca.crt"), ("cert", "tls.crt"), ("key", "tls.key")] {
                let path = flags[format!("primary-proxy-{flag}")]
                    .as_str()
                    .and_then(|path| path.strip_prefix("/etc/etcd-sync/"));
                let source =
                    json!({"secret": {"name": secret, "items": [{"key": key, "path": path}], "optional": true}});
                ensure!(sources.contains(&source), "{app} lacks {source}");
            }
            let egress = &object(&objects, "NetworkPolicy", app)?["spec"]["egress"];
            let is_open =
                egress[1]["ports"].as_array().is_some_and(|ports| ports.iter().any(|one| one["port"] == port));
            ensure!(is_open || *egress == json!([{}]), "{app}: {egress}");
        }
    }
    let refusal = helm.render_error(&[VIP, "--set=primary.proxy.url=http://hub"])?;
    ensure!(refusal.contains("proxy"), "{refusal}");
    Ok(())
}

#[test]
fn platform_install_form_parameters_set_the_matching_flags() -> Result<()> {
    let helm = Helm::new()?;
    let configured = |args: &[&str]| config(&helm.render(NAMESPACE, args)?);
    let flags = configured(&[VIP])?;
    ensure!(flags["primary-endpoints"] == json!(["https://192.0.2.10:2379"]), "{flags}");
    ensure!(flags["active-cluster-vip"] == "192.0.2.10" && flags["check-interval"] == "1m", "{flags}");
    ensure!(flags["detail"] == json!(false) && flags["link"] == "default", "{flags}");
    ensure!(flags["standby-endpoints"].is_null(), "{flags}");
    ensure!(flags["exclude-namespace"] == json!([NAMESPACE]), "{flags}");

    for vip in ["fd00::10", "[fd00::10]"] {
        let flags = configured(&[&format!("--set-string=active_cluster_vip={vip}")])?;
        ensure!(flags["primary-endpoints"] == json!(["https://[fd00::10]:2379"]), "{flags}");
        ensure!(flags["active-cluster-vip"] == "[fd00::10]", "{flags}");
    }
    let two = json!(["https://192.0.2.11:2379", "https://192.0.2.12:2379"]);
    let list = two.to_string();
    for (parameter, key) in [
        ("active_cluster_etcd_endpoints", "primary-endpoints"),
        ("standby_cluster_etcd_endpoints", "standby-endpoints"),
    ] {
        let flags = configured(&[VIP, &format!("--set-json={parameter}={list}")])?;
        ensure!(flags[key] == two, "{flags}");
        let text = json!("https://192.0.2.11:2379, https://192.0.2.12:2379");
        let flags = configured(&[VIP, &format!("--set-json={parameter}={text}")])?;
        ensure!(flags[key] == two, "{flags}");
    }
    for (given, secret) in [
        (None, "etcd-sync-active-cluster-token"),
        (Some("--set=active_cluster_token_secret_ref=primary-token"), "primary-token"),
        (Some("--set=active_cluster_token=abc"), "etcd-sync-active-cluster-token"),
    ] {
        let objects = helm.render(NAMESPACE, &[VIP].into_iter().chain(given).collect::<Vec<_>>())?;
        let flags = config(&objects)?;
        ensure!(flags["active-cluster-token-file"] == "/etc/etcd-sync/active-cluster/token", "{flags}");
        let deployment = object(&objects, "Deployment", "etcd-sync")?.to_string();
        ensure!(deployment.contains(&format!("\"name\":\"{secret}\"")), "{secret}: {deployment}");
        let rendered_secret = object(&objects, "Secret", "etcd-sync-new-token");
        ensure!(
            rendered_secret.is_ok_and(|made| made["stringData"]["token"] == "abc")
                == given.is_some_and(|it| it.ends_with("abc"))
        );
    }
    let flags = configured(&[VIP, "--set=monitor_check_interval=7", "--set=detail=true"])?;
    ensure!(flags["check-interval"] == "7m" && flags["detail"] == json!(true), "{flags}");
    let flags = configured(&[VIP, "--set=link=other", "--set=config.leader-ttl=15s"])?;
    ensure!(flags["link"] == "other" && flags["leader-ttl"] == "15s", "{flags}");
    Ok(())
}

#[test]
fn only_a_config_change_restarts_the_pods() -> Result<()> {
    let helm = Helm::new()?;
    let checksum = |args: &[&str], name: &str| -> Result<Value> {
        let objects = helm.render(NAMESPACE, args)?;
        let deployment = object(&objects, "Deployment", name)?;
        Ok(deployment["spec"]["template"]["metadata"]["annotations"]["checksum/config"].clone())
    };
    for name in ["etcd-sync", "etcd-sync-monitor"] {
        let before = checksum(&[VIP], name)?;
        ensure!(before.is_string() && before == checksum(&[VIP, "--is-upgrade", "--set=replicas=3"], name)?);
        ensure!(before != checksum(&[VIP, "--set=detail=true"], name)?);
    }
    Ok(())
}

#[test]
fn release_namespace_is_always_excluded() -> Result<()> {
    let helm = Helm::new()?;
    let excluded =
        |more: &str| Ok::<_, anyhow::Error>(config(&helm.render("dr", &[VIP, more])?)?["exclude-namespace"].clone());
    ensure!(excluded("--set=detail=true")? == json!(["dr"]));
    // The release's namespace is added to the user's exclusions, in any notation.
    for given in [r#"["a","b"]"#, r#""a, b""#, r#"["a","dr","b"]"#] {
        let found = excluded(&format!("--set-json=config.exclude-namespace={given}"))?;
        ensure!(found == json!(["a", "b", "dr"]), "{found}");
    }
    for given in ["[2024,20240101]", r#""2024,20240101""#] {
        assert_eq!(
            excluded(&format!("--set-json=config.exclude-namespace={given}"))?,
            json!(["2024", "20240101", "dr"])
        );
    }
    assert_eq!(excluded("--set=config.exclude-namespace=2024")?, json!(["2024", "dr"]));
    ensure!(excluded(r#"--set-json=config={"exclude-namespace":[]}"#)? == json!(["dr"]));
    // Only the user accepts the loss of the applications in `default`.
    for (given, expected) in [
        ("[]", json!(null)),
        (r#"["a"]"#, json!(["a"])),
        (r#"["default"]"#, json!(["default"])),
        (r#"["none"]"#, json!(["none", "default"])),
    ] {
        let rendered = helm.render("default", &[VIP, &format!("--set-json=config.exclude-namespace={given}")])?;
        assert_eq!(config(&rendered)?["exclude-namespace"], expected);
    }
    let refused = helm.render("cpaas-system", &[VIP, "--set=config.include-namespace={default,cpaas-system}"]);
    let refused = format!("{:#}", refused.err().context("it would copy itself")?);
    ensure!(refused.contains("etcd-sync itself is installed in cpaas-system"), "{refused}");
    let flags = config(&helm.render("dr", &[VIP, "--set=config.include-namespace={default,cpaas-system}"])?)?;
    ensure!(flags["include-namespace"] == json!(["default", "cpaas-system"]), "{flags}");
    Ok(())
}

#[test]
fn every_file_of_the_configuration_is_mounted() -> Result<()> {
    let helm = Helm::new()?;
    for values in value_files()? {
        let objects = helm.render("dr", &["--values", &values.to_string_lossy()])?;
        let flags = config(&objects)?;
        let wanted = flags.as_object().context("no mapping")?.values().filter_map(Value::as_str);
        let wanted: BTreeSet<&str> = wanted.filter_map(|value| value.strip_prefix("/etc/etcd-sync/")).collect();
        for name in ["etcd-sync", "etcd-sync-monitor"] {
            let deployment = object(&objects, "Deployment", name)?;
            let pod = &deployment["spec"]["template"]["spec"];
            // The monitor's separate credentials are set by environment variables.
            let own = pod["containers"][0]["env"].as_array().context("no environment")?.iter();
            let own = own.filter_map(|one| one["value"].as_str()?.strip_prefix("/etc/etcd-sync/"));
            let wanted: BTreeSet<&str> = wanted.iter().copied().chain(own).collect();
            let sources = pod["volumes"][0]["projected"]["sources"].as_array().context("no volume")?;
            let items = sources.iter().map(|source| {
                let source = source.get("secret").or_else(|| source.get("configMap"));
                source.and_then(|source| source["items"][0]["path"].as_str()).context("a source without a path")
            });
            let mounted: BTreeSet<&str> = items.collect::<Result<_>>()?;
            // The monitor does not call an API server, so it need not mount those credentials.
            let is_unneeded = |path: &&&str| name == "etcd-sync-monitor" && path.starts_with("active-cluster/");
            let missing: Vec<&&str> = wanted.difference(&mounted).filter(|path| !is_unneeded(path)).collect();
            ensure!(missing.is_empty(), "{values:?}, {name}: not mounted: {missing:?}");
            // These files are used although no setting names them.
            let implicitly_used: BTreeSet<&str> = ["config.yaml", "active-cluster/ca.crt"].into();
            let idle: Vec<&&str> =
                mounted.difference(&wanted).filter(|path| !implicitly_used.contains(*path)).collect();
            ensure!(idle.is_empty(), "{values:?}, {name}: mounted for nothing: {idle:?}");
        }
    }
    Ok(())
}

#[test]
fn monitoring_objects_are_rendered_if_their_crds_exist() -> Result<()> {
    let helm = Helm::new()?;
    let api_version_flags = [
        "--api-versions=monitoring.coreos.com/v1/ServiceMonitor",
        "--api-versions=monitoring.coreos.com/v1/PrometheusRule",
    ];
    let kinds = |args: &[&str]| -> Result<BTreeSet<String>> {
        let objects = helm.render(NAMESPACE, &[&[VIP], args].concat())?;
        Ok(objects.iter().filter_map(|object| Some(object["kind"].as_str()?.to_owned())).collect())
    };
    let has_monitoring_kinds =
        |kinds: &BTreeSet<String>| kinds.contains("ServiceMonitor") && kinds.contains("PrometheusRule");
    ensure!(has_monitoring_kinds(&kinds(&api_version_flags)?));
    let default_kinds = kinds(&[])?;
    ensure!(!default_kinds.contains("ServiceMonitor") && !default_kinds.contains("PrometheusRule"));
    ensure!(has_monitoring_kinds(&kinds(&["--set=metrics.serviceMonitor=true,metrics.rules=true"])?));
    let off = kinds(&[&api_version_flags[..], &["--set=metrics.serviceMonitor=false,metrics.rules=false"]].concat())?;
    ensure!(!off.contains("ServiceMonitor") && !off.contains("PrometheusRule"));

    Ok(())
}

#[test]
fn alert_rules_match_the_file_and_select_the_release_namespace() -> Result<()> {
    let helm = Helm::new()?;
    let objects = helm.render("dr", &[VIP, "--set=metrics.rules=true,metrics.docsUrl=https://wiki.example.com/dr/"])?;
    let spec = &object(&objects, "PrometheusRule", "etcd-sync")?["spec"];
    let rules = |document: &Value| -> Vec<Value> {
        let groups = document["groups"].as_array().into_iter().flatten();
        groups.flat_map(|group| group["rules"].as_array().cloned().unwrap_or_default()).collect()
    };
    let written = documents(&std::fs::read_to_string(file(CHART).join("files/alerts.yaml"))?)?;
    let (made, written) = (rules(spec), rules(&written[0]));
    ensure!(made.len() == written.len() && made.len() > 10, "{} rules", made.len());
    for (mut made, mut written) in made.into_iter().zip(written) {
        let (expr, plain) = (made["expr"].take(), written["expr"].take());
        let (expr, plain) = (expr.as_str().context("a rule")?, plain.as_str().context("a rule")?);
        let metrics = plain.matches("etcd_sync_").count() + plain.matches("kube_cronjob_").count();
        ensure!(expr.matches(r#"{namespace="dr""#).count() == metrics, "{expr}");
        let unscoped_expr = expr.replace(r#"{namespace="dr"}"#, "").replace(r#"namespace="dr","#, "");
        ensure!(unscoped_expr == plain, "{unscoped_expr} is not {plain}");
        let page = format!("metrics.md#{}", written["alert"].as_str().context("an alert")?.to_lowercase());
        ensure!(written["annotations"]["runbook_url"] == format!("docs/{page}"), "{written}");
        written["annotations"]["runbook_url"] = json!(format!("https://wiki.example.com/dr/{page}"));
        let text = written.to_string().replace("-n cpaas-system", "-n dr");
        ensure!(made == serde_json::from_str::<Value>(&text)?, "{made} is not {text}");
    }
    let file = helm.write_values_file("rules.yaml", &spec.to_string())?;
    let output = Command::new(tools::promtool()?).args(["check", "rules"]).arg(file).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
fn dashboard_queries_only_documented_metrics() -> Result<()> {
    let objects = Helm::new()?.render(NAMESPACE, &[VIP])?;
    let map = object(&objects, "ConfigMap", "etcd-sync-dashboard")?;
    let text = map["data"]["etcd-sync.json"].as_str().context("no dashboard")?;
    let dashboard: Value = serde_json::from_str(text)?;
    let page = std::fs::read_to_string(file("docs/reference/metrics.md"))?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().into_iter().flatten());
    let mut names = BTreeSet::new();
    for expression in targets.filter_map(|target| target["expr"].as_str()) {
        let words = expression.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        names.extend(words.filter(|word| word.starts_with("etcd_sync_") || word.ends_with("_keys_count")));
    }
    ensure!(names.len() > 10, "{names:?}");
    let unknown: Vec<&&str> = names.iter().filter(|name| !page.contains(&format!("| `{name}` |"))).collect();
    ensure!(unknown.is_empty(), "docs/reference/metrics.md knows no {unknown:?}");
    Ok(())
}

#[test]
fn chart_renders_only_for_supported_kubernetes_versions() -> Result<()> {
    let helm = Helm::new()?;
    for (version, newer) in [("1.25.0", false), ("1.27.0", true), ("1.36.3-gke.1", true)] {
        let objects = helm.render(NAMESPACE, &[VIP, &format!("--kube-version={version}")])?;
        let budget = &object(&objects, "PodDisruptionBudget", "etcd-sync")?["spec"];
        ensure!(budget["unhealthyPodEvictionPolicy"].is_string() == newer, "{version}: {budget}");
    }
    let printed = helm.render_error(&[VIP, "--kube-version=1.24.9"])?;
    ensure!(printed.contains("kubeVersion"), "{printed}");
    Ok(())
}

#[test]
fn chart_versions_match_the_workspace() -> Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    let chart = &documents(&std::fs::read_to_string(file(CHART).join("Chart.yaml"))?)?[0];
    ensure!(chart["version"] == version && chart["appVersion"] == version, "{chart}");
    let values = &documents(&std::fs::read_to_string(file(CHART).join("values.yaml"))?)?[0];
    ensure!(values["global"]["images"]["etcdSync"]["tag"] == version, "{values}");
    Ok(())
}

#[test]
fn image_reference_follows_the_image_values() -> Result<()> {
    let (helm, digest) = (Helm::new()?, format!("sha256:{}", "0".repeat(64)));
    for (values, wanted) in [
        ("tag=v1.2-rc.3", "etcd-sync:v1.2-rc.3".to_owned()),
        ("repository=dr/etcd.sync", format!("dr/etcd.sync:{}", env!("CARGO_PKG_VERSION"))),
        (&format!("digest={digest}"), format!("etcd-sync@{digest}")),
    ] {
        let values = format!("--set=global.images.etcdSync.{values}");
        for (registry, prefix) in [("", ""), ("registry.example.com:5000", "registry.example.com:5000/")] {
            let registry = format!("--set=global.registry.address={registry}");
            let objects = helm.render(NAMESPACE, &[VIP, &values, &registry])?;
            let pod = &object(&objects, "Deployment", "etcd-sync")?["spec"]["template"]["spec"];
            ensure!(pod["containers"][0]["image"] == format!("{prefix}{wanted}"), "{values}: {pod}");
        }
    }
    Ok(())
}

/// Returns the configuration of the synchronizer and the monitor, and checks that the hooks have the same.
fn config(objects: &[Value]) -> Result<Value> {
    let map = object(objects, "ConfigMap", "etcd-sync-config")?;
    let text = map["data"]["config.yaml"].as_str().context("no config.yaml")?;
    for job in ["etcd-sync-bootstrap", "etcd-sync-before-uninstall"] {
        if let Ok(hook) = object(objects, "ConfigMap", job) {
            ensure!(hook["data"]["config.yaml"] == *text, "{job} reads another configuration: {hook}");
        }
    }
    Ok(serde_saphyr::from_str(text)?)
}

#[test]
fn services_target_the_listening_ports() -> Result<()> {
    let objects = Helm::new()?.render(NAMESPACE, &["--set=active_cluster_vip=192.0.2.10"])?;
    for app in ["etcd-sync", "etcd-sync-monitor"] {
        let (service, template) =
            (object(&objects, "Service", app)?, &object(&objects, "Deployment", app)?["spec"]["template"]);
        let selector = service["spec"]["selector"].as_object().context("a Service selects")?;
        ensure!(!selector.is_empty(), "{app} selects everything");
        for (label, value) in selector {
            ensure!(&template["metadata"]["labels"][label] == value, "{app}: no pod has {label}={value}");
        }
        let container = &template["spec"]["containers"][0];
        let port_name = service["spec"]["ports"][0]["targetPort"].as_str().context("a port has a name")?;
        let port = container["ports"].as_array().into_iter().flatten().find(|port| port["name"] == port_name);
        let port = port.with_context(|| format!("{app}: no port {port_name}"))?["containerPort"].to_string();
        let listen = container["env"].as_array().into_iter().flatten().find(|env| env["name"] == "ETCD_SYNC_LISTEN");
        let listen = listen.and_then(|env| env["value"].as_str()).context("ETCD_SYNC_LISTEN is not set")?;
        ensure!(listen == format!("[::]:{port}"), "{app} listens on {listen}, the Service asks {port}");
    }
    Ok(())
}

#[test]
fn alert_window_grows_with_the_check_interval() -> Result<()> {
    let helm = Helm::new()?;
    let api_version_flags = "--api-versions=monitoring.coreos.com/v1/PrometheusRule";
    for (minutes, window) in [(1, "[10m]"), (60, "[125m]")] {
        let interval = format!("--set=monitor_check_interval={minutes}");
        let objects = helm.render(NAMESPACE, &["--set=active_cluster_vip=192.0.2.10", api_version_flags, &interval])?;
        let rules = object(&objects, "PrometheusRule", "etcd-sync")?["spec"].to_string();
        ensure!(rules.contains(&format!("unknown\\\"}}{window}")), "{minutes}: {rules}");
    }
    Ok(())
}

#[test]
fn platform_pull_secrets_are_added() -> Result<()> {
    let values =
        ["--set=global.imagePullSecrets={one}", "--set=global.registry.imagePullSecrets={global-registry-auth}"];
    let objects = Helm::new()?.render(NAMESPACE, &[&["--set=active_cluster_vip=192.0.2.10"], &values[..]].concat())?;
    let secrets = &object(&objects, "Deployment", "etcd-sync")?["spec"]["template"]["spec"]["imagePullSecrets"];
    ensure!(*secrets == json!([{"name": "one"}, {"name": "global-registry-auth"}]), "{secrets}");
    Ok(())
}
