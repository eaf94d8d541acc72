//! The command `search`.

mod rows;
mod wait;

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use etcd_sync_catalog_core::decode::is_redacted;
use etcd_sync_catalog_core::feed::Feed;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::pair::Freshness;
use etcd_sync_catalog_core::query::{
    self, FieldPath, Operator, Owner, OwnerId, Query, Requirement, SENIORITY_MAX, Waiting, check_text,
};
use serde::Serialize;

use super::Common;
use crate::output::{EXIT_ATTENTION, Printer, note, warn};
use crate::reader::{Reader, now_ms};

/// The places of a pod's specification in pods, workloads, CronJobs and PodTemplates.
const POD_SPECS: [&str; 4] = ["spec", "spec.template.spec", "spec.jobTemplate.spec.template.spec", "template.spec"];
const CONTAINER_LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];

/// Search objects
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Text that the name contains
    text: Option<String>,
    /// Only these namespaces (also --namespace)
    // `--namespace` is only an alias, so that the synchronizer's `namespace` key in a shared config file does not set
    // it.
    #[arg(short, alias = "namespace", value_name = "NAMESPACE", value_delimiter = ',')]
    namespaces: Vec<String>,
    /// Label selector, such as app=web
    #[arg(short = 'l', long, value_name = "SELECTOR")]
    selector: Option<String>,
    /// Field selector, such as status.phase!=Running
    #[arg(long, value_name = "SELECTOR")]
    field_selector: Option<String>,
    /// Only these clusters, by name or as primary or standby
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    cluster: Vec<String>,
    /// Only these kinds, such as pods or deploy
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    kind: Vec<String>,
    /// Only the descendants of this controller
    #[arg(long, value_name = "KIND/NAME")]
    owner: Option<String>,
    /// Only objects created since this time, or within this duration
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    /// Only the pods of this node
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Only pods and pod templates with this text in an image
    #[arg(long, value_name = "TEXT")]
    image: Option<String>,
    /// Search deleted objects instead of current ones
    #[arg(long)]
    removed: bool,
    /// Do not wait for a cluster that is still being read
    #[arg(long)]
    no_wait: bool,
}

/// Runs the command.
pub async fn run(args: Args, common: Common) -> Result<ExitCode> {
    let mut query = args.query()?;
    let mut reader = Reader::open(&common.storage).await?;
    for name in &args.cluster {
        query.clusters.push(reader.feed(name)?.cluster.clone());
    }
    query.check_limits()?;
    let is_selected = |feed: &Feed| query.clusters.is_empty() || query.clusters.contains(&feed.cluster);
    if !args.no_wait {
        wait::for_fills(&mut reader, is_selected).await?;
    }
    let feeds: Vec<_> = reader.feeds.iter().filter(|feed| is_selected(feed)).collect();
    query.owner = args.owner(&reader)?;
    let resources = args.resources(&reader, &feeds, &query).await?;
    if !query.fields.is_empty() || !query.any_field.is_empty() {
        args.warn_if_redacted(&resources, &feeds);
    }
    for feed in feeds.iter().filter(|_| args.removed) {
        let since = query::format_time(reader.store.horizon(&feed.cluster).await?.time_ms);
        note(&format!("Deletions in {} before {since} may be missing.", feed.cluster));
    }
    let assessed = reader.check_freshness(feeds);

    let columns = rows::columns(!args.kind.is_empty() && resources.contains(&rows::events()));
    let mut printer = Printer::new(common.output, columns);
    printer.fields(&HeadJson { api_version: "v1", feeds: &assessed, kind: "List" })?;
    let mut found = false;
    for resource in resources {
        let mut matches = reader.rows_of(resource, &query, &args.kind, common.output)?;
        while !(found && printer.is_closed())
            && let Some(stored) = matches.next().await?
        {
            found = true;
            rows::print(&mut printer, columns.len(), &stored, &assessed)?;
        }
    }
    printer.finish()?;
    if found {
        return Ok(ExitCode::SUCCESS);
    }
    note("No objects match.");
    assessed.iter().filter(|feed| feed.reason.is_none()).for_each(|feed| note(&feed.last_seen_message()));
    Ok(ExitCode::from(EXIT_ATTENTION))
}

