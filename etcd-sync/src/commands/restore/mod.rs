//! `etcd-sync restore`: restores keys that were saved in a file or in etcd.

pub mod flags;
mod report;
mod restorer;
mod reverted;
mod saved_values;

use std::collections::HashMap;
use std::slice::from_ref;

use anyhow::{Context, Result};
use common_kms::Encryption;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, cluster_id_text};
use etcd_sync_core::link::waiting::waits;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Decoded};
use etcd_sync_pair::link::compare::CheckError;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::record::Record;
use etcd_sync_pair::link::role::{keys_for_writes, role};
use etcd_sync_planner::prune::ensure_standby;
use etcd_sync_planner::restore::{Item, Refusal, State};
use etcd_sync_planner::saved::{FileHeader, SavedBy};
use etcd_sync_planner::write_back::families;
use etcd_sync_planner::write_back::plan::NO_ADMISSION;

use self::flags::{RestoreConfig, RestoreSource};
use self::report::{DiscardReport, RestoreReport};
use self::restorer::Restorer;
use self::saved_values::{SavedValues, are_in_other_cluster};
use crate::executor::primary::PrimaryLookup;
use crate::executor::saved_file::SavedFile;
use crate::output::{Ending, OnRefusal, Outcome, refuse, show};

const NOT_RESTORED: &str = "nothing was restored";

/// Restores the saved keys. Exits with code 1 if refused, or if a key was not restored.
pub async fn run(config: Config, options: RestoreConfig) -> Result<Ending> {
    let mut pair = Pair::new(&config)?;
    let encryption = config.encryption()?;
    let unreadable = "this cluster's role cannot be read";
    pair.keys = keys_for_writes(&pair.standby, &pair.keys).await.context(unreadable)?;
    let role = role(&pair.standby).await.context(unreadable)?;
    // If this cluster is the primary, restore into it, whichever cluster holds the saved values. Replication then
    // copies them to the standby.
    let is_primary = matches!(options.source, RestoreSource::Saved { .. }) && role == Role::Primary;
    let markers = match options.source {
        RestoreSource::Saved { .. } => reverted::markers(&pair).await?,
        RestoreSource::File(_) => HashMap::new(),
    };
    // Restore this cluster's reverted edits first. Running the command again restores the other cluster's values.
    let reads_other_cluster = is_primary && markers.is_empty() && are_in_other_cluster(&pair).await?;
    let place = if reads_other_cluster { pair.reversed() } else { pair.clone() };
    let (source, items) = read(&place, &config.scope, &encryption, &options.source).await?;
    let Source { values, head, order } = &source;
    // The values that a rewind has removed belong to the cluster that it promoted.
    let is_primary =
        is_primary || (role == Role::Primary && head.as_ref().is_some_and(|head| head.what == SavedBy::Rewind));
    if options.source == (RestoreSource::Saved { discard: true }) {
        return discard(&place, values, &items, &options).await;
    }
    let primary = match is_primary {
        true => PrimaryLookup::none(&pair.primary, &config.scope),
        false => {
            let checkpoint = check_standby(&pair, &config, head.as_ref(), options.accept_other_cluster).await?;
            // A dry run must be able to list reverted edits while the primary is down.
            let may_be_silent = options.without_primary || options.confirm.dry_run && !markers.is_empty();
            let found = PrimaryLookup::find(&pair.primary, &config.scope, &checkpoint.primary, may_be_silent).await;
            found.or_else(|reason| refuse(reason.to_string())).on_refusal(NOT_RESTORED)?
        }
    };
    let work = Restorer {
        pair: &pair,
        is_primary,
        primary: &primary,
        scope: &config.scope,
        encryption: &encryption,
        values,
        items: &items,
        markers,
        allow_unproved_encryption: options.allow_unproved_encryption,
        states: Default::default(),
        has_conflict: Default::default(),
    };
    work.plan().await?;
    let checked = Box::pin(work.check()).await.on_refusal(NOT_RESTORED);
    let plan = work.report();
    if is_primary && items.iter().any(|item| config.scope.split(&item.key).is_some()) {
        show(&common_text::wrap(NO_ADMISSION, "NOTE: ", "      "));
    }
    show(&source.title(items.len()));
    show(&plan.text(options.limit));
    let count = plan.count(State::Absent) + plan.count(State::Reverted);
    let mut report = RestoreReport {
        file: head.clone(),
        origins: values.origins(),
        plan,
        result: None,
        cleared: 0,
        limit: options.limit,
    };
    if let Err(error) = checked {
        return Ok(Ending::new(report, Err(error)));
    }
    if options.confirm.dry_run || count == 0 {
        let is_postponed = |state| matches!(state, State::AwaitsPromotion | State::Skipped(_));
        let has_nothing_to_restore = count == 0 && work.with_state(is_postponed).is_empty();
        if source.head.is_none() && !items.is_empty() && has_nothing_to_restore {
            show("Nothing to restore. To delete the saved values, run `etcd-sync restore --saved --discard`.\n");
        }
        let outcome = Outcome::success_if(report.plan.is_good());
        return Ok(Ending::new(report, Ok(outcome)));
    }
    if let Err(refusal) = options.confirm.ask_count(count, "restore them")?.or_refuse().on_refusal(NOT_RESTORED) {
        return Ok(Ending::new(report, Err(refusal)));
    }
    // The cluster may have changed while the prompt waited.
    if let Err(error) = Box::pin(work.check()).await.on_refusal(NOT_RESTORED) {
        return Ok(Ending::new(report, Err(error)));
    }
    let mut outcome = Box::pin(work.restore(order)).await;
    let done = work.report();
    if outcome.is_ok() {
        // Keep the saved values of keys that were not restored.
        let restored = work.with_state(|state| matches!(state, State::Restored | State::Same));
        match values.clear(&place, restored.into_iter()).await {
            Ok(count) => report.cleared = count,
            Err(error) => outcome = Err(error),
        }
    }
    if config.log.detail {
        let after = items.iter().zip(work.states.take());
        after.for_each(|(item, state)| tracing::info!(key = %printable(&item.key), ?state, "restored"));
    }
    let result = outcome.context("the restore did not finish; run the command again to restore the remaining keys");
    let result = result.map(|()| Outcome::success_if(done.is_good()));
    report.result = Some(done);
    Ok(Ending::new(report, result))
}

