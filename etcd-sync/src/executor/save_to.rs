//! The destination of values that a command saves before it deletes or replaces them.

use std::error::Error as StdError;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_inspect::saved::save_for_run;
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};
use etcd_sync_state::saved::{Location, run_name};

use super::saved_file::SavedFile;
use crate::output::refuse;

/// The destination of saved values: a file or, in a pod, etcd, because a pod's files do not last.
#[derive(Clone, Debug)]
pub struct SaveTo {
    /// The file that receives the values. In a pod, they are then moved into etcd.
    pub path: PathBuf,
    in_pod: bool,
}

impl SaveTo {
    /// `backup` is the operator's choice of file. Without it, the file is named by `default_name`.
    pub fn new(backup: Option<PathBuf>, in_pod: bool, default_name: impl FnOnce() -> String) -> SaveTo {
        SaveTo { in_pod: in_pod && backup.is_none(), path: backup.unwrap_or_else(|| default_name().into()) }
    }

    /// In a pod, moves the values of a finished file into etcd, guarded by `role`. Refuses with `no_room` if they do
    /// not fit. Returns their final location.
    pub async fn persist(
        &self,
        file: &Path,
        pair: &Pair,
        role: &Compare,
        no_room: impl StdError + Send + Sync + 'static,
    ) -> Result<Location> {
        if !self.in_pod {
            return Ok(self.location(file));
        }
        let mut values = Vec::new();
        let mut bytes = 0;
        let mut fits = true;
        SavedFile::open(file, async |kv, reason, _| {
            bytes += kv.value.len() as u64;
            fits &= (values.len() as u64) < SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX;
            values.extend(fits.then(|| (kv, reason.unwrap_or(Reason::Unknown))));
        })
        .await?;
        if !fits {
            return refuse(no_room);
        }
        let values: Vec<_> = values.iter().map(|(kv, reason)| (kv, *reason)).collect();
        save_for_run(pair, role, &run_name(&file.to_string_lossy()), &values).await?.ensure_done()?;
        std::fs::remove_file(file).with_context(|| format!("{} cannot be removed", file.display()))?;
        Ok(self.location(file))
    }

    /// Whether the values end in etcd.
    pub fn is_in_etcd(&self) -> bool {
        self.in_pod
    }

    /// The name of the final location of a file's values.
    pub fn name(&self, file: &Path) -> String {
        self.location(file).name().to_owned()
    }

    pub fn location(&self, file: &Path) -> Location {
        if self.in_pod { Location::Etcd } else { Location::File(file.display().to_string()) }
    }
}
