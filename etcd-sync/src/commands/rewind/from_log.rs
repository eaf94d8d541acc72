//! The undo log as a source of `rewind restore`.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use etcd_sync_config::Config;
use etcd_sync_core::link::approval::Topic;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::Phase;
use etcd_sync_core::object::encryption::Keyring;
use etcd_sync_core::revision::PrimaryRevision;
use etcd_sync_core::scope::Scope;
use etcd_sync_model::recovery::brake::{UnrelatedDeletions, before_deletions_since, uninstalled_releases};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::record::ledgers::verify_witness;
use etcd_sync_pair::spool::Spool;
use etcd_sync_session::BRAKE_WINDOW_MS;
use etcd_sync_undo_log::{Blob, EarlierValue, Ending, Entry, EntryKind, Moment, Target as Asked, Unreachable, Version};

use super::changes::{Changes, Values};
use super::flags::SourceArgs;
use super::logs::{Logs, StoredHistory, brake, is_standby};
use crate::output::{is_refusal, refuse};
use crate::write_back::destination::{Peer, Target};
use crate::write_back::moment::When;
use crate::write_back::plan::{AtUntil, Candidate};
use crate::write_back::source::Offer;
use crate::write_back::{Selection, undo_log};

const LACKS_LATER_CHANGES: &str =
    "The standby has not applied the primary's later changes, so it lacks later edits and new objects.";

type Replayed = etcd_sync_undo_log::Replayed<Blob>;

/// The values just before the deletions, where [`Candidate::needs_last`].
type LastValues = BTreeMap<Bytes, EarlierValue<Option<Bytes>>>;

/// Chooses the keys whose values a command needs for a selection.
pub(super) type Needs = fn(&Selection, &Scope, &BTreeSet<Bytes>) -> BTreeSet<Bytes>;

#[derive(Debug, thiserror::Error)]
enum UndoLogRefusal {
    #[error("--to is missing. `etcd-sync rewind list` shows the moments")]
    NoMoment,
    #[error("--until must be later than --to")]
    EmptyRange,
}

pub(super) async fn read(config: &Config, target: &Target, options: &SourceArgs, needs: Needs) -> Result<Offer> {
    let pair = &target.pair;
    let mut logs = if target.has_standby() {
        Logs::read(config, &pair.standby, Some(&pair.primary), options.history).await?
    } else {
        Logs::read(config, &pair.primary, None, options.history).await?
    };
    if let (Peer::Unreadable(error), []) = (&target.other, &logs.histories[..]) {
        bail!("the undo log is in the standby. {error}");
    }
    let changes = Changes { pair, scope: &config.scope };
    let has_same_history = has_same_history(changes, &logs.record).await?;
    let unapplied = unapplied(changes, &logs.record, has_same_history).await?;
    let selection = Selection::from(&options.selection);
    let needed = |keys: &BTreeSet<Bytes>| needs(&selection, &config.scope, keys);
    let unread = load_values(&mut logs, options.to.as_ref(), &unapplied, needed).await?;
    let reader = Reader { logs: &logs, changes, unapplied, has_same_history, unread };
    let mut offer = match &options.to {
        Some(to) => reader.at_moment(to, options.until.as_ref()).await?,
        None => reader.after_brake(options, &config.encryption()?.keyring)?,
    };
    offer.notes.extend(logs.notes.iter().cloned());
    offer.paused = logs.record.paused_kinds;
    Ok(offer)
}