impl Args {
    /// Builds the query from the flags that need no database lookup.
    fn query(&self) -> Result<Query> {
        let text_arguments = [
            ("the search text", &self.text),
            ("--owner", &self.owner),
            ("--node", &self.node),
            ("--image", &self.image),
        ];
        for (subject, text) in text_arguments {
            check_text(subject, text.as_deref().unwrap_or_default())?;
        }
        let mut query = Query {
            namespaces: self.namespaces.clone(),
            name_contains: self.text.iter().cloned().collect(),
            labels: query::parse_labels(self.selector.as_deref().unwrap_or_default())?,
            fields: query::parse_fields(self.field_selector.as_deref().unwrap_or_default())?,
            since_ms: self.since.as_deref().map(|since| query::parse_time_or_age(since, now_ms())).transpose()?,
            removed: self.removed,
            waiting: Waiting::Include,
            ..Query::default()
        };
        if let Some(node) = &self.node {
            query.fields.push(requirement("spec.nodeName", Operator::In(vec![node.clone()]))?);
        }
        if let Some(image) = &self.image {
            for path in POD_SPECS.iter().flat_map(|spec| CONTAINER_LISTS.map(|list| format!("{spec}.{list}[].image"))) {
                query.any_field.push(requirement(&path, Operator::Contains(image.clone()))?);
            }
        }
        Ok(query)
    }

    async fn resources(&self, reader: &Reader, feeds: &[&Feed], query: &Query) -> Result<BTreeSet<GroupResource>> {
        let requested_resources: BTreeSet<_> = match (self.kind.is_empty(), &self.node) {
            (true, None) => return reader.resources_for(feeds, query).await,
            (true, Some(_)) => [GroupResource::new("", "pods")].into(),
            (false, _) => {
                self.kind.iter().map(|kind| Ok(reader.kind(kind)?.resource.clone())).collect::<Result<_>>()?
            }
        };
        for (feed, resource) in
            feeds.iter().flat_map(|feed| requested_resources.iter().map(move |resource| (feed, resource)))
        {
            if feed.excluded_resources.contains(&resource.to_string()) {
                warn(&format!("the catalog does not store the {resource} of {}", feed.cluster));
            }
        }
        Ok(requested_resources)
    }

    /// Warns about the named kinds, or else the workloads, in which a search by fields can miss objects.
    fn warn_if_redacted(&self, resources: &BTreeSet<GroupResource>, feeds: &[&Feed]) {
        for resource in resources {
            let is_workload = resource.resource == "pods" || ["apps", "batch"].contains(&resource.group.as_str());
            if (is_workload || !self.kind.is_empty()) && feeds.iter().any(|feed| is_redacted(feed, resource)) {
                warn(&format!("{resource} are redacted in the catalog, so a search by fields can miss some"));
            }
        }
    }

    fn owner(&self, reader: &Reader) -> Result<Option<Owner>> {
        let Some(owner) = &self.owner else { return Ok(None) };
        let (kind, name) = owner.split_once('/').unwrap_or_default();
        ensure!(!kind.is_empty() && !name.is_empty(), "--owner needs KIND/NAME, such as deployment/web");
        let id = OwnerId::Name { name: name.to_owned(), resource: Some(reader.kind(kind)?.resource.clone()) };
        Ok(Some(Owner { id, seniority: 0..=SENIORITY_MAX }))
    }
}

fn requirement(path: &str, operator: Operator) -> Result<Requirement<FieldPath>> {
    Ok(Requirement { key: query::parse_path(path)?, operator })
}

/// The fields of the document before its items.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HeadJson<'a> {
    api_version: &'static str,
    feeds: &'a [Freshness],
    kind: &'static str,
}
