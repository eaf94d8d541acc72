//! Renders the plan of a rejoin, so that it fits one screen together with its steps.

use common_text::style::Palette;
use common_text::{ago, count};
use etcd_sync_model::compare::check::CappedList;

use super::text::warning;
use super::{Change, ListedKey, Note, Origin, RejoinPlan};
use crate::output::dependents;
use crate::output::text::{labelled, paragraph, promotion_command};

/// The number of keys that all lists together show without `--limit`.
const KEYS_SHOWN: usize = 3;

impl RejoinPlan {
    /// The old and the new primary, each by its name or else by its first endpoint.
    pub fn labels(&self) -> [&str; 2] {
        [0, 1].map(|index| self.names[index].as_deref().unwrap_or(first_endpoint(&self.endpoints[index])))
    }

    /// Renders the plan. `limit` is the number of keys of each list.
    pub fn text(&self, limit: Option<usize>, palette: Palette) -> String {
        let [old, new] = self.labels();
        let promoted =
            format!("{} by a {}", ago(self.now_ms, self.promotion.at_ms), promotion_command(self.promotion.how));
        let mut text = format!("REJOIN of pair {}: the old primary becomes the standby.\n", self.link);
        text += &labelled("Old primary  ", &format!("{old}: is CHANGED, and its own data is dropped"));
        text += &labelled("New primary  ", &format!("{new}: promoted {promoted}"));
        text.extend(self.divergence_note().as_deref().map(paragraph));
        let mut room = KEYS_SHOWN;
        for (heading, listed) in [
            ("Written on the old primary, and not synchronized", &self.unreplicated),
            ("Deleted on the old primary, and not synchronized", &self.deleted_here),
            ("Older keys that only the old primary has", &self.only_here),
        ] {
            let shown = &listed.first[..limit.unwrap_or(room).min(listed.first.len())];
            room = room.saturating_sub(shown.len());
            text += &list(heading, listed, shown);
        }
        text += &dependents::text(&self.dependents, limit.unwrap_or(dependents::SHOWN));
        if self.kept_local > 0 {
            text += &format!("Kept, because they are filtered by content: {}\n", self.kept_local);
        }
        if self.may_be_live() {
            text += &warning(palette, &self.live_warning());
        }
        text
    }

    /// The loss of the cluster that becomes the standby, for the confirmation.
    pub fn loss_text(&self) -> String {
        match self.to_save() {
            0 => format!("It has no value that {} never had.", self.labels()[1]),
            values => format!("It loses {}, saved first.", count(values, "value")),
        }
    }

    /// One row for each action on the keys. `source` names the cluster that is copied.
    pub(crate) fn counts_text(&self, source: &str, keep_reason: &str) -> String {
        let replace = format!("to replace with the {source}'s value");
        let keep = format!("to keep ({keep_reason})");
        let rows = [
            (self.to_save(), "to save before anything is changed"),
            (self.deletions(), "to delete"),
            (self.overwrites(), replace.as_str()),
            (self.creations(), "to create"),
            (self.same, "already equal"),
            (self.kept_local, keep.as_str()),
        ];
        let width = rows.iter().map(|(count, _)| count.to_string().len()).max().unwrap_or(1);
        let mut text = rows.map(|(count, label)| format!("  {count:width$}  {label}\n")).concat();
        if self.superseded > 0 {
            let values = count(self.superseded, "value");
            text += &paragraph(&format!("Not saved: {values} that the {source} had, and has changed or deleted."));
        }
        text
    }

    fn live_warning(&self) -> String {
        format!(
            "{} was never demoted, which is normal after a real failover. But if users still work on it, cancel and \
             run `etcd-sync discard --cluster {}`, which drops the new primary's writes instead.",
            self.labels()[0],
            first_endpoint(&self.endpoints[1])
        )
    }

    /// Explains a point of divergence that makes more values count as not synchronized.
    fn divergence_note(&self) -> Option<String> {
        match (self.divergence.is_known(), self.divergence.offset) {
            (true, 0) => None,
            (true, offset) => Some(format!(
                "The clusters diverged inside revision {} of the old primary, after {offset} of its changes. Each \
                 value of that revision that differs counts as not synchronized.",
                self.divergence.revision
            )),
            (false, _) => Some(
                "The point of divergence is unknown, because the old primary was restored or rebuilt. Every value \
                 that differs counts as not synchronized."
                    .into(),
            ),
        }
    }
}

fn first_endpoint(endpoints: &str) -> &str {
    endpoints.split(',').next().unwrap_or(endpoints)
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
