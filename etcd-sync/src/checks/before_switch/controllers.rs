//! Lists the programs that can act from the standby, and the webhooks that the holds may have stopped.

use std::collections::BTreeSet;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::link::holds::{HoldFault, name};
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::link::waiting::WEBHOOK_DIRECTORIES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::findings::{Checked, Level, Report, WarningId};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::situation::Defect;
use etcd_sync_pair::cluster::read::Scan;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::guards::holds::leases;
use etcd_sync_pair::guards::pods::namespaces_of_both;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::{RecordError, read_checkpoint};
use futures_util::future::try_join_all;

use super::SwitchObservation;
use super::context::SwitchContext;
use crate::kubernetes::webhooks::Webhook;
use crate::output::guards::controllers::Controllers;
use crate::output::guards::pods::{missing_block_finding, unblocked_finding};

/// Values in one page.
const PAGE: i64 = 100;

pub struct ControllersFact {
    controllers: Controllers,
    /// The names of the standby's holds.
    holds: Vec<String>,
    unserved: Vec<Webhook>,
    lacks_pod_block: bool,
    /// The pods that run in spite of the block.
    unblocked: PodList,
}

/// A failover releases the holds in a moment, and plain keys have none.
pub async fn read(
    context @ SwitchContext { options, pair, .. }: &SwitchContext<'_>,
) -> Result<ControllersFact, ReadError> {
    let scope = &options.config.scope;
    context.skip_in_failover()?;
    if scope.kubernetes_prefixes().next().is_none() {
        return Err(ReadError::Skipped("the scope has only plain keys"));
    }
    context.read(&Side::BOTH, options.check_timeout(), Box::pin(read_guards(pair, scope, options.encryption))).await
}

pub fn check(seen: &SwitchObservation, report: &mut Report) -> Checked {
    let what = "which controllers can act from the standby";
    let found = report.require_known(&seen.controllers, WarningId::EffectsUnknown, what, "run `etcd-sync plan`")?;
    if !seen.kubernetes.standby {
        return Ok(());
    }
    report.add(found.controllers.findings());
    // The list of missing holds covers too many Leases.
    if report.require(&seen.standby)?.record.current_hold_fault() == Some(HoldFault::Failing) {
        seen.report_defect(report, Level::Warn, WarningId::HoldsFailing, Defect::HoldsFailing);
    }
    report.add(found.lacks_pod_block.then(missing_block_finding));
    report.add((!found.unblocked.is_empty()).then(|| unblocked_finding(&found.unblocked)));
    report.add(found.unserved.iter().map(|webhook| webhook.finding(&found.holds)));
    Ok(())
}

async fn read_guards(
    pair @ Pair { primary, standby, keys }: &Pair,
    scope: &Scope,
    encryption: &Encryption,
) -> Result<ControllersFact, RecordError> {
    // Read the Leases first, so that a new one has had the time to get its hold.
    let ((leases, _), checkpoint) = tokio::try_join!(leases(primary, scope), read_checkpoint(standby, keys))?;
    let guards = Guards::new(standby, keys, encryption, scope);
    let rules = PodRules::current(scope, checkpoint.get()?.as_ref());
    let scope = guards.scope_for(scope, &rules).await?;
    let holds: BTreeSet<_> = guards.holds().list().await?.into_iter().collect();
    let namespaces = namespaces_of_both(pair, &scope).await?;
    // Before the first sync and during a change, the synchronizer sets the block and ends the pods.
    let is_blocking = checkpoint.exists() && rules.has_block() && !rules.is_restarting;
    Ok(ControllersFact {
        lacks_pod_block: is_blocking && !guards.has_whole_block().await?,
        unblocked: if is_blocking { guards.pods(&scope).unwanted().await? } else { PodList::default() },
        // Before the first sync, describe the holds that it will set.
        controllers: Controllers::new(&scope, &namespaces, &leases, checkpoint.exists().then_some(&holds)),
        holds: holds.iter().map(|key| name(key)).collect(),
        unserved: unserved_webhooks(standby, &scope, encryption).await?,
    })
}

async fn unserved_webhooks(standby: &Etcd, scope: &Scope, encryption: &Encryption) -> Result<Vec<Webhook>, Error> {
    let keyring = &encryption.keyring;
    let ranges = Vec::from_iter(WEBHOOK_DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory)));
    let configurations = Scan::objects(standby, encryption, ranges, PAGE);
    let found: Vec<_> = configurations.map(|stored| Vec::from_iter(Webhook::all(keyring, &stored))).await?;
    let mut webhooks = found.concat();
    webhooks.retain(|webhook| webhook.fails_closed);
    webhooks.sort();
    webhooks.dedup_by_key(|one| (one.configuration.clone(), one.namespace.clone(), one.service.clone()));
    let checks = webhooks.into_iter().map(async |webhook| {
        let ranges = scope.ranges_below(&format!("endpointslices/{}/", webhook.namespace));
        let slices = Scan::objects(standby, encryption, ranges, PAGE);
        let is_served = slices.any(|slice| webhook.is_served_by(keyring, slice, |_| true)).await?;
        Ok::<_, Error>((!is_served).then_some(webhook))
    });
    Ok(try_join_all(checks).await?.into_iter().flatten().collect())
}
