//! Compares the clusters, or else gets the last comparison from the monitor or from its record on the standby.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use axum::http::{Request, StatusCode};
use common_kms::Encryption;
use common_kube::ApiServer;
use common_text::UnixMs;
use etcd_sync_core::link::side::Side;
use etcd_sync_core::revision::{PrimaryRevision, StandbyRevision};
use etcd_sync_core::scope::Scope;
use etcd_sync_core::walk::Chunk;
use etcd_sync_model::compare::check::CheckReport;
use etcd_sync_model::compare::conflicts::ServedVersions;
use etcd_sync_model::findings::Observed;
use etcd_sync_model::findings::comparison::{Compared, Comparison, LastComparison};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_model::verdict::CheckRecord;
use etcd_sync_pair::compare::exact::{Baseline, CompareOptions};
use etcd_sync_pair::compare::follow::FollowError;
use etcd_sync_pair::compare::verdict::remove_arrived;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use futures_util::future::maybe_done;
use kube::client::Body;
use serde_json::Value;
use tracing::warn;

use super::conflicts::{self, ConflictsFact, Search};
use super::etcds::Etcds;
use crate::checks::options::{Monitor, SwitchOptions};

/// The timeout for querying the monitor, which answers from memory.
const MONITOR_TIMEOUT: Duration = Duration::from_secs(5);

/// The longest wait for the standby to be consistent with a revision of the primary. During a copy, it never is.
const CONSISTENCY_WAIT_MAX: Duration = Duration::from_secs(10);

pub struct ComparisonOutcome {
    pub compared: Compared,
    pub report: Option<CheckReport>,
    pub base: Result<Baseline, FollowError>,
    pub conflicts: Observed<ConflictsFact>,
}

/// Compares all keys. Falls back to the monitor's last comparison if that fails.
///
/// The search for conflicts shares these reads. Only its last step waits for `served`, the standby's API versions.
pub async fn read(
    context: &SwitchOptions<'_>,
    pair: &Pair,
    etcds: impl Future<Output = &Etcds>,
    served: impl Future<Output = Option<ServedVersions>>,
) -> ComparisonOutcome {
    let mut on_standby = Box::pin(maybe_done(conflicts::on_standby(context, pair)));
    // A failover expects no answer from the primary, so it searches the standby while it waits for one.
    let search_early = async {
        if context.is_emergency {
            on_standby.as_mut().await;
        }
        std::future::pending().await
    };
    let etcds = tokio::select! {
        etcds = etcds => etcds,
        never = search_early => never,
    };
    let reason_text = match (&etcds.primary, &etcds.standby) {
        (Err(why), _) => format!("the primary does not answer: {why}"),
        (_, Err(why)) => format!("the standby does not answer: {why}"),
        (Ok(_), Ok(_)) => {
            let search = Search::start(context, pair).await;
            let limit = context.readiness.timeout;
            let inspect = |chunk: &Chunk| search.add(chunk);
            match compare(pair, &context.config.scope, context.encryption, limit, &inspect).await {
                Ok((report, base)) => {
                    let compared = Compared::Now(Comparison::of(&report));
                    let conflicts = conflicts::build_conflict_report(search.end(), served.await.as_ref()).into();
                    return ComparisonOutcome { compared, report: Some(report), base, conflicts };
                }
                Err(error) => error.to_string(),
            }
        }
    };
    let conflicts = async {
        match &etcds.standby {
            Ok(_) => {
                on_standby.as_mut().await;
                on_standby.as_mut().take_output().expect("the search has ended")
            }
            Err(_) => Err(ReadError::Unreachable(Side::Standby)),
        }
    };
    let on_record = etcds.standby.as_ref().ok().and_then(|standby| standby.record.current_verdict());
    let (last, conflicts) = tokio::join!(last_comparison(context, pair, etcds, on_record), conflicts);
    let conflicts = conflicts::build_conflict_report(conflicts, served.await.as_ref()).into();
    let base = Err(FollowError::Inconclusive("the preflight could not compare the clusters"));
    ComparisonOutcome { compared: Compared::Failed { why: reason_text, last }, report: None, base, conflicts }
}

