//! Lists the programs that can act from the standby, and the webhooks that the holds may have stopped.

use std::collections::BTreeSet;

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::holds::{HoldFault, name};
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::waiting::WEBHOOK_DIRECTORIES;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::findings::{Check, Finding, Level, Purpose, WarningId};
use etcd_sync_model::situation::Defect;
use etcd_sync_pair::guards::Guards;
use etcd_sync_pair::guards::holds::leases;
use etcd_sync_pair::guards::pods::namespaces_of_both;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::FactError;
use etcd_sync_pair::preflight::reads::read_fact;
use etcd_sync_pair::record::snapshot::{RecordError, read_checkpoint};
use futures_util::future::try_join_all;

use super::context::SwitchContext;
use super::facts::Facts;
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

/// Returns `None` if there is nothing to check: a failover releases the holds in a moment, and plain keys have none.
pub async fn gather(context: &SwitchContext<'_>) -> Option<Result<ControllersFact, FactError>> {
    let SwitchContext { options, pair, .. } = context;
    let scope = &options.config.scope;
    let etcds = context.etcds().await;
    // Other checks report a cluster that does not answer.
    let is_reachable = etcds.primary.is_ok() && etcds.standby.is_ok();
    if context.purpose == Purpose::Failover || !is_reachable || scope.kubernetes_prefixes().next().is_none() {
        return None;
    }
    Some(read_fact(options.check_timeout(), Box::pin(read(pair, scope, options.encryption))).await)
}

pub fn decide(facts: &Facts, found: Option<Result<ControllersFact, FactError>>) -> Vec<Finding> {
    match found {
        Some(Ok(ControllersFact { controllers, holds, unserved, lacks_pod_block, unblocked }))
            if facts.kubernetes.standby =>
        {
            let webhooks = unserved.iter().map(|webhook| webhook.finding(&holds));
            let pods = lacks_pod_block.then(missing_block_finding).into_iter();
            let pods = pods.chain((!unblocked.is_empty()).then(|| unblocked_finding(&unblocked)));
            // The list of missing holds covers too many Leases.
            let is_failing = facts.standby.as_ref().is_ok_and(|standby| standby.hold_fault == Some(HoldFault::Failing));
            let failing =
                is_failing.then(|| facts.defect(Check::Outside, WarningId::HoldsFailing, Defect::HoldsFailing));
            controllers.findings().into_iter().chain(failing).chain(pods).chain(webhooks).collect()
        }
        Some(Err(why)) => {
            let evidence = format!("it is not known which controllers can act from the standby ({why})");
            let warning = WarningId::EffectsUnknown.about(&[&why]);
            vec![facts.expected_in_failover(Check::Outside, warning, Level::Warn, evidence, "run `etcd-sync plan`")]
        }
        Some(Ok(_)) | None => Vec::new(),
    }
}

async fn read(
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
    let mut webhooks = Vec::new();
    for range in WEBHOOK_DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory)) {
        for_each_value(standby, encryption, range, |stored| webhooks.extend(Webhook::all(keyring, stored))).await?;
    }
    webhooks.retain(|webhook| webhook.fails_closed);
    webhooks.sort();
    webhooks.dedup_by_key(|one| (one.configuration.clone(), one.namespace.clone(), one.service.clone()));
    let checks = webhooks.into_iter().map(async |webhook| {
        let mut is_served = false;
        for range in scope.ranges_below(&format!("endpointslices/{}/", webhook.namespace)) {
            for_each_value(standby, encryption, range, |slice| {
                is_served |= webhook.is_served_by(keyring, slice, |_| true)
            })
            .await?;
        }
        Ok::<_, Error>((!is_served).then_some(webhook))
    });
    Ok(try_join_all(checks).await?.into_iter().flatten().collect())
}

async fn for_each_value(
    etcd: &Etcd,
    encryption: &Encryption,
    range: KeyRange,
    mut each: impl FnMut(&KeyValue),
) -> Result<(), Error> {
    let mut pages = etcd.pages(ReadRange { range, limit: PAGE, keys_only: false, revision: 0 });
    while let Some(page) = pages.next().await? {
        encryption.unwrap_keys(&page.kvs).await;
        page.kvs.iter().for_each(&mut each);
    }
    Ok(())
}
