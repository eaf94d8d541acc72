//! Text that is safe on a terminal.

use std::io::Write;
use std::time::Duration;

use anyhow::Result;
use common_text::escape;
use serde::Serialize;
use serde_json::Value;
use similar::TextDiff;

/// Time limit for finding a minimal diff. After it, a longer diff is accepted.
const PATCH_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of field paths in a cell.
const FIELDS_MAX: usize = 3;

/// Prints a line to the standard error.
pub fn note(text: &str) {
    // A closed standard error must not change the result.
    let _ = writeln!(std::io::stderr(), "{}", escape(text));
}

/// Prints a warning to the standard error.
pub fn warn(text: &str) {
    note(&format!("warning: {text}"));
}

/// The first few of a list of fields, for a table's cell.
pub fn summarize(fields: &[String]) -> String {
    common_text::first(fields, fields.len() as u64, FIELDS_MAX)
}

/// A value as YAML.
pub(super) fn yaml(value: &impl Serialize) -> Result<String> {
    Ok(serde_saphyr::to_string(value)?)
}

/// The unified diff of two objects as YAML, each with its title. An absent object counts as empty.
pub fn patch(old: (&str, Option<&Value>), new: (&str, Option<&Value>)) -> Result<String> {
    let text = |object: Option<&Value>| object.map(yaml).transpose().map(Option::unwrap_or_default);
    let old_text = text(old.1)?;
    let new_text = text(new.1)?;
    let diff = TextDiff::configure().timeout(PATCH_TIMEOUT).diff_lines(&old_text, &new_text);
    Ok(diff.unified_diff().header(&escape(old.0), &escape(new.0)).to_string())
}
