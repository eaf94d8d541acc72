//! The flags of `restore`, and those that it shares with `rewind restore`.

use std::path::PathBuf;

use bytes::Bytes;
use clap::error::ErrorKind;
use clap::{Args, ValueEnum};
use common_runtime::config::ConfigError;
use common_runtime::flags::{Switch, non_empty_text};

use crate::flags::confirm::ConfirmArgs;
use crate::flags::key::key;
use crate::flags::output::{FileOrStdout, file_or_stdout, limit};
use crate::write_back::Selection;

pub const SELECTION: &str = "Selection (a key must match every flag, and one entry of each list)";

/// `etcd-sync restore`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Safety checks")]
pub struct RestoreArgs {
    /// File in which a command has saved values
    #[arg(value_name = "FILE", help_heading = "Arguments")]
    pub file: Option<PathBuf>,

    /// Restore the values saved in etcd, not a file.
    ///
    /// The synchronizer, and commands that run in a pod, save values on the standby before they remove them. A restored
    /// value is no longer kept as a saved value.
    #[arg(long, switch = false)]
    pub saved: bool,

    /// With --saved: delete all saved values.
    ///
    /// Nothing is restored.
    #[arg(long, switch = false)]
    pub discard: bool,

    /// Restore on the standby although the primary is down.
    ///
    /// Keys that exist on the primary are then restored too.
    #[arg(long, switch = false)]
    pub without_primary: bool,

    #[command(flatten)]
    pub selection: SelectionArgs,

    #[command(flatten)]
    pub shared: WriteBackArgs,
}

/// The flags of both commands that restore.
#[derive(Clone, Debug, Args)]
pub struct WriteBackArgs {
    /// Also revert objects that were edited since.
    ///
    /// Their present values are saved first.
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub revert_edits: bool,

    /// Restore or skip credentials and bindings.
    ///
    /// They may have been revoked on purpose, so --yes does not cover them. Default: ask.
    #[arg(long, value_name = "ACTION", help_heading = "Safety checks")]
    pub credentials: Option<SectionAction>,

    /// Restore or skip Jobs that would run again.
    ///
    /// --yes does not cover them. Default: ask.
    #[arg(long, value_name = "ACTION", help_heading = "Safety checks")]
    pub jobs: Option<SectionAction>,

    /// Restore or skip saved values that are no lost writes.
    ///
    /// They may be outdated, deleted on purpose, or from a test, so --yes does not cover them on a primary. Default: ask.
    #[arg(long, value_name = "ACTION", help_heading = "Safety checks")]
    pub other_values: Option<SectionAction>,

    /// Accept the values of another cluster.
    ///
    /// A snapshot's volumes and Machines are still skipped. --yes does not cover this.
    #[arg(long, switch = false, help_heading = "Safety checks", hide_short_help = true)]
    pub accept_other_cluster: bool,

    /// Continue although the other cluster cannot be read.
    ///
    /// Use it when you know that users work on the cluster that the plan names. --yes does not cover this.
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub accept_unchecked: bool,

    /// Allow an encryption key that is not in use.
    ///
    /// Use it when you have checked that the primary's API server still has the key of the earlier values.
    #[arg(long, switch = false, help_heading = "Safety checks")]
    pub allow_unproved_encryption: bool,

    /// File in which to save the replaced values.
    ///
    /// The file must not exist; `-` is stdout. Default: `etcd-sync-rewind-<link>-<time>.jsonl` in the current directory. In
    /// a pod, whose files do not last, the default is etcd (see `restore --saved`).
    #[arg(long, value_name = "FILE|-", value_parser = file_or_stdout, help_heading = "Safety checks")]
    pub backup: Option<FileOrStdout>,

    #[command(flatten)]
    pub confirm: ConfirmArgs,

    /// Number of keys to show per outcome (0: all).
    ///
    /// Default: a large plan counts its keys by kind.
    #[arg(long, value_name = "KEYS", value_parser = limit, help_heading = "Output")]
    pub limit: Option<usize>,

    /// The command runs in a pod, where files outside volumes are lost.
    #[arg(skip)]
    pub in_pod: bool,
}

/// The decision for a section of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum SectionAction {
    /// Restore these objects too.
    Restore,
    /// Restore only the other objects.
    Skip,
}

#[derive(Clone, Debug, Args)]
pub struct SelectionArgs {
    /// Only objects in these namespaces.
    ///
    /// This includes the Namespace objects themselves. Comma-separated or repeated.
    #[arg(long, value_name = "NAMESPACE,...", value_delimiter = ',', value_parser = non_empty_text, help_heading = SELECTION)]
    namespace: Vec<String>,

    /// Only objects of these kinds or resources.
    ///
    /// As in Deployment, cm, secrets or widgets.example.com. Comma-separated or repeated.
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', value_parser = non_empty_text, help_heading = SELECTION)]
    kind: Vec<String>,

    /// Only objects with these names.
    ///
    /// Comma-separated or repeated.
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = non_empty_text, help_heading = SELECTION)]
    name: Vec<String>,

    /// Only keys with this prefix.
    ///
    /// May be repeated.
    #[arg(long, value_name = "PREFIX", value_parser = key, help_heading = SELECTION)]
    below: Vec<Bytes>,
}

impl RestoreArgs {
    /// Checks that the flags name exactly one source.
    pub fn validated(mut self, in_pod: bool) -> Result<RestoreArgs, ConfigError> {
        self.shared.in_pod = in_pod;
        let unusable = |kind, problem: &str| Err(clap::Error::raw(kind, format!("{problem}\n")).into());
        match (&self.file, self.saved) {
            (_, false) if self.discard => {
                Err(ConfigError::Requires { given: "discard".into(), missing: "saved".into() })
            }
            (None, false) => unusable(ErrorKind::MissingRequiredArgument, "<FILE> or --saved is missing"),
            (Some(_), true) => {
                unusable(ErrorKind::ArgumentConflict, "<FILE> and --saved are both set: omit one of them")
            }
            _ if self.discard && !Selection::from(&self.selection).is_empty() => {
                unusable(ErrorKind::ArgumentConflict, "--discard deletes all saved values: omit the selection")
            }
            (Some(_), false) | (None, true) => Ok(self),
        }
    }
}

impl From<&SelectionArgs> for Selection {
    fn from(args: &SelectionArgs) -> Selection {
        let SelectionArgs { namespace, kind, name, below } = args.clone();
        Selection { namespaces: namespace, kinds: kind, names: name, below }
    }
}
