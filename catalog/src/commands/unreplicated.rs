//! The command `unreplicated`.

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::Result;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::pair::{ChangeKind, Freshness, Replication, State, partner};
use etcd_sync_catalog_core::query::{Column, Order, Query, format_time};
use etcd_sync_catalog_core::row::Row;
use serde::Serialize;

use super::Common;
use crate::output::{EXIT_ATTENTION, EXIT_NO_VERDICT, Printer, note, warn};
use crate::reader::Reader;

const COLUMNS: [&str; 6] = ["CHANGE", "KIND", "NAMESPACE", "NAME", "REVISION", "TIME"];

/// The longest wait for a running feed to reach the checkpoint, which it can trail by a batch or a progress notification.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// List the changes that have not reached the standby
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The primary or former primary, by name or as primary or standby
    cluster: String,
    /// List only these namespaces (also --namespace). The totals and the exit code still cover all
    // `--namespace` is only an alias, so that the synchronizer's `namespace` key in a shared config file does not set
    // it.
    #[arg(short, alias = "namespace", value_name = "NAMESPACE", value_delimiter = ',')]
    namespaces: Vec<String>,
}

#[derive(Serialize)]
struct Item<'a> {
    change: ChangeKind,
    resource: String,
    namespace: &'a str,
    name: &'a str,
    key: &'a str,
    revision: i64,
    /// The time at which the catalog saw the change.
    time: String,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let mut reader = Reader::open_without_kinds(&common.storage).await?;
    let cluster = reader.feed(&args.cluster)?.cluster.clone();
    catch_up(&mut reader, &cluster).await?;
    let feed = reader.feed(&cluster)?;
    let assessed = reader.check_freshness([feed].into_iter().chain(partner(feed, &reader.feeds)));
    let mut printer = Printer::new(common.output, &COLUMNS);
    printer.fields(&HeadJson { cluster: &cluster, feeds: &assessed })?;
    let replication = match reader.replication(feed).await? {
        Ok(replication) => replication,
        Err(reason) => return no_verdict(printer, &cluster, &[reason.to_string()]),
    };
    printer.fields(&ReplicationJson {
        checkpoint: replication.applied.revision,
        known_until: feed.position.revision,
        pause: replication.pause.as_deref(),
        paused_kinds: replication.paused_kinds.0.keys().collect(),
        promoted: replication.promoted,
        standby: &replication.standby,
        too_large: &replication.too_large,
    })?;
    let changes = print_changes(&mut printer, &reader, feed, &replication, &args.namespaces).await?;
    // The horizon is read last, because the history can be trimmed while the list is printed.
    let gaps = replication.gaps(feed, reader.store.horizon(&cluster).await?.deletions);
    let mut lines = footer(changes, &replication, &assessed, gaps.is_empty());
    lines.extend((!args.namespaces.is_empty()).then(|| "-n limits only the list, not the totals.".to_owned()));
    printer.footer(lines)?;
    if assessed[1..].iter().any(|standby| standby.state != State::Current) && !replication.promoted {
        warn("the checkpoint may have advanced, so some listed changes may be replicated");
    }
    if !gaps.is_empty() {
        return no_verdict(printer, &cluster, &gaps);
    }
    let (verdict, code) = if changes > 0 || replication.skips_changes() {
        ("unreplicated", ExitCode::from(EXIT_ATTENTION))
    } else if assessed.iter().any(|feed| feed.state != State::Current) {
        ("stale", ExitCode::from(EXIT_ATTENTION))
    } else {
        ("replicated", ExitCode::SUCCESS)
    };
    printer.fields(&TailJson { unknown: &gaps, verdict })?;
    printer.finish()?;
    Ok(code)
}

