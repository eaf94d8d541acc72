//! The flags of `config`.

use std::path::PathBuf;

use clap::Args;
use common_runtime::flags::some_text;

use super::TableOutput;

/// `etcd-sync config`.
#[derive(Clone, Debug, Args)]
pub struct InstalledArgs {
    /// Namespace of the standby in which the chart is installed
    #[arg(long, value_name = "NAMESPACE", default_value = "cpaas-system", value_parser = some_text)]
    pub namespace: String,

    /// Folder for config.yaml and all files that it names
    #[arg(long, value_name = "FOLDER", default_value = "/etc/etcd-sync")]
    pub folder: PathBuf,

    /// Form of the output on stdout
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,
}
