//! Renders the plan of a rejoin, so that it fits one screen together with its steps.

use common_text::ago;
use common_text::style::Palette;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::link::leased::LeasedKeys;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::compare::check::CappedList;
use etcd_sync_model::journal::{Details, StepOutcome};
use serde::Serialize;

use super::RejoinFacts;
use crate::output::dependents;
use crate::output::site::Site;
use crate::output::text::{labelled, paragraph, promotion_command};
use crate::switch::rejoin::plan::{
    Change, Clusters, Differences, Divergence, ListedKey, Note, Origin, TotalsJson, warning,
};

/// The number of keys that all lists together show without `--limit`.
const KEYS_SHOWN: usize = 3;

/// The plan, for display.
pub struct PlanView<'a> {
    facts: &'a RejoinFacts,
    found: &'a Differences,
    /// Users may still work on the old primary: it never handed over, and has writes that the new one lacks.
    may_be_live: bool,
}

impl<'a> PlanView<'a> {
    pub fn new(facts: &'a RejoinFacts, found: &'a Differences, is_loser_named: bool) -> Self {
        // It is a standby if another link has rejoined.
        let has_handed_over =
            is_loser_named || matches!(facts.state.clusters.old.role, Role::Demoted { .. } | Role::Standby);
        let has_writes = found.divergence.is_known() && found.unreplicated.count + found.deleted_here.count > 0;
        PlanView { facts, found, may_be_live: has_writes && !has_handed_over }
    }

    /// Renders the plan. `limit` is the number of keys of each list.
    pub fn text(&self, limit: Option<usize>, palette: Palette) -> String {
        let PlanView { facts, found, .. } = self;
        let Clusters { old, new, read_ms, .. } = &facts.state.clusters;
        let promoted = if facts.needs_promotion() {
            "is PROMOTED first".to_owned()
        } else {
            format!("promoted {} by a {}", ago(*read_ms, found.promotion.at_ms), promotion_command(found.promotion.how))
        };
        let mut text = format!("REJOIN of pair {}: the old primary becomes the standby.\n", facts.state.run.link);
        text += &labelled("Old primary  ", &format!("{}: is CHANGED, and its own data is dropped", old.label()));
        text += &labelled("New primary  ", &format!("{}: {promoted}", new.label()));
        text.extend(self.divergence_note().as_deref().map(paragraph));
        let mut room = KEYS_SHOWN;
        for (heading, listed) in [
            ("Written on the old primary, and not synchronized", &found.unreplicated),
            ("Deleted on the old primary, and not synchronized", &found.deleted_here),
            ("Older keys that only the old primary has", &found.only_here),
        ] {
            let shown = &listed.first[..limit.unwrap_or(room).min(listed.first.len())];
            room = room.saturating_sub(shown.len());
            text += &list(heading, listed, shown);
        }
        text += &dependents::text(&found.dependents, limit.unwrap_or(dependents::SHOWN));
        if found.kept_local > 0 {
            text += &format!("Kept, because they are filtered by content: {}\n", found.kept_local);
        }
        // A discard needs a promoted cluster.
        if self.may_be_live && !facts.needs_promotion() {
            let live = format!(
                "{} was never demoted, which is normal after a real failover. But if users still work on it, cancel and \
                 run `etcd-sync discard --cluster {}`, which drops the new primary's writes instead.",
                old.label(),
                new.address()
            );
            text += &warning(palette, &live);
        }
        text
    }

    pub fn json(&self) -> impl Serialize {
        let PlanView { facts, found, may_be_live } = *self;
        let Clusters { old, new, .. } = &facts.state.clusters;
        PlanJson {
            link: &facts.state.run.link,
            old_primary: old.id,
            new_primary: new.id,
            changed_endpoints: old.endpoints.join(", "),
            old_primary_may_be_live: may_be_live,
            divergence: DivergenceJson { known: found.divergence.is_known(), at: found.divergence },
            looked_at_revision: found.compared_revision,
            unreplicated: &found.unreplicated,
            deleted_here: &found.deleted_here,
            only_here: &found.only_here,
            totals: found.totals(),
            same_written_later: found.same_later,
            own: found.kept_local,
        }
    }

