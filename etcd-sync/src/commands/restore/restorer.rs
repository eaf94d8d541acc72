//! Decides about each saved key, and writes it inside the fence of `restore`.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use anyhow::{Context, Result};
use common_etcd::Error;
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::families;
use etcd_sync_pair::cluster::space::{SpaceBudget, SpaceEstimate, growth};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::write_back::{Collected, Fence, Sent, Write, WriteOutcome, Writer, put_if_unchanged};
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use super::plan::{RestoreTally, State, check_role, fenced};
use super::source::Source;
use crate::output::{refuse, show};
use crate::write_back::Selection;
use crate::write_back::plan::{Candidate, Options, PrimaryFacts, WriteBackPlan};
use crate::write_back::primary::PrimaryLookup;
use crate::write_back::target::Primary;

/// Reads in flight.
const READS_AT_ONCE: usize = 128;

pub(super) struct Restorer<'a> {
    pub pair: &'a Pair,
    pub source: &'a Source,
    pub primary: &'a PrimaryLookup<'a>,
    pub scope: &'a Scope,
    pub encryption: &'a Encryption,
    pub allow_unproved_encryption: bool,
    pub space: SpaceBudget<'a>,
    /// The planned action or the result for each item.
    pub states: RefCell<Vec<State>>,
    /// A key has changed since the last checks, so the objects that need it must be checked again.
    pub has_conflict: Cell<bool>,
}

impl Restorer<'_> {
    /// Decides the action for every key.
    pub(super) async fn plan(&self) -> Result<()> {
        let state = |(index, found): (usize, Result<Option<KeyValue>, Error>)| async move {
            let found = found?;
            let on_primary = found.is_none() && self.primary.has(&self.source.items[index].key).await?;
            anyhow::Ok(self.state_for(index, found.as_ref(), on_primary))
        };
        let found = self.pair.standby.get_many(self.source.items.iter().map(|item| item.key.clone()), 0);
        let states = found.enumerate().map(state).buffered(READS_AT_ONCE);
        self.states.replace(states.try_collect().await.context("the clusters cannot be read: nothing was restored")?);
        Ok(())
    }

    /// Makes the checks for a serving primary, and skips the objects that fail them.
    pub(super) async fn check(&self) -> Result<()> {
        if !self.source.is_for_primary {
            return Ok(());
        }
        let Restorer { scope, encryption, .. } = *self;
        let keyring = &encryption.keyring;
        let mut candidates = Vec::new();
        let mut indexes = HashMap::new();
        for index in self.with_state(is_planned) {
            let KeyValue { key, value, .. } = self.source.values.read(index)?;
            indexes.insert(key.clone(), index);
            candidates.push(Candidate { key, earlier: Some(value), ..Candidate::default() });
        }
        let primary = Primary { etcd: &self.pair.standby, scope, encryption };
        primary.add_current(&mut candidates).await.context("this cluster cannot be read")?;
        let selection = &Selection::default();
        let options =
            Options { scope, keyring, selection, revert_edits: true, paused: &Paused::default(), now_ms: now_ms() };
        let mut plan = WriteBackPlan::new(options, candidates);
        let facts = primary.check(&mut plan, PrimaryFacts::default()).await.context("this cluster cannot be read")?;
        for item in plan.items.iter().filter(|item| !item.is_planned()) {
            self.set_state(indexes[&item.earlier.key], State::Skipped(item.state));
        }
        show(&plan.protecting_text());
        plan.refusal(scope, keyring, &facts, self.allow_unproved_encryption).map_or(Ok(()), refuse)
    }

    /// Estimates the space that the planned keys need.
    pub(super) async fn estimate_space(&self) -> Result<Option<SpaceEstimate>> {
        let planned = self.with_state(is_planned);
        if planned.is_empty() {
            return Ok(None);
        }
        let size = |index| self.source.values.read(index).map(|kv| kv.key.len() + kv.value.len());
        let sizes: Vec<usize> = planned.into_iter().map(size).collect::<Result<_, _>>()?;
        let growth = growth(sizes);
        if self.source.is_for_primary {
            return Ok(Some(self.space.estimate(growth).await));
        }
        Ok(self.space.estimate_unless_negligible(growth).await)
    }

    /// Restores absent keys and reverted edits. `order` describes the same keys as the items.
    pub(super) async fn restore(&self, order: &[families::Item]) -> Result<()> {
        let writer =
            Writer { etcd: &self.pair.standby, scope: self.scope, items: order, fence: self, space: Some(&self.space) };
        writer.write(&self.with_state(is_planned)).await?;
        writer.settle().await
    }

    pub(super) fn report(&self) -> RestoreTally {
        RestoreTally::new(self.source.items.iter().zip(self.states.borrow().iter().copied()))
    }

    /// The indexes of the items whose states match.
    pub(super) fn with_state(&self, matches: impl Fn(State) -> bool) -> Vec<usize> {
        (0..self.source.items.len()).filter(|&index| matches(self.state(index))).collect()
    }

    fn state(&self, index: usize) -> State {
        self.states.borrow()[index]
    }

    fn set_state(&self, index: usize, state: State) {
        self.states.borrow_mut()[index] = state;
    }

    fn state_for(&self, index: usize, found: Option<&KeyValue>, on_primary: bool) -> State {
        let item = &self.source.items[index];
        match (item.state(self.scope, found, on_primary), self.source.markers.get(&item.key).zip(found)) {
            (State::Absent | State::Differs, _) if self.source.superseded[index] => State::Older,
            (State::Absent, _) if item.waits && !self.source.is_for_primary => State::Waits,
            (State::Differs, Some(_)) if !self.source.is_for_primary => State::AwaitsPromotion,
            (State::Differs, Some((marker, found))) if marker.matches(self.scope.profiles(), &found.value) => {
                State::Reverted
            }
            (state, _) => state,
        }
    }

    /// Records that a key has another value than the plan expects. One that was deleted meanwhile stays deleted.
    fn on_changed(&self, index: usize, found: Option<&KeyValue>) {
        let state = found.map_or(State::Differs, |found| self.state_for(index, Some(found), false));
        self.has_conflict.set(self.has_conflict.get() || state == State::Differs);
        self.set_state(index, state);
    }

    async fn prepare_one(&self, index: usize) -> Result<Option<Write>> {
        let key = &self.source.items[index].key;
        let mut expected = 0;
        match self.state(index) {
            State::Absent if self.primary.has(key).await? => self.set_state(index, State::OnPrimary),
            // Controllers may have written the object's status since the plan.
            State::Reverted => {
                let found = self.pair.standby.get(key).await?.0;
                self.on_changed(index, found.as_ref());
                expected = found.map_or(0, |kv| kv.mod_revision);
            }
            _ => {}
        }
        if !is_planned(self.state(index)) {
            return Ok(None);
        }
        Ok(Some(Write {
            index,
            key: key.clone(),
            value: self.source.values.read(index)?.value,
            expected: Some(expected),
        }))
    }
}

