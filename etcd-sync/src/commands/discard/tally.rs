//! Collects a discard's plan from the keys of both clusters.

use anyhow::Result;
use bytes::Bytes;
use etcd_sync_core::link::waiting::{WAITING_KEYS_MAX, WaitUntil, kind_of};
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;

use super::plan::DiscardPlan;
use crate::commands::rejoin::context::Rejoin;
use crate::commands::rejoin::differences::ClassifiedKey;
use crate::commands::rejoin::plan::{Divergence, KeyClass};
use crate::commands::rejoin::state::RejoinState;

/// The result of one comparison.
pub struct PlanBuilder {
    scope: Scope,
    pub plan: DiscardPlan,
    /// The live objects that must wait again, up to the limit of waiting keys.
    pub to_wait: Vec<Bytes>,
}

impl PlanBuilder {
    pub async fn new(shared: &Rejoin<'_>, state: &RejoinState, divergence: Divergence) -> Result<Self> {
        let plan = DiscardPlan::new(shared.empty_plan(state, divergence).await?);
        Ok(PlanBuilder { scope: state.rules.apply(&shared.config.scope), plan, to_wait: Vec::new() })
    }

    pub fn add(&mut self, ClassifiedKey { class, key, old, new_revision, is_superseded, .. }: &ClassifiedKey) {
        self.plan.add(key, *class, old.as_ref().map(|kv| kv.mod_revision), (*new_revision).map(PrimaryRevision::get));
        self.plan.differences.superseded += u64::from(*is_superseded);
        let is_live =
            old.is_some() && !matches!(class, KeyClass::KeptLocal | KeyClass::NeverActivated | KeyClass::Dependent);
        // Leave claims and webhooks to the copy, because their values decide whether they wait.
        if is_live
            && kind_of(&self.scope, key)
                .is_some_and(|kind| matches!(kind.until, WaitUntil::Promotion | WaitUntil::Deferred))
        {
            self.plan.objects_to_defer += 1;
            if self.to_wait.len() < WAITING_KEYS_MAX {
                self.to_wait.push(Bytes::copy_from_slice(key));
            }
        }
    }
}
