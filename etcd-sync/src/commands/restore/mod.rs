//! `etcd-sync restore`: restores keys that were saved in a file or in etcd.

pub mod flags;
mod report;
mod reverted;
mod saved_values;

use std::collections::HashMap;
use std::slice::from_ref;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use common_etcd::{Error, Etcd, WriteError};
use common_kms::Encryption;
use common_runtime::retry;
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyValue, printable};
use etcd_sync_core::etcd::request::ReadRange;
use etcd_sync_core::link::reverted::Marker;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::state::{Checkpoint, Phase, cluster_id_text};
use etcd_sync_core::link::waiting::waits;
use etcd_sync_core::scope::Scope;
use etcd_sync_core::scope::content::{self, Decoded};
use etcd_sync_planner::prune::ensure_standby;
use etcd_sync_planner::restore::packing::pack;
use etcd_sync_planner::restore::{
    GENERATION_DELAY, Item, Refusal, Report, State, order, restore_txn, state_from_reply,
};
use etcd_sync_planner::saved::{FileHeader, SavedBy};
use etcd_sync_store::link::compare::CheckError;
use etcd_sync_store::link::pair::Pair;
use etcd_sync_store::link::record::Record;
use etcd_sync_store::link::role::{keys_for_writes, role};
use futures_util::stream::{StreamExt, TryStreamExt, iter};

use self::flags::{RestoreConfig, RestoreSource};
use self::report::{DiscardReport, RestoreReport};
use self::saved_values::{SavedValues, are_in_other_cluster};
use crate::executor::primary::PrimaryLookup;
use crate::executor::saved_file::SavedFile;
use crate::output::{Ending, OnRefusal, Outcome, refuse, show};

/// Key-only reads in flight.
const READS_AT_ONCE: usize = 128;

/// How long restored keys are polled to confirm that they still exist. The garbage collector acts within two seconds.
const SETTLE_TIME: Duration = Duration::from_secs(4);
const ROUNDS_MAX: u32 = 5;

