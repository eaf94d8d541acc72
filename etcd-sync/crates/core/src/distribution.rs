//! The paths, own keys and commands of Kubernetes distributions. The data is in the chart, which needs it too.

use std::sync::LazyLock;

use common_text::yaml;
use serde::{Deserialize, Serialize};

use crate::etcd::kv::KeyRange;

const SOURCE: &str = include_str!("../../../../charts/etcd-sync/files/distributions.yaml");

static TABLE: LazyLock<Table> =
    LazyLock::new(|| yaml::parse(SOURCE).ok().flatten().expect("the embedded table is read by a test"));

/// The software that runs a cluster's control plane. The names are a storage format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Distribution {
    /// kubeadm, or a cluster without the markers of another distribution.
    #[default]
    Kubeadm,
    K3s,
    Rke2,
}

impl Distribution {
    pub const ALL: [Distribution; 3] = [Distribution::Kubeadm, Distribution::K3s, Distribution::Rke2];

    /// Recognizes the distribution in an API server's version, such as `v1.34.1+k3s1`.
    pub fn of_version(version: &str) -> Distribution {
        let is_marked = |markers: &Markers| version.contains(&markers.version);
        let found = Self::ALL.into_iter().find(|one| one.data().markers.as_ref().is_some_and(is_marked));
        found.unwrap_or_default()
    }

    pub fn data(self) -> &'static DistributionData {
        match self {
            Distribution::Kubeadm => &TABLE.kubeadm,
            Distribution::K3s => &TABLE.k3s,
            Distribution::Rke2 => &TABLE.rke2,
        }
    }

    /// The ranges of [`DistributionData::own_keys`].
    pub fn own_ranges(self) -> impl Iterator<Item = KeyRange> {
        self.data().own_keys.iter().map(|prefix| KeyRange::prefix(prefix.as_bytes()))
    }

    pub fn is_default(&self) -> bool {
        *self == Distribution::default()
    }
}

/// The defaults of a distribution. Paths and commands are those of a control plane node.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DistributionData {
    pub markers: Option<Markers>,
    /// Prefixes of the keys that the distribution itself stores in etcd. They belong to one cluster.
    #[serde(default)]
    pub own_keys: Vec<String>,
    /// The administrator's kubeconfig.
    pub kubeconfig: String,
    pub pki: Pki,
    pub api_server: ApiServerCommands,
    pub etcd: EtcdHost,
}

/// The signs by which a distribution is recognized.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Markers {
    /// A part of the API server's version.
    pub version: String,
    /// The key of an object that is never synchronized, relative to the Kubernetes prefix.
    pub key: String,
}

/// The directory with etcd's certificates, and the names of its files.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Pki {
    pub directory: String,
    pub ca: String,
    pub ca_key: String,
    /// A client certificate.
    pub cert: String,
    pub key: String,
}

/// Shell commands that stop and start the API server. etcd runs after both.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ApiServerCommands {
    pub stop: String,
    pub start: String,
}

/// The way in which a host runs etcd.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EtcdHost {
    /// The data directory.
    pub data: String,
    /// The systemd service that starts etcd, and any API server. `None` for a kubelet's static pods.
    pub service: Option<String>,
    /// A pattern for `pgrep -f` that matches the servers which outlive the service.
    pub containers: Option<String>,
    /// Shell commands that stop etcd and the API server, except for the `containers`.
    pub stop: Vec<String>,
    /// A shell command that starts both. It does not block, because the first member waits for a quorum.
    pub start: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    kubeadm: DistributionData,
    k3s: DistributionData,
    rke2: DistributionData,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::{Scope, ScopeConfig};

    #[test]
    fn version_names_the_distribution() {
        for (version, expected) in [
            ("v1.34.1+k3s1", Distribution::K3s),
            ("v1.34.2-rc1+k3s1", Distribution::K3s),
            ("v1.33.5+rke2r1", Distribution::Rke2),
            ("v1.34.1", Distribution::Kubeadm),
            ("v1.34.1+k0s", Distribution::Kubeadm),
        ] {
            assert_eq!(Distribution::of_version(version), expected, "{version}");
        }
    }

    /// A copied marker would give a standby the commands of its primary's distribution.
    #[test]
    fn markers_are_not_synchronized() {
        let scope = Scope::new(&ScopeConfig::default()).unwrap();
        for distribution in [Distribution::K3s, Distribution::Rke2] {
            let key = format!("/registry/{}", distribution.data().markers.as_ref().unwrap().key);
            assert!(!scope.in_scope(key.as_bytes()), "{key}");
        }
    }
}