/// Loads the values that are `needed` for the moment `to`. Returns the other keys that have changed since, and whether
/// the last recorded change has deleted each.
async fn load_values(
    logs: &mut Logs,
    to: Option<&When>,
    unapplied: &Values,
    needed: impl Fn(&BTreeSet<Bytes>) -> BTreeSet<Bytes>,
) -> Result<BTreeMap<Bytes, bool>> {
    // After a gap, the primary's history can add keys, on which the need for others depends.
    let recorded = to.map(|to| logs.find(to)).transpose()?.and_then(|(StoredHistory { history, .. }, asked)| {
        let revision = history.resolve(asked).ok()?.revision;
        history.gaps().all(|gap| gap.after.revision < revision).then_some((history, revision))
    });
    let Some((history, revision)) = recorded else { return logs.load_values(|_| true).await.map(|()| BTreeMap::new()) };
    let may_be_later = |entry: &Entry| entry.revision == 0 || PrimaryRevision(entry.revision) > revision;
    let mut keys = BTreeMap::from_iter(unapplied.keys().map(|key| (key.clone(), false)));
    let listed = history.for_each_commit(|commit| {
        for entry in commit.entries.into_iter().filter(may_be_later) {
            let is_deleted = keys.entry(Bytes::copy_from_slice(&entry.key)).or_default();
            if entry.revision > 0 {
                *is_deleted = entry.kind() == EntryKind::Deleted && !entry.is_leased;
            }
        }
    });
    listed.or_else(refuse)?;
    let needed = needed(&keys.keys().cloned().collect());
    logs.load_values(|entry| may_be_later(entry) && needed.contains(&entry.key)).await?;
    keys.retain(|key, _| !needed.contains(key));
    Ok(keys)
}

/// The copies of the keys whose changes have not reached the standby. Empty unless the record is a streaming standby's.
async fn unapplied(changes: Changes<'_>, record: &ClusterSnapshot, has_same_history: bool) -> Result<Values> {
    match record.checkpoint.get()?.filter(|checkpoint| is_standby(record) && checkpoint.phase == Phase::Streaming) {
        Some(checkpoint) => changes.unapplied(checkpoint.applied(), record.revision, has_same_history).await,
        None => Ok(Values::new()),
    }
}

/// Whether neither a pending approval nor the primary itself contradicts the standby's checkpoint.
async fn has_same_history(changes: Changes<'_>, record: &ClusterSnapshot) -> Result<bool> {
    let Some(checkpoint) = record.checkpoint.get()?.filter(|_| is_standby(record)) else { return Ok(false) };
    let primary = &changes.pair.primary;
    if record.approval_request.get()?.is_some_and(|request| request.topic != Topic::Brake)
        || PrimaryRevision(primary.identity().await?.revision) < checkpoint.revision
    {
        return Ok(false);
    }
    let Some(witness) = &checkpoint.witness else { return Ok(true) };
    Ok(verify_witness(primary, witness).await.context("the primary cannot be read")? != Some(false))
}

struct Reader<'a> {
    logs: &'a Logs,
    changes: Changes<'a>,
    unapplied: Values,
    has_same_history: bool,
    /// The keys whose values may be empty, because the command does not need them. See [`load_values`].
    unread: BTreeMap<Bytes, bool>,
}

