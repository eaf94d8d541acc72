//! The step `activate`: activates the waiting objects, and lets the pods and the controllers start.

use anyhow::{Context as _, Result};
use common_kms::Encryption;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::journal::StepOutcome;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::ledgers::waiting_keys;
use etcd_sync_pair::record::links::others;

use crate::switch::Context;

pub async fn activate(context: &Context<'_>) -> Result<StepOutcome> {
    let Context { pair, encryption, .. } = context;
    context.promoted.notify_one();
    let done = context.become_primary().activate().await?;
    context.activated.notify_one();
    let left =
        other_links_to_activate(pair, encryption).await.context("the waiting objects of other pairs cannot be read")?;
    let details = done.details(left.clone());
    if !left.is_empty() {
        let links = left.join(", ");
        let message = format!(
            "{done}; other pairs also have waiting objects or holds ({links}). For each pair, run `etcd-sync activate` with \
             its --link and scope"
        );
        return Ok(StepOutcome::warned(details, message));
    }
    Ok(if done.is_empty() {
        StepOutcome::skipped(details, "no waiting objects")
    } else if done.is_complete() {
        StepOutcome::done(details, done.to_string())
    } else {
        StepOutcome::warned(details, done.to_string())
    })
}

/// The cluster's other links that have waiting objects or guards. A promotion applies to all links.
async fn other_links_to_activate(pair: &Pair, encryption: &Encryption) -> Result<Vec<String>> {
    let mut left = Vec::new();
    for link in others(&pair.standby, &pair.keys).await? {
        let keys = &StateKeys::new(&link.name);
        let has_guards = !Guards::of_link(&pair.standby, &link, encryption).read().await?.is_empty();
        if has_guards || !waiting_keys(&pair.standby, keys).await?.is_empty() {
            left.push(link.name);
        }
    }
    Ok(left)
}
