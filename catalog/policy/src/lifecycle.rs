//! Reconciles one PediaClusterLifecycle and its PediaCluster.

use std::sync::Arc;

use common_text::names::is_dns_subdomain;
use kube::Resource;
use serde_json::{Value, json};
use tracing::info;

use crate::api::{Key, PolicySpec};
use crate::inputs::Inputs;
use crate::object::Object;
use crate::output::{self, Cluster};
use crate::plan::DesiredLifecycle;
use crate::resources::Resources;
use crate::status::{self, Problem, STALE};
use crate::templates::Templates;
use crate::watches::{Cache, Watch};

/// The label that excludes an object from replication. Objects created from a labeled source inherit it.
const CLUSTER_LOCAL: &str = "fleet.etcd-sync.io/cluster-local";
/// The annotation of a lifecycle with the [`Resources::cluster_uid`] of the cluster that last had its source.
pub const SOURCE_CLUSTER: &str = "catalog.etcd-sync.io/source-cluster";
const DATA_BYTES_MAX: usize = 4 << 20;

/// A valid policy with its watches.
pub struct Policy<'a> {
    pub object: &'a Object,
    pub policies: &'a Cache,
    pub spec: &'a PolicySpec,
    pub templates: &'a Templates,
    pub resources: &'a Resources,
}

/// The result of a reconciliation.
pub struct Outcome {
    pub inputs: Inputs,
    /// An error to report in the policy's status, because the PediaClusterLifecycle cannot show it.
    pub problem: Option<Problem>,
    pub needs_retry: bool,
}

/// Creates or updates the PediaClusterLifecycle. Once the cached lifecycle is up to date, does the same for the
/// PediaCluster.
pub async fn reconcile(policy: &Policy<'_>, name: &str, wanted: &DesiredLifecycle) -> Outcome {
    let key = Key::named(name);
    let inputs = Inputs::default();
    let mut step = Step { policy, key, wanted, inputs, references: Vec::new(), needs_retry: false };
    let problem = step.run().await.err();
    let needs_retry = step.needs_retry || problem.as_ref().is_some_and(|problem| problem.is_transient);
    Outcome { inputs: step.inputs, problem, needs_retry }
}

/// Deletes a lifecycle, and first its PediaCluster, so that the feed does not wait for the garbage collector.
pub async fn delete(resources: &Resources, lifecycle: &Object) -> Result<(), Problem> {
    if let Some(cluster) = resources.clusters.get(&lifecycle.key()).filter(|cluster| cluster.is_owned_by(lifecycle)) {
        resources.clusters.client.delete(&cluster).await?;
        info!(cluster = %cluster.key(), "deleted a PediaCluster that no source needs");
    }
    resources.lifecycles.client.delete(lifecycle).await
}

struct Step<'a> {
    policy: &'a Policy<'a>,
    key: Key,
    wanted: &'a DesiredLifecycle,
    inputs: Inputs,
    /// The references that were found.
    references: Vec<Value>,
    needs_retry: bool,
}

