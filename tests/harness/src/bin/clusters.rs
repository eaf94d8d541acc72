//! Two management clusters for experiments, with real control planes, etcds and pods. The chart is installed in the
//! standby. The given directory gets the kubeconfigs, a control plane node's files, and a power switch for each site.

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use common_runtime::Shutdown;
use etcd_sync_harness::bind::{Bind, Key, Zone};
use etcd_sync_harness::etcd::Cluster;
use etcd_sync_harness::isolation;
use etcd_sync_harness::kube::objects::{APPS, config_map};
use etcd_sync_harness::kube::{ControlPlane, Kubelet, Kwok};
use etcd_sync_harness::sites::{ENCRYPTION_FILE, NAMESPACE, Site, Sites, TOKEN_SECRET, secret};
use etcd_sync_harness::tools::{self, HelmVersion};
use serde_json::json;

const ZONE: &str = "example.test";
const DOMAIN: &str = "global.example.test";
const ADDRESSES: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2)];
/// Interval for polling the files that turn a site's power and its API server on and off.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// One site, and the files that turn its power and its API server on and off.
struct SiteControls<'a> {
    plane: &'a Arc<ControlPlane>,
    etcd: &'a Cluster,
    site: &'a Site,
    kwok: Kwok,
    kubelet: Option<Kubelet>,
    folder: PathBuf,
    has_power: bool,
    is_apiserver_on: bool,
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result<()> {
    let folder = std::env::args().nth(1).context("usage: clusters FOLDER (the folder must not exist yet)")?;
    isolation::allow_host();
    fs::create_dir(&folder).with_context(|| format!("create {folder}"))?;
    let folder = fs::canonicalize(folder)?;
    let mut stop = Shutdown::on_signals()?;
    let outcome = tokio::select! {
        ended = run_clusters(&folder) => ended,
        () = stop.requested() => Ok(()),
    };
    outcome.and(fs::remove_dir_all(&folder).context("remove the folder"))
}

