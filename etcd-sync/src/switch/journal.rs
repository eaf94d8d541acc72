//! The journal: every run in the standby's etcd, with a copy in a local file.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use common_etcd::{Error, Etcd, WriteError};
use common_runtime::clock::now_ms;
use common_runtime::retry::{self, Retryable};
use etcd_sync_core::etcd::kv::{KeyRange, KeyValue, Revision, printable};
use etcd_sync_core::etcd::request::{Compare, Op, ReadRange, Txn};
use etcd_sync_core::link::state::StateKeys;
use etcd_sync_model::journal::{Command, Run, State, Step, StepOutcome, StepRecord};
use serde_json::Value;
use tracing::warn;

use crate::output::private_file::replace;

/// The attempts to write an entry after transient errors.
const TRIES: usize = 10;
const PAUSE: Duration = Duration::from_millis(500);

/// Entries read at once.
const PAGE: i64 = 50;

/// A run and its entry in the standby's etcd. Every write compares the entry's revision, so only one of two commands
/// that resume the same run can continue.
#[derive(Debug)]
pub struct Journal {
    etcd: Etcd,
    keys: StateKeys,
    folder: Option<PathBuf>,
    pub(super) run: Run,
    mod_revision: Revision,
}

impl Journal {
    /// Reads the unfinished run, if there is one.
    pub async fn open(etcd: &Etcd, keys: &StateKeys, folder: Option<&Path>) -> Result<Option<Journal>> {
        let Some(open) = etcd.get(&keys.open_run).await.context("the journal cannot be read")?.0 else {
            return Ok(None);
        };
        let id = printable(&open.value);
        let entry = etcd.get(&keys.journal_entry(&id)).await.context("the journal cannot be read")?.0;
        let Some(entry) = entry else {
            bail!(
                "the journal entry of the unfinished run {id} was deleted. Check both clusters with `etcd-sync \
                 status`, then delete {} on the standby",
                printable(&keys.open_run)
            );
        };
        let run = Run::decode(&entry.value)?;
        let folder = folder.map(Path::to_owned);
        Ok(Some(Journal { etcd: etcd.clone(), keys: keys.clone(), folder, run, mod_revision: entry.mod_revision }))
    }

    /// Stores a new run. Fails if another run is open.
    pub async fn begin(etcd: &Etcd, keys: &StateKeys, folder: Option<&Path>, run: Run) -> Result<Journal> {
        let folder = folder.map(Path::to_owned);
        let mut journal = Journal { etcd: etcd.clone(), keys: keys.clone(), folder, run, mod_revision: 0 };
        journal.save().await?;
        Ok(journal)
    }

    /// Reads all runs, oldest first. Skips unreadable entries with a warning.
    pub async fn all(etcd: &Etcd, keys: &StateKeys) -> Result<Vec<Run>> {
        let mut runs = Vec::new();
        let (open, revision) = etcd.get(&keys.open_run).await.context("the journal cannot be read")?;
        let is_open = |run: &Run| open.as_ref().is_some_and(|open| open.value == run.id.as_bytes());
        let range = KeyRange::prefix(&keys.journal_prefix);
        let mut pages = etcd.pages(ReadRange { range, limit: PAGE, keys_only: false, revision });
        while let Some(page) = pages.next().await.context("the journal cannot be read")? {
            let read = |kv: &KeyValue| match Run::decode(&kv.value) {
                // A run that was abandoned on a full etcd keeps its entry unchanged.
                Ok(run) if run.state == State::Open && !is_open(&run) => Some(Run { state: State::Abandoned, ..run }),
                Ok(run) => Some(run),
                Err(error) => {
                    warn!(entry = printable(&kv.key), %error, "skipping a journal entry that cannot be read");
                    None
                }
            };
            runs.extend(page.kvs.iter().filter_map(read));
        }
        Ok(runs)
    }

    pub fn run(&self) -> &Run {
        &self.run
    }

    /// Changes the run and stores it. Fails if another command has changed the entry.
    pub async fn update(&mut self, change: impl FnOnce(&mut Run)) -> Result<()> {
        change(&mut self.run);
        self.save().await
    }

    pub async fn start_step(&mut self, step: Step) -> Result<()> {
        self.update(|run| run.begin(step, now_ms())).await
    }

    /// Stores [`StepRecord::note`] for the running step.
    pub async fn note(&mut self, note: Value) -> Result<()> {
        self.update(|run| run.set_note(note)).await
    }

