//! `etcd-sync rewind diff`.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use common_decode::mark::mark_old_uids;
use common_etcd::Etcd;
use common_text::{count, escape, wrap};
use etcd_sync_config::Config;
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, printable};
use etcd_sync_core::scope::content::{Kinds, is_filtered};
use etcd_sync_core::scope::{Decision, Reason};
use etcd_sync_pair::cluster::read::Scan;
use futures_util::TryStreamExt;
use serde::Serialize;
use serde_json::Value;
use similar::TextDiff;

use super::earlier::EarlierValues;
use super::flags::{ViewArgs, ViewOutput};
use super::plan::view::{Difference, Document};
use crate::output::{CommandOutcome, CommandReport, Ending, show, to_json};
use crate::write_back::destination::Target;
use crate::write_back::source::SnapshotFacts;

/// The time limit for finding a minimal diff of one object. After it, a longer diff is accepted.
const DIFF_TIMEOUT: Duration = Duration::from_secs(2);
const KEYS_PAGE: i64 = 2_000;
const CREATED_SHOWN: usize = 20;
const UNREADABLE: &str = "the primary cannot be read";

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct DiffReport {
    target: String,
    snapshot: Option<SnapshotFacts>,
    notes: Vec<String>,
    /// Empty in text output, which prints each difference at once.
    differences: Vec<DifferenceJson>,
    deleted: u64,
    changed: u64,
    equal: u64,
    /// The number of keys that are not compared, because they are never restored.
    cluster_local: u64,
    /// The selected keys that only the live cluster has. Only a snapshot can tell.
    created: Vec<String>,
}

pub(super) async fn run(config: &Config, options: &ViewArgs) -> Result<Ending> {
    let target = Target::find(config).await?;
    let values = EarlierValues::read(config, Some(&target), options).await?;
    let etcd = &target.pair.primary;
    let mut report = DiffReport {
        target: target.endpoints.clone(),
        snapshot: values.snapshot().cloned(),
        notes: values.notes.clone(),
        ..DiffReport::default()
    };
    let keys = values.keys();
    // Each round of reads ends before its values are yielded, so no request is open while a pager blocks the output.
    let mut present = etcd.get_many(keys.iter().copied().cloned(), 0);
    for key in &keys {
        let live = present.try_next().await.context(UNREADABLE)?.flatten();
        values.encryption.unwrap_keys(live.as_slice()).await;
        let earlier = values.get(key).await?;
        if is_compared(&values, &earlier) {
            report.add(key, values.viewer(options).compare(&earlier, live.as_ref()), options);
        } else {
            report.cluster_local += 1;
        }
    }
    if values.snapshot().is_some() {
        report.created = created_keys(etcd, &values, &keys).await.context(UNREADABLE)?;
    }
    let outcome = CommandOutcome::success_if(report.deleted + report.changed == 0 && !values.is_incomplete);
    Ok(Ending::new(report, Ok(outcome)))
}

/// A snapshot's pods and events would bury the other differences, so they are compared only on request.
fn is_compared(values: &EarlierValues, kv: &KeyValue) -> bool {
    let EarlierValues { scope, selection, encryption, .. } = values;
    let is_requested = !(selection.kinds.is_empty() && selection.names.is_empty() && selection.below.is_empty());
    let is_restorable = || match scope.decide_kv(kv) {
        Decision::InScope => !is_filtered(scope, &Kinds::default(), &encryption.keyring, kv),
        Decision::Out(Reason::ExcludedNamespace(_)) => kv.lease == 0,
        Decision::Out(_) => false,
    };
    values.snapshot().is_none() || is_requested || is_restorable()
}

