//! Compares a cluster's rows with its etcd at the feed's position.

use std::collections::{BTreeMap, VecDeque};

use common_etcd_core::kv::Revision;
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::row::Row;
use etcd_sync_catalog_store::Snapshot;
use serde::Serialize;

use crate::connect::{check_identity, identify};
use crate::error::Error;
use crate::resume::Resume;
use crate::rows::{RowBuilder, same_content};
use crate::scan::Scan;
use crate::site::ClusterFeedConfig;

/// Maximum number of differences listed in the report. The rest are only counted.
const LISTED_MAX: usize = 1_000;

const ROWS_AT_ONCE: u32 = 500;

/// The result of comparing one cluster.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CheckReport {
    /// The cluster's name.
    pub cluster: String,
    /// The timeline of the rows.
    pub timeline: i64,
    /// The revision at which both sides were read.
    pub revision: Revision,
    /// The number of objects in etcd.
    pub objects: u64,
    /// The objects of which only the revision was compared, because their content is unreadable on one side.
    pub without_content: u64,
    /// The number of differences.
    pub difference_count: u64,
    /// The first differences.
    pub differences: Vec<Difference>,
}

/// A key whose row does not match etcd.
#[derive(Clone, Debug, Serialize)]
pub struct Difference {
    /// The etcd key.
    pub key: String,
    #[serde(rename = "type")]
    pub difference: DifferenceType,
}

/// The ways in which a row can differ from etcd.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum DifferenceType {
    /// The object has no row.
    Missing,
    /// The row has no object.
    Surplus,
    /// The row is from another revision.
    OtherRevision,
    /// The row has the object's revision, but other content.
    OtherContent,
}

/// Compares a snapshot of the database with etcd. `site` must have the decoder of the feed.
pub(crate) async fn compare(
    site: &ClusterFeedConfig,
    mut snapshot: Snapshot,
    feed: &Feed,
    rows: &mut RowBuilder,
) -> Result<CheckReport, Error> {
    let resume = Resume::of(feed);
    ensure_comparable(site, feed, &resume)?;
    let (identity, _) = identify(site, &site.etcd, rows).await?;
    check_identity(site, &resume, &identity).map_err(|error| Error::NoVerdict(error.to_string()))?;

    let timeline = feed.position.timeline;
    let revision = feed.position.revision;
    let report = CheckReport { cluster: site.name.clone(), timeline, revision, ..CheckReport::default() };
    let mut comparison = Comparison { report, ..Comparison::default() };
    let mut scan = Scan::new(site, &site.etcd, site.layout.object_ranges(), revision);
    while let Some(page) = scan.next().await? {
        rows.decryption.prepare(page.kvs.iter()).await;
        for kv in &page.kvs {
            let Some(expected) = rows.build(site, kv).map(|decoded| decoded.row.row) else { continue };
            comparison.report.objects += 1;
            if is_escaped(&expected.key) {
                comparison.escaped.entry(expected.key.clone()).or_default().0 = Some(expected.clone());
                continue;
            }
            let stored = comparison.advance(&mut snapshot, Some(&expected.key)).await?;
            comparison.add(Some(expected), stored);
        }
    }
    comparison.advance(&mut snapshot, None).await?;
    for (expected, stored) in std::mem::take(&mut comparison.escaped).into_values() {
        comparison.add(expected, stored);
    }
    Ok(comparison.report)
}

fn ensure_comparable(site: &ClusterFeedConfig, feed: &Feed, resume: &Resume) -> Result<(), Error> {
    let settings = resume.settings.as_ref();
    let reason = if feed.source != Source::Etcd {
        "its rows are not from its etcd"
    } else if feed.fill.is_some() || resume.rewrite {
        "the catalog has not finished reading it; try again later"
    } else if settings.is_none_or(|settings| settings.roots != site.layout.roots()) {
        "its feed has another --prefix or --link; use the flags of `run`"
    } else if settings.is_none_or(|settings| settings.redaction != site.redaction) {
        "its rows are from a release with another redaction; use that release"
    } else {
        return Ok(());
    };
    Err(Error::NoVerdict(reason.to_owned()))
}

/// Whether a row's key may differ from its etcd key, and so sort elsewhere.
fn is_escaped(key: &str) -> bool {
    key.contains('%')
}

#[derive(Default)]
struct Comparison {
    report: CheckReport,
    /// Rows that were read from the database and not compared yet.
    stored: VecDeque<Row>,
    last_key: String,
    /// The expected and the stored row of each escaped key. They are compared at the end.
    escaped: BTreeMap<String, (Option<Row>, Option<Row>)>,
}

impl Comparison {
    /// Counts the rows before `key` as surplus, and returns the row at `key`. Without a key, all remaining rows are surplus.
    async fn advance(&mut self, snapshot: &mut Snapshot, key: Option<&str>) -> Result<Option<Row>, Error> {
        loop {
            if self.stored.is_empty() {
                let page = snapshot.rows_after(&self.last_key, ROWS_AT_ONCE).await?;
                let Some(last) = page.last() else { return Ok(None) };
                self.last_key.clone_from(&last.row.key);
                self.stored.extend(page.into_iter().map(|stored| stored.row));
            }
            match self.stored.pop_front_if(|row| key.is_none_or(|key| row.key.as_str() <= key)) {
                None => return Ok(None),
                Some(row) if Some(row.key.as_str()) == key => return Ok(Some(row)),
                Some(row) if is_escaped(&row.key) => {
                    self.escaped.entry(row.key.clone()).or_default().1 = Some(row.clone())
                }
                Some(row) => self.add(None, Some(row)),
            }
        }
    }

    fn add(&mut self, expected: Option<Row>, stored: Option<Row>) {
        let (key, difference) = match (expected, stored) {
            (None, None) => return,
            (Some(expected), None) => (expected.key, DifferenceType::Missing),
            (None, Some(stored)) => (stored.key, DifferenceType::Surplus),
            (Some(expected), Some(stored)) if expected.revision != stored.revision => {
                (stored.key, DifferenceType::OtherRevision)
            }
            (Some(expected), Some(stored)) => match same_content(&expected, &stored) {
                Some(true) => return,
                Some(false) => (stored.key, DifferenceType::OtherContent),
                None => return self.report.without_content += 1,
            },
        };
        self.report.difference_count += 1;
        if self.report.differences.len() < LISTED_MAX {
            self.report.differences.push(Difference { key, difference });
        }
    }
}
