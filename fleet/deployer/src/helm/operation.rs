//! The Helm commands that change a release.

use etcd_sync_fleet_api::apps::{HelmRelease, HelmReleaseSpec, Raw};
use etcd_sync_fleet_core::distribution::deploy::chart::{digest, timeout};
use etcd_sync_fleet_core::distribution::deploy::deletion::Step;
use etcd_sync_fleet_core::distribution::deploy::history::{
    DEPLOYER_LABEL, DIGEST_LABEL, History, MAX_REVISIONS, crd_labels,
};
use etcd_sync_fleet_core::distribution::deploy::manifest::Summary;
use etcd_sync_fleet_core::distribution::names::SUBSCRIPTION_UID;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::crds::Crds;
use super::deletions::Deletions;
use super::dry_run;
use super::process::{ARCHIVE, Helm, Workspace};
use crate::child::Child;
use crate::error::{Error, Result};
use crate::heir::subscription_uid;
use crate::parent::{Login, Parent};
use crate::removal::{self, Forbidden};
use crate::slots::Slot;
use crate::storage::{Contents, Storage};

/// A change to a release that has valid names and belongs to this deployer.
pub(crate) struct Operation<'a> {
    parent: &'a Parent,
    child: &'a Child,
    release: &'a HelmRelease,
    spec: &'a HelmReleaseSpec,
    storage: Storage<'a>,
    workspace: Workspace<'a>,
}

/// The results of the steps before an installation or an upgrade.
#[derive(Default)]
struct Prepared {
    /// The names of the CRDs in `crds/`, if they were read.
    crds: Vec<String>,
    skips_crds: bool,
    /// The next revision of an upgrade.
    next: Option<Contents>,
}

impl<'a> Operation<'a> {
    pub fn new(helm: &'a Helm, parent: &'a Parent, child: &'a Child, release: &'a HelmRelease) -> Result<Self> {
        let spec = &release.spec;
        let workspace = helm.workspace(timeout(&spec.options), values(spec).unwrap_or_default())?;
        workspace.write(".kubeconfig", &child.kubeconfig())?;
        Ok(Operation { parent, child, release, spec, storage: Storage::new(child, spec), workspace })
    }

    /// Installs or upgrades the release. A failed upgrade is rolled back.
    pub async fn deploy(mut self, mut slot: Slot<'_>, login: Option<Login>) -> Result<()> {
        let mut history = slot.interruptible(self.storage.repaired_history()).await?;
        if history.is_uninstalled() {
            self.storage.purge().await?;
            history = History::default();
        }
        if history.latest_with_digest(&digest(self.spec)).is_none() && history.rollback_target().is_some() {
            // Roll back to remove the objects of an interrupted upgrade. Ignore errors, because the new spec may fix
            // their cause.
            let _ = self.roll_back().await;
            history = self.storage.repaired_history().await?;
        }
        if history.deployed_with_digest(&digest(self.spec)).is_some() {
            return Ok(());
        }
        let result = match slot.interruptible(Box::pin(self.prepare(&history, login))).await {
            // Only the preparation is interruptible. Interrupting the steps below would run hooks twice, and leave a
            // partial upgrade active.
            Ok(prepared) if prepared.next.is_some() => Box::pin(self.upgrade(&history, prepared)).await,
            Ok(prepared) => Box::pin(self.install(&history, prepared)).await,
            Err(error) => Err(error),
        };
        let error = match result {
            Ok(()) | Err(Error::Postponed) => return result,
            Err(error) => error,
        };
        Err(match self.roll_back().await {
            Ok(None) => error,
            Ok(Some(number)) => Error::RolledBack(number, Box::new(error)),
            Err(unavailable @ Error::Unavailable(_)) => unavailable,
            // Omit the rollback error, which could quote earlier Helm values that cannot be redacted here.
            Err(_) => error.reworded(format!("the rollback failed too (see `helm history` in the child): {error}")),
        })
    }