/// The comparison to use without the primary: the monitor's, or else the recorded one.
pub async fn last_comparison(
    context: &SwitchOptions<'_>,
    pair: &Pair,
    etcds: &Etcds,
    on_record: Option<CheckRecord>,
) -> LastComparison {
    let last = match &context.readiness.monitor {
        None => LastComparison::NoMonitor,
        Some(monitor) => match fetch_last_comparison(monitor).await {
            Ok(comparison) => LastComparison::Available(comparison),
            Err(error) => LastComparison::Unavailable(error.to_string()),
        },
    };
    let mut last = match (last, on_record) {
        (LastComparison::NoMonitor | LastComparison::Unavailable(_), Some(on_record)) => {
            LastComparison::Available(on_record.comparison())
        }
        (last, _) => last,
    };
    if let (LastComparison::Available(comparison), Ok(_)) = (&mut last, &etcds.standby)
        && let Err(error) =
            read_within(context.check_timeout(), remove_arrived(&pair.standby, &pair.keys, comparison)).await
    {
        warn!(%error, "cannot check whether the missed keys have arrived since the last comparison");
    }
    last
}

/// Compares keys and values. A difference that is found before the primary's writers stop causes no downtime.
pub async fn compare_values(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    limit: Duration,
) -> Result<(CheckReport, Result<Baseline, FollowError>)> {
    compare(pair, scope, encryption, limit, &|_| {}).await
}

async fn compare(
    pair: &Pair,
    scope: &Scope,
    encryption: &Encryption,
    limit: Duration,
    inspect: &(dyn Fn(&Chunk) + Sync),
) -> Result<(CheckReport, Result<Baseline, FollowError>)> {
    let options = CompareOptions {
        scope,
        encryption,
        deep: true,
        known_equal: None,
        limit,
        checkpoint_wait: (limit / 2).min(CONSISTENCY_WAIT_MAX),
        pace: None,
        progress: &|_, _| {},
    };
    let mismatched = BTreeSet::new();
    match tokio::time::timeout(limit, pair.compare(&options, &mismatched, inspect)).await {
        Ok(compared) => compared.map_err(|error| anyhow!("{error}")),
        Err(_) => bail!("the comparison did not finish within {limit:?}; use a longer --timeout"),
    }
}

/// Asks the monitor for its last comparison.
pub async fn fetch_last_comparison(monitor: &Monitor) -> Result<Comparison, ReadError> {
    read_within(MONITOR_TIMEOUT, query_monitor(monitor)).await
}

/// Requests `/check?last=1`.
async fn query_monitor(monitor: &Monitor) -> Result<Comparison> {
    // The API server client is reused, because the monitor also needs only a URL and an optional token.
    let url = monitor.url.clone();
    let token_file = monitor.token_file.clone();
    let client = common_kube::client(&ApiServer { url, token_file, cacert: None, flag: Some("monitor"), proxy: None })?;
    let request = Request::get("/check?last=1&format=json").body(Body::empty())?;
    let response = client.send(request).await.with_context(|| format!("ask {}", monitor.url))?;
    let status = response.status();
    let body = response.into_body().collect_bytes().await.with_context(|| format!("read from {}", monitor.url))?;
    let document: Value = serde_json::from_slice(&body).unwrap_or_default();
    if status != StatusCode::OK {
        bail!("{} answers {status}: {}", monitor.url, document["error"].as_str().unwrap_or("no reason is given"));
    }
    parse_comparison(&document).with_context(|| format!("the response from {} is not a comparison report", monitor.url))
}

fn parse_comparison(document: &Value) -> Option<Comparison> {
    let number = |name: &str| document[name].as_u64();
    let keys = |name: &str| -> Option<Vec<String>> {
        let keys = document[name].as_array()?.iter().take(Comparison::KEYS_MAX);
        Some(keys.filter_map(|key| Some(key.as_str()?.to_owned())).collect())
    };
    Some(Comparison {
        keys: number("keysCompared")?,
        revision: PrimaryRevision(document["primaryRevision"].as_i64()?),
        standby_revision: StandbyRevision(document["standbyRevision"].as_i64()?),
        synchronizer: document["synchronizer"].as_bool()?,
        missed: number("missed")?,
        missed_keys: keys("localMissedKeys")?,
        too_large: None,
        surplus: number("surplus")?,
        surplus_keys: keys("localSurplusKeys")?,
        mismatched: number("mismatched")?,
        mismatched_keys: keys("mismatchedKeys")?,
        unproved: number("unproved")?,
        ended_ms: Some(UnixMs(number("endedMs")?)),
    })
}