async fn run_clusters(folder: &Path) -> Result<()> {
    let key = Key::new("switch-key")?;
    let zone =
        Zone::Primary { name: ZONE.into(), records: "global 1 IN A 10.0.0.1\n".into(), update: Some(key.name.clone()) };
    let bind = Bind::start(std::slice::from_ref(&key), &[zone]).await?;
    let sites = Sites::start().await?;
    let pair = &sites.pair;
    let link = &sites.pair.link;
    let mut all_controls = Vec::new();
    for (name, plane, etcd, site) in
        [("a", &pair.primary, &link.primary, &sites.primary), ("b", &pair.standby, &link.standby, &sites.standby)]
    {
        all_controls.push(SiteControls::open(folder.join(name), plane, etcd, site, &bind).await?);
    }
    let objects: Vec<_> = (0..20).map(|number| config_map(APPS, &format!("settings-{number}"), &[])).collect();
    pair.primary.api().create_all(&objects).await?;
    secret(pair, "console-files", &[("tsig.key", key.text().into_bytes())]).await?;
    let flags = json!({
        "domain": DOMAIN, "dns-zone": ZONE, "dns-server": bind.address(), "dns-resolver": [bind.address()], "dns-from": [ADDRESSES[0]],
        "dns-address": [ADDRESSES[1]], "dns-ttl": "1s", "dns-tsig-key-file": "/etc/etcd-sync-console/tsig.key",
    });
    let values = json!({
        "active_cluster_vip": sites.primary.vip.address(), "active_cluster_token_secret_ref": TOKEN_SECRET,
        "encryption": {"hostFile": ENCRYPTION_FILE}, "console": {"secret": "console-files", "flags": flags},
    });
    fs::write(folder.join("b/values.json"), values.to_string())?;
    install(&all_controls[1]).await?;
    fs::write(folder.join("users"), lookup_script(&bind))?;
    println!("{}", instructions(folder));
    loop {
        for controls in &mut all_controls {
            controls.apply_switches().await?;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl<'a> SiteControls<'a> {
    async fn open(
        folder: PathBuf,
        plane: &'a Arc<ControlPlane>,
        etcd: &'a Cluster,
        site: &'a Site,
        bind: &Bind,
    ) -> Result<SiteControls<'a>> {
        let kwok = Kwok::management(plane, bind).await?;
        let kubelet = Some(Kubelet::start(plane, &kwok, site.node.clone()).await?);
        fs::create_dir(&folder)?;
        let kubernetes = &site.node.folders.iter().find(|(path, _)| path == "/etc/kubernetes").context("a folder")?.1;
        std::os::unix::fs::symlink(kubernetes, folder.join("etc-kubernetes"))?;
        fs::create_dir(kubernetes.join("manifests"))?;
        fs::write(
            kubernetes.join("manifests/kube-apiserver.yaml"),
            "# Placeholder. Move this file away to stop the API server.\n",
        )?;
        fs::copy(plane.kubeconfig_file(), kubernetes.join("admin.conf"))?;
        fs::write(folder.join("power"), "")?;
        let repository = fs::canonicalize(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."))?;
        let mut path = String::new();
        for program in [tools::helm(HelmVersion::default())?, plane.options().version.program("kubectl")?] {
            write!(path, "{}:", program.parent().context("a folder")?.display())?;
        }
        let env = format!(
            "export KUBECONFIG={} PATH={path}{}/packaging:$PATH\n",
            plane.kubeconfig_file().display(),
            repository.display()
        );
        fs::write(folder.join("env"), env)?;
        Ok(SiteControls { plane, etcd, site, kwok, kubelet, folder, has_power: true, is_apiserver_on: true })
    }

    /// Starts or stops the site's programs, depending on whether the file `power` and the API server's manifest exist.
    async fn apply_switches(&mut self) -> Result<()> {
        let has_power = self.folder.join("power").exists();
        let serves = has_power && self.folder.join("etc-kubernetes/manifests/kube-apiserver.yaml").exists();
        if std::mem::replace(&mut self.has_power, has_power) != has_power {
            if has_power {
                self.etcd.restart_all().await?
            } else {
                self.kubelet = None;
                self.etcd.kill_all()?;
            }
        }
        if std::mem::replace(&mut self.is_apiserver_on, serves) != serves {
            if serves {
                self.plane.start_apiserver().await?;
                self.plane.start_controllers()?;
            } else {
                self.plane.kill_controllers()?;
                self.plane.kill_apiserver()?;
            }
        }
        if serves && self.kubelet.is_none() {
            self.kubelet = Some(Kubelet::start(self.plane, &self.kwok, self.site.node.clone()).await?);
        }
        Ok(())
    }
}

async fn install(controls: &SiteControls<'_>) -> Result<()> {
    let chart = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../charts/etcd-sync");
    let mut helm = tokio::process::Command::new(tools::helm(HelmVersion::default())?);
    helm.args(["install", "etcd-sync", "--namespace", NAMESPACE, "--wait", "--timeout=4m", "--values"]);
    helm.arg(controls.folder.join("values.json")).arg(chart).env("KUBECONFIG", controls.plane.kubeconfig_file());
    let output = helm.kill_on_drop(true).output().await.context("run helm")?;
    ensure!(output.status.success(), "helm: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Returns a script that prints the domain's current address.
fn lookup_script(bind: &Bind) -> String {
    format!(
        "#!/bin/sh\n# DNS lookup: 10.0.0.1 is site a, 10.0.0.2 is site b.\ndig +short -p {} @127.0.0.1 {DOMAIN}\n",
        bind.port()
    )
}

fn instructions(folder: &Path) -> String {
    let folder = folder.display();
    format!(
        "\
Two sites are running. Site a is the primary. Site b is the standby, with the synchronizer installed.
  . {folder}/b/env              set up kubectl, helm and kubectl etcd-sync for site b (a/env for site a)
  sh {folder}/users             show the address that the domain points at
  {folder}/a/etc-kubernetes     /etc/kubernetes of site a's control plane node
  rm {folder}/a/power           power off site a; create the file again to power it on
Press Ctrl-C to stop both sites and delete the folder."
    )
}
