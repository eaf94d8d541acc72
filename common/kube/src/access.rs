//! Connection settings for API servers.

use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use common_net::Proxy;
use common_runtime::config::Environment;
use kube::Config;

/// How an API server is reached.
#[derive(Clone, Debug)]
pub enum Access {
    /// Configured by flags, or by the pod's service account.
    Server(ApiServer),
    /// Configured by a kubeconfig.
    Kubeconfig(KubeconfigFile),
}

/// The address and credentials of an API server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiServer {
    /// `https://host:port`.
    pub url: String,
    /// File with a token; without one requests are anonymous.
    pub token_file: Option<PathBuf>,
    /// PEM file with the CA certificates. The default is `ca.crt` next to the token if it exists, or else the system's
    /// roots.
    pub cacert: Option<PathBuf>,
    /// The flag that configures this server, for messages; `None` for in-cluster access.
    pub flag: Option<&'static str>,
    /// The proxy for all connections.
    pub proxy: Option<Proxy>,
}

/// The current context of a kubeconfig.
#[derive(Clone)]
pub struct KubeconfigFile {
    pub file: PathBuf,
    /// URL of the API server.
    pub url: String,
    /// The expected name in the server's certificate, instead of the URL's host.
    pub server_name: Option<String>,
    /// The API server's CA certificates, in DER.
    pub authorities: Vec<Vec<u8>>,
    /// The client certificate in PEM, which may include its key, or the decoding error. `None` for other authentication
    /// methods.
    pub client: Option<Result<Vec<u8>, base64::DecodeError>>,
}

impl fmt::Debug for KubeconfigFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KubeconfigFile").field("file", &self.file).field("url", &self.url).finish_non_exhaustive()
    }
}

impl ApiServer {
    /// The API server of the cluster that this program runs in; `None` outside a pod.
    pub fn of_pod(environment: &Environment) -> Option<ApiServer> {
        let variable = |name: &str| environment.get(name)?.to_str().filter(|value| !value.is_empty());
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
        let url = format!("https://{host}:{}", variable("KUBERNETES_SERVICE_PORT").unwrap_or("443"));
        let file = |name| Some(Path::new("/var/run/secrets/kubernetes.io/serviceaccount").join(name));
        Some(ApiServer { url, token_file: file("token"), cacert: file("ca.crt"), flag: None, proxy: None })
    }
}

impl Access {
    /// URL of the API server.
    pub fn url(&self) -> &str {
        match self {
            Access::Server(server) => &server.url,
            Access::Kubeconfig(file) => &file.url,
        }
    }

    /// The proxy that flags have set.
    pub fn proxy(&self) -> Option<&Proxy> {
        match self {
            Access::Server(server) => server.proxy.as_ref(),
            Access::Kubeconfig(_) => None,
        }
    }

    /// The expected name in the server's certificate, instead of the URL's host.
    pub fn server_name(&self) -> Option<&str> {
        match self {
            Access::Server(_) => None,
            Access::Kubeconfig(file) => file.server_name.as_deref(),
        }
    }
}

impl KubeconfigFile {
    pub(crate) fn new(file: &Path, config: &Config) -> KubeconfigFile {
        let auth = &config.auth_info;
        let inline = auth.client_certificate_data.as_ref();
        let inline = inline.map(|text| STANDARD.decode(text.trim()));
        KubeconfigFile {
            file: file.to_owned(),
            url: config.cluster_url.to_string().trim_end_matches('/').to_owned(),
            server_name: config.tls_server_name.clone(),
            authorities: config.root_cert.clone().unwrap_or_default(),
            client: inline,
        }
    }
}
