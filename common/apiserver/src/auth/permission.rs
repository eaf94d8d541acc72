//! The actions that a user needs permission for. No I/O.

use k8s_openapi::api::authorization::v1::{NonResourceAttributes, ResourceAttributes, SubjectAccessReviewSpec};

use super::user::User;
use crate::status::{Status, quoted};

/// An action in the terms of a SubjectAccessReview.
#[derive(Clone, Debug)]
pub enum Permission {
    /// `get` on a URL that is not a resource.
    Url(String),
    /// A verb on a resource. Empty parts are absent.
    Resource {
        /// `get` or `list`.
        verb: &'static str,
        /// The API group.
        group: String,
        /// The resource.
        resource: String,
        /// The subresource.
        subresource: String,
        /// The namespace; empty for all namespaces.
        namespace: String,
        /// The object's name.
        name: String,
    },
}

impl Permission {
    /// The question whether a user has this permission.
    pub(super) fn review(&self, user: &User) -> SubjectAccessReviewSpec {
        let given = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        let mut spec = SubjectAccessReviewSpec {
            user: Some(user.name.clone()),
            uid: given(&user.uid),
            groups: Some(user.groups.clone()),
            extra: Some(user.extra.clone()),
            ..SubjectAccessReviewSpec::default()
        };
        match self {
            Permission::Url(path) => {
                spec.non_resource_attributes = Some(NonResourceAttributes { path: given(path), verb: given("get") });
            }
            Permission::Resource { verb, group, resource, subresource, namespace, name } => {
                spec.resource_attributes = Some(ResourceAttributes {
                    verb: given(verb),
                    group: given(group),
                    resource: given(resource),
                    subresource: given(subresource),
                    namespace: given(namespace),
                    name: given(name),
                    ..ResourceAttributes::default()
                });
            }
        }
        spec
    }

    /// The 403 response for a user without this permission. `reason` continues its message.
    pub fn refusal(&self, user: &User, reason: &str) -> Status {
        let action = match self {
            Permission::Url(path) => format!("get path {}", quoted(path)),
            Permission::Resource { verb, group, resource, subresource, namespace, name } => {
                let path = format!("{resource}/{subresource}");
                let name = if name.is_empty() { String::new() } else { format!(" named {}", quoted(name)) };
                let scope = match namespace.is_empty() {
                    true => "at the cluster scope".to_owned(),
                    false => format!("in the namespace {}", quoted(namespace)),
                };
                let (path, group) = (quoted(path.trim_end_matches('/')), quoted(group));
                format!("{verb} resource {path}{name} in API group {group} {scope}")
            }
        };
        Status::forbidden(format!("User {} cannot {action}{reason}", quoted(&user.name)))
    }
}
