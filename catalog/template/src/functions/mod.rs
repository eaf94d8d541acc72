//! Go's built-in functions and a subset of Sprig's. A function whose result can be many times larger than its arguments checks
//! the size before it allocates.

mod builtin;
mod call;
mod collections;
mod patterns;
mod strings;
mod values;
mod words;

use gtmpl_ng::{Func, FuncError, Value};

use crate::error::FAIL_PREFIX;

/// All functions with their names.
pub fn all() -> impl Iterator<Item = (&'static str, Func)> {
    let tables = [builtin::TABLE, collections::TABLE, patterns::TABLE, strings::TABLE, values::TABLE, words::TABLE];
    tables.into_iter().flatten().copied().chain([("fail", fail as Func)])
}

fn fail(args: &[Value]) -> Result<Value, FuncError> {
    Err(FuncError::Generic(format!("{FAIL_PREFIX}{}", args.first().unwrap_or(&Value::Nil))))
}
