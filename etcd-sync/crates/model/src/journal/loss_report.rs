//! Renders the [`Account`] of a loss as text and as JSON.

use common_text::{count, wrap};
use serde::Serialize;

use super::account::{Account, Cause, Effect, Entry};
use super::{Loss, position_text};
use crate::findings::filtered::FilteredFact;

/// The most names that a text lists for one cause. The JSON has all of them.
const NAMES_SHOWN: usize = 20;

/// Replaces [`NAMES_SHOWN`] for causes whose keys the operator must review individually.
const NAMES_SHOWN_FOR_REVIEW: usize = 1_000;

/// The width of the labels in a result.
const LABEL_WIDTH: usize = 16;

/// Describes the writes that a failover may lose. `None` for a switchover.
pub fn statement(account: &Account) -> Option<String> {
    let position = account.position.as_ref()?;
    let writes = position_text::writes_at_risk(position);
    Some(match position_text::primary_lead_text(position) {
        Some(lead) => format!("{writes} {lead}"),
        None if position.is_rewound => writes,
        None if account.is_clean() => format!("{writes} None are known."),
        None if account.is_complete() => writes,
        None => format!("{writes} Their number is unknown."),
    })
}

/// One phrase for each entry.
pub fn summaries(account: &Account) -> impl Iterator<Item = String> {
    account.entries.iter().map(summary)
}

/// The loss in one or two sentences, for the confirmation.
pub fn reminder(account: &Account) -> String {
    // A switchover has no position yet. It compares the clusters later, and stops if they differ.
    let is_compared_later = |cause: &Cause| account.position.is_none() && *cause == Cause::NotCompared;
    let risks = account.entries.iter().filter(|entry| entry.cause.effect() != Effect::Excluded);
    let risks = risks.filter(|entry| !is_compared_later(&entry.cause));
    let risks = Vec::from_iter(risks.map(summary)).join("; ");
    match (statement(account), risks.is_empty()) {
        (Some(statement), true) => statement,
        (Some(statement), false) => format!("{statement} Also: {risks}."),
        (None, true) => "No synchronized key is lost.".to_owned(),
        (None, false) => format!("At risk: {risks}."),
    }
}

/// The account for a plan, before the confirmation. It omits what the preflight has just shown: the data that is
/// excluded on purpose, and the lack of a comparison.
pub fn brief(account: &Account) -> String {
    let mut text = String::new();
    if let Some((statement, position)) = statement(account).zip(account.position.as_ref()) {
        text += &wrap(&statement, "", "");
        text.extend((!position.is_rewound).then(|| wrap(&position_text::applied(position), "", "")));
    }
    for entry in account.entries.iter().filter(|entry| entry.cause != Cause::NotCompared) {
        let label = match entry.cause.effect() {
            Effect::Loss => "LOSS: ",
            Effect::Unknown => "NOT KNOWN: ",
            Effect::Excluded => continue,
        };
        text += &wrap(&summary(entry), label, "  ");
        text.extend(shown_names(entry).map(|name| format!("  {name}\n")));
    }
    text
}

/// Renders [`brief`], followed by [`evidence`].
pub fn text(account: &Account) -> String {
    brief(account) + &evidence(account)
}

/// Renders the times and revisions of the last checkpoint and the last contact with the primary.
pub fn evidence(account: &Account) -> String {
    let observer = if account.entry(&Cause::LivePrimary).is_some() { "Last seen" } else { "Monitor saw" };
    account.position.as_ref().map(|position| position_text::evidence(position, observer)).unwrap_or_default()
}

/// The names of all entries, in rows below a result.
pub fn names_text(account: &Account) -> String {
    let mut text = String::new();
    for entry in &account.entries {
        for (index, name) in shown_names(entry).enumerate() {
            let heading = if index == 0 { label(&entry.cause) } else { "" };
            text += &format!("{heading:LABEL_WIDTH$}{name}\n");
        }
    }
    text
}

pub fn json(account: &Account) -> AccountJson {
    let entries = account.entries.iter().map(|entry| EntryJson {
        cause: entry.cause.clone(),
        count: entry.count,
        effect: entry.cause.effect(),
        names: entry.names.clone(),
        summary: summary(entry),
    });
    AccountJson {
        empty: account.is_empty(),
        complete: account.is_complete(),
        revisions_behind: account.position.as_ref().and_then(|position| position.revisions_behind()),
        position: account.position.clone(),
        entries: entries.collect::<Vec<_>>(),
    }
}

