//! The flags of `journal`.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::Switch;

use crate::flags::output::TableOutput;

/// `etcd-sync journal`.
#[derive(Clone, Debug, Args)]
pub struct JournalArgs {
    /// Run to show (default: list all runs)
    #[arg(value_name = "RUN")]
    pub run: Option<String>,

    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,

    /// Abandon the unfinished run.
    ///
    /// Before the promotion, this clears the demotion mark on the primary. It does not undo a promotion.
    #[arg(long, switch = false)]
    pub abandon: bool,

    /// Directory for a copy of the journal.
    ///
    /// Default: etcd-sync in the state directory of the user (`$XDG_STATE_HOME` or ~/.local/state).
    #[arg(long, value_name = "FOLDER")]
    pub journal_folder: Option<PathBuf>,

    /// The user and host that run the command.
    #[arg(skip)]
    pub by: String,
}
