//! Renders `etcd-sync status`: the state of the pair first, then the details, and the next steps last.

use std::time::Duration;

use common_text::style::{Palette, Tone, width};
use common_text::{age, ago, count, wrap};
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::approval::ApprovalRequest;
use etcd_sync_core::link::foreign::DamageKind;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::link::side::Sides;
use etcd_sync_core::link::state::{Checkpoint, Condition, Phase, STALLED_MS};
use etcd_sync_model::findings::read_back;
use etcd_sync_model::situation::AdviceReport;
use etcd_sync_model::status::former_primary_text;

use super::{Head, Status};
use crate::checks::revisions::Revisions;
use crate::output::guards::holds::left_after_promotion;
use crate::output::guards::{gate, pods};
use crate::output::link_status::{end_of_replication, primary_now};
use crate::output::reverted;
use crate::output::text::with_visible_verdict;

/// The maximum number of damaged keys in one row.
const DAMAGED_KEYS_SHOWN: usize = 3;

/// The width of the labels, with the space that follows them.
const LABEL_WIDTH: usize = 13;

/// A label and its text.
type Row = (String, String);

impl Status {
    /// The whole report, with the caller's `notes`. Unless it `is_verbose`, a pair in trouble gets only the rows
    /// that need action.
    pub fn text(&self, advice: &AdviceReport, notes: &str, is_verbose: bool, palette: Palette) -> String {
        let mut first = self.overview(advice.direction.as_ref(), palette);
        first.extend(self.problems(palette));
        let mut details = self.details();
        let mut omitted = String::new();
        if is_verbose {
            details.extend(self.positions());
        } else if advice.is_beyond_comparison() {
            let routine = details.extract_if(.., |(label, _)| self.is_routine(label)).count();
            omitted = format!("(--verbose adds {})\n", count((routine + self.positions().len()) as u64, "row"));
        }
        let verdict = advice.warning(palette);
        let state = format!("{verdict}{}{}", advice.state_text(), table(&first));
        with_visible_verdict(format!("{state}\n{}{omitted}{notes}{}", table(&details), advice.next_text()), &verdict)
    }

    /// Whether a row of the details never needs an action.
    fn is_routine(&self, label: &str) -> bool {
        match label {
            "Pair" | "Leader" | "Standing by" | "Read back" | "Holds" | "Pods" | "Rewind" => true,
            "Waiting" => self.record.role() == Role::Standby,
            _ => false,
        }
    }

    /// The direction, the lag and the last check.
    pub(super) fn overview(&self, direction: Option<&Sides<String>>, palette: Palette) -> Vec<Row> {
        let direction = direction.map(|Sides { primary, standby }| format!("{primary} -> {standby}"));
        let mut rows = vec![row("Direction", direction.unwrap_or_else(|| "none".into()))];
        if self.record.role() != Role::Standby {
            return rows;
        }
        rows.push(row("Lag", self.lag_text()));
        let check = self.record.current_verdict().map(|check| {
            let missed = format!("{} missed", count(check.missed.count, "key"));
            let missed = if check.missed.count > 0 { palette.paint(Tone::Bad, &missed) } else { missed };
            format!("{}: {missed}, {} compared", ago(self.now_ms, check.ended_ms), count(check.keys, "key"))
        });
        rows.push(row("Last check", check.unwrap_or_else(|| "none is recorded".into())));
        rows
    }

    /// The age of the oldest change that the standby lacks. The record shows only a bound of it.
    fn lag_text(&self) -> String {
        let Some(checkpoint) = self.record.streaming() else {
            return "not known until the copy is complete".into();
        };
        if self.lag() == Some(0) && checkpoint.offset == 0 {
            return "0 s".into();
        }
        let since = |at_ms| age(self.now_ms.since(at_ms));
        let last_change = format!("not known; the standby was last written {} ago", since(checkpoint.at_ms));
        let is_other_primary = self.primary.is_ok() && self.lag().is_none_or(|lag| lag < 0);
        match &self.record.primary_contact {
            _ if is_other_primary || self.record.condition.is_some() => last_change,
            Some(seen) if seen.revision <= checkpoint.applied() => format!("at most {}", since(seen.at_ms)),
            Some(seen) => format!("at least {}", since(seen.at_ms)),
            None => last_change,
        }
    }

