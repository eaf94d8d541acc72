//! The Helm commands that change a release.

use etcd_sync_fleet_api::apps::{Feed, HelmReleaseSpec, Raw};
use etcd_sync_fleet_core::distribution::deploy::chart::{digest, timeout};
use etcd_sync_fleet_core::distribution::deploy::history::{DEPLOYER_LABEL, DIGEST_LABEL, History, MAX_REVISIONS};
use serde_json::{Value, json};

use super::dry_run;
use super::process::{ARCHIVE, Helm, Login, Workspace};
use super::storage::Storage;
use crate::child::Child;
use crate::error::{Error, Result};
use crate::resources::Resources;
use crate::slots::Slot;

/// A change to a release that has valid names and is ours.
pub(crate) struct Operation<'a> {
    child: &'a Child,
    spec: &'a HelmReleaseSpec,
    storage: Storage<'a>,
    workspace: Workspace<'a>,
}

impl<'a> Operation<'a> {
    pub fn new(helm: &'a Helm, child: &'a Child, spec: &'a HelmReleaseSpec) -> Result<Operation<'a>> {
        let workspace = helm.workspace(timeout(&spec.options), values(spec).unwrap_or_default())?;
        workspace.write(".kubeconfig", &child.kubeconfig())?;
        Ok(Operation { child, spec, storage: Storage::new(child, spec), workspace })
    }

    /// Installs or upgrades the release for the dedicated namespace `deployer`. A failed upgrade is rolled back.
    pub async fn deploy(mut self, mut slot: Slot<'_>, deployer: &str, login: Option<Login>) -> Result<()> {
        let mut history = slot.interruptible(self.storage.repaired_history()).await?;
        if history.attempt(&digest(self.spec)).is_none() && history.rollback_target().is_some() {
            // This removes the objects that only an interrupted upgrade had. If it fails, the new inputs may be the fix.
            let _ = self.roll_back().await;
            history = self.storage.repaired_history().await?;
        }
        if history.deployed(&digest(self.spec)).is_some() {
            return Ok(());
        }
        let result = match slot.interruptible(Box::pin(self.prepare(&history, login))).await {
            // Interrupting this step would run hooks twice, and leave a partial upgrade active.
            Ok(()) => self.upgrade(&history, deployer).await,
            Err(Error::Postponed) => return Err(Error::Postponed),
            failure => failure,
        };
        let Err(error) = result else { return Ok(()) };
        Err(match self.roll_back().await {
            Ok(None) => error,
            Ok(Some(number)) => Error::RolledBack(number, error.to_string()),
            Err(unavailable @ Error::Unavailable(_)) => unavailable,
            // Its message could quote earlier values, which are not known here.
            Err(_) => Error::Failed(format!("the rollback failed too (see `helm history` in the child): {error}")),
        })
    }

    pub async fn uninstall(self) -> Result<()> {
        // Helm deletes only the objects of the latest revision, and an interrupted upgrade leaves those of two.
        if let Err(error @ Error::Unavailable(_)) = self.roll_back().await {
            return Err(error);
        }
        let mut flags = self.flags();
        flags.extend(enabled([("--wait", self.spec.options.wait), ("--no-hooks", self.spec.options.disable_hooks)]));
        self.workspace.run("uninstall", &flags, &[&self.spec.release_name]).await.map(drop)
    }

    /// Downloads the chart, replaces its CRDs if requested, and tests an upgrade with a dry run.
    async fn prepare(&mut self, history: &History, login: Option<Login>) -> Result<()> {
        let options = &self.spec.options;
        let invalid = || Error::Failed("spec.overrides must be a JSON object".into());
        self.workspace.write(".values", &values(self.spec).ok_or_else(invalid)?)?;
        self.workspace.pull(options, login).await?;
        if options.replace_crds && !options.skip_crds {
            self.apply_crds(&self.workspace.run("show crds", &[], &[ARCHIVE]).await?).await?;
        }
        if history.last_good().is_none() || options.force {
            return Ok(());
        }
        let mut flags = self.flags();
        // The API server validates the objects afterwards.
        flags.push("--disable-openapi-validation".into());
        flags.extend(
            ["--install", "--dry-run=server", "--output=json", "--values=.values", "--reset-values"].map(String::from),
        );
        let rendered = self.workspace.run("upgrade", &flags, &[&self.spec.release_name, ARCHIVE]).await?;
        dry_run::check(self.child, self.spec, rendered).await.map_err(|error| {
            let cause = self.workspace.redact(&error.to_string());
            match error {
                Error::Unavailable(_) => Error::Unavailable(cause),
                _ => Error::Failed(format!("the dry run failed (correct the chart, or set force to skip it): {cause}")),
            }
        })
    }

    async fn upgrade(&self, history: &History, deployer: &str) -> Result<()> {
        let (options, is_first, mut flags) = (&self.spec.options, history.last_good().is_none(), self.flags());
        flags.extend(self.force_flags());
        flags.push("--values=.values".into());
        flags.push(format!("--labels={DEPLOYER_LABEL}={deployer},{DIGEST_LABEL}={}", digest(self.spec)));
        flags.extend(enabled([
            ("--create-namespace", options.create_namespace),
            ("--wait", options.wait),
            ("--wait-for-jobs", options.wait_for_job),
            ("--skip-crds", options.skip_crds || options.replace_crds),
            ("--no-hooks", options.disable_hooks),
            ("--rollback-on-failure", options.atomic && is_first),
            // Helm's atomic upgrades also wait.
            ("--wait", options.upgrade_atomic && !is_first),
        ]));
        let command = if is_first && !history.0.is_empty() {
            // An upgrade would skip the hooks of the unfinished installation. `helm install` does not limit the history.
            for revision in &history.0[..history.0.len().saturating_sub(MAX_REVISIONS - 1)] {
                self.storage.delete(revision.number).await?;
            }
            flags.push("--replace".into());
            "install"
        } else {
            flags.extend(["--install".into(), "--reset-values".into(), format!("--history-max={MAX_REVISIONS}")]);
            "upgrade"
        };
        self.workspace.run(command, &flags, &[&self.spec.release_name, ARCHIVE]).await.map(drop)
    }

    /// Restores the last good revision if the latest one failed, and returns its number.
    async fn roll_back(&self) -> Result<Option<u32>> {
        let Some(number) = self.storage.repaired_history().await?.rollback_target() else { return Ok(None) };
        let mut flags = self.flags();
        flags.extend(self.force_flags().chain(enabled([("--no-hooks", self.spec.options.disable_hooks)])));
        flags.push(format!("--history-max={MAX_REVISIONS}"));
        self.workspace.run("rollback", &flags, &[&self.spec.release_name, &number.to_string()]).await?;
        Ok(Some(number))
    }

    async fn apply_crds(&self, yaml: &[u8]) -> Result<()> {
        let crds: Vec<Value> = serde_saphyr::from_multiple(&String::from_utf8_lossy(yaml))
            .map_err(|_| Error::Failed("the chart's CRDs are malformed or too large; unset replaceCRDs".into()))?;
        let feeds = Vec::from_iter(crds.iter().map(Feed::of));
        let resources = Resources::discover(self.child, &feeds).await?;
        for (feed, crd) in feeds.iter().zip(&crds) {
            self.child.apply(&format!("apply {feed}"), &resources.path(feed)?, crd, false).await?;
        }
        Ok(())
    }

    fn flags(&self) -> Vec<String> {
        // Helm gives up before it is killed, so that it can say what it waited for.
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