    /// Uninstalls the release. Its history stays until the objects are gone, so that each attempt can report them.
    pub async fn uninstall(self) -> Result<()> {
        // Roll back an interrupted upgrade first. It leaves objects of two revisions, and Helm deletes only those of
        // the latest.
        if !self.storage.history().await?.is_uninstalling()
            && let Err(error @ Error::Unavailable(_)) = self.roll_back().await
        {
            return Err(error);
        }
        let history = self.storage.history().await?;
        let Some(number) = history.0.last().map(|latest| latest.number) else { return Ok(()) };
        if !history.is_uninstalled() {
            let mut deletions = self.deletions(number).await?;
            if !history.is_uninstalling() {
                Box::pin(deletions.await_new_charts()).await?;
            }
            let objects = Box::pin(deletions.before_uninstall()).await?;
            let waits = self.spec.options.wait && deletions.runs_hook("post-delete");
            if let Err(error) = self.run_uninstall([("--keep-history", true), ("--wait", waits)]).await {
                return Err(deletions.add_uninstall_error_cause(error, &objects).await);
            }
        }
        if let Some(contents) = self.storage.contents(number).await? {
            let objects = Summary::of(&contents.manifest, &self.spec.options.target_namespace).objects;
            removal::await_gone(self.child, &removal::find(self.child, &objects, Forbidden::Skip).await?).await?;
        }
        self.storage.purge().await
    }

    /// Downloads the chart, installs or replaces its CRDs, and tests an upgrade with a dry run.
    async fn prepare(&mut self, history: &History, login: Option<Login>) -> Result<Prepared> {
        let options = &self.spec.options;
        let is_first_install = history.last_good().is_none();
        let invalid_values_error = || Error::Failed("spec.overrides must be a JSON object".into());
        self.workspace.write(".values", &values(self.spec).ok_or_else(invalid_values_error)?)?;
        self.workspace.pull(options, login).await?;
        let mut prepared = Prepared { skips_crds: options.skip_crds, ..Prepared::default() };
        if !options.skip_crds && (is_first_install || options.replace_crds) {
            match Crds::render(&self.workspace, self.spec, !is_first_install).await {
                Ok(crds) => {
                    (prepared.crds, prepared.skips_crds) = (crds.names(), crds.install(self.child, self.spec).await?)
                }
                // Rendering can fail because the templates require the chart's own CRDs, which `helm install` creates
                // first. Ignore the error: if it has another cause, `helm install` reports it again.
                Err(_) if is_first_install => {}
                Err(error) => return Err(error),
            }
        }
        if !is_first_install {
            prepared.next = Some(self.dry_run().await?);
        }
        Ok(prepared)
    }

    async fn dry_run(&self) -> Result<Contents> {
        let mut flags = self.flags();
        // Skip Helm's validation, because the API server validates the objects afterwards.
        flags.push("--disable-openapi-validation".into());
        flags.extend(
            ["--install", "--dry-run=server", "--output=json", "--values=.values", "--reset-values"].map(String::from),
        );
        let output = self.workspace.run("upgrade", &flags, &[&self.spec.release_name, ARCHIVE]).await?;
        let next = Contents::parse(&output, &Value::Null).ok_or(Error::Failed("Helm printed no release".into()))?;
        drop(output);
        if !self.spec.options.force {
            dry_run::check(self.child, self.spec, &next).await.map_err(|error| {
                let cause = self.workspace.redact(&error.to_string());
                let advice = "correct the chart, or set force to skip it";
                match error {
                    Error::Unavailable(_) => Error::Unavailable(cause),
                    _ => error.reworded(format!("the dry run failed ({advice}): {cause}")),
                }
            })?;
        }
        Ok(next)
    }

    async fn install(&self, history: &History, prepared: Prepared) -> Result<()> {
        let options = &self.spec.options;
        let mut flags = self.deploy_flags(&prepared);
        // Let Helm create the Namespace only if it is missing. Helm would apply an empty Namespace over an existing
        // one, and so remove the labels that another release has set.
        let path = format!("/api/v1/namespaces/{}", options.target_namespace);
        let creates_namespace = options.create_namespace
            && history.0.is_empty()
            && self.child.get_metadata("read the target namespace", &path).await?.is_none();
        flags.extend(enabled([("--create-namespace", creates_namespace), ("--wait", options.atomic)]));
        if let Some(failed) = history.0.last().filter(|failed| failed.digest != digest(self.spec)) {
            self.deletions(failed.number).await?.retire_created_objects().await?;
        }
        // Retry an unfinished installation with `--replace`, because an upgrade would skip the install hooks. Prune old
        // revisions here, because `helm install` does not.
        flags.push("--replace".into());
        for revision in &history.0[..history.0.len().saturating_sub(MAX_REVISIONS - 1)] {
            self.storage.delete(revision.number).await?;
        }
        match self.workspace.run("install", &flags, &[&self.spec.release_name, ARCHIVE]).await {
            Err(error) if options.atomic => Err(match self.undo_install().await {
                Ok(()) => error,
                Err(cause) => error.reworded(format!("{error}; the uninstallation for atomic failed too: {cause}")),
            }),
            result => result.map(drop),
        }
    }

