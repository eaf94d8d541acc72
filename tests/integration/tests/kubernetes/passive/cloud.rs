//! Runs `pool-operator`, and reads what it did outside the clusters.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::{await_true, await_until};
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use etcd_sync_harness::kube::objects::{GROUP, crd, custom};
use etcd_sync_harness::kube::path;
use etcd_sync_harness::process::{GO_SAVE_CPU, Process};
use etcd_sync_harness::tools;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::LEASE;
use crate::fixture::Site;

/// The duration that the operator writes into its Lease.
pub const LEASE_DURATION: Duration = Duration::from_secs(6);
/// The only Pool of each namespace.
const POOL: &str = "workers";
/// Maximum number of actions in an error. Two leaders can repeat theirs many times.
const SHOWN_MAX: usize = 30;

/// The imitated machines of one namespace, and the operators that manage them. Dropping it stops the operators.
pub struct Cloud {
    namespace: &'static str,
    /// The number of actions that [`Cloud::verify`] has checked.
    verified: usize,
    operators: Vec<Process>,
    // Declared last, so that it is dropped after the processes that write to it.
    folder: TempDir,
}

/// Creates the operator's CRD, and waits until it is served.
pub async fn install_crd(site: Site<'_>) -> Result<()> {
    let api = site.plane.api();
    api.create(&crd("Pool", "Namespaced")).await?;
    let pools = format!("/apis/{GROUP}/v1/pools");
    await_true("the API server serves pools", WAIT_TIMEOUT, || async { Ok(api.get(&pools).await?.is_some()) }).await
}

impl Cloud {
    pub fn new(namespace: &'static str) -> Result<Cloud> {
        let folder = tempfile::tempdir()?;
        File::create(folder.path().join("actions"))?;
        Ok(Cloud { namespace, verified: 0, operators: Vec::new(), folder })
    }

    pub fn start_operator(&mut self, site: Site<'_>) -> Result<()> {
        let log = File::create(self.folder.path().join(format!("{}.log", site.name)))?;
        let mut command = Command::new(tools::pool_operator()?);
        command.env_clear().envs(GO_SAVE_CPU);
        command.arg(site.plane.kubeconfig_file()).args([site.name, self.namespace, LEASE]).arg(self.folder.path());
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        self.operators.push(Process::spawn(format!("pool-operator of {}", site.name), command)?);
        Ok(())
    }

    pub async fn await_leader(&self, site: Site<'_>) -> Result<()> {
        self.await_operator(site, "leads", || Ok(self.is_leader(site))).await
    }

    pub async fn await_follower(&self, site: Site<'_>) -> Result<()> {
        self.await_operator(site, "steps down", || Ok(!self.is_leader(site))).await
    }

    /// Creates the Pool, and waits for its machines.
    pub async fn create_pool(&self, site: Site<'_>, size: usize) -> Result<()> {
        let mut pool = self.pool();
        pool["spec"]["size"] = json!(size);
        site.plane.api().create(&pool).await?;
        self.await_applied(site, size).await
    }

    /// Changes the Pool's size, and waits for its machines.
    pub async fn resize_pool(&self, site: Site<'_>, size: usize) -> Result<()> {
        site.plane.api().patch(&path(&self.pool())?, &json!({"spec": {"size": size}})).await?;
        self.await_applied(site, size).await
    }

    /// Waits until a cluster's API server has the Pool with this size.
    pub async fn await_copy(&self, site: Site<'_>, size: usize) -> Result<()> {
        let path = path(&self.pool())?;
        await_true(&format!("{path} has the size {size} on {}", site.name), WAIT_TIMEOUT, || async {
            Ok(site.plane.api().need(&path).await?["spec"]["size"] == size)
        })
        .await
    }

    /// Waits until a cluster's operator has reconciled the Pool with this size.
    pub async fn await_applied(&self, site: Site<'_>, size: usize) -> Result<()> {
        let action = format!("{} apply {POOL}={size}", site.name);
        self.await_operator(site, &format!("applies the size {size}"), || Ok(self.actions()?.contains(&action))).await
    }

    /// Checks the invariant for the actions since the last call: all come from `primary`, which has created the
    /// machines with these numbers and destroyed none.
    pub fn verify(&mut self, primary: Site<'_>, created: &[usize]) -> Result<()> {
        let actions = self.actions()?.split_off(self.verified);
        self.verified += actions.len();
        let shown = &actions[..actions.len().min(SHOWN_MAX)];
        let prefix = format!("{} ", primary.name);
        let by_standby = actions.iter().filter(|action| !action.starts_with(&prefix)).count();
        ensure!(
            by_standby == 0,
            "the standby acted {by_standby} times while {} was the primary: {shown:?}",
            primary.name
        );

        let changes: Vec<String> = actions.iter().filter(|action| !action.contains(" apply ")).cloned().collect();
        let expected: Vec<String> = created.iter().map(|number| format!("{prefix}create {POOL}-{number}")).collect();
        ensure!(changes == expected, "the machines must change only by {expected:?}, but the actions are {shown:?}");

        // An operator that has ended would do nothing without any hold.
        for operator in &mut self.operators {
            let status = operator.exited()?;
            ensure!(status.is_none(), "an operator of {} ended: {status:?}", self.namespace);
        }
        Ok(())
    }

    fn pool(&self) -> Value {
        custom("Pool", self.namespace, POOL, &[])
    }

    fn is_leader(&self, site: Site<'_>) -> bool {
        self.folder.path().join("leaders").join(site.name).exists()
    }

    fn actions(&self) -> Result<Vec<String>> {
        let text = fs::read_to_string(self.folder.path().join("actions"))?;
        Ok(text.lines().map(str::to_owned).collect())
    }

    /// Waits for a condition. After a timeout, the error has the last line of the operator's log.
    async fn await_operator(&self, site: Site<'_>, what: &str, condition: impl Fn() -> Result<bool>) -> Result<()> {
        let what = format!("the operator of {} on {} {what}", self.namespace, site.name);
        await_until(&what, WAIT_TIMEOUT, || async {
            if condition()? {
                return Ok(None);
            }
            let log = fs::read_to_string(self.folder.path().join(format!("{}.log", site.name)))?;
            Ok(Some(format!("its log ends with {:?}", log.lines().last())))
        })
        .await
    }
}
