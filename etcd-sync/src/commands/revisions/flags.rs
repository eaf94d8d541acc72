//! The flags of `revisions`.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::Switch;

use super::plan::Layout;
use crate::flags::output::{FileOrStdout, TableOutput, file_or_stdout};

/// `etcd-sync revisions`.
#[derive(Clone, Debug, Args)]
pub struct RevisionsArgs {
    /// Announce a restore of the standby's etcd.
    ///
    /// For the next hour, the synchronizer expects the standby's etcd to be restored with higher revisions.
    #[arg(long, switch = false)]
    pub prepare: bool,

    /// File for the script of --prepare, or - for stdout.
    ///
    /// The script raises the revisions on the standby's etcd hosts. An existing file is replaced. Default:
    /// etcd-sync/raise-revisions.sh in the state directory of the user (`$XDG_STATE_HOME` or ~/.local/state).
    #[arg(long, value_name = "FILE", value_parser = file_or_stdout)]
    pub script: Option<FileOrStdout>,

    /// How the standby's etcd runs: kubeadm, k3s, rke2 or systemd.
    ///
    /// Default: systemd if only plain keys are synchronized, otherwise the standby's distribution.
    #[arg(long, value_name = "NAME")]
    pub layout: Option<Layout>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,

    /// The default directory of the script.
    #[arg(skip)]
    pub state_folder: Option<PathBuf>,
}
