//! Makes the stored rows satisfy stricter redaction rules, also those of a cluster that is never read again.
//!
//! A *pass* visits all rows in batches. An entry of `catalog_meta` holds its rules and its
//! progress, so that any process can continue it, and a finished pass is not repeated.

use std::collections::BTreeMap;
use std::time::Duration;

use common_runtime::Shutdown;
use etcd_sync_catalog_core::decode::{Decoder, Options, OptionsError, REDACTION_REVISION};
use etcd_sync_catalog_core::feed::Source;
use etcd_sync_catalog_core::kind::GroupResource;
use serde::{Deserialize, Serialize};

use crate::database::Value;
use crate::error::{Error, unavailable};
use crate::schema::{MIGRATE_ADVICE, SET_META};
use crate::store::Store;
use crate::write::{BATCH_BYTES_MAX, ERASE_PENDING, ObjectTable, RedactBatch};

/// The pass that applies this release's rules to each cluster, with the options that its rows were written with.
const UPGRADE: &str = "redaction";

/// The passes that apply a writer's options.
const PAIR: &str = "redaction_of_pair";
const PEDIA_CLUSTERS: &str = "redaction_of_pediaclusters";

/// Maximum numbers of rows that one step examines, and that it redacts.
const SCAN_ROWS_MAX: usize = 4_000;
const BATCH_ROWS_MAX: usize = 500;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A writer's redaction options, and the clusters that they apply to.
#[derive(Debug)]
pub struct Redaction {
    pair: Decoder,
    pedia_clusters: Decoder,
    clusters: Clusters,
}

/// The clusters that a program writes. Another program can write the others, with its own options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clusters {
    /// The current and former clusters of the pair.
    Pair,
    /// The PediaClusters.
    PediaClusters,
    All,
}

struct Pass<'a> {
    name: &'static str,
    rules: String,
    /// Decoders by cluster name.
    decoders: BTreeMap<&'a str, &'a Decoder>,
}

#[derive(Serialize, Deserialize)]
struct Progress {
    rules: String,
    step: Step,
}

/// The next step of a redaction pass.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
enum Step {
    /// The rows of a table after this ID.
    After(ObjectTable, i64),
    Erase,
    Done,
}

impl Redaction {
    /// Validates the options.
    pub fn new(options: &Options, clusters: Clusters) -> Result<Redaction, OptionsError> {
        // The encryption configuration describes only the pair.
        let pedia_clusters = Decoder::new(&Options { encrypted: Default::default(), ..options.clone() })?;
        Ok(Redaction { pair: Decoder::new(options)?, pedia_clusters, clusters })
    }
}

impl Store {
    /// Applies a writer's options to the stored rows, unless they were the last ones applied.
    pub async fn redact(&self, redaction: &Redaction) -> Result<(), Error> {
        let Redaction { pair, pedia_clusters, clusters } = redaction;
        let feeds = self.feeds().await?;
        for (name, part, decoder) in
            [(PAIR, Clusters::Pair, pair), (PEDIA_CLUSTERS, Clusters::PediaClusters, pedia_clusters)]
        {
            if [part, Clusters::All].contains(clusters) {
                let writer_feeds =
                    feeds.iter().filter(|feed| (feed.source == Source::Kubernetes) == (name == PEDIA_CLUSTERS));
                let decoders = writer_feeds.map(|feed| (feed.cluster.as_str(), decoder)).collect();
                self.finish_pass(&Pass { name, rules: decoder.redaction_digest(), decoders }).await?;
            }
        }
        Ok(())
    }