impl Reader<'_> {
    async fn at_moment(&self, to: &When, until: Option<&When>) -> Result<Offer> {
        let (stored, asked) = self.logs.find(to)?;
        let (moment, mut earlier) = self.values_at(stored, asked).await?;
        let mut offer =
            Offer { description: format!("to the values of {moment}"), moment: Some(moment), ..Offer::default() };
        let mut later = Values::new();
        let mut gap = earlier.gap;
        let mut otherwise = AtUntil::AsNow;
        offer.notes.extend(self.logs.other_meaning(stored, asked));
        if let Some(until) = until {
            let (end, replayed) = self.values_at_end(stored, undo_log::target(until, self.logs.earliest())?).await?;
            if end <= moment.revision {
                return refuse(UndoLogRefusal::EmptyRange);
            }
            offer.description += &format!(", for the keys that changed up to revision {end}");
            later = replayed.values;
            if let Some(gap) = replayed.gap {
                let promoted = promoted_at(stored).filter(|_| gap.ending == Ending::Promotion);
                otherwise = AtUntil::UnknownAfter(if stored.is_current() { end } else { promoted.unwrap_or_default() });
            }
            if let Some(gap) = gap.take_if(|gap| gap.after.revision >= end) {
                offer.notes.push(format!("{gap}. These keys may have changed again then."));
            }
        }
        if let Some(gap) = gap {
            offer.notes.push(format!("{gap}. Only the keys with a known value are restored; the rest is unknown."));
            offer.is_incomplete = true;
        }
        if !self.unapplied.is_empty() && earlier.values.keys().all(|key| self.unapplied.contains_key(key)) {
            offer.notes.push(LACKS_LATER_CHANGES.to_owned());
        }
        let copy_if_needed = |key: &[u8], version: &Version| {
            Candidate::needs_last(self.changes.scope, key).then(|| Bytes::copy_from_slice(&version.value))
        };
        let last = stored.history.replay_deletions(moment.revision, copy_if_needed).or_else(refuse)?.values;
        let unread = earlier.values.extract_if(.., |key, _| self.unread.contains_key(key));
        let restorable = unread.filter(|(key, value)| value.version.is_some() && !later.contains_key(key));
        for (key, _) in restorable {
            if self.unapplied.contains_key(&key) {
                offer.unread.push(key);
            } else {
                offer.unread_deleted += u64::from(self.unread[&key]);
            }
        }
        offer.candidates = candidates(earlier.values, (&later, &otherwise), &last)?;
        Ok(offer)
    }

    /// Offers the objects that the brake has counted, each with its last value.
    fn after_brake(&self, options: &SourceArgs, keyring: &Keyring) -> Result<Offer> {
        let Some(request) = brake(&self.logs.record) else { return refuse(UndoLogRefusal::NoMoment) };
        let checkpoint = self.logs.record.checkpoint.get()?.context("the standby has no checkpoint")?;
        let mut moment = Moment { revision: checkpoint.applied(), at_ms: checkpoint.at_ms };
        let mut offer = Offer::default();
        let mut values = Values::new();
        // The brake lets the first deletions pass. Without an undo log, only the ones that it stopped can be restored.
        if let Some(StoredHistory { history, .. }) = self.logs.histories.last().filter(|stored| stored.is_current()) {
            let mut since_ms = request.asked_ms - BRAKE_WINDOW_MS;
            // The brake counts from zero after a resync or a promotion.
            let start_ms = history.span_start_before(request.asked_ms).unwrap_or(history.earliest().at_ms);
            if start_ms > since_ms {
                since_ms = start_ms;
                let start = common_text::moment(start_ms);
                offer.notes.push(format!("Deletions before {start} are not included; see `etcd-sync rewind list`."));
            }
            let revision = before_deletions_since(history, since_ms)?.unwrap_or(history.last().log.latest);
            moment = history.resolve(Asked::Revision(revision))?;
            values = history.replay_deletions(revision, spooling()).or_else(refuse)?.values;
            values.extend(uninstalled_releases(history, self.changes.scope, keyring, since_ms, spooling())?);
            let gap = history.gaps().find(|gap| gap.after.revision >= revision);
            offer.notes.extend(gap.map(|gap| format!("{gap}.")));
            offer.is_incomplete = gap.is_some();
        } else {
            offer.notes.push("Deletions that passed the brake are not restored, because no undo log has them.".into());
        }
        if Selection::from(&options.selection).is_empty()
            && let Some(unrelated) = UnrelatedDeletions::find(self.changes.scope, &request.evidence, &values)
        {
            offer.notes.push(format!("{unrelated}."));
            offer.unrelated = Some(unrelated);
        }
        if values.values().all(|value| value.is_displaced) {
            offer.notes.push(LACKS_LATER_CHANGES.to_owned());
        }
        offer.candidates =
            candidates(followed_by(values, &self.unapplied), (&Values::new(), &AtUntil::AsNow), &LastValues::new())?;
        Ok(Offer { description: format!("of the objects deleted after {moment}"), moment: Some(moment), ..offer })
    }

    /// Finds a moment, and its value for each key that has changed since. etcd's own history fills the gaps if it can.
    async fn values_at(&self, stored: &StoredHistory, asked: Asked) -> Result<(Moment, Replayed)> {
        let moment = match (stored.history.resolve(asked), asked) {
            (Ok(moment), _) => moment,
            (Err(Unreachable::InGap { before, .. }), Asked::Revision(revision))
                if let Some(exact) = self.in_primary_history(stored, revision).await? =>
            {
                return Ok((Moment { revision, ..before }, exact));
            }
            (Err(error), _) => return self.logs.refuse(stored, asked, error),
        };
        let Replayed { values, mut gap } = stored.history.replay(moment.revision, spooling()).or_else(refuse)?;
        let mut newest = Values::new();
        match gap {
            None => newest = self.unapplied.clone(),
            Some(_) if let Some(exact) = self.in_primary_history(stored, moment.revision).await? => {
                return Ok((moment, exact));
            }
            Some(first) if first.ending == Ending::Promotion && stored.history.gaps().last() == gap => {
                if let Some(promoted) = promoted_at(stored)
                    && let Some(since) = self.changes.in_primary_history(promoted).await
                {
                    newest = since;
                    gap = None;
                }
            }
            Some(_) => {}
        }
        Ok((moment, Replayed { values: followed_by(values, &newest), gap }))
    }

    /// Like [`Reader::values_at`], for `--until`. That may lie beyond the standby's last change.
    async fn values_at_end(&self, stored: &StoredHistory, asked: Asked) -> Result<(PrimaryRevision, Replayed)> {
        let nothing = |gap| Replayed { values: Values::new(), gap };
        let last = &stored.history.last().log;
        match (stored.history.resolve(asked), asked) {
            (Err(Unreachable::TooLate { .. } | Unreachable::NotApplied { .. }), _) if self.unapplied.is_empty() => {
                Ok((last.latest, nothing(None)))
            }
            (Err(Unreachable::NotApplied { .. }), Asked::Revision(revision))
                if let Some(exact) = self.in_primary_history(stored, revision).await? =>
            {
                Ok((revision, exact))
            }
            // The changes of an unfinished resync have this revision.
            (Err(Unreachable::InGap { .. }), Asked::Revision(revision)) if revision == last.resync_revision => {
                Ok((revision, nothing(stored.history.gaps().last())))
            }
            _ => match self.values_at(stored, asked).await {
                Ok((moment, replayed)) => Ok((moment.revision, replayed)),
                Err(error) if is_refusal(&error) => {
                    refuse(format!("--until needs a moment that --to could name: {error}"))
                }
                Err(error) => Err(error),
            },
        }
    }

    async fn in_primary_history(&self, stored: &StoredHistory, revision: PrimaryRevision) -> Result<Option<Replayed>> {
        let is_followed =
            stored.record.checkpoint.get()?.is_some_and(|found| found.primary == stored.history.last().primary);
        if !(stored.is_current() && is_followed && self.has_same_history) {
            return Ok(None);
        }
        Ok(self.changes.in_primary_history(revision).await.map(|values| Replayed { values, gap: None }))
    }
}

