//! Parses hand-written YAML files, with hints for common mistakes.

use serde::de::DeserializeOwned;
use serde_saphyr::{Error, UserMessageFormatter};

/// Maximum number of values in a text, with aliases expanded.
pub const VALUES_MAX: usize = 250_000;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum YamlError {
    #[error("it has several YAML documents: remove the line `---` between them")]
    SeveralDocuments,
    #[error("it has more than 64 levels, 250,000 values or too many aliases: check that this is the right file")]
    TooComplex,
    /// Invalid syntax, or an unexpected value.
    #[error("{problem}")]
    Invalid {
        /// Line and column, counted from 1; 0 if unknown.
        place: (u64, u64),
        /// The cause. It may quote the file, so do not show it for a file with secrets.
        problem: String,
    },
}

/// Parses the only document of a text; `None` if there is none. Empty documents, as after a final `---`, are ignored.
///
/// ```
/// assert_eq!(common_text::yaml::parse::<Vec<u8>>("---\n[1, 2]\n---\n"), Ok(Some(vec![1, 2])));
/// ```
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<Option<T>, YamlError> {
    let budget = serde_saphyr::budget! { max_nodes: VALUES_MAX };
    // Templates often quote every value, as in `port: "5432"`.
    let options = serde_saphyr::options! { budget: budget, coerce_quoted_scalars: true };
    let documents: Vec<Option<T>> = serde_saphyr::from_multiple_with_options(text, options)
        .map_err(|error| convert(error.without_snippet(), text))?;
    let mut documents = documents.into_iter().flatten();
    match (documents.next(), documents.next()) {
        (only, None) => Ok(only),
        _ => Err(YamlError::SeveralDocuments),
    }
}

fn convert(error: &Error, text: &str) -> YamlError {
    let mut problem = error.render_with_formatter(&UserMessageFormatter);
    match error {
        Error::Budget { .. } => return YamlError::TooComplex,
        Error::DuplicateMappingKey { .. } => problem += ": keep one of the two",
        Error::NullIntoString { .. } => problem += ": write a value after the key, or remove the line",
        _ => {}
    }
    // Text copied from web pages often has non-breaking spaces, which editors show as normal ones.
    if let Some(index) = text.lines().position(|line| line.contains('\u{a0}')) {
        problem += &format!("; line {} has a non-breaking space: replace it with a normal one", index + 1);
    }
    YamlError::Invalid { place: error.location().map_or((0, 0), |at| (at.line(), at.column())), problem }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn too_many_values_are_refused() {
        assert_eq!(parse::<Vec<u8>>(&"- 1\n".repeat(VALUES_MAX)), Err(YamlError::TooComplex));
    }

    #[test]
    fn numbers_and_booleans_may_be_quoted() {
        assert_eq!(parse("['5432', \"true\"]"), Ok(Some((5432, true))));
    }

    #[test]
    fn errors_explain_non_breaking_spaces_and_missing_values() {
        for (text, hint) in [
            ("a: b\nc:\u{a0}d\ne: f\n", "line 2 has a non-breaking space"),
            ("a: b\nc:\n", "write a value after the key"),
        ] {
            let problem = parse::<BTreeMap<String, String>>(text).unwrap_err().to_string();
            assert!(problem.contains(hint), "{problem}");
        }
    }
}