/// Waits briefly until a current feed has reached the checkpoint.
async fn catch_up(reader: &mut Reader, cluster: &str) -> Result<()> {
    let began = Instant::now();
    // Compare with the checkpoint as first read, because under load the feed might never reach a moving checkpoint.
    let mut feeds = reader.feeds.clone();
    loop {
        let feed = reader.feed(cluster)?.clone();
        let is_behind = Replication::find(&feed, &feeds).is_ok_and(|link| feed.position < link.applied);
        if !is_behind || reader.freshness(&feed).state != State::Current || began.elapsed() > CATCH_UP_TIMEOUT {
            feeds.retain(|other| other.cluster != cluster);
            feeds.push(feed);
            reader.feeds = feeds;
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        reader.reload_feeds().await?;
    }
}

async fn print_changes(
    printer: &mut Printer,
    reader: &Reader,
    feed: &Feed,
    replication: &Replication,
    namespaces: &[String],
) -> Result<u64> {
    let mut changes = 0;
    for removed in [false, true] {
        let mut rows = reader.rows(Query {
            clusters: vec![feed.cluster.clone()],
            changed_after: Some(replication.applied),
            removed,
            order: [Column::Group, Column::Resource].map(|column| Order { column, descending: false }).into(),
            ..Query::default()
        });
        while let Some(stored) = rows.next().await? {
            let Some(change) = replication.change(&stored) else { continue };
            changes += 1;
            let row = &stored.row;
            if !namespaces.is_empty() && !namespaces.contains(&row.namespace) {
                continue;
            }
            let (revision, time_ms) =
                stored.ended.map_or((row.revision, stored.synced_ms), |ended| (ended.position.revision, ended.time_ms));
            let resource = row.resource.to_string();
            let Row { namespace, name, key, .. } = row;
            let item = Item { change, resource, namespace, name, key, revision, time: format_time(time_ms) };
            printer
                .item(&item, &[change.name(), &item.resource, namespace, name, &revision.to_string(), &item.time])?;
        }
    }
    Ok(changes)
}

fn footer(changes: u64, replication: &Replication, assessed: &[Freshness], is_complete: bool) -> Vec<String> {
    let standby = &replication.standby;
    let checkpoint = replication.applied.revision;
    let primary = &assessed[0];
    let objects = common_text::count(changes, "object");
    let mut lines = vec![if replication.promoted {
        format!("{standby} was promoted with the checkpoint at revision {checkpoint}.")
    } else {
        format!("The checkpoint in {standby} is at revision {checkpoint}.")
    }];
    lines.push(if is_complete {
        format!("{objects} in scope changed between the checkpoint and revision {}.", primary.revision)
    } else {
        format!("The list is incomplete. It has {objects}.")
    });
    lines.push(format!("Writes to {} after revision {} are unknown.", primary.cluster, primary.revision));
    lines.extend(replication.pause.iter().map(|reason| format!("Replication is paused: {reason}")));
    lines.extend(
        replication.paused_kinds.lines().map(|line| format!("Paused kind, which may lack earlier changes too: {line}")),
    );
    lines.extend(replication.too_large.iter().map(|key| format!("Too large for the standby's etcd: {key}")));
    lines.extend(assessed.iter().map(Freshness::last_seen_message));
    lines
}

fn no_verdict(mut printer: Printer, cluster: &str, reasons: &[String]) -> Result<ExitCode> {
    printer.fields(&TailJson { unknown: reasons, verdict: "unknown" })?;
    printer.finish()?;
    for reason in reasons {
        note(&format!("No verdict for {cluster}: {reason}."));
    }
    note("The command diff compares the stored objects of two clusters without the checkpoint.");
    Ok(ExitCode::from(EXIT_NO_VERDICT))
}

/// The first fields of the document.
#[derive(Serialize)]
struct HeadJson<'a> {
    cluster: &'a str,
    feeds: &'a [Freshness],
}

/// The fields that follow them if the replication is known.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ReplicationJson<'a> {
    checkpoint: i64,
    known_until: i64,
    pause: Option<&'a str>,
    paused_kinds: Vec<&'a String>,
    promoted: bool,
    standby: &'a str,
    too_large: &'a [String],
}

/// The fields of the document after its items.
#[derive(Serialize)]
struct TailJson<'a> {
    unknown: &'a [String],
    verdict: &'static str,
}
