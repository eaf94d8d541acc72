//! Asks KMS v2 plugins to unwrap data keys: `v2.KeyManagementService` over a unix socket, as kube-apiserver asks them.
//!
//! Messages are declared by hand with the tags of `k8s.io/kms/apis/v2/api.proto`, with `skip_debug`,
//! so that no key can be printed.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use common_etcd_core::kv::KeyValue;
use common_object::encryption::{EncryptionConfig, Keyring, KmsPlugin, KmsRequest};
use http::Uri;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use prost::Message;
use tokio::net::UnixStream;
use tonic::client::Grpc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;
use zeroize::Zeroizing;

/// The KMS plugins of an encryption configuration.
pub struct Kms {
    plugins: Vec<Plugin>,
}

#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KmsError {
    /// No KMS plugin listens on the socket.
    #[error(
        "KMS plugin {plugin} does not answer on {socket}: {problem}. Run the plugin on this machine, and use an \
         encryption configuration that names its local socket"
    )]
    Unreachable {
        /// The plugin's name in the configuration.
        plugin: String,
        socket: String,
        problem: String,
    },
    #[error(
        "KMS plugin {plugin} did not answer within {timeout:?}: check the plugin and the KMS behind it, or raise its \
             timeout in the encryption configuration"
    )]
    Slow {
        /// The plugin's name in the configuration.
        plugin: String,
        /// The configuration's timeout.
        timeout: Duration,
    },
    /// The plugin refuses, mostly because its KMS does not have the key.
    #[error(
        "KMS plugin {plugin} refuses to unwrap a data key with its key {key_id}: {problem}. Grant the plugin access to \
         this key"
    )]
    Refused {
        /// The plugin's name in the configuration.
        plugin: String,
        /// The KMS's name of the key.
        key_id: String,
        problem: String,
    },
    #[error("KMS plugin {plugin} reports that it is not healthy: {problem}; read its log")]
    Unhealthy {
        /// The plugin's name in the configuration.
        plugin: String,
        problem: String,
    },
}

impl Kms {
    /// Prepares the connections; each is made at its first use, and again after a failure. Must run inside a tokio
    /// runtime.
    pub fn new(config: &EncryptionConfig) -> Kms {
        Kms { plugins: config.kms_plugins().iter().map(Plugin::new).collect() }
    }

    /// Unwraps each data key that the page needs and the keyring lacks. Other values cost only a prefix check.
    ///
    /// # Errors
    /// The first failure. If a plugin refuses one key, the others are still unwrapped.
    pub async fn unwrap_keys(&self, keyring: &Keyring, page: &[KeyValue]) -> Result<(), KmsError> {
        let mut requested_keys = HashSet::new();
        let mut refused = None;
        for request in page.iter().filter_map(|kv| keyring.kms_request(&kv.value)) {
            if !requested_keys.insert(request.digest()) {
                continue;
            }
            match self.unwrap(&request).await {
                Ok(unwrapped) => keyring.learn(&request, unwrapped),
                Err(error @ KmsError::Refused { .. }) => refused = refused.or(Some(error)),
                Err(error) => return Err(error),
            }
        }
        refused.map_or(Ok(()), Err)
    }

    /// Calls `Decrypt` on the plugin that the request names.
    async fn unwrap(&self, request: &KmsRequest) -> Result<Zeroizing<Vec<u8>>, KmsError> {
        let Some(plugin) = self.plugins.iter().find(|plugin| plugin.config.name == request.provider) else {
            // Possible only if the keyring was built from another configuration.
            let problem = "it is not in the encryption configuration".to_owned();
            let plugin = request.provider.clone();
            let socket = "any socket".to_owned();
            return Err(KmsError::Unreachable { plugin, socket, problem });
        };
        let message = DecryptRequest {
            ciphertext: request.encrypted_dek_source.clone(),
            uid: uid(request),
            key_id: request.key_id.clone(),
            annotations: request.annotations.clone().into_iter().collect(),
        };
        Ok(Zeroizing::new(plugin.decrypt(message, &request.key_id).await?.plaintext))
    }
}

impl fmt::Debug for Kms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.plugins.iter().map(|plugin| &plugin.config)).finish()
    }
}

struct Plugin {
    config: KmsPlugin,
    channel: Channel,
}

impl Plugin {
    fn new(config: &KmsPlugin) -> Plugin {
        // The address is used only in headers. kube-apiserver uses the same one.
        let endpoint = Endpoint::from_static("http://localhost");
        let channel = endpoint.connect_with_connector_lazy(Connector { path: socket_path(&config.socket) });
        Plugin { config: config.clone(), channel }
    }

    async fn decrypt(&self, request: DecryptRequest, key_id: &str) -> Result<DecryptResponse, KmsError> {
        let exchange = async {
            let mut grpc = Grpc::new(self.channel.clone());
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            let path = PathAndQuery::from_static("/v2.KeyManagementService/Decrypt");
            grpc.unary(Request::new(request), path, ProstCodec::<DecryptRequest, DecryptResponse>::default()).await
        };
        let timeout = self.config.timeout;
        match tokio::time::timeout(timeout, exchange).await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => Err(self.explain(&status, key_id)),
            Err(_) => Err(KmsError::Slow { plugin: self.config.name.clone(), timeout }),
        }
    }

    fn explain(&self, status: &Status, key_id: &str) -> KmsError {
        let plugin = self.config.name.clone();
        let problem = root_cause(status);
        // Transport errors have a source, and the plugin's own errors have none.
        let failed = std::error::Error::source(status).is_some();
        match status.code() {
            Code::DeadlineExceeded => KmsError::Slow { plugin, timeout: self.config.timeout },
            code if failed || code == Code::Unimplemented => {
                KmsError::Unreachable { plugin, socket: self.config.socket.clone(), problem }
            }
            Code::Unavailable => KmsError::Unhealthy { plugin, problem },
            _ => KmsError::Refused { plugin, key_id: key_id.to_owned(), problem },
        }
    }
}

/// The innermost cause: "No such file or directory" says more than "transport error".
fn root_cause(status: &Status) -> String {
    let Some(mut error) = std::error::Error::source(status) else {
        return format!("{} ({})", status.message(), status.code());
    };
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// A request ID for correlating logs, stable for each data key.
fn uid(request: &KmsRequest) -> String {
    let digest = hex::encode(&request.digest()[..8]);
    format!("etcd-sync-{digest}")
}

/// Converts a socket name to a path. A leading `@` becomes the zero byte of Linux's abstract sockets.
fn socket_path(socket: &str) -> PathBuf {
    match socket.strip_prefix('@') {
        Some(name) => PathBuf::from(format!("\0{name}")),
        None => PathBuf::from(socket),
    }
}

#[derive(Clone)]
struct Connector {
    path: PathBuf,
}

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<UnixStream>;
    type Error = std::io::Error;
    type Future = Pin<Box<dyn Future<Output = std::io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let path = self.path.clone();
        Box::pin(async move { UnixStream::connect(path).await.map(TokioIo::new) })
    }
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct DecryptRequest {
    #[prost(bytes = "bytes", tag = "1")]
    ciphertext: Bytes,
    #[prost(string, tag = "2")]
    uid: String,
    #[prost(string, tag = "3")]
    key_id: String,
    #[prost(map = "string, bytes", tag = "4")]
    annotations: HashMap<String, Bytes>,
}

#[derive(Clone, PartialEq, Message)]
#[prost(skip_debug)]
struct DecryptResponse {
    #[prost(bytes = "vec", tag = "1")]
    plaintext: Vec<u8>,
}
