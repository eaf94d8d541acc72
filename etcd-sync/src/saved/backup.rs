//! The one destination of the values that a command saves before it deletes or replaces them: a file, stdout or, in a
//! pod, etcd, because a pod's files do not last.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};
use common_etcd::Etcd;
use etcd_sync_core::etcd::cluster_id::ClusterId;
use etcd_sync_core::etcd::kv::{KeyValue, Revision};
use etcd_sync_core::etcd::request::Compare;
use etcd_sync_core::link::saved::Reason;
use etcd_sync_model::saved::{FORMAT, FileHeader, Location, SavedBy, file_name, run_name};
use etcd_sync_pair::cluster::space::{NEGLIGIBLE_GROWTH_BYTES, SpaceEstimate, growth_by};
use etcd_sync_pair::pair::Pair;
use etcd_sync_pair::saved::write::{SaveError, exceeds_limits, save_for_run, space_for_saving};

use super::file::{SavedFileWriter, read_saved_file};
use crate::flags::output::FileOrStdout;
use crate::output::text::paragraph;
use crate::output::{announce_values_on_stdout, refuse};

/// The maximum number of files from interrupted attempts.
const FILES_MAX: u32 = 99;

/// The most keys and values that move from a file into etcd, because they pass through memory.
const MOVED_BYTES_MAX: usize = 64 << 20;

