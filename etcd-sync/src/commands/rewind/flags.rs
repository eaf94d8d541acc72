//! The flags of `rewind`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use common_runtime::config::Environment;
use common_runtime::flags::Switch;
use etcd_sync_config::NeedsEtcd;
use etcd_sync_config::environment::service_host;

use crate::commands::restore::flags::{SELECTION, SectionAction, SelectionArgs, WriteBackArgs};
use crate::flags::other_scope::OtherScopeArgs;
use crate::flags::output::{TableOutput, limit};
use crate::write_back::moment::When;

/// `etcd-sync rewind`.
#[derive(Clone, Debug, Subcommand)]
pub enum RewindArgs {
    /// Show recent changes, or the contents of a snapshot.
    ///
    /// The undo log is in the standby, so the command works while the primary is down. A snapshot needs no server.
    List(ListArgs),
    /// Print earlier objects as YAML.
    ///
    /// They come from a snapshot, the undo log or saved values. A file needs no server.
    Show(ShowArgs),
    /// Compare earlier objects with the live primary.
    ///
    /// Lines with + are those that a restore would bring back.
    Diff(ViewArgs),
    /// Put objects back on the live primary as they were.
    ///
    /// Shows a plan and asks first. It brings back deleted objects with their UIDs, and never deletes anything. The
    /// primary's etcd user needs write permission.
    Restore(Box<RestoreArgs>),
}

impl RewindArgs {
    pub fn history(&self) -> HistoryArgs {
        match self {
            RewindArgs::List(list) => list.history,
            RewindArgs::Show(show) => show.view.source.history,
            RewindArgs::Diff(view) => view.source.history,
            RewindArgs::Restore(restore) => restore.source.history,
        }
    }
}

/// `etcd-sync rewind list`.
#[derive(Clone, Debug, Args)]
pub struct ListArgs {
    /// Only changes after this moment.
    ///
    /// A duration (30m), a local or RFC 3339 time (14:02:10), or revision:N of the primary. Default: the whole undo log.
    #[arg(long, value_name = "WHEN", help_heading = SELECTION)]
    pub since: Option<When>,

    /// Count the objects of an etcd snapshot instead
    #[arg(long, value_name = "FILE", help_heading = SELECTION)]
    pub from: Option<PathBuf>,

    #[command(flatten)]
    pub snapshot: SnapshotArgs,

    #[command(flatten)]
    pub history: HistoryArgs,

    #[command(flatten)]
    pub selection: SelectionArgs,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,

    /// Number of rows to show (0: all)
    #[arg(long, value_name = "ROWS", default_value = "40", value_parser = limit, help_heading = "Output")]
    pub limit: usize,
}

/// The earlier values that a command works on.
#[derive(Clone, Debug, Args)]
#[group(id = "RewindSourceArgs")]
pub struct SourceArgs {
    /// The moment whose objects are taken.
    ///
    /// A duration (10m), a local or RFC 3339 time (14:02:10), or revision:N of the primary. While the brake is on, the
    /// default is the objects that it counted, each with its last value. A snapshot has only revisions, which `rewind list
    /// --from` shows.
    #[arg(long, value_name = "WHEN", help_heading = SELECTION)]
    pub to: Option<When>,

    /// Only keys that changed after --to, up to this moment.
    ///
    /// The moment itself is included. Keys that changed again later are skipped and named.
    #[arg(long, value_name = "WHEN", requires = "to", help_heading = SELECTION)]
    pub until: Option<When>,

    /// Take a snapshot or saved values instead.
    ///
    /// An etcd snapshot, also compressed, in an archive, or as `-` on stdin; the data directory of a stopped etcd; a file
    /// that a command has saved; or `saved` for the values in the etcd of either cluster. Without a selection, only lost
    /// writes, reverted edits and rewound values are restored.
    #[arg(long, value_name = "FILE|saved", conflicts_with = "until", help_heading = SELECTION)]
    pub from: Option<PathBuf>,

    #[command(flatten)]
    pub snapshot: SnapshotArgs,

    #[command(flatten)]
    pub history: HistoryArgs,

    #[command(flatten)]
    pub selection: SelectionArgs,
}

/// The way in which the undo log is read.
#[derive(Clone, Copy, Debug, Args)]
pub struct HistoryArgs {
    /// Read a promoted cluster's history even if it is long.
    ///
    /// The last changes before a promotion may be only there. etcd blocks all writes while it loads its history.
    #[arg(long, switch = false, help_heading = "Safety checks", hide_short_help = true)]
    pub accept_long_history: bool,

