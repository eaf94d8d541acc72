//! The functions with which `rejoin` and `undo` still print their own results.

use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Error, Result};
use etcd_sync_planner::situation::Obstacle;

use super::{Confirmation, Outcome, Refused, confirm, print, show};
use crate::executor::procedure::Executor;
use crate::flags::output::TableOutput;

pub(super) static HAS_PRINTED_JSON: AtomicBool = AtomicBool::new(false);

pub fn or_refused(error: Error, report: impl FnOnce(&Refused) -> Outcome) -> Result<Outcome> {
    match error.downcast_ref::<Refused>() {
        Some(refusal) => Ok(match report(refusal) {
            Outcome::Refused(_) => Outcome::Refused(refusal.obstacle()),
            other => other,
        }),
        None => Err(error),
    }
}

pub fn print_json(value: &serde_json::Value) {
    HAS_PRINTED_JSON.store(true, Ordering::Relaxed);
    print(&format!("{value:#}\n"));
}

pub fn refused(reason: &str) -> Outcome {
    eprintln!("etcd-sync: {reason}");
    Outcome::Refused(Obstacle::Unspecified)
}

pub fn confirm_by_typing(prompt: &str, expected: &str, yes: bool, _: TableOutput) -> Result<Confirmation> {
    confirm(prompt, expected, yes)
}

impl Executor<'_> {
    pub fn show(&self, text: &str) {
        show(text);
    }

    pub fn show_journal(&self, run: &etcd_sync_planner::procedure::Run) {
        show(&self.journal_copy(run).text());
    }
}