/// The reason why values cannot be saved. The text is the flag that chooses their file.
#[derive(Debug, thiserror::Error)]
enum BackupRefusal {
    #[error("there are too many values to save in etcd, and {}", leave_the_pod(.0))]
    TooMany(&'static str),
    #[error("the replaced values may not fit into etcd without using its quota reserve, and {}", leave_the_pod(.0))]
    NoRoom(&'static str),
    /// The values may contain secrets.
    #[error("`{0} -` would show the saved values on the terminal: redirect stdout to a file")]
    Terminal(&'static str),
    #[error("the file {} exists. Pass another {}", .1.display(), .0)]
    FileExists(&'static str, PathBuf),
    #[error(
        "values that clients write during this command are saved in the working directory, where no file can be \
         created ({0}). Run the command in a writable directory"
    )]
    NoLaterFile(std::io::Error),
}

fn leave_the_pod(flag: &str) -> String {
    format!(
        "a file in this pod would be lost with the pod. Pass `{flag} -` and redirect stdout to a file, with `kubectl exec` \
         but without -t. Or pass {flag} FILE on a persistent volume"
    )
}

/// The destination of one run of a command.
#[derive(Clone, Debug)]
pub struct Backup {
    what: SavedBy,
    link: String,
    /// The time of saving, in RFC 3339.
    at: String,
    medium: Medium,
    /// The chosen or the default file. Values for etcd pass through it, unless they are in memory.
    path: PathBuf,
    in_pod: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Medium {
    File,
    Stdout,
    Etcd,
}

impl Backup {
    /// `chosen` is the value of `--backup` or `--save-to`.
    pub fn new(what: SavedBy, link: &str, chosen: Option<FileOrStdout>, in_pod: bool) -> Backup {
        let at = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
        let default_path = PathBuf::from(file_name(what, link, &at));
        let (medium, path) = match chosen {
            Some(FileOrStdout::File(path)) => (Medium::File, path),
            Some(FileOrStdout::Stdout) => (Medium::Stdout, default_path),
            None => (Medium::default_for(in_pod), default_path),
        };
        Backup { what, link: link.to_owned(), at, medium, path, in_pod }
    }

    fn flag(&self) -> &'static str {
        if self.what == SavedBy::Discard { "--save-to" } else { "--backup" }
    }

    /// Refuses to write values to a terminal.
    pub fn check_terminal(&self) -> Result<()> {
        let is_shown = self.medium == Medium::Stdout && std::io::stdout().is_terminal();
        if is_shown { refuse(BackupRefusal::Terminal(self.flag())) } else { Ok(()) }
    }

    /// The space that the values need in etcd. `None` if they go elsewhere, or their [`growth_by`] is negligible.
    pub async fn estimate_space(&self, pair: &Pair, growth: u64) -> Result<Option<SpaceEstimate>> {
        if self.medium != Medium::Etcd || growth <= NEGLIGIBLE_GROWTH_BYTES {
            return Ok(None);
        }
        Ok(Some(space_for_saving(pair).await?.estimate(growth).await))
    }

    pub fn space_text(estimate: Option<&SpaceEstimate>) -> String {
        estimate.map(|estimate| paragraph(&format!("Saving the values {}.", estimate.summary()))).unwrap_or_default()
    }

    /// Refuses values that do not fit.
    pub fn check_space(&self, estimate: Option<&SpaceEstimate>) -> Result<()> {
        estimate.map_or(Ok(()), SpaceEstimate::check).or_else(|_| refuse(BackupRefusal::NoRoom(self.flag())))
    }

    /// The final place of the values.
    pub fn location(&self) -> Location {
        match self.medium {
            Medium::File => Location::File(self.path.display().to_string()),
            Medium::Stdout => Location::Stdout,
            Medium::Etcd => Location::Etcd,
        }
    }

    /// The file, if the values stay in one.
    pub fn file(&self) -> Option<&Path> {
        (self.medium == Medium::File).then_some(&self.path)
    }

    /// Appends a number to the file's name if an interrupted attempt has left that file.
    pub fn with_unused_file(self) -> Backup {
        let numbered = (2..=FILES_MAX).map(|number| self.path_with(&format!(".{number}")));
        let unused = std::iter::once(self.path.clone()).chain(numbered).find(|path| !path.exists());
        Backup { path: unused.unwrap_or(self.path), ..self }
    }

    /// The destination of values that are saved after these: the first free name of `FILE.later`, `FILE.later2` and so
    /// on. Stdout has room for one file, so it is followed by the default destination.
    pub fn for_later_values(&self) -> Result<Backup> {
        let suffixes =
            std::iter::once(".later".to_owned()).chain((2..=FILES_MAX).map(|number| format!(".later{number}")));
        let path = suffixes.map(|suffix| self.path_with(&suffix)).find(|path| !path.exists());
        let path =
            path.with_context(|| format!("{FILES_MAX} files named {}.later* already exist", self.path.display()))?;
        let medium = if self.medium == Medium::Stdout { Medium::default_for(self.in_pod) } else { self.medium };
        Ok(Backup { medium, path, ..self.clone() })
    }

    /// Refuses if the values go to stdout, and later ones could not be saved. A file proves that by its own creation.
    pub fn check_later_values(&self) -> Result<()> {
        if self.medium != Medium::Stdout {
            return Ok(());
        }
        let path = self.for_later_values()?.path;
        let probe = std::fs::File::create_new(&path).and_then(|_| std::fs::remove_file(&path));
        probe.or_else(|error| refuse(BackupRefusal::NoLaterFile(error)))
    }

    /// Starts to save about `keys` values that `cluster` has at `revision` or later.
    pub fn begin(&self, cluster: ClusterId, revision: Revision, keys: u64) -> Result<SavedFileWriter> {
        let head = FileHeader {
            etcd_sync_saved_keys: FORMAT,
            what: self.what,
            link: self.link.clone(),
            cluster: cluster.to_owned(),
            revision,
            at: self.at.clone(),
            keys,
        };
        match self.medium {
            Medium::Stdout => SavedFileWriter::to_stdout(&head),
            Medium::File | Medium::Etcd => SavedFileWriter::create(&self.path, &head),
        }
    }

    /// Like [`Backup::begin`], at the current revision of `source`.
    pub async fn begin_for(&self, source: &Etcd, keys: u64) -> Result<SavedFileWriter> {
        let identity = source.identity().await.context("the cluster whose values are saved cannot be read")?;
        self.begin(identity.cluster_id, identity.revision, keys)
    }

    /// Completes the backup, and returns its place, or `None` if it has no value. Writes to the standby of `pair` are
    /// conditional on `role`.
    pub async fn finish(&self, writer: SavedFileWriter, pair: &Pair, role: &Compare) -> Result<Option<Location>> {
        let is_empty = writer.keys() == 0;
        // An unfinished file removes itself, but stdout must get its last line.
        if !is_empty || self.medium == Medium::Stdout {
            writer.finish()?;
        }
        if is_empty {
            return Ok(None);
        }
        self.store(pair, role).await.map(Some)
    }

    /// Moves the values of a finished file to their final place, and returns it.
    pub async fn store(&self, pair: &Pair, role: &Compare) -> Result<Location> {
        match self.medium {
            Medium::File => {}
            Medium::Stdout => announce_values_on_stdout(),
            Medium::Etcd => self.move_into_etcd(pair, role).await?,
        }
        Ok(self.location())
    }

    /// The place of values that [`Backup::store`] has failed to move.
    pub fn unstored_location(&self) -> Location {
        Location::File(self.path.display().to_string())
    }

    /// Refuses if [`Backup::save_all`] could not save the values. There can be as many as the cluster has keys, so etcd
    /// limits them by its quota. `other_growth` is the space that the rest of the command needs.
    pub async fn check_room(&self, pair: &Pair, values: &[&KeyValue], other_growth: u64) -> Result<()> {
        if let Some(path) = self.file().filter(|path| path.exists()) {
            return refuse(BackupRefusal::FileExists(self.flag(), path.to_owned()));
        }
        self.check_terminal()?;
        let growth = if values.is_empty() { 0 } else { growth_by(values.iter().copied()) + other_growth };
        let Some(estimate) = self.estimate_space(pair, growth).await? else { return Ok(()) };
        // A user without the root role may not read the size. The limits for all saved values apply then.
        let is_limited = estimate.database.is_some() || !exceeds_limits(values.iter().copied());
        let fits = is_limited && estimate.check().is_ok();
        if fits { Ok(()) } else { refuse(BackupRefusal::NoRoom(self.flag())) }
    }

    /// Saves values of the cluster `source` that have passed [`Backup::check_room`].
    pub async fn save_all(
        &self,
        pair: &Pair,
        source: &Etcd,
        values: &[(&KeyValue, Reason)],
        role: &Compare,
    ) -> Result<Location> {
        if self.medium == Medium::Etcd {
            self.save_in_etcd(pair, role, values).await?;
            return Ok(Location::Etcd);
        }
        let mut writer = self.begin_for(source, values.len() as u64).await?;
        values.iter().try_for_each(|(kv, reason)| writer.add(kv, *reason))?;
        writer.finish()?;
        self.store(pair, role).await
    }

    async fn move_into_etcd(&self, pair: &Pair, role: &Compare) -> Result<()> {
        let mut values = Vec::new();
        let mut bytes = 0;
        read_saved_file(&self.path, |kv, reason, _| {
            bytes += kv.key.len() + kv.value.len();
            values.extend((bytes <= MOVED_BYTES_MAX).then(|| (kv, reason.unwrap_or(Reason::Unknown))));
        })?;
        if bytes > MOVED_BYTES_MAX {
            return refuse(BackupRefusal::TooMany(self.flag()));
        }
        self.save_in_etcd(pair, role, &Vec::from_iter(values.iter().map(|(kv, reason)| (kv, *reason)))).await?;
        std::fs::remove_file(&self.path).with_context(|| format!("{} cannot be removed", self.path.display()))
    }

    async fn save_in_etcd(&self, pair: &Pair, role: &Compare, values: &[(&KeyValue, Reason)]) -> Result<()> {
        match save_for_run(pair, role, &run_name(&self.path.to_string_lossy()), values).await {
            Err(SaveError::NoSpace(_)) => refuse(BackupRefusal::NoRoom(self.flag())),
            saved => Ok(saved?),
        }
    }

    fn path_with(&self, suffix: &str) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        name.push(suffix);
        name.into()
    }
}

impl Medium {
    fn default_for(in_pod: bool) -> Medium {
        if in_pod { Medium::Etcd } else { Medium::File }
    }
}