    /// Runs [`Store::maintain`], and beside it [`Store::redact`] until that succeeds.
    pub async fn redact_and_maintain(&self, redaction: &Redaction, shutdown: Shutdown) {
        let redact = async {
            while let Err(error) = self.redact(redaction).await {
                tracing::warn!(%error, "cannot redact the stored objects");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = redact => {}
            () = self.maintain(shutdown) => {}
        }
    }

    /// Redacts the rows of an earlier release. It writes nothing if that is done.
    pub(crate) async fn upgrade_redaction(&self) -> Result<(), Error> {
        if self.upgrade_step().await? == Some(Step::Done) {
            return Ok(());
        }
        let feeds = self.feeds().await?;
        let decoders: Vec<_> = feeds.iter().map(Decoder::of_feed).collect();
        let decoders = feeds.iter().map(|feed| feed.cluster.as_str()).zip(&decoders).collect();
        self.finish_pass(&Pass { name: UPGRADE, rules: REDACTION_REVISION.to_string(), decoders }).await
    }

    /// Refuses a database whose rows can have values that this release redacts.
    pub(crate) async fn check_redaction(&self) -> Result<(), Error> {
        // Check for feeds before reading the progress, because a new database gets feeds only after its redaction pass
        // has finished.
        let is_empty = self.read_once("SELECT cluster FROM catalog_feeds LIMIT 1", &[]).await?.is_empty();
        if is_empty || matches!(self.upgrade_step().await?, Some(Step::Erase | Step::Done)) {
            return Ok(());
        }
        Err(unavailable(format!(
            "the objects of an earlier release are not redacted yet: wait until the catalog serves, or {MIGRATE_ADVICE}"
        )))
    }

    async fn upgrade_step(&self) -> Result<Option<Step>, Error> {
        Ok(self.meta(UPGRADE).await?.and_then(|text| step_of(&text, &REDACTION_REVISION.to_string())))
    }

    async fn finish_pass(&self, pass: &Pass<'_>) -> Result<(), Error> {
        let mut has_begun = false;
        loop {
            let stored = self.meta(pass.name).await?;
            let text = stored.as_deref().unwrap_or_default();
            let step = step_of(text, &pass.rules);
            if !has_begun && step != Some(Step::Done) && !pass.decoders.is_empty() {
                tracing::info!(pass = pass.name, "checking the redaction of the stored objects");
            }
            let next = match step {
                Some(Step::Done) => return Ok(()),
                // A writer with other options has taken over.
                None if has_begun => return Ok(()),
                None if pass.decoders.is_empty() => Step::Done,
                None => Step::After(ObjectTable::Current, 0),
                Some(Step::After(place, id)) => match self.redact_after(pass, text, place, id).await? {
                    Some(last) => Step::After(place, last),
                    None => place.next().map_or(Step::Erase, |next| Step::After(next, 0)),
                },
                Some(Step::Erase) => self.erase(pass).await.map(|()| Step::Done)?,
            };
            let progress = Progress { rules: pass.rules.clone(), step: next };
            let progress = serde_json::to_string(&progress).expect("the progress is valid JSON");
            // Compare and swap, so that another process's progress is not overwritten.
            let sql = format!("{SET_META} WHERE catalog_meta.value = $3");
            self.write_once(&sql, &[pass.name.into(), progress.into(), text.into()]).await?;
            has_begun = true;
        }
    }

    /// Redacts the next rows after an ID. Returns the last one's ID; `None` at the end of the table.
    async fn redact_after(
        &self,
        pass: &Pass<'_>,
        progress: &str,
        place: ObjectTable,
        id: i64,
    ) -> Result<Option<i64>, Error> {
        let sql = format!(
            "SELECT id, cluster, object_bytes, flag IS NOT NULL, \"group\", resource FROM {} WHERE id > $1 ORDER BY id LIMIT {SCAN_ROWS_MAX}",
            place.name()
        );
        let mut by_cluster = BTreeMap::<String, Vec<i64>>::new();
        let mut rows = 0;
        let mut bytes = 0;
        let mut last = None;
        for row in self.read_once(&sql, &[id.into()]).await? {
            if rows == BATCH_ROWS_MAX || bytes >= BATCH_BYTES_MAX as i64 {
                break;
            }
            let id = row.get::<i64>(0)?;
            let cluster: String = row.get(1)?;
            let is_flagged: bool = row.get(3)?;
            let resource = GroupResource { group: row.get(4)?, resource: row.get(5)? };
            if pass.decoders.get(cluster.as_str()).is_some_and(|decoder| is_flagged || decoder.has_rules_for(&resource))
            {
                by_cluster.entry(cluster).or_default().push(id);
                rows += 1;
                bytes += row.get::<i64>(2)?;
            }
            last = Some(id);
        }
        for (cluster, ids) in by_cluster {
            let decoder = pass.decoders[cluster.as_str()];
            self.redact_batch(RedactBatch { cluster: &cluster, decoder, place, ids, progress: [pass.name, progress] })
                .await?;
        }
        Ok(last)
    }

    async fn erase(&self, pass: &Pass<'_>) -> Result<(), Error> {
        // Always erase after the upgrade pass, because rows that an earlier release deleted can also have left values
        // in the database's files.
        let pending = self.meta(ERASE_PENDING).await?;
        if pass.name == UPGRADE || pending.is_some() {
            let unfinished = pending.and_then(|count| count.parse::<u8>().ok()).unwrap_or(0);
            self.write_once(SET_META, &[ERASE_PENDING.into(), unfinished.saturating_add(1).to_string().into()]).await?;
            self.erase_old_bytes(unfinished).await;
            self.write_once("DELETE FROM catalog_meta WHERE name = $1", &[ERASE_PENDING.into()]).await?;
            tracing::info!(pass = pass.name, "the stored objects are redacted");
        }
        Ok(())
    }

    async fn meta(&self, name: &str) -> Result<Option<String>, Error> {
        let found = self.read_once("SELECT value FROM catalog_meta WHERE name = $1", &[name.into()]).await?;
        found.first().map(|row| row.get(0)).transpose()
    }

    async fn write_once(&self, sql: &str, values: &[Value<'_>]) -> Result<(), Error> {
        let mut transaction = self.database.write().await?;
        transaction.run(sql, values).await?;
        Ok(transaction.commit().await?)
    }
}

/// Parses the next step from stored progress; `None` if it is invalid or was recorded for different redaction rules.
fn step_of(progress: &str, rules: &str) -> Option<Step> {
    serde_json::from_str::<Progress>(progress).ok().filter(|found| found.rules == rules).map(|found| found.step)
}
