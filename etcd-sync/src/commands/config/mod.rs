//! `etcd-sync config`: copies the console pod's configuration to this host, for use when pods or the API server are
//! down.

pub mod flags;
mod installed;
pub mod plan;

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, absolute};

use anyhow::{Context, Result, anyhow};
use common_kube::{Access, Cluster};
use common_runtime::clock::now_ms;
use common_runtime::config::parse_settings;
use common_text::{encoding, moment};
use etcd_sync_config::{Config, certificates};
use serde_json::Value;

use self::flags::InstalledArgs;
use self::installed::control_plane_addresses;
use self::plan::{
    ConfigRefusal, ConfigReport, FileStatus, Files, Object, Omitted, Settings, environment, sources, yaml,
};
use crate::output::private_file::replace;
use crate::output::{CommandOutcome, Ending, refuse};

/// The name of the console's Deployment and ConfigMap.
const CONSOLE: &str = "etcd-sync-console";

/// The name of the synchronizer's Deployment, which also exists with `console.enabled=false`.
const SYNCHRONIZER: &str = "etcd-sync";

/// The name of the synchronizer's ConfigMap.
const SYNCHRONIZER_CONFIG: &str = "etcd-sync-config";

/// Copies the installation's configuration to this host. Exits with code 1 if the installation is absent or incomplete.
pub async fn run(config: Config, options: InstalledArgs) -> Result<Ending> {
    let mut servers = config.api_servers;
    if servers.standby.is_none() && servers.standby_kubeconfig.is_none() {
        servers.standby_kubeconfig = Some(options.kubeconfig);
    }
    let cluster = servers.standby_cluster().await?.context("no API server is configured for this cluster")?;
    let pod = Pod::read(&cluster, options.namespace).await?;
    let folder = absolute(&options.folder).context("--folder")?;
    let (settings, omitted) = pod.settings(&cluster, &folder).await?;
    let report = pod.write(&folder, &settings, omitted)?;
    Ok(Ending::new(report, Ok(CommandOutcome::Success)))
}

/// The pod template of a Deployment, and its mounted files.
struct Pod {
    namespace: String,
    deployment: &'static str,
    template: Value,
    files: Files,
}

impl Pod {
    async fn read(cluster: &Cluster, namespace: String) -> Result<Pod> {
        let mut found = None;
        for deployment in [CONSOLE, SYNCHRONIZER] {
            if let Some(template) = installed::template(cluster, &namespace, deployment).await? {
                found = Some((deployment, serde_json::to_value(template)?));
                break;
            }
        }
        let Some((deployment, template)) = found else { return refuse(ConfigRefusal::NotInstalled { namespace }) };
        let mut sources = sources(&template);
        let mut contents = BTreeMap::new();
        for source in &mut sources {
            if source.object == Object::ConfigMap(SYNCHRONIZER_CONFIG.into()) {
                source.object = Object::ConfigMap(CONSOLE.into());
            }
            if !contents.contains_key(&source.object)
                && let Some(content) = installed::content(cluster, &namespace, &source.object).await?
            {
                contents.insert(source.object.clone(), content);
            }
        }
        let files = Files::new(&sources, &contents).or_else(refuse)?;
        Ok(Pod { namespace, deployment, template, files })
    }

    /// Adapts the pod's settings to files in `folder`. Also returns the settings that had to be omitted.
    async fn settings(&self, cluster: &Cluster, folder: &Path) -> Result<(Settings, Vec<Omitted>)> {
        let map = || format!("the ConfigMap {CONSOLE} in {}", self.namespace);
        let text = std::str::from_utf8(self.files.config()).with_context(map)?;
        let mut pod_settings = parse_settings(text).map_err(|problem| anyhow!("{}: {problem}", map()))?;
        pod_settings.extend(environment(&self.template, &members(cluster).await?));
        let (mut settings, mut omitted) = self.files.relocate_settings(pod_settings, text_of(folder)?);
        if !settings.contains_key("standby-kubeconfig") && !settings.contains_key("standby-api-server") {
            settings.extend(access(cluster.access())?);
        }
        if !settings.contains_key("standby-endpoints") {
            let reason_text = "no node has the control-plane label; set the chart value standby_cluster_etcd_endpoints";
            omitted.push(Omitted { key: "standby-endpoints".into(), reason: reason_text.into() });
        }
        Ok((settings, omitted))
    }

