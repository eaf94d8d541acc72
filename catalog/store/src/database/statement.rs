//! The parameters and the results of statements.

use std::borrow::Cow;

use sqlx::sqlite::{SqliteArguments, SqliteRow};
use sqlx::{Arguments, Decode, Row, Sqlite, Type};
use tokio_postgres::types::FromSqlOwned;

use crate::error::{Error, unexpected_type};

/// A database system, with its dialect of SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Sqlite,
    Postgres,
}

/// The value of a parameter. PostgreSQL needs a type even for a null.
#[derive(Clone)]
pub(crate) enum Value<'a> {
    Boolean(Option<bool>),
    Integer(Option<i64>),
    Text(Option<Cow<'a, str>>),
    Integers(Vec<i64>),
    Texts(Vec<Cow<'a, str>>),
}

/// The parameters of a statement that is being built.
#[derive(Clone)]
pub(crate) struct Parameters<'a> {
    pub engine: Engine,
    pub values: Vec<Value<'a>>,
}

/// A row of a result.
pub(crate) enum Record {
    Sqlite(SqliteRow),
    Postgres(tokio_postgres::Row),
}

impl Engine {
    /// Builds the SQL condition that `expression` is in the list parameter `list`.
    pub fn is_in(self, expression: &str, list: &str) -> String {
        match self {
            Engine::Sqlite => format!("{expression} IN (SELECT value FROM json_each({list}))"),
            Engine::Postgres => format!("{expression} = ANY({list})"),
        }
    }

    /// The clause that makes SQLite use an index, whatever its statistics say.
    pub fn indexed_by(self, index: &str) -> String {
        match self {
            Engine::Sqlite => format!("INDEXED BY {index}"),
            Engine::Postgres => String::new(),
        }
    }
}

impl<'a> Parameters<'a> {
    pub fn new(engine: Engine) -> Parameters<'a> {
        Parameters { engine, values: Vec::new() }
    }

    /// Adds a parameter, and returns its placeholder.
    pub fn bind(&mut self, value: impl Into<Value<'a>>) -> String {
        self.values.push(value.into());
        format!("${}", self.values.len())
    }

    /// Rejects parameters containing NUL, which PostgreSQL refuses and SQLite treats as the end of the text.
    pub fn refuse_nul(&self) -> Result<(), Error> {
        let has_nul = |value: &Value<'_>| match value {
            Value::Text(text) => text.iter().any(|text| text.contains('\0')),
            Value::Texts(texts) => texts.iter().any(|text| text.contains('\0')),
            _ => false,
        };
        if self.values.iter().any(has_nul) {
            Err(Error::BadQuery("the query contains a NUL character: remove it".to_owned()))
        } else {
            Ok(())
        }
    }

    /// The condition that an expression equals one of these texts.
    pub fn one_of(&mut self, expression: &str, texts: &'a [String]) -> String {
        match texts {
            [only] => format!("{expression} = {}", self.bind(only)),
            _ => {
                let list = self.bind(Value::Texts(texts.iter().map(Cow::from).collect()));
                self.engine.is_in(expression, &list)
            }
        }
    }
}

impl Record {
    pub fn get<T>(&self, column: usize) -> Result<T, Error>
    where
        T: for<'r> Decode<'r, Sqlite> + Type<Sqlite> + FromSqlOwned,
    {
        Ok(match self {
            Record::Sqlite(row) => row.try_get_unchecked(column)?,
            Record::Postgres(row) => row.try_get(column).map_err(|_| unexpected_type(column))?,
        })
    }
}

pub(super) fn sqlite_arguments(values: &[Value<'_>]) -> sqlx::Result<SqliteArguments> {
    let mut arguments = SqliteArguments::default();
    for value in values {
        match value {
            Value::Boolean(value) => arguments.add(*value),
            Value::Integer(value) => arguments.add(*value),
            Value::Text(value) => arguments.add(value.as_deref()),
            Value::Integers(list) => arguments.add(serde_json::json!(list).to_string()),
            Value::Texts(list) => arguments.add(serde_json::json!(list).to_string()),
        }
        .map_err(sqlx::Error::Encode)?;
    }
    Ok(arguments)
}

impl From<bool> for Value<'_> {
    fn from(value: bool) -> Self {
        Value::Boolean(Some(value))
    }
}

impl From<i64> for Value<'_> {
    fn from(value: i64) -> Self {
        Value::Integer(Some(value))
    }
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(value: &'a str) -> Self {
        Value::Text(Some(value.into()))
    }
}

impl<'a> From<&'a String> for Value<'a> {
    fn from(value: &'a String) -> Self {
        value.as_str().into()
    }
}

impl From<String> for Value<'_> {
    fn from(value: String) -> Self {
        Value::Text(Some(value.into()))
    }
}
