//! Checks that each rule and setting of the scope has an effect.

use common_etcd::{Error, Etcd};
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{CRDS, NAMESPACES};
use etcd_sync_model::findings::{Check, Checked, Finding, Report, WarningId};
use futures_util::future::try_join_all;

use super::CopyObservation;
use crate::cluster::read::has_any;
use crate::cluster::stored_elsewhere;
use crate::copy::rules::unmatched_rules;
use crate::preflight::options::Clients;

#[derive(Clone, Debug, Default)]
pub struct Input {
    /// The rules that match nothing on the primary. `None` if there are no rules.
    pub ineffective_rules: Option<Vec<String>>,
    /// The other settings that have no effect, with their values.
    pub ineffective_settings: Vec<(Setting, String)>,
}

#[derive(Clone, Copy, Debug)]
pub enum Setting {
    RulesFile,
    PlainPrefix,
    ExcludeNamespace,
    Defer,
}

pub async fn read(clients @ Clients { primary, scope, .. }: Clients<'_>) -> Result<Input, Error> {
    let rules =
        async { if scope.rules().is_empty() { Ok(None) } else { find_ineffective_rules(clients).await.map(Some) } };
    let (ineffective_rules, ineffective_settings) = tokio::try_join!(rules, find_ineffective_settings(primary, scope))?;
    Ok(Input { ineffective_rules, ineffective_settings })
}

pub fn check(seen: &CopyObservation, report: &mut Report) -> Checked {
    let input = report.require(&seen.rules)?;
    for rule in input.ineffective_rules.iter().flatten() {
        let fix = "check its names with kubectl get, and check whether an earlier rule matches first. If a key is \
                   cluster-local, `etcd-sync plan --explain KEY` names the rule that includes it. Remove the rule if \
                   you do not need it";
        let evidence = format!("this rule matches nothing on the primary: {rule}");
        report.warn(WarningId::UnusedRule.about(&[rule]), evidence, fix);
    }
    if input.ineffective_rules.is_some() {
        report.otherwise_pass("each --rule matches keys of the primary");
    }
    report.add(input.ineffective_settings.iter().map(setting_warning));
    Ok(())
}

fn setting_warning((setting, value): &(Setting, String)) -> Finding {
    let (id, flag, reason) = match setting {
        Setting::RulesFile => (WarningId::UnusedRulesFile, "--rules-file", "the file does not exist"),
        Setting::PlainPrefix => (WarningId::UnusedPlainPrefix, "--plain-prefix", "the primary has no key below it"),
        Setting::ExcludeNamespace => {
            (WarningId::UnusedExcludeNamespace, "--exclude-namespace", "the primary has no such namespace")
        }
        Setting::Defer => (WarningId::UnusedDefer, "--defer", "the primary has no such objects and no such CRD"),
    };
    let evidence = format!("{flag} {value} has no effect: {reason}");
    Finding::warn(Check::Rules, id.about(&[value]), evidence, "correct the setting, or remove it")
}

/// A rule that excludes a resource in another etcd matches no key, but it accepts that loss.
async fn find_ineffective_rules(Clients { primary, scope, encryption, .. }: Clients<'_>) -> Result<Vec<String>, Error> {
    let mut unmatched = unmatched_rules(primary, scope).await?;
    if !unmatched.is_empty() {
        let elsewhere = Box::pin(stored_elsewhere::resources(primary, scope, encryption)).await?;
        for rule in scope.rules().iter().filter(|rule| elsewhere.iter().any(|name| rule.excludes_resource(name))) {
            unmatched.retain(|text| text != rule.text());
        }
    }
    Ok(unmatched)
}

async fn find_ineffective_settings(primary: &Etcd, scope: &Scope) -> Result<Vec<(Setting, String)>, Error> {
    let absent = scope.absent_rules_file().map(|file| (Setting::RulesFile, file.to_owned()));
    // A setting has no effect if none of its ranges has a key.
    let mut settings = Vec::new();
    for prefix in scope.plain_prefixes().filter(|_| !scope.is_wide()) {
        let setting = (Setting::PlainPrefix, prefix.to_owned());
        settings.push((setting, vec![KeyRange::prefix(prefix.as_bytes())]));
    }
    let exact_ranges = |key: String| -> Vec<KeyRange> {
        scope.ranges_below(&key).into_iter().map(|range| KeyRange::single(range.start)).collect()
    };
    let checks_namespaces = scope.added_exclusions().next().is_some()
        && (scope.kubernetes_prefixes().next().is_none() || has_any(primary, scope.ranges_below(NAMESPACES)).await?);
    for name in scope.added_exclusions().filter(|_| checks_namespaces) {
        let setting = (Setting::ExcludeNamespace, name.to_owned());
        settings.push((setting, exact_ranges(format!("{NAMESPACES}{name}"))));
    }
    for directory in scope.deferred_directories() {
        let resource = directory.trim_end_matches('/');
        let name = resource.split_once('/').map_or(resource.to_owned(), |(group, plural)| format!("{plural}.{group}"));
        if scope.profiles().name(resource.as_bytes()).is_none() {
            let setting = (Setting::Defer, name.clone());
            settings.push((setting, [scope.ranges_below(directory), exact_ranges(format!("{CRDS}{name}"))].concat()));
        }
    }
    let (settings, searches): (Vec<_>, Vec<_>) =
        settings.into_iter().map(|(setting, ranges)| (setting, has_any(primary, ranges))).unzip();
    let found = try_join_all(searches).await?;
    let idle = settings.into_iter().zip(found).filter(|(_, found)| !found).map(|(setting, _)| setting);
    Ok(absent.into_iter().chain(idle).collect())
}