struct Source {
    values: SavedValues,
    /// The header, if the source is a file.
    head: Option<FileHeader>,
    order: Vec<families::Item>,
}

impl Source {
    fn title(&self, count: usize) -> String {
        match &self.head {
            Some(FileHeader { link, at, cluster, .. }) => {
                format!(
                    "{}, saved at {at} from cluster {cluster} (link {link}):\n",
                    common_text::count(count as u64, "key")
                )
            }
            None => {
                let values = common_text::count(count as u64, "value");
                format!("{values}, saved before a deletion or replacement:\n{}", self.values.origins().text())
            }
        }
    }
}

/// Reads all saved keys and their metadata.
async fn read(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    source: &RestoreSource,
) -> Result<(Source, Vec<Item>)> {
    let mut items = Vec::new();
    let mut order = Vec::new();
    let mut places = Vec::new();
    let mut add = async |kv: &KeyValue| {
        items.push(item(scope, encryption, kv).await);
        order.push(families::Item::new(scope, &encryption.keyring, kv));
    };
    match source {
        RestoreSource::File(path) => {
            let (file, head) = SavedFile::open(path, async |kv, _, place| {
                add(&kv).await;
                places.push(place);
            })
            .await?;
            Ok((Source { values: SavedValues::File { file, places }, head: Some(head), order }, items))
        }
        RestoreSource::Saved { .. } => {
            let values = SavedValues::in_etcd(pair).await?;
            for value in &values {
                add(&value.kv).await;
            }
            Ok((Source { values: SavedValues::Etcd(values), head: None, order }, items))
        }
    }
}

/// Deletes everything that is saved on the standby.
async fn discard(pair: &Pair, values: &SavedValues, items: &[Item], options: &RestoreConfig) -> Result<Ending> {
    let mut report = DiscardReport { saved: items.iter().map(|item| printable(&item.key)).collect(), discarded: None };
    show(&report.plan_text(options.limit));
    if options.confirm.dry_run || items.is_empty() {
        return Ok(Ending::new(report, Ok(Outcome::Success)));
    }
    let confirmed = options.confirm.ask_count(items.len() as u64, "delete the saved values permanently")?.or_refuse();
    if let Err(refusal) = confirmed.on_refusal("nothing was deleted") {
        return Ok(Ending::new(report, Err(refusal)));
    }
    let discarded = values.clear(pair, 0..items.len()).await?;
    report.discarded = Some(discarded);
    Ok(Ending::new(report, Ok(Outcome::success_if(discarded == items.len() as u64))))
}

/// Extracts the metadata of a saved key, and decrypts the value if possible.
async fn item(scope: &Scope, encryption: &Encryption, kv: &KeyValue) -> Item {
    if scope.split(&kv.key).is_none() {
        return Item::new(kv, None, false);
    }
    encryption.unwrap_keys(from_ref(kv)).await;
    let Decoded { header, undecryptable } = content::decode(&encryption.keyring, kv);
    let mut item = Item::new(kv, header.as_ref(), undecryptable);
    item.waits = waits(scope, &kv.key, header.as_ref());
    item
}

/// Checks that the keys may be restored into this standby, and returns its checkpoint.
async fn check_standby(
    pair: &Pair,
    config: &Config,
    head: Option<&FileHeader>,
    accept_other_cluster: bool,
) -> Result<Checkpoint> {
    let record = Record::read(&pair.standby, &pair.keys).await.context("the standby's record cannot be read")?;
    ensure_standby(record.role.as_ref().map(|role| &role.value[..])).or_else(refuse)?;
    let found = cluster_id_text(pair.standby.identity().await?.cluster_id);
    if let Some(head) = head.filter(|head| head.cluster != found && !accept_other_cluster) {
        return refuse(Refusal::OtherCluster { saved: head.cluster.clone(), found });
    }
    let Some(checkpoint) = record.checkpoint()? else {
        return refuse(Refusal::NeverSynchronized { link: config.link.clone() });
    };
    match checkpoint.phase {
        phase @ (Phase::FirstSync | Phase::Resync) => refuse(Refusal::Copying { phase }),
        Phase::Streaming if !config.scope.matches(&checkpoint.scope) => refuse(CheckError::OtherScope),
        Phase::Streaming => Ok(checkpoint),
    }
}
