//! The context of `etcd-sync rejoin`. [`Rejoin::load_state`] and [`Rejoin::plan`] run before the confirmation, and
//! [`RejoinSteps`](super::steps::RejoinSteps) after it. The journal is stored in the old primary.
//!
//! `pair.primary` is the new primary, and `pair.standby` the old one. `etcd-sync discard` shares the steps that
//! compare, save and copy, with the promoted cluster in place of the old primary.

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_config::Config;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_model::journal::{Command, Run, Step};
use etcd_sync_model::saved::SavedBy;
use etcd_sync_pair::pair::Pair;

use super::flags::RejoinArgs;
use super::plan::DisplayNames;
use crate::saved::backup::Backup;
use crate::switch::Executor;

/// The configuration and clients that all steps share.
pub struct Rejoin<'a> {
    pub config: &'a Config,
    pub options: &'a RejoinArgs,
    pub pair: Pair,
    pub encryption: Encryption,
    pub(super) command: Command,
    /// When the command was called.
    pub(super) started_ms: UnixMs,
}

impl<'a> Rejoin<'a> {
    /// Creates the clients without sending a request.
    pub fn new(command: Command, config: &'a Config, options: &'a RejoinArgs) -> Result<Self> {
        let called_ms = now_ms();
        Ok(Rejoin {
            config,
            options,
            pair: Pair::new(config)?,
            encryption: config.encryption()?,
            command,
            started_ms: called_ms,
        })
    }

    pub fn executor(&self) -> Executor<'_> {
        Executor {
            command: self.command,
            config: self.config,
            pair: &self.pair,
            by: &self.options.by,
            started_ms: self.started_ms,
            journal_folder: self.options.journal_folder.as_deref(),
        }
    }

    /// The names of the command and the clusters in messages.
    pub fn display_names(&self) -> DisplayNames {
        if self.command == Command::Discard { DisplayNames::DISCARD } else { DisplayNames::REJOIN }
    }

    /// The command name to record in backup file headers.
    pub fn file_kind(&self) -> SavedBy {
        if self.command == Command::Discard { SavedBy::Discard } else { SavedBy::Rejoin }
    }

    /// The destination of the values that this attempt saves. `open` is the run that it resumes.
    pub fn backup(&self, open: Option<&Run>) -> Backup {
        let backup = Backup::new(self.file_kind(), &self.config.link, self.options.backup.clone(), self.options.in_pod);
        if open.is_some_and(|run| run.last(Step::Save).is_some()) { backup.with_unused_file() } else { backup }
    }

    /// The newest revision of the cluster that rejoins.
    pub async fn standby_revision(&self) -> Result<StandbyRevision> {
        let identity = self.pair.standby.identity().await;
        Ok(StandbyRevision(
            identity.with_context(|| format!("the {} cannot be read", self.display_names().target))?.revision,
        ))
    }
}
