//! Prints results as a table or as one JSON or YAML document, item by item.

mod document;
mod table;
mod text;

use std::io::{self, BufWriter, Write};

use anyhow::{Context, Result};
use common_runtime::stdout::Stdout;
use etcd_sync_catalog_core::decode::has_mark;
use serde::Serialize;

pub use common_text::escape;
pub use text::{note, patch, summarize, warn};

use self::document::Document;
use self::table::Table;

/// The exit code for no match, differences or a stale feed.
pub const EXIT_ATTENTION: u8 = 1;
/// The exit code for an inconclusive result.
pub const EXIT_NO_VERDICT: u8 = 2;

/// The format of a command's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Output {
    /// Text for people
    #[value(alias = "text")]
    Table,
    /// One JSON document
    Json,
    /// One YAML document
    Yaml,
}

/// The standard output of a command. After the reader has closed the pipe, it discards everything.
#[derive(Debug)]
pub struct Printer {
    format: Format,
    has_written: bool,
    has_warned: bool,
    /// `None` after the pipe was closed.
    stdout: Option<BufWriter<Stdout>>,
}

#[derive(Debug)]
enum Format {
    Table(Table),
    Document(Document),
}

impl Printer {
    /// A printer whose table has these columns.
    pub fn new(output: Output, columns: &[&str]) -> Printer {
        let format = match output {
            Output::Table => Format::Table(Table::new(columns)),
            Output::Json => Format::Document(Document::json()),
            Output::Yaml => Format::Document(Document::yaml()),
        };
        Printer { format, has_written: false, has_warned: false, stdout: Some(BufWriter::new(Stdout)) }
    }

    /// Whether the reader has closed standard output.
    pub fn is_closed(&self) -> bool {
        self.stdout.is_none()
    }

    /// Adds a row to the table, or an entry to the document's `items`.
    pub fn item(&mut self, item: &impl Serialize, cells: &[&str]) -> Result<()> {
        let text = match &mut self.format {
            Format::Table(table) => table.row(cells),
            Format::Document(document) => document.item(item)?,
        };
        self.write(&text)
    }

    /// Adds the fields of a struct to the document. A table omits them.
    pub fn fields(&mut self, fields: &impl Serialize) -> Result<()> {
        let Format::Document(document) = &mut self.format else { return Ok(()) };
        let text = document.fields(fields)?;
        self.write(&text)
    }

    /// Prints lines below the table's rows so far. A document omits them.
    pub fn lines<T: AsRef<str>>(&mut self, lines: impl IntoIterator<Item = T>) -> Result<()> {
        let Format::Table(table) = &mut self.format else { return Ok(()) };
        let mut text = table.flush();
        text.extend(lines.into_iter().map(|line| format!("{}\n", escape(line.as_ref()))));
        self.write(&text)
    }

    /// Prints closing lines, with an empty line above them if there is earlier output. A document omits them.
    pub fn footer(&mut self, lines: Vec<String>) -> Result<()> {
        self.lines::<&str>([])?;
        self.lines(self.has_written.then(String::new).into_iter().chain(lines))
    }

    /// Prints a result that has no items: in JSON for a JSON document, and otherwise in YAML.
    pub fn print_single(mut self, value: &impl Serialize) -> Result<()> {
        let text = match &self.format {
            Format::Table(_) => Document::yaml().render_standalone(value)?,
            Format::Document(document) => document.render_standalone(value)?,
        };
        self.write(&text)?;
        self.try_io(Write::flush)
    }

    /// Prints the result of a change: a sentence for people, or a document.
    pub fn print_outcome(output: Output, sentence: &str, document: &impl Serialize) -> Result<()> {
        let mut printer = Printer::new(output, &[]);
        printer.lines([sentence])?;
        if output == Output::Table { printer.finish() } else { printer.print_single(document) }
    }

    /// Ends the output.
    pub fn finish(mut self) -> Result<()> {
        let text = match &mut self.format {
            Format::Table(table) => table.flush(),
            Format::Document(document) => document.end(),
        };
        self.write(&text)?;
        self.try_io(Write::flush)
    }

    fn write(&mut self, text: &str) -> Result<()> {
        self.has_written |= !text.is_empty();
        if !self.has_warned && has_mark(text) {
            self.has_warned = true;
            warn("the output has redacted objects: their values are empty or missing, so do not apply them");
        }
        self.try_io(|stdout| stdout.write_all(text.as_bytes()))
    }

    fn try_io(&mut self, action: impl FnOnce(&mut BufWriter<Stdout>) -> io::Result<()>) -> Result<()> {
        match self.stdout.as_mut().map_or(Ok(()), action) {
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => self.stdout = None,
            result => result.context("cannot write to the standard output")?,
        }
        Ok(())
    }
}
