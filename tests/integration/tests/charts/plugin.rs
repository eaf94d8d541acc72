//! Checks the plugin's manifests against the platform's schemas, and checks their names and form values.

mod package;

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::fixture::Fixture;
use crate::helm::Helm;
use crate::schemas::Schemas;
use crate::{CHART, NAMESPACE, documents, file, object};

/// Display name and value key.
const PARAMETERS: [(&str, &str); 12] = [
    ("Active Global Cluster VIP", "active_cluster_vip"),
    ("Active Global Cluster ETCD Endpoints", "active_cluster_etcd_endpoints"),
    ("Standby Cluster ETCD Endpoints", "standby_cluster_etcd_endpoints"),
    ("Active Global Cluster Token Secret", "active_cluster_token_secret_ref"),
    ("Active Global Cluster Fingerprint", "active_cluster_fingerprint"),
    ("Data Check Interval", "monitor_check_interval"),
    ("Print detail logs", "detail"),
    ("Synchronize Workload Clusters", "workload_clusters"),
    ("Namespaces to Keep", "keep_namespaces"),
    ("Namespaces to Copy and Block", "block_namespaces"),
    ("Namespaces to Copy and Run", "run_namespaces"),
    ("Allowed Readers", "allowed_readers"),
];
const DISPLAY_NAME: &str = "Alauda Container Platform etcd Synchronizer";
/// The plugin's manifests. The first is a symlink to [`PLUGIN`], and the second is generated from [`PLUGIN`] and
/// [`CONFIG`].
const FILES: [&str; 3] = ["moduleplugin.yaml", "moduleconfig.yaml", "moduleinfo.example.yaml"];
/// Source files, relative to the chart.
const PLUGIN: &str = "module-plugin.yaml";
const CONFIG: &str = "scripts/plugin-config.yaml";
/// If this variable is set, the test writes the ModuleConfig instead of comparing it.
const UPDATE: &str = "UPDATE_DOCS";
const HEADER: &str = "\
# What the platform makes of module-plugin.yaml and scripts/plugin-config.yaml in ../etcd-sync: for readers, nobody applies it.
# Made by a test: UPDATE_DOCS=1 scripts/suite plugin::
";

/// Validates the manifests against the platform's schemas, and applies them.
pub async fn validate_and_apply_manifests(fixture: &Fixture, schemas: &Schemas) -> Result<()> {
    for name in FILES {
        let path = path(name);
        schemas.check(&path)?;
        fixture.apply(&path, &["--dry-run=server"]).await?;
        fixture.apply(&path, &[]).await?;
    }
    let helm = Helm::new()?;
    let whole = helm.write_values_file("moduleinfo.yaml", &uncommented_example()?)?;
    schemas.check(&whole)?;
    fixture.apply(&whole, &[]).await?;
    let columns = fixture.plane.kubectl(&["get", "moduleinfoes", "-o", "wide"]).await?;
    ensure!(columns.contains("etcd-sync") && columns.contains("global"), "{columns}");
    documented_plugin_commands_succeed(fixture).await
}

/// Runs the kubectl commands of docs/install-platform.md. The test sets the status in place of the platform.
async fn documented_plugin_commands_succeed(fixture: &Fixture) -> Result<()> {
    let page = std::fs::read_to_string(file("docs/install-platform.md"))?;
    let run = async |command: &str| -> Result<String> {
        ensure!(page.contains(&format!("kubectl {command}")), "docs/install-platform.md has no {command}");
        let command = command.replace("$version", env!("CARGO_PKG_VERSION")).replace(['"', '\''], "");
        fixture.plane.kubectl(&command.split(' ').collect::<Vec<_>>()).await
    };
    let (version, config) = (env!("CARGO_PKG_VERSION"), format!("etcd-sync-{}", env!("CARGO_PKG_VERSION")));
    for (kind, name, status) in [
        ("moduleplugin", "etcd-sync", json!({"latestVersion": version})),
        ("moduleconfig", config.as_str(), json!({"readyForDeploy": true})),
    ] {
        let status = json!({ "status": status }).to_string();
        fixture.plane.kubectl(&["patch", kind, name, "--subresource=status", "--type=merge", "-p", &status]).await?;
    }
    ensure!(run("get moduleplugin etcd-sync -o jsonpath='{.status.latestVersion}'").await? == version);
    run("wait --for=jsonpath='{.status.readyForDeploy}'=true \"moduleconfig/etcd-sync-$version\" --timeout=5m").await?;
    let labels = "-l cpaas.io/module-name=etcd-sync,cpaas.io/cluster-name=global";
    let get_output = run(&format!("get moduleinfo {labels} -o name")).await?;
    ensure!(get_output.trim() == "moduleinfo.cluster.alauda.io/global-etcd-sync", "{get_output}");
    let delete_output = run(&format!("delete moduleinfo {labels}")).await?;
    ensure!(delete_output.contains("deleted"), "{delete_output}");
    Ok(())
}

