//! The command `impact`.

use std::process::ExitCode;

use anyhow::Result;
use common_text::count;
use etcd_sync_catalog_core::pair::{Counts, Freshness, ReplicationState, State, partner};
use etcd_sync_catalog_core::query::Query;
use serde::Serialize;

use super::Common;
use crate::output::{EXIT_ATTENTION, EXIT_NO_VERDICT, Printer, warn};
use crate::reader::Reader;

const COLUMNS: [&str; 9] =
    ["KIND", "NAMESPACE", "OBJECTS", "REPLICATED", "WAITING", "DIFFERENT", "MISSING", "FILTERED", "WOULD-START"];

/// Count what the loss of a cluster affects
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The cluster's name, or primary or standby
    cluster: String,
    /// Only these namespaces (also --namespace)
    // `--namespace` is only an alias, so that the synchronizer's `namespace` key in a shared config file does not set
    // it.
    #[arg(short, alias = "namespace", value_name = "NAMESPACE", value_delimiter = ',')]
    namespaces: Vec<String>,
}

/// The objects of one resource in one namespace.
#[derive(Serialize)]
struct Group {
    resource: String,
    namespace: String,
    #[serde(flatten)]
    counts: Counts,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let reader = Reader::open(&common.storage).await?;
    let feed = reader.feed(&args.cluster)?;
    let standby = partner(feed, &reader.feeds);
    let assessed = reader.check_freshness([feed].into_iter().chain(standby));
    let replication = reader.replication(feed).await?;
    match &replication {
        Ok(replication) => replication.paused_kinds.lines().for_each(|line| warn(&format!("paused kind: {line}"))),
        Err(reason) => warn(&format!(
            "redacted values are not verified, and redacted objects and Secrets count as different: {reason}"
        )),
    }
    feed.excluded_resources.iter().for_each(|resource| warn(&format!("the catalog does not store {resource}")));

    let mut printer = Printer::new(common.output, &COLUMNS);
    printer.fields(&HeadJson {
        cluster: &feed.cluster,
        feeds: &assessed,
        standby: standby.map(|feed| feed.cluster.as_str()),
    })?;
    let mut total = Counts::default();
    let query = Query { namespaces: args.namespaces.clone(), ..Query::default() };
    for resource in reader.resources_for(&[feed], &query).await? {
        let mut group: Option<Group> = None;
        let joined = reader.join([feed, standby.unwrap_or(feed)], &resource, &query, |sides| {
            let (Some(object), Some(fate)) = (&sides.left, ReplicationState::of(&sides, replication.as_ref().ok()))
            else {
                return Ok(());
            };
            let namespace = &object.row.namespace;
            print(&mut printer, group.take_if(|group| group.namespace != *namespace))?;
            let new_group =
                || Group { resource: resource.to_string(), namespace: namespace.clone(), counts: Counts::default() };
            for counts in [&mut group.get_or_insert_with(new_group).counts, &mut total] {
                counts.add(&fate, sides.right.as_ref().map(|copy| &copy.row));
            }
            Ok(())
        });
        joined.await?;
        print(&mut printer, group)?;
    }
    printer.footer(footer(&total, &assessed))?;
    printer.fields(&TailJson { total: &total })?;
    printer.finish()?;
    Ok(if assessed.iter().any(|feed| matches!(feed.state, State::Incomplete | State::Mirrored)) {
        ExitCode::from(EXIT_NO_VERDICT)
    } else if assessed.iter().any(|feed| feed.state == State::Stale) {
        ExitCode::from(EXIT_ATTENTION)
    } else {
        ExitCode::SUCCESS
    })
}

fn print(printer: &mut Printer, group: Option<Group>) -> Result<()> {
    let Some(group) = group else { return Ok(()) };
    let Counts { objects, replicated, waiting, different, missing, filtered, would_start, .. } = group.counts;
    let numbers = [objects, replicated, waiting, different, missing, filtered, would_start].map(|n| n.to_string());
    let cells: Vec<&str> =
        [&group.resource, &group.namespace].into_iter().chain(&numbers).map(String::as_str).collect();
    printer.item(&group, &cells)
}

fn footer(total: &Counts, assessed: &[Freshness]) -> Vec<String> {
    let Counts { replicated, waiting, different, missing, filtered, .. } = total;
    let mut lines = vec![format!(
        "{}: {replicated} replicated, {waiting} waiting, {different} different, {missing} missing, {filtered} filtered.",
        count(total.objects, "object")
    )];
    lines.extend(total.reasons.iter().map(|(reason, objects)| format!("{objects:>8} filtered: {reason}")));
    lines.push(format!("Workloads that run on the standby, now or after the promotion: {}.", total.would_start));
    lines.extend(assessed.iter().map(Freshness::last_seen_message));
    lines
}

/// The fields of the document before its items.
#[derive(Serialize)]
struct HeadJson<'a> {
    cluster: &'a str,
    feeds: &'a [Freshness],
    standby: Option<&'a str>,
}

/// The fields of the document after its items.
#[derive(Serialize)]
struct TailJson<'a> {
    total: &'a Counts,
}
