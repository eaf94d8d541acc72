//! Asks an API server which of the rights of a standby's user it grants.

use common_kube::{Cluster, Error};
use futures_util::future::try_join_all;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec};
use kube::Api;
use kube::api::PostParams;

/// A permission that the synchronizer, a drill or a switch uses on the standby: its description, verb, resource and
/// namespace. An empty namespace means all.
struct Right(&'static str, &'static str, &'static str, &'static str);

const RIGHTS: [Right; 5] = [
    Right("list all resources", "list", "*", ""),
    Right("delete pods in kube-system", "delete", "pods", "kube-system"),
    Right("delete pods in cpaas-system", "delete", "pods", "cpaas-system"),
    Right("run commands in pods", "create", "pods/exec", "cpaas-system"),
    Right("create Secrets in kube-system", "create", "secrets", "kube-system"),
];

/// Describes each right that the cluster's user has. A review stores nothing.
pub async fn granted(cluster: &Cluster) -> Result<Vec<&'static str>, Error> {
    let answers = try_join_all(RIGHTS.iter().map(|right| is_granted(cluster, right))).await?;
    let granted = RIGHTS.iter().zip(answers).filter(|(_, is_granted)| *is_granted);
    Ok(granted.map(|(Right(description, ..), _)| *description).collect())
}

async fn is_granted(cluster: &Cluster, &Right(_, verb, resource, namespace): &Right) -> Result<bool, Error> {
    let group = if resource == "*" { "*" } else { "" };
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let attributes = ResourceAttributes {
        verb: Some(verb.to_owned()),
        group: Some(group.to_owned()),
        resource: Some(resource.to_owned()),
        subresource: Some(subresource.to_owned()),
        namespace: Some(namespace.to_owned()),
        ..ResourceAttributes::default()
    };
    let spec = SelfSubjectAccessReviewSpec { resource_attributes: Some(attributes), ..Default::default() };
    let review = SelfSubjectAccessReview { spec, ..Default::default() };
    let reviews: Api<SelfSubjectAccessReview> = Api::all(cluster.client());
    match cluster.request("review the user's rights", reviews.create(&PostParams::default(), &review)).await {
        Ok(review) => Ok(review.status.is_some_and(|status| status.allowed)),
        // Every authenticated user may ask.
        Err(Error::Forbidden { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
