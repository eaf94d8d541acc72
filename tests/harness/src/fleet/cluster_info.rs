//! The ConfigMap with which kubeadm publishes a cluster's CA.

use anyhow::Result;
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use serde_json::{Value, json};

use crate::kube::ControlPlane;

/// The ConfigMap `cluster-info`, and the role with which anonymous clients read it. A bootstrap token in `signer` signs it in
/// place of a controller manager.
pub fn cluster_info(plane: &ControlPlane, signer: Option<&str>) -> Result<[Value; 3]> {
    let ca = BASE64_STANDARD.encode(std::fs::read(plane.authority_file())?);
    let cluster = json!({"server": format!("https://{}", plane.address()), "certificate-authority-data": ca});
    let kubeconfig = json!({"apiVersion": "v1", "kind": "Config", "clusters": [{"name": "", "cluster": cluster}]});
    let mut data = json!({"kubeconfig": kubeconfig.to_string()});
    if let Some((id, secret)) = signer.and_then(|token| token.split_once('.')) {
        let header = BASE64_URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"HS256","kid":"{id}"}}"#));
        let content = format!("{header}.{}", BASE64_URL_SAFE_NO_PAD.encode(kubeconfig.to_string()));
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), content.as_bytes());
        data[format!("jws-kubeconfig-{id}")] = format!("{header}..{}", BASE64_URL_SAFE_NO_PAD.encode(tag)).into();
    }
    let metadata = json!({"namespace": "kube-public", "name": "cluster-info"});
    let rbac = "rbac.authorization.k8s.io/v1";
    let rule =
        json!({"apiGroups": [""], "resources": ["configmaps"], "resourceNames": ["cluster-info"], "verbs": ["get"]});
    Ok([
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}),
        json!({"apiVersion": rbac, "kind": "Role", "metadata": metadata, "rules": [rule]}),
        json!({
            "apiVersion": rbac, "kind": "RoleBinding", "metadata": metadata,
            "roleRef": {"kind": "Role", "name": "cluster-info"}, "subjects": [{"kind": "User", "name": "system:anonymous"}],
        }),
    ])
}
