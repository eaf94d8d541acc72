//! The standby does nothing until it is promoted. Both clusters run an operator whose CRD has no profile.

mod argo_cd;
mod cloud;
mod hiding;
mod holds;
mod origins;
pub mod steps;
mod switches;
mod unelected;
mod webhooks;

use std::collections::BTreeSet;

use anyhow::Result;
use etcd_sync_harness::compare::await_until;
use etcd_sync_harness::exact::WAIT_TIMEOUT;

use crate::fixture::Site;

/// The name of every operator's Lease. Each operator has its own namespace.
const LEASE: &str = "pool-operator";
const HOLDER: &str = "etcd-sync-hold";
const HOLD_LABEL: &str = "etcd-sync.io/hold";

fn lease_path(namespace: &str) -> String {
    format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{LEASE}")
}

/// Lists the holds of a cluster, as `NAMESPACE/NAME`.
async fn list_holds(site: Site<'_>) -> Result<BTreeSet<String>> {
    let list = site.plane.api().need("/apis/coordination.k8s.io/v1/leases").await?;
    let leases = list["items"].as_array().into_iter().flatten();
    let holds = leases.filter(|lease| lease["spec"]["holderIdentity"] == HOLDER);
    let names = holds.filter_map(|hold| {
        let metadata = &hold["metadata"];
        Some(format!("{}/{}", metadata["namespace"].as_str()?, metadata["name"].as_str()?))
    });
    Ok(names.collect())
}

/// The holds for the operators of these namespaces, as [`list_holds`] returns them.
fn holds_of(namespaces: &[&str]) -> BTreeSet<String> {
    namespaces.iter().map(|namespace| format!("{namespace}/{LEASE}")).collect()
}

/// Waits until a cluster has exactly the holds for the operators of these namespaces.
async fn await_holds(site: Site<'_>, namespaces: &[&str]) -> Result<()> {
    let expected = holds_of(namespaces);
    await_until(&format!("{} has the holds {expected:?}", site.name), WAIT_TIMEOUT, || async {
        let found = list_holds(site).await?;
        Ok((found != expected).then(|| format!("it has {found:?}")))
    })
    .await
}

/// Stops a site's control plane and its etcd.
pub fn cut_power(site: Site<'_>) -> Result<()> {
    site.plane.kill_controllers()?;
    site.plane.kill_apiserver()?;
    site.etcd.kill_all()
}