    fn write(self, folder: &Path, settings: &Settings, omitted: Vec<Omitted>) -> Result<ConfigReport> {
        let mut files = Vec::new();
        let mut put = |path: &Path, content: &[u8]| -> Result<()> {
            let written = write(path, content).with_context(|| format!("cannot write {}", path.display()))?;
            files.push((path.display().to_string(), written));
            Ok(())
        };
        for (path, content) in self.files.others() {
            put(&folder.join(path), content)?;
        }
        // Write the configuration last, so that the old one stays in effect until all files exist.
        let config = folder.join("config.yaml");
        let text = yaml(settings, &self.namespace);
        let (backup, mut dropped) = back_up_settings(&config, &text, settings)?;
        dropped.retain(|key| !omitted.iter().any(|one| one.key == *key));
        put(&config, text.as_bytes())?;
        let certificates = self.files.others().filter(|(path, _)| path.ends_with(".crt"));
        Ok(ConfigReport {
            deployment: self.deployment.to_owned(),
            config: config.display().to_string(),
            files,
            backup,
            dropped,
            omitted,
            expiry: certificates.filter_map(|(_, pem)| certificates::first_expiry(pem)).min(),
            namespace: self.namespace,
        })
    }
}

/// The addresses of the control plane nodes. This host comes first, because a firewall may block the others.
async fn members(cluster: &Cluster) -> Result<Vec<String>> {
    let is_this_host = |address: &str| address.parse::<IpAddr>().is_ok_and(|ip| UdpSocket::bind((ip, 0)).is_ok());
    let mut nodes = control_plane_addresses(cluster).await?;
    nodes.sort_by_key(|address| !is_this_host(address));
    Ok(nodes)
}

/// The settings with which this command reached the API server. They replace the pod's service account.
fn access(access: &Access) -> Result<Settings> {
    let mut settings = Settings::new();
    let mut file = |key: &str, file: Option<&Path>| -> Result<()> {
        if let Some(file) = file {
            settings.insert(key.to_owned(), vec![text_of(&absolute(file)?)?.to_owned()]);
        }
        Ok(())
    };
    match access {
        Access::Kubeconfig(kubeconfig) => file("standby-kubeconfig", Some(&kubeconfig.file))?,
        // In-cluster access is detected automatically.
        Access::Server(server) if server.flag.is_none() => {}
        Access::Server(server) => {
            file("standby-api-token-file", server.token_file.as_deref())?;
            file("standby-api-cacert", server.cacert.as_deref())?;
            settings.insert("standby-api-server".to_owned(), vec![server.url.clone()]);
        }
    }
    Ok(settings)
}

/// Backs up the settings file if it is about to change. Returns the backup's path, and the flags that only the old file
/// has.
fn back_up_settings(path: &Path, text: &str, new: &Settings) -> Result<(Option<String>, Vec<String>)> {
    let old = match fs::read(path) {
        Ok(old) if old != text.as_bytes() => old,
        _ => return Ok((None, Vec::new())),
    };
    let copy = format!("{}.{}", path.display(), moment(now_ms()).replace([':', '-'], ""));
    replace(Path::new(&copy), &old).with_context(|| format!("cannot write {copy}"))?;
    let old = parse_settings(&encoding::decode(&old).unwrap_or_default()).unwrap_or_default();
    Ok((Some(copy), old.into_keys().filter(|key| !new.contains_key(key)).collect()))
}

/// Writes a file that only its owner can read, and creates its parent directories.
fn write(path: &Path, content: &[u8]) -> Result<FileStatus> {
    let written = match fs::read(path) {
        Ok(found) if found == content => FileStatus::Unchanged,
        Ok(_) => FileStatus::Changed,
        Err(error) if error.kind() == ErrorKind::NotFound => FileStatus::New,
        Err(error) => return Err(error.into()),
    };
    if let Some(folder) = path.parent() {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    }
    // Rewrite an unchanged file too, to correct its mode.
    replace(path, content)?;
    Ok(written)
}

fn text_of(path: &Path) -> Result<&str> {
    path.to_str().with_context(|| {
        format!("the path {} is not valid UTF-8, so it cannot be written to the config file", path.display())
    })
}
