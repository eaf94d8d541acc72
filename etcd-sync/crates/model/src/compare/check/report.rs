//! The result of a comparison, as text and JSON.

use common_text::style::{Palette, Tone};
use common_text::{UnixMs, count, moment};
use etcd_sync_core::etcd::kv::Revision;
use etcd_sync_core::link::foreign::{Damage, DamageKind};
use etcd_sync_core::link::paused::Paused;
use etcd_sync_core::link::too_large::remedy;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use serde::{Deserialize, Serialize};

use super::advice::Section;
use super::{
    Advice, CappedList, DESCRIBED_MAX, Finding, FindingDetails, Presentation, Replication, ResourceCount, SourceRole,
};
use crate::situation::AdviceReport;

/// The choice of revisions to compare.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Basis {
    /// The primary's revision in the standby's checkpoint, so that changes in flight are not reported.
    #[default]
    Checkpoint,
    /// The primary's newest revision. Used when replication is stopped or paused, so nothing is in flight.
    Head,
    /// Like [`Basis::Checkpoint`], at the time of the promotion. Later writes are ignored.
    Promotion,
}

/// The revisions and replication state at the time of a comparison.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ComparedAt {
    pub basis: Basis,
    pub primary_revision: PrimaryRevision,
    pub standby_revision: StandbyRevision,
    /// The primary's newest revision at that time.
    pub primary_head: PrimaryRevision,
    /// Whether a synchronizer was running.
    pub synchronizer: bool,
    /// Why replication was paused, if it was.
    pub paused: Option<String>,
    /// The kinds that were paused.
    pub paused_kinds: Paused,
    /// Recorded changes by other clients on the standby. Known even if only keys are compared.
    pub changed: Option<UnrepairedChanges>,
    /// Number of revision pairs used. More than one if a compaction interrupted the scan. The last pair is reported.
    pub revision_pairs: u32,
    /// For an incremental check, the time of the last full scan.
    pub last_full_scan_ms: Option<UnixMs>,
    pub took_ms: u64,
}

/// Values that other clients changed on the standby, and that are not repaired yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnrepairedChanges {
    pub values: u64,
    /// Time of the earliest change.
    pub since_ms: UnixMs,
}

