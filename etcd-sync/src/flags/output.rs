//! The format and destination of output.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use common_runtime::flags::{ValueError, non_empty_text, number};

/// Form of a table's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum TableOutput {
    /// Text for people.
    #[default]
    #[value(alias = "text")]
    Table,
    /// One JSON document.
    Json,
}

/// The flags of a command that has only an output format.
#[derive(Clone, Copy, Debug, Args)]
pub struct OutputArgs {
    /// Output format
    #[arg(short, long, value_name = "FORMAT", default_value = "table", help_heading = "Output")]
    pub output: TableOutput,
}

/// The value of a flag that names a new file, or `-`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileOrStdout {
    /// A new file.
    File(PathBuf),
    /// The standard output, which then holds nothing else.
    Stdout,
}

pub fn file_or_stdout(text: &str) -> Result<FileOrStdout, ValueError> {
    let path = non_empty_text(text)?;
    Ok(if path == "-" { FileOrStdout::Stdout } else { FileOrStdout::File(path.into()) })
}

/// Parses `--limit`, where 0 means unlimited.
pub fn limit(text: &str) -> Result<usize, ValueError> {
    let keys = number(0, u64::MAX)(text)?;
    Ok(if keys == 0 { usize::MAX } else { usize::try_from(keys).unwrap_or(usize::MAX) })
}