#[test]
fn plugin_has_its_documented_names() -> Result<()> {
    for name in FILES {
        let manifest = manifest(name)?;
        let (labels, annotations) = (&manifest["metadata"]["labels"], &manifest["metadata"]["annotations"]);
        ensure!(labels["cpaas.io/module-name"] == "etcd-sync" && labels["cpaas.io/module-type"] == "plugin", "{name}");
        ensure!(annotations.to_string().contains(DISPLAY_NAME), "{name}: {annotations}");
        ensure!(manifest["spec"]["version"] == env!("CARGO_PKG_VERSION"), "{name}: another version");
        if name != FILES[2] {
            ensure!(manifest["spec"]["name"] == "etcd-sync");
            let chart = &manifest["spec"]["appReleases"][0]["chartVersions"][0];
            ensure!(chart["version"] == env!("CARGO_PKG_VERSION") && chart["name"] == manifest["spec"]["mainChart"]);
            for risk in ["deleteRiskDescription", "deleteRiskDescriptionEn"] {
                let risk = manifest["spec"][risk].as_str().context("no risk")?;
                for word in [
                    "svc etcd-sync-monitor",
                    "curl http://$svc/check",
                    "svc=\"[$svc]\"",
                    "etcd-sync failover",
                    "LOCAL ETCD missed keys",
                    "Machine",
                ] {
                    ensure!(risk.contains(word), "{name}: the risk does not name {word}: {risk}");
                }
            }
        }
    }
    ensure!(manifest(FILES[0])?["metadata"]["name"] == "etcd-sync");
    // The platform looks for this name.
    ensure!(manifest(FILES[1])?["metadata"]["name"] == format!("etcd-sync-{}", env!("CARGO_PKG_VERSION")));
    Ok(())
}

#[test]
fn module_config_matches_its_source_files() -> Result<()> {
    let [plugin, config] = [PLUGIN, CONFIG].map(|name| std::fs::read_to_string(file(CHART).join(name)));
    let (plugin, config, version) = (plugin?, config?, env!("CARGO_PKG_VERSION"));
    let (head, spec) = strip_header_comment(&plugin).split_once("\nspec:\n").context("it has a spec")?;
    let head = head.replace("kind: ModulePlugin", "kind: ModuleConfig");
    let head = head.replace("\n  name: etcd-sync\n", &format!("\n  name: etcd-sync-{version}\n"));
    let indented: String = strip_header_comment(&config)
        .lines()
        .filter(|line| !line.is_empty())
        .map(|line| format!("  {line}\n"))
        .collect();
    let generated_yaml = format!("{HEADER}{head}\n    cpaas.io/module-version: {version}\nspec:\n{spec}{indented}");

    // Merging the files as text must give the same result as merging them as data.
    let parsed = |text: &str| documents(text)?.into_iter().next().context("it is empty");
    let mut whole = parsed(&plugin)?;
    whole["kind"] = json!("ModuleConfig");
    whole["metadata"]["name"] = json!(format!("etcd-sync-{version}"));
    whole["metadata"]["labels"]["cpaas.io/module-version"] = json!(version);
    for (key, value) in parsed(&config)?.as_object().context("a mapping")? {
        ensure!(whole["spec"].get(key).is_none(), "both sources have {key}");
        whole["spec"][key] = value.clone();
    }
    ensure!(parsed(&generated_yaml)? == whole, "not the two sources:\n{generated_yaml}");

    let path = path(FILES[1]);
    if std::env::var_os(UPDATE).is_some() {
        std::fs::write(&path, generated_yaml)?;
    } else {
        ensure!(std::fs::read_to_string(&path)? == generated_yaml, "{path:?} is behind ({UPDATE}=1 renews it)");
    }
    Ok(())
}

