//! Checks the brake's limits.

use bytes::Bytes;
use etcd_sync_core::etcd::kv::{KeyRange, printable};
use etcd_sync_core::link::approval::{BrakeTrigger, Evidence, Group};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;

use super::Brake;
use crate::brake::{BrakeLimits, WINDOW_MS};
use crate::losses::LossPolicy;
use crate::shared::Shared;
use crate::standby::StandbyState;
use crate::{Ended, SessionRefusal};

impl Brake {
    /// Compares the counts with the limits, and reads the standby if more data is needed.
    pub(super) fn check_limits(&mut self, shared: &mut Shared) -> Result<(), Ended> {
        self.needs_check = false;
        self.counted.window.expire(shared.ctx.now.ms, &shared.ctx.scope);
        self.count_next_container(&shared.ctx.scope, &shared.standby.waiting);
        self.check_key_count(&shared.loss_policy())?;
        // Check the total limit before the limits of single resources, because its evidence lists the deletions of
        // all resources.
        if self.size.pending_reads == 0 {
            self.search_survivors(&shared.loss_policy());
        }
        self.send_queries(&shared.ctx, &mut shared.out);
        Ok(())
    }

    fn check_key_count(&mut self, policy: &LossPolicy<'_>) -> Result<(), Ended> {
        let BrakeLimits { keys, percent, .. } = policy.ctx.config.brake;
        let lost = self.counted.window.lost();
        if keys == 0 || lost <= keys {
            return Ok(());
        }
        let is_known = self.size.at_ms.is_some_and(|at_ms| policy.ctx.now.ms < at_ms + WINDOW_MS);
        if percent > 0 && !is_known {
            self.read_size(&policy.ctx.scope);
            return Ok(());
        }
        let limit = keys.max(if percent > 0 { self.size.keys * percent / 100 } else { 0 });
        if lost <= limit {
            return Ok(());
        }
        Err(self.stop(policy, BrakeTrigger::KeyCount { keys: lost, limit }, None))
    }

    /// Searches for a remaining object in each resource that has lost many.
    fn search_survivors(&mut self, policy: &LossPolicy<'_>) {
        let keys_min = policy.ctx.config.brake.resource_keys;
        if keys_min == 0 {
            return;
        }
        let all = self.counted.window.directories();
        let many = all.filter(|(directory, lost)| *lost >= keys_min && !is_turnover(&policy.ctx.scope, directory));
        let many: Vec<Bytes> = many.map(|(directory, _)| directory.clone()).collect();
        for directory in many {
            let directory_range = KeyRange::prefix(&directory);
            if policy.standby.waiting.within(&directory_range).any(|(key, _)| self.is_survivor(policy, key, |_| false))
            {
                continue;
            }
            let survivor = self.survivors.get(&directory);
            if !survivor.is_some_and(|key| self.is_survivor(policy, key, |_| false))
                && !self.searched.contains(&directory)
            {
                self.read_remaining(directory);
            }
        }
    }

    /// Engages the brake for a resource that has no object left.
    pub(super) fn check_emptied_resource(&mut self, policy: &LossPolicy<'_>, directory: &Bytes) -> Result<(), Ended> {
        let lost = self.counted.window.directories().find(|(other, _)| *other == directory).map_or(0, |(_, lost)| lost);
        // Deletions may have left the window, or objects may have been recreated, during the search.
        if lost < policy.ctx.config.brake.resource_keys {
            return Ok(());
        }
        let whole_resource_trigger = |resource| BrakeTrigger::WholeResource { resource, keys: lost };
        let trigger = match policy.ctx.scope.split(directory) {
            Some(_) => {
                whole_resource_trigger(Group::of(&policy.ctx.scope, &[directory, &b"in/any"[..]].concat()).resource)
            }
            None if directory.is_empty() => whole_resource_trigger("keys".to_owned()),
            None => BrakeTrigger::WholePrefix { prefix: printable(directory), keys: lost },
        };
        Err(self.stop(policy, trigger, Some(directory)))
    }

    /// Engages the brake for the deletion of a CRD that has objects.
    pub(super) fn stop_for_crd(&mut self, policy: &LossPolicy<'_>, crd: &[u8], objects: u64) -> Ended {
        let name = policy.ctx.scope.object_key(crd).map_or("", |key| key.name);
        self.stop(policy, BrakeTrigger::Crd { name: name.to_owned(), objects }, None)
    }

    fn stop(&mut self, policy: &LossPolicy<'_>, trigger: BrakeTrigger, directory: Option<&Bytes>) -> Ended {
        let (losses, applied) =
            self.counted.window.losses(&policy.ctx.scope, first_unapplied_revision(policy.standby), directory);
        let evidence = Evidence::Brake { trigger, applied: (applied > 0).then_some(applied) };
        let refusal = SessionRefusal::Brake { evidence, losses: Box::new(losses) };
        self.counted.stopped = Some(refusal.clone());
        Ended::Refused(refusal)
    }
}

/// The first revision of the primary that is not applied as a whole.
pub(super) fn first_unapplied_revision(standby: &StandbyState) -> PrimaryRevision {
    standby.checkpoint.applied() + 1
}

fn is_turnover(scope: &Scope, directory: &[u8]) -> bool {
    scope
        .split(directory)
        .is_some_and(|(_, resource)| scope.profiles().has_turnover(resource.strip_suffix(b"/").unwrap_or(resource)))
}
