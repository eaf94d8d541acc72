//! Deletes the objects that a Description no longer lists.

use etcd_sync_fleet_api::apps::{Description, DescriptionPhase, Feed};
use etcd_sync_fleet_core::distribution::deploy::deletion::{Holder, Step};
use etcd_sync_fleet_core::distribution::deploy::objects::stage;

use crate::child::Child;
use crate::error::{Error, Result};
use crate::heir::Heir;
use crate::parent::Parent;
use crate::removal::{self, Forbidden, Remover, holders, replacements};

/// Deletes one stage after the other. Afterwards, `removed` has the objects that are neither gone nor kept.
pub(super) async fn prune(
    parent: &Parent,
    child: &Child,
    description: &Description,
    removed: &mut Vec<Feed>,
) -> Result<()> {
    let mut remover = Remover::new(parent, child, description);
    let status = description.status.clone().unwrap_or_default();
    let unready_replacement = replacements::first_unready(child, &status.replacements).await?;
    while let Some(last) = removed.iter().map(stage).max() {
        let objects = Vec::from_iter(removed.iter().filter(|object| stage(object) == last).cloned());
        let holder = Holder {
            removed: removed.clone(),
            unready_replacement: unready_replacement.clone(),
            ..holders::of_description(description)
        };
        let review = remover.review(Step::Prune, holder, &objects).await?;
        remover.report(&review.kept).await;
        removed.retain(|object| !review.kept.iter().any(|(kept, _)| kept == object));
        removal::delete(child, &review.deleted).await?;
        if !description.spec.uninstall && review.waits_only_for_new_version() {
            removed.retain(|object| !review.deleted.iter().any(|found| found.live.id == *object));
            let is_reported = status.phase == Some(DescriptionPhase::Success)
                && description.metadata.generation == Some(status.observed_generation);
            if !is_reported {
                remover.report(&review.waiting).await;
            }
            return Ok(());
        }
        review.require_no_wait()?;
        removed.retain(|object| stage(object) != last);
    }
    Ok(())
}

/// Returns the objects in `untracked` that a Description in this dedicated namespace created.
///
/// Another Description may have kept them because this Description listed them, and this Description then failed before
/// it tracked them. The cause of that failure, such as a missing permission, must not block the uninstallation.
pub(super) async fn find_owned_untracked_objects(
    parent: &Parent,
    child: &Child,
    heir: &Heir<'_>,
    untracked: &[Feed],
) -> Result<Vec<Feed>> {
    let found = match removal::find(child, untracked, Forbidden::Skip).await {
        Err(error @ Error::Unavailable(_)) => return Err(error),
        found => found.unwrap_or_default().into_iter().map(|found| found.live),
    };
    let mut owned = Vec::new();
    for mut live in found {
        if heir.adopt(&mut live).await? || live.is_created_by(&parent.namespace) {
            owned.push(live.id);
        }
    }
    Ok(owned)
}
