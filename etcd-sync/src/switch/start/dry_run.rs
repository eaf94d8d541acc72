//! Finds out whether a pod has passed the admission webhooks, by creating it again as a dry run.

use std::collections::BTreeMap;

use common_kube::{Cluster, Error};
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::api::{ObjectMeta, PostParams};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

/// The effect of admission on a pod that exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission {
    Unchanged,
    /// The pod has missed a webhook.
    Changed,
    /// The changes are made again at every admission, so they prove nothing.
    AlwaysChanged,
    /// A quota has no room for a second pod. The refusal hides any change.
    OverQuota,
    /// Some webhooks refuse their own result, or make it invalid.
    Refused,
}

/// The size of the change of each field, by its path.
type Changes = BTreeMap<String, usize>;

/// Admits a pod again. If that changes it, the result is admitted too, because not all webhooks are idempotent.
pub async fn admit_again(cluster: &Cluster, pod: &Pod) -> Result<Admission, Error> {
    let once = match dry_run(cluster, pod).await {
        Ok(once) => once,
        Err(error) => return refusal(error),
    };
    if comparable(&once) == comparable(pod) {
        return Ok(Admission::Unchanged);
    }
    match dry_run(cluster, &once).await {
        Ok(twice) => Ok(compare_changes([pod, &once, &twice].map(|pod| json!(comparable(pod))))),
        Err(error) => match refusal(error)? {
            // The first run has added something that no pod can have twice.
            Admission::Refused => Ok(Admission::Changed),
            other => Ok(other),
        },
    }
}

/// The namespace and the name.
pub fn title(pod: &Pod) -> String {
    format!("{}/{}", pod.namespace().unwrap_or_default(), pod.name_any())
}

async fn dry_run(cluster: &Cluster, pod: &Pod) -> Result<Pod, Error> {
    let metadata = ObjectMeta {
        generate_name: Some("etcd-sync-dry-run-".to_owned()),
        labels: pod.metadata.labels.clone(),
        annotations: pod.metadata.annotations.clone(),
        owner_references: pod.metadata.owner_references.clone(),
        ..ObjectMeta::default()
    };
    let again = Pod { metadata, spec: Some(comparable(pod)), status: None };
    let api: Api<Pod> = Api::namespaced(cluster.client(), &pod.namespace().unwrap_or_default());
    let params = PostParams { dry_run: true, field_manager: None };
    cluster.request(&format!("check the pod {}", title(pod)), api.create(&params, &again)).await
}

/// No new pod may have ephemeral containers, and the API server expands `matchLabelKeys` in the other two fields again.
fn comparable(pod: &Pod) -> PodSpec {
    let spec = pod.spec.clone().unwrap_or_default();
    PodSpec { ephemeral_containers: None, affinity: None, topology_spread_constraints: None, ..spec }
}

/// Classifies a dry run that has failed because of the pod. Other errors, such as the lack of a permission, remain.
fn refusal(error: Error) -> Result<Admission, Error> {
    match &error {
        Error::Forbidden { message, .. } if message.contains("exceeded quota") => Ok(Admission::OverQuota),
        Error::Forbidden { message, .. }
            if message.contains("forbidden") && !message.contains("cannot create resource") =>
        {
            Ok(Admission::Refused)
        }
        _ if matches!(error.status(), Some(400 | 422)) => Ok(Admission::Refused),
        _ => Err(error),
    }
}

/// A pod has missed a webhook if the first admission changes more of any field than the second one does.
fn compare_changes([before, once, twice]: [Value; 3]) -> Admission {
    let first = changes("", &before, &once);
    let second = changes("", &once, &twice);
    let is_repeated = |(path, size): (&String, &usize)| second.get(path).is_some_and(|again| again >= size);
    if first.iter().all(is_repeated) { Admission::AlwaysChanged } else { Admission::Changed }
}

/// A field that differs counts 1, and a list 1 more for each item that it gains or loses. Items are matched by name.
fn changes(path: &str, before: &Value, after: &Value) -> Changes {
    if before == after {
        return Changes::new();
    }
    let old_items = before.as_array().map(Vec::as_slice).unwrap_or_default();
    let new_items = after.as_array().map(Vec::as_slice).unwrap_or_default();
    let mut found = Changes::from([(path.to_owned(), 1 + old_items.len().abs_diff(new_items.len()))]);
    for (name, new) in after.as_object().into_iter().flatten() {
        found.extend(changes(&format!("{path}/{name}"), &before[name], new));
    }
    for old in old_items {
        if let Some(name) = old["name"].as_str()
            && let Some(new) = new_items.iter().find(|new| new["name"] == name)
        {
            found.extend(changes(&format!("{path}/{name}"), old, new));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    type Webhook = fn(&mut Value);

    fn push(list: &mut Value, item: Value) {
        let mut items = list.as_array().cloned().unwrap_or_default();
        items.push(item);
        *list = Value::Array(items);
    }

    fn add_once(list: &mut Value, name: &str) {
        if !list.as_array().into_iter().flatten().any(|item| item["name"] == name) {
            push(list, json!({"name": name}));
        }
    }

    const IDEMPOTENT: [Webhook; 3] = [
        |spec| add_once(&mut spec["containers"], "sidecar"),
        |spec| add_once(&mut spec["containers"][0]["env"], "ROLE"),
        |spec| spec["containers"][0]["securityContext"]["runAsNonRoot"] = json!(true),
    ];

    const NOT_IDEMPOTENT: [Webhook; 4] = [
        |spec| push(&mut spec["containers"][0]["args"], json!("--trace")),
        |spec| push(&mut spec["containers"][0]["env"], json!({"name": "PORT", "value": "9090"})),
        |spec| {
            let image = &mut spec["containers"][0]["image"];
            *image = json!(format!("mirror.test/{}", image.as_str().unwrap()));
        },
        |spec| {
            let name = format!("token-{}", spec["volumes"].as_array().map_or(0, Vec::len));
            push(&mut spec["volumes"], json!({"name": name}));
        },
    ];

    /// The result for a pod that has passed some of the webhooks.
    fn check(passed: &[Webhook], all: &[Webhook]) -> Admission {
        let admit = |mut spec: Value, webhooks: &[Webhook]| {
            webhooks.iter().for_each(|webhook| webhook(&mut spec));
            spec
        };
        let before = admit(json!({"containers": [{"name": "main", "image": "web"}]}), passed);
        let once = admit(before.clone(), all);
        let twice = admit(once.clone(), all);
        compare_changes([before, once, twice])
    }

    #[test]
    fn webhook_that_is_not_idempotent_neither_fakes_nor_hides_a_missed_one() {
        for injector in IDEMPOTENT {
            assert_eq!(check(&[], &[injector]), Admission::Changed);
            for repeater in NOT_IDEMPOTENT {
                let both = [injector, repeater];
                assert_eq!(check(&both, &both), Admission::AlwaysChanged);
                assert_eq!(check(&[repeater], &both), Admission::Changed);
            }
        }
    }
}
