//! The flags of `journal`.

use std::path::PathBuf;

use clap::Args;
use common_runtime::config::Environment;
use common_runtime::flags::Switch;
use etcd_sync_config::environment::by;

use crate::flags::output::TableOutput;
use crate::flags::procedure::journal_folder;

/// `etcd-sync journal`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Output")]
pub struct JournalArgs {
    /// The run to show; default: a list of all
    #[arg(value_name = "RUN")]
    pub run: Option<String>,

    /// Form of the output on stdout
    #[arg(short, long, value_name = "FORMAT", default_value = "table")]
    pub output: TableOutput,

    /// Give up the run that is not finished, as long as nothing was promoted: the mark on the primary is cleared
    #[arg(long, switch = false, help_heading = "Guards")]
    pub abandon: bool,

    /// Folder with the copies of the journal, as with `switchover`
    #[arg(long, value_name = "FOLDER")]
    pub journal_folder: Option<PathBuf>,
}

/// `journal`.
#[derive(Clone, Debug)]
pub struct JournalConfig {
    /// The run to show; `None`: all, in a list.
    pub run: Option<String>,
    /// Form of the output.
    pub output: TableOutput,
    /// Give up the run that is not finished.
    pub abandon: bool,
    /// Where the copies of the journal lie.
    pub journal_folder: Option<PathBuf>,
    /// Who runs it: user and host.
    pub by: String,
}

impl JournalConfig {
    pub fn new(args: JournalArgs, environment: &Environment) -> JournalConfig {
        let JournalArgs { run, output, abandon, journal_folder: folder } = args;
        let journal_folder = folder.or_else(|| journal_folder(environment));
        JournalConfig { run, output, abandon, journal_folder, by: by(environment) }
    }
}
