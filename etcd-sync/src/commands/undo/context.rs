//! The clients of `undo`, and its reads of the promotion.

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_config::Config;
use etcd_sync_core::link::fence::other_role;
use etcd_sync_core::link::pods::PodList;
use etcd_sync_core::link::role::{Promotion, Role};
use etcd_sync_core::link::state::Checkpoint;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_core::scope::pods::PodRules;
use etcd_sync_model::journal::{Command, Run};
use etcd_sync_model::snapshot::ClusterSnapshot;
use etcd_sync_pair::cluster::space::SpaceEstimate;
use etcd_sync_pair::direction::{FIRST_TIMEOUT, observe};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::record::links::others;
use etcd_sync_pair::record::snapshot::read_snapshot;

use super::flags::UndoConfig;
use super::history::HistorySincePromotion;
use super::old_primary::{check_data, is_superseded, old_primary};
use super::plan::{ChangedKey, UndoRefusal};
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

/// The promotion, and the writes since then.
pub struct Promoted {
    pub record: ClusterSnapshot,
    pub promotion: Promotion,
    /// The promoted cluster's revision at that moment.
    pub revision: StandbyRevision,
    pub checkpoint: Checkpoint,
    /// The pods that end when the cluster becomes the standby again.
    pub ending: PodList,
    pub written: Vec<ChangedKey>,
    /// The keys of the objects without a copy that the garbage collector will delete.
    pub dependents: Vec<String>,
    pub space: Option<SpaceEstimate>,
    /// The role of the old primary.
    pub old_role: Role,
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

    pub fn history_since(&self, promoted: StandbyRevision) -> HistorySincePromotion<'_> {
        HistorySincePromotion { config: self.config, pair: &self.pair, encryption: &self.encryption, promoted }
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

    /// Refuses a promotion that cannot be undone.
    pub async fn read_promoted(&self, record: ClusterSnapshot) -> Result<Promoted> {
        let Undo { config, pair, .. } = self;
        let promotion = record.promotion.get()?.zip(record.promoted_at());
        let (Role::Primary, Some((promotion, revision)), Some(checkpoint)) =
            (record.role(), promotion, record.checkpoint.get()?)
        else {
            return refuse(UndoRefusal::NotPromoted(
                other_role(record.role_value()).unwrap_or_else(|| "standby".into()),
            ));
        };
        let old_role = old_primary(pair, promotion.primary).await?;
        if old_role == Role::Primary && is_superseded(pair, &record).await? {
            return refuse(UndoRefusal::Superseded);
        }
        let others = others(&pair.standby, &pair.keys).await.context("the pairs of this cluster cannot be read")?;
        if !others.is_empty() {
            let names: Vec<String> = others.into_iter().map(|link| link.name).collect();
            return refuse(UndoRefusal::OtherLinks(names.join(", ")));
        }
        Box::pin(check_data(config)).await?;
        let written = self.history_since(revision).written().await?;
        let dependents = dependents::keys(&self.history_since(revision).dependents(&written).await?);
        let space = self.history_since(revision).estimate_space(&written).await?;
        let rules = PodRules::of_new_standby(&config.scope, Some(&checkpoint));
        let readers = BecomeStandby { config, pair, encryption: &self.encryption, rules: &rules }.readers().await?;
        if !readers.0.is_empty() {
            return refuse(UndoRefusal::Readers(readers));
        }
        let ending = ending_pods(&config.scope, pair, &self.encryption, &rules).await?;
        Ok(Promoted { record, promotion, revision, checkpoint, ending, written, dependents, space, old_role })
    }

    /// Reads the run of a promotion. An entry that this release cannot decode stays as it is, and gives `None`.
    pub async fn read_run(&self, id: &str) -> Result<Option<Run>> {
        let key = self.pair.keys.journal_entry(id);
        let (entry, _) = self.pair.standby.get(&key).await.context("the journal cannot be read")?;
        Ok(entry.and_then(|kv| Run::decode(&kv.value).ok()))
    }
}
