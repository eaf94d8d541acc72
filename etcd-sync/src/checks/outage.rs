//! The result of a preflight while the primary is down.

use common_text::style::{Palette, Tone};
use common_text::wrap;
use etcd_sync_model::findings::{Finding, Level, check_names};
use etcd_sync_model::journal::Command;
use etcd_sync_model::promotion::Alive;
use serde_json::{Value, json};

use super::text::findings_text;
use super::verdict::Verdict;
use crate::output::findings::rows;
use crate::output::text::paragraph;

/// The prediction of a failover, from the checks that it runs itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The error from reading the primary.
    pub error: String,
    pub findings: Vec<Finding>,
    /// The operator asked for the failover's checks, so warnings are shown with their remedies.
    pub is_detailed: bool,
}

impl Outage {
    /// Says that the primary is down and whether a failover is ready. `alive` is the evidence that it may still be up.
    pub fn verdict(&self, alive: Option<&Alive>, palette: Palette) -> String {
        let state = if alive.is_some() { "THE PRIMARY CANNOT BE READ" } else { "THE PRIMARY IS DOWN" };
        let verdict = Verdict::of(&self.findings, &[]);
        let failover = match (&verdict, alive) {
            (_, Some(alive)) if alive.serves() => format!("A failover would refuse, because {alive}."),
            (Verdict::Ready | Verdict::Unchecked | Verdict::NotServing, Some(alive)) => {
                format!("A failover would need your confirmation, because {alive}.")
            }
            _ => format!("A failover is {}", verdict.text(palette)),
        };
        paragraph(&format!("{}. {failover}", palette.paint(Tone::Bad, state)))
    }

    /// The reasons for the verdict.
    pub fn reasons(&self, palette: Palette) -> String {
        let mut text = wrap(&format!("A switchover needs the primary: {}", self.error), "", "  ");
        if self.is_detailed {
            return text + &self.details(palette);
        }
        text += &findings_text(Command::Failover, &self.findings, &[], palette);
        text + "Full report: `etcd-sync preflight --for failover`\n"
    }

    pub fn json(&self, alive: Option<&Alive>) -> Value {
        json!({
            "verdict": Verdict::of(&self.findings, &[]).name(),
            "primaryError": self.error,
            "primaryMayBeUp": alive.is_some(),
            "findings": self.findings,
        })
    }

    /// Lists the warnings and failures with their remedies, and names the checks that passed.
    fn details(&self, palette: Palette) -> String {
        let relevant = self.findings.iter().filter(|finding| !finding.is_expected_in_failover).cloned();
        let (passed, open): (Vec<Finding>, Vec<Finding>) = relevant.partition(|finding| finding.level == Level::Pass);
        let is_clear = |finding: &&Finding| open.iter().all(|other| other.check != finding.check);
        let names = check_names(passed.iter().filter(is_clear));
        let mut text = rows(&open, palette);
        if !names.is_empty() {
            text += &paragraph(&format!("Passed: {}.", names.join(", ")));
        }
        text
    }
}