async fn created_keys(etcd: &Etcd, values: &EarlierValues, earlier: &[&Bytes]) -> Result<Vec<String>> {
    let EarlierValues { scope, selection, .. } = values;
    let ranges = match &selection.below[..] {
        [] if selection.is_empty() => vec![KeyRange::all()],
        [] => scope.ranges_below(""),
        prefixes => prefixes.iter().map(|prefix| KeyRange::prefix(prefix)).collect(),
    };
    let is_created = |kv: &KeyValue| {
        selection.matches(scope, &kv.key) && is_compared(values, kv) && earlier.binary_search(&&kv.key).is_err()
    };
    let scan = Scan::keys(etcd, ranges, KEYS_PAGE);
    let created: BTreeSet<String> = scan.filter_map(|kv| is_created(&kv).then(|| printable(&kv.key))).await?;
    Ok(Vec::from_iter(created))
}

impl DiffReport {
    fn add(&mut self, key: &[u8], difference: Option<Difference>, options: &ViewArgs) {
        let Some(mut difference) = difference else {
            self.equal += 1;
            return;
        };
        let (counter, state) = match difference.live {
            Some(_) => (&mut self.changed, "changed"),
            None => (&mut self.deleted, "deleted"),
        };
        *counter += 1;
        let key = printable(key);
        match options.output {
            ViewOutput::Yaml => show(&patch(&key, &difference)),
            ViewOutput::Json => {
                mark_old_uids(&mut difference.earlier.content);
                self.differences.push(DifferenceJson {
                    key,
                    state,
                    hidden_values_differ: difference.hidden_values_differ,
                    notes: notes(&difference),
                    earlier: difference.earlier.content,
                    live: difference.live.map(|live| live.content),
                });
            }
        }
    }
}

fn patch(key: &str, difference: &Difference) -> String {
    let live = difference.live.as_ref().map(Document::yaml).unwrap_or_default();
    let earlier = difference.earlier.yaml();
    let state = if difference.live.is_some() { "live" } else { "deleted" };
    let lines = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&live, &earlier);
    let notes = String::from_iter(notes(difference).iter().map(|note| format!("# {note}\n")));
    format!("--- {key} ({state})\n+++ {key} (earlier)\n{}{notes}\n", lines.unified_diff())
}

fn notes(Difference { earlier, live, hidden_values_differ }: &Difference) -> Vec<String> {
    let sides = [("live", live.as_ref()), ("earlier", Some(earlier))].into_iter();
    let omissions =
        sides.filter_map(|(side, document)| Some(escape(&format!("{side}: {}", document?.omission.as_ref()?))));
    let mut notes = Vec::from_iter(omissions);
    match hidden_values_differ {
        Some(true) if notes.is_empty() => notes.push("Hidden values differ. --show-values shows them".to_owned()),
        Some(true) => notes.push("Hidden values differ".to_owned()),
        Some(false) => {}
        None => notes.push("The hidden values cannot be compared".to_owned()),
    }
    notes
}

impl CommandReport for DiffReport {
    fn text(&self) -> String {
        let DiffReport { target, deleted, changed, equal, cluster_local, created, .. } = self;
        let mut lines = vec![format!("On {target}: {deleted} deleted, {changed} changed, {equal} equal.")];
        if *changed > 0 {
            lines.push(
                "A restore reverts changes only with --revert-edits. Its --dry-run shows what it would skip."
                    .to_owned(),
            );
        }
        if !created.is_empty() {
            let keys = common_text::first(created, created.len() as u64, CREATED_SHOWN);
            lines.push(format!("Created since, and never deleted by a restore: {keys}."));
        }
        if *cluster_local > 0 {
            lines.push(format!(
                "Not compared: {}, such as pods. --kind selects them.",
                count(*cluster_local, "cluster-local key")
            ));
        }
        lines.iter().map(|line| wrap(line, "", "  ")).collect()
    }

    fn json(&self) -> Value {
        to_json(self)
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct DifferenceJson {
    key: String,
    state: &'static str,
    hidden_values_differ: Option<bool>,
    notes: Vec<String>,
    earlier: Value,
    live: Option<Value>,
}
