//! Locates the pinned third-party tools and the programs under test.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail, ensure};

use crate::isolation;

/// An etcd release line that the product supports; each is pinned to one release under `tools/`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EtcdVersion {
    #[default]
    V3_6,
    /// Still used by most clusters.
    V3_5,
    /// The newest supported version.
    V3_7,
    /// The oldest supported 3.5; only in `make soak`.
    V3_5_21,
    /// The oldest supported 3.6, whose Status call needs the root role; only in `make soak`.
    V3_6_5,
}

impl EtcdVersion {
    /// The release line as `tools/build.sh` prints it.
    pub fn line(self) -> &'static str {
        match self {
            EtcdVersion::V3_6 => "3.6",
            EtcdVersion::V3_5 => "3.5",
            EtcdVersion::V3_7 => "3.7",
            EtcdVersion::V3_5_21 => "3.5.21",
            EtcdVersion::V3_6_5 => "3.6.5",
        }
    }

    /// The directory with `etcd`, `etcdctl` and `etcdutl`: `ETCD_SYNC_ETCD_3_6` (or `_3_5`) when set, else what
    /// `tools/build.sh` prints. That script runs at most once per process; its first run ever takes minutes.
    pub fn directory(self) -> Result<PathBuf> {
        find("etcd", self.line(), "etcd")
    }

    /// The path of a binary of this release.
    pub fn program(self, name: &str) -> Result<PathBuf> {
        Ok(self.directory()?.join(name))
    }
}

/// A Kubernetes release line that tests run; each is pinned to one release under `tools/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KubernetesVersion {
    /// The oldest supported line; only in `make soak`.
    V1_31,
    /// The programs of 1.34 with `--emulated-version=1.33`: the APIs, feature gates and storage versions of 1.33.
    Emulated1_33,
    /// The newest line of which conda-forge has a ready build.
    V1_34,
    /// Only in `make soak`.
    V1_36,
    /// The newest supported line; only in `make soak`.
    V1_37,
}

impl Default for KubernetesVersion {
    /// Kubernetes 1.36 in `make soak`, and otherwise 1.34, which need not be compiled.
    fn default() -> KubernetesVersion {
        if crate::soak::is_enabled() { KubernetesVersion::V1_36 } else { KubernetesVersion::V1_34 }
    }
}

impl KubernetesVersion {
    /// A release before the default one: 1.34 in `make soak`, and otherwise an emulation, which needs no second build.
    pub fn older() -> KubernetesVersion {
        if crate::soak::is_enabled() { KubernetesVersion::V1_34 } else { KubernetesVersion::Emulated1_33 }
    }

    /// The flag that makes kube-apiserver and kube-controller-manager emulate this release, if they need one.
    pub fn emulation_flag(self) -> Option<String> {
        (self == KubernetesVersion::Emulated1_33).then(|| format!("--emulated-version={}", self.line()))
    }

    /// The release line as `tools/build.sh` prints it.
    pub fn line(self) -> &'static str {
        match self {
            KubernetesVersion::V1_31 => "1.31",
            KubernetesVersion::Emulated1_33 => "1.33",
            KubernetesVersion::V1_34 => "1.34",
            KubernetesVersion::V1_36 => "1.36",
            KubernetesVersion::V1_37 => "1.37",
        }
    }

    /// The directory with `kube-apiserver`, `kube-controller-manager`, `kubectl` and `objects`, which prints a sample
    /// of every kind. Override it with `ETCD_SYNC_KUBERNETES_1_34` or `_1_36`.
    pub fn directory(self) -> Result<PathBuf> {
        let programs = if self == KubernetesVersion::Emulated1_33 { KubernetesVersion::V1_34 } else { self };
        find("kubernetes", programs.line(), "kube-apiserver")
    }

    /// The path of a binary of this release.
    pub fn program(self, name: &str) -> Result<PathBuf> {
        Ok(self.directory()?.join(name))
    }
}

/// The path of `kwok`. Override its directory with `ETCD_SYNC_KWOK_0_8`.
pub fn kwok() -> Result<PathBuf> {
    Ok(find("kwok", "0.8", "kwok")?.join("kwok"))
}

