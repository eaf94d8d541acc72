//! Requests for the objects of one resource. Failures never quote an object.

use kube::Resource;
use kube::api::{ApiResource, DeleteParams, Patch, Preconditions};
use kube::core::Request;
use serde_json::{Value, json};

use crate::object::Object;
use crate::status::{Problem, STALE};

/// A client of one resource in the local cluster.
pub struct Client {
    pub local: kube::Client,
    pub resource: ApiResource,
}

impl Client {
    /// The content of an object, from the cache if it is there.
    pub async fn load(&self, object: &Object) -> Result<Value, Problem> {
        match &object.json {
            Some(json) => self.parse(object, json.get()),
            None => self.fetch(object).await,
        }
    }

    /// The current content of an object.
    pub async fn fetch(&self, object: &Object) -> Result<Value, Problem> {
        let request = self.collection(object).get(&object.key().name, &Default::default());
        let content = self.parse(object, &self.send("read", request).await?)?;
        let is_same = content["metadata"]["uid"].as_str() == object.metadata.uid.as_deref();
        if is_same { Ok(content) } else { Err(Problem::transient(STALE, "")) }
    }

    /// Creates a cluster-scoped object.
    pub async fn create(&self, metadata: Value, spec: Value) -> Result<(), Problem> {
        let ApiResource { api_version, kind, .. } = &self.resource;
        let body = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec}).to_string();
        let request = Request::new(Object::url_path(&self.resource, None)).create(&Default::default(), body.into());
        self.send("create", request).await.map(drop)
    }

    /// Applies a merge patch, unless the object has changed.
    pub async fn patch(&self, object: &Object, patch: Value) -> Result<(), Problem> {
        let request =
            self.collection(object).patch(&object.key().name, &Default::default(), &if_unchanged(object, patch));
        self.send("update", request).await.map(drop)
    }

    /// Replaces fields of the status, unless the object has changed.
    pub async fn write_status(&self, object: &Object, status: Value) -> Result<(), Problem> {
        let patch = if_unchanged(object, json!({"status": status}));
        let request =
            self.collection(object).patch_subresource("status", &object.key().name, &Default::default(), &patch);
        self.send("update", request).await.map(drop)
    }

    /// Deletes an object, unless another one has taken its name.
    pub async fn delete(&self, object: &Object) -> Result<(), Problem> {
        let preconditions = Preconditions { uid: object.metadata.uid.clone(), resource_version: None };
        let params = DeleteParams::background().preconditions(preconditions);
        match self.send("delete", self.collection(object).delete(&object.key().name, &params)).await {
            Err(problem) if problem.reason != STALE => Err(problem),
            _ => Ok(()),
        }
    }

    fn collection(&self, object: &Object) -> Request {
        Request::new(Object::url_path(&self.resource, object.metadata.namespace.as_deref()))
    }

    fn parse(&self, object: &Object, json: &str) -> Result<Value, Problem> {
        let ApiResource { api_version, kind, .. } = &self.resource;
        let message = |_| format!("the {kind} {} exceeds the limit of 127 levels", object.key());
        let fields = serde_json::from_str(json).map_err(|error| Problem::new("InvalidObject", message(error)))?;
        let mut content = Value::Object(fields);
        // Set the type, because the items of a list response have no `apiVersion` and no `kind`.
        content["apiVersion"] = json!(api_version);
        content["kind"] = json!(kind);
        Ok(content)
    }

    async fn send(
        &self,
        verb: &str,
        request: Result<http::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> Result<String, Problem> {
        let response = async {
            self.local.request_text(request.map_err(kube::Error::BuildRequest)?).await.map_err(without_values)
        };
        let what = format!("{verb} the {}", self.resource.kind);
        common_kube::request("local cluster", &what, response).await.map_err(|error| match error.status() {
            Some(404 | 409) => Problem::transient(STALE, ""),
            _ => Problem::transient("RequestFailed", error.to_string()),
        })
    }
}

/// A merge patch that fails if the object has changed.
fn if_unchanged(object: &Object, mut patch: Value) -> Patch<Value> {
    patch["metadata"]["resourceVersion"] = object.version().into();
    Patch::Merge(patch)
}

/// Redacts an API error to its field names, because validation and admission errors quote the rejected values.
fn without_values(mut error: kube::Error) -> kube::Error {
    if let kube::Error::Api(status) = &mut error {
        let causes = status.details.iter().flat_map(|details| &details.causes);
        let fields = Vec::from_iter(causes.map(|cause| cause.field.as_str()).filter(|field| !field.is_empty()));
        status.message = if fields.is_empty() {
            format!("the API server answered {:?}", status.reason)
        } else {
            format!("missing or invalid: {}", common_text::first(&fields, fields.len() as u64, 5))
        };
    }
    error
}
