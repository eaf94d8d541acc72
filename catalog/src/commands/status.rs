//! The command `status`.

use std::process::ExitCode;

use anyhow::Result;
use etcd_sync_catalog_core::feed::{Alias, Source};
use etcd_sync_catalog_core::pair::{Freshness, State};
use etcd_sync_catalog_store::Usage;
use serde::Serialize;

use super::Common;
use crate::output::{EXIT_ATTENTION, Printer};
use crate::reader::Reader;

const COLUMNS: [&str; 10] =
    ["CLUSTER", "ROLE", "SOURCE", "STATE", "TIMELINE", "REVISION", "LAST-SEEN", "ROWS", "FLAGGED", "REASON"];

/// Show the state of each feed
#[derive(Clone, Debug, clap::Args)]
pub struct Args {}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Item<'a> {
    #[serde(flatten)]
    freshness: &'a Freshness,
    timeline_reason: &'a str,
    rows: u64,
    flagged_rows: u64,
    bytes: u64,
}

/// Runs the command.
pub async fn run(_args: Args, common: Common) -> Result<ExitCode> {
    let reader = Reader::open_without_kinds(&common.storage).await?;
    let mut printer = Printer::new(common.output, &COLUMNS);
    let mut all_current = true;
    for feed in &reader.feeds {
        let freshness = reader.freshness(feed);
        let Usage { rows, flagged: flagged_rows, bytes } = reader.store.object_usage(&feed.cluster).await?;
        all_current &= freshness.state == State::Current;
        let source = match feed.source {
            Source::Etcd => "etcd",
            Source::Mirror => "mirror",
            Source::Kubernetes => "kubernetes",
        };
        let mut reasons: Vec<_> = freshness.reason.iter().cloned().collect();
        reasons.extend(feed.fill.map(|fill| format!("{} read", common_text::count(fill.done, "key"))));
        reasons.extend(feed.timeline_start.map(|_| format!("timeline: {}", feed.timeline_reason)));
        let cells = [
            feed.cluster.as_str(),
            feed.alias.map_or("", Alias::name),
            source,
            freshness.state.name(),
            &freshness.timeline.to_string(),
            &freshness.revision.to_string(),
            &freshness.short_age(),
            &rows.to_string(),
            &flagged_rows.to_string(),
            &reasons.join("; "),
        ];
        let item = Item { freshness: &freshness, timeline_reason: &feed.timeline_reason, rows, flagged_rows, bytes };
        printer.item(&item, &cells)?;
    }
    printer.finish()?;
    Ok(if all_current { ExitCode::SUCCESS } else { ExitCode::from(EXIT_ATTENTION) })
}
