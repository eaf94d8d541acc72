//! The command `check`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use common_text::count;
use etcd_sync_catalog_feeds::{CheckReport, DifferenceType, Pair, PairArgs};
use etcd_sync_catalog_store::{Access, Store};
use serde::Serialize;

use super::Common;
use crate::output::{EXIT_ATTENTION, EXIT_NO_VERDICT, Output, Printer};

/// Compare the rows with etcd
///
/// Each cluster that has endpoints is read at the revision of its rows, so changes in flight are no differences.
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pair: PairArgs,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Outcome {
    Compared(CheckReport),
    NoVerdict { cluster: String, error: String },
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let pair = Pair::new(args.pair)?;
    let names = pair.names();
    ensure!(
        !names.is_empty(),
        "name a cluster with --primary-name and --primary-endpoints, or with the standby's flags"
    );
    let store = Store::open(&common.storage, Access::Read).await?;
    let mut printer = Printer::new(common.output, &[]);
    let mut code = 0;
    for cluster in names {
        let outcome = match pair.check(&store, &cluster).await {
            Ok(report) => Outcome::Compared(report),
            Err(error) => Outcome::NoVerdict { cluster, error: error.to_string() },
        };
        code = code.max(outcome.exit_code());
        match common.output {
            Output::Table => printer.lines(outcome.lines())?,
            Output::Json | Output::Yaml => printer.item(&outcome, &[])?,
        }
    }
    printer.finish()?;
    Ok(ExitCode::from(code))
}

impl Outcome {
    fn exit_code(&self) -> u8 {
        match self {
            Outcome::Compared(report) if report.difference_count == 0 => 0,
            Outcome::Compared(_) => EXIT_ATTENTION,
            Outcome::NoVerdict { .. } => EXIT_NO_VERDICT,
        }
    }

    fn lines(&self) -> Vec<String> {
        let report = match self {
            Outcome::Compared(report) => report,
            Outcome::NoVerdict { cluster, error } => return vec![format!("{cluster}: not checked: {error}")],
        };
        let differences = count(report.difference_count, "difference");
        let objects = count(report.objects, "object");
        let mut lines = vec![format!("{}: {differences} in {objects} at revision {}", report.cluster, report.revision)];
        lines.extend(report.differences.iter().map(|found| {
            let description = match found.difference {
                DifferenceType::Missing => "has no row",
                DifferenceType::Surplus => "is not in etcd",
                DifferenceType::OtherRevision => "has another revision",
                DifferenceType::OtherContent => "has other content",
            };
            format!("  {} {description}", found.key)
        }));
        if report.difference_count > report.differences.len() as u64 {
            lines.push(format!("  Only the first {} are listed.", report.differences.len()));
        }
        if report.without_content > 0 {
            let objects = count(report.without_content, "unreadable object");
            lines.push(format!("  Only the revision was compared for {objects}."));
        }
        lines
    }
}
