//! Opens the saved values of `restore`, and finds the cluster where they belong.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use etcd_sync_config::Config;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_model::saved::SavedBy;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::role::role;
use etcd_sync_pair::record::snapshot::applied_scope;
use etcd_sync_pair::saved::SavedValue;

use super::flags::RestoreArgs;
use super::operation::Source;
use crate::saved::entries::Store;
use crate::write_back::Selection;
use crate::write_back::destination::{Destination, Target};
use crate::write_back::from_saved::OlderValues;
use crate::write_back::plan::Origin;
use crate::write_back::primary::TIMEOUT;
use crate::write_back::source::Offer;

pub(super) const NONE_HERE: &str = "this cluster has no saved values, and the other one cannot be read";

const OMITS_LOST_WRITES: &str = "The plan omits writes that users lost in a switch, because they belong on the primary. \
    To restore those, run `etcd-sync rewind restore --from saved`.";

pub(super) async fn open(config: &Config, options: &RestoreArgs) -> Result<Source> {
    let pair = Box::new(Pair::new(config)?);
    let selection = Selection::from(&options.selection);
    let (destination, offer) = match &options.file {
        Some(path) => open_file(config, pair, path).await?,
        None => open_etcd(config, pair, &selection).await?,
    };
    let scope = match &destination {
        Destination::Primary(_) => Arc::clone(&config.scope),
        Destination::Standby(pair) => {
            let scope = applied_scope(&pair.standby, &pair.keys, &config.scope).await;
            Arc::new(scope.context("the standby's record cannot be read")?)
        }
    };
    Ok(Source { destination, offer, scope, selection })
}

/// Whether the cluster at `--standby-endpoints` has become a primary.
pub(super) async fn is_promoted(pair: &Pair) -> Result<bool> {
    Ok(role(&pair.standby).await.context("this cluster's role cannot be read")? == Role::Primary)
}

/// Whether the values in a standby's etcd belong on its primary. Lost writes do. Reverted edits, and the values that
/// `prune` and `accept` removed, do not. The newest of all those decides, because the last advice was about it.
pub(super) fn belong_on_primary<'a>(values: impl Iterator<Item = &'a SavedValue>) -> Option<bool> {
    let place = |saved: &SavedValue| match saved.origin.as_ref().map(|origin| origin.reason) {
        Some(reason) if reason.is_lost_write() => Some(true),
        Some(Reason::Pruned | Reason::Approved) => Some(false),
        _ => saved.marker.is_some().then_some(false),
    };
    let (_, is_primary) = values.filter_map(|saved| Some((saved.kv.mod_revision, place(saved)?))).max()?;
    Some(is_primary)
}

async fn open_file(config: &Config, pair: Box<Pair>, path: &Path) -> Result<(Destination, Offer)> {
    let mut offer = Offer::from_file(path)?;
    // The files of earlier releases have no reasons.
    let is_of_rewind = offer.file.as_ref().is_some_and(|head| head.what == SavedBy::Rewind);
    if is_of_rewind || offer.candidates.iter().any(|one| one.origin == Origin::LostWrite) {
        let target = Box::new(Target::find(config).await?);
        offer.identify_file(target.readable_clusters()).await?;
        return Ok((Destination::Primary(target), offer));
    }
    offer.identify_file([&pair.standby]).await?;
    Ok((Destination::Standby(pair), offer))
}

async fn open_etcd(config: &Config, pair: Box<Pair>, selection: &Selection) -> Result<(Destination, Offer)> {
    if !is_promoted(&pair).await? {
        let store = Store::read(&pair.standby, &pair.keys).await?;
        let is_selected = |saved: &&SavedValue| selection.matches(&config.scope, &saved.kv.key);
        let is_for_primary = match belong_on_primary(store.values.iter().filter(is_selected)) {
            Some(is_for_primary) => is_for_primary,
            None => config.follow_roles && primary_has_values(&pair, &store).await,
        };
        if !is_for_primary {
            return Ok((Destination::Standby(pair), offer_to_standby(store)));
        }
    }
    let target = Box::new(Target::find(config).await?);
    let offer = Offer::from_etcd(&target, OlderValues::Omitted).await?;
    ensure!(!offer.candidates.is_empty() || !target.is_unchecked(), NONE_HERE);
    Ok((Destination::Primary(target), offer))
}

/// Whether values that the primary saved before its promotion come first. If it cannot be read, so says the standby's plan.
async fn primary_has_values(pair: &Pair, of_standby: &Store) -> bool {
    let is_alone = of_standby.values.iter().all(SavedValue::is_older);
    let comes_first =
        |saved: &SavedValue| (is_alone && !saved.is_older()) || saved.marker.is_some() || is_lost_write(saved);
    let store = read_within(TIMEOUT, Store::read(&pair.primary, &pair.keys)).await;
    store.is_ok_and(|store| store.values.iter().any(comes_first))
}

fn offer_to_standby(mut store: Store) -> Offer {
    let has_lost_writes = store.values.iter().any(is_lost_write);
    store.values.retain(|saved| !is_lost_write(saved));
    let mut offer = Offer::from_stores(vec![store], OlderValues::Omitted);
    offer.notes.extend(has_lost_writes.then(|| OMITS_LOST_WRITES.to_owned()));
    offer
}

fn is_lost_write(saved: &SavedValue) -> bool {
    saved.origin.as_ref().is_some_and(|origin| origin.reason.is_lost_write())
}
