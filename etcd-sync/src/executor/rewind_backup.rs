//! Saves the values that `failover --to` and `rewind restore` replace. There can be as many as the cluster has keys.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use common_etcd::Etcd;
use etcd_sync_core::etcd::kv::KeyValue;
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_core::link::state::cluster_id_text;
use etcd_sync_inspect::saved::{exceeds_limits, save_for_run};
use etcd_sync_pair::link::pair::Pair;
use etcd_sync_pair::link::undo_log::{DEFAULT_QUOTA_BYTES, read_head};
use etcd_sync_planner::accept;
use etcd_sync_state::saved::{FORMAT, FileHeader, Location, SavedBy, file_name, run_name};
use etcd_sync_undo_log::LogKeys;

use super::saved_file::SavedFileWriter;
use crate::flags::output::BackupDestination;
use crate::output::refuse;

const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// The default of `--standby-quota-reserve`, for a leader that has not recorded its own.
const DEFAULT_RESERVE_PERCENT: u64 = 10;

/// The size of an entry's prefix and of etcd's own fields.
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// The database grows by up to this factor of the bytes written, because its pages are not full.
const GROWTH_FACTOR: u64 = 2;

#[derive(Debug, thiserror::Error)]
#[error(
    "the replaced values may not fit into etcd without using its quota reserve, and a file in this pod would be lost \
     with the pod. Pass `--backup -` and redirect stdout to a file, with `kubectl exec` but without -t"
)]
struct NoRoom;

pub struct RewindBackup<'a> {
    /// The pair whose standby gets the values if they are saved in etcd.
    pair: &'a Pair,
    link: &'a str,
    /// `None` for etcd.
    destination: Option<BackupDestination>,
    /// In RFC 3339.
    at: String,
}

impl<'a> RewindBackup<'a> {
    pub fn new(pair: &'a Pair, link: &'a str, chosen: Option<BackupDestination>, in_pod: bool) -> RewindBackup<'a> {
        let at = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let default = BackupDestination::File(PathBuf::from(file_name(SavedBy::Rewind, link, &at)));
        RewindBackup { pair, link, destination: chosen.or((!in_pod).then_some(default)), at }
    }

    pub fn file(&self) -> Option<&Path> {
        if let Some(BackupDestination::File(path)) = &self.destination { Some(path) } else { None }
    }

    /// Refuses if the values cannot be saved. `written_bytes` is the size of the values that replace them.
    pub async fn check_room(&self, values: &[&KeyValue], written_bytes: u64) -> Result<()> {
        if let Some(path) = self.file().filter(|path| path.exists()) {
            return refuse(format!("the file {} exists. Pass another --backup", path.display()));
        }
        if self.destination == Some(BackupDestination::Stdout) && std::io::stdout().is_terminal() {
            return refuse(accept::Refusal::Terminal);
        }
        if self.destination.is_some() || values.is_empty() {
            return Ok(());
        }
        let Pair { standby, keys, .. } = self.pair;
        let bytes: u64 = values.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64 + ENTRY_OVERHEAD_BYTES).sum();
        let head = read_head(standby, &LogKeys::new(keys), 0).await.context("the quota reserve cannot be read")?;
        let reserve = head.and_then(|stored| stored.head.reserve_percent).unwrap_or(DEFAULT_RESERVE_PERCENT);
        let members = standby.answering_members(STATUS_TIMEOUT).await;
        // A user without the root role may not read the size. The limits for all saved values apply then.
        let is_small = !exceeds_limits(values.iter().copied());
        ensure!(is_small || !members.is_empty(), "the size of the database cannot be read, so {NoRoom}");
        let fits = members.iter().all(|(_, member)| {
            let reported = member.db_quota_bytes.filter(|quota| *quota > 0).map(i64::unsigned_abs);
            let limit = reported.unwrap_or(DEFAULT_QUOTA_BYTES) / 100 * 100_u64.saturating_sub(reserve);
            let needed = member.db_size_bytes.unsigned_abs() + GROWTH_FACTOR * (bytes + written_bytes);
            needed <= limit || (is_small && reported.is_none())
        });
        if fits { Ok(()) } else { refuse(NoRoom) }
    }

    /// Saves values of the cluster `source`. Writes to etcd are conditional on `role`.
    pub async fn save(&self, source: &Etcd, values: &[&KeyValue], reason: Reason, role: &Compare) -> Result<Location> {
        let Some(destination) = &self.destination else {
            let run = run_name(&file_name(SavedBy::Rewind, self.link, &self.at));
            save_for_run(self.pair, role, &run, &Vec::from_iter(values.iter().map(|kv| (*kv, reason))))
                .await?
                .ensure_done()?;
            return Ok(Location::Etcd);
        };
        let identity = source.identity().await.context("the cluster whose values are saved cannot be read")?;
        let head = FileHeader {
            etcd_sync_saved_keys: FORMAT,
            what: SavedBy::Rewind,
            link: self.link.to_owned(),
            cluster: cluster_id_text(identity.cluster_id),
            revision: identity.revision,
            at: self.at.clone(),
            keys: values.len() as u64,
        };
        let (mut file, location) = match destination {
            BackupDestination::File(path) => {
                (SavedFileWriter::create(path, &head)?, Location::File(path.display().to_string()))
            }
            BackupDestination::Stdout => (SavedFileWriter::to_stdout(&head)?, Location::Stdout),
        };
        values.iter().try_for_each(|kv| file.add(kv, reason))?;
        file.finish()?;
        Ok(location)
    }
}
