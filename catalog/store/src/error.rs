//! Errors, and their translation from the driver's.

/// A failure of the database. Messages contain no password and no stored value.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The query or its cursor is invalid.
    #[error("{0}")]
    BadQuery(String),
    /// The database cannot be opened, read or written.
    #[error("{0}")]
    Unavailable(String),
}

/// A failure of a statement.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The database rejects a value. This holds only the error code, because the message can quote the value.
    Rejected(String),
    /// Any other failure.
    Other(Error),
}

pub(crate) fn unavailable(message: impl Into<String>) -> Error {
    Error::Unavailable(message.into())
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Other(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        match failure {
            Failure::Rejected(code) => unavailable(format!("the database rejected a value (error {code})")),
            Failure::Other(error) => error,
        }
    }
}

impl From<sqlx::Error> for Failure {
    fn from(error: sqlx::Error) -> Failure {
        let message = match &error {
            sqlx::Error::Database(error) => {
                let code = error.code().unwrap_or_default().into_owned();
                let cause = match error.try_downcast_ref::<sqlx::sqlite::SqliteError>() {
                    Some(_) => sqlite_cause(&code, error.message()),
                    None => postgres_cause(&code),
                };
                let message = error.message().escape_debug().to_string().replace("\\\"", "\"");
                match cause {
                    Cause::Value => return Failure::Rejected(code),
                    Cause::Full => format!(
                        "the database is full ({message}): free some space, enlarge its volume or lower --history-max-bytes"
                    ),
                    Cause::Busy => "another process has locked the database: end its transaction".to_owned(),
                    Cause::Damaged => format!(
                        "the file is damaged or is no database ({message}): check its name, or move it away to start again"
                    ),
                    Cause::Other => format!("the database reports: {message}"),
                }
            }
            sqlx::Error::Io(_) | sqlx::Error::Tls(_) => {
                format!("the database is unreachable ({error}): check that it runs, and its address and TLS settings")
            }
            sqlx::Error::PoolTimedOut => "the database is unreachable or busy: no connection became free".to_owned(),
            sqlx::Error::ColumnDecode { index, .. } => format!("column {index} of a stored row has an unexpected type"),
            _ => format!("the database failed: {error}"),
        };
        Failure::Other(Error::Unavailable(message))
    }
}

impl From<sqlx::Error> for Error {
    fn from(error: sqlx::Error) -> Error {
        Failure::from(error).into()
    }
}

enum Cause {
    Value,
    Full,
    Busy,
    Damaged,
    Other,
}

fn sqlite_cause(code: &str, message: &str) -> Cause {
    // The low byte of an extended result code is the primary one.
    match code.parse::<u32>().unwrap_or(0) & 0xff {
        1 if message.contains("JSON") => Cause::Value,
        5 => Cause::Busy,
        11 | 26 => Cause::Damaged,
        13 => Cause::Full,
        18 | 19 => Cause::Value,
        _ => Cause::Other,
    }
}

fn postgres_cause(state: &str) -> Cause {
    match state {
        "53100" => Cause::Full,
        // Data exceptions, constraints, and limits such as the size of an index entry or the depth of JSON.
        _ if ["22", "23", "54"].iter().any(|class| state.starts_with(class)) => Cause::Value,
        _ => Cause::Other,
    }
}