    #[command(flatten)]
    pub other_scope: OtherScopeArgs,
}

/// The way in which a snapshot is read.
#[derive(Clone, Debug, Args)]
pub struct SnapshotArgs {
    /// EncryptionConfiguration of the snapshot's time.
    ///
    /// A restore decrypts the values with it, and encrypts them again as --encryption-config prescribes. Default: the
    /// file of --encryption-config.
    #[arg(long, value_name = "FILE", help_heading = "Snapshot")]
    pub snapshot_encryption_config: Option<PathBuf>,

    /// Read a snapshot whose checksum is wrong
    #[arg(long, switch = false, help_heading = "Snapshot", hide_short_help = true)]
    pub skip_hash_check: bool,
}

/// `etcd-sync rewind show`.
#[derive(Clone, Debug, Args)]
pub struct ShowArgs {
    #[command(flatten)]
    pub view: ViewArgs,

    /// Print objects that kubectl can apply.
    ///
    /// It implies --show-values, and omits the UIDs, the owners and the fields that the server sets. A volume gets
    /// the policy Retain.
    #[arg(long, switch = false, help_heading = "Output")]
    pub export: bool,
}

/// `etcd-sync rewind show` and `etcd-sync rewind diff`.
#[derive(Clone, Debug, Args)]
pub struct ViewArgs {
    #[command(flatten)]
    pub source: SourceArgs,

    /// Also show credentials and plain values.
    ///
    /// Without it, they are hidden, and their objects get a mark that prevents applying them.
    #[arg(long, switch = false, help_heading = "Output")]
    pub show_values: bool,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "yaml", help_heading = "Output")]
    pub output: ViewOutput,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ViewOutput {
    /// Objects as YAML.
    #[value(aliases = ["table", "text"])]
    Yaml,
    /// One JSON document.
    Json,
}

/// `etcd-sync rewind restore`.
#[derive(Clone, Debug, Args)]
#[group(id = "RewindRestoreArgs")]
pub struct RestoreArgs {
    #[command(flatten)]
    pub source: SourceArgs,

    #[command(flatten)]
    pub shared: WriteBackArgs,

    /// Restore or skip objects of unchecked versions.
    ///
    /// No live object and no CRD shows that the API servers can decode them. --yes does not cover them. Default: ask.
    #[arg(long, value_name = "ACTION", help_heading = "Safety checks", hide_short_help = true)]
    pub unproved_versions: Option<SectionAction>,

    /// Also restore another cluster's volumes and Machines.
    ///
    /// Use it only if the snapshot's cluster is gone for good. Otherwise two clusters would control them. The volumes get
    /// the policy Retain.
    #[arg(long, switch = false, help_heading = "Safety checks", hide_short_help = true)]
    pub other_cluster_gone: bool,
}

impl SourceArgs {
    /// The file that `--from` names. A file with the name `saved` is `./saved`.
    pub fn file(&self) -> Option<&Path> {
        self.from.as_deref().filter(|from| from.as_os_str() != "saved")
    }
}

impl RewindArgs {
    /// The clusters whose endpoints must be given.
    pub fn needs(&self) -> NeedsEtcd {
        let live = |source: &SourceArgs| NeedsEtcd { primary: true, standby: source.file().is_none() };
        match self {
            RewindArgs::List(list) => NeedsEtcd { primary: false, standby: list.from.is_none() },
            RewindArgs::Show(show) if show.view.source.file().is_some() => NeedsEtcd { primary: false, standby: false },
            RewindArgs::Show(ShowArgs { view, .. }) | RewindArgs::Diff(view) => live(&view.source),
            RewindArgs::Restore(restore) => live(&restore.source),
        }
    }

    /// Whether the command reads only a file.
    pub fn is_offline(&self) -> bool {
        matches!(self.needs(), NeedsEtcd { primary: false, standby: false })
    }

    pub fn output(&self) -> TableOutput {
        match self {
            RewindArgs::List(list) => list.output,
            RewindArgs::Show(ShowArgs { view, .. }) | RewindArgs::Diff(view) if view.output == ViewOutput::Json => {
                TableOutput::Json
            }
            RewindArgs::Show(_) | RewindArgs::Diff(_) => TableOutput::Table,
            RewindArgs::Restore(restore) => restore.shared.confirm.output,
        }
    }

    pub fn with_environment(mut self, environment: &Environment) -> Self {
        if let RewindArgs::Restore(restore) = &mut self {
            restore.shared.in_pod = service_host(environment).is_some();
        }
        self
    }
}
