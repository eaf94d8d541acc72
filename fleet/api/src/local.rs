//! The cluster in which a program runs.

use std::env;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common_kube::{Access, ApiServer, Cluster};
use common_runtime::pem;
use k8s_openapi::api::authentication::v1::{TokenRequest, TokenRequestSpec};
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::{Api, PostParams};

use crate::flags::SOURCES;

/// The reason why there is no client for the local cluster.
#[derive(Debug, thiserror::Error)]
pub enum LocalError {
    /// No source of credentials exists.
    #[error("this is not a pod, and no kubeconfig was found; set --kubeconfig")]
    NotConfigured,
    /// `KUBECONFIG` lists several files. Using only the first could select a different cluster than kubectl does.
    #[error("KUBECONFIG names several files; select one with --kubeconfig")]
    SeveralFiles,
    /// The credentials cannot be used.
    #[error(transparent)]
    Client(#[from] Box<common_kube::Error>),
}

/// Creates a client from `kubeconfig`, `KUBECONFIG`, the pod's service account or `~/.kube/config`, in this order. `name` is the
/// cluster's name in errors. Nothing is sent yet.
pub async fn connect(name: &str, kubeconfig: Option<&Path>) -> Result<Cluster, LocalError> {
    let kubeconfig_paths = env::var_os("KUBECONFIG").unwrap_or_default();
    let kubeconfig_paths: Vec<PathBuf> =
        env::split_paths(&kubeconfig_paths).filter(|file| !file.as_os_str().is_empty()).collect();
    let pod = ApiServer::of_pod(&SOURCES.environment(&["KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT"]));
    let file = match (kubeconfig, &kubeconfig_paths[..], pod) {
        (Some(file), ..) => file.to_owned(),
        (None, [file], _) => file.clone(),
        (None, [], Some(server)) => return Ok(Cluster::from_server(name, &server).map_err(Box::new)?),
        (None, [], None) => {
            let file = env::home_dir().map(|home| home.join(".kube/config"));
            file.filter(|file| file.exists()).ok_or(LocalError::NotConfigured)?
        }
        _ => return Err(LocalError::SeveralFiles),
    };
    Ok(Cluster::from_kubeconfig(name, &file).await.map_err(Box::new)?)
}

/// The CA certificates that the client trusts, in PEM; `None` if it uses those of the system.
pub fn ca_certificates(cluster: &Cluster) -> Option<Vec<u8>> {
    let text = match cluster.access() {
        Access::Server(server) => {
            pem::encode(&pem::certificates(&pem::read(&common_kube::ca_file(server)?).ok()?).ok()?)
        }
        Access::Kubeconfig(file) => pem::encode(&file.authorities),
    };
    (!text.is_empty()).then(|| text.into_bytes())
}

/// Requests a token of a service account, and returns it with its lifetime, which the API server may have shortened.
pub async fn request_token(
    cluster: &Cluster,
    namespace: &str,
    account: &str,
    lifetime: Duration,
) -> Result<(String, Duration), common_kube::Error> {
    let spec = TokenRequestSpec { expiration_seconds: Some(lifetime.as_secs() as i64), ..TokenRequestSpec::default() };
    let body = TokenRequest { spec: Some(spec), ..TokenRequest::default() };
    let accounts = Api::<ServiceAccount>::namespaced(cluster.client(), namespace);
    let response = async {
        let TokenRequest { spec, status, .. } =
            accounts.create_token_request(account, &PostParams::default(), &body).await?;
        let token = status.and_then(|status| status.token);
        let token = token.ok_or_else(|| kube::Error::SerdeError(serde::de::Error::missing_field("token")))?;
        let granted_seconds = spec.and_then(|spec| spec.expiration_seconds);
        Ok((token, granted_seconds.map_or(lifetime, |seconds| Duration::from_secs(seconds.unsigned_abs()))))
    };
    cluster.request(&format!("request a token for the service account {account}"), response).await
}
