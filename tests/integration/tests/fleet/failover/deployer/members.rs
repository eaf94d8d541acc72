//! Subscriptions that select the clusters of the pair itself.

use anyhow::{Result, ensure};
use etcd_sync_fleet_core::distribution::deploy::history::DEPLOYER_LABEL;
use etcd_sync_harness::kube::path;
use serde_json::{Value, json};

use super::application::{
    Application, WORK, await_object, config_map, cron_job, finish_job, has_phase, helm_chart, job, job_creations,
    manifest, status_contains, subscription, uid,
};
use super::charts::{Charts, chart_version};
use super::pair::Pair;

/// Selects both clusters. It also has a Job, a CronJob, and objects that are not synchronized.
const BOTH: Application = Application("both");
/// Selects the first primary, and after the failover the promoted cluster, which upgrades it.
const UPGRADED: Application = Application("upgraded");
/// Moves like [`UPGRADED`], but the promoted cluster has nothing to change before it uninstalls.
const UNCHANGED: Application = Application("unchanged");
/// Releases that an administrator and the deployer of an unrelated cluster have installed.
const FOREIGN: [Application; 2] = [Application("by-hand"), Application("by-other-deployer")];

const LEFT: &str = "left to the synchronizer";

pub struct Members {
    /// The objects of [`BOTH`], which the first primary has created.
    state: Vec<Value>,
    job_uids: Vec<Value>,
}

impl Members {
    pub async fn deploy(pair: &Pair, charts: &Charts) -> Result<Members> {
        let parent = pair.parent();
        let primary = &pair.primary.cluster;
        let plain = [jobs(), local_objects()].concat();
        let local_chart = helm_chart("local-chart", charts, "kube-system");
        parent.api().create_all(&Vec::from_iter(plain.iter().cloned().map(manifest))).await?;
        parent.api().create(&local_chart).await?;
        BOTH.create(parent, charts, &[primary, &pair.standby.cluster], &[plain, vec![local_chart]].concat()).await?;
        for application in [UPGRADED, UNCHANGED] {
            application.create(parent, charts, &[primary], &[]).await?;
        }
        let namespace = format!("--namespace={WORK}");
        let label = format!("--labels={DEPLOYER_LABEL}=clusternet-other");
        charts.install(parent, FOREIGN[0].0, &[&namespace]).await?;
        charts.install(parent, FOREIGN[1].0, &[&namespace, &label]).await?;

        finish_job(parent, BOTH.0).await?;
        for application in [BOTH, UPGRADED, UNCHANGED] {
            application.await_version(parent, parent, primary, 1).await?;
        }
        for object in [local_objects(), vec![config_map("kube-system", "local-chart")]].concat() {
            let path = path(&object)?;
            await_object(parent, &path, Value::is_object).await?;
            await_object(&pair.standby.site, &path, Value::is_object).await?;
            ensure!(uid(parent, &path).await? != uid(&pair.standby.site, &path).await?, "{path} is a copy");
        }
        let members = Members { state: BOTH.state(parent).await?, job_uids: job_uids(pair).await? };
        members.ensure_standby_is_passive(pair).await?;
        Ok(members)
    }

    /// Waits until the standby's deployer has left the synchronized objects alone, and checks that it created no Job.
    pub async fn ensure_standby_is_passive(&self, pair: &Pair) -> Result<()> {
        let [description, release] = BOTH.holders(&pair.standby.cluster);
        await_object(pair.parent(), &description, |it| has_phase(it, "Success") && status_contains(it, LEFT)).await?;
        await_object(pair.parent(), &release, |it| has_phase(it, "deployed") && status_contains(it, LEFT)).await?;
        for holder in [description, release] {
            await_object(pair.parent(), &holder, |it| status_contains(it, "LeftToSynchronizer")).await?;
        }
        for job in jobs() {
            ensure!(pair.standby.site.api().get(&path(&job)?).await?.is_none(), "the standby has a {}", job["kind"]);
        }
        self.ensure_primary_is_active(pair).await
    }

