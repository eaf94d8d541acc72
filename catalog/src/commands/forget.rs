//! The command `forget`.

use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use common_text::count;
use etcd_sync_catalog_core::pair::State;
use etcd_sync_catalog_store::{Access, Store, WriteArgs};
use serde::Serialize;

use super::Common;
use crate::output::{Printer, note};
use crate::reader::Reader;

/// Delete a cluster's data
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The cluster's name, not its role
    cluster: String,
    /// Delete without asking
    #[arg(long)]
    yes: bool,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let reader = Reader::open(&common.storage).await?;
    let feed = reader.feed(&args.cluster)?;
    let cluster = &feed.cluster;
    ensure!(*cluster == args.cluster, "a failover changes the meaning of {}; use the name {cluster:?}", args.cluster);
    let freshness = reader.freshness(feed);
    if !args.yes {
        ensure!(std::io::stdin().is_terminal(), "nothing was deleted; confirm with --yes, or use a terminal");
        let rows = count(reader.store.object_usage(cluster).await?.rows, "object");
        note(&format!(
            "This deletes {rows} of {cluster} and their history from the catalog. {}",
            freshness.last_seen_message()
        ));
        if freshness.state != State::Current {
            note("If the cluster is lost, this may be the only record of its pods, nodes and events.");
        }
        note(&format!("Type {cluster} to continue, or press Enter to cancel:"));
        let mut answer = String::new();
        std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
        ensure!(answer.trim() == cluster, "cancelled; nothing was deleted");
    }
    let store = Store::open(&common.storage, Access::Write(&WriteArgs::default())).await?;
    let rows = store.forget(cluster).await?;
    if freshness.state == State::Current {
        note(&format!("A running catalog reads {cluster} again, unless you remove it from the catalog's settings."));
    }
    let sentence = format!("Deleted {} of {cluster} and their history.", count(rows, "object"));
    Printer::print_outcome(common.output, &sentence, &ForgetJson { cluster, deleted_rows: rows })?;
    Ok(ExitCode::SUCCESS)
}

/// The document of `forget`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ForgetJson<'a> {
    cluster: &'a str,
    deleted_rows: u64,
}
