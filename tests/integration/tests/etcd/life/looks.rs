//! Checks that nothing looks healthy while the pair is not protected.

use anyhow::{Result, ensure};
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::daemon::Daemon;
use etcd_sync_harness::exact::WAIT_TIMEOUT;
use serde_json::Value;

use super::Life;
use super::sites::Name;

impl Life {
    /// Asks `status` and every monitor, if a site is down or neither cluster is a standby.
    pub async fn check_looks(&mut self) -> Result<()> {
        if self.may_be_protected().await? {
            return Ok(());
        }
        let status = self.status(&self.direction_flags()).await?;
        ensure!(status.document["situation"]["protected"] != true, "status looks healthy: {:?}", status.output);
        for monitor in self.operator.monitors() {
            // A monitor reads the clusters every two seconds, and restarts if it follows the roles.
            await_until("the monitor shows that the pair is not protected", WAIT_TIMEOUT, || async {
                if monitor.exited()?.is_some() {
                    return Ok(None);
                }
                Ok(healthy_look(monitor).await.unwrap_or_else(|error| Some(format!("{error:#}"))))
            })
            .await?;
        }
        Ok(())
    }

    async fn may_be_protected(&self) -> Result<bool> {
        if Name::BOTH.into_iter().any(|name| !self.sites[name].is_running) {
            return Ok(false);
        }
        for name in Name::BOTH {
            if self.sites[name].etcd.get("/etcd-sync/role").await?.is_some_and(|role| role.value == "standby") {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The first answer of a monitor that looks healthy: the dashboard's data, the alert's metric, or `/check`.
async fn healthy_look(monitor: &Daemon) -> Result<Option<String>> {
    let state: Value = serde_json::from_str(&monitor.http("/api/state").await?.1)?;
    if state["observed"]["situation"]["protected"] != false {
        return Ok(Some(state["observed"].to_string()));
    }
    let metric = monitor.metric("etcd_sync_monitor_protected").await;
    if metric != Some(0.0) {
        return Ok(Some(format!("etcd_sync_monitor_protected is {metric:?}")));
    }
    let (status, text) = monitor.http("/check?fail=1").await?;
    Ok((status == 200 || !text.starts_with("NOT PROTECTED: ")).then(|| format!("{status}: {text}")))
}
