//! The flags of request forwarding.

use std::path::PathBuf;

use common_apiserver::proxy::Target;
use common_runtime::flags::Switch;

/// The subresources of the core group that can be forwarded.
const SUBRESOURCES: [&str; 7] =
    ["pods/log", "pods/exec", "pods/attach", "pods/portforward", "pods/proxy", "nodes/proxy", "services/proxy"];

/// The flags of request forwarding.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Forwarding")]
pub struct ForwardArgs {
    /// Subresources to forward to the live cluster, such as pods/log
    ///
    /// The choices are pods/log, pods/exec, pods/attach, pods/portforward, pods/proxy, nodes/proxy and services/proxy.
    /// A name without its resource, such as proxy, applies to all resources.
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = subresource)]
    pub allowed_proxy_subresources: Vec<String>,

    /// Forward every path below clusters/NAME/proxy/. Needs the feature gate AllowProxyRequestToClusters
    #[arg(long, switch = false)]
    pub enable_proxy_path_for_forward_request: bool,

    /// API server of the pair's other cluster, for forwarded requests
    #[arg(long, value_name = "URL", value_parser = https_url)]
    pub peer_apiserver: Option<Target>,

    /// CA of --peer-apiserver. The default is the system's CAs
    #[arg(long, value_name = "FILE", requires = "peer_apiserver")]
    pub peer_apiserver_ca_file: Option<PathBuf>,

    /// The feature gate `AllowProxyRequestToClusters`.
    #[arg(skip)]
    pub allow_proxy_requests: bool,
}

impl ForwardArgs {
    /// Whether `--allowed-proxy-subresources` lists this subresource of the core group.
    pub(super) fn allows(&self, resource: &str, subresource: &str) -> bool {
        let path = format!("{resource}/{subresource}");
        let mut entries = self.allowed_proxy_subresources.iter();
        SUBRESOURCES.contains(&path.as_str()) && entries.any(|entry| selects(entry, &path))
    }
}

fn subresource(text: &str) -> Result<String, String> {
    // Clusterpedia accepts this spelling from its early releases.
    let entry = text.trim().replace("portfowrd", "portforward");
    if SUBRESOURCES.iter().any(|path| selects(&entry, path)) {
        Ok(entry)
    } else {
        Err(format!("expected one of {}", SUBRESOURCES.join(", ")))
    }
}

fn selects(entry: &str, path: &str) -> bool {
    entry == path || path.split_once('/').is_some_and(|(_, subresource)| entry == subresource)
}

fn https_url(text: &str) -> Result<Target, &'static str> {
    Target::parse(text)
        .filter(Target::is_tls)
        .ok_or("expected a URL like https://10.0.0.1:6443, without a user or a query")
}
