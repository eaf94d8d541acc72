//! Renders the plan of a discard.

use common_text::style::Palette;
use common_text::{ago, count};
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_dns::plan::list;
use etcd_sync_model::compare::check::CappedList;
use etcd_sync_model::journal::{Step, StepStatus};
use serde::Serialize;

use super::DiscardFacts;
use super::tally::WritesSincePromotion;
use crate::output::dependents;
use crate::output::text::{labelled, listed, paragraph, promotion_command};
use crate::switch::rejoin::plan::{Change, Cluster, Clusters, Differences, ListedKey, Note, TotalsJson, warning};

impl DiscardFacts {
    /// The plan, with at most `limit` keys of each list.
    pub(super) fn text(&self, differences: &Differences, limit: usize, palette: Palette) -> String {
        let Clusters { old, new, read_ms, .. } = &self.state.clusters;
        let [discarded, kept] = [old.label(), new.label()];
        let promotion = &differences.promotion;
        let how = promotion_command(promotion.how);
        let promoted = format!("{} ({how}, run {})", ago(*read_ms, promotion.at_ms), promotion.run);
        let mut text = format!("DISCARD of pair {}: the promoted cluster becomes the standby.\n", self.state.run.link);
        text += &labelled("Discarded  ", &format!("{discarded}: its own data is DROPPED"));
        text += &labelled("Kept       ", &format!("{kept}: its data is not changed"));
        text += &labelled("Promoted   ", &promoted);
        text += "\nWrites since the promotion (evidence only, because controllers write too):\n";
        text += &labelled("  discarded  ", &self.tally.discarded_writes.text());
        text += &labelled("  kept       ", &self.tally.kept_writes.text());
        text += "\n";
        text +=
            &format_key_list("Written on the discarded cluster since the promotion", &differences.unreplicated, limit);
        text += &format_key_list("Deleted there, and to be copied again", &differences.deleted_here, limit);
        text += &format_key_list("Older keys that the kept cluster no longer has", &differences.only_here, limit);
        text += &dependents::text(&differences.dependents, limit);
        text += "\nPlan for the discarded cluster's keys:\n";
        text += &counts_text(differences);
        text += "\n";
        for (run, command) in &self.abandoned_runs {
            text += &paragraph(&format!("The unfinished {} (run {run}) will be abandoned.", command.name()));
        }
        if !self.other_links.is_empty() {
            let links = self.other_links.join(", ");
            let note = format!("The role changes only after you have run this command for these pairs too: {links}.");
            text += &paragraph(&note);
        }
        let loss = format!(
            "if users work on {discarded}, this drops their data. In that case, cancel and run `etcd-sync rejoin`, which \
             drops the writes of {kept} instead."
        );
        text + &warning(palette, &loss)
    }

    pub(super) fn json<'a>(&'a self, differences: &'a Differences) -> impl Serialize {
        let cluster = |cluster: &Cluster, writes_since_promotion| ClusterJson {
            cluster_id: cluster.id,
            endpoints: cluster.endpoints.join(", "),
            writes_since_promotion,
        };
        PlanJson {
            link: &self.state.run.link,
            discarded: cluster(&self.state.clusters.old, &self.tally.discarded_writes),
            kept: cluster(&self.state.clusters.new, &self.tally.kept_writes),
            written: &differences.unreplicated,
            deleted: &differences.deleted_here,
            older: &differences.only_here,
            totals: differences.totals(),
            local: differences.kept_local,
            to_wait: self.tally.objects_to_defer,
            abandoned_runs: self.abandoned_runs.iter().map(|(run, _)| run).collect(),
            other_links: &self.other_links,
        }
    }

    /// The reminder to point the domain back, if the promotion may have changed it.
    pub fn dns_reminder(&self) -> Option<String> {
        let Clusters { old, new, .. } = &self.state.clusters;
        let promotion = self.promotion_run()?;
        let step = promotion.last(Step::DnsSwitch)?;
        if step.status() == Some(StepStatus::Skipped) {
            return None;
        }
        let command = match promotion.previous_addresses() {
            Some(addresses) => format!("`etcd-sync dns switch --dns-address {}`", list(&addresses).replace(' ', "")),
            None => format!("`etcd-sync dns switch` with {}'s --dns-address", new.site.or("the primary")),
        };
        Some(format!(
            "Run {} pointed the domain at {}, and this command does not change it. If it still points there, run \
             {command}.",
            promotion.id,
            old.site.or("the discarded cluster")
        ))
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

/// One row for each action on the keys.
fn counts_text(found: &Differences) -> String {
    let rows = [
        (found.to_save(), "to save before anything is changed"),
        (found.deletions(), "to delete"),
        (found.overwrites(), "to replace with the kept cluster's value"),
        (found.creations(), "to create"),
        (found.same, "already equal"),
        (found.kept_local, "to keep (local before the promotion, or filtered by content)"),
    ];
    let width = rows.iter().map(|(count, _)| count.to_string().len()).max().unwrap_or(1);
    rows.map(|(count, label)| format!("  {count:width$}  {label}\n")).concat()
}

fn format_key_list(heading: &str, lines: &CappedList<ListedKey>, limit: usize) -> String {
    let shown = lines.first.iter().take(limit).map(|ListedKey { key, note, .. }| match note {
        Note::Written { change: Change::Created, .. } => format!("created  {key}"),
        Note::Written { change: Change::Changed, .. } => format!("changed  {key}"),
        Note::Deleted | Note::Only { .. } => key.to_string(),
    });
    format!("{heading}: {}\n", lines.count) + &listed(shown, lines.count, " (increase --limit)")
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PlanJson<'a> {
    link: &'a str,
    discarded: ClusterJson<'a>,
    kept: ClusterJson<'a>,
    written: &'a CappedList<ListedKey>,
    deleted: &'a CappedList<ListedKey>,
    older: &'a CappedList<ListedKey>,
    #[serde(flatten)]
    totals: TotalsJson<'a>,
    local: u64,
    to_wait: u64,
    abandoned_runs: Vec<&'a String>,
    other_links: &'a [String],
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterJson<'a> {
    cluster_id: ClusterId,
    endpoints: String,
    writes_since_promotion: &'a WritesSincePromotion,
}