    /// Explains a point of divergence that makes more values count as not synchronized.
    fn divergence_note(&self) -> Option<String> {
        match (self.found.divergence.is_known(), self.found.divergence.offset) {
            (true, 0) => None,
            (true, offset) => Some(format!(
                "The clusters diverged inside revision {} of the old primary, after {offset} of its changes. Each \
                 value of that revision that differs counts as not synchronized.",
                self.found.divergence.revision
            )),
            (false, _) => Some(
                "The point of divergence is unknown, because the old primary was restored or rebuilt. Every value \
                 that differs counts as not synchronized."
                    .into(),
            ),
        }
    }
}

/// The outcome of the step `find-divergence`.
pub fn divergence_outcome(found: &Differences) -> StepOutcome {
    let after = match found.divergence.revision {
        StandbyRevision::ZERO => "point of divergence unknown".into(),
        revision => format!("diverged after revision {revision}"),
    };
    let message = format!(
        "{after} (now at {}); on the old primary only: {} written, {} deleted, {} older",
        found.compared_revision, found.unreplicated.count, found.deleted_here.count, found.only_here.count
    );
    let details = Details::Diverged {
        revision: found.divergence.revision,
        compared_revision: found.compared_revision,
        written: found.unreplicated.count,
        deleted: found.deleted_here.count,
        older: found.only_here.count,
    };
    StepOutcome::done(details, message)
}

/// The note on leases that are too long to wait for. It is no refusal, because a restarted etcd gives every lease its
/// full time again.
pub fn leases_note(leased: &LeasedKeys) -> String {
    let note = format!(
        "The old primary has keys with a lease: {leased}. If their application still uses this etcd, it will find the \
         new primary's keys, and may act on them. A Patroni standby cluster would promote itself."
    );
    if leased.is_empty() { String::new() } else { labelled("NOTE: ", &note) }
}

/// The next step for a complete standby without a synchronizer.
pub fn idle_advice(site: &Site) -> String {
    let standby = site.or("the standby");
    format!(
        "Install the synchronizer on {standby} (docs/install.md): none is running. If users were switched to {standby} \
         by hand, run this command with --already-switched --switched-back instead."
    )
}

/// Renders a heading with the number of keys, and the keys in `shown`.
fn list(heading: &str, listed: &CappedList<ListedKey>, shown: &[ListedKey]) -> String {
    let more = if listed.count > shown.len() as u64 { " (--limit 0 lists all)" } else { "" };
    let mut text = format!("{heading}: {}{more}\n", listed.count);
    for ListedKey { key, note, .. } in shown {
        let (verb, remark) = verb_and_remark(*note);
        let verb = if verb.is_empty() { String::new() } else { format!("{verb:7}  ") };
        let remark = if remark.is_empty() { String::new() } else { format!("  ({remark})") };
        text.push_str(&format!("  {verb}{key}{remark}\n"));
    }
    if shown.iter().any(|listed| matches!(listed.note, Note::Only { origin: Origin::Unknown })) {
        text += &paragraph(
            "?: The new primary deleted this key after its promotion, or never had it. Its history from that time is \
             compacted.",
        );
    }
    text
}

fn verb_and_remark(note: Note) -> (&'static str, &'static str) {
    match note {
        Note::Written { change: Change::Created, both: false, .. } => ("created", ""),
        Note::Written { change: Change::Created, both: true, .. } => ("created", "created on both"),
        Note::Written { change: Change::Changed, both: false, .. } => ("changed", ""),
        Note::Written { change: Change::Changed, both: true, replaced: true } => ("changed", "changed on both"),
        Note::Written { change: Change::Changed, both: true, replaced: false } => ("changed", "new primary deleted it"),
        Note::Deleted => ("", ""),
        Note::Only { origin: Origin::DeletedThere } => ("", "new primary deleted it"),
        Note::Only { origin: Origin::Missed } => ("", "missed at the promotion"),
        Note::Only { origin: Origin::Waited } => ("", "waiting object, never activated"),
        Note::Only { origin: Origin::Unknown } => ("", "?"),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PlanJson<'a> {
    link: &'a str,
    old_primary: ClusterId,
    new_primary: ClusterId,
    changed_endpoints: String,
    old_primary_may_be_live: bool,
    divergence: DivergenceJson,
    looked_at_revision: StandbyRevision,
    unreplicated: &'a CappedList<ListedKey>,
    deleted_here: &'a CappedList<ListedKey>,
    only_here: &'a CappedList<ListedKey>,
    #[serde(flatten)]
    totals: TotalsJson<'a>,
    same_written_later: u64,
    own: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DivergenceJson {
    known: bool,
    #[serde(flatten)]
    at: Divergence,
}
