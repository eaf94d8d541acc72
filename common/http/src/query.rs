//! Query parameters. An unknown one is refused, so that a typo cannot silently change a request.

use std::collections::BTreeMap;

use axum::extract::Query;
use axum::http::StatusCode;
use axum::response::Response;

/// The parameters of a request.
pub type QueryParameters = Query<BTreeMap<String, String>>;

/// A query parameter that is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    #[error("{name}: expected {expected}")]
    Invalid { name: String, expected: &'static str },
    /// The message escapes the name, which is untrusted.
    #[error("unknown parameter {name:?}; expected one of: {known}")]
    Unknown { name: String, known: &'static str },
}

impl QueryError {
    /// The error for a known parameter with an invalid value.
    pub fn invalid(name: &str, expected: &'static str) -> Self {
        QueryError::Invalid { name: name.to_owned(), expected }
    }
}

/// Takes the parameters of a request one by one.
pub struct QueryParser(BTreeMap<String, String>);

impl QueryParser {
    pub fn new(Query(parameters): QueryParameters) -> Self {
        QueryParser(parameters)
    }

    /// Takes a string parameter, which defaults to empty.
    pub fn text(&mut self, name: &str) -> String {
        self.0.remove(name).unwrap_or_default()
    }

    /// Takes a boolean parameter. `1`, `true` and an empty value mean true.
    pub fn boolean(&mut self, name: &str) -> Result<bool, QueryError> {
        match self.0.remove(name).as_deref() {
            None | Some("0" | "false") => Ok(false),
            Some("" | "1" | "true") => Ok(true),
            Some(_) => Err(QueryError::invalid(name, "1 or 0")),
        }
    }

    /// Takes a non-negative integer parameter.
    pub fn number(&mut self, name: &str) -> Result<Option<usize>, QueryError> {
        let Some(text) = self.0.remove(name) else { return Ok(None) };
        text.parse().map(Some).map_err(|_| QueryError::invalid(name, "a whole number"))
    }

    /// Rejects any remaining parameter. `known` lists the valid ones for the error.
    pub fn finish(self, known: &'static str) -> Result<(), QueryError> {
        match self.0.into_keys().next() {
            Some(name) => Err(QueryError::Unknown { name, known }),
            None => Ok(()),
        }
    }
}

/// The response to a malformed request.
pub fn bad_request(problem: &QueryError) -> Response {
    crate::response::text(StatusCode::BAD_REQUEST, format!("{problem}\n"))
}