impl Step<'_> {
    async fn run(&mut self) -> Result<(), Problem> {
        let Resources { sources, lifecycles, clusters, .. } = self.policy.resources;
        let Some(source) = self.inputs.read(sources, &self.wanted.source) else { return Ok(()) };
        let Some((lifecycle, content)) = self.ensure_lifecycle(&source).await? else { return Ok(()) };
        let cluster = self.inputs.read(clusters, &self.key);
        let result = self.ensure_cluster(&lifecycle, &source, cluster.as_deref()).await;
        match &result {
            Err(problem) if problem.reason == STALE => return result,
            Err(problem) => self.needs_retry = problem.is_transient,
            Ok(()) => {}
        }
        let conditions = match result {
            Err(problem) if !cluster.is_some_and(|it| it.is_owned_by(&lifecycle)) => vec![("Created", Err(problem))],
            _ => vec![("Created", Ok("PediaClusterCreated")), ("Updating", result.map(|()| "PediaClusterUpdated"))],
        };
        let status = json!({"conditions": status::conditions(&content, &conditions), "references": self.references});
        if status != content["status"] {
            lifecycles.client.write_status(&lifecycle, status).await?;
        }
        Ok(())
    }

    /// Creates, adopts or updates the lifecycle. Returns it with its content only if it was already up to date.
    async fn ensure_lifecycle(&mut self, source: &Object) -> Result<Option<(Arc<Object>, Value)>, Problem> {
        let Policy { object: policy, policies, resources: Resources { sources, lifecycles, .. }, .. } = *self.policy;
        let spec = self.lifecycle_spec();
        let owners = [policy.controller_owner_ref(&policies.client.resource)];
        let annotations = json!({SOURCE_CLUSTER: self.policy.resources.cluster_uid});
        let Some(lifecycle) = self.inputs.read(lifecycles, &self.key) else {
            let metadata = json!({"ownerReferences": owners, "annotations": annotations});
            let metadata = self.metadata(metadata, &sources.client.load(source).await?);
            return lifecycles.client.create(metadata, spec).await.map(|()| None);
        };
        let content = lifecycles.client.load(&lifecycle).await?;
        if lifecycle.is_terminating {
            Ok(None)
        } else if !lifecycle.is_owned_by(policy) {
            let is_same = |field: &&str| content["spec"]["source"][field] == spec["source"][field];
            if lifecycle.metadata.owner_references.is_some() || !["resource", "namespace", "name"].iter().all(is_same) {
                return Err(self.conflict("PediaClusterLifecycle"));
            }
            // A policy that is being deleted must not adopt its own orphans. Fetch the policy from the API server,
            // because the cache may not show the deletion yet.
            if policies.client.fetch(policy).await?["metadata"]["deletionTimestamp"].is_null() {
                lifecycles.client.patch(&lifecycle, json!({"metadata": {"ownerReferences": owners}})).await?;
            }
            Ok(None)
        } else if content["spec"] != spec
            || content["metadata"]["annotations"][SOURCE_CLUSTER] != annotations[SOURCE_CLUSTER]
        {
            let patch = json!({"metadata": {"annotations": annotations}, "spec": spec});
            lifecycles.client.patch(&lifecycle, patch).await.map(|()| None)
        } else {
            Ok(Some((lifecycle, content)))
        }
    }

    async fn ensure_cluster(
        &mut self,
        owner: &Object,
        source: &Object,
        current: Option<&Object>,
    ) -> Result<(), Problem> {
        let Policy { templates, resources: Resources { lifecycles, clusters, .. }, .. } = *self.policy;
        if let Some(refusal) = &self.wanted.refusal {
            return Err(refusal.clone());
        }
        if current.is_some_and(|current| !current.is_owned_by(owner)) {
            return Err(self.conflict("PediaCluster"));
        }
        let data = self.read_data(source).await?;
        if current.is_none() && !templates.creation_condition.is_true(&data).await? {
            return Err(Problem::new("WaitCreationCondition", "spec.creationCondition does not render as true"));
        }
        let mut cluster = templates.cluster.render(&data, Cluster::parse).await?;
        if let Some(current) = current {
            if let Some(patch) = cluster.patch(&clusters.client.load(current).await?) {
                clusters.client.patch(current, patch).await?;
                info!(cluster = %self.key, "updated the address or credentials of a PediaCluster");
            }
        } else {
            cluster.metadata["ownerReferences"] = json!([owner.controller_owner_ref(&lifecycles.client.resource)]);
            clusters.client.create(self.metadata(cluster.metadata, &data["source"]), cluster.spec).await?;
            info!(cluster = %self.key, policy = %self.policy.object.key(), "created a PediaCluster");
        }
        Ok(())
    }

    /// Reads the source and the references. The templates of a reference see those before it.
    async fn read_data(&mut self, source: &Object) -> Result<Arc<Value>, Problem> {
        let Policy { spec, templates, resources, .. } = *self.policy;
        let content = resources.sources.client.load(source).await?;
        let mut data = Arc::new(json!({"source": content, "references": {}}));
        let mut bytes = source.bytes;
        for (index, reference) in spec.references.iter().enumerate() {
            let (namespace, name) = &templates.references[index];
            let watch = &resources.references[index];
            let key = Key {
                namespace: namespace.render(&data, output::reference).await?,
                name: name.render(&data, output::reference).await?,
            };
            let object = self.inputs.read(watch, &key).ok_or_else(|| not_found(index, watch, &key))?;
            self.references.push(identify(watch, &key));
            bytes += object.bytes;
            if bytes > DATA_BYTES_MAX {
                return Err(Problem::new("InvalidObject", "the source and its references exceed the limit of 4 MiB"));
            }
            Arc::make_mut(&mut data)["references"][&reference.key] = watch.client.load(&object).await?;
        }
        Ok(data)
    }

    fn lifecycle_spec(&self) -> Value {
        let Policy { spec, resources, .. } = *self.policy;
        let references = spec.references.iter().zip(&resources.references).map(|(reference, watch)| {
            let resource = &watch.client.resource;
            json!({
                "key": reference.key, "group": resource.group, "version": resource.version, "resource": resource.plural,
                "namespaceTemplate": reference.namespace_template, "nameTemplate": reference.name_template,
            })
        });
        json!({
            "source": identify(&resources.sources, &self.wanted.source), "references": Vec::from_iter(references),
            "template": spec.template, "creationCondition": spec.creation_condition,
        })
    }

    fn metadata(&self, mut metadata: Value, source: &Value) -> Value {
        metadata["name"] = json!(self.key.name);
        if source["metadata"]["labels"][CLUSTER_LOCAL] == "true" {
            metadata["labels"][CLUSTER_LOCAL] = json!("true");
        }
        metadata
    }

    fn conflict(&self, kind: &str) -> Problem {
        let message = format!("the {kind} {} was not made by this policy. Delete it, or change nameTemplate", self.key);
        Problem::new("NameConflict", message)
    }
}

fn identify(watch: &Watch, key: &Key) -> Value {
    let resource = &watch.client.resource;
    json!({
        "group": resource.group, "version": resource.version, "resource": resource.plural,
        "namespace": key.namespace, "name": key.name,
    })
}

fn not_found(index: usize, watch: &Watch, key: &Key) -> Problem {
    let kind = &watch.client.resource.kind;
    // Show the rendered name only if it is a valid DNS name. Anything else could be a credential from the wrong field.
    let message = if is_dns_subdomain(&key.name) && (key.namespace.is_empty() || is_dns_subdomain(&key.namespace)) {
        format!("waiting for the {kind} {key}")
    } else {
        format!("the name of the {kind} is empty or invalid")
    };
    Problem::new("ReferenceResourceNotFound", format!("spec.references[{index}]: {message}"))
}
