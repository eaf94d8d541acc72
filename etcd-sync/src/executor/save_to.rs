//! Where values are saved that a command is about to take away.

use std::error::Error as StdError;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_facts::saved::{Kept, keep};
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};
use etcd_sync_store::link::pair::Pair;

use super::saved_file::Saved;
use crate::output::refuse;

/// Where a command saves what it is about to take away: in a file, or, where files do not last, on the cluster itself.
#[derive(Clone, Debug)]
pub struct SaveTo {
    /// The file that is written first in any case.
    pub path: PathBuf,
    in_pod: bool,
}

impl SaveTo {
    /// `backup` is what the operator asked for, `named` the name of a file that nobody has named.
    pub fn new(backup: Option<PathBuf>, in_pod: bool, named: impl FnOnce() -> String) -> SaveTo {
        SaveTo { in_pod: in_pod && backup.is_none(), path: backup.unwrap_or_else(|| named().into()) }
    }

    /// Carries the values of a finished file to where they last, and names the place. `role` must hold on the cluster.
    ///
    /// # Errors
    /// The file cannot be read, the cluster cannot be written, or its role has changed. `no_room` when it does not take so many values.
    pub async fn settle(
        &self,
        file: &Path,
        pair: &Pair,
        role: &Compare,
        no_room: impl StdError + Send + Sync + 'static,
    ) -> Result<String> {
        if !self.in_pod {
            return Ok(self.name(file));
        }
        let (mut values, mut bytes) = (Vec::new(), 0);
        Saved::open(file, async |kv, _| {
            // The first one beyond a limit comes too: by it `keep` knows that there are too many.
            if values.len() as u64 <= SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX {
                bytes += kv.value.len() as u64;
                values.push(kv);
            }
        })
        .await?;
        match keep(pair, role, &values.iter().collect::<Vec<_>>()).await? {
            Kept::Done => {}
            Kept::TooMany => return refuse(no_room),
            Kept::Changed => {
                bail!("another client changed this cluster's role, so this command changed nothing")
            }
        }
        std::fs::remove_file(file).with_context(|| format!("{} cannot be removed", file.display()))?;
        Ok(self.name(file))
    }

    /// Names a file that was settled.
    pub fn name(&self, file: &Path) -> String {
        match self.in_pod {
            true => etcd_sync_planner::saved::IN_ETCD.to_owned(),
            false => file.display().to_string(),
        }
    }
}