    /// Undoes a failed installation. Helm's `--rollback-on-failure` is not used, because it would also delete the
    /// objects that the installation adopted.
    async fn undo_install(&self) -> Result<()> {
        let history = self.storage.repaired_history().await?;
        let (Some(first), Some(latest)) = (history.0.first(), history.0.last()) else { return Ok(()) };
        let step = Step::Undo { since: first.created.clone() };
        self.deletions(latest.number).await?.before_change(step, None).await?;
        self.run_uninstall([("--wait", true)]).await
    }

    async fn upgrade(&self, history: &History, prepared: Prepared) -> Result<()> {
        let mut flags = self.deploy_flags(&prepared);
        // In Helm, an atomic upgrade implies `--wait`.
        flags.extend(enabled([("--wait", self.spec.options.upgrade_atomic)]));
        flags.extend(["--install".into(), "--reset-values".into(), format!("--history-max={MAX_REVISIONS}")]);
        let mut deletions = self.deletions(history.upgrade_source().unwrap_or_default()).await?;
        if let Some(next) = &prepared.next {
            Box::pin(deletions.before_upgrade(next)).await?;
        }
        drop(prepared);
        let result = self.workspace.run("upgrade", &flags, &[&self.spec.release_name, ARCHIVE]).await;
        // Ignore errors. The only consequence is that a rollback would not update the kept objects.
        let _ = deletions.restore().await;
        result.map(drop)
    }

    /// Restores the last good revision if the latest one failed, and returns its number.
    async fn roll_back(&self) -> Result<Option<u32>> {
        let history = self.storage.repaired_history().await?;
        let (Some(number), Some(failed)) = (history.rollback_target(), history.0.last()) else { return Ok(None) };
        let step = Step::Undo { since: failed.created.clone() };
        let target = self.storage.required_contents(number).await?;
        Box::pin(self.deletions(failed.number).await?.before_change(step, Some(&target))).await?;
        let mut flags = self.flags();
        flags.extend(self.force_flags().chain(enabled([("--no-hooks", self.spec.options.disable_hooks)])));
        flags.push(format!("--history-max={MAX_REVISIONS}"));
        self.workspace.run("rollback", &flags, &[&self.spec.release_name, &number.to_string()]).await?;
        Ok(Some(number))
    }

    async fn run_uninstall<const N: usize>(&self, switches: [(&'static str, bool); N]) -> Result<()> {
        let mut flags = self.flags();
        flags.extend(enabled(switches).chain(enabled([("--no-hooks", self.spec.options.disable_hooks)])));
        self.workspace.run("uninstall", &flags, &[&self.spec.release_name]).await.map(drop)
    }

    async fn deletions(&self, number: u32) -> Result<Deletions<'a>> {
        Deletions::read(self.parent, self.child, self.release, number).await
    }

    fn deploy_flags(&self, prepared: &Prepared) -> Vec<String> {
        let options = &self.spec.options;
        let mut flags = self.flags();
        flags.extend(self.force_flags());
        flags.push("--values=.values".into());
        let mut labels = vec![
            format!("{DEPLOYER_LABEL}={}", self.parent.namespace),
            format!("{DIGEST_LABEL}={}", digest(self.spec)),
        ];
        labels.extend(subscription_uid(self.release.annotations()).map(|uid| format!("{SUBSCRIPTION_UID}={uid}")));
        labels.extend(crd_labels(&prepared.crds));
        flags.push(format!("--labels={}", labels.join(",")));
        flags.extend(enabled([
            ("--wait", options.wait),
            ("--wait-for-jobs", options.wait_for_job),
            ("--skip-crds", prepared.skips_crds),
            ("--no-hooks", options.disable_hooks),
        ]));
        flags
    }

    fn flags(&self) -> Vec<String> {
        // Make Helm time out before it is killed, so that it reports what it was waiting for.
        let wait = timeout(&self.spec.options) * 9 / 10;
        vec![format!("--namespace={}", self.spec.options.target_namespace), format!("--timeout={}ms", wait.as_millis())]
    }

    fn force_flags(&self) -> impl Iterator<Item = String> {
        enabled(["--server-side=true", "--force-conflicts"].map(|flag| (flag, self.spec.options.force)))
    }
}

/// The release's values, unless they are malformed.
fn values(spec: &HelmReleaseSpec) -> Option<Value> {
    let raw = spec.overrides.as_ref().filter(|raw| !raw.0.is_empty());
    raw.map_or(Some(json!({})), Raw::parse).filter(Value::is_object)
}

fn enabled<const N: usize>(flags: [(&'static str, bool); N]) -> impl Iterator<Item = String> {
    flags.into_iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| flag.to_owned())
}
