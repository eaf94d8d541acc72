//! Searches of pods in the catalog's store, beside the same searches in the baseline's table.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_sync_benches::measure::median;
use etcd_sync_benches::table::thousands;
use etcd_sync_catalog_core::kind::GroupResource;
use etcd_sync_catalog_core::query::{Query, Start, continue_token, parse_list};
use etcd_sync_harness::catalog::PRIMARY;

use super::baseline::Baseline;
use super::server::{Engine, PODS, Server, Storage};
use super::workload::Workload;
use crate::report::Section;
use crate::report::Target::AtMost;

const PAGE: usize = 500;
const LISTED_PODS: usize = 77_000;
const REPEATS_MAX: usize = 21;
/// Time limit for all repetitions of one search.
const REPEAT_TIME_MAX: Duration = Duration::from_secs(1);
/// Searches by label and by owner must be 50 times as fast as the baseline.
const RATIO_MAX: f64 = 0.02;

struct Search {
    what: String,
    /// The catalog's URL parameters.
    parameters: Vec<(&'static str, String)>,
    /// The baseline's SQL.
    condition: String,
    /// The number of pods before the page.
    depth: usize,
    target_ms: f64,
    has_ratio_target: bool,
}

/// Adds a figure for each search, and one for a long list.
pub async fn measure(
    section: &mut Section,
    storage: &Storage,
    server: &Server,
    baseline: &mut Baseline,
    workload: &Workload,
) -> Result<()> {
    let store = storage.database.store().await?;
    for search in searches(storage.engine, baseline, workload) {
        let mut parameters: Vec<_> = search.parameters.into_iter().map(|(name, value)| (name.into(), value)).collect();
        let resources = vec![GroupResource::new("", "pods")];
        let clusters = vec![PRIMARY.to_owned()];
        let query = Query { resources, clusters, ..parse_list(&parameters)?.query };
        let mut start = Start::First;
        if search.depth > 0 {
            let before = store.page(&query, &Start::Offset(search.depth as u64 - 1), 1).await?;
            let cursor = before.next.context("the list ends too early")?;
            parameters.push(("continue".to_owned(), continue_token(&cursor, None)));
            start = Start::After(cursor);
        }
        let (ours, rows) =
            time_repeatedly(async || Ok(store.page(&query, &start, PAGE as u32).await?.rows.len())).await?;
        let (theirs, expected) =
            time_repeatedly(async || baseline.pods(&search.condition, PAGE, search.depth).await).await?;
        ensure!(rows == expected && rows > 0, "{}: {rows} rows, but {expected} in the baseline", search.what);
        let url: String = parameters.iter().map(|(name, value)| format!("&{name}={value}")).collect();
        let path = format!("{PODS}?limit={PAGE}{url}");
        let (https, _) = time_repeatedly(async || server.time_list(&path, rows).await).await?;
        let figure = section.add(search.what, ours, "ms", format!("{rows} pods; {https:.1} ms through HTTPS"));
        figure.with_baseline("baseline", theirs).value_target(AtMost(search.target_ms));
        if search.has_ratio_target {
            figure.target(AtMost(RATIO_MAX));
        }
    }
    let path = format!("{PODS}?limit={LISTED_PODS}");
    server.time_list(&path, LISTED_PODS).await?;
    let ours = server.time_list(&path, LISTED_PODS).await?;
    let (theirs, _) = time_repeatedly(async || baseline.pods("TRUE", LISTED_PODS, 0).await).await?;
    section
        .add("List of 77,000 pods through HTTPS", ours, "s", "the baseline is only the SQL statement")
        .with_baseline("baseline", theirs / 1e3)
        .value_target(AtMost(1.5));
    Ok(())
}

fn searches(engine: Engine, baseline: &Baseline, workload: &Workload) -> Vec<Search> {
    let search = |what: &str, parameters, condition, target_ms| Search {
        what: what.to_owned(),
        parameters,
        condition,
        depth: 0,
        target_ms,
        has_ratio_target: false,
    };
    let label = |what, name, value: &str| {
        let condition = format!("{} = '{value}'", baseline.field(&["metadata", "labels", name]));
        search(what, vec![("labelSelector", format!("{name}={value}"))], condition, 50.0)
    };
    let owner = |what, uid: &str, seniority: usize, target_ms| {
        let deeper =
            |inner, _| format!("owner_uid IN (SELECT uid FROM baseline WHERE cluster = '{PRIMARY}' AND {inner})");
        let condition = (0..seniority).fold(format!("owner_uid = '{uid}'"), deeper);
        let parameters = vec![("ownerUID", uid.to_owned()), ("ownerSeniority", seniority.to_string())];
        search(what, parameters, condition, target_ms)
    };
    let page = |depth| Search {
        depth,
        ..search(&format!("Page of 500 after {} pods", thousands(depth as f64)), Vec::new(), "TRUE".to_owned(), 10.0)
    };
    let sample = &workload.sample;
    let node = &sample.node;
    let part = &sample.name[sample.name.len() - 8..];
    vec![
        Search { has_ratio_target: true, ..label("Label of one application", "app.kubernetes.io/name", &sample.name) },
        label("Label of 0.2% of the pods", "team", &sample.team),
        label("Label of a third of the pods", "tier", "frontend"),
        Search { has_ratio_target: true, ..owner("Owner", &sample.replica_set_uid, 0, 2.0) },
        owner("Owner with seniority 2", &sample.release_uid, 2, 20.0),
        search(
            "Pods of a node",
            vec![("fieldSelector", format!("spec.nodeName={node}"))],
            format!("{} = '{node}'", baseline.field(&["spec", "nodeName"])),
            5.0,
        ),
        search(
            "Name substring",
            vec![("labelSelector", format!("internalstorage.clusterpedia.io/fuzzy-name={part}"))],
            format!("name LIKE '%{part}%'"),
            if engine == Engine::Postgres { 10.0 } else { 250.0 },
        ),
        page(0),
        page(workload.pods / 2),
        page(workload.pods - PAGE),
    ]
}

/// The median time in milliseconds, and the result. A first run warms the caches and does not count.
pub async fn time_repeatedly<T>(mut work: impl AsyncFnMut() -> Result<T>) -> Result<(f64, T)> {
    let result = work().await?;
    let mut times = Vec::new();
    let began = Instant::now();
    while times.len() < REPEATS_MAX && began.elapsed() < REPEAT_TIME_MAX {
        let since = Instant::now();
        work().await?;
        times.push(since.elapsed().as_secs_f64() * 1e3);
    }
    Ok((median(times.into_iter()).context("no search was timed")?, result))
}
