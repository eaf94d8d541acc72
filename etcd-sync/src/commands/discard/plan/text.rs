//! The plan and the result of a discard, as text.

use common_text::style::{Palette, Tone};
use common_text::{ago, count};
use etcd_sync_dns::plan::list;
use etcd_sync_model::compare::check::CappedList;
use etcd_sync_model::journal::{Run, Step, StepStatus};

use super::{DiscardPlan, WritesSincePromotion};
use crate::commands::rejoin::plan::{Change, ListedKey, Note, RejoinResult, StatusWording};
use crate::output::dependents;
use crate::output::site::Site;
use crate::output::text::{labelled, paragraph, promotion_command};

impl DiscardPlan {
    /// The plan, with at most `limit` keys of each list.
    pub fn text(&self, limit: usize, palette: Palette) -> String {
        let differences = &self.differences;
        let [discarded, kept] = differences.labels();
        let promotion = &differences.promotion;
        let how = promotion_command(promotion.how);
        let promoted = format!("{} ({how}, run {})", ago(differences.now_ms, promotion.at_ms), promotion.run);
        let mut text = format!("DISCARD of pair {}: the promoted cluster becomes the standby.\n", differences.link);
        text += &labelled("Discarded  ", &format!("{discarded}: its own data is DROPPED"));
        text += &labelled("Kept       ", &format!("{kept}: its data is not changed"));
        text += &labelled("Promoted   ", &promoted);
        text += "\nWrites since the promotion (evidence only, because controllers write too):\n";
        text += &labelled("  discarded  ", &self.discarded_cluster_writes.text());
        text += &labelled("  kept       ", &self.original_primary_writes.text());
        text += "\n";
        text +=
            &format_key_list("Written on the discarded cluster since the promotion", &differences.unreplicated, limit);
        text += &format_key_list("Deleted there, and to be copied again", &differences.deleted_here, limit);
        text += &format_key_list("Older keys that the kept cluster no longer has", &differences.only_here, limit);
        text += &dependents::text(&differences.dependents, limit);
        text += "\nPlan for the discarded cluster's keys:\n";
        text += &differences.counts_text("kept cluster", "local before the promotion, or filtered by content");
        text += "\n";
        for (run, command) in &self.abandoned_runs {
            text += &paragraph(&format!("The unfinished {} (run {run}) will be abandoned.", command.name()));
        }
        if !self.other_links.is_empty() {
            let links = self.other_links.join(", ");
            let note = format!("The role changes only after you have run this command for these pairs too: {links}.");
            text += &paragraph(&note);
        }
        let warning = format!(
            "{}: if users work on {discarded}, this drops their data. In that case, cancel and run `etcd-sync \
             rejoin`, which drops the writes of {kept} instead.",
            palette.paint(Tone::Warning, "WARNING")
        );
        text + &paragraph(&warning)
    }
}

impl WritesSincePromotion {
    fn text(&self) -> String {
        match &self.latest_key {
            Some(key) => format!("{}, most recently {key}", count(self.keys, "key")),
            None => "none that the other cluster lacks".to_owned(),
        }
    }
}

/// The reminder to point the domain back, if the `promotion` run may have changed it.
pub fn dns_reminder(promotion: &Run, discarded: &Site, kept: &Site) -> Option<String> {
    let step = promotion.last(Step::DnsSwitch)?;
    if step.status() == Some(StepStatus::Skipped) {
        return None;
    }
    let command = match promotion.previous_addresses() {
        Some(addresses) => format!("`etcd-sync dns switch --dns-address {}`", list(&addresses).replace(' ', "")),
        None => format!("`etcd-sync dns switch` with {}'s --dns-address", kept.or("the primary")),
    };
    Some(format!(
        "Run {} pointed the domain at {}, and this command does not change it. If it still points there, run \
         {command}.",
        promotion.id,
        discarded.or("the discarded cluster")
    ))
}

/// The last lines of a discard: the status and the next step. `failed` is whether the command ends with an error.
pub fn status_text(done: &RejoinResult, discarded: &str, run: Option<&Run>, failed: bool) -> String {
    let synchronizer = if done.synchronizer {
        "Its synchronizer is running."
    } else {
        "It receives changes only while its synchronizer runs, so start that too, with the same configuration as \
         before."
    };
    let start = &format!("{} {synchronizer}", done.start_api_servers());
    let wording =
        StatusWording { cluster: done.standby.or(discarded), role: "is the standby again", start, if_complete: "" };
    done.worded_status(&wording, run, failed)
}

fn format_key_list(heading: &str, lines: &CappedList<ListedKey>, limit: usize) -> String {
    let mut text = format!("{heading}: {}\n", lines.count);
    let shown = &lines.first[..limit.min(lines.first.len())];
    for ListedKey { key, note, .. } in shown {
        let verb = match note {
            Note::Written { change: Change::Created, .. } => "created  ",
            Note::Written { change: Change::Changed, .. } => "changed  ",
            Note::Deleted | Note::Only { .. } => "",
        };
        text += &format!("  {verb}{key}\n");
    }
    match lines.count - shown.len() as u64 {
        0 => text,
        more => text + &format!("  … and {more} more (increase --limit)\n"),
    }
}
