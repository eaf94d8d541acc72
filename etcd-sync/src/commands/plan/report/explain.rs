//! `etcd-sync plan --explain KEY`: explains why a key is synchronized or filtered.

use common_text::{quoted, wrap};
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::object::Header;
use etcd_sync_core::scope::content::{self, Kinds};
use etcd_sync_core::scope::{Decision, Scope};
use serde::Serialize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub struct Explanation {
    pub key: String,
    pub synchronized: bool,
    /// The rule or reason that decides.
    pub why: String,
    /// Whether the primary has the key. If not, only its name was checked.
    pub on_primary: bool,
    /// A suggested rule that would include the key. Set only if the key is still filtered although one of the
    /// operator's include rules matches it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub including_rule: Option<String>,
}

impl Explanation {
    /// Classifies a key by its name, and by its content if the primary has it.
    pub fn new(scope: &Scope, kinds: &Kinds, key: &[u8], found: Option<&KeyValue>, header: Option<&Header>) -> Self {
        let decision = decide(scope, kinds, key, found, header);
        let reason_text = match decision {
            Decision::Out(reason) => reason.to_string(),
            Decision::InScope => match scope.rule_of(key, header).and_then(|index| scope.rules().get(index)) {
                Some(rule) => format!("included by the rule: {}", rule.text()),
                None => "nothing excludes it".to_owned(),
            },
        };
        let synchronized = decision == Decision::InScope;
        let is_wanted = scope.rule_of(key, header).is_some_and(|index| scope.rules()[index].includes());
        let includes = |rule: &String| {
            let scope = scope.with_first_rule(rule);
            scope.is_some_and(|scope| decide(&scope, kinds, key, found, header) == Decision::InScope)
        };
        let including_rule =
            (is_wanted && !synchronized).then(|| format!("include key={}", printable(key))).filter(includes);
        Explanation { key: printable(key), synchronized, why: reason_text, on_primary: found.is_some(), including_rule }
    }

    pub fn text(&self) -> String {
        let verdict = if self.synchronized { "synchronized" } else { "not synchronized" };
        let absent = if self.on_primary { "" } else { ". The primary has no such key, so only its name was checked" };
        let advice = self.including_rule.as_ref().map_or_else(String::new, |rule| {
            format!(
                "  Your include rule is too general to override this. Put this one first:\n    --rule {}\n",
                quoted(rule)
            )
        });
        format!("{}\n{}{advice}", self.key, wrap(&format!("{verdict}: {}{absent}", self.why), "  ", "  "))
    }
}

fn decide<'a>(
    scope: &'a Scope,
    kinds: &Kinds,
    key: &[u8],
    found: Option<&KeyValue>,
    header: Option<&Header>,
) -> Decision<'a> {
    match (found.map_or_else(|| scope.decide(key), |kv| scope.decide_kv(kv)), header) {
        (Decision::InScope, Some(header)) => content::decide(scope, kinds, key, header),
        (decision, _) => decision,
    }
}

#[cfg(test)]
mod tests {
    use etcd_sync_core::scope::ScopeConfig;

    use super::*;

    #[test]
    fn explanation_names_the_matching_scope_rule() {
        let rules = vec!["include secrets namespace=cpaas-system name=plan-*".to_owned()];
        let scope = Scope::new(&ScopeConfig { rules, ..ScopeConfig::default() }).unwrap();
        let text = |key: &str| {
            let text = Explanation::new(&scope, &Kinds::default(), key.as_bytes(), None, None).text();
            text.split_whitespace().collect::<Vec<_>>().join(" ")
        };
        let rule = "synchronized: included by the rule: include secrets namespace=cpaas-system name=plan-*. The primary has no such key";
        assert!(text("/registry/secrets/cpaas-system/plan-a").contains(rule));
        let excluded = "not synchronized: namespace cpaas-system is excluded";
        assert!(text("/registry/secrets/cpaas-system/a").contains(excluded));
        assert!(text("/registry/secrets/apps/a").contains(" synchronized: nothing excludes it"));
    }
}
