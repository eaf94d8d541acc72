//! Colours for the status words of reports. Reports are plain text, so the words are recognized by their position.

use std::ops::Range;

use clap::builder::styling::{AnsiColor, Style};

const GOOD: Style = AnsiColor::Green.on_default();
const WARNING: Style = AnsiColor::Yellow.on_default();
const BAD: Style = AnsiColor::Red.on_default().bold();

/// Verdicts at the start of a line. A verdict comes before any other that is a prefix of it.
const VERDICTS: &[(&str, Style)] = &[
    ("READY, BUT UNCHECKED", WARNING),
    ("READY IN PART", WARNING),
    ("READY", GOOD),
    ("NOT READY", BAD),
    ("CONSISTENT", GOOD),
    ("NOT CONSISTENT", BAD),
    ("NOT FINISHED", WARNING),
    ("PASS", GOOD),
    ("Everything passed", GOOD),
    ("LEFT TO YOU", WARNING),
    ("WARN", WARNING),
    ("WARNING", WARNING),
    ("MISSED", BAD),
    ("DESTROYED", BAD),
    ("FAIL", BAD),
    ("FAILED", BAD),
    ("REPLICATION IS PAUSED", BAD),
    ("PAUSED", BAD),
    ("STALLED", BAD),
    ("OLD", BAD),
    ("SILENT", WARNING),
    ("warn:", WARNING),
];

/// Results in a column of a table. These are ordinary words too, so they count only in the positions of [`result`].
const RESULTS: &[(&str, Style)] = &[
    ("pass", GOOD),
    ("good", GOOD),
    ("done", GOOD),
    ("warn", WARNING),
    ("warned", WARNING),
    ("fail", BAD),
    ("FAILED", BAD),
];

/// Adds colours to a report. The text itself does not change.
pub fn paint(report: &str) -> String {
    let paint_line = |line: &str| match verdict(line).or_else(|| result(line)) {
        Some((Range { start, end }, style)) => {
            format!("{}{style}{}{style:#}{}", &line[..start], &line[start..end], &line[end..])
        }
        None => line.to_owned(),
    };
    report.split_inclusive('\n').map(paint_line).collect()
}

fn verdict(line: &str) -> Option<(Range<usize>, Style)> {
    let ends_word = |rest: &str| rest.is_empty() || rest.starts_with([' ', ':', '.', ',', '\n']);
    let (word, style) = VERDICTS.iter().find(|(word, _)| line.strip_prefix(word).is_some_and(ends_word))?;
    Some((0..word.len(), *style))
}

fn result(line: &str) -> Option<(Range<usize>, Style)> {
    let indent = line.len() - line.trim_start_matches(' ').len();
    let (start, word) = match (indent, &line.split_whitespace().take(3).collect::<Vec<_>>()[..]) {
        // A finding or a name server: `pass  lag  …`.
        (0, [word, ..]) if line.strip_prefix(word).is_some_and(|rest| rest.starts_with("  ")) => (0, *word),
        // A trial of a drill: `    warn dns: …`.
        (4, [word @ ("warn" | "fail"), ..]) => (indent, *word),
        // A step of a run: `   7  promote   done   1.0 s  …`.
        (2 | 3, [number, step, word]) if number.parse::<u8>().is_ok() => {
            let after_step = line.find(step)? + step.len();
            (after_step + line[after_step..].find(&format!("{word}  "))?, *word)
        }
        _ => return None,
    };
    let (_, style) = RESULTS.iter().find(|(result, _)| *result == word)?;
    Some((start..start + word.len(), *style))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_words_are_coloured() {
        for (before, word, style, after) in [
            ("", "pass", GOOD, "  lag            caught up\n"),
            ("", "warn", WARNING, "  revisions      too low\n"),
            ("", "FAIL", BAD, "  check          1 key is missed\n"),
            ("", "FAILED", BAD, ": check.\n"),
            ("", "READY", GOOD, ". Everything passed.\n"),
            ("", "READY, BUT UNCHECKED", WARNING, ".\n"),
            ("", "NOT CONSISTENT", BAD, ""),
            ("    ", "fail", BAD, " dns: refused\n"),
            ("   7  promote              ", "done", GOOD, "         1.0 s  promoted\n"),
            ("  10  dns-switch           ", "FAILED", BAD, "       0.0 s  refused\n"),
        ] {
            let painted = paint(&format!("title\n{before}{word}{after}"));
            assert_eq!(painted, format!("title\n{before}{style}{word}{style:#}{after}"));
        }
    }

    #[test]
    fn prose_keys_and_json_are_not_coloured() {
        let json = format!("{:#}\n", serde_json::json!({"FAIL": ["FAIL", "pass  x", 1], "level": "warn"}));
        for text in ["pass --yes\n", "    pass --yes\n", "  FAIL\n", "FAILOVER of link a\n", "  1  it done so\n", &json]
        {
            assert_eq!(paint(text), text);
        }
    }
}
