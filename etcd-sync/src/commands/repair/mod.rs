//! `etcd-sync repair`: reverts other clients' changes on the standby from its own history, while the primary is down.

use anyhow::{Context, Result};
use etcd_sync_config::Config;
use etcd_sync_core::link::fence::ensure_standby;
use etcd_sync_core::link::reverted::RevertedEdits;
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::damage::{Damaged, DamagedJson, json, text};
use etcd_sync_pair::cluster::space::{SpaceEstimate, growth, growth_by};
use etcd_sync_pair::damage::{DamageScan, History, Scanner};
use etcd_sync_pair::record::snapshot::read_snapshot;
use etcd_sync_pair::saved::reverted::reverted_edits;
use serde::Serialize;
use serde_json::Value;

use crate::commands::change::{self, Operation};
use crate::flags::confirm::ConfirmArgs;
use crate::output::reverted::{self, RevertedEditsJson};
use crate::output::site::Site;
use crate::output::{Answers, CommandOutcome, CommandReport, Decision, Ending, Next, Question, refuse, to_json};
use crate::switch::{repair, space};

/// Printed if a compaction may hide further damage.
const COMPACTION_NOTE: &str = "Earlier deletions by other clients are NOT KNOWN: etcd compacted part of this\n\
     standby's history before it was checked.\n";

const UNFINISHED: &str = "the repair did not finish; run the command again to continue";

const KEYS_SHOWN: usize = 50;

/// Repairs the damaged keys. Exits with code 1 if refused, or if any remain damaged.
pub async fn run(config: Config, options: ConfirmArgs) -> Result<Ending> {
    let etcd = config.standby.etcd()?;
    let encryption = config.encryption()?;
    let keys = StateKeys::new(&config.link);
    let history = History { standby: &etcd, keys: &keys, scope: &config.scope, encryption: &encryption };
    Ok(change::perform(&Repair { history, label: config.standby.label(), site: Site::standby(&config) }, options).await)
}

struct Repair<'a> {
    history: History<'a>,
    /// The standby, as messages call it.
    label: String,
    site: Site,
}

struct Damage {
    scan: DamageScan,
    space: Option<SpaceEstimate>,
}

impl Operation for Repair<'_> {
    type Facts = Damage;
    type Plan = RepairReport;

    async fn read(&self) -> Result<Damage> {
        let record = read_snapshot(self.history.standby, self.history.keys).await;
        ensure_standby(record.context("the standby's record cannot be read")?.role_value()).or_else(refuse)?;
        let scan = Scanner::new(self.history).scan().await?;
        let space = repair::space(&self.history).estimate_unless_negligible(repair_growth(&scan.damaged)).await;
        Ok(Damage { scan, space })
    }

    fn decide(&self, Damage { scan, space }: &Damage, _: &Answers) -> Result<Decision<RepairReport>> {
        let DamageScan { damaged, is_complete } = scan;
        let report = RepairReport { found: damaged.clone(), is_complete: *is_complete, repaired: None };
        let note = if *is_complete { "" } else { COMPACTION_NOTE };
        Ok(Decision::new(report, text(damaged, KEYS_SHOWN) + note + &space::text(space.as_ref()), |_, _| {
            space::check(space.as_ref(), &self.site)?;
            if damaged.is_empty() {
                return Ok(Next::Nothing);
            }
            let loss = "The changes that other clients made to these keys are reverted.";
            Ok(Next::Confirm(Question::for_keys(damaged.len() as u64, "repair them").changing(&self.label, loss)))
        }))
    }

    async fn execute(&self, Damage { scan, .. }: Damage, report: &mut RepairReport) -> Result<CommandOutcome> {
        let History { standby, keys, .. } = self.history;
        let left = repair::repair(&mut Scanner::new(self.history), scan.damaged, |_| true).await.context(UNFINISHED)?;
        let edits = reverted_edits(standby, keys).await.context("the saved values cannot be read")?;
        let outcome = CommandOutcome::success_if(report.is_complete && left.is_empty());
        report.repaired = Some(Repaired { left, edits });
        Ok(outcome)
    }

    fn outcome_of_plan(&self, report: &RepairReport) -> Result<CommandOutcome> {
        Ok(CommandOutcome::success_if(report.is_complete && report.found.is_empty()))
    }
}

fn repair_growth(damaged: &[Damaged]) -> u64 {
    let saved_edits = damaged.iter().filter_map(|one| Some(one.before.key.len() + one.edit.as_ref()?.len()));
    growth_by(damaged.iter().map(|one| &one.before)) + growth(saved_edits)
}

struct RepairReport {
    found: Vec<Damaged>,
    /// Whether the standby's whole history was checked.
    is_complete: bool,
    repaired: Option<Repaired>,
}

struct Repaired {
    /// The keys that are still damaged.
    left: Vec<Damaged>,
    edits: RevertedEdits,
}

impl CommandReport for RepairReport {
    fn text(&self) -> String {
        let Some(Repaired { left, edits }) = &self.repaired else { return String::new() };
        let mut report = if left.is_empty() {
            "All keys were repaired.\n".to_owned()
        } else {
            format!("Some keys were not repaired. {}", text(left, KEYS_SHOWN))
        };
        for (name, row) in reverted::rows(edits) {
            report += &common_text::wrap(&format!("{name}: {row}."), "", "  ");
        }
        report
    }

    fn json(&self) -> Value {
        let left = self.repaired.as_ref().map_or(&self.found, |repaired| &repaired.left);
        to_json(RepairJson {
            damaged: json(&self.found),
            left: json(left),
            history_known: self.is_complete,
            reverted_edits: self.repaired.as_ref().map(|repaired| reverted::json(&repaired.edits)),
        })
    }
}

/// The JSON document of `repair`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RepairJson<'a> {
    damaged: Vec<DamagedJson<'a>>,
    left: Vec<DamagedJson<'a>>,
    history_known: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    reverted_edits: Option<RevertedEditsJson>,
}
