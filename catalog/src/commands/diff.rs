//! The command `diff`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use common_text::count;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::pair::{Comparison, Freshness, Ignore, RowPair, State, partner};
use etcd_sync_catalog_core::query::Query;
use etcd_sync_catalog_core::row::{Row, StoredRow};
use serde::Serialize;

use super::Common;
use crate::output::{EXIT_ATTENTION, EXIT_NO_VERDICT, Output, Printer, patch, summarize, warn};
use crate::reader::Reader;

const COLUMNS: [&str; 5] = ["KIND", "NAMESPACE", "NAME", "DIFFERENCE", "DETAILS"];

/// Show the differences between two clusters
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// The first cluster's name, or primary or standby
    left: String,
    /// The second cluster
    right: String,
    /// The kind to compare. Without it, all kinds are compared, but not the objects that a pair does not replicate
    kind: Option<String>,
    /// Only these namespaces (also --namespace)
    // `--namespace` is only an alias, so that the synchronizer's `namespace` key in a shared config file does not set
    // it.
    #[arg(short, alias = "namespace", value_name = "NAMESPACE", value_delimiter = ',')]
    namespaces: Vec<String>,
    /// Print a unified diff of each object instead of the table
    #[arg(short, long)]
    patch: bool,
}

/// Object counts by comparison result.
#[derive(Default, Serialize)]
struct Summary {
    equal: u64,
    /// Equal, but one copy is not activated until promotion.
    waiting: u64,
    different: u64,
    /// Without content in the catalog.
    unknown: u64,
    /// Equal, except for redacted values.
    redacted: u64,
    /// Not replicated, and so not compared.
    skipped: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Item<'a> {
    resource: String,
    namespace: &'a str,
    name: &'a str,
    difference: &'static str,
    fields: &'a [String],
    waiting: bool,
    /// The reason why the object is not replicated.
    filtered: Option<&'a str>,
}

struct Report<'a> {
    printer: Printer,
    feeds: [&'a Feed; 2],
    ignore: Ignore,
    skip_filtered: bool,
    list_redacted: bool,
    as_patch: bool,
    summary: Summary,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let reader = Reader::open(&common.storage).await?;
    let feeds = [reader.feed(&args.left)?, reader.feed(&args.right)?];
    ensure!(feeds[0].cluster != feeds[1].cluster, "both arguments name {:?}; name two clusters", feeds[0].cluster);
    let resources = match &args.kind {
        Some(kind) => [reader.kind(kind)?.resource.clone()].into(),
        None => reader.resources(&feeds),
    };
    let assessed = reader.check_freshness(feeds);
    let is_pair = partner(feeds[0], &reader.feeds).is_some_and(|other| other.cluster == feeds[1].cluster);
    let mut report = Report {
        printer: Printer::new(common.output, &COLUMNS),
        feeds,
        ignore: if is_pair { Ignore::Status } else { Ignore::StatusAndIdentity },
        skip_filtered: is_pair && args.kind.is_none(),
        list_redacted: args.kind.is_some(),
        as_patch: args.patch && common.output == Output::Table,
        summary: Summary::default(),
    };
    let mut is_complete = assessed.iter().all(|feed| matches!(feed.state, State::Current | State::Stale));
    for feed in feeds {
        let is_selected = |name: &&String| args.kind.is_none() || resources.iter().any(|one| one.to_string() == **name);
        for excluded in feed.excluded_resources.iter().filter(is_selected) {
            warn(&format!("the catalog does not store the {excluded} of {}", feed.cluster));
            is_complete &= args.kind.is_none();
        }
        // Unlike an etcd feed, a PediaCluster's feed reads only the resources that it names.
        if feed.source == Source::Kubernetes {
            for unread in resources.difference(&reader.resources(&[feed])) {
                warn(&format!("the catalog does not store the {unread} of {}", feed.cluster));
                is_complete &= args.kind.is_none();
            }
        }
    }
    report.printer.fields(&HeadJson { feeds: &assessed })?;
    let query = Query { namespaces: args.namespaces.clone(), ..Query::default() };
    let compared = if args.kind.is_some() { resources } else { reader.resources_for(&feeds, &query).await? };
    for resource in &compared {
        reader.join(feeds, resource, &query, |sides| report.add(&sides)).await?;
    }
    let summary = report.finish(&assessed)?;
    Ok(if !is_complete || (summary.unknown > 0 && summary.different == 0) {
        ExitCode::from(EXIT_NO_VERDICT)
    } else if summary.different > 0 || assessed.iter().any(|feed| feed.state != State::Current) {
        ExitCode::from(EXIT_ATTENTION)
    } else {
        ExitCode::SUCCESS
    })
}

