//! Prepares a race between a copy and the standby's garbage collector.

use anyhow::Result;
use serde_json::{Value, json};

use super::api::path;
use super::objects::{APPS, config_map, create_crds, custom, owned_by};
use super::pair::KubePair;
use super::plane::ControlPlane;
use crate::compare::await_true;
use crate::exact::WAIT_TIMEOUT;

/// Size of each ConfigMap of [`ballast`].
pub const BALLAST_BYTES: usize = 800_000;
/// A namespace that is never synchronized.
const SCRATCH_NAMESPACE: &str = "default";

/// Creates large ConfigMaps that sort between dependents and their owners, so that the first sync reads the owners
/// late. Enough of them fill its buffer.
pub async fn ballast(pair: &KubePair, count: usize) -> Result<Vec<Value>> {
    let objects: Vec<Value> = (0..count)
        .map(|number| {
            let mut object = config_map(APPS, &format!("zz-ballast-{number}"), &[]);
            object["data"]["text"] = json!("x".repeat(BALLAST_BYTES));
            object
        })
        .collect();
    pair.primary.api().create_all(&objects).await
}

/// Creates the CRDs, and waits until the garbage collector deletes orphans of both kinds.
pub async fn prepare_garbage_collector(plane: &ControlPlane) -> Result<()> {
    create_crds(plane.api()).await?;
    restart_garbage_collector(plane).await
}

/// Like [`prepare_garbage_collector`], if the CRDs exist. The garbage collector discovers kinds at startup, and then only
/// every 30 s.
pub async fn restart_garbage_collector(plane: &ControlPlane) -> Result<()> {
    plane.kill_controllers()?;
    plane.start_controllers()?;
    await_garbage_collector(plane).await
}

/// Waits until the garbage collector watches both kinds.
pub async fn await_garbage_collector(plane: &ControlPlane) -> Result<()> {
    let mut absent = custom("Widget", SCRATCH_NAMESPACE, "absent", &[]);
    absent["metadata"]["uid"] = json!("00000000-0000-4000-8000-000000000000");
    let owner = owned_by(&absent);
    for orphan in [
        custom("Apple", SCRATCH_NAMESPACE, "orphan", std::slice::from_ref(&owner)),
        custom("Widget", SCRATCH_NAMESPACE, "orphan", std::slice::from_ref(&owner)),
        config_map(SCRATCH_NAMESPACE, "orphan", std::slice::from_ref(&owner)),
    ] {
        let orphan = path(&plane.api().create(&orphan).await?)?;
        let is_collected = || async { Ok(plane.api().get(&orphan).await?.is_none()) };
        await_true("the garbage collector works", WAIT_TIMEOUT, is_collected).await?;
    }
    Ok(())
}
