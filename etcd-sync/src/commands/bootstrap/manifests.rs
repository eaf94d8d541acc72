//! Manifests and manual instructions for creating a client certificate for the primary's etcd.

use std::collections::BTreeMap;
use std::fmt;

use etcd_sync_core::distribution::{Distribution, Pki};
use serde::Deserialize;
use serde_json::{Value, json};

/// The namespace of the signing pod. It exists in every cluster, allows host paths, and is never synchronized.
pub const SIGNER_NAMESPACE: &str = "kube-system";

/// The name of the signing pod.
pub const SIGNER: &str = "etcd-sync-sign";

/// The cert-manager Issuer for etcd's CA.
pub const ISSUER: &str = "remote-etcd-issuer";

/// The lifetime of a certificate that etcd-sync signs.
pub const CERTIFICATE_LIFETIME_S: u64 = 365 * 24 * 3600;

/// Renewal starts this long before expiry. The margin is large, because a failure of the daily renewal may go unnoticed
/// for weeks.
const RENEWAL_MARGIN_S: i64 = 60 * 24 * 3600;

/// The names of the Secrets with the CA and the client certificate for the primary's etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretNames {
    pub namespace: String,
    pub ca: String,
    pub client: String,
}

/// A failure to create the credentials. The message includes the manual steps.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot create the Secrets {} and {}, which hold the credentials for the primary's etcd: {why}\n{}",
    names.ca,
    names.client,
    ManualSteps(names, *distribution)
)]
pub struct CredentialsError {
    pub why: String,
    pub names: SecretNames,
    /// The distribution whose paths the manual steps use.
    pub distribution: Distribution,
}

/// The commands that make both Secrets without this program.
struct ManualSteps<'a>(&'a SecretNames, Distribution);

impl fmt::Display for ManualSteps<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SecretNames { namespace, ca, client } = self.0;
        let Pki { directory, ca: ca_file, ca_key, .. } = &self.1.data().pki;
        let ca_source = if ca_file == "ca.crt" { ca_file.clone() } else { format!("ca.crt={ca_file}") };
        write!(
            f,
            "Fix this and install again, or create them by hand. On a control-plane node of the primary, as root:\n\
             \n  openssl req -new -newkey rsa:2048 -nodes -subj /CN=etcd-sync -keyout client.key -out client.csr\
             \n  openssl x509 -req -in client.csr -CA {directory}/{ca_file} -CAkey {directory}/{ca_key} \\\
             \n    -set_serial \"0x$(openssl rand -hex 16)\" -days 365 -extfile <(echo extendedKeyUsage=clientAuth) -out client.crt\n\
             \nCopy client.crt, client.key and {directory}/{ca_file} to a host with kubectl access to this cluster, then run:\n\
             \n  kubectl -n {namespace} create secret generic {ca} --from-file={ca_source}\
             \n  kubectl -n {namespace} create secret tls {client} --cert=client.crt --key=client.key"
        )
    }
}

/// Whether a certificate needs renewal. Both times are Unix seconds.
pub fn needs_renewal(ends_s: i64, now_s: i64) -> bool {
    ends_s - now_s < RENEWAL_MARGIN_S
}

/// The chart's values for the signing pod.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodSettings {
    /// The quantities of `requests` and `limits`.
    pub resources: Option<BTreeMap<String, BTreeMap<String, String>>>,
    pub pod_labels: BTreeMap<String, String>,
    pub pod_annotations: BTreeMap<String, String>,
    /// The directory with etcd's certificates on the standby's nodes, if the operator has set it.
    pub host_pki: Option<String>,
}

impl PodSettings {
    /// The directories that may have the CA on the primary's nodes, in the order in which they are tried. The standby's
    /// comes last, because it may hold only a client certificate.
    pub fn ca_directories<'a>(&'a self, pki: &'a Pki) -> impl Iterator<Item = &'a str> {
        let is_default = |path: &str| Distribution::ALL.iter().any(|one| one.data().pki.directory == path);
        let moved = self.host_pki.as_deref().filter(|path| !path.is_empty() && !is_default(path));
        std::iter::once(pki.directory.as_str()).chain(moved)
    }
}

/// The pod that signs a certificate for `public_key` (PEM) on a control-plane node. Only the certificate leaves the node, in the log.
/// `directory` has the files of `pki`.
pub fn signer_pod(image: &str, public_key: &str, settings: &PodSettings, pki: &Pki, directory: &str) -> Value {
    let mut labels = json!(settings.pod_labels);
    labels["app"] = json!(SIGNER);
    labels["app.kubernetes.io/name"] = json!("etcd-sync");
    labels["app.kubernetes.io/component"] = json!(SIGNER);
    let resources = match &settings.resources {
        Some(resources) => json!(resources),
        None => json!({"requests": {"cpu": "10m", "memory": "32Mi"}, "limits": {"memory": "128Mi"}}),
    };
    let exists = |key: &str| json!({"key": key, "operator": "Exists"});
    let terms = ["node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master"]
        .map(|label| json!({"matchExpressions": [exists(label)]}));
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": SIGNER,
            "namespace": SIGNER_NAMESPACE,
            "labels": labels,
            "annotations": settings.pod_annotations,
        },
        "spec": {
            "restartPolicy": "Never",
            "activeDeadlineSeconds": 120,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            // The pod runs as root, because only root can read the CA's key (mode 0600).
            "securityContext": {"runAsUser": 0, "runAsGroup": 0, "seccompProfile": {"type": "RuntimeDefault"}},
            "containers": [{
                "name": "sign",
                "image": image,
                "command": ["/usr/local/bin/etcd-sync"],
                "args": [
                    "sign",
                    format!("--ca-cert=/host/pki/{}", pki.ca),
                    format!("--ca-key=/host/pki/{}", pki.ca_key),
                    format!("--public-key={public_key}"),
                ],
                "resources": resources,
                "securityContext": {
                    "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true, "capabilities": {"drop": ["ALL"]},
                },
                "volumeMounts": [{"name": "pki", "mountPath": "/host/pki", "readOnly": true}],
            }],
            "volumes": [{"name": "pki", "hostPath": {"path": directory, "type": "Directory"}}],
            "tolerations": [{"operator": "Exists"}],
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}},
        },
    })
}

