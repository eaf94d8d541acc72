//! `etcd-sync plan`: previews the changes and conflicts of a synchronization. Writes nothing.

mod explain;
pub mod flags;
mod report;

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use common_text::style::Palette;
use etcd_sync_config::Config;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_model::findings::Level;
use etcd_sync_pair::copy::plan::Planning;
use etcd_sync_pair::copy::replacements::ReplacementSearch;
use etcd_sync_pair::copy::{overwrites, start};
use etcd_sync_pair::guards::pods::namespaces_of_both;
use etcd_sync_pair::guards::{Guards, holds};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::preflight::{Clients, apply_reviews};
use etcd_sync_pair::record::identity;
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_session::{DeletionLimits, Overwrites, SessionRefusal, decide_start};

use self::flags::PlanArgs;
use self::report::{FirstSync, PlanReport};
use crate::checks::{CopyReport, before_copy};
use crate::output::guards::controllers::Controllers;
use crate::output::{CommandOutcome, CommandReport, Ending, link_status, palette, show};

/// Reads both clusters and reports the plan. Exits with code 1 if the preflight fails or replication would pause.
pub async fn run(config: Config, options: PlanArgs) -> Result<Ending> {
    if !options.explain.is_empty() {
        return explain::run(&config, &options.explain).await;
    }
    let pair = Pair::new(&config)?;
    let encryption = config.encryption()?;
    let (primary, standby) = tokio::try_join!(pair.primary.identity(), pair.standby.identity())?;
    if primary.cluster_id == standby.cluster_id {
        bail!("{}", SessionRefusal::SameCluster { cluster: primary.cluster_id });
    }
    if let Some(identity) = identity::shared(&pair.primary, &pair.standby).await? {
        bail!("{}", SessionRefusal::CopyOfStandby { identity });
    }
    let record = read_snapshot(&pair.standby, &pair.keys).await?;
    let checkpoint = record.checkpoint.get()?;
    let role = record.role();
    let promotion = record.promotion.known();
    let start = Box::pin(start::preview(&pair, &config.scope, &encryption)).await?;
    let mode = decide_start(&start, &config.scope.fingerprint());
    let refusal = mode.as_ref().err().cloned();
    let mut overwrites = match refusal {
        None | Some(SessionRefusal::Swapped | SessionRefusal::Undecided { .. }) => {
            overwrites::count(&pair, &config.scope, &encryption, &start).await?
        }
        // After any other refusal, no first sync would run, or it would replace nothing.
        Some(_) => Overwrites::default(),
    };
    let limits = DeletionLimits {
        count: options.deletion_limits.deletion_limit_count,
        percent: options.deletion_limits.deletion_limit_percent,
    };
    overwrites.prefer_saving(limits, start.history.saved);
    let too_many = overwrites.check(limits, start.history.saved).err();
    let first_sync = FirstSync { overwrites, needs_approval: too_many.is_some() };
    let guarded = start.guards.apply(&config.scope);
    let mut refusal = refusal.or(too_many);
    if let (Ok(mode), None) = (&mode, &refusal) {
        let search =
            ReplacementSearch { pair: &pair, scope: &guarded, encryption: &encryption, start: &start, is_full: true };
        refusal = Box::pin(search.run(mode)).await.context("the plan is incomplete")?.refusal;
    }
    let pause_text =
        |palette| refusal.as_ref().map(|refusal| link_status::paused(refusal, &role, promotion.as_ref(), palette));
    if let Some(paused) = pause_text(palette()) {
        show(&format!("{paused}\n"));
    }
    let paused = pause_text(Palette::PLAIN);
    let clients = Clients::new(&config, &pair, &encryption, checkpoint.is_none());
    let CopyReport { mut findings, served } =
        before_copy(clients, false).await.context("the preflight is incomplete")?;
    apply_reviews(&mut findings, &config.reviewed);
    let limit = options.limit;
    let mut planning = Planning::start(&config, &pair, &encryption, &record, limit, Some(start.own_claims.clone()))
        .await
        .context("the plan is incomplete")?;
    planning.scope = Arc::new(Arc::unwrap_or_clone(planning.scope).with_definitions(start.guards.definitions.clone()));
    let scope = Arc::clone(&planning.scope);
    // The preflight has already unwrapped the KMS data keys of its samples.
    let ((), (leases, _), namespaces) = tokio::try_join!(
        Box::pin(planning.add_scope(&pair)),
        holds::leases(&pair.primary, &scope),
        namespaces_of_both(&pair, &scope)
    )
    .context("the plan is incomplete")?;
    let mut plan = planning.plan;
    let conflicts = plan.take_conflicts(&scope, served.as_ref());
    // A primary without Leases runs no controllers, for example because it has only plain keys.
    let controllers = (!leases.is_empty()).then(|| Controllers::new(&guarded, &namespaces, &leases, None));
    let ending_pods = if start.guards.ends_pods {
        let guards = Guards::new(&pair.standby, &pair.keys, &encryption, &guarded);
        guards.pods(&guarded).unwanted().await.context("the pods that would end cannot be read")?
    } else {
        PodList::default()
    };
    let phase = checkpoint.as_ref().map(|checkpoint| checkpoint.phase.name());
    let failed = paused.is_some() || findings.iter().any(|finding| finding.level == Level::Fail);
    let is_verbose = options.verbose || limit == usize::MAX;
    let report = PlanReport {
        plan,
        scope,
        conflicts,
        first_sync,
        paused,
        phase,
        findings,
        controllers,
        ending_pods,
        is_verbose,
    };
    Ok(Ending::new(report, Ok(CommandOutcome::success_if(!failed))))
}

impl CommandReport for PlanReport {
    fn text(&self) -> String {
        report::text(self)
    }

    fn json(&self) -> serde_json::Value {
        report::json(self)
    }
}