/// The path of `promtool`. Override its directory with `ETCD_SYNC_PROMETHEUS_0_315`.
pub fn promtool() -> Result<PathBuf> {
    Ok(find("prometheus", "0.315", "promtool")?.join("promtool"))
}

/// A supported Helm version. Each is pinned to one release under `tools/`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HelmVersion {
    /// The newest, used by default.
    #[default]
    V4_3,
    /// The previous major version, still widely used.
    V3_22,
}

/// The path of `helm`. Override its directory with `ETCD_SYNC_HELM_4_3` or `_3_22`.
pub fn helm(version: HelmVersion) -> Result<PathBuf> {
    let line = match version {
        HelmVersion::V4_3 => "4.3",
        HelmVersion::V3_22 => "3.22",
    };
    Ok(find("helm", line, "helm")?.join("helm"))
}

/// The path of `kubeconform`. Override its directory with `ETCD_SYNC_KUBECONFORM_0_8`.
pub fn kubeconform() -> Result<PathBuf> {
    Ok(find("kubeconform", "0.8", "kubeconform")?.join("kubeconform"))
}

/// The path of `toxiproxy-server`. Override its directory with `ETCD_SYNC_TOXIPROXY_2_12`.
pub fn toxiproxy() -> Result<PathBuf> {
    Ok(find("toxiproxy", "2.12", "toxiproxy-server")?.join("toxiproxy-server"))
}

/// The path of `informer`, which runs client-go informers. Override its directory with `ETCD_SYNC_INFORMER_0_36`.
pub fn informer() -> Result<PathBuf> {
    Ok(find("informer", "0.36", "informer")?.join("informer"))
}

/// The path of `pool-operator`, which manages imitated machines. Override its directory with
/// `ETCD_SYNC_POOL_OPERATOR_0_36`.
pub fn pool_operator() -> Result<PathBuf> {
    Ok(find("pool-operator", "0.36", "pool-operator")?.join("pool-operator"))
}

/// The path of `go-template`, which renders templates with Go and Sprig. Override its directory with
/// `ETCD_SYNC_GO_TEMPLATE_1`.
pub fn go_template() -> Result<PathBuf> {
    Ok(find("go-template", "1", "go-template")?.join("go-template"))
}

/// The directory with the `cert-manager` binary, which takes a kubeconfig, and its CRDs in `crds`. Override it with
/// `ETCD_SYNC_CERT_MANAGER_1_21`.
pub fn cert_manager() -> Result<PathBuf> {
    find("cert-manager", "1.21", "cert-manager")
}

/// The directory with Cluster API's core manager `cluster-api`, its `crds` and its `webhooks.yaml`; only in `make soak`.
/// Override it with `ETCD_SYNC_CLUSTER_API_1_14`.
pub fn cluster_api() -> Result<PathBuf> {
    find("cluster-api", "1.14", "cluster-api")
}

/// The directory with Flux's `kustomize-controller` and the `crds` that it watches; only in `make soak`. Override it
/// with `ETCD_SYNC_FLUX_1_9`.
pub fn flux() -> Result<PathBuf> {
    find("flux", "1.9", "kustomize-controller")
}

/// The path of `argocd`, which contains all of Argo CD's servers; only in `make soak`. Override its directory with
/// `ETCD_SYNC_ARGOCD_3_4`.
pub fn argocd() -> Result<PathBuf> {
    Ok(find("argocd", "3.4", "argocd")?.join("argocd"))
}

/// The path of Amazon's pod identity webhook; only in `make soak`. Override its directory with
/// `ETCD_SYNC_POD_IDENTITY_WEBHOOK_0_6`.
pub fn pod_identity_webhook() -> Result<PathBuf> {
    Ok(find("pod-identity-webhook", "0.6", "pod-identity-webhook")?.join("pod-identity-webhook"))
}

/// The directory with the CRDs of Prometheus and cert-manager. Override it with `ETCD_SYNC_CRDS_1`.
pub fn crds() -> Result<PathBuf> {
    find("crds", "1", "cert-manager.io_certificates.yaml")
}

/// The directory with the sample objects of `k8s.io/api`, by release. Override it with `ETCD_SYNC_TESTDATA_1`.
pub fn testdata() -> Result<PathBuf> {
    find("testdata", "1", "1.36/core.v1.Pod.pb")
}

