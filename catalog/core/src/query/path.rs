//! The parser of field paths.

use super::error::QueryError;
use super::limits::{PATH_DEPTH_MAX, check_size, check_text};
use super::model::{FieldPath, PathStep};

/// Parses a path such as `spec.containers[].image`, `.status.conditions[0].type`, `metadata.labels['a.b']` or
/// `metadata.labels."a.b"`.
pub fn parse_path(text: &str) -> Result<FieldPath, QueryError> {
    check_text("a field path", text)?;
    let steps = steps(text).map_err(|reason| QueryError::invalid("field path", text, reason))?;
    check_size("the depth of a field path", steps.len(), PATH_DEPTH_MAX)?;
    Ok(FieldPath(steps))
}

type Parsed<'a, T> = Result<(T, &'a str), &'static str>;

fn steps(text: &str) -> Result<Vec<PathStep>, &'static str> {
    let mut steps = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        match rest.strip_prefix('.') {
            Some(after_dot) => rest = after_dot,
            None if steps.is_empty() || rest.starts_with('[') => {}
            None => return Err("separate the fields with dots"),
        }
        let (step, after) = match rest.strip_prefix('[') {
            Some(inside) => bracketed(inside)?,
            None => key(rest)?,
        };
        steps.push(step);
        rest = after;
    }
    match steps.first() {
        Some(PathStep::Key(_)) => Ok(steps),
        _ => Err("start with the name of a field"),
    }
}

fn bracketed(text: &str) -> Parsed<'_, PathStep> {
    const UNCLOSED: &str = "a closing bracket is missing";
    if text.starts_with(['\'', '"']) {
        let (step, rest) = key(text)?;
        return Ok((step, rest.strip_prefix(']').ok_or(UNCLOSED)?));
    }
    let (index, rest) = text.split_once(']').ok_or(UNCLOSED)?;
    if index.is_empty() {
        return Ok((PathStep::Each, rest));
    }
    // PostgreSQL's list indexes are signed 32-bit numbers.
    let index = index.parse::<i32>().ok().and_then(|index| u32::try_from(index).ok());
    Ok((PathStep::Index(index.ok_or("brackets must be empty, or hold an index or a quoted key")?), rest))
}

fn key(text: &str) -> Parsed<'_, PathStep> {
    let (name, rest) = match text.chars().next() {
        Some(quote @ ('\'' | '"')) => text[1..].split_once(quote).ok_or("a closing quote is missing")?,
        _ => text.split_at(text.find(['.', '[', ']', '\'', '"']).unwrap_or(text.len())),
    };
    if name.is_empty() { Err("the name of a field is empty") } else { Ok((PathStep::Key(name.to_owned()), rest)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(name: &str) -> PathStep {
        PathStep::Key(name.to_owned())
    }

    #[test]
    fn field_path_parser_accepts_all_key_quoting_styles() {
        for text in ["a['b.c/d'].e", ".a[\"b.c/d\"]['e']", "a.'b.c/d'.e", "a.\"b.c/d\".e", "['a'].['b.c/d'].e"] {
            assert_eq!(parse_path(text).unwrap().0, [named("a"), named("b.c/d"), named("e")], "{text}");
        }
        assert_eq!(parse_path("a['x]\"']").unwrap().0, [named("a"), named("x]\"")]);
        assert_eq!(parse_path("a[].b[2]").unwrap().0, [named("a"), PathStep::Each, named("b"), PathStep::Index(2)]);
    }

    #[test]
    fn malformed_paths_are_refused() {
        for text in ["", ".", "a.", "a..b", "[]", "[0]", "a[b.c]", "a['b'.c]", "a['b", "a[-1]", "a]", "a'b'", "a['']"] {
            assert!(matches!(parse_path(text), Err(QueryError::Invalid(_))), "{text}");
        }
    }

    #[test]
    fn field_path_deeper_than_32_steps_is_rejected() {
        assert_eq!(parse_path(&".a".repeat(32)).unwrap().0.len(), 32);
        let error = parse_path(&".a".repeat(33)).unwrap_err();
        assert_eq!(error.to_string(), "the depth of a field path is 33, and the limit is 32");
    }
}
