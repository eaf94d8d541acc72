//! The destination of values that a command saves before it deletes or replaces them.

use std::error::Error as StdError;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result, bail};
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::fence::is_standby;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::cluster_id_text;
use etcd_sync_facts::saved::{SaveOutcome, save_for_run};
use etcd_sync_planner::saved::{FORMAT, FileHeader, Location, SavedBy, file_name, run_name};
use etcd_sync_session::{SAVED_BYTES_MAX, SAVED_KEYS_MAX};
use etcd_sync_store::link::pair::Pair;

use super::saved_file::{SavedFile, SavedFileWriter};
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

    /// The destination for the values that a rewind removes.
    pub fn for_rewind(backup: Option<PathBuf>, in_pod: bool, link: &str) -> SaveTo {
        let now = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        SaveTo::new(backup, in_pod, || file_name(SavedBy::Rewind, link, &now))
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
        self.persist_with_reasons(file, pair, role, no_room, |_| None).await
    }

    /// Like [`SaveTo::persist`]. `reason` returns the reason for a key, if it is not the command's usual one.
    pub async fn persist_with_reasons(
        &self,
        file: &Path,
        pair: &Pair,
        role: &Compare,
        no_room: impl StdError + Send + Sync + 'static,
        reason: impl Fn(&[u8]) -> Option<Reason>,
    ) -> Result<Location> {
        if !self.in_pod {
            return Ok(self.location(file));
        }
        let (mut values, mut bytes) = (Vec::new(), 0);
        let (_, head) = SavedFile::open(file, async |kv, _| {
            // Include the first value beyond a limit, so that `save_for_run` detects the overflow.
            if values.len() as u64 <= SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX {
                bytes += kv.value.len() as u64;
                values.push(kv);
            }
        })
        .await?;
        let values: Vec<_> = values.iter().map(|kv| (kv, reason(&kv.key).unwrap_or(head.what.reason()))).collect();
        match save_for_run(pair, role, &run_name(&file.to_string_lossy()), &values).await? {
            SaveOutcome::Done => {}
            SaveOutcome::TooMany => return refuse(no_room),
            SaveOutcome::RoleChanged => {
                bail!("another client changed this cluster's role, so this command changed nothing")
            }
        }
        std::fs::remove_file(file).with_context(|| format!("{} cannot be removed", file.display()))?;
        Ok(self.location(file))
    }

    /// Whether the values end in etcd.
    pub fn is_in_etcd(&self) -> bool {
        self.in_pod
    }

    /// Whether values of this number and size can be saved. Only etcd has a limit.
    pub fn has_room_for(&self, keys: u64, bytes: u64) -> bool {
        !self.in_pod || (keys <= SAVED_KEYS_MAX && bytes <= SAVED_BYTES_MAX)
    }

    /// Writes values from the cluster `source` to the file, and then [persists](SaveTo::persist) them.
    pub async fn save(
        &self,
        (what, link, source): (SavedBy, &str, &Etcd),
        values: &[&KeyValue],
        pair: &Pair,
        no_room: impl StdError + Send + Sync + 'static,
    ) -> Result<Location> {
        let identity = source.identity().await.context("the cluster whose values are saved cannot be read")?;
        let head = FileHeader {
            etcd_sync_saved_keys: FORMAT,
            what,
            link: link.to_owned(),
            cluster: cluster_id_text(identity.cluster_id),
            revision: identity.revision,
            at: humantime::format_rfc3339_millis(SystemTime::now()).to_string(),
            keys: values.len() as u64,
        };
        let mut file = SavedFileWriter::create(&self.path, &head)?;
        values.iter().try_for_each(|kv| file.add(kv))?;
        file.finish()?;
        self.persist(&self.path, pair, &is_standby(&pair.keys), no_room).await
    }

    /// The name of the final location of a file's values.
    pub fn name(&self, file: &Path) -> String {
        self.location(file).name().to_owned()
    }

    pub fn location(&self, file: &Path) -> Location {
        if self.in_pod { Location::Etcd } else { Location::File(file.display().to_string()) }
    }
}
