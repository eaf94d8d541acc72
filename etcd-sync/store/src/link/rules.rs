//! Rules of the scope that match nothing: most often a name was mistyped.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::rules::Rule;

/// Keys read at once, without values.
const PAGE: i64 = 10_000;

/// Keys looked at for one rule. Where there are more, the rule counts as matching; `plan` looks at all.
const KEYS_MAX: usize = 200_000;

/// The rules that decide for none of the keys here, as they were given.
///
/// # Errors
/// Why the cluster cannot be read.
pub async fn idle_rules(etcd: &Etcd, scope: &Scope) -> Result<Vec<String>, Error> {
    let rules = scope.rules();
    // What only values tell, `plan` counts.
    let mut matched: Vec<bool> = rules.iter().map(Rule::needs_content).collect();
    let mut read = Vec::new();
    for (index, rule) in rules.iter().enumerate() {
        let mut looked_at = 0;
        for range in scope.ranges_of(rule) {
            // Each key is matched against all rules, so a range is read to its end only once.
            if read.contains(&range) {
                continue;
            }
            let mut pages = etcd.pages(ReadRange { range: range.clone(), limit: PAGE, keys_only: true, revision: 0 });
            while !matched[index]
                && let Some(page) = pages.next().await?
            {
                page.kvs.iter().filter_map(|kv| scope.rule_of(&kv.key, None)).for_each(|found| matched[found] = true);
                looked_at += page.kvs.len();
                matched[index] |= looked_at >= KEYS_MAX;
            }
            read.extend((!matched[index]).then_some(range));
        }
    }
    let idle = rules.iter().zip(matched).filter(|(_, matched)| !matched);
    Ok(idle.map(|(rule, _)| rule.text().to_owned()).collect())
}
