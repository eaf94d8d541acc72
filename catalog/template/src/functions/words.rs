//! Sprig's functions for letter case and words.

use super::call::{Argument, Table, table};
use crate::budget::{self, Result};

pub const TABLE: Table = table! {
    "upper", 1..=1, |a| convert(a[0].text()?, |_, c| upper(c));
    "lower", 1..=1, |a| convert(a[0].text()?, |_, c| lower(c));
    "title", 1..=1, |a| convert(a[0].text()?, |before, c| if ends_word(before) { upper(c) } else { c });
    "untitle", 1..=1, |a| convert(a[0].text()?, |before, c| if before.is_whitespace() { lower(c) } else { c });
    "swapcase", 1..=1, |a| convert(a[0].text()?, |_, c| if c.is_uppercase() { lower(c) } else { upper(c) });
    "initials", 1..=1, |a| String::from_iter(a[0].text()?.split_whitespace().filter_map(|word| word.chars().next()));
    "snakecase", 1..=1, |a| to_delimited_lowercase(a[0].text()?, '_');
    "kebabcase", 1..=1, |a| to_delimited_lowercase(a[0].text()?, '-');
    "camelcase", 1..=1, |a| camel_case(a[0].text()?);
    "wrap", 2..=2, |a| wrap(a[0].integer()?, "", a[1].text()?, false)?;
    "wrapWith", 3..=3, |a| wrap(a[0].integer()?, a[1].text()?, a[2].text()?, true)?;
};

/// Maps each character, given the one before it.
fn convert(text: &str, map: fn(char, char) -> char) -> String {
    " ".chars().chain(text.chars()).zip(text.chars()).map(|(before, c)| map(before, c)).collect()
}

/// Converts to upper case as Go does, which never maps one character to several.
fn upper(c: char) -> char {
    let mut mapped = c.to_uppercase();
    mapped.next().filter(|_| mapped.len() == 0).unwrap_or(c)
}

fn lower(c: char) -> char {
    c.to_lowercase().next().unwrap_or(c)
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || c.is_ascii() && !c.is_ascii_alphanumeric() && c != '_'
}

fn is_separator(c: char) -> bool {
    c == '-' || c == '_' || c.is_whitespace()
}

/// Converts to lower case, with a separator between words. A number starts a word if a lower-case letter follows it.
fn to_delimited_lowercase(text: &str, separator: char) -> String {
    let mut output = String::new();
    let mut before = ' ';
    let mut word_has_number = false;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        let starts_word = if c.is_numeric() {
            !word_has_number && rest.trim_start_matches(char::is_numeric).starts_with(char::is_lowercase)
        } else {
            c.is_uppercase() && (!before.is_uppercase() || rest.starts_with(char::is_lowercase))
        };
        if starts_word && before.is_alphanumeric() {
            output.push(separator);
        }
        output.push(if is_separator(c) { separator } else { lower(c) });
        word_has_number = c.is_numeric() || word_has_number && c.is_lowercase();
        before = c;
    }
    output
}

fn camel_case(text: &str) -> String {
    let mut output = String::new();
    let mut before = ' ';
    let mut has_word = false;
    let mut is_acronym = false;
    for c in text.chars() {
        let starts_word = is_separator(before) && !is_separator(c);
        if starts_word && std::mem::replace(&mut has_word, true) {
            output.pop();
        }
        is_acronym = c.is_uppercase() && (starts_word || is_acronym);
        output.push(match c {
            _ if starts_word => upper(c),
            _ if is_acronym => lower(c),
            _ => c,
        });
        before = c;
    }
    output
}

fn wrap(width: i64, line_break: &str, text: &str, splits_words: bool) -> Result<String> {
    let width = width.max(1) as usize;
    let line_break = if line_break.is_empty() { "\n" } else { line_break };
    let mut output = String::new();
    let mut rest = text;
    while rest.len() > width {
        budget::check(output.len())?;
        if let Some(trimmed) = rest.strip_prefix(' ') {
            rest = trimmed;
            continue;
        }
        let last_space = rest.as_bytes()[..=width].iter().rposition(|&byte| byte == b' ');
        let Some(end) = last_space.or_else(|| if splits_words { Some(width) } else { rest.find(' ') }) else { break };
        let (line, next) = rest.split_at_checked(end).ok_or("a line would end inside a character")?;
        output.extend([line, line_break]);
        rest = next.strip_prefix(' ').unwrap_or(next);
    }
    Ok(output + rest)
}
