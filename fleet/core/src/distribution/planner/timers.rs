//! The toleration times of silent and tainted clusters.
//!
//! They are only in the hub's memory, so they start again with a new leader. They do not run while more than half of the
//! children are silent, because the parent is then probably the one that is cut off.

use super::input::{Input, Timers};
use crate::distribution::model::Taint;

/// Builds the timers of the next plan. A timer that is not queried is dropped.
pub struct TimerUpdate<'a> {
    input: &'a Input,
    is_majority_silent: bool,
    pub timers: Timers,
    /// The time at which the next timer expires.
    pub due_ms: Option<i64>,
}

impl<'a> TimerUpdate<'a> {
    pub fn new(input: &'a Input) -> TimerUpdate<'a> {
        let silent = input.clusters.values().filter(|cluster| cluster.is_silent).count();
        let timers = Timers { first_plan_ms: Some(input.first_plan_ms()), ..Timers::default() };
        TimerUpdate { input, is_majority_silent: 2 * silent > input.clusters.len(), timers, due_ms: None }
    }

    /// Starts or continues the timer of a cluster's taint or silence, and returns whether it has run for `seconds`.
    pub fn has_expired(&mut self, namespace: &str, taint: Option<&Taint>, seconds: i64) -> bool {
        if self.is_majority_silent {
            return false;
        }
        let key = (namespace.to_owned(), taint.cloned());
        let now_ms = self.input.now_ms;
        let started_ms = self.input.timers.started_ms.get(&key).map_or(now_ms, |&time| time.min(now_ms));
        self.timers.started_ms.insert(key, started_ms);
        let due_ms = Some(started_ms.saturating_add(seconds.saturating_mul(1000))).filter(|&due| due > now_ms);
        self.due_ms = self.due_ms.into_iter().chain(due_ms).min();
        due_ms.is_none()
    }
}
