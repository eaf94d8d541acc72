//! The command `history`.

use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use etcd_sync_catalog_core::pair::{Freshness, Ignore, changed_fields, comparable};
use etcd_sync_catalog_core::query::{At, Query, check_text, format_time, parse_time_or_age};
use etcd_sync_catalog_core::row::{Position, StoredRow};
use etcd_sync_catalog_store::Horizon;
use serde::Serialize;
use serde_json::Value;

use super::Common;
use crate::output::{EXIT_ATTENTION, Output, Printer, note, patch, summarize};
use crate::reader::{Reader, Rows, now_ms, object_of};

const COLUMNS: [&str; 5] = ["TIMELINE", "REVISION", "TIME", "EVENT", "FIELDS"];

/// Show the versions of an object
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The cluster's name, or primary or standby
    cluster: String,
    /// The kind, such as deployments.apps or deploy
    kind: String,
    /// The object; only NAME with -n, or if it is cluster-scoped
    #[arg(value_name = "NAMESPACE/NAME")]
    object: String,
    /// The object's namespace (also --namespace)
    // `--namespace` is only an alias, so that the synchronizer's `namespace` key in a shared config file does not set
    // it.
    #[arg(short = 'n', alias = "namespace", value_name = "NAMESPACE")]
    object_namespace: Option<String>,
    /// Print the object as it was at a time, a duration ago, or at revision:N
    #[arg(long, value_name = "TIME", conflicts_with = "patch")]
    at: Option<String>,
    /// Print each change as a unified diff instead of the table
    #[arg(short, long)]
    patch: bool,
}

/// A version or a deletion.
#[derive(Serialize)]
struct Event {
    #[serde(flatten)]
    position: Position,
    /// The time at which the catalog saw it.
    time: String,
    event: &'static str,
    waiting: bool,
    /// Whether this deletion or creation is one half of a move between waiting and live.
    moved: bool,
    fields: Vec<String>,
    object: Option<Value>,
}

/// Whether a version began or ended with a move between waiting and live.
#[derive(Clone, Copy, Default)]
struct Moves {
    at_start: bool,
    at_end: bool,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    check_text("the object's name", &args.object)?;
    check_text("the namespace", args.object_namespace.as_deref().unwrap_or_default())?;
    let at = args.at.as_deref().map(|at| At::parse(at, |time| parse_time_or_age(time, now_ms()))).transpose()?;
    let reader = Reader::open(&common.storage).await?;
    let feed = reader.feed(&args.cluster)?;
    let kind = reader.kind(&args.kind)?;
    let (namespace, name) = args.locate(kind.namespaced)?;
    let horizon = reader.store.horizon(&feed.cluster).await?;
    let assessed = reader.check_freshness([feed]);
    let retention_note = format!(
        "The history is complete since {}, unless --history-exclude omits the changes.",
        format_time(horizon.time_ms)
    );
    let resource = &kind.resource;
    let views = reader.views(std::slice::from_ref(&args.kind))?;
    let versions = reader.versions(Query { views, ..Query::object(&feed.cluster, resource.clone(), namespace, name) });
    let mut printer = Printer::new(common.output, &COLUMNS);
    let found = match at {
        Some(at) => print_one(printer, versions, at, feed.position, horizon).await?,
        None => {
            printer.fields(&HeadJson { complete_since: format_time(horizon.time_ms), feeds: &assessed })?;
            let found = print_all(&mut printer, versions, common.output, args.patch).await?;
            printer.finish()?;
            found
        }
    };
    if !found {
        let slash = if namespace.is_empty() { "" } else { "/" };
        note(&format!("The catalog has no such version of {resource} {namespace}{slash}{name}."));
    }
    if assessed[0].reason.is_none() {
        note(&assessed[0].last_seen_message());
    }
    note(&retention_note);
    Ok(if found { ExitCode::SUCCESS } else { ExitCode::from(EXIT_ATTENTION) })
}

impl Args {
    /// The object's namespace and name. As in kubectl, `-n` does not apply to a cluster-scoped kind.
    fn locate(&self, namespaced: bool) -> Result<(&str, &str)> {
        let flag = self.object_namespace.as_deref().filter(|_| namespaced);
        let (namespace, name) = self.object.split_once('/').unwrap_or((flag.unwrap_or_default(), &self.object));
        ensure!(flag.is_none_or(|flag| flag == namespace), "-n and NAMESPACE/NAME name two namespaces; omit one");
        let form = if namespaced { "NAMESPACE/NAME, or use -n" } else { "NAME, without a namespace" };
        ensure!(namespaced != namespace.is_empty() && !name.is_empty(), "name the object as {form}");
        Ok((namespace, name))
    }
}

