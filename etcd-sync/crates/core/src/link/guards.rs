//! Decides how a standby's guards change when a session begins.
//!
//! No running program may see its objects disappear. So if live objects begin to wait, the standby is *restarting*: the
//! namespaces that run lose their pods too, a resync moves the objects, and the next session lets the pods start again.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use common_text::first;

use crate::link::format::Mode;
use crate::link::state::{Checkpoint, Phase};
use crate::scope::Scope;
use crate::scope::definitions::Definitions;
use crate::scope::pods::{NamespaceOrigins, PodRules};

/// Maximum numbers of service accounts in a message, and of the resources of each.
const READERS_NAMED_MAX: usize = 30;
const RESOURCES_NAMED_MAX: usize = 3;

/// The work on the guards that precedes a session.
#[derive(Clone, Debug, Default)]
pub struct GuardChange {
    /// The rules that the session records.
    pub rules: PodRules,
    pub origins: NamespaceOrigins,
    pub definitions: Definitions,
    pub hiding: Hiding,
    /// Whether pods may exist that the rules refuse.
    pub ends_pods: bool,
    /// The namespaces in which the operator must decide between the standby's workloads and the copies.
    pub undecided: Vec<String>,
}

/// Live objects that begin to wait.
#[derive(Clone, Debug, Default)]
pub struct Hiding {
    pub keys: Vec<Bytes>,
    /// The keys of the CRDs that wait first.
    pub definitions: Vec<Bytes>,
    /// The programs that would miss objects, and that the operator has not allowed.
    pub readers: Readers,
}

/// Service accounts, as `NAMESPACE/NAME`, with the resources that each may read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readers(pub BTreeMap<String, BTreeSet<String>>);

impl fmt::Display for Readers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let with_resources = |(account, resources): (&String, &BTreeSet<String>)| {
            format!("{account} ({})", first(&Vec::from_iter(resources), resources.len() as u64, RESOURCES_NAMED_MAX))
        };
        let readers = Vec::from_iter(self.0.iter().map(with_resources));
        write!(
            f,
            "objects must begin to wait, and the programs of these service accounts would take them for deleted: {}. \
             A program such as ExternalDNS then deletes what it has made for them. Stop each such program on this cluster \
             until its promotion. Then name all these accounts in --allow-reader",
            first(&readers, readers.len() as u64, READERS_NAMED_MAX)
        )
    }
}

impl GuardChange {
    /// The scope as the session applies it.
    pub fn apply(&self, scope: &Scope) -> Scope {
        self.rules.apply(scope).with_origins(self.origins.clone()).with_definitions(self.definitions.clone())
    }
}

impl PodRules {
    /// The rules at the end of all changes: those of the settings, or else those that the operator chose earlier.
    pub fn wanted(scope: &Scope, recorded: Option<&Checkpoint>) -> PodRules {
        if !scope.has_kubernetes() {
            return PodRules::default();
        }
        let chosen = recorded.map(|checkpoint| &checkpoint.pods).filter(|rules| rules.is_decided);
        let patterns = scope.run_setting().or(chosen.map(|rules| &rules.run_namespaces[..]));
        PodRules::running(patterns.unwrap_or_default().to_vec())
    }

    /// The rules of a cluster that has served, and whose objects begin to wait.
    pub fn of_new_standby(scope: &Scope, recorded: Option<&Checkpoint>) -> PodRules {
        PodRules { is_restarting: scope.has_kubernetes(), ..PodRules::wanted(scope, recorded) }
    }

    /// The rules that the next session records. `hides_objects` means that live copies must begin to wait.
    pub fn next(scope: &Scope, recorded: Option<&Checkpoint>, hides_objects: bool) -> PodRules {
        let wanted = PodRules::wanted(scope, recorded);
        let is_restarting = match recorded.filter(|checkpoint| checkpoint.pods.is_restarting) {
            Some(checkpoint) => checkpoint.phase != Phase::Streaming || checkpoint.pods.needs_resync_for(&wanted),
            None => hides_objects,
        };
        if is_restarting { PodRules::of_new_standby(scope, recorded) } else { wanted }
    }

    /// The recorded rules, or those that a new link gets.
    pub fn current(scope: &Scope, recorded: Option<&Checkpoint>) -> PodRules {
        recorded.map_or_else(|| PodRules::wanted(scope, None), |checkpoint| checkpoint.pods.clone())
    }

    /// Whether other objects may wait under the rules `next`.
    pub fn needs_resync_for(&self, next: &PodRules) -> bool {
        next.is_restarting || self.run_namespaces != next.run_namespaces
    }

    /// The scope as a link with these rules applies it.
    pub fn apply(&self, scope: &Scope) -> Scope {
        scope.clone().with_pod_rules(self.clone())
    }

    /// Writes the rules into a checkpoint.
    pub fn record_in(&self, checkpoint: Checkpoint) -> Checkpoint {
        Checkpoint { mode: Mode::of(self), pods: self.clone(), ..checkpoint }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::link::fixture::checkpoint;
    use crate::scope::ScopeConfig;

    fn lists() -> impl Strategy<Value = Vec<String>> {
        prop::sample::select(vec![vec![], vec!["a".to_owned()], vec!["b".to_owned()], vec!["*".to_owned()]])
    }

    proptest! {
        #[test]
        fn any_record_reaches_the_wanted_rules_and_hides_objects_only_while_restarting(
            setting in prop::option::of(lists()),
            run_namespaces in lists(),
            [is_restarting, is_decided, is_streaming, has_live_copies] in any::<[bool; 4]>(),
        ) {
            let scope = Scope::new(&ScopeConfig { run_namespaces: setting.clone(), ..ScopeConfig::default() }).unwrap();
            let expected = setting.or(is_decided.then(|| run_namespaces.clone())).unwrap_or_default();
            let phase = if is_streaming { Phase::Streaming } else { Phase::Resync };
            let mut recorded =
                Checkpoint { phase, pods: PodRules { run_namespaces, is_restarting, is_decided }, ..checkpoint() };
            // A restart that has reached the stream has moved all copies.
            let mut has_live_copies = has_live_copies && !(is_restarting && is_streaming);
            for _ in 0..2 {
                let next = PodRules::next(&scope, Some(&recorded), has_live_copies);
                prop_assert!(!has_live_copies || next.is_restarting && recorded.pods.needs_resync_for(&next));
                has_live_copies = false;
                recorded = next.record_in(Checkpoint { phase: Phase::Streaming, ..recorded });
            }
            prop_assert_eq!(recorded.pods, PodRules::running(expected));
        }
    }

    #[test]
    fn pair_of_plain_keys_has_no_rules() {
        let config = ScopeConfig { prefixes: vec![], plain_prefixes: vec!["/app/".into()], ..ScopeConfig::default() };
        assert!(PodRules::of_new_standby(&Scope::new(&config).unwrap(), None).is_default());
    }
}