impl Report<'_> {
    fn add(&mut self, sides: &RowPair) -> Result<()> {
        let Some(StoredRow { row, .. }) = sides.rows().next() else { return Ok(()) };
        let is_filtered = sides.rows().all(|stored| stored.row.in_scope == Some(false) && !stored.row.waiting);
        if is_filtered && self.skip_filtered {
            self.summary.skipped += 1;
            return Ok(());
        }
        let waiting = sides.rows().any(|stored| stored.row.waiting);
        let [left, right] = self.feeds.map(|feed| &feed.cluster);
        let comparison = sides.compare(self.ignore);
        let (counter, difference, text) = match &comparison {
            Comparison::Same if !waiting => {
                self.summary.equal += 1;
                return Ok(());
            }
            Comparison::Redacted(_) if !waiting && !self.list_redacted => {
                self.summary.redacted += 1;
                return Ok(());
            }
            Comparison::Redacted(_) if !waiting => (&mut self.summary.redacted, "redacted", "not compared".to_owned()),
            Comparison::Same | Comparison::Redacted(_) => (&mut self.summary.waiting, "waiting", "waiting".to_owned()),
            Comparison::OnlyLeft => (&mut self.summary.different, "only-left", format!("only in {left}")),
            Comparison::OnlyRight => (&mut self.summary.different, "only-right", format!("only in {right}")),
            Comparison::Differs(_) => (&mut self.summary.different, "differs", "differs".to_owned()),
            Comparison::Unknown => (&mut self.summary.unknown, "unknown", "unknown".to_owned()),
        };
        *counter += 1;
        let fields = match &comparison {
            Comparison::Differs(fields) => fields.as_slice(),
            Comparison::Redacted(fields) if !waiting => fields.as_slice(),
            _ => &[],
        };
        let filtered = is_filtered.then_some(row.scope_rule.as_str());
        let resource = row.resource.to_string();
        let Row { namespace, name, .. } = row;
        let item = Item { resource, namespace, name, difference, fields, waiting, filtered };
        if self.as_patch {
            return self.print_patch(sides, &item, &text);
        }
        let details = [
            (!fields.is_empty()).then(|| summarize(fields)),
            waiting.then(|| "waits for the promotion".to_owned()),
            sides.rows().find_map(|stored| stored.row.flag).map(|flag| flag.name().to_owned()),
            filtered.map(|reason| format!("not replicated: {reason}")),
        ];
        let details = details.into_iter().flatten().collect::<Vec<_>>().join("; ");
        self.printer.item(&item, &[&item.resource, namespace, name, &text, &details])
    }

    fn print_patch(&mut self, sides: &RowPair, item: &Item<'_>, difference: &str) -> Result<()> {
        let slash = if item.namespace.is_empty() { "" } else { "/" };
        self.printer.lines([format!("{} {}{slash}{}: {difference}", item.resource, item.namespace, item.name)])?;
        let [old, new] = sides.objects(self.ignore);
        let [left, right] = self.feeds.map(|feed| feed.cluster.as_str());
        self.printer.lines(patch((left, old.as_ref()), (right, new.as_ref()))?.lines())
    }

    fn finish(mut self, assessed: &[Freshness]) -> Result<Summary> {
        let Summary { equal, waiting, different, unknown, redacted, skipped } = self.summary;
        let compared = count(equal + waiting + different + unknown + redacted, "object");
        let mut lines = vec![
            format!("Compared {compared}: {equal} equal, {waiting} waiting, {different} different, {unknown} unknown."),
            "The status and redacted values, such as the data of Secrets, are not compared.".to_owned(),
        ];
        if redacted > 0 {
            let hint = if self.list_redacted { "" } else { " Name a kind to list them." };
            lines.push(format!("Equal except for redacted values, which may differ: {redacted}.{hint}"));
        }
        if skipped > 0 {
            lines.push(format!("Skipped as not replicated: {skipped}. Name a kind to compare all its objects."));
        }
        lines.extend(assessed.iter().map(Freshness::last_seen_message));
        self.printer.footer(lines)?;
        self.printer.fields(&TailJson { not_compared: ["status", "redacted values"], summary: &self.summary })?;
        self.printer.finish()?;
        Ok(self.summary)
    }
}

/// The fields of the document before its items.
#[derive(Serialize)]
struct HeadJson<'a> {
    feeds: &'a [Freshness],
}

/// The fields of the document after its items.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct TailJson<'a> {
    not_compared: [&'static str; 2],
    summary: &'a Summary,
}
