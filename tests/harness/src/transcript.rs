//! Checks the command output that the manual quotes after `<!-- transcript: NAME -->`.
//! `UPDATE_DOCS=1` rewrites it.
//!
//! Numbers and line breaks vary between runs, so the comparison ignores them.

use std::fs::OpenOptions;
use std::io::{Read, Seek, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// Columns of a terminal.
const COLUMNS: usize = 80;

/// Rows of a small terminal, excluding the prompt.
const ROWS: usize = 24;

fn examples_page() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/example-output.md")
}

/// Compares a transcript with the manual, or updates it. `substitute` replaces the test's names with the manual's.
///
/// # Errors
/// The quotation is missing or different, or a line is too wide for a terminal.
pub fn assert_matches_manual(name: &str, text: &str, substitute: impl FnOnce(&str) -> String) -> Result<()> {
    assert_fits(text)?;
    assert_matches_page(&examples_page(), name, &substitute(text))
}

/// Compares a transcript with its quotation on any page, or updates it.
///
/// # Errors
/// The quotation is missing or different.
pub fn assert_matches_page(page: &Path, name: &str, actual: &str) -> Result<()> {
    let update = std::env::var_os("UPDATE_DOCS").is_some();
    // Lock the file, because several tests may update it at once.
    let mut file = OpenOptions::new().read(true).write(update).open(page).context("open the manual")?;
    file.lock().context("lock the manual")?;
    let mut page = String::new();
    file.read_to_string(&mut page).context("read the manual")?;
    let begin = format!("<!-- transcript: {name} -->\n```\n");
    let (head, rest) = page.split_once(&begin).with_context(|| format!("the manual quotes no {name}"))?;
    let (old, tail) = rest.split_once("```\n").context("a quotation ends")?;
    if update {
        file.rewind()?;
        file.set_len(0)?;
        file.write_all(format!("{head}{begin}{}\n```\n{tail}", actual.trim_end()).as_bytes())?;
        return Ok(());
    }
    ensure!(
        words(old) == words(actual),
        "the manual quotes another {name} (UPDATE_DOCS=1 renews it):\n{old}\n--- now:\n{actual}"
    );
    Ok(())
}

/// Fails if a line is wider than a terminal. Lines of one or two words, such as a long key, are exempt.
pub fn assert_fits(text: &str) -> Result<()> {
    for line in text.lines() {
        let words = line.split_whitespace().count();
        ensure!(line.chars().count() <= COLUMNS || words <= 2, "wider than {COLUMNS} columns: {line}\n{text}");
    }
    Ok(())
}

/// Checks that a prompt can be read without scrolling.
pub fn assert_one_screen(text: &str) -> Result<()> {
    let rows = text.lines().count();
    ensure!(rows <= ROWS, "{rows} lines before the question, more than {ROWS}:\n{text}");
    assert_fits(text)
}

/// Splits a text into words, and normalizes numbers.
fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    for word in text.split_whitespace() {
        // Replace a cluster ID with a placeholder.
        let id = word.trim_end_matches([',', '.']);
        if id.len() >= 12 && id.chars().all(|character| character.is_ascii_hexdigit()) {
            words.push("#".to_owned());
            continue;
        }
        // A run ID: a timestamp and a suffix.
        let run = word
            .split_once("T")
            .is_some_and(|(day, _)| day.trim_start_matches(|c: char| !c.is_ascii_digit()).len() == 8);
        let mut normalized = String::new();
        for character in word.chars().take_while(|character| !run || *character != '-') {
            if !character.is_ascii_digit() {
                normalized.push(character);
            } else if !normalized.ends_with('#') {
                normalized.push('#');
            }
        }
        words.push(normalized);
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparison_ignores_numbers_but_not_words() {
        let same = |a: &str, b: &str| words(a) == words(b);
        assert!(same("run 20261121T210919Z-5e49 took\n  3.0 s", "run 20270101T000000Z-beef took 12.1 s"));
        assert!(same("cluster e23ac1e106d302a3,", "cluster a03975defe85f6f,"));
        assert!(!same("1 pod deleted", "1 pod restarted"));
    }

    #[test]
    fn only_unbreakable_lines_may_exceed_the_width() {
        let long = "k".repeat(100);
        assert!(assert_fits(&format!("  {long}\nJournal  {long}")).is_ok());
        assert!(assert_fits(&format!("a b {long}")).is_err());
    }
}
