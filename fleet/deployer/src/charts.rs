//! Looks up HelmCharts in their repositories. The result does not affect deployments, because a child that pulls may reach
//! a repository that the hub cannot.

use std::sync::Arc;

use etcd_sync_fleet_api::apps::{ChartPhase, HelmChart};
use etcd_sync_fleet_core::distribution::deploy::chart::{InvalidChart, timeout, validate};
use etcd_sync_fleet_core::distribution::deploy::redact::printable;
use futures_util::stream;
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::controller::{self, Reconciler};
use crate::error::{Error, Result};
use crate::helm::Helm;
use crate::parent::Parent;

/// The limit on concurrent chart lookups, so that `helm` processes remain available for deployments.
const MAX_LOOKUPS: usize = 2;

/// Keeps the phase of every HelmChart current. `component` is the source of events. Never returns.
pub async fn look_up_charts(client: Client, component: &'static str, helm: Helm) {
    let charts = Charts { client: client.clone(), component, helm, lookups: Semaphore::new(MAX_LOOKUPS) };
    controller::run(Api::all(client), stream::pending(), Arc::new(charts)).await;
}

struct Charts {
    client: Client,
    component: &'static str,
    helm: Helm,
    lookups: Semaphore,
}

impl Reconciler<HelmChart> for Charts {
    fn state(&self, _: &str) -> Option<bool> {
        Some(true)
    }

    async fn reconcile(&self, namespace: &str, name: &str) -> Result<()> {
        let client = self.client.clone();
        let namespace = namespace.to_owned();
        let parent = Parent { client, namespace, component: self.component, labels: [].into() };
        let Some(chart) = parent.get::<HelmChart>(name).await? else { return Ok(()) };
        let result = self.look_up(&parent, &chart).await;
        if matches!(result, Err(Error::Postponed)) {
            return result;
        }
        let reason = result.as_ref().err().map(|error| printable(&error.to_string()));
        let phase = if result.is_ok() { ChartPhase::Found } else { ChartPhase::NotFound };
        let old = chart.status.clone().unwrap_or_default();
        let generation = chart.metadata.generation.unwrap_or_default();
        if (old.phase, old.observed_generation) != (Some(phase), generation)
            || old.reason != reason.as_deref().unwrap_or_default()
        {
            if let Some(reason) = &reason {
                parent.event(&chart, "Warning", "ChartNotFound", reason).await;
            }
            parent
                .write_status(&chart, json!({"phase": phase, "reason": reason, "observedGeneration": generation}))
                .await?;
        }
        result
    }
}

impl Charts {
    async fn look_up(&self, parent: &Parent, HelmChart { metadata, spec, is_malformed, .. }: &HelmChart) -> Result<()> {
        if *is_malformed {
            return Err(Error::Failed("the spec of the HelmChart is malformed; correct it".into()));
        }
        validate(spec)?;
        if spec
            .chart_pull_secret
            .as_ref()
            .is_some_and(|it| !it.namespace.is_empty() && it.namespace != parent.namespace)
        {
            return Err(InvalidChart::PullSecret.into());
        }
        let _permit = self.lookups.acquire().await;
        let lookup = async {
            let mut workspace = self.helm.workspace(timeout(spec), Value::Null)?;
            let (flags, chart) = workspace.source(spec, parent.login(spec).await?).await?;
            workspace.run("show chart", &flags, &[&chart]).await.map(drop)
        };
        self.helm.slot(metadata, spec).await?.interruptible(Box::pin(lookup)).await
    }
}
