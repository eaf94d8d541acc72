//! Prints the output of a command in the requested format. No other code depends on that format.

use std::io::Write;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Result, anyhow};
use common_runtime::stdout::print;
use common_text::style::Palette;
use etcd_sync_model::situation::AdviceReport;
use serde_json::{Value, json};

use super::text::paragraph;
use super::{CommandOutcome, CommandReport, Ending, Refused};
use crate::flags::output::TableOutput;

static INSTALLED: OnceLock<Reporter> = OnceLock::new();
static HAS_PRINTED_DOCUMENT: AtomicBool = AtomicBool::new(false);
static HAS_PRINTED_VALUES: AtomicBool = AtomicBool::new(false);

/// A second run with the same redirection would empty the file, and not save the values again.
const VALUES_ON_STDOUT: &str = "The saved values are on stdout. Redirect any further run to another file.\n";

/// The format and the destination of a command's output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reporter {
    pub format: TableOutput,
    /// Stdout carries data, as with `--backup -`, so all other output goes to stderr.
    pub streams_data: bool,
}

impl Reporter {
    /// Makes this the reporter of the process, which runs only one command.
    pub fn install(self) -> Reporter {
        *INSTALLED.get_or_init(|| self)
    }

    pub(super) fn installed() -> Reporter {
        INSTALLED.get().copied().unwrap_or_default()
    }

    pub(super) fn is_json(self) -> bool {
        self.format == TableOutput::Json
    }

    /// Prints a command's ending, with the `advice` that follows a refusal or an error.
    ///
    /// # Errors
    /// The command's own error, for the program to print on stderr.
    pub async fn finish(
        self,
        ending: Ending,
        advice: impl Future<Output = Option<AdviceReport>>,
    ) -> Result<CommandOutcome> {
        let is_refused = ending.refusal().is_some();
        let Ending { report, result } = ending;
        let error = result.as_ref().err();
        // A document on stderr has the reason, and must not be mixed with text.
        let explains_on_stderr = !(self.is_json() && self.streams_data);
        if let Some(report) = report.as_ref().filter(|_| !self.is_json()) {
            self.write(&report.text());
        }
        if HAS_PRINTED_VALUES.load(Ordering::Relaxed) && !matches!(result, Ok(CommandOutcome::Success)) {
            show(VALUES_ON_STDOUT);
        }
        // Print the refusal first, because the advice can take seconds if a cluster is down.
        if let Some(refused) = error.and_then(|error| error.downcast_ref::<Refused>()).filter(|_| explains_on_stderr) {
            remark(&format!("etcd-sync: {}\n", refused.text()));
        }
        let advice = advice.await;
        if self.is_json() {
            self.write_document(&document(report.as_deref(), error, advice.as_ref()));
        }
        if is_refused {
            if let Some(advice) = advice.filter(|_| explains_on_stderr) {
                remark(&format!("\n{}", advice.text()));
            }
            return Ok(CommandOutcome::Differences);
        }
        match (result, advice) {
            (Err(_), _) if !explains_on_stderr => Ok(CommandOutcome::Failed),
            (Err(error), Some(advice)) => Err(anyhow!("{error:#}\n\n{}", advice.text().trim_end())),
            (result, _) => result,
        }
    }

    /// Prints the JSON document of a command that could not start. Does nothing if a document was printed.
    pub fn fail_to_start(self, error: &str) {
        if self.is_json() {
            self.write_document(&format!("{:#}", json!({ "error": error })));
        }
    }

    fn write_document(self, document: &str) {
        if !HAS_PRINTED_DOCUMENT.swap(true, Ordering::Relaxed) {
            self.write(&format!("{}\n", common_text::escape_json(document)));
        }
    }

    fn write(self, text: &str) {
        if self.streams_data { remark(text) } else { print(text) }
    }
}

/// Encodes a report, with the reason and the advice if the command refused or failed.
fn document(
    report: Option<&dyn CommandReport>,
    error: Option<&anyhow::Error>,
    advice: Option<&AdviceReport>,
) -> String {
    let Some(error) = error else { return report.map_or_else(|| "{}".to_owned(), CommandReport::encoded_json) };
    let mut document = report.map(CommandReport::json).filter(Value::is_object).unwrap_or_else(|| json!({}));
    match error.downcast_ref::<Refused>() {
        Some(refused) => document["refused"] = json!(refused.to_string()),
        None => document["error"] = json!(format!("{error:#}")),
    }
    if let Some(advice) = advice {
        document["situation"] = json!(advice);
    }
    format!("{document:#}")
}

/// Prints a plan or progress at once. JSON output omits it, so the command's report must have the same facts.
pub fn show(text: &str) {
    let reporter = Reporter::installed();
    if !reporter.is_json() {
        reporter.write(text);
    }
}

/// Like [`show`], for words that must be wrapped.
pub fn show_paragraph(words: &str) {
    show(&paragraph(words));
}

/// Says that stdout has the only copy of saved values. A command that does not succeed says so again at its end.
pub fn announce_values_on_stdout() {
    HAS_PRINTED_VALUES.store(true, Ordering::Relaxed);
    show(VALUES_ON_STDOUT);
}

/// Prints what the operator must do before the command can continue. With JSON output, it goes to stderr.
pub fn instruct(text: &str) {
    let reporter = Reporter::installed();
    if reporter.is_json() { remark(text) } else { reporter.write(text) }
}

/// The palette for reports on stdout.
pub fn palette() -> Palette {
    if common_runtime::color::is_enabled(&std::io::stdout()) { Palette::COLORED } else { Palette::PLAIN }
}

/// Prints a note on stderr, for a command whose stdout other programs read.
pub fn remark(text: &str) {
    // A failure cannot be reported anywhere, and must not interrupt the command.
    let _ = common_runtime::countdown::while_hidden(|| std::io::stderr().write_all(text.as_bytes()));
}