impl UnrepairedChanges {
    /// Summarizes the recorded damage, ignoring deletions. `None` if no value was changed.
    pub fn of<'a>(damage: impl IntoIterator<Item = &'a Damage>) -> Option<UnrepairedChanges> {
        let since =
            damage.into_iter().filter(|damage| damage.touch != DamageKind::Deleted).map(|damage| damage.since_ms);
        let times: Vec<UnixMs> = since.collect();
        Some(UnrepairedChanges { values: times.len() as u64, since_ms: *times.iter().min()? })
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckReport {
    pub at: ComparedAt,
    /// Whether values were compared.
    pub deep: bool,
    /// Number of keys in scope on the primary.
    pub compared: u64,
    /// Differences that were not verified, because there were too many. Unequal values among them are not listed.
    pub unproved: u64,
    /// Differences whose value cannot be decrypted here.
    pub undecryptable: u64,
    /// On the primary, not on the standby.
    pub missed: CappedList,
    /// Being deleted on the primary and absent on the standby. Does not affect consistency.
    pub deleting: CappedList,
    /// Jobs that the standby has finished and removed. Does not affect consistency.
    pub finished: CappedList,
    /// Only on the standby.
    pub surplus: CappedList,
    /// Keys with different values. Without `deep`, only recorded or unapplied changes.
    pub mismatched: CappedList,
    /// Objects that differ only in status, which the standby's controllers write. Needs `deep`. Does not affect
    /// consistency.
    pub status: CappedList,
    /// Deferred until the promotion ([`etcd_sync_core::link::waiting`]). Does not affect consistency.
    pub waiting: CappedList<Box<str>>,
    pub resources: Vec<ResourceCount>,
}

/// The JSON report.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Document<'a> {
    consistent: bool,
    complete: bool,
    basis: Basis,
    moments: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    followed_since_ms: Option<UnixMs>,
    synchronizer: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    paused: Option<&'a str>,
    #[serde(skip_serializing_if = "Paused::is_empty")]
    paused_kinds: &'a Paused,
    behind_revisions: Revision,
    primary_revision: PrimaryRevision,
    primary_head_revision: PrimaryRevision,
    standby_revision: StandbyRevision,
    keys_compared: u64,
    took_milliseconds: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    ended_ms: Option<UnixMs>,
    deep: bool,
    missed: u64,
    being_deleted: u64,
    finished_here: u64,
    surplus: u64,
    mismatched: u64,
    /// Number of values recorded as changed, whether or not values were compared.
    #[serde(skip_serializing_if = "Option::is_none")]
    changed_values: Option<u64>,
    own_status: u64,
    waiting: u64,
    unproved: u64,
    undecryptable: u64,
    local_missed_keys: Vec<&'a str>,
    being_deleted_keys: Vec<&'a str>,
    finished_here_keys: Vec<&'a str>,
    local_surplus_keys: Vec<&'a str>,
    mismatched_keys: Vec<&'a str>,
    own_status_keys: Vec<&'a str>,
    waiting_keys: Vec<&'a str>,
    details: Vec<Detail<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    situation: Option<&'a AdviceReport>,
    source_role: Option<&'a SourceRole>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Detail<'a> {
    #[serde(flatten)]
    described: FindingDetails<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    since_ms: Option<UnixMs>,
}

impl CheckReport {
    /// The number of differing values that replication does not explain. Those that are not listed all count.
    pub fn mismatched_without_lag(&self) -> u64 {
        self.mismatched.count - self.mismatched.first.iter().filter(|finding| finding.is_lag).count() as u64
    }

    /// Whether the standby is [complete](Self::complete) and has no surplus keys.
    pub fn consistent(&self) -> bool {
        self.complete() && self.surplus.count == 0
    }

    /// Whether the standby is known to have everything that the primary had at the compared revision.
    pub fn complete(&self) -> bool {
        self.missed.count + self.mismatched.count + self.unproved == 0
            && !self.at.paused_kinds.has_unreadable_resource()
    }

    pub fn replication(&self) -> Replication {
        match self.at.basis {
            Basis::Promotion => Replication::Promoted,
            _ if !self.at.synchronizer => Replication::Stopped,
            _ if self.at.paused.is_some() => Replication::Paused,
            _ => Replication::Running,
        }
    }

    /// The missed, surplus and mismatched keys, in that order.
    pub fn differences(&self) -> impl Iterator<Item = &Finding> {
        self.missed.first.iter().chain(&self.surplus.first).chain(&self.mismatched.first)
    }

    /// Renders the report, with a warning below the first line if the source may no longer be the primary. `more`
    /// explains how to see the keys beyond the limit. Scripts rely on the `LOCAL ETCD` headings and on the two-space
    /// indent of keys.
    pub fn text(
        &self,
        Presentation { installation, limit, .. }: Presentation<'_>,
        more: &str,
        source: Option<&SourceRole>,
        palette: Palette,
    ) -> String {
        let mut text = self.headline(palette);
        text.extend(source.map(|source| source.text(palette)));
        text.push_str(&self.remarks(palette));
        let mut add_section =
            |section: Section, heading: &str, list: &CappedList, line: &dyn Fn(&Finding) -> String| {
                text.push_str(&list_text(heading, list, limit, more, line));
                // Neither waiting nor a restart repairs an oversized value, so the usual advice is shown only if the
                // section has other keys too.
                let too_large = list.first.iter().filter_map(|one| one.too_large);
                let largest = too_large.clone().max();
                let refused = too_large.count() as u64;
                let expected = list.first.iter().filter(|one| one.is_expected).count() as u64;
                let advice = Advice::for_section(section, self.replication(), installation);
                let advice = advice.filter(|_| list.count > refused + expected);
                if section == Section::Missed && list.count > 0 && !self.at.paused_kinds.is_empty() {
                    text.push_str(
                    "  # Keys of a paused kind are copied when the cause above is fixed. A restart does not help.\n",
                );
                } else if let Some((hint, command)) = advice {
                    text.push_str(&format!("  # {hint}\n"));
                    command.into_iter().for_each(|command| text.push_str(&format!("  #   {command}\n")));
                }
                if let Some(bytes) = largest.filter(|_| self.replication() != Replication::Promoted) {
                    text.push_str(&format!(
                        "  # Too large for the standby's etcd: {refused}. For these, {}.\n",
                        remedy(bytes)
                    ));
                }
            };
        let with_reason = |finding: &Finding| match finding.too_large {
            Some(bytes) => format!("{}  ({bytes} bytes: {})", finding.key, finding.reason()),
            None => format!("{}  ({})", finding.key, finding.reason()),
        };
        let plain = |finding: &Finding| {
            if finding.undecryptable || finding.too_large.is_some() {
                with_reason(finding)
            } else {
                finding.key.to_string()
            }
        };
        add_section(Section::Missed, "missed keys", &self.missed, &plain);
        if self.deleting.count > 0 {
            add_section(Section::Deleting, "keys being deleted on the primary", &self.deleting, &plain);
        }
        if self.finished.count > 0 {
            add_section(Section::Finished, "Jobs that the standby has finished and removed", &self.finished, &plain);
        }
        add_section(Section::Surplus, "surplus keys", &self.surplus, &with_reason);
        if self.deep || self.mismatched.count > 0 {
            add_section(Section::Mismatched, "mismatched keys", &self.mismatched, &with_reason);
        }
        if self.deep {
            add_section(Section::StatusOnly, "keys that differ only in status", &self.status, &plain);
        }
        if self.waiting.count > 0 {
            text.push_str(&list_text("waiting keys", &self.waiting, limit, more, |key| key.to_string()));
            text.push_str("  # The standby has these objects. The promotion activates them.\n");
        }
        text
    }

    /// The first words of the report.
    pub fn verdict(&self) -> &'static str {
        match self.at.basis {
            _ if !self.consistent() => "NOT CONSISTENT",
            // Both clusters may have changed since.
            Basis::Promotion => "EQUAL AT THE PROMOTION",
            Basis::Checkpoint | Basis::Head => "CONSISTENT",
        }
    }

    fn headline(&self, palette: Palette) -> String {
        let at = &self.at;
        let verdict = match at.basis {
            _ if !self.consistent() => palette.paint(Tone::Bad, self.verdict()),
            Basis::Promotion => self.verdict().to_owned(),
            Basis::Checkpoint | Basis::Head => palette.paint(Tone::Good, self.verdict()),
        };
        // A deep check lists changed values as mismatched, so only a key-only check mentions them here.
        let changed = at.changed.filter(|_| self.complete() && !self.deep).map_or(String::new(), |changed| {
            let since = moment(changed.since_ms);
            let verb = if changed.values == 1 { "differs" } else { "differ" };
            format!("all keys are present, but {} {verb} since {since}; ", count(changed.values, "value"))
        });
        let scan_note = at
            .last_full_scan_ms
            .map_or(String::new(), |ms| format!(" (full scan at {}, then only changes)", moment(ms)));
        format!(
            "{verdict}: {changed}primary revision {}, standby revision {}, {} compared in {:.2} s{scan_note}\n",
            at.primary_revision,
            at.standby_revision,
            count(self.compared, "key"),
            at.took_ms as f64 / 1_000.0
        )
    }

    /// Whether replication needs operator action to continue.
    pub fn is_paused(&self) -> bool {
        self.at.paused.is_some() || self.has_synchronizer_after_promotion()
    }

    /// Whether a synchronizer still runs against a promoted cluster, which it cannot write to.
    fn has_synchronizer_after_promotion(&self) -> bool {
        self.at.basis == Basis::Promotion && self.at.synchronizer
    }

    /// The number of primary revisions after the compared one.
    fn behind(&self) -> Revision {
        (self.at.primary_head - self.at.primary_revision).max(0)
    }

    fn remarks(&self, palette: Palette) -> String {
        let at = &self.at;
        let behind = self.behind();
        let mut text = match at.basis {
            Basis::Head if at.synchronizer => "Compared with the primary's newest revision.\n".to_owned(),
            Basis::Head => "No synchronizer is running: compared with the primary's newest revision.\n".to_owned(),
            Basis::Promotion => format!(
                "This cluster was promoted: compared as it was at that moment. The old primary has {}.\n",
                count(behind.unsigned_abs(), "newer revision")
            ),
            Basis::Checkpoint if behind > 0 => {
                format!("The standby is {} behind the primary.\n", count(behind.unsigned_abs(), "revision"))
            }
            Basis::Checkpoint => String::new(),
        };
        if self.has_synchronizer_after_promotion() {
            text.push_str("NOTHING IS SYNCHRONIZED INTO IT, although a synchronizer is installed.\n");
        }
        if let Some(paused) = &at.paused {
            text.push_str(&format!("{}: {paused}\n", palette.paint(Tone::Bad, "REPLICATION IS PAUSED")));
        }
        text + &self.caveats(palette)
    }

    /// The lines that qualify the verdict.
    pub fn caveats(&self, palette: Palette) -> String {
        let paused = palette.paint(Tone::Bad, "PAUSED");
        let mut text: String = self.at.paused_kinds.lines().map(|line| format!("{paused} KIND: {line}\n")).collect();
        if self.complete() && !self.consistent() {
            text.push_str("Nothing is missed. The standby has surplus keys.\n");
        }
        if self.unproved > 0 {
            text.push_str(&format!(
                "{} {} not checked, because there are too many: some may not be real.\n",
                count(self.unproved, "difference"),
                if self.unproved == 1 { "was" } else { "were" }
            ));
        }
        if self.undecryptable > 0 {
            text.push_str(&format!(
                "{} cannot be decrypted here, and may be out of scope. Use the same \
                 --encryption-config as the synchronizer.\n",
                count(self.undecryptable, "value")
            ));
        }
        text
    }

    /// Writes the JSON report, with at most [`DESCRIBED_MAX`] details per kind. `ended_ms`
    /// is the end of the comparison, and `since_ms` returns when a difference was first seen, both in Unix
    /// milliseconds.
    pub fn write_json(
        &self,
        writer: impl std::io::Write,
        presentation: Presentation<'_>,
        ended_ms: Option<UnixMs>,
        since_ms: impl Fn(&Finding) -> Option<UnixMs>,
        source_role: Option<&SourceRole>,
        situation: Option<&AdviceReport>,
    ) -> serde_json::Result<()> {
        fn first(list: &CappedList, limit: usize) -> &[Finding] {
            &list.first[..limit.min(list.first.len())]
        }
        let limit = presentation.limit;
        let keys = |list| first(list, limit).iter().map(|finding| &*finding.key).collect();
        let kinds = [&self.missed, &self.surplus, &self.mismatched];
        let details = kinds.into_iter().flat_map(|list| first(list, limit.min(DESCRIBED_MAX)));
        let details = details.map(|finding| Detail {
            described: finding.describe(presentation, self.replication()),
            since_ms: since_ms(finding),
        });
        let document = Document {
            consistent: self.consistent(),
            complete: self.complete(),
            basis: self.at.basis,
            moments: self.at.revision_pairs,
            followed_since_ms: self.at.last_full_scan_ms,
            synchronizer: self.at.synchronizer,
            paused: self.at.paused.as_deref(),
            paused_kinds: &self.at.paused_kinds,
            behind_revisions: self.behind(),
            primary_revision: self.at.primary_revision,
            primary_head_revision: self.at.primary_head,
            standby_revision: self.at.standby_revision,
            keys_compared: self.compared,
            took_milliseconds: self.at.took_ms,
            ended_ms,
            deep: self.deep,
            missed: self.missed.count,
            being_deleted: self.deleting.count,
            finished_here: self.finished.count,
            surplus: self.surplus.count,
            mismatched: self.mismatched.count,
            changed_values: self.at.changed.map(|changed| changed.values),
            own_status: self.status.count,
            waiting: self.waiting.count,
            unproved: self.unproved,
            undecryptable: self.undecryptable,
            local_missed_keys: keys(&self.missed),
            being_deleted_keys: keys(&self.deleting),
            finished_here_keys: keys(&self.finished),
            local_surplus_keys: keys(&self.surplus),
            mismatched_keys: keys(&self.mismatched),
            own_status_keys: keys(&self.status),
            waiting_keys: self.waiting.first.iter().take(limit).map(|key| &**key).collect(),
            details: details.collect(),
            situation,
            source_role,
        };
        serde_json::to_writer_pretty(writer, &document)
    }
}

fn list_text<T>(heading: &str, list: &CappedList<T>, limit: usize, more: &str, line: impl Fn(&T) -> String) -> String {
    let mut text = format!("LOCAL ETCD {heading}: {}\n", list.count);
    let shown = limit.min(list.first.len());
    text.extend(list.first[..shown].iter().map(|item| format!("  {}\n", line(item))));
    if list.count > shown as u64 {
        let more = if shown < list.first.len() { more } else { "only their number was kept" };
        text.push_str(&format!("  # … and {} more: {more}\n", list.count - shown as u64));
    }
    text
}
