//! What both clusters do outside themselves. Every pair has some of it, and only the operator knows whether it hurts: no reason to warn.

use common_text::first;

use super::Facts;
use crate::preflight::{Check, Finding};

/// Resources named in each list; `plan` names all.
const NAMED_MAX: usize = 10;

pub(super) fn judge(facts: &Facts) -> Finding {
    let fact = match &facts.outside {
        Ok(fact) => fact,
        Err(why) => {
            return Finding::pass(Check::Outside, format!("it is not known what acts on both clusters ({why})"));
        }
    };
    let acting: Vec<String> = fact.acting.iter().map(|(resource, count)| format!("{count} {resource}")).collect();
    let lists = [
        (&acting, "act on the standby too: see docs/waiting.md (--defer)"),
        (&fact.live, "should wait, and stay live until you give --defer"),
        (&fact.without_profile, "have no profile, so what they do on the standby is not known: see docs/profiles.md"),
    ];
    let named = lists.into_iter().filter(|(names, _)| !names.is_empty());
    let parts: Vec<String> =
        named.map(|(names, what)| format!("{} {what}", first(names, names.len() as u64, NAMED_MAX))).collect();
    match parts.is_empty() {
        true => Finding::pass(Check::Outside, "nothing that is synchronized acts outside of the clusters"),
        false => Finding::pass(Check::Outside, parts.join("; ")),
    }
}
