//! Makes one of two diverged clusters the standby of the other: compares them, saves the values that would be lost,
//! changes the role, and copies the differences.
//!
//! `pair.standby` is the *old* cluster, which becomes the standby and holds the journal. `pair.primary` is the *new* one,
//! which is copied. In `etcd-sync rejoin`, the new cluster is the promoted one. In `etcd-sync discard`, the old one is.

mod attempt;
mod classifier;
mod converge;
mod decide;
mod differences;
pub mod flags;
mod late_writes;
pub mod plan;
mod read;
mod report;
mod role;

use std::cell::Cell;

use anyhow::{Context, Result};
use common_kms::Encryption;
use common_runtime::clock::now_ms;
use common_text::UnixMs;
use etcd_sync_config::Config;
use etcd_sync_core::revision::StandbyRevision;
use etcd_sync_pair::pair::Pair;

use self::flags::RejoinOptions;
use self::plan::{Baseline, Terms};
use crate::saved::backup::Backup;
use crate::switch::Executor;

pub use self::attempt::{Attempt, OwnSteps};
pub use self::decide::{Changes, PairState};
pub use self::read::{all_runs, read_clusters};
pub use self::report::Report;

/// The configuration and the clients of one command.
pub struct Rejoin<'a> {
    pub config: &'a Config,
    pub options: &'a RejoinOptions,
    pub pair: Pair,
    pub encryption: Encryption,
    terms: Terms,
    /// When the command was called.
    started_ms: UnixMs,
    /// The result of the last walk over both clusters.
    baseline: Cell<Option<Baseline>>,
}

impl<'a> Rejoin<'a> {
    /// Creates the clients without sending a request.
    pub fn new(terms: Terms, config: &'a Config, options: &'a RejoinOptions) -> Result<Self> {
        let pair = Pair::new(config)?;
        let encryption = config.encryption()?;
        Ok(Rejoin { config, options, pair, encryption, terms, started_ms: now_ms(), baseline: Cell::new(None) })
    }

    fn executor(&self) -> Executor<'_> {
        Executor {
            command: self.terms.command,
            config: self.config,
            pair: &self.pair,
            by: &self.options.by,
            started_ms: self.started_ms,
            journal_folder: self.options.journal_folder.as_deref(),
        }
    }

    /// The destination of the saved values.
    fn backup(&self) -> Backup {
        Backup::new(self.terms.saved_by, &self.config.link, self.options.destination.clone(), self.options.in_pod)
    }

    /// The newest revision of the old cluster.
    async fn standby_revision(&self) -> Result<StandbyRevision> {
        let identity = self.pair.standby.identity().await;
        Ok(StandbyRevision(identity.with_context(|| format!("the {} cannot be read", self.terms.target))?.revision))
    }
}
