//! Selects the CRDs that wait with their objects, so that a running program gets an error and not an empty list.

use std::collections::BTreeSet;

use super::{Scope, content};

/// The names of CRDs, such as `widgets.example.com`. The entry `*.example.com` stands for a whole group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DefinitionNames(pub BTreeSet<String>);

impl DefinitionNames {
    pub fn covers(&self, name: &str) -> bool {
        self.0.contains(name) || name.split_once('.').is_some_and(|(_, group)| self.0.contains(&format!("*.{group}")))
    }
}

/// The standby's CRDs and the programs that depend on them, when a session begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Definitions {
    /// The CRDs that the standby serves. Only a [hiding](crate::link::guards::Hiding) makes one of them wait.
    pub served: BTreeSet<String>,
    /// The CRDs that wait already.
    pub waiting: BTreeSet<String>,
    /// The resources that the roles of running programs name, except the programs that `--allow-reader` allows.
    pub watched: DefinitionNames,
    /// The resources that the roles of the allowed programs name.
    pub needed: DefinitionNames,
    /// A role could not be read, so any resource may be watched.
    pub is_incomplete: bool,
}

impl Scope {
    pub fn with_definitions(self, definitions: Definitions) -> Scope {
        Scope { definitions, ..self }
    }

    /// Whether a key is that of a CRD whose copied objects all wait.
    pub fn defines_waiting_objects(&self, key: &[u8]) -> bool {
        self.sample_object(key).is_some_and(|(prefix, object)| self.is_deferred(format!("{prefix}{object}").as_bytes()))
    }

    /// Whether a key is that of a CRD whose resource `--defer` names.
    pub fn defers_definition(&self, key: &[u8]) -> bool {
        self.sample_object(key).is_some_and(|(_, object)| self.defers(object.as_bytes()))
    }

    /// The prefix and the relative key of an object of this CRD, in a namespace that makes no object wait.
    fn sample_object(&self, key: &[u8]) -> Option<(&str, String)> {
        let (resource, group) = content::crd_name(self, key)?.split_once('.')?;
        Some((self.split(key)?.0, format!("{group}/{resource}/kube-node-lease/name")))
    }

    /// Whether a key is that of a CRD whose copy waits.
    pub fn definition_waits(&self, key: &[u8]) -> bool {
        let Definitions { served, waiting, watched, needed, is_incomplete } = &self.definitions;
        let Some(name) = content::crd_name(self, key) else { return false };
        let must_wait = if served.contains(name) {
            // If it also waits, the standby has installed a CRD of its own, which the copy must not replace.
            waiting.contains(name)
        } else {
            *is_incomplete || watched.covers(name) || waiting.contains(name) && !needed.covers(name)
        };
        must_wait && self.defines_waiting_objects(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scope::ScopeConfig;

    const MACHINES: &str = "machines.cluster.x-k8s.io";

    fn waits(name: &str, definitions: Definitions) -> bool {
        let scope = Scope::new(&ScopeConfig::default()).unwrap().with_definitions(definitions);
        scope.definition_waits(format!("/registry/{}{name}", content::CRDS).as_bytes())
    }

    fn names(name: &str) -> DefinitionNames {
        DefinitionNames([name.to_owned()].into())
    }

    #[test]
    fn new_definition_waits_if_its_objects_do_and_a_program_watches_them() {
        let watching = |name| Definitions { watched: names(name), ..Definitions::default() };
        assert!(waits(MACHINES, watching(MACHINES)) && waits(MACHINES, watching("*.cluster.x-k8s.io")));
        assert!(waits(MACHINES, Definitions { is_incomplete: true, ..Definitions::default() }));
        assert!(!waits(MACHINES, watching("*.x-k8s.io")) && !waits(MACHINES, Definitions::default()));
        assert!(!waits(MACHINES, Definitions { served: names(MACHINES).0, ..watching(MACHINES) }));
        assert!(!waits("widgets.example.com", watching("widgets.example.com")));
    }

    #[test]
    fn definition_keeps_waiting_until_only_allowed_programs_need_it() {
        let waiting = Definitions { waiting: names(MACHINES).0, ..Definitions::default() };
        let needed = Definitions { needed: names(MACHINES), ..waiting.clone() };
        assert!(waits(MACHINES, waiting) && !waits(MACHINES, needed.clone()));
        assert!(waits(MACHINES, Definitions { served: names(MACHINES).0, ..needed.clone() }));
        assert!(waits(MACHINES, Definitions { watched: names(MACHINES), ..needed }));
    }
}
