//! An admission webhook that adds a sidecar to each pod. The API servers reach it at the address of its Service.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use etcd_sync_harness::addresses::Addresses;
use etcd_sync_harness::kube::objects::namespace;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rcgen::{CertifiedKey, KeyPair};
use rustls::ServerConfig;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::{manual_deployment, ready, service, set_status};
use crate::fixture::Site;

/// Returns the operation of a JSON patch, if any, from the name of a webhook and a pod.
pub type Mutation = fn(&str, &Value) -> Option<Value>;

/// The objects of a webhook. Its namespace, Deployment, Service and configuration have one name.
pub struct Installation {
    pub name: &'static str,
    pub address: Ipv4Addr,
    pub certificate: CertifiedKey<KeyPair>,
    pub deployment: Value,
    _addresses: Addresses,
}

pub struct Injector {
    pub installation: Installation,
    is_up: Arc<AtomicBool>,
    _server: JoinSet<()>,
}

impl Installation {
    pub fn new(name: &'static str, number: u8) -> Result<Installation> {
        let address = Ipv4Addr::new(10, 96, 0, 100 + number);
        let mut addresses = Addresses::default();
        addresses.add(IpAddr::V4(address))?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        let cert = rcgen::CertificateParams::new([format!("{name}.{name}.svc")])?.self_signed(&key)?;
        let certificate = CertifiedKey { cert, signing_key: key };
        Ok(Installation {
            name,
            address,
            certificate,
            deployment: manual_deployment(name, name),
            _addresses: addresses,
        })
    }

    /// Creates the backend, and makes it ready.
    pub async fn create_backend(&self, site: Site<'_>) -> Result<()> {
        let mut service = service(self.name, self.name);
        service["spec"]["clusterIP"] = json!(self.address.to_string());
        site.plane.api().create(&namespace(self.name)).await?;
        site.plane.api().create_all(&[service, self.deployment.clone()]).await?;
        set_status(site, self.name, ready()).await
    }

    /// The configuration, which exempts only the webhook's own namespace and the platform's.
    pub fn configuration(&self, failure_policy: &str, review_version: &str) -> Value {
        let name = self.name;
        let rule = json!({"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]});
        let others =
            json!({"key": "kubernetes.io/metadata.name", "operator": "NotIn", "values": [name, "cpaas-system"]});
        let client = json!({
            "service": {"namespace": name, "name": name, "path": "/mutate"},
            "caBundle": STANDARD.encode(self.certificate.cert.pem()),
        });
        let webhook = json!({
            "name": format!("{name}.example.com"), "clientConfig": client, "rules": [rule],
            "namespaceSelector": {"matchExpressions": [others]}, "failurePolicy": failure_policy,
            "sideEffects": "None", "admissionReviewVersions": [review_version],
        });
        json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
            "metadata": {"name": name}, "webhooks": [webhook],
        })
    }
}

impl Injector {
    pub async fn start(name: &'static str, number: u8) -> Result<Injector> {
        Injector::start_with(name, number, add_sidecar).await
    }

    /// Starts a webhook that makes another change.
    pub async fn start_with(name: &'static str, number: u8, mutation: Mutation) -> Result<Injector> {
        let installation = Installation::new(name, number)?;
        let CertifiedKey { cert, signing_key } = &installation.certificate;
        let key = rustls::pki_types::PrivatePkcs8KeyDer::from(signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = config.with_no_client_auth().with_single_cert(vec![cert.der().clone()], key.into())?;
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind((installation.address, 443)).await?;
        let is_up = Arc::new(AtomicBool::new(true));
        let answers = Arc::clone(&is_up);
        let mut server = JoinSet::new();
        server.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if answers.load(Ordering::SeqCst) {
                    let handshake = acceptor.accept(stream);
                    tokio::spawn(async move {
                        let service = service_fn(|request| review(name, mutation, request));
                        let stream = TokioIo::new(handshake.await?);
                        anyhow::Ok(http1::Builder::new().keep_alive(false).serve_connection(stream, service).await?)
                    });
                }
            }
        });
        Ok(Injector { installation, is_up, _server: server })
    }

    /// Makes all calls fail, as they do while the backend has no pod.
    pub fn stop(&self) {
        self.is_up.store(false, Ordering::SeqCst);
    }

    /// Waits for the backend's pod, and makes it serve.
    pub async fn serve(&self, site: Site<'_>) -> Result<()> {
        super::await_pods(site, self.installation.name, 1).await?;
        self.is_up.store(true, Ordering::SeqCst);
        set_status(site, self.installation.name, ready()).await
    }
}

/// The names of a pod's containers, sorted.
pub fn containers(pod: &Value) -> Vec<&str> {
    let all = pod["spec"]["containers"].as_array().into_iter().flatten();
    let mut names = Vec::from_iter(all.filter_map(|container| container["name"].as_str()));
    names.sort_unstable();
    names
}

fn add_sidecar(name: &str, pod: &Value) -> Option<Value> {
    let container = json!({"name": name, "image": "example.test/sidecar"});
    (!containers(pod).contains(&name)).then(|| json!({"op": "add", "path": "/spec/containers/-", "value": container}))
}

async fn review(name: &str, mutation: Mutation, request: Request<Incoming>) -> Result<Response<Full<Bytes>>> {
    let mut review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes())?;
    let request = review["request"].take();
    review["response"] = json!({"uid": request["uid"], "allowed": true});
    if let Some(operation) = mutation(name, &request["object"]) {
        review["response"]["patchType"] = json!("JSONPatch");
        review["response"]["patch"] = json!(STANDARD.encode(json!([operation]).to_string()));
    }
    Ok(Response::builder().header("content-type", "application/json").body(review.to_string().into())?)
}