    /// The rows that explain the state, or need an action of their own.
    pub(super) fn problems(&self, palette: Palette) -> Vec<Row> {
        let bad = |label: &str, text: String| (palette.paint(Tone::Bad, label), text);
        let mut rows = Vec::new();
        if let Some(Condition { paused, since_ms, holder, .. }) = &self.record.condition {
            let duration = age(self.now_ms.since(*since_ms));
            rows.push(bad("PAUSED", format!("{paused} (for {duration}, reported by {holder})")));
        }
        match (&self.primary, self.silent_ms()) {
            (Err(error), Some(silent)) => {
                let text = format!("no contact with the primary for {}: {error}", age(Duration::from_millis(silent)));
                rows.push((palette.paint(Tone::Warning, "SILENT"), text));
            }
            (Err(error), None) => rows.push(row("Primary now", format!("not known: {error}"))),
            (Ok(_), _) => {}
        }
        rows.extend(self.record.approval_request.known().map(|request| row("APPROVAL", self.approval_text(&request))));
        rows.extend(self.former_primary.as_ref().map(former_primary_text).map(|reason| row("DEMOTED SOURCE", reason)));
        if self.is_stalled() {
            let seconds = STALLED_MS / 1_000;
            let text = format!("replication has made no progress for {seconds} s or more: see the leader's log");
            rows.push(bad("STALLED", text));
        }
        rows.extend(self.record.paused_kinds.lines().map(|line| row("Paused kind", line)));
        let on_site =
            |text: String| self.standby_name.as_ref().map(|name| format!("on {name}, ")).unwrap_or_default() + &text;
        // A cluster without a role keeps the guards of a pair that was removed.
        let needs_guards = self.record.role() != Role::Primary;
        if !self.guards.holds.is_empty() && !needs_guards {
            rows.push(bad("HOLDS LEFT", on_site(left_after_promotion(&self.guards.holds))));
        }
        if self.guards.has_pod_block && !needs_guards {
            rows.push(bad("PODS BLOCKED", on_site(pods::left_after_promotion())));
        }
        if self.guards.has_gate && self.record.role() == Role::Primary {
            rows.push(bad("GATE LEFT", on_site(gate::left_after_promotion())));
        }
        if self.record.role() == Role::Standby && self.record.checkpoint.exists() {
            rows.extend(self.rewind.warning().map(|warning| row("UNDO LOG FULL", warning)));
        }
        rows
    }

    pub(super) fn details(&self) -> Vec<Row> {
        let phase = self.record.known_checkpoint().map(|checkpoint| self.phase(checkpoint));
        let mut rows = vec![
            row("Pair", &self.link),
            row("Role", self.record.role_value().map(printable).unwrap_or_else(|| "none yet: nothing has run".into())),
            row("Phase", phase.unwrap_or_else(|| "nothing was ever synchronized".into())),
        ];
        if !self.others.is_empty() {
            rows.push(row("Other pairs", self.others.join(", ")));
        }
        match self.record.candidates.split_first() {
            None => rows.push(row("Leader", "none: no synchronizer is running")),
            Some((leader, others)) => {
                rows.push(row("Leader", &leader.holder));
                let others: Vec<&str> = others.iter().map(|other| other.holder.as_str()).collect();
                rows.extend((!others.is_empty()).then(|| row("Standing by", others.join(", "))));
            }
        }
        rows.extend(self.record.read_back.as_ref().map(|read| row("Read back", read_back::summary(read, self.now_ms))));
        if self.waiting > 0 {
            rows.push(row("Waiting", format!("{} (such as volumes), activated at the promotion", self.waiting)));
        }
        if !self.guards.holds.is_empty() && self.record.role() == Role::Standby {
            let controllers = count(self.guards.holds.len() as u64, "controller");
            rows.push(row("Holds", format!("{controllers}, released at the promotion")));
        }
        if let Some(checkpoint) =
            self.record.known_checkpoint().filter(|_| self.guards.has_pod_block && self.record.role() == Role::Standby)
        {
            rows.push(row("Pods", pods::status_text(&checkpoint.pods)));
        }
        if self.saved > 0 {
            let advice = "saved before they were deleted or replaced: see `etcd-sync restore --saved`";
            rows.push(row("Saved values", format!("{}, {advice}", self.saved)));
        }
        rows.extend(reverted::rows(&self.reverted).into_iter().map(|(label, text)| row(label, text)));
        for (label, contested, description) in [
            ("To repair", false, "deleted or changed on the standby, not repaired yet"),
            ("Contested", true, "changed repeatedly on the standby, so repairs are delayed"),
        ] {
            rows.extend(self.damaged_keys_text(contested).map(|keys| row(label, format!("{description}: {keys}"))));
        }
        if self.record.role() == Role::Standby && self.record.checkpoint.exists() {
            rows.push(row("Rewind", self.rewind.to_string()));
        }
        rows
    }

