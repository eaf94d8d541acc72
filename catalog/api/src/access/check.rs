//! Decides which resources a user may read in one cluster.

use std::collections::{BTreeSet, VecDeque};

use common_apiserver::auth::Permission;
use common_apiserver::status::{Result, Status};
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::kind::GroupResource;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::OnceCell;

use super::{AccessRequest, Decision};
use crate::context::Context;
use crate::database::Reader;
use crate::route::cluster_permission;

/// Maximum number of reviews that one request has in flight.
const REVIEWS_AT_ONCE: usize = 8;

/// Authorizes one request for one cluster.
pub struct Check<'a> {
    pub context: &'a Context<'a>,
    pub reader: &'a Reader,
    pub feeds: &'a [Feed],
    pub feed: &'a Feed,
    pub wanted: AccessRequest<'a>,
}

/// The result for the resources that were checked.
#[derive(Default)]
pub struct Allowed {
    pub resources: BTreeSet<GroupResource>,
    /// The denied resource that sorts first, with its error. It does not depend on the order of the checks.
    pub refusal: Option<(GroupResource, Status)>,
}

/// The cached result of [`Check::namespace_mismatch`].
type NamespaceMismatch = OnceCell<Option<&'static str>>;

impl Check<'_> {
    /// Authorizes the requested resources. If `present` is set, resources outside it are checked only until at least
    /// one resource is allowed and one is denied. The response status and warning depend only on those two facts, so
    /// they do not reveal which resources have rows.
    pub async fn run(&self, present: Option<&BTreeSet<GroupResource>>) -> Result<Decision<Allowed>> {
        let Check { context, feed, wanted, .. } = *self;
        let allow_all = || Allowed { resources: wanted.resources.iter().cloned().collect(), refusal: None };
        if feed.source == Source::Kubernetes {
            let permission = cluster_permission(&feed.cluster);
            let allowed = context.is_allowed_using_rules(&permission).await?;
            return Ok(if allowed { Ok(allow_all()) } else { Err(permission.refusal(&context.user, "")) });
        }
        if !super::requires_object_permissions(context) {
            return Ok(Ok(allow_all()));
        }
        let cached_mismatch = NamespaceMismatch::new();
        if wanted.events {
            let events = AccessRequest { verb: "list", subresource: "", name: "", ..wanted };
            if let Err(refusal) =
                self.authorize_resource(&GroupResource::new("", "events"), events, &cached_mismatch).await?
            {
                return Ok(Err(refusal));
            }
        }
        let is_present = |resource: &&GroupResource| present.is_none_or(|present| present.contains(*resource));
        let (resources_with_rows, absent): (Vec<_>, Vec<_>) = wanted.resources.iter().partition(is_present);
        let mut allowed = Allowed::default();
        let mut absent = VecDeque::from(absent);
        self.add(&mut allowed, &resources_with_rows, &cached_mismatch).await?;
        let mut batch = 1;
        while !absent.is_empty() && (allowed.resources.is_empty() || allowed.refusal.is_none()) {
            // Look for an allowed resource from the front of the list, and for a denied one from the back. The core
            // group comes first, and tenants usually have a permission there.
            let next = |_| if allowed.resources.is_empty() { absent.pop_front() } else { absent.pop_back() };
            let resources = Vec::from_iter((0..batch).filter_map(next));
            self.add(&mut allowed, &resources, &cached_mismatch).await?;
            batch = REVIEWS_AT_ONCE.min(2 * batch);
        }
        Ok(match allowed.refusal {
            Some((_, refusal)) if allowed.resources.is_empty() => Err(refusal),
            _ => Ok(allowed),
        })
    }

    async fn add(
        &self,
        allowed: &mut Allowed,
        resources: &[&GroupResource],
        cached_mismatch: &NamespaceMismatch,
    ) -> Result<()> {
        let decisions: Vec<_> =
            resources.iter().map(|one| self.authorize_resource(one, self.wanted, cached_mismatch)).collect();
        let decisions: Vec<_> = stream::iter(decisions).buffered(REVIEWS_AT_ONCE).try_collect().await?;
        for (&resource, decision) in resources.iter().zip(decisions) {
            match decision {
                Ok(()) => drop(allowed.resources.insert(resource.clone())),
                Err(_) if allowed.refusal.as_ref().is_some_and(|(first, _)| first < resource) => {}
                Err(status) => allowed.refusal = Some((resource.clone(), status)),
            }
        }
        Ok(())
    }

    /// Authorizes the request for one resource type.
    async fn authorize_resource(
        &self,
        resource: &GroupResource,
        wanted: AccessRequest<'_>,
        cached_mismatch: &NamespaceMismatch,
    ) -> Result<Decision<()>> {
        let user = &self.context.user;
        let permission = |namespace: &str| Permission::Resource {
            verb: wanted.verb,
            group: resource.group.clone(),
            resource: resource.resource.clone(),
            subresource: wanted.subresource.to_owned(),
            namespace: namespace.to_owned(),
            name: wanted.name.to_owned(),
        };
        let cluster_wide_permission = permission("");
        // For a single namespace, skip the cluster-wide review, because the namespaced review usually suffices.
        if wanted.namespaces.len() != 1 && self.is_allowed(&cluster_wide_permission).await? {
            return Ok(Ok(()));
        }
        if wanted.namespaces.is_empty() {
            return Ok(Err(cluster_wide_permission.refusal(user, "")));
        }
        for permission in wanted.namespaces.iter().map(|namespace| permission(namespace)) {
            if !self.is_allowed(&permission).await? {
                return Ok(Err(permission.refusal(user, "")));
            }
        }
        Ok(match cached_mismatch.get_or_try_init(|| self.namespace_mismatch()).await? {
            Some(reason) if !self.is_allowed(&cluster_wide_permission).await? => {
                Err(cluster_wide_permission.refusal(user, &format!(", which is required {reason}")))
            }
            _ => Ok(()),
        })
    }

    async fn is_allowed(&self, permission: &Permission) -> Result<bool> {
        if self.wanted.has_many_resources() {
            self.context.is_allowed_using_rules(permission).await
        } else {
            self.context.is_allowed(permission).await
        }
    }
}
