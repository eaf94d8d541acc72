//! Requests to a child's API server. The child is not trusted, so each response has a time limit and a size limit.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use common_kube::gate::{self, Gate};
use common_runtime::pem;
use common_text::{causes, escape_json};
use etcd_sync_fleet_api::apps::{Feed, HelmReleaseSpec};
use etcd_sync_fleet_core::distribution::deploy::redact::redact;
use etcd_sync_fleet_core::distribution::deploy::standby::has_local_labels;
use etcd_sync_fleet_core::names::FIELD_MANAGER;
use http::header::{ACCEPT, CONTENT_TYPE};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, LengthLimitError, Limited};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Client, Config};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::error::{Error, Result, with_rbac_advice};
use crate::relay::{Dial, Relay};
use crate::standby::Standby;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 4 << 20;
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json";
const METADATA_LIST: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
/// Fields that are not redacted from errors: those that identify the object, and generated ones that contain common
/// words.
const UNREDACTED_FIELDS: [&str; 6] =
    ["/apiVersion", "/kind", "/metadata/name", "/metadata/namespace", "/metadata/managedFields", "/status/conditions"];

const JSON: &str = "application/json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";
const MERGE_PATCH: &str = "application/merge-patch+json";

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The address and credentials of a child's API server.
pub struct Access {
    /// The HTTPS URL.
    pub url: String,
    /// The name in the server's certificate, if it is not the URL's host.
    pub server_name: Option<String>,
    /// The CA certificates in PEM; `None` for those of the system.
    pub authorities: Option<Vec<u8>>,
    /// The token of the deployer's service account.
    pub token: String,
    /// Opens connections to the API server, directly or through the tunnel.
    pub dial: Dial,
}

/// A client of a child whose API server has responded.
pub(crate) struct Child {
    access: Access,
    client: Client,
    relay: Relay,
    /// The result of reading the gate at the start of the attempt.
    pub standby: Option<Standby>,
}

impl Child {
    pub async fn connect(access: Access) -> Result<Child> {
        let client_error = |error| Error::Unavailable(format!("cannot create a client for the child: {error}"));
        let relay = Relay::start(access.dial.clone()).await.map_err(|error| client_error(error.into()))?;
        let mut child = Child { client: client(&access, &relay).map_err(client_error)?, access, relay, standby: None };
        child.get("reach the child", "/version").await.map_err(|error| Error::Unavailable(error.to_string()))?;
        let gate = child.read_gate().await.map_err(|error| Error::Unavailable(error.to_string()))?;
        child.standby = gate.map(Standby::new).transpose()?;
        Ok(child)
    }

    /// Whether the gate is still as it was at the start of the attempt.
    pub async fn has_same_gate(&self) -> Result<bool> {
        Ok(self.read_gate().await?.as_ref() == self.standby.as_ref().map(|standby| &standby.gate))
    }

    async fn read_gate(&self) -> Result<Option<Gate>> {
        let path = format!("/api/v1/namespaces/{}/configmaps/{}", gate::NAMESPACE, gate::NAME);
        let Some(found) = self.get("tell whether the child is a standby", &path).await? else { return Ok(None) };
        let config_map: ConfigMap = serde_json::from_value(found).unwrap_or_default();
        Ok(Some(Gate::from(config_map)))
    }

    /// Whether the deployer manages a listed object, rather than the synchronizer.
    pub fn manages(&self, listed: &Value) -> bool {
        let id = Feed::of(listed);
        self.standby.as_ref().is_none_or(|standby| standby.manages(&id, has_local_labels(&id, listed)))
    }

    /// Whether the deployer manages a release, rather than the synchronizer.
    pub fn manages_release(&self, release: &HelmReleaseSpec) -> bool {
        self.standby.as_ref().is_none_or(|standby| standby.manages_release(release))
    }

