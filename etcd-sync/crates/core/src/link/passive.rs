//! Decides which guards a standby has, and in which steps they change. Each session takes one step.
//!
//! ```text
//! acting ──► changing ──end the pods, set the holds, then a resync makes the objects wait──► passive, restarting
//! acting ◄──lift the guards── changing ◄──a resync makes the objects live── passive ◄──start the pods──┘
//! ```
//!
//! A new list of namespaces also passes through *restarting*. The first step of a change only writes the checkpoint.
//! That locks out the releases that could not lift the guards which the next step sets.

use crate::link::mode::StandbyMode;
use crate::link::state::{Checkpoint, Phase};
use crate::scope::Scope;
use crate::scope::pods::PodRules;

/// The part of a checkpoint that decides what may act on the standby.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guards {
    pub mode: StandbyMode,
    pub pods: PodRules,
}

impl Guards {
    pub fn of(checkpoint: &Checkpoint) -> Guards {
        Guards { mode: checkpoint.mode, pods: checkpoint.pods.clone() }
    }

    /// The guards at the end of all changes: those of the settings, or else those of the checkpoint. A new link is
    /// passive, and runs no synchronized namespace.
    pub fn wanted(scope: &Scope, recorded: Option<&Checkpoint>) -> Guards {
        if !wants_passive(scope, recorded) {
            return Guards::default();
        }
        let kept = recorded.map_or(Some(Vec::new()), |checkpoint| checkpoint.pods.run_namespaces.clone());
        let run_namespaces = scope.run_setting().map(<[String]>::to_vec).or(kept);
        Guards { mode: StandbyMode::Passive, pods: PodRules { run_namespaces, is_restarting: false } }
    }

    /// The guards that the next session writes.
    pub fn next(scope: &Scope, recorded: &Checkpoint) -> Guards {
        let wanted = Guards::wanted(scope, Some(recorded));
        let current = Guards::of(recorded);
        let is_streaming = recorded.phase == Phase::Streaming;
        match (current.mode, wanted.mode.is_passive()) {
            (StandbyMode::Acting, false) => wanted,
            (StandbyMode::Acting, true) => Guards { mode: StandbyMode::Changing, ..current }.restarting(),
            (StandbyMode::Changing, false) if is_streaming => wanted,
            (StandbyMode::Changing | StandbyMode::Passive, false) => Guards { mode: StandbyMode::Changing, ..current },
            (StandbyMode::Changing | StandbyMode::Passive, true) => {
                let is_change = current.needs_resync_for(&wanted);
                if is_change && !current.pods.is_restarting {
                    current.restarting()
                } else if is_change || current.pods.is_restarting && !is_streaming {
                    wanted.restarting()
                } else {
                    wanted
                }
            }
        }
    }

    /// The recorded guards, or those that a new link gets.
    pub fn current(scope: &Scope, recorded: Option<&Checkpoint>) -> Guards {
        recorded.map_or_else(|| Guards::wanted(scope, None), Guards::of)
    }

    /// The guards of a cluster that has served, and whose objects begin to wait.
    pub fn restarting(mut self) -> Guards {
        self.pods.is_restarting = !self.mode.is_acting();
        self
    }

    /// Whether other objects wait under `other`.
    pub fn needs_resync_for(&self, other: &Guards) -> bool {
        self.mode.is_passive() != other.mode.is_passive()
            || self.mode.is_passive() && self.pods.limited_to() != other.pods.limited_to()
    }

    /// The scope as a link with these guards applies it.
    pub fn apply(&self, scope: &Scope) -> Scope {
        scope.with_passive(self.mode.is_passive()).with_pod_rules(self.pods.clone())
    }

    /// Writes the guards, and the format that follows from them, into a checkpoint.
    pub fn record_in(&self, checkpoint: Checkpoint, base_format: u32) -> Checkpoint {
        Checkpoint { pods: self.pods.clone(), ..checkpoint }.with_format(self.mode, base_format)
    }
}

/// Whether the link shall be passive: by `--passive-standby`, or else by its checkpoint. A new link is passive.
pub fn wants_passive(scope: &Scope, recorded: Option<&Checkpoint>) -> bool {
    let is_recorded = recorded.is_none_or(|checkpoint| checkpoint.mode.is_passive());
    scope.kubernetes_prefixes().next().is_some() && scope.passive_setting().unwrap_or(is_recorded)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::link::format;
    use crate::scope::ScopeConfig;

    fn settings() -> impl Strategy<Value = Scope> {
        let lists = prop::sample::select(vec![None, Some(vec![]), Some(vec!["*"]), Some(vec!["shop"])]);
        (any::<Option<bool>>(), lists).prop_map(|(passive_standby, list)| {
            let run_namespaces = list.map(|list| list.into_iter().map(str::to_owned).collect());
            Scope::new(&ScopeConfig { passive_standby, run_namespaces, ..ScopeConfig::default() }).unwrap()
        })
    }

    /// Runs one session, whose resync may be interrupted, and checks the order of the guards.
    fn run_session(scope: &Scope, recorded: Checkpoint, is_interrupted: bool) -> Checkpoint {
        let current = Guards::of(&recorded);
        let next = Guards::next(scope, &recorded);
        let is_streaming = recorded.phase == Phase::Streaming;
        let moves_objects = current.needs_resync_for(&next);
        if moves_objects && next.mode.is_passive() {
            assert!(next.pods.is_restarting, "objects begin to wait while pods run: {current:?} {next:?}");
            assert!(recorded.format == format::POD_BLOCK, "no lock-out: {current:?} {next:?}");
        }
        if current.pods.is_restarting && !next.pods.is_restarting {
            assert!(is_streaming && !moves_objects, "pods start before the resync has ended: {current:?} {next:?}");
        }
        let is_copying = (moves_objects || !is_streaming) && is_interrupted;
        let phase = if is_copying { Phase::Resync } else { Phase::Streaming };
        next.record_in(Checkpoint { phase, ..recorded }, format::FIRST)
    }

    proptest! {
        #[test]
        fn any_changes_of_the_settings_keep_the_order_and_end_at_the_wanted_guards(
            was_passive: bool,
            sessions in prop::collection::vec((settings(), any::<bool>()), 0..12),
            last in settings(),
        ) {
            let stored = r#"{"format": 1, "primary": "1", "phase": "streaming", "revision": 1, "offset": 0, "epoch": 1,
                "writes": 1, "scope": "", "seen": 1, "base": 1, "at_ms": 1}"#;
            let earlier = Checkpoint::decode(stored.as_bytes()).unwrap();
            let mode = if was_passive { StandbyMode::Passive } else { StandbyMode::Acting };
            let mut recorded = earlier.with_format(mode, format::FIRST);
            for (scope, is_interrupted) in &sessions {
                recorded = run_session(scope, recorded, *is_interrupted);
            }
            for _ in 0..4 {
                recorded = run_session(&last, recorded, false);
            }
            prop_assert_eq!(Guards::of(&recorded), Guards::wanted(&last, Some(&recorded)));
            prop_assert_eq!(recorded.format == format::POD_BLOCK, recorded.pods.limited_to().is_some());
        }
    }
}
