//! Lists the synchronized objects whose controllers change resources outside the cluster. Every pair has some, so only
//! unknown or unintended effects are warnings.

use std::collections::BTreeSet;

use common_kms::Encryption;
use common_text::first;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::link::side::Side;
use etcd_sync_core::object::object_key::ObjectKey;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::compare::conflicts::{ExternalResources, may_act_outside, needs_value};
use etcd_sync_model::compare::profiled::without_profile;
use etcd_sync_model::findings::{Checked, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::guards::hiding::read_access;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::sources::samples::Sample;
use etcd_sync_pair::record::snapshot::{RecordError, applied_scope};

use super::SwitchObservation;
use super::context::SwitchContext;

/// Keys in the first page of each resource.
const PAGE: i64 = 100;
/// Maximum number of resources in the list. `etcd-sync plan --verbose` lists all.
const NAMED_MAX: usize = 10;

/// The synchronized resources, classified by their profiles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutsideFact {
    /// The number of live objects of each resource that has external effects.
    pub acting: Vec<(String, u64)>,
    /// Custom resources that have no profile, and that a program on the standby may access.
    pub without_profile: Vec<String>,
}

pub async fn read(context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>) -> Result<OutsideFact, ReadError> {
    context.skip_in_failover()?;
    let samples = &context.copy().await.samples().await?.primary;
    let count = count_objects(pair, &options.config.scope, options.encryption, samples);
    context.read(&Side::BOTH, options.check_timeout(), count).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "which objects have effects outside the clusters";
    let fact = report.require_known(&seen.outside, WarningId::EffectsUnknown, what, "run `etcd-sync plan`")?;
    if !fact.acting.is_empty() {
        report.pass(format!(
            "{} are live, so a controller that runs and is not held can act on them. Hold it with --hold-controller, \
             or do not let its namespace run",
            listed(&fact.acting)
        ));
    }
    // One finding per resource, so that reviewing one does not hide a new one.
    for resource in &fact.without_profile {
        let evidence =
            format!("{resource} have no profile and are live, so an operator of theirs that is not held can act");
        report.warn(WarningId::NoProfile.about(&[resource]), evidence, "add a resource profile (see docs/scope.md)");
    }
    report.otherwise_pass("no live object is known to have effects outside the clusters");
    Ok(())
}

fn listed(counts: &[(String, u64)]) -> String {
    let names: Vec<String> = counts.iter().map(|(resource, count)| format!("{resource} ({count})")).collect();
    first(&names, names.len() as u64, NAMED_MAX)
}

/// Counts the objects with external effects, by resource. `samples` must have an object of every synchronized resource.
/// Values are read only for Services.
async fn count_objects(
    Pair { primary, standby, keys }: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    samples: &[Sample],
) -> Result<OutsideFact, RecordError> {
    let scope = &applied_scope(standby, keys, scope).await?;
    let mut found = ExternalResources::default();
    // The key prefix of each resource, and whether its values are needed.
    let resources: BTreeSet<(String, bool)> = samples
        .iter()
        .filter_map(|sample| {
            let (prefix, relative) = scope.split(sample.key.as_bytes())?;
            let name = ObjectKey::parse(relative).filter(|name| may_act_outside(scope.profiles(), name))?;
            Some((format!("{prefix}{}/", sample.resource), needs_value(&name)))
        })
        .collect();
    let ranges = |with_values: bool| {
        let selected = resources.iter().filter(|(_, needs_values)| *needs_values == with_values);
        Vec::from_iter(selected.map(|(resource, _)| KeyRange::prefix(resource.as_bytes())))
    };
    let mut add = |kv: KeyValue| {
        let is_live_copy = scope.in_scope(&kv.key) && !scope.is_deferred(&kv.key);
        let Some(name) = scope.object_key(&kv.key).filter(|_| is_live_copy) else { return };
        // The encryption check reports values that cannot be decrypted.
        let plain = encryption.keyring.decrypt(&kv.key, &kv.value).unwrap_or_default();
        found.add_live_object(scope.profiles(), &kv.key, &name, &plain);
    };
    Scan::keys(standby, ranges(false), PAGE).for_each(&mut add).await?;
    Scan::objects(standby, encryption, ranges(true), PAGE).for_each(&mut add).await?;
    let mut unknown: BTreeSet<String> =
        samples.iter().filter_map(|sample| without_profile(scope, sample.key.as_bytes())).collect();
    if !unknown.is_empty() && !scope.pod_rules().runs_all() {
        // The primary has the roles of the copied programs, even before the first sync.
        let (copied, own) =
            tokio::try_join!(read_access(primary, scope, encryption), read_access(standby, scope, encryption))?;
        unknown.retain(|resource| copied.allows(resource) || own.allows(resource));
    }
    Ok(OutsideFact { acting: found.counts(), without_profile: unknown.into_iter().collect() })
}