    /// Stores the outcome of the running step, and returns its record.
    pub async fn finish_step(&mut self, outcome: StepOutcome) -> Result<StepRecord> {
        self.update(|run| run.end(outcome, now_ms())).await?;
        self.run.steps.last().cloned().context("no step was started")
    }

    pub async fn abandon(&mut self) -> Result<()> {
        match self.update(|run| run.state = State::Abandoned).await {
            Err(error) if is_out_of_space(&error) => self.close_without_space().await,
            stored => stored,
        }
    }

    /// Deletes only the key that names the open run, because a full etcd accepts nothing but deletions.
    async fn close_without_space(&self) -> Result<()> {
        let open_run = self.keys.open_run.clone();
        let is_open = Compare::Value { key: open_run.clone(), value: self.run.id.clone().into_bytes().into() };
        let txn = Txn { compares: vec![is_open], success: vec![Op::Delete { key: open_run }], failure: vec![] };
        // The compare fails if the first write, which raised the alarm, was still applied.
        self.etcd.txn(txn).await.context("the run may not have been abandoned (run the same command again)")?;
        Ok(())
    }

    async fn save(&mut self) -> Result<()> {
        self.copy();
        let key = self.keys.journal_entry(&self.run.id);
        let value = self.run.encode();
        let open_run = self.keys.open_run.clone();
        let id = self.run.id.clone().into_bytes().into();
        let mut compares = vec![Compare::ModRevision { key: key.clone(), revision: self.mod_revision }];
        compares.push(match self.mod_revision {
            0 => Compare::absent(open_run.clone()),
            _ => Compare::Value { key: open_run.clone(), value: id },
        });
        let mut success = vec![Op::Put { key: key.clone(), value: value.clone(), lease: 0 }];
        match (self.mod_revision, self.run.state) {
            (0, _) => success.push(Op::Put { key: open_run, value: self.run.id.clone().into_bytes().into(), lease: 0 }),
            (_, State::Open) => {}
            (_, State::Completed | State::Abandoned | State::Undone) => success.push(Op::Delete { key: open_run }),
        }
        let txn = Txn { compares, success, failure: vec![Op::Get { key }] };
        let reply = (|| self.etcd.txn(txn.clone()))
            .retry(retry::constant(PAUSE).with_max_times(TRIES - 1))
            .when(|failure| failure.error().is_transient() && !matches!(failure.error(), Error::NoSpace { .. }))
            .await
            .map_err(|failure| failure.error().clone())
            .context("stopped because the journal cannot be written (run the same command again to continue)")?;
        if reply.succeeded {
            self.mod_revision = reply.revision;
            return Ok(());
        }
        // An earlier attempt may have been applied after all.
        let Some(found) = reply.gets.into_iter().flatten().next().filter(|found| found.value == value) else {
            bail!(
                "stopped because another command continued run {} of this pair, or started a new run. See `etcd-sync \
                 journal`",
                self.run.id
            );
        };
        self.mod_revision = found.mod_revision;
        Ok(())
    }

    /// Writes the local copy, for the case that the standby is lost too. A failure does not stop the run.
    fn copy(&mut self) {
        let Some(folder) = &self.folder else { return };
        if let Err(error) = write_copy(folder, &self.run) {
            warn!(folder = %folder.display(), %error, "cannot write a copy of the journal (--journal-folder)");
            self.folder = None;
        }
    }
}

/// Whether etcd has refused a write because of its alarm NOSPACE.
pub fn is_out_of_space(error: &anyhow::Error) -> bool {
    let write = error.chain().find_map(|cause| cause.downcast_ref::<WriteError>());
    let cause = write.map(WriteError::error).or(error.downcast_ref());
    matches!(cause, Some(Error::NoSpace { .. }))
}

/// The ID of a new run: the time in milliseconds, then four bits of the process ID.
pub fn new_id() -> String {
    let now = SystemTime::now();
    let millis = now.duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.subsec_millis());
    let time = humantime::format_rfc3339_seconds(now).to_string().replace([':', '-'], "");
    format!("{time}-{millis:03x}{:x}", std::process::id() & 0xf)
}

pub fn copy_path(folder: &Path, run: &Run) -> PathBuf {
    folder.join(format!("{}-{}-{}.json", Command::name(run.command), run.link, run.id))
}

fn write_copy(folder: &Path, run: &Run) -> Result<()> {
    std::fs::create_dir_all(folder)?;
    let mut text = serde_json::to_string_pretty(run)?;
    text.push('\n');
    // The file is private, because it contains key names.
    Ok(replace(&copy_path(folder, run), text.as_bytes())?)
}
