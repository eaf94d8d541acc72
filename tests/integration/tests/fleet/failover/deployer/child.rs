//! A child outside the pair, with two applications that each lose an edit.

use anyhow::{Result, ensure};
use etcd_sync_harness::fleet::{Program, Registered, Site};
use etcd_sync_harness::kube::objects;
use serde_json::{Value, json};

use super::super::parent::start_site;
use super::application::{Application, WORK, finish_job, job, job_creations, manifest};
use super::charts::{Charts, STORAGE_CLASS};
use super::pair::{Mode, Pair};

/// The application whose user repeats the lost edit.
pub const REPEATED: Application = Application("repeated");
/// The application whose user confirms the older state.
pub const CONFIRMED: Application = Application("confirmed");

const APPLICATIONS: [Application; 2] = [REPEATED, CONFIRMED];

pub struct Child {
    pub agent: Program,
    pub site: Site,
    pub cluster: Registered,
}

/// The objects of both applications, and the number of deletions in their namespace so far.
#[derive(Debug, PartialEq)]
pub struct State {
    objects: [Vec<Value>; 2],
    deletions: usize,
}

impl Child {
    pub async fn start_site() -> Result<Site> {
        let site = start_site("child").await?;
        let class = json!({
            "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": STORAGE_CLASS},
            "provisioner": "dr.example.com/none", "volumeBindingMode": "WaitForFirstConsumer",
        });
        site.api().create_all(&[objects::namespace(WORK), class]).await?;
        Ok(site)
    }

    pub async fn register(site: Site, pair: &Pair, mode: Mode) -> Result<Child> {
        let agent = pair.start_agent(&site, mode).await?;
        let cluster = pair.parent().await_ready(&site, &agent).await?;
        Ok(Child { agent, site, cluster })
    }

    /// Deploys version 1 of both applications, each with a Job.
    pub async fn deploy(&self, parent: &Site, charts: &Charts) -> Result<()> {
        for application in APPLICATIONS {
            parent.api().create(&manifest(job(application.0))).await?;
            application.create(parent, charts, &[&self.cluster], &[job(application.0)]).await?;
        }
        for application in APPLICATIONS {
            finish_job(&self.site, application.0).await?;
            self.await_version(parent, application, 1).await?;
        }
        Ok(())
    }

    /// Edits both applications, and waits until the child has that version.
    pub async fn upgrade(&self, parent: &Site, version: u32) -> Result<()> {
        tokio::try_join!(self.edit(parent, REPEATED, version), self.edit(parent, CONFIRMED, version)).map(drop)
    }

    pub async fn edit(&self, parent: &Site, application: Application, version: u32) -> Result<()> {
        application.edit(parent, version).await?;
        self.await_version(parent, application, version).await
    }

    pub async fn await_version(&self, parent: &Site, application: Application, version: u32) -> Result<()> {
        application.await_version(parent, &self.site, &self.cluster, version).await?;
        application.mark_available(&self.site).await
    }

    /// Waits until both applications are refused, and checks that the child is as it was.
    pub async fn ensure_refused(&self, parent: &Site, before: &State) -> Result<()> {
        for application in APPLICATIONS {
            application.await_refused(parent, &self.cluster).await?;
        }
        self.ensure_unchanged(before).await
    }

    /// Follows both ways out of a refusal. Repeating version 2 changes nothing, and confirming applies version 1.
    pub async fn repeat_and_confirm(&self, parent: &Site) -> Result<()> {
        let before = REPEATED.state(&self.site).await?;
        let uids = CONFIRMED.uids(&self.site).await?;
        let refused = CONFIRMED.state(&self.site).await?;
        // Repeat first, because the deployer deletes no claim while another chart fails to deploy.
        self.edit(parent, REPEATED, 2).await?;
        self.ensure_application_unchanged(CONFIRMED, &refused).await?;
        CONFIRMED.confirm_older_state(parent).await?;
        self.await_version(parent, CONFIRMED, 1).await?;
        self.ensure_application_unchanged(REPEATED, &before).await?;
        ensure!(CONFIRMED.uids(&self.site).await? == uids, "the older state was installed again");
        self.ensure_jobs_ran_once()
    }

    pub async fn await_ready(&self, parent: &Site) -> Result<()> {
        tokio::try_join!(REPEATED.await_ready(parent), CONFIRMED.await_ready(parent)).map(drop)
    }

    pub async fn state(&self) -> Result<State> {
        let objects = [REPEATED.state(&self.site).await?, CONFIRMED.state(&self.site).await?];
        let audit = self.site.plane.audit()?;
        let deletions = audit.iter().filter(|event| event.namespace == WORK && event.verb.starts_with("delete"));
        Ok(State { objects, deletions: deletions.count() })
    }

    pub async fn ensure_unchanged(&self, before: &State) -> Result<()> {
        let now = self.state().await?;
        ensure!(now == *before, "the child has changed from {before:?} to {now:?}");
        self.ensure_jobs_ran_once()
    }

    pub async fn ensure_application_unchanged(&self, application: Application, before: &[Value]) -> Result<()> {
        let now = application.state(&self.site).await?;
        ensure!(now == before, "{} has changed from {} to {}", application.0, json!(before), json!(now));
        Ok(())
    }

    pub fn ensure_jobs_ran_once(&self) -> Result<()> {
        let count = job_creations(&self.site)?;
        ensure!(count == APPLICATIONS.len(), "the child has run {count} Jobs");
        Ok(())
    }
}
