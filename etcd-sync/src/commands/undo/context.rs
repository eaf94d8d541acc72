//! The clients of `undo`, and its reads of the promotion.

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_config::Config;
use etcd_sync_core::link::guards::Readers;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::role::Role;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::journal::{Command, PlannedStep, Run};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::direction::{FIRST_TIMEOUT, observe};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::others;
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::flags::UndoConfig;
use super::old_primary::{check_data, is_superseded, read_old_primary};
use super::plan::{ChangedKey, Promoted, UndoRefusal, undone_run};
use crate::output::{dependents, refuse};
use crate::switch::Executor;
use crate::switch::role::{BecomeStandby, ending_pods};

pub(super) struct Undo<'a> {
    pub config: &'a Config,
    pub options: &'a UndoConfig,
    /// The standby of this pair is the promoted cluster. It holds the journal.
    pub pair: Pair,
    pub encryption: Encryption,
    started_ms: UnixMs,
}

/// The state of the cluster that was promoted.
pub struct UndoFacts {
    pub record: ClusterSnapshot,
    /// `None` unless the cluster is promoted now.
    pub promoted: Option<Promoted>,
    /// Empty unless that promotion can be undone.
    pub effects: Effects,
    /// The journal's entry of the promotion.
    pub promoting_run: Option<Run>,
    /// The rules with which the cluster becomes the standby again.
    pub rules: PodRules,
}

/// The effects of an undo on the promoted cluster.
#[derive(Clone, Default)]
pub struct Effects {
    /// The writes since the promotion.
    pub written: Vec<ChangedKey>,
    /// The keys of the objects without a copy that the garbage collector will delete.
    pub dependents: Vec<String>,
    /// The pods that the guards end.
    pub ending: PodList,
    pub space: Option<SpaceEstimate>,
    /// The running programs that would see objects vanish.
    pub readers: Option<Readers>,
}

impl<'a> Undo<'a> {
    pub fn new(config: &'a Config, options: &'a UndoConfig) -> Result<Self> {
        Ok(Undo { config, options, pair: Pair::new(config)?, encryption: config.encryption()?, started_ms: now_ms() })
    }

    pub fn executor(&self) -> Executor<'_> {
        Executor {
            command: Command::Undo,
            config: self.config,
            pair: &self.pair,
            by: &self.options.by,
            started_ms: self.started_ms,
            journal_folder: None,
        }
    }

    /// Reads the record of the promoted cluster. If that fails and the old primary is demoted, refuses, because a reclaim
    /// is then the way back.
    pub async fn read_record(&self) -> Result<ClusterSnapshot> {
        let error = match read_snapshot(&self.pair.standby, &self.pair.keys).await {
            Ok(record) => return Ok(record),
            Err(error) => error,
        };
        match observe(self.config, FIRST_TIMEOUT).await?.roles.stranded {
            Some(_) => refuse(UndoRefusal::NewPrimaryUnavailable(error.to_string())),
            None => Err(error).context("this cluster's record cannot be read"),
        }
    }

    /// Reads the promotion, and its effects if it can be undone. `unfinished` is the plan of an earlier attempt.
    pub async fn read_facts(&self, record: ClusterSnapshot, unfinished: &[PlannedStep]) -> Result<UndoFacts> {
        let promoted = self.read_promoted(&record).await?;
        let rules = match record.checkpoint.get()? {
            // After the role change, the checkpoint says whether the pods must still end.
            Some(checkpoint) if promoted.is_none() => checkpoint.pods,
            checkpoint => PodRules::of_new_standby(&self.config.scope, checkpoint.as_ref()),
        };
        let effects = match promoted.as_ref().filter(|promoted| promoted.check().is_ok()) {
            Some(promoted) => self.read_effects(promoted.revision, &rules).await?,
            None => Effects::default(),
        };
        let id = promoted.as_ref().map(|promoted| promoted.promotion.run.as_str()).or(undone_run(unfinished));
        let promoting_run = self.read_run(id.unwrap_or_default()).await?;
        Ok(UndoFacts { record, promoted, effects, promoting_run, rules })
    }

    async fn read_promoted(&self, record: &ClusterSnapshot) -> Result<Option<Promoted>> {
        let pair = &self.pair;
        let (Role::Primary, Some(promotion), Some(revision), Some(checkpoint)) =
            (record.role(), record.promotion.get()?, record.promoted_at(), record.checkpoint.get()?)
        else {
            return Ok(None);
        };
        let old_primary = read_old_primary(pair).await;
        let is_superseded =
            old_primary == Ok((promotion.primary, Role::Primary)) && is_superseded(pair, record).await?;
        let others = others(&pair.standby, &pair.keys).await.context("the pairs of this cluster cannot be read")?;
        let other_links = others.into_iter().map(|link| link.name).collect();
        Ok(Some(Promoted { promotion, revision, checkpoint, old_primary, is_superseded, other_links }))
    }

    async fn read_effects(&self, promoted: StandbyRevision, rules: &PodRules) -> Result<Effects> {
        let Undo { config, pair, encryption, .. } = self;
        Box::pin(check_data(config)).await?;
        let written = self.written(promoted, promoted, &[]).await?;
        let operation = BecomeStandby { config, pair, encryption, rules };
        let (dependents, readers, ending) = tokio::try_join!(
            Box::pin(self.dependents(promoted, &written)),
            operation.readers(),
            ending_pods(&config.scope, pair, encryption, rules),
        )?;
        Ok(Effects {
            dependents: dependents::keys(&dependents),
            space: self.estimate_space(&written).await?,
            ending,
            readers: (!readers.0.is_empty()).then_some(readers),
            written,
        })
    }

    /// Reads the run of a promotion. An entry that this release cannot decode stays as it is, and gives `None`.
    pub async fn read_run(&self, id: &str) -> Result<Option<Run>> {
        let key = self.pair.keys.journal_entry(id);
        let (entry, _) = self.pair.standby.get(&key).await.context("the journal cannot be read")?;
        Ok(entry.and_then(|kv| Run::decode(&kv.value).ok()))
    }
}
