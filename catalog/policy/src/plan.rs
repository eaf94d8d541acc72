//! Decides which lifecycles a policy has.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::Key;
use crate::status::Problem;

const SOURCES_MAX: usize = 5_000;

/// The lifecycles of a policy, by name.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    pub wanted: BTreeMap<String, DesiredLifecycle>,
    pub obsolete: Vec<String>,
    /// The sources that were refused or skipped.
    pub problems: Vec<Problem>,
}

/// A lifecycle to create or keep.
#[derive(Clone, Debug, PartialEq)]
pub struct DesiredLifecycle {
    pub source: Key,
    /// The reason why its PediaCluster is neither created nor updated. A refusal never deletes one.
    pub refusal: Option<Problem>,
}

/// Plans which lifecycles to create, keep and delete. `selected` has the rendered name of each selected source, and
/// `existing` the source of each lifecycle.
pub fn plan(selected: &BTreeMap<Key, Result<String, Problem>>, existing: &BTreeMap<String, Key>) -> Plan {
    let mut claims = BTreeMap::<&String, Vec<&Key>>::new();
    let mut refused = BTreeMap::new();
    let mut plan = Plan::default();
    for (source, name) in selected {
        match name {
            Ok(name) => claims.entry(name).or_default().push(source),
            Err(problem) => {
                plan.problems.push(Problem { message: format!("{source}: {}", problem.message), ..problem.clone() });
                refused.insert(source, problem.clone());
            }
        }
    }
    let mut accepted = Vec::new();
    for (name, sources) in claims {
        if let [source] = sources[..] {
            accepted.push((name, source));
            continue;
        }
        let list =
            common_text::first(&Vec::from_iter(sources.iter().map(ToString::to_string)), sources.len() as u64, 3);
        let problem =
            Problem::new("NameConflict", format!("{list} render the same name, {name}. Make the names unique"));
        refused.extend(sources.into_iter().map(|source| (source, problem.clone())));
        plan.problems.push(problem);
    }
    for (name, source) in existing {
        if let Some(problem) = refused.get(source) {
            plan.wanted
                .insert(name.clone(), DesiredLifecycle { source: source.clone(), refusal: Some(problem.clone()) });
        }
    }
    // A new source never displaces an imported one.
    let imported = BTreeSet::from_iter(existing.values());
    accepted.sort_by_key(|(_, source)| !imported.contains(source));
    let skipped = accepted.split_off(accepted.len().min(SOURCES_MAX.saturating_sub(plan.wanted.len())));
    if let Some((_, first)) = skipped.first() {
        let count = common_text::count(skipped.len() as u64, "source");
        let message = format!("skipped {count} above the limit of 5,000, starting with {first}. Split the policy");
        plan.problems.insert(0, Problem::new("TooManySources", message));
    }
    for (name, source) in accepted {
        let holder = &plan
            .wanted
            .entry(name.clone())
            .or_insert(DesiredLifecycle { source: source.clone(), refusal: None })
            .source;
        if holder != source {
            plan.problems.push(Problem::new("NameConflict", format!("{source}: {name} still belongs to {holder}")));
        }
    }
    for (name, source) in existing {
        if plan.wanted.get(name).is_none_or(|wanted| wanted.source != *source) {
            // If another source wants this name, delete the old lifecycle first. The new source then gets the name in a
            // later pass, and must meet the creation condition.
            plan.wanted.remove(name);
            plan.obsolete.push(name.clone());
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    fn existing(pairs: &[(&str, &str)]) -> BTreeMap<String, Key> {
        pairs.iter().map(|(name, source)| (name.to_string(), Key::named(source))).collect()
    }

    #[test]
    fn import_limit_skips_new_sources_and_keeps_already_imported_ones() {
        let sources = |count| (0..count).map(|n| (Key::named(&format!("s{n:04}")), Ok(format!("c{n:04}")))).collect();
        let full = plan(&sources(5_000), &existing(&[]));
        assert_eq!((full.wanted.len(), full.problems.len()), (5_000, 0));
        let over = plan(&sources(5_001), &existing(&[("c5000", "s5000")]));
        assert!(over.wanted.len() == 5_000 && over.wanted.contains_key("c5000") && over.obsolete.is_empty());
        assert!(over.problems[0].message.contains("1 source above the limit of 5,000, starting with s4999"));
    }

    #[test]
    fn rejected_import_sources_neither_create_nor_delete_clusters() {
        let names = [("a", Ok("x".to_owned())), ("b", Ok("x".to_owned())), ("c", Err(Problem::new("Failed", "")))];
        let selected = names.map(|(source, name)| (Key::named(source), name)).into();
        let new = plan(&selected, &existing(&[]));
        assert!(new.wanted.is_empty() && new.problems.len() == 2);
        let kept = plan(&selected, &existing(&[("x", "b"), ("y", "c"), ("z", "gone")]));
        let reasons = Vec::from_iter(kept.wanted.values().map(|wanted| wanted.refusal.as_ref().unwrap().reason));
        assert_eq!((reasons, kept.obsolete), (vec!["NameConflict", "Failed"], vec!["z".to_owned()]));
    }

    #[test]
    fn name_is_reassigned_to_new_source_only_after_old_object_is_deleted() {
        let moved = plan(&[(Key::named("new"), Ok("x".to_owned()))].into(), &existing(&[("x", "old")]));
        assert_eq!(moved, Plan { obsolete: vec!["x".to_owned()], ..Plan::default() });
    }
}
