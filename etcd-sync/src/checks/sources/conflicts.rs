//! Searches for the conflicts that `etcd-sync plan` reports. It uses the pages that the comparison reads anyway, or
//! else the standby's data alone.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use common_etcd::Error;
use etcd_sync_core::etcd::kv::KeyRange;
use etcd_sync_core::link::waiting::VOLUMES;
use etcd_sync_core::scope::content::CRDS;
use etcd_sync_core::walk::Chunk;
use etcd_sync_model::compare::conflicts::{ConflictReport, ServedVersions};
use etcd_sync_model::read_error::ReadError;
use etcd_sync_pair::SampleTarget;
use etcd_sync_pair::cluster::sample::read_sample;
use etcd_sync_pair::copy::plan::Planning;
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::read::read_within;
use etcd_sync_pair::record::snapshot::read_snapshot;

use crate::checks::options::SwitchOptions;

/// The longest time that the search may add to a failover.
const EMERGENCY_LIMIT: Duration = Duration::from_secs(3);

/// The directories that a failover searches. They are small, and show the conflicts that break workloads after the
/// promotion.
const EMERGENCY_DIRECTORIES: [&str; 6] = [
    "services/specs/",
    VOLUMES,
    "persistentvolumeclaims/",
    "minions/",
    "mutatingwebhookconfigurations/",
    "validatingwebhookconfigurations/",
];

/// The conflicts between the primary's objects and the standby's own.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConflictsFact {
    /// The conflicts, with up to [`ConflictsFact::EXAMPLES`] examples of each kind.
    pub report: ConflictReport,
    /// The standby's copies were searched instead of the primary's objects.
    pub is_from_copies: bool,
}

impl ConflictsFact {
    /// The number of conflicts of each kind that get a separate finding, so that reviewing one does not hide another.
    pub const EXAMPLES: usize = 20;
}

/// A search that has read all its objects.
pub struct FinishedSearch<'a> {
    planning: Planning<'a>,
    extent: Extent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Extent {
    BothClusters,
    Standby,
    EmergencyDirectories,
}

/// The result of a conflict search. `Ok(None)` if the scope has no Kubernetes objects.
pub type SearchOutcome<'a> = Result<Option<FinishedSearch<'a>>, ReadError>;

/// A conflict search over the keys that the comparison reads.
pub struct Search<'a> {
    /// The plan, and the last key that it has seen.
    state: Result<Option<Mutex<(Planning<'a>, Bytes)>>, ReadError>,
}

impl<'a> Search<'a> {
    /// Reads the link's record and prepares the search, before the comparison starts.
    pub async fn start(context: &SwitchOptions<'a>, pair: &Pair) -> Search<'a> {
        let SwitchOptions { config, encryption, .. } = *context;
        let start = async {
            // Chunks are processed synchronously, so unwrap the KMS data keys of sampled values in advance.
            let has_kms = encryption.config.as_ref().is_some_and(|config| !config.kms_plugins().is_empty());
            for prefix in config.scope.kubernetes_prefixes().filter(|_| has_kms) {
                let (primary, standby) = tokio::try_join!(
                    read_sample(&pair.primary, prefix, &config.scope, SampleTarget::InScope),
                    read_sample(&pair.standby, prefix, &config.scope, SampleTarget::OutOfScope)
                )?;
                encryption.unwrap_keys(&[primary, standby].concat()).await;
            }
            let record = read_snapshot(&pair.standby, &pair.keys).await?;
            let mut planning =
                Planning::start(config, pair, encryption, &record, ConflictsFact::EXAMPLES, None).await?;
            Box::pin(planning.read_definitions(pair)).await?;
            Ok(Mutex::new((planning, Bytes::new())))
        };
        Search { state: run(context, Box::pin(start)).await }
    }

    /// Takes a chunk of the comparison. Keys that a restarted comparison reads again are skipped.
    pub fn add(&self, chunk: &Chunk) {
        let Ok(Some(state)) = &self.state else { return };
        let (planning, last) = &mut *state.lock().unwrap_or_else(PoisonError::into_inner);
        let mut chunk = chunk.clone();
        chunk.lead.retain(|kv| kv.key > *last);
        chunk.follow.retain(|kv| kv.key > *last);
        if let Some(key) = chunk.lead.last().into_iter().chain(chunk.follow.last()).map(|kv| &kv.key).max() {
            *last = Bytes::copy_from_slice(key);
        }
        planning.add_chunk(chunk);
    }

    pub fn end(self) -> SearchOutcome<'a> {
        let planning = self.state?.map(|state| state.into_inner().unwrap_or_else(PoisonError::into_inner).0);
        Ok(planning.map(|planning| FinishedSearch { planning, extent: Extent::BothClusters }))
    }
}

/// Searches the standby's data alone.
pub async fn on_standby<'a>(context: &SwitchOptions<'a>, pair: &Pair) -> SearchOutcome<'a> {
    let SwitchOptions { config, encryption, is_emergency, .. } = *context;
    let scope = &config.scope;
    let search = async {
        let record = read_snapshot(&pair.standby, &pair.keys).await?;
        let mut planning =
            Planning::without_primary(config, pair, encryption, &record, ConflictsFact::EXAMPLES).await?;
        if is_emergency {
            let ranges = EMERGENCY_DIRECTORIES.iter().flat_map(|directory| scope.ranges_below(directory));
            planning.add_copies(pair, ranges.collect()).await?;
            return Ok(FinishedSearch { planning, extent: Extent::EmergencyDirectories });
        }
        // CRDs come first, because they define where owners are stored.
        let definitions = scope.ranges_below(CRDS);
        let prefixes = scope.kubernetes_prefixes().map(|prefix| KeyRange::prefix(prefix.as_bytes()));
        let others = prefixes.flat_map(|range| range.without(&definitions)).collect();
        planning.add_copies(pair, definitions).await?;
        planning.add_copies(pair, others).await?;
        Ok(FinishedSearch { planning, extent: Extent::Standby })
    };
    run(context, Box::pin(search)).await
}

/// Builds the conflict report of a search. `served` are the standby's API versions, if they are known.
pub fn build_conflict_report(
    outcome: SearchOutcome<'_>,
    served: Option<&ServedVersions>,
) -> Result<ConflictsFact, ReadError> {
    let Some(FinishedSearch { mut planning, extent }) = outcome? else { return Ok(ConflictsFact::default()) };
    let mut report = planning.plan.take_conflicts(&planning.scope, served);
    if extent == Extent::EmergencyDirectories {
        report.omit_owners();
    }
    Ok(ConflictsFact { report, is_from_copies: extent != Extent::BothClusters })
}

/// Runs `reads` within the time limit, unless the scope has no Kubernetes objects.
async fn run<T>(
    context: &SwitchOptions<'_>,
    reads: impl Future<Output = Result<T, Error>>,
) -> Result<Option<T>, ReadError> {
    if context.config.scope.kubernetes_prefixes().next().is_none() {
        return Ok(None);
    }
    let limit = if context.is_emergency { EMERGENCY_LIMIT } else { context.check_timeout() };
    read_within(limit, reads).await.map(Some)
}