    /// Waits until the primary's deployer manages all objects, and checks that it has kept those of the other cluster.
    pub async fn ensure_primary_is_active(&self, pair: &Pair) -> Result<()> {
        for (holder, phase) in BOTH.holders(&pair.primary.cluster).iter().zip(["Success", "deployed"]) {
            await_object(pair.parent(), holder, |it| has_phase(it, phase) && !status_contains(it, LEFT)).await?;
        }
        // The generation is not compared, because a new owner annotation raises that of a Deployment.
        let without_generations = |state: &[Value]| Vec::from_iter(state.iter().map(|it| json!([it[0][1], it[1]])));
        let now = BOTH.state(pair.parent()).await?;
        ensure!(without_generations(&now) == without_generations(&self.state), "{:?} became {now:?}", self.state);
        ensure!(job_uids(pair).await? == self.job_uids, "a Job or a CronJob was replaced");
        let count = job_creations(&pair.primary.site)? + job_creations(&pair.standby.site)?;
        ensure!(count == jobs().len(), "the pair has created {count} Jobs and CronJobs");
        Ok(())
    }

    /// Upgrades the application of both clusters, and waits until the standby's deployer has seen that.
    pub async fn upgrade(pair: &Pair) -> Result<()> {
        let parent = pair.parent();
        BOTH.edit(parent, 2).await?;
        BOTH.await_version(parent, parent, &pair.primary.cluster, 2).await?;
        let [description, release] = BOTH.holders(&pair.standby.cluster);
        let has_version = |it: &Value| it["spec"]["version"] == chart_version(2) && has_phase(it, "deployed");
        await_object(parent, &release, has_version).await?;
        await_object(parent, &description, |it| it["metadata"]["generation"] == 2 && has_phase(it, "Success")).await
    }

    /// Waits until the promoted cluster refuses the state from before [`Members::upgrade`], and then confirms that state.
    pub async fn confirm_refused_state(pair: &Pair) -> Result<()> {
        BOTH.await_refused(pair.parent(), &pair.primary.cluster).await?;
        BOTH.confirm_older_state(pair.parent()).await
    }

    /// Selects the promoted cluster, which must take over what the other cluster installed, and nothing else.
    pub async fn move_to_promoted_cluster(pair: &Pair, charts: &Charts) -> Result<()> {
        let parent = pair.parent();
        let promoted = &pair.primary.cluster;
        let uids = [UPGRADED.uids(parent).await?, UNCHANGED.uids(parent).await?];
        UNCHANGED.select(parent, promoted).await?;
        UPGRADED.select(parent, promoted).await?;
        UPGRADED.edit(parent, 2).await?;
        for application in FOREIGN {
            let chart = helm_chart(application.0, charts, WORK);
            parent.api().create_all(&[chart.clone(), subscription(application.0, &[promoted], &[chart])]).await?;
        }

        UNCHANGED.await_version(parent, parent, promoted, 1).await?;
        UPGRADED.await_version(parent, parent, promoted, 2).await?;
        ensure!([UPGRADED.uids(parent).await?, UNCHANGED.uids(parent).await?] == uids, "objects were installed again");
        for application in FOREIGN {
            let [_, release] = application.holders(promoted);
            await_object(parent, &release, |it| status_contains(it, "someone else installed")).await?;
        }
        Ok(())
    }

    /// Deletes the Subscriptions of [`Members::move_to_promoted_cluster`]. The old primary must have rejoined.
    pub async fn uninstall(pair: &Pair) -> Result<()> {
        let parent = pair.parent();
        let own = async |application: Application| {
            application.delete(parent).await?;
            let left = application.state(parent).await?;
            ensure!(left.is_empty(), "{} has left {left:?}", application.0);
            Ok(())
        };
        let foreign = async |application: Application| {
            let before = application.state(parent).await?;
            ensure!(before.len() == 2, "{} is not a ConfigMap and one revision: {before:?}", application.0);
            application.delete(parent).await?;
            ensure!(application.state(parent).await? == before, "{} was uninstalled", application.0);
            Ok(())
        };
        tokio::try_join!(own(UPGRADED), own(UNCHANGED), foreign(FOREIGN[0]), foreign(FOREIGN[1])).map(drop)
    }
}

fn jobs() -> Vec<Value> {
    vec![job(BOTH.0), cron_job(BOTH.0)]
}

/// Objects that each cluster has for itself, because of their namespace or their label.
fn local_objects() -> Vec<Value> {
    let mut labelled = config_map(WORK, "labelled");
    labelled["metadata"]["labels"] = json!({"fleet.etcd-sync.io/cluster-local": "true"});
    vec![config_map("kube-system", "local"), labelled]
}

async fn job_uids(pair: &Pair) -> Result<Vec<Value>> {
    let mut uids = Vec::new();
    for job in jobs() {
        uids.push(uid(pair.parent(), &path(&job)?).await?);
    }
    Ok(uids)
}