/// Removes the comment at the top of a file.
fn strip_header_comment(text: &str) -> &str {
    let mut rest = text;
    while let Some((line, below)) = rest.split_once('\n').filter(|(line, _)| line.is_empty() || line.starts_with('#')) {
        (_, rest) = (line, below);
    }
    rest
}

#[test]
fn install_form_describes_all_parameters_in_three_languages() -> Result<()> {
    let spec = &manifest(FILES[1])?["spec"];
    let chart = &documents(&std::fs::read_to_string(file(CHART).join("values.yaml"))?)?[0];
    let config = spec["config"].as_object().context("no config")?;
    ensure!(config.len() == PARAMETERS.len());
    for form in ["deployDescriptors", "editDescriptors"] {
        let fields = spec[form].as_array().context("no form")?;
        ensure!(fields.len() == PARAMETERS.len());
        for (field, (shown, key)) in fields.iter().zip(PARAMETERS) {
            ensure!(field["path"] == key && field["displayName"] == shown, "{field}");
            let descriptors: Vec<&str> =
                field["x-descriptors"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
            let value = |what: &str| {
                let prefix = format!("urn:alm:descriptor:{what}:");
                descriptors.iter().find_map(|text| text.strip_prefix(&prefix)).map(str::to_owned)
            };
            ensure!(value("label:en").as_deref() == Some(shown), "{field}");
            for language in ["en", "zh", "ru"] {
                let label =
                    value(&format!("label:{language}")).with_context(|| format!("{key}: no {language} label"))?;
                let text =
                    value(&format!("description:{language}")).with_context(|| format!("{key}: no {language}"))?;
                // The platform splits descriptors at colons.
                ensure!(!label.contains(':') && !text.contains(':') && text.len() > 20, "{key}: {label} {text}");
                let ascii = label.is_ascii() && text.is_ascii();
                ensure!(ascii == (language == "en"), "{key}: is that {language}? {label} {text}");
            }
            // The form, the plugin and the chart agree, except that only the form copies workload clusters.
            let expected = if key == "workload_clusters" {
                (json!(true), json!(false))
            } else {
                (chart[key].clone(), chart[key].clone())
            };
            assert_eq!((config[key].clone(), chart[key].clone()), expected, "{key}");
            if let Some(default) = value("com.tectonic.default") {
                let known = config[key].to_string();
                ensure!(default == known, "{key}: the form's default is another one");
            }
        }
    }
    Ok(())
}

#[test]
fn form_values_reach_the_chart() -> Result<()> {
    // Change each value that the example leaves at its default.
    let mut filled = manifest(FILES[2])?["spec"].clone();
    filled["config"]["monitor_check_interval"] = json!(5);
    filled["config"]["detail"] = json!(true);
    filled["config"]["active_cluster_token_secret_ref"] = json!("primary-global-token");
    filled["config"]["keep_namespaces"] = json!("dns, mail");
    filled["config"]["block_namespaces"] = json!("shop");
    filled["config"]["run_namespaces"] = json!("monitoring");
    filled["config"]["allowed_readers"] = json!("cpaas-system/*");
    let map = config_file_text(&rendered(&filled)?)?;
    for expected in [
        "https://192.0.2.11:2379",
        "https://198.51.100.13:2379",
        "active-cluster-vip: 192.0.2.10",
        "active-cluster-token-file",
        "check-interval: 5m",
        "detail: true",
        "workload-clusters: true",
        "exclude-namespace:\n- dns\n- mail\n",
        "block-namespace:\n- shop\n",
        "allow-reader:\n- cpaas-system/*\n",
        "run-namespace:\n- monitoring\n",
        "encryption-config",
    ] {
        ensure!(map.contains(expected), "{expected} is missing:\n{map}");
    }
    // The form also accepts the token itself instead of the name of its Secret.
    let objects = rendered(&json!({"config": {"active_cluster_vip": "192.0.2.10", "active_cluster_token": "abc"}}))?;
    ensure!(object(&objects, "Secret", "etcd-sync-new-token")?["stringData"]["token"] == "abc");
    let [one, other] = ["0A", "b1"].map(|byte| [byte; 32].join(":"));
    filled["config"]["active_cluster_fingerprint"] = json!(format!("{one}, {other}"));
    let job = object(&rendered(&filled)?, "Job", "etcd-sync-bootstrap")?.to_string();
    ensure!(job.contains(&format!("--active-cluster-fingerprint={one},{other}")), "{job}");
    // A minimal ModuleInfo, as written by hand.
    let map = config_file_text(&rendered(&json!({"config": {"active_cluster_vip": "192.0.2.10"}}))?)?;
    ensure!(map.contains("https://192.0.2.10:2379") && map.contains("check-interval: 1m"), "{map}");
    ensure!(map.contains("workload-clusters: true"), "{map}");
    let turned_off = json!({"config": {"active_cluster_vip": "192.0.2.10", "workload_clusters": false}});
    ensure!(!config_file_text(&rendered(&turned_off)?)?.contains("workload-clusters"));
    Ok(())
}

#[test]
fn values_override_reaches_the_chart() -> Result<()> {
    let example = documents(&uncommented_example()?)?.into_iter().next().context("it is empty")?;
    let objects = rendered(&example["spec"])?;
    object(&objects, "CronJob", "etcd-sync-drill")?;
    let map = config_file_text(&objects)?;
    ensure!(map.contains("leader-ttl: 15s"), "{map}");
    // The form's values still apply.
    ensure!(map.contains("https://192.0.2.11:2379") && map.contains("encryption-config"), "{map}");
    Ok(())
}

/// Returns the example with its optional lines uncommented.
fn uncommented_example() -> Result<String> {
    let text = std::fs::read_to_string(path(FILES[2]))?;
    let (head, rest) = text.split_once("\n  #valuesOverride:").context("the example shows valuesOverride")?;
    Ok(format!("{head}\n  valuesOverride:{}", rest.replace("\n  #", "\n  ")))
}

/// Renders the objects for a ModuleInfo with this spec. The platform uses Go templates with different delimiters, so
/// Helm can render them. `spec.valuesOverride` is applied last.
fn rendered(filled: &Value) -> Result<Vec<Value>> {
    let helm = Helm::new()?;
    let spec = &manifest(FILES[1])?["spec"];
    let main = spec["mainChart"].as_str().context("no main chart")?;
    let template = spec["valuesTemplates"][main].as_str().context("no template for the chart")?;
    let template = template.replace("<<", "{{").replace(">>", "}}");
    let template =
        template.replace(" .MiConfig", " .Values.MiConfig").replace(" .RegistryAddress", " .Values.RegistryAddress");
    let platform = helm.home().join("platform");
    std::fs::create_dir_all(platform.join("templates"))?;
    std::fs::write(platform.join("Chart.yaml"), "{apiVersion: v2, name: platform, version: 0.0.1}")?;
    std::fs::write(platform.join("templates/values.yaml"), template)?;
    let known = json!({"MiConfig": filled["config"], "RegistryAddress": "registry.example.com:11443"});
    let known = helm.write_values_file("platform.yaml", &known.to_string())?;
    let output = helm.run(&["template", &platform.to_string_lossy(), "--values", &known.to_string_lossy()])?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let values = helm.write_values_file("values.yaml", &String::from_utf8(output.stdout)?)?;
    let over = filled.get("valuesOverride").and_then(|over| over.get(main)).cloned().unwrap_or(json!({}));
    let over = helm.write_values_file("override.yaml", &over.to_string())?;
    let args = ["--values", &values.to_string_lossy(), "--values", &over.to_string_lossy()];
    let objects = helm.render(NAMESPACE, &args)?;
    let pod = &object(&objects, "Deployment", "etcd-sync")?["spec"]["template"]["spec"];
    let image = format!("registry.example.com:11443/etcd-sync:{}", env!("CARGO_PKG_VERSION"));
    ensure!(pod["containers"][0]["image"] == image, "{pod}");
    Ok(objects)
}

/// Returns the configuration file of the synchronizer and the monitor.
fn config_file_text(objects: &[Value]) -> Result<String> {
    let map = object(objects, "ConfigMap", "etcd-sync-config")?;
    Ok(map["data"]["config.yaml"].as_str().context("no config.yaml")?.to_owned())
}

fn manifest(name: &str) -> Result<Value> {
    let text = std::fs::read_to_string(path(name))?;
    documents(&text)?.into_iter().next().with_context(|| format!("{name} is empty"))
}

fn path(name: &str) -> PathBuf {
    file("charts/acp-plugin").join(name)
}