/// The cert-manager Issuer and Certificate for the client certificate.
pub fn cert_manager_objects(names: &SecretNames) -> [Value; 2] {
    let SecretNames { namespace, ca, client } = names;
    let object = |kind: &str, name: &str, spec: Value| {
        let metadata = json!({"name": name, "namespace": namespace, "labels": {"app.kubernetes.io/name": "etcd-sync"}});
        json!({"apiVersion": "cert-manager.io/v1", "kind": kind, "metadata": metadata, "spec": spec})
    };
    let certificate = json!({
        "secretName": client,
        "commonName": "etcd-sync",
        "duration": "2160h",
        "renewBefore": "720h",
        "usages": ["digital signature", "key encipherment", "client auth"],
        "privateKey": {"algorithm": "ECDSA", "size": 256, "rotationPolicy": "Always"},
        "issuerRef": {"name": ISSUER, "kind": "Issuer", "group": "cert-manager.io"},
    });
    [object("Issuer", ISSUER, json!({"ca": {"secretName": ca}})), object("Certificate", client, certificate)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_is_renewed_60_days_before_expiry() {
        let day = 24 * 3600;
        assert!(!needs_renewal(61 * day, 0));
        assert!(needs_renewal(59 * day, 0) && needs_renewal(-day, 0));
    }

    #[test]
    fn credentials_error_includes_the_manual_commands() {
        let names = SecretNames { namespace: "dr".into(), ca: "one".into(), client: "two".into() };
        let message =
            CredentialsError { why: "no token".into(), names, distribution: Distribution::Kubeadm }.to_string();
        for line in [
            "credentials for the primary's etcd: no token\n",
            "\n  openssl x509 -req -in client.csr -CA /etc/kubernetes/pki/etcd/ca.crt -CAkey /etc/kubernetes/pki/etcd/ca.key \\\n",
            "\n  kubectl -n dr create secret generic one --from-file=ca.crt\n",
            "\n  kubectl -n dr create secret tls two --cert=client.crt --key=client.key",
        ] {
            assert!(message.contains(line), "{line:?} is missing:\n{message}");
        }
    }

    #[test]
    fn signer_pod_has_no_token_and_mounts_the_ca_read_only() {
        let pki = &Distribution::Kubeadm.data().pki;
        let pod = signer_pod("example.test/etcd-sync:1", "PEM", &PodSettings::default(), pki, &pki.directory);
        assert_eq!(pod["spec"]["automountServiceAccountToken"], false);
        assert_eq!(pod["spec"]["containers"][0]["volumeMounts"][0]["readOnly"], true);
        assert_eq!(pod["spec"]["containers"][0]["args"][3], "--public-key=PEM");
    }

    #[test]
    fn signer_pod_uses_the_ca_of_the_primarys_distribution() {
        let pki = &Distribution::of_version("v1.34.1+rke2r1").data().pki;
        let mounts = |host_pki: &str| {
            let settings = PodSettings { host_pki: Some(host_pki.to_owned()), ..PodSettings::default() };
            let mount = |directory| {
                let pod = signer_pod("image", "PEM", &settings, pki, directory);
                assert_eq!(pod["spec"]["containers"][0]["args"][1], "--ca-cert=/host/pki/server-ca.crt");
                assert_eq!(pod["spec"]["containers"][0]["args"][2], "--ca-key=/host/pki/server-ca.key");
                pod["spec"]["volumes"][0]["hostPath"]["path"].clone()
            };
            settings.ca_directories(pki).map(mount).collect::<Vec<_>>()
        };
        let default = "/var/lib/rancher/rke2/server/tls/etcd";
        for host_pki in ["", default, "/etc/kubernetes/pki/etcd"] {
            assert_eq!(mounts(host_pki), [default], "{host_pki}");
        }
        assert_eq!(mounts("/data/server/tls/etcd"), [default, "/data/server/tls/etcd"]);
    }

    #[test]
    fn manual_commands_for_k3s_store_its_ca_as_ca_crt() {
        let names = SecretNames { namespace: "dr".into(), ca: "one".into(), client: "two".into() };
        let message = ManualSteps(&names, Distribution::K3s).to_string();
        assert!(message.contains("-CAkey /var/lib/rancher/k3s/server/tls/etcd/server-ca.key "), "{message}");
        assert!(message.contains("generic one --from-file=ca.crt=server-ca.crt\n"), "{message}");
    }
}
