//! Checks that the packaged chart has the files that the platform's packager needs.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CONFIG, PLUGIN};
use crate::helm::Helm;
use crate::{CHART, NAMESPACE, documents, file, value_files};

const REGISTRY: &str = "registry.example.com:5000";

struct Package {
    helm: Helm,
    archive: PathBuf,
    /// The root directory of the unpacked chart.
    root: PathBuf,
}

impl Package {
    fn new() -> Result<Package> {
        let helm = Helm::new()?;
        let home = helm.home().to_owned();
        let chart = file(CHART);
        let output = helm.run(&["package", &chart.to_string_lossy(), "--destination", &home.to_string_lossy()])?;
        ensure!(output.status.success(), "helm package: {}", String::from_utf8_lossy(&output.stderr));
        let archive = home.join(format!("etcd-sync-{}.tgz", env!("CARGO_PKG_VERSION")));
        let unpacked = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(&home).output()?;
        ensure!(unpacked.status.success(), "tar: {}", String::from_utf8_lossy(&unpacked.stderr));
        Ok(Package { helm, archive, root: home.join("etcd-sync") })
    }

    fn read(&self, name: &str) -> Result<Value> {
        let text =
            std::fs::read_to_string(self.root.join(name)).with_context(|| format!("the package has no {name}"))?;
        documents(&text)?.into_iter().next().with_context(|| format!("{name} is empty"))
    }

    fn archive(&self) -> std::borrow::Cow<'_, str> {
        self.archive.to_string_lossy()
    }
}

#[test]
fn packaged_chart_has_the_platform_plugin_files() -> Result<()> {
    let package = Package::new()?;
    let (chart, plugin, config) = (package.read("Chart.yaml")?, package.read(PLUGIN)?, package.read(CONFIG)?);
    let version = env!("CARGO_PKG_VERSION");
    ensure!(chart["name"] == "etcd-sync" && chart["version"] == version, "{chart}");
    ensure!(plugin["metadata"]["annotations"]["cpaas.io/built-in-plugin"] == "false", "{plugin}");
    let spec = &plugin["spec"];
    // The platform never marks a plugin without a logo as ready.
    let logo = spec["logo"].as_str().and_then(|logo| logo.strip_prefix("data:image/svg+xml;base64,"));
    ensure!(logo.is_some_and(|logo| !logo.is_empty()), "{spec}");
    let release = json!({"name": "acp/etcd-sync", "releaseName": "etcd-sync", "version": version});
    ensure!(spec["mainChart"] == release["name"] && spec["version"] == version, "{spec}");
    ensure!(spec["appReleases"] == json!([{"name": "etcd-sync", "namespace": NAMESPACE, "chartVersions": [release]}]));

    // The platform silently ignores other keys.
    let known = ["config", "deployDescriptors", "editDescriptors", "mustUpgrade", "supportedUpgradeVersions"];
    let known: BTreeSet<&str> = known.into_iter().chain(["valuesTemplates"]).collect();
    let keys = |value: &Value| Some(value.as_object()?.keys().cloned().collect::<Vec<_>>());
    ensure!(keys(&config).context("no mapping")?.into_iter().eq(known), "{config}");
    ensure!(keys(&config["valuesTemplates"]) == Some(vec!["acp/etcd-sync".to_owned()]), "{config}");
    for test in ["ci", "tests"] {
        ensure!(!package.root.join(test).exists(), "{test} is packaged");
    }

    let output =
        package.helm.run(&["lint", "--strict", &package.archive(), "--set", "active_cluster_vip=192.0.2.10"])?;
    ensure!(output.status.success(), "helm lint: {}", String::from_utf8_lossy(&output.stdout));
    Ok(())
}

#[test]
fn plugin_allows_an_upgrade_from_the_first_version() -> Result<()> {
    let config = Package::new()?.read(CONFIG)?;
    let supported = &config["supportedUpgradeVersions"];
    ensure!(*supported == ">= 0.1.0", "the platform would refuse upgrades that are not {supported}");
    Ok(())
}

/// The packager exports only the images in `global.images`, from the chart's registry.
#[test]
fn every_image_is_in_the_package() -> Result<()> {
    let package = Package::new()?;
    let images = package.read("values.yaml")?["global"]["images"].clone();
    let mut exported = BTreeSet::new();
    for image in images.as_object().context("no images")?.values() {
        let [repository, tag] = ["repository", "tag"].map(|key| image[key].as_str().unwrap_or_default());
        ensure!(!repository.is_empty() && !tag.is_empty() && image["digest"] == "", "{image}");
        ensure!(image["support_arm"].is_boolean() && image["thirdparty"].is_boolean(), "{image}");
        exported.insert(format!("{REGISTRY}/{repository}:{tag}"));
    }
    // Applied last, to override the images of each values file.
    let fixed = json!({"global": {"registry": {"address": REGISTRY}, "images": images}});
    let fixed = package.helm.write_values_file("images.yaml", &fixed.to_string())?;
    let mut used = BTreeSet::new();
    for values in value_files()? {
        let output = package.helm.run(&[
            "template",
            "etcd-sync",
            &package.archive(),
            "--values",
            &values.to_string_lossy(),
            "--values",
            &fixed.to_string_lossy(),
        ])?;
        ensure!(output.status.success(), "{values:?}: {}", String::from_utf8_lossy(&output.stderr));
        documents(&String::from_utf8(output.stdout)?)?.iter().for_each(|object| collect_images(object, &mut used));
    }
    ensure!(used == exported, "used: {used:?}, exported: {exported:?}");
    Ok(())
}

/// Every image that is named in an object.
fn collect_images(value: &Value, into: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            into.extend(map.get("image").and_then(Value::as_str).map(str::to_owned));
            map.values().for_each(|value| collect_images(value, into));
        }
        Value::Array(list) => list.iter().for_each(|value| collect_images(value, into)),
        _ => {}
    }
}