impl Fence for Restorer<'_> {
    type Error = anyhow::Error;

    async fn prepare(&self, batch: &[usize]) -> Result<Vec<Write>> {
        if self.has_conflict.take() {
            Box::pin(self.check()).await?;
        }
        let writes = iter(batch.iter().copied()).map(|index| self.prepare_one(index)).buffered(READS_AT_ONCE);
        Ok(writes.try_collect::<Vec<_>>().await?.into_iter().flatten().collect())
    }

    async fn send<'a>(&self, writes: &mut &'a [Write]) -> Sent<'a> {
        let Pair { standby, keys, .. } = self.pair;
        standby.txn_batch(writes, |some| fenced(keys, self.source.is_for_primary, put_if_unchanged(some))).await
    }

    async fn ensure_intact(&self) -> Result<()> {
        let role = self.pair.standby.get(&self.pair.keys.role).await?.0;
        Ok(check_role(self.source.is_for_primary, role.as_ref())?)
    }

    fn record(&self, index: usize, outcome: WriteOutcome) {
        match outcome {
            WriteOutcome::Written => self.set_state(index, State::Restored),
            WriteOutcome::Changed(found) => self.on_changed(index, found.as_ref()),
        }
    }
}

/// The synchronizer does not repair local keys, so the command must watch them on a standby too.
impl Collected for Restorer<'_> {
    fn dependents(&self) -> Vec<usize> {
        let mut restored = self.with_state(|state| state == State::Restored);
        restored.retain(|&index| {
            self.source.items[index].may_be_owned() && !self.source.markers.contains_key(&self.source.items[index].key)
        });
        restored
    }

    fn on_collected(&self, index: usize, is_final: bool) {
        self.set_state(index, if is_final { State::Vanished } else { State::Absent });
    }
}

fn is_planned(state: State) -> bool {
    matches!(state, State::Absent | State::Reverted)
}
