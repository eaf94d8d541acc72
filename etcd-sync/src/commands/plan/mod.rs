//! `etcd-sync plan`: what a synchronization would do with every key, and the conflicts it would meet; writes nothing.

mod explain;
pub mod flags;

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use etcd_sync_compare::plan::Plan;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::provenance::Moments;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::{Side, Sides};
use etcd_sync_core::link::state::cluster_id_text;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_core::walk::{Walk, WalkOptions};
use etcd_sync_facts::{names, preflight, start};
use etcd_sync_planner::preflight::{ApiFact, Level, apply_reviews, judge};
use etcd_sync_planner::{plan, status};
use etcd_sync_session::Refusal;
use etcd_sync_store::link::identity;
use etcd_sync_store::link::live_kinds::live_kinds;
use etcd_sync_store::link::record::{Record, local_keys};
use etcd_sync_store::link::skew::SkewReader;

use self::flags::PlanConfig;
use crate::flags::output::TableOutput;
use crate::output::{Outcome, print, print_json};

/// Reads both clusters and prints the plan. Exit code 1: the preflight fails or `run` would pause, so nothing of it would be
/// done.
pub async fn run(config: Config, options: PlanConfig) -> Result<Outcome> {
    if !options.explain.is_empty() {
        return explain::run(&config, &options.explain, options.output).await;
    }
    let pair = config.pair()?;
    let encryption = config.encryption()?;
    let (primary, standby) = tokio::try_join!(pair.primary.identity(), pair.standby.identity())?;
    if primary.cluster_id == standby.cluster_id {
        let cluster = cluster_id_text(primary.cluster_id);
        bail!(
            "primary and standby are the same etcd cluster (id {cluster}): check --primary-endpoints and --standby-endpoints"
        );
    }
    if let Some(identity) = identity::shared(&pair.primary, &pair.standby).await? {
        bail!("{}", Refusal::CopyOfStandby { identity });
    }
    let record = Record::read(&pair.standby, &pair.keys).await?;
    let checkpoint = record.checkpoint()?;
    let (role, promotion) = (Role::of_key(record.role.as_ref()), record.promotion().ok().flatten());
    let paused =
        start::refusal(&pair, &config.scope).await?.map(|refusal| status::paused(&refusal, &role, promotion.as_ref()));
    if let (Some(paused), TableOutput::Table) = (&paused, options.output) {
        print(&format!("{paused}\n"));
    }
    let looked_at = preflight::Pair::new(&config, &pair, &encryption, checkpoint.is_none());
    let facts = preflight::facts(looked_at, false).await.context("the preflight is incomplete")?;
    let mut findings = judge(&facts);
    apply_reviews(&mut findings, &config.reviewed);
    let moments = checkpoint.as_ref().map(|checkpoint| Moments {
        base: checkpoint.base,
        // As the resync itself will see it: of a wider scope nothing was looked at before.
        seen: if config.scope.matches(&checkpoint.scope) { checkpoint.seen } else { 0 },
        last_write: record.last_write(),
        began: record.revision,
    });
    let local = local_keys(&pair.standby, &pair.keys).await?;
    let mut plan = Plan::new(options.limit.unwrap_or(usize::MAX));
    // The standby is read after each page of the primary, at the newest revision: a plan is for people, not for fences.
    let reading = WalkOptions { prefetch: true, ..WalkOptions::new(Side::Primary) };
    let sides = Sides { primary: &pair.primary, standby: &pair.standby };
    let live = live_kinds(sides, &pair.keys, &config.scope).await?;
    let scope = &Arc::new(config.scope.keeping_live(&live));
    // What a KMS holds was asked for when the preflight looked at samples.
    let open = |kv: &KeyValue| encryption.keyring.decrypt(&kv.key, &kv.value).ok();
    let mut walk = Walk::new(&scope.ranges_below(CRDS), reading);
    let skew = SkewReader { pair: pair.clone(), scope: Arc::clone(scope), encryption: encryption.clone() };
    plan.pause(record.paused_kinds.clone());
    let mut definitions = pair.chunks(&mut walk);
    while let Some(chunk) = definitions.next().await.context("the plan is incomplete")? {
        plan.learn(&chunk, scope, open);
        plan.pause(skew.definitions(&chunk.lead).await?);
    }
    plan.look_for(names::of_primary(&config, &pair).await?);
    let mut walk = Walk::new(scope.ranges(), reading);
    pair.walk(&mut walk, None, |chunk, _| plan.chunk(chunk, scope, moments, |key| local.contains(key), open))
        .await
        .context("the plan is incomplete")?;
    let served = match &facts.standby_api {
        ApiFact::Answered { serves, .. } => serves.as_ref(),
        _ => None,
    };
    let conflicts = plan.take_conflicts(scope, served);
    let phase = checkpoint.as_ref().map(|checkpoint| checkpoint.phase.name());
    match options.output {
        TableOutput::Json => print_json(&etcd_sync_compat::output::plan(plan::json(
            &plan,
            scope,
            &conflicts,
            paused.as_deref(),
            phase,
            &findings,
        ))),
        TableOutput::Table => {
            print(&plan::text(&plan, scope, &conflicts, paused.is_some(), phase, &findings));
        }
    }
    let failed = paused.is_some() || findings.iter().any(|finding| finding.level == Level::Fail);
    Ok(if failed { Outcome::Differences } else { Outcome::Success })
}
