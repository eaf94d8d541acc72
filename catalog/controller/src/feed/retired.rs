//! Keeps the history of resources that are still selected, but that the cluster no longer serves.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start};
use tokio::time::Instant;

use super::resource::Context;
use super::stop::Stop;

/// Maximum number of retired resources per cluster. Resources above the limit lose their history.
const RETIRED_MAX: usize = 1_000;
/// The time between two checks whether a resource's history has expired.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The resources whose objects were recorded as deleted, each with the time of its last check.
#[derive(Default)]
pub struct Retired(BTreeMap<GroupResource, Instant>);

impl Retired {
    /// Records the remaining objects of these resources as deleted, and forgets each resource that has no history.
    pub async fn update(&mut self, context: &Context<'_>, resources: Vec<GroupResource>) -> Result<(), Stop> {
        let mut before = std::mem::take(&mut self.0);
        let (known, new): (Vec<_>, Vec<_>) = resources.into_iter().partition(|resource| before.contains_key(resource));
        for resource in known.into_iter().chain(new) {
            if let Some(checked) = before.remove(&resource).filter(|checked| checked.elapsed() < CHECK_INTERVAL) {
                self.0.insert(resource, checked);
                continue;
            }
            context.writer.remove_objects(&resource).await?;
            if self.0.len() < RETIRED_MAX && has_history(context, &resource).await? {
                self.0.insert(resource, Instant::now());
            } else {
                context.writer.forget(&resource).await?;
            }
        }
        Ok(())
    }
}

/// Whether the resource still has history. Checking for deleted objects suffices, because they are trimmed last.
async fn has_history(context: &Context<'_>, resource: &GroupResource) -> Result<bool, Stop> {
    let resources = vec![resource.clone()];
    let clusters = vec![context.name.to_owned()];
    let query = Query { resources, clusters, removed: true, ..Query::default() };
    Ok(!context.shared.store.page(&query, &Start::First, 1).await?.rows.is_empty())
}