    /// A kubeconfig that works until this value is dropped.
    pub fn kubeconfig(&self) -> Value {
        let cluster = json!({
            "server": self.access.url, "proxy-url": self.relay.url, "tls-server-name": self.access.server_name,
            "certificate-authority-data": self.access.authorities.as_ref().map(|pem| BASE64_STANDARD.encode(pem)),
        });
        json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "child",
            "clusters": [{"name": "child", "cluster": cluster}],
            "users": [{"name": "child", "user": {"token": self.access.token}}],
            "contexts": [{"name": "child", "context": {"cluster": "child", "user": "child"}}],
        })
    }

    /// Reads an object, if it exists. In all methods, `what` completes "cannot …" in the error.
    pub async fn get(&self, what: &str, path: &str) -> Result<Option<Value>> {
        none_if_not_found(self.send(what, Request::get(path), None).await)
    }

    pub async fn get_metadata(&self, what: &str, path: &str) -> Result<Option<Value>> {
        none_if_not_found(self.send(what, Request::get(path).header(ACCEPT, METADATA), None).await)
    }

    pub async fn list_metadata(&self, what: &str, path: &str) -> Result<Value> {
        self.send(what, Request::get(path).header(ACCEPT, METADATA_LIST), None).await
    }

    pub async fn apply(&self, what: &str, path: &str, object: &Value) -> Result<()> {
        self.write(what, Request::patch(format!("{path}?fieldManager={FIELD_MANAGER}&force=true")), APPLY_PATCH, object)
            .await
    }

    /// Creates an object without server-side apply.
    pub async fn create(&self, what: &str, collection: &str, object: &Value) -> Result<()> {
        self.write(
            what,
            Request::post(format!("{collection}?fieldManager={FIELD_MANAGER}&fieldValidation=Strict")),
            JSON,
            object,
        )
        .await
    }

    /// Updates an object without server-side apply.
    pub async fn update(&self, what: &str, path: &str, object: &Value) -> Result<()> {
        self.write(
            what,
            Request::put(format!("{path}?fieldManager={FIELD_MANAGER}&fieldValidation=Strict")),
            JSON,
            object,
        )
        .await
    }

    /// Applies a merge patch.
    pub async fn merge(&self, what: &str, path: &str, patch: &Value) -> Result<()> {
        self.write(what, Request::patch(path), MERGE_PATCH, patch).await
    }

    /// Replaces the `managedFields` of an object unless it has changed, and returns the object.
    pub async fn set_managers(&self, what: &str, path: &str, live: &Value, entries: Value) -> Result<Value> {
        let metadata = json!({"resourceVersion": live["metadata"]["resourceVersion"], "managedFields": entries});
        let request = Request::patch(path).header(CONTENT_TYPE, MERGE_PATCH);
        self.send_with_redaction(what, request, Some(&json!({"metadata": metadata})), Some(live)).await
    }

    /// A dry run of Helm's server-side apply.
    pub async fn dry_run_apply_as_helm(&self, what: &str, path: &str, object: &Value) -> Result<()> {
        self.write(what, Request::patch(format!("{path}?fieldManager=helm&dryRun=All")), APPLY_PATCH, object).await
    }

    /// A dry run of a creation.
    pub async fn dry_run_create(&self, what: &str, collection: &str, object: &Value) -> Result<()> {
        self.write(what, Request::post(format!("{collection}?fieldValidation=Strict&dryRun=All")), JSON, object).await
    }

    pub async fn replace(&self, what: &str, path: &str, object: &Value) -> Result<()> {
        self.write(what, Request::put(path), JSON, object).await
    }

    /// Deletes an object if it exists. `uid` is a precondition that protects a recreated object of the same name.
    pub async fn delete(&self, what: &str, path: &str, uid: Option<&str>) -> Result<()> {
        let options = json!({"propagationPolicy": "Background", "preconditions": {"uid": uid}});
        let request = Request::delete(path).header(CONTENT_TYPE, JSON);
        none_if_not_found(self.send(what, request, Some(&options)).await).map(drop)
    }

    /// A dry run of a deletion. `dryRun` is in the body, because the API server ignores the query of a DELETE request
    /// that has a body.
    pub async fn dry_run_delete(&self, what: &str, path: &str) -> Result<()> {
        let request = Request::delete(path).header(CONTENT_TYPE, JSON);
        none_if_not_found(self.send(what, request, Some(&json!({"dryRun": ["All"]}))).await).map(drop)
    }

    async fn write(&self, what: &str, request: http::request::Builder, media_type: &str, body: &Value) -> Result<()> {
        self.send(what, request.header(CONTENT_TYPE, media_type).header(ACCEPT, METADATA), Some(body)).await.map(drop)
    }

    async fn send(&self, what: &str, request: http::request::Builder, body: Option<&Value>) -> Result<Value> {
        self.send_with_redaction(what, request, body, body).await
    }

    /// Sends a request whose error must not show the values of the object `hidden`.
    async fn send_with_redaction(
        &self,
        what: &str,
        request: http::request::Builder,
        body: Option<&Value>,
        hidden: Option<&Value>,
    ) -> Result<Value> {
        let answer = timeout(TIMEOUT, self.exchange(request, body)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {} s", TIMEOUT.as_secs()).into()));
        let (status, answer) = answer.map_err(|error| {
            Error::Unavailable(if error.is::<LengthLimitError>() {
                format!("cannot {what}: the response exceeds the limit of {} MiB", MAX_RESPONSE_BYTES >> 20)
            } else {
                let cause = self.relay.failure.get().cloned().unwrap_or_else(|| causes(error.as_ref()));
                format!("cannot {what}: {cause}; check the child's API server and its agent")
            })
        })?;
        match answer {
            Some(answer) if status.is_success() => Ok(answer),
            answer => {
                let reason = refusal(&answer.unwrap_or_default(), hidden);
                Err(Error::Refused(status.as_u16(), format!("cannot {what}: {reason} ({status})")))
            }
        }
    }

    async fn exchange(
        &self,
        request: http::request::Builder,
        body: Option<&Value>,
    ) -> Result<(StatusCode, Option<Value>), BoxError> {
        // Escape control characters. Server-side apply parses the body as YAML, which changes or refuses some that JSON
        // allows.
        let text = body.map(|body| escape_json(&body.to_string())).unwrap_or_default();
        let request = request.body(text.into_bytes().into())?;
        let (head, body) = self.client.send(request).await?.into_parts();
        let bytes = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?.to_bytes();
        Ok((head.status, serde_json::from_slice(&bytes).ok()))
    }
}