/// The entry as one phrase, without its names.
pub fn summary(entry: &Entry) -> String {
    let keys = count(entry.count, "key");
    let values = count(entry.count, "value");
    let filtered = |fact: FilteredFact| fact.exceptions().concat();
    let saved = "(`etcd-sync restore --saved`)";
    match &entry.cause {
        Cause::Rewound => {
            format!("{} removed by the rewind, and saved (`etcd-sync restore`)", count(entry.count, "newer value"))
        }
        Cause::NotRewound => format!("{} kept to protect real resources", count(entry.count, "newer object")),
        Cause::EarlierValueUnknown => format!("{keys} changed on the standby before the undo log began"),
        Cause::Missing => count(entry.count, "missed key"),
        Cause::Mismatched => format!("{values} different from the primary's"),
        Cause::TooLarge => format!("{values} too large for the standby's etcd"),
        Cause::DeletedByOthers => format!("{keys} deleted or marked for deletion on the standby by other clients"),
        Cause::EditedByOthers => format!("{keys} edited on the standby by other clients, and left in place"),
        Cause::PausedKinds => format!("skipped changes of {}", count(entry.count, "paused kind")),
        Cause::DefaultObjects => {
            format!("{} of applications in the namespace default, which is not copied", count(entry.count, "object"))
        }
        Cause::StoredElsewhere => format!("{} in another etcd, which is not copied", count(entry.count, "resource")),
        Cause::Unapproved => {
            format!("the primary's deletion or rollback of {keys}, which was not approved and is not applied")
        }
        Cause::Reverted => format!(
            "{} on the standby reverted while the primary was silent, and saved {saved}",
            count(entry.count, "edit")
        ),
        Cause::Saved => {
            format!("{values} deleted or overwritten on the standby, perhaps on purpose, and saved {saved}")
        }
        Cause::UnknownOrigin => format!("{keys} of unknown origin, which the primary may have deleted, still live"),
        Cause::Leftover => format!("{keys} only on the standby: deleted on the primary, or of unknown origin"),
        Cause::Filtered { reason, .. } => {
            filtered(FilteredFact { counts: [(reason.clone(), entry.count)].into(), ..FilteredFact::default() })
        }
        Cause::OutsideNotCounted => filtered(FilteredFact { is_outside_denied: true, ..FilteredFact::default() }),
        Cause::SiblingLink { link, streaming, .. } => {
            filtered(FilteredFact { other_links: [(link.clone(), *streaming)].into(), ..FilteredFact::default() })
        }
        Cause::Described { text, .. } => text.clone(),
        Cause::LivePrimary => "the primary still serves, and may accept more writes".into(),
        Cause::Paused => "replication was paused, so the primary may be further ahead".into(),
        Cause::NotCompared => "no comparison shows whether keys are missed".into(),
        Cause::OldComparison => "the last comparison is too old to show whether keys are missed".into(),
        Cause::Unexamined => format!("{} not examined", count(entry.count, "difference")),
        Cause::HistoryGap => "a part of the standby's history was not checked for other clients' changes".into(),
        Cause::Unverified => format!("{keys} restored or changed on the standby, and not compared since"),
        Cause::TooManyEdits => "other clients edited more keys on the standby than the ledger can list".into(),
        Cause::RecordUnreadable => "the standby's ledgers could not be read".into(),
        Cause::FilteredNotCounted => "it is not known which user data is not synchronized".into(),
        Cause::OtherLinks => format!("the promotion also ends {}, not checked", count(entry.count, "other pair")),
        Cause::LateWrites => "the old primary may have writes from after the comparison".into(),
        Cause::NewerRelease => "a newer release recorded a cause that this one cannot show".into(),
    }
}

fn shown_names(entry: &Entry) -> impl Iterator<Item = String> {
    let needs_decision =
        matches!(entry.cause, Cause::UnknownOrigin | Cause::Leftover | Cause::Reverted | Cause::NotRewound);
    let shown = entry.names.len().min(if needs_decision { NAMES_SHOWN_FOR_REVIEW } else { NAMES_SHOWN });
    let more = entry.count.saturating_sub(shown as u64);
    entry.names[..shown].iter().cloned().chain((shown > 0 && more > 0).then(|| format!("… and {more} more")))
}

/// The heading of the names in a result.
fn label(cause: &Cause) -> &'static str {
    match cause {
        Cause::Rewound => "Rewound",
        Cause::NotRewound => "Kept",
        Cause::EarlierValueUnknown => "Uncertain",
        Cause::Missing => "Missed",
        Cause::Mismatched => "Different",
        Cause::TooLarge => "Too large",
        Cause::DeletedByOthers => "Deleted",
        Cause::EditedByOthers => "Edited",
        Cause::PausedKinds => "Paused",
        Cause::DefaultObjects | Cause::StoredElsewhere => "Not copied",
        Cause::Unapproved => "Unapproved",
        Cause::Reverted => "Reverted",
        Cause::Saved => "Saved",
        Cause::UnknownOrigin => "Unknown origin",
        Cause::Leftover => "Leftover",
        Cause::Unverified => "Unchecked",
        Cause::OtherLinks => "Pairs",
        _ => "Other",
    }
}

/// An [`Account`] in a JSON document.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct AccountJson {
    empty: bool,
    complete: bool,
    revisions_behind: Option<u64>,
    position: Option<Loss>,
    entries: Vec<EntryJson>,
}

#[derive(Serialize)]
struct EntryJson {
    #[serde(flatten)]
    cause: Cause,
    count: u64,
    effect: Effect,
    names: Vec<String>,
    summary: String,
}
