//! A sorted page with the total, for each column of `orderby`.
//!
//! The baseline is two SQL statements. `kind`, `synced_at` and `resource_version` have no index in their order, so
//! their time grows with the number of pods.

use anyhow::{Result, ensure};

use super::baseline::Baseline;
use super::searches::time_repeatedly;
use super::server::{PODS, Server};
use crate::report::Section;
use crate::report::Target::AtMost;

const PAGE: usize = 50;

/// Each order, and the same in the baseline's SQL.
const ORDERS: [(&str, &str); 9] = [
    ("cluster", "cluster"),
    ("namespace", "namespace"),
    ("name", "name"),
    ("group", "\"group\""),
    ("resource", "resource"),
    ("kind", "kind"),
    ("created_at desc", "created_at DESC"),
    ("synced_at desc", "synced_at DESC"),
    ("resource_version desc", "CAST(resource_version AS bigint) DESC"),
];

/// Adds a figure for each order. The catalog is timed through its API, and the baseline without one.
pub async fn measure(section: &mut Section, server: &Server, baseline: &mut Baseline, pods: usize) -> Result<()> {
    for (order, sql) in ORDERS {
        let path = format!("{PODS}?limit={PAGE}&withRemainingCount=true&orderby={}", order.replace(' ', "%20"));
        let (ours, response) = time_repeatedly(async || server.api.request("GET", &path, None).await).await?;
        let remaining = &response.json()?["metadata"]["remainingItemCount"];
        ensure!(*remaining == pods - PAGE, "{order}: {remaining} of {pods} pods remain");
        let condition = format!("TRUE ORDER BY {sql}");
        let page_and_total = async || Ok((baseline.pods(&condition, PAGE, 0).await?, baseline.count_pods().await?));
        let (theirs, found) = time_repeatedly(page_and_total).await?;
        ensure!(found == (PAGE, pods), "{order}: the baseline found {found:?}");
        section
            .add(format!("Page of 50 by `{order}`, with the total"), ours, "ms", "through HTTPS")
            .with_baseline("baseline", theirs)
            .target(AtMost(0.5));
    }
    Ok(())
}