/// The protobuf field table of the pinned Kubernetes releases, which only `make soak` generates. Override its directory
/// with `ETCD_SYNC_SCHEMA_1`.
pub fn field_table() -> Result<PathBuf> {
    Ok(find("schema", "1", "fields.txt")?.join("fields.txt"))
}

/// The `etcd-sync` under test: `ETCD_SYNC_BIN` when set, else the one in the profile directory (`target/debug`) that
/// the running program was built into.
pub fn etcd_sync() -> Result<PathBuf> {
    product_binary("etcd-sync", "ETCD_SYNC_BIN")
}

/// The binary under test. Override it with `ETCD_SYNC_MONITOR_BIN`.
pub fn etcd_sync_monitor() -> Result<PathBuf> {
    product_binary("etcd-sync-monitor", "ETCD_SYNC_MONITOR_BIN")
}

/// The binary under test. Override it with `ETCD_SYNC_CATALOG_BIN`.
pub fn etcd_sync_catalog() -> Result<PathBuf> {
    product_binary("etcd-sync-catalog", "ETCD_SYNC_CATALOG_BIN")
}

/// The binary under test. Override it with `ETCD_SYNC_HUB_BIN`.
pub fn etcd_sync_hub() -> Result<PathBuf> {
    product_binary("etcd-sync-hub", "ETCD_SYNC_HUB_BIN")
}

/// The binary under test. Override it with `ETCD_SYNC_AGENT_BIN`.
pub fn etcd_sync_agent() -> Result<PathBuf> {
    product_binary("etcd-sync-agent", "ETCD_SYNC_AGENT_BIN")
}

/// The binary under test. Override it with `ETCD_SYNC_PLUGIN_BIN`.
pub fn kubectl_clusternet() -> Result<PathBuf> {
    product_binary("kubectl-clusternet", "ETCD_SYNC_PLUGIN_BIN")
}

fn product_binary(name: &str, variable: &str) -> Result<PathBuf> {
    if let Some(program) = std::env::var_os(variable) {
        let program = PathBuf::from(program);
        ensure!(program.is_file(), "{variable} is set, but {program:?} is no file");
        return Ok(program);
    }
    let running = std::env::current_exe().context("find the path of the running test")?;
    // Binaries are in target/<profile>. Tests are below it, in build/<package>/<hash>/out.
    let candidates = running.ancestors().skip(1).take(5).map(|directory| directory.join(name));
    candidates.into_iter().find(|program| program.is_file()).with_context(|| {
        let profile = if cfg!(debug_assertions) { "" } else { " --release" };
        format!("no {name} program beside {running:?}: run `cargo build -p {name}{profile}` first")
    })
}

/// Returns a tool's directory from its environment variable, or else builds the tool with `tools/build.sh`.
fn find(family: &str, line: &str, program: &str) -> Result<PathBuf> {
    static BUILT: Mutex<BTreeMap<String, PathBuf>> = Mutex::new(BTreeMap::new());
    let variable = format!("ETCD_SYNC_{}_{}", family.to_uppercase().replace('-', "_"), line.replace('.', "_"));
    if let Some(directory) = std::env::var_os(&variable) {
        let directory = PathBuf::from(directory);
        ensure!(directory.join(program).is_file(), "{variable} is set, but {directory:?} holds no {program}");
        return Ok(directory);
    }
    let tool = format!("{family}-{line}");
    isolation::require_full_suite(&tool)?;
    let mut built = BUILT.lock().unwrap_or_else(PoisonError::into_inner);
    if !built.contains_key(&tool) {
        built.insert(tool.clone(), build(&tool)?);
    }
    Ok(built[&tool].clone())
}

/// Builds a tool unless it is built already, and returns its directory.
fn build(tool: &str) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/build.sh");
    let output = Command::new(&script).arg(tool).output().with_context(|| format!("run {script:?}"))?;
    if !output.status.success() {
        bail!("{script:?} failed ({}): {}", output.status, String::from_utf8_lossy(&output.stderr));
    }
    let printed = String::from_utf8(output.stdout).context("tools/build.sh printed a path that is not UTF-8")?;
    let directory = printed.trim_end_matches('\n').strip_prefix(&format!("{tool} "));
    directory.map(PathBuf::from).with_context(|| format!("tools/build.sh printed no line for {tool}"))
}