async fn print_one(
    printer: Printer,
    mut versions: Rows<'_>,
    at: At,
    position: Position,
    horizon: Horizon,
) -> Result<bool> {
    let Position { timeline, revision: newest } = position;
    if matches!(at, At::Revision(revision) if revision > newest) {
        bail!("the catalog has the cluster only up to revision {newest}");
    }
    while let Some(version) = versions.next().await? {
        if at.selects(&version, timeline) {
            printer.print_single(&object_of(&version)?)?;
            return Ok(true);
        }
    }
    let time = format_time(horizon.time_ms);
    let revision = horizon.position.revision;
    ensure!(
        !horizon.excludes(at, timeline),
        "that version is not retained; the history begins at {time}, revision {revision}"
    );
    Ok(false)
}

async fn print_all(printer: &mut Printer, mut versions: Rows<'_>, output: Output, patch_flag: bool) -> Result<bool> {
    let is_table = output == Output::Table;
    let as_patch = patch_flag && is_table;
    let mut newer = versions.next().await?;
    let found = newer.is_some();
    let mut moves = Moves::default();
    while let Some(version) = newer.filter(|_| !printer.is_closed()) {
        let older = versions.next().await?;
        moves =
            Moves { at_start: older.as_ref().is_some_and(|older| is_move(older, &version)), at_end: moves.at_start };
        let previous = older.as_ref().filter(|older| moves.at_start || older.ended.is_some_and(|ended| !ended.deleted));
        let old = previous.map(|previous| comparable(&previous.row, Ignore::Nothing));
        let new = comparable(&version.row, Ignore::Nothing);
        for event in events(&version, moves, old.as_ref(), &new)? {
            // A table shows a move as one line.
            if is_table && event.moved && event.object.is_none() {
                continue;
            }
            let timeline = event.position.timeline.to_string();
            let revision = event.position.revision.to_string();
            let name = event.label();
            if !as_patch {
                printer.item(&event, &[&timeline, &revision, &event.time, &name, &summarize(&event.fields)])?;
                continue;
            }
            printer.lines([format!("Revision {revision} of timeline {timeline}, {}: {name}", event.time)])?;
            if event.object.is_some() {
                printer.lines(patch(("before", old.as_ref()), ("after", Some(&new)))?.lines())?;
            }
        }
        newer = older;
    }
    Ok(found)
}

/// Whether the object moved between waiting and live, which deletes one key and creates another.
fn is_move(older: &StoredRow, newer: &StoredRow) -> bool {
    let Some(deletion) = older.ended.filter(|ended| ended.deleted) else { return false };
    let is_same_revision = deletion.position == Position { timeline: newer.timeline, revision: newer.row.revision };
    let is_same_object = !newer.row.uid.is_empty() && older.row.uid == newer.row.uid;
    older.row.waiting != newer.row.waiting && (is_same_revision || is_same_object)
}

/// Builds the history entries for a version's write and, if any, its deletion.
fn events(version: &StoredRow, moves: Moves, old: Option<&Value>, new: &Value) -> Result<Vec<Event>> {
    let row = &version.row;
    let deletion = version.ended.filter(|ended| ended.deleted).map(|ended| Event {
        position: ended.position,
        time: format_time(ended.time_ms),
        event: "deleted",
        waiting: row.waiting,
        moved: moves.at_end,
        fields: Vec::new(),
        object: None,
    });
    let write = Event {
        position: Position { timeline: version.timeline, revision: row.revision },
        time: format_time(version.synced_ms),
        event: match old {
            _ if row.revision == row.create_revision => "created",
            Some(_) => "changed",
            None => "oldest known",
        },
        waiting: row.waiting,
        moved: moves.at_start,
        fields: old.map(|old| changed_fields(old, new)).unwrap_or_default(),
        object: Some(object_of(version)?),
    };
    Ok(deletion.into_iter().chain([write]).collect())
}

impl Event {
    /// The event's name in a table or a patch.
    fn label(&self) -> String {
        match (self.moved, self.waiting) {
            (true, true) => "moved to waiting".to_owned(),
            (true, false) => "moved to live".to_owned(),
            (false, true) => format!("{} (waiting)", self.event),
            (false, false) => self.event.to_owned(),
        }
    }
}

/// The fields of the document before its items.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HeadJson<'a> {
    complete_since: String,
    feeds: &'a [Freshness],
}
