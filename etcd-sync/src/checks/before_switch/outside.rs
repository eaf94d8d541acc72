//! Lists the synchronized objects whose controllers change resources outside the cluster. Every pair has some, so only
//! unknown or unintended effects are warnings.

use std::collections::BTreeSet;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use common_text::first;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::conflicts::{ExternalResources, may_act_outside, needs_value};
use etcd_sync_model::compare::profiled::{acting_resource, without_profile};
use etcd_sync_model::findings::{Check, Finding, Level, Purpose, WarningId};
use etcd_sync_pair::copy::live_kinds::with_live_copies;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;
use etcd_sync_pair::preflight::sources::samples::Sample;
use etcd_sync_pair::record::snapshot::{RecordError, expected_scope, read_checkpoint};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::context::SwitchContext;
use super::controllers::for_each_value;
use super::facts::Facts;
use crate::kubernetes::access::{Access, BINDINGS, ROLES};

/// The page size, in keys.
const PAGE: i64 = 1_000;
/// Resources that are read concurrently.
const RESOURCES_AT_ONCE: usize = 128;
/// Maximum number of resources in the list. `etcd-sync plan --verbose` lists all.
const NAMED_MAX: usize = 10;

/// The synchronized resources, classified by their profiles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutsideFact {
    /// The number of live objects of each resource that has external effects, apart from those in `would_wait`.
    pub acting: Vec<(String, u64)>,
    /// Like `acting`, for the resources that would wait if the standby were passive.
    pub would_wait: Vec<(String, u64)>,
    /// The operator has set `--passive-standby=false`.
    pub is_acting_by_choice: bool,
    /// Custom resources that have no profile, and that a program on the standby may access.
    pub without_profile: Vec<String>,
    /// Resources that should wait for the promotion, but have live copies on the standby.
    pub live: Vec<String>,
}

pub async fn gather(context: &SwitchContext<'_>) -> Result<OutsideFact, FactError> {
    let SwitchContext { options, pair, .. } = context;
    if context.purpose == Purpose::Failover && context.etcds().await.standby.is_ok() {
        return Err(FactError::NotRead("not checked before a failover"));
    }
    let samples = context.compatibility().await.samples.as_ref().map_err(Clone::clone)?;
    read_fact(options.check_timeout(), count_objects(pair, &options.config.scope, options.encryption, samples)).await
}

pub fn decide(facts: &Facts, outside: Result<OutsideFact, FactError>) -> Vec<Finding> {
    let check = Check::Outside;
    let fact = match &outside {
        Ok(fact) => fact,
        Err(why) => {
            let evidence = format!("it is not known which objects have effects outside the clusters ({why})");
            let warning = WarningId::EffectsUnknown.about(&[&why]);
            return vec![facts.expected_in_failover(check, warning, Level::Warn, evidence, "run `etcd-sync plan`")];
        }
    };
    let mut findings = Vec::new();
    if !fact.would_wait.is_empty() {
        let evidence = format!("the standby is not passive, so {} act there too", listed(&fact.would_wait));
        findings.push(if fact.is_acting_by_choice {
            Finding::pass(check, format!("{evidence} (--passive-standby=false)"))
        } else {
            let fix = "set --passive-standby (docs/scope.md), or --passive-standby=false to keep it so";
            Finding::warn(check, WarningId::NotPassive.about(&[]), evidence, fix)
        });
    }
    if !fact.acting.is_empty() {
        let evidence = format!(
            "{} are live, so a controller that runs and is not held can act on them. Hold it with --hold-controller, \
             or do not let its namespace run",
            listed(&fact.acting)
        );
        findings.push(Finding::pass(check, evidence));
    }
    // One finding per resource, so that reviewing one does not hide a new one.
    findings.extend(fact.live.iter().map(|resource| {
        let warning = WarningId::LiveCopies.about(&[&resource]);
        let evidence = format!("{resource} should wait for the promotion, but have live copies on the standby");
        let fix = "read docs/scope.md, then use --defer";
        Finding::warn(check, warning, evidence, fix)
    }));
    findings.extend(fact.without_profile.iter().map(|resource| {
        let warning = WarningId::NoProfile.about(&[&resource]);
        let evidence =
            format!("{resource} have no profile and are live, so an operator of theirs that is not held can act");
        let fix = "add a resource profile (see docs/scope.md)";
        Finding::warn(check, warning, evidence, fix)
    }));
    if findings.is_empty() {
        findings.push(Finding::pass(check, "no live object is known to have effects outside the clusters"));
    }
    findings
}