    /// The epoch, the cluster ID and the revisions.
    pub(super) fn positions(&self) -> Vec<Row> {
        let mut rows =
            Vec::from_iter(self.record.candidates.first().map(|leader| row("Epoch", leader.epoch.to_string())));
        if let Some(checkpoint) = self.record.known_checkpoint() {
            let offset = match checkpoint.offset {
                0 => String::new(),
                offset => format!(", {} into it", count(offset, "change")),
            };
            rows.push(row("Checkpoint", format!("primary revision {}{offset}", checkpoint.revision)));
            rows.push(row("Last written", ago(self.now_ms, checkpoint.at_ms)));
            rows.push(row("Primary ID", checkpoint.primary.to_string()));
        }
        if let Ok(Head { cluster, revision }) = self.primary {
            rows.push(row(
                "Primary now",
                primary_now(self.record.known_checkpoint(), &self.record.role(), cluster, revision),
            ));
            if self.record.role() == Role::Standby {
                rows.push(row("Revisions", Revisions { primary: revision, standby: self.record.revision }.line()));
            }
        }
        rows
    }

    /// The first damaged keys, and how many others there are.
    fn damaged_keys_text(&self, contested: bool) -> Option<String> {
        let keys: Vec<_> = self.damage.iter().filter(|(_, damage)| damage.contested == contested).collect();
        let listed_names = keys.iter().take(DAMAGED_KEYS_SHOWN).map(|(key, damage)| match &damage.manager {
            Some(manager) => format!("{key} ({}, by {manager})", damage.touch),
            None if damage.touch == DamageKind::Deleted => format!("{key} ({})", damage.touch),
            None => format!("{key} ({}, by an unknown writer)", damage.touch),
        });
        (!keys.is_empty())
            .then(|| common_text::first(&Vec::from_iter(listed_names), keys.len() as u64, DAMAGED_KEYS_SHOWN))
    }

    fn approval_text(&self, request: &ApprovalRequest) -> String {
        let since = age(self.now_ms.since(request.asked_ms));
        let topic = request.topic.name();
        let approval = self.record.approval.known().filter(|approval| approval.approves(request, self.now_ms));
        match approval {
            Some(approval) => {
                format!("{topic}, for {since}: accepted by {} {}", approval.by, ago(self.now_ms, approval.given_ms))
            }
            None => format!("{topic}, for {since}: run `etcd-sync accept` to see the possible loss and approve it"),
        }
    }

    fn phase(&self, checkpoint: &Checkpoint) -> String {
        if let Some(ended) = end_of_replication(&self.record.role(), self.record.promotion.known().as_ref()) {
            return ended;
        }
        let name = checkpoint.phase.name();
        let number = |field: &str| self.record.copy_progress()?[field].as_u64();
        match (checkpoint.phase, number("done"), number("total")) {
            _ if checkpoint.is_rewinding() => "stopped for the rewind of a failover".into(),
            (Phase::Streaming, ..) if self.primary.is_ok() && self.has_working_leader() => name.into(),
            (Phase::Streaming, ..) => format!("complete up to revision {} of the primary", checkpoint.applied()),
            (_, Some(done), Some(total)) => format!("{name} ({done} of {total} keys)"),
            _ => name.into(),
        }
    }
}

fn row(label: &str, text: impl Into<String>) -> Row {
    (label.to_owned(), text.into())
}

/// Aligns the texts, and wraps long ones below their start.
pub(super) fn table(rows: &[Row]) -> String {
    let column = rows.iter().map(|(label, _)| width(label) + 2).fold(LABEL_WIDTH + 1, usize::max);
    let line =
        |(label, text): &Row| wrap(text, &format!("{label}{}", " ".repeat(column - width(label))), &" ".repeat(column));
    rows.iter().map(line).collect()
}