/// The attempts for a write that fails with a transient error.
const TRIES: usize = 5;
const PAUSE: Duration = Duration::from_millis(500);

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
    let Source { values, head } = &source;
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
    let work =
        Restorer { pair: &pair, is_primary, primary: &primary, scope: &config.scope, values, items: &items, markers };
    let mut states = work.states().await?;
    let plan = Report::new(items.iter().zip(states.iter().copied()));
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
    if options.confirm.dry_run || count == 0 {
        let has_nothing_to_restore = count + report.plan.count(State::AwaitsPromotion) == 0;
        if source.head.is_none() && !items.is_empty() && has_nothing_to_restore {
            show("Nothing to restore. To delete the saved values, run `etcd-sync restore --saved --discard`.\n");
        }
        let outcome = Outcome::success_if(report.plan.is_good());
        return Ok(Ending::new(report, Ok(outcome)));
    }
    if let Err(refusal) = options.confirm.ask_count(count, "restore them")?.or_refuse().on_refusal(NOT_RESTORED) {
        return Ok(Ending::new(report, Err(refusal)));
    }
    let mut outcome = work.restore(&mut states).await;
    let done = Report::new(items.iter().zip(states.iter().copied()));
    if outcome.is_ok() {
        // Keep the saved values of keys that were not restored.
        let is_restored = |&i: &usize| matches!(states[i], State::Restored | State::Same);
        match values.clear(&place, (0..states.len()).filter(is_restored)).await {
            Ok(count) => report.cleared = count,
            Err(error) => outcome = Err(error),
        }
    }
    if config.log.detail {
        let after = items.iter().zip(&states);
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
    let (mut items, mut places) = (Vec::new(), Vec::new());
    match source {
        RestoreSource::File(path) => {
            let (file, head) = SavedFile::open(path, async |kv, place| {
                items.push(item(scope, encryption, &kv).await);
                places.push(place);
            })
            .await?;
            Ok((Source { values: SavedValues::File { file, places }, head: Some(head) }, items))
        }
        RestoreSource::Saved { .. } => {
            let values = SavedValues::in_etcd(pair).await?;
            for value in &values {
                items.push(item(scope, encryption, &value.kv).await);
            }
            Ok((Source { values: SavedValues::Etcd(values), head: None }, items))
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

struct Restorer<'a> {
    pair: &'a Pair,
    /// Whether the keys are restored into a primary.
    is_primary: bool,
    primary: &'a PrimaryLookup<'a>,
    scope: &'a Scope,
    values: &'a SavedValues,
    items: &'a [Item],
    markers: HashMap<Bytes, Marker>,
}

impl Restorer<'_> {
    /// Decides the action for every key.
    async fn states(&self) -> Result<Vec<State>> {
        let state = |(i, found): (usize, Result<Option<KeyValue>, Error>)| async move {
            let (item, found) = (&self.items[i], found?);
            let on_primary = found.is_none() && self.primary.has(&item.key).await?;
            anyhow::Ok(match item.state(self.scope, found.as_ref(), on_primary) {
                State::Absent | State::Differs if self.values.is_older(i) => State::Older,
                State::Absent if item.waits && !self.is_primary => State::Waits,
                State::Differs => found.as_ref().map_or(State::Differs, |found| self.classify_different_value(found)),
                state => state,
            })
        };
        let found = self.pair.standby.get_many(self.items.iter().map(|item| item.key.clone()), 0);
        let states = found.enumerate().map(state).buffered(READS_AT_ONCE);
        states.try_collect().await.context("the clusters cannot be read: nothing was restored")
    }

    /// Restores absent keys and reverted edits, and records the results in `states`.
    async fn restore(&self, states: &mut [State]) -> Result<()> {
        let absent: Vec<usize> = (0..states.len()).filter(|&i| states[i] == State::Absent).collect();
        self.put_in_order(&absent, states).await?;
        self.reapply_all(states).await?;
        self.restore_collected_dependents(&absent, states).await
    }

    async fn put_in_order(&self, absent: &[usize], states: &mut [State]) -> Result<()> {
        for (stage, together) in order(self.items, absent).into_iter().enumerate() {
            if stage > 0 {
                tokio::time::sleep(GENERATION_DELAY).await;
            }
            for members in pack(self.items, together) {
                self.put_batch(&members, states).await?;
            }
        }
        Ok(())
    }

    /// Restores a batch in one transaction, and falls back to single keys if that fails.
    async fn put_batch(&self, members: &[usize], states: &mut [State]) -> Result<()> {
        let (mut sent, mut absent) = (false, Vec::new());
        let members = match members {
            // `put_one` checks a single key against the primary itself.
            [_] => members,
            _ => {
                let ask = |i: usize| async move { anyhow::Ok((i, self.primary.has(&self.items[i].key).await?)) };
                let mut asked = iter(members.iter().copied()).map(ask).buffered(READS_AT_ONCE);
                while let Some((i, on_primary)) = asked.try_next().await? {
                    match on_primary {
                        true => states[i] = State::OnPrimary,
                        false => absent.push(i),
                    }
                }
                &absent
            }
        };
        let mut done = 0;
        if members.len() > 1 {
            let kvs = members.iter().map(|&i| self.values.read(i)).collect::<Result<Vec<_>>>()?;
            let mut rest = &kvs[..];
            while !rest.is_empty() {
                let txn = |some: &[KeyValue]| restore_txn(&self.pair.keys, self.is_primary, some);
                let (some, reply) = self.pair.standby.txn_batch(&mut rest, txn).await;
                if !reply.as_ref().is_ok_and(|reply| reply.succeeded) {
                    // Retry the keys one by one. No key is written twice, because each write requires that the key is
                    // absent.
                    sent = matches!(reply, Err(WriteError::Unknown(_)));
                    break;
                }
                done += some.len();
            }
        }
        members[..done].iter().for_each(|&i| states[i] = State::Restored);
        for &i in &members[done..] {
            states[i] = self.put_one(i, sent).await?;
        }
        Ok(())
    }

    /// Restores one key. `sent` means that an earlier transaction may already have written it.
    async fn put_one(&self, i: usize, mut sent: bool) -> Result<State> {
        let (item, kv) = (&self.items[i], self.values.read(i)?);
        let mut tries = 1;
        loop {
            if self.primary.has(&item.key).await? {
                return Ok(State::OnPrimary);
            }
            let error = match self.pair.standby.txn(restore_txn(&self.pair.keys, self.is_primary, from_ref(&kv))).await
            {
                Ok(reply) => return Ok(resolve_unknown_write(state_from_reply(item, self.is_primary, &reply)?, sent)),
                Err(WriteError::NotApplied(error)) => error,
                Err(WriteError::Unknown(error)) => {
                    sent = true;
                    error
                }
            };
            if let (Some(found), _) = self.pair.standby.get(&item.key).await? {
                return Ok(resolve_unknown_write(
                    if item.has_value(&found.value) { State::Same } else { State::Differs },
                    sent,
                ));
            }
            if tries == TRIES || !error.is_transient() {
                return Err(error.into());
            }
            tries += 1;
            tokio::time::sleep(retry::jitter(PAUSE)).await;
        }
    }

    /// Polls the restored dependents for a while, and restores them again if they disappear. The garbage collector may
    /// still treat their owner as deleted, and the synchronizer does not repair local keys.
    async fn restore_collected_dependents(&self, absent: &[usize], states: &mut [State]) -> Result<()> {
        let owned = |&&i: &&usize| self.items[i].may_be_owned() && states[i] == State::Restored;
        let owned: Vec<usize> = absent.iter().filter(owned).copied().collect();
        let (mut stable_since, mut times) = (Instant::now(), 0);
        while !owned.is_empty() && stable_since.elapsed() < SETTLE_TIME {
            tokio::time::sleep(PAUSE).await;
            let probe =
                |i: usize| async move { Ok::<_, Error>((i, exists(&self.pair.standby, &self.items[i]).await?)) };
            let probes = iter(owned.iter().copied()).map(probe).buffered(READS_AT_ONCE);
            let found: Vec<(usize, bool)> = probes.try_collect().await?;
            let gone: Vec<usize> = found.into_iter().filter(|(_, is_present)| !is_present).map(|(i, _)| i).collect();
            if gone.is_empty() {
                continue;
            }
            if times == ROUNDS_MAX {
                gone.iter().for_each(|&i| states[i] = State::Vanished);
                return Ok(());
            }
            tracing::warn!(
                keys = gone.len(),
                "restored keys were deleted again, probably by the standby's garbage collector: restoring them again"
            );
            self.put_in_order(&gone, states).await?;
            (stable_since, times) = (Instant::now(), times + 1);
        }
        Ok(())
    }
}

/// Counts an equal value as restored if an earlier attempt may have written it.
fn resolve_unknown_write(state: State, sent: bool) -> State {
    if sent && state == State::Same { State::Restored } else { state }
}

async fn exists(etcd: &Etcd, item: &Item) -> Result<bool, Error> {
    Ok(!etcd.read(ReadRange::single(item.key.clone(), true, 0)).await?.kvs.is_empty())
}
