//! Copies waiting autoscalers into place on a standby whose synchronizer is uninstalled.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use common_kms::Encryption;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::scope::{Scope, content};
use etcd_sync_model::recovery::families::{Item, order};
use etcd_sync_pair::cluster::space::{SpaceGuard, growth_by};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::snapshot::read_snapshot;

use crate::switch::role::removable::{UninstallAction, classify, copy_into_place};

/// Values in the first page.
const PAGE: i64 = 250;

/// Returns the number of autoscalers that are live afterwards. Returns `None`, and writes nothing, if any waiting
/// object needs a promotion.
pub async fn copy_autoscalers(pair: &Pair, scope: &Scope, encryption: &Encryption) -> Result<Option<u64>> {
    let Some(waiting) = autoscalers(pair, scope, encryption).await? else { return Ok(None) };
    let count = waiting.len() as u64;
    let keys: Vec<Bytes> = waiting.iter().map(|kv| kv.key.clone()).collect();
    let is_live = pair.standby.exist(keys).await.context("the live autoscalers cannot be read")?;
    let absent: Vec<KeyValue> =
        waiting.into_iter().zip(is_live).filter(|(_, is_live)| !is_live).map(|(kv, _)| kv).collect();
    SpaceGuard::for_promotion(&pair.standby).check(growth_by(&absent)).await?;
    let mut rest = &absent[..];
    while !rest.is_empty() {
        let (_, reply) = pair.standby.txn_batch(&mut rest, |some| copy_into_place(&pair.keys, some)).await;
        let reply = reply.context("the autoscalers cannot be written; uninstall again")?;
        ensure!(reply.succeeded, "another client created an autoscaler or changed the role; uninstall again");
    }
    Ok(Some(count))
}

/// The waiting autoscalers under their own keys, owners first. `None` if anything needs a promotion.
async fn autoscalers(
    Pair { standby, keys, .. }: &Pair,
    scope: &Scope,
    encryption: &Encryption,
) -> Result<Option<Vec<KeyValue>>> {
    let error_context = "the waiting objects cannot be read";
    // Copy nothing while a kind is paused, because the standby's API server may be unable to read its objects.
    if !read_snapshot(standby, keys).await.context(error_context)?.paused_kinds.is_empty() {
        return Ok(None);
    }
    let range = KeyRange::prefix(&keys.waiting_prefix);
    let mut pages = standby.pages(ReadRange { range, limit: PAGE, keys_only: false, revision: 0 });
    let mut values = Vec::new();
    let mut items = Vec::new();
    while let Some(page) = pages.next().await.context(error_context)? {
        let with_live_key = |kv: KeyValue| KeyValue { key: kv.key.slice(keys.waiting_prefix.len()..), ..kv };
        let waiting: Vec<KeyValue> = page.kvs.into_iter().map(with_live_key).collect();
        encryption.unwrap_keys(&waiting).await;
        for kv in waiting {
            let header = content::header(&encryption.keyring, &kv);
            match classify(scope, &kv.key, header.as_ref()) {
                UninstallAction::NeedsPromotion => return Ok(None),
                UninstallAction::Leave => {}
                UninstallAction::Copy => {
                    items.push(Item::new(scope, &encryption.keyring, &kv));
                    values.push(kv);
                }
            }
        }
    }
    let all: Vec<usize> = (0..values.len()).collect();
    Ok(Some(order(&items, &all).into_iter().flatten().flatten().map(|index| values[index].clone()).collect()))
}
