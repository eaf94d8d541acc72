//! Reverts other clients' changes on the standby from its own history, for `repair` and for a failover.

use anyhow::Result;
use etcd_sync_daemon::repair_keys;
use etcd_sync_model::damage::Damaged;
use etcd_sync_pair::cluster::space::SpaceBudget;
use etcd_sync_pair::damage::{History, Scanner};
use etcd_sync_pair::migrate::move_roles;
use etcd_sync_pair::saved::write::SavedStore;
use etcd_sync_pair::write_back::{ROUNDS_MAX, SETTLE_TIME};

/// A repair precedes a promotion, and so has the same reserve.
pub fn space<'a>(history: &History<'a>) -> SpaceBudget<'a> {
    SpaceBudget::for_promotion(history.standby).keeping_history()
}

/// Repairs the `damaged` keys, and the wanted ones that are damaged meanwhile. Returns those that are left.
pub async fn repair(
    scanner: &mut Scanner<'_>,
    damaged: Vec<Damaged>,
    is_wanted: impl Fn(&Damaged) -> bool,
) -> Result<Vec<Damaged>> {
    let history = scanner.history();
    move_roles(history.standby).await?;
    let space = space(&history);
    let mut store = SavedStore::default();
    let mut left = damaged;
    for _ in 0..ROUNDS_MAX {
        let unsaved = repair_keys(&history, &mut store, Some(&space), left).await?;
        // The garbage collector and the namespace controller finish work that they have begun.
        tokio::time::sleep(SETTLE_TIME).await;
        left = scanner.scan().await?.damaged;
        left.retain(&is_wanted);
        if left.iter().all(|one| unsaved.contains(one)) {
            break;
        }
    }
    Ok(left)
}
