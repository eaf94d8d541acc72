//! The values that a source offers to `rewind restore`.

use common_etcd::{Error, Etcd};
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_planner::write_back::plan::Candidate;
use etcd_sync_planner::write_back::{Selection, is_crd};
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::saved::SavedValue;
use etcd_sync_undo_log::Moment;
use etcd_sync_write_back::read_values;

#[derive(Default)]
pub(super) struct Offer {
    /// The end of the plan's title.
    pub description: String,
    pub moment: Option<Moment>,
    /// The candidates, still without the primary's present values.
    pub candidates: Vec<Candidate>,
    /// Warnings about objects that the plan may lack, or should not have.
    pub notes: Vec<String>,
    /// The source may lack keys that should be restored.
    pub is_incomplete: bool,
    pub paused: Paused,
    /// The entries to delete once their values are restored, with the pair whose standby has them.
    pub entries: Vec<(Pair, Vec<SavedValue>)>,
}

/// Lets a selection know the names from the CRDs in a cluster, and from those among `earlier` values.
pub(super) async fn resolve_kinds(
    selection: &mut Selection,
    etcd: &Etcd,
    scope: &Scope,
    encryption: &Encryption,
    earlier: impl IntoIterator<Item = KeyValue>,
) -> Result<(), Error> {
    if selection.kinds.is_empty() {
        return Ok(());
    }
    let mut learn = |crd: KeyValue| selection.learn_kind(&encryption.keyring, &crd);
    earlier.into_iter().filter(|kv| is_crd(scope, &kv.key)).for_each(&mut learn);
    for range in scope.ranges_below(CRDS) {
        read_values(etcd, encryption, range, usize::MAX, &mut learn).await?;
    }
    Ok(())
}