fn listed(counts: &[(String, u64)]) -> String {
    let names: Vec<String> = counts.iter().map(|(resource, count)| format!("{resource} ({count})")).collect();
    first(&names, names.len() as u64, NAMED_MAX)
}

/// Counts the objects with external effects, by resource. `samples` must have an object of every synchronized resource.
/// Values are read only for Services.
async fn count_objects(
    pair @ Pair { primary, standby, keys }: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    samples: &[Sample],
) -> Result<OutsideFact, RecordError> {
    let scope = &expected_scope(pair, scope, &read_checkpoint(&pair.standby, &pair.keys).await?).await?;
    let passive = scope.with_passive(true);
    let mut found = ExternalResources::default();
    let mut would_wait = ExternalResources::default();
    // The key prefix of each resource, and whether its values are needed.
    let resources: BTreeSet<(String, bool)> = samples
        .iter()
        .filter_map(|sample| {
            let (prefix, relative) = scope.split(sample.key.as_bytes())?;
            let name = ObjectKey::parse(relative).filter(|name| may_act_outside(scope.profiles(), name))?;
            Some((format!("{prefix}{}/", sample.resource), needs_value(&name)))
        })
        .collect();
    let pages = resources.into_iter().map(|(resource, values)| {
        let range = KeyRange::prefix(resource.as_bytes());
        standby.pages(ReadRange { range, limit: PAGE, keys_only: !values, revision: 0 }).into_stream()
    });
    let mut pages = stream::iter(pages).flatten_unordered(RESOURCES_AT_ONCE);
    while let Some(page) = pages.try_next().await? {
        encryption.unwrap_keys(&page.kvs).await;
        for kv in page.kvs.iter().filter(|kv| scope.in_scope(&kv.key) && !scope.is_deferred(&kv.key)) {
            let Some(name) = scope.split(&kv.key).and_then(|(_, relative)| ObjectKey::parse(relative)) else {
                continue;
            };
            // The encryption check reports values that cannot be decrypted.
            let plain = encryption.keyring.decrypt(&kv.key, &kv.value).unwrap_or_default();
            let list = if passive.is_deferred(&kv.key) { &mut would_wait } else { &mut found };
            list.add_live_object(scope.profiles(), &kv.key, &name, &plain);
        }
    }
    let mut unknown: BTreeSet<String> =
        samples.iter().filter_map(|sample| without_profile(scope, sample.key.as_bytes())).collect();
    if !unknown.is_empty() && scope.pod_rules().limited_to().is_some() {
        // The primary has the roles of the copied programs, even before the first sync.
        let (copied, own) =
            tokio::try_join!(read_access(primary, scope, encryption), read_access(standby, scope, encryption))?;
        unknown.retain(|resource| copied.allows(resource) || own.allows(resource));
    }
    // A profile that is newer than the last resync has not moved the copies of its resources.
    let deferred = samples.iter().filter(|sample| scope.is_deferred(sample.key.as_bytes()));
    let acting: Vec<String> = deferred.filter_map(|sample| acting_resource(scope, sample.key.as_bytes())).collect();
    let should_wait: BTreeSet<&str> = scope.profiles().waiting().chain(acting.iter().map(String::as_str)).collect();
    Ok(OutsideFact {
        acting: found.counts(),
        would_wait: would_wait.counts(),
        is_acting_by_choice: scope.passive_setting() == Some(false),
        without_profile: unknown.into_iter().collect(),
        live: with_live_copies(Sides { primary, standby }, keys, scope, should_wait).await?,
    })
}

async fn read_access(etcd: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<Access, Error> {
    let keyring = &encryption.keyring;
    let mut access = Access::default();
    for range in BINDINGS.iter().flat_map(|directory| scope.ranges_below(directory)) {
        for_each_value(etcd, encryption, range, |binding| access.add_binding(scope, keyring, binding)).await?;
    }
    for range in ROLES.iter().flat_map(|directory| scope.ranges_below(directory)) {
        for_each_value(etcd, encryption, range, |role| access.add_role(keyring, role)).await?;
    }
    Ok(access)
}
