//! Asks an API server which of the rights of a standby's user it grants.

use common_kube::{Cluster, Error};
use futures_util::future::try_join_all;
use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec};
use kube::Api;
use kube::api::PostParams;

/// A permission that the synchronizer, a drill or a switch uses on the standby.
struct Right {
    description: &'static str,
    verb: &'static str,
    group: &'static str,
    resource: &'static str,
    subresource: &'static str,
    /// Empty for all namespaces.
    namespace: &'static str,
}

const DELETE_PODS: Right = Right {
    description: "delete pods in kube-system",
    verb: "delete",
    group: "",
    resource: "pods",
    subresource: "",
    namespace: "kube-system",
};

const RIGHTS: [Right; 5] = [
    Right {
        description: "list all resources",
        verb: "list",
        group: "*",
        resource: "*",
        subresource: "",
        namespace: "",
    },
    DELETE_PODS,
    Right { description: "delete pods in cpaas-system", namespace: "cpaas-system", ..DELETE_PODS },
    Right {
        description: "run commands in pods",
        verb: "create",
        subresource: "exec",
        namespace: "cpaas-system",
        ..DELETE_PODS
    },
    Right { description: "create Secrets in kube-system", verb: "create", resource: "secrets", ..DELETE_PODS },
];

/// Describes each right that the cluster's user has. A review stores nothing.
pub async fn granted(cluster: &Cluster) -> Result<Vec<&'static str>, Error> {
    let answers = try_join_all(RIGHTS.iter().map(|right| is_granted(cluster, right))).await?;
    let granted = RIGHTS.iter().zip(answers).filter(|(_, is_granted)| *is_granted);
    Ok(granted.map(|(right, _)| right.description).collect())
}

async fn is_granted(cluster: &Cluster, right: &Right) -> Result<bool, Error> {
    let attributes = ResourceAttributes {
        verb: Some(right.verb.to_owned()),
        group: Some(right.group.to_owned()),
        resource: Some(right.resource.to_owned()),
        subresource: Some(right.subresource.to_owned()),
        namespace: Some(right.namespace.to_owned()),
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