fn client(access: &Access, relay: &Relay) -> Result<Client, BoxError> {
    let mut config = Config::new(access.url.parse()?);
    if let Some(bytes) = &access.authorities {
        let certificates = pem::certificates(&pem::text(bytes)?)?;
        config.root_cert = Some(certificates.iter().map(|certificate| certificate.to_vec()).collect());
    }
    // kube panics on a token that is not valid in a header.
    if access.token.is_empty() || !access.token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err("its token is empty or malformed".into());
    }
    config.auth_info.token = Some(access.token.clone().into());
    config.tls_server_name.clone_from(&access.server_name);
    config.proxy_url = Some(relay.url.parse()?);
    Ok(common_kube::client_from_config(config)?)
}

fn none_if_not_found(result: Result<Value>) -> Result<Option<Value>> {
    match result {
        Err(Error::Refused(404, _)) => Ok(None),
        other => other.map(Some),
    }
}

/// The message of a Status, without the contents of the object that was sent.
fn refusal(status: &Value, sent: Option<&Value>) -> String {
    let mut contents = sent.cloned().unwrap_or_default();
    for name in UNREDACTED_FIELDS {
        contents.pointer_mut(name).map(Value::take);
    }
    let message = status["message"].as_str().unwrap_or("the response is not a Kubernetes object");
    with_rbac_advice(message, redact(message, &contents))
}
