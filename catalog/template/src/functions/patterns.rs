//! Sprig's functions for regular expressions.

use regex::{Regex, RegexBuilder};

use super::call::{Argument, Table, table};
use crate::budget::{self, Result};

const PATTERN_BYTES_MAX: usize = 1_024;
const GROUPS_MAX: usize = 32;
const COMPILED_BYTES_MAX: usize = 256 << 10;
/// Limit on compiled regex size times text length. It bounds the time of a search, which cannot be interrupted.
const PRODUCT_MAX: usize = 1 << 28;

pub const TABLE: Table = table! {
    "regexMatch" | "mustRegexMatch", 2..=2, |a| compile(a[0].text()?, a[1].text()?)?.is_match(a[1].text()?);
    "regexFind" | "mustRegexFind", 2..=2, |a| {
        compile(a[0].text()?, a[1].text()?)?.find(a[1].text()?).map_or("", |found| found.as_str())
    };
    "regexReplaceAll" | "mustRegexReplaceAll", 3..=3, |a| replace(a[0].text()?, a[1].text()?, a[2].text()?)?;
};

fn compile(pattern: &str, text: &str) -> Result<Regex> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err("the pattern exceeds the limit of 1 KiB");
    }
    let size = COMPILED_BYTES_MAX.min(PRODUCT_MAX / text.len().max(1));
    match RegexBuilder::new(&with_ascii_classes(pattern)).size_limit(size).build() {
        Ok(regex) if regex.captures_len() > 1 + GROUPS_MAX => Err("the pattern exceeds the limit of 32 groups"),
        Ok(regex) => Ok(regex),
        Err(regex::Error::CompiledTooBig(_)) => Err("the pattern exceeds the size limit for a string of this length"),
        Err(_) => Err("the pattern is not a valid regular expression"),
    }
}

/// Adapts a regex to Go's semantics, where classes such as `\d` match only ASCII and `\<` is a literal.
fn with_ascii_classes(pattern: &str) -> String {
    let mut output = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match if c == '\\' { chars.next() } else { None } {
            Some('d') => output += "[0-9]",
            Some('D') => output += "[^0-9]",
            Some('w') => output += "[[:word:]]",
            Some('W') => output += "[[:^word:]]",
            Some('s') => output += r"[\t\n\f\r ]",
            Some('S') => output += r"[^\t\n\f\r ]",
            Some('b') => output += r"(?-u:\b)",
            Some(literal @ ('<' | '>')) => output.push(literal),
            Some(other) => output.extend([c, other]),
            None => output.push(c),
        }
    }
    output
}

fn replace(pattern: &str, text: &str, replacement: &str) -> Result<String> {
    if replacement.len() > PATTERN_BYTES_MAX {
        return Err("the replacement exceeds the limit of 1 KiB");
    }
    let mut output = String::new();
    let mut end = 0;
    let references = replacement.matches('$').count();
    for captures in compile(pattern, text)?.captures_iter(text) {
        let found = captures.get_match();
        budget::check(output.len() + references * found.len())?;
        output += &text[end..found.start()];
        captures.expand(replacement, &mut output);
        end = found.end();
    }
    Ok(output + &text[end..])
}
