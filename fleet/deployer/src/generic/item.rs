//! Applies one object of a Description.

use common_text::names::is_dns_subdomain;
use etcd_sync_fleet_api::apps::{Feed, JobRecord};
use etcd_sync_fleet_core::distribution::deploy::desired::{Autoscaler, autoscaler_targets, desired};
use etcd_sync_fleet_core::distribution::deploy::failures::failed_backend;
use etcd_sync_fleet_core::distribution::deploy::jobs;
use etcd_sync_fleet_core::distribution::deploy::objects::account_of_token;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::owners::Owners;
use super::write::write;
use crate::autoscalers;
use crate::child::Child;
use crate::error::{Error, Result};

/// The number of attempts to write an object that others change meanwhile.
const MAX_ATTEMPTS: usize = 4;

/// A listed object and its progress.
pub(super) struct Item {
    pub feed: Feed,
    pub listed: Value,
    /// The object's API path, or `None` while the child does not serve its kind.
    pub path: Option<String>,
    pub failure: Option<Error>,
    pub job: Option<JobRecord>,
    /// Whether the object is left to the synchronizer. It then has no path.
    pub is_left: bool,
    /// Whether the object is not tracked yet, and the other cluster of a pair has created it.
    pub is_inherited: bool,
}

/// The state that the objects of one attempt share.
pub(super) struct Context<'a> {
    pub child: &'a Child,
    pub owners: Owners<'a>,
    /// The listed HorizontalPodAutoscalers, which may not exist yet.
    pub autoscalers: Vec<Value>,
    /// The objects that failed before this stage.
    pub failed: Vec<Feed>,
}

impl Item {
    pub async fn apply(&mut self, context: &Context<'_>, path: &str) -> Result<()> {
        for _ in 1..MAX_ATTEMPTS {
            match self.attempt(context, path, true).await {
                Err(Error::Refused(409, _)) => {}
                result => return result,
            }
        }
        // The last attempt omits the `resourceVersion` precondition, because frequent status updates can cause a
        // conflict every time.
        self.attempt(context, path, false).await
    }

    async fn attempt(&mut self, context: &Context<'_>, path: &str, is_exact: bool) -> Result<()> {
        let child = context.child;
        let feed = &self.feed;
        let now = Timestamp::now();
        let live = child.get(&format!("read {feed}"), path).await?.unwrap_or_default();
        let is_being_deleted = live["metadata"]["deletionTimestamp"].is_string();
        if (live.is_null() || is_being_deleted)
            && jobs::outcome_of_missing_job(self.job.as_slice(), &self.listed, now).is_some()
        {
            return Ok(());
        }
        if is_being_deleted {
            return Err(Error::Temporary(format!("{feed} is being deleted in the child; check its finalizers")));
        }
        if let Some(server) = failed_backend(&self.listed, &context.failed).filter(|_| live.is_null()) {
            return Err(Error::Failed(format!("{feed} waits for {server}, which may be its server")));
        }
        if let Some(account) = account_of_token(&self.listed).filter(|_| live.is_null()) {
            require_account(child, feed, account).await?;
        }
        let autoscaler = if context.autoscalers.iter().any(|autoscaler| autoscaler_targets(autoscaler, feed)) {
            Autoscaler::Present
        } else {
            autoscalers::find(child, &self.listed, &live).await
        };
        let mut object = desired(&self.listed, &live, autoscaler);
        let job = jobs::record(&self.listed, &live, now);
        context.owners.annotate(&mut object, &self.listed, &live).await?;
        write(child, &format!("apply {feed}"), path, object, live, is_exact).await?;
        self.job = job;
        Ok(())
    }
}

/// Fails while the ServiceAccount of a token is missing, because the child would delete the Secret at once.
async fn require_account(child: &Child, secret: &Feed, account: &str) -> Result<()> {
    if !is_dns_subdomain(account) {
        return Err(Error::Failed(format!("{secret} names an invalid ServiceAccount; correct its annotation")));
    }
    let path = format!("/api/v1/namespaces/{}/serviceaccounts/{account}", secret.namespace);
    match child.get_metadata("read the ServiceAccount of a token", &path).await {
        Ok(None) => Err(Error::Waiting(format!("{secret} waits for its ServiceAccount; add that as a feed"))),
        // The permission to write Secrets is enough to deploy one.
        Ok(Some(_)) | Err(Error::Refused(403, _)) => Ok(()),
        Err(error) => Err(error),
    }
}