/// Keeps the values of a replay in a new spool.
fn spooling() -> impl FnMut(&[u8], &Version) -> Blob {
    let mut spool = Spool::default();
    move |_, version| spool.keep(&version.value)
}

/// The target's revision of the promotion that has ended a history.
fn promoted_at(stored: &StoredHistory) -> Option<PrimaryRevision> {
    let is_target = stored.is_last && stored.record.role() == Role::Primary;
    stored.record.promotion.entry().filter(|_| is_target).map(|entry| Promotion::promoted_at(entry).reversed())
}

/// Adds the values from before `newer` changes. A copy that the standby's clients displaced counts only for such a key.
fn followed_by(mut values: Values, newer: &Values) -> Values {
    values.retain(|key, value| !value.is_displaced || (value.version.is_some() && newer.contains_key(key)));
    for (key, value) in newer {
        values.entry(key.clone()).or_insert_with(|| value.clone());
    }
    values
}

/// `later` has the values at `--until`, and `otherwise` applies to all other keys.
fn candidates(
    earlier: Values,
    (later, otherwise): (&Values, &AtUntil),
    last: &LastValues,
) -> io::Result<Vec<Candidate>> {
    let mut candidates = Vec::new();
    for (key, EarlierValue { version: earlier, is_uncertain, .. }) in earlier {
        let at_until = match (later.get(&key).map(|then| &then.version), &earlier) {
            (_, None) if !is_uncertain => continue,
            (None, _) => otherwise.clone(),
            (Some(None), None) => continue,
            (Some(None), Some(_)) => AtUntil::AbsentOrUnknown,
            (Some(Some(then)), Some(earlier)) if then.equals(earlier)? => continue,
            (Some(Some(then)), _) => AtUntil::Value(then.clone()),
        };
        let mut last = last.get(&key).and_then(|found| found.version.clone().flatten());
        if last.is_some() && last == earlier.as_ref().map(Blob::load).transpose()? {
            last = None;
        }
        candidates.push(Candidate { key, earlier, last, at_until, is_uncertain, ..Candidate::default() });
    }
    Ok(candidates)
}
