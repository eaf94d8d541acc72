//! Go's built-in functions. They replace the template engine's own, which quote data in their errors and compare values
//! that Go refuses to compare.

use std::cmp::Ordering;

use gtmpl_ng::{Func, Value, funcs};

use super::call::{Argument, Table, table};
use crate::budget::{self, Result};

const FORMAT_BYTES_MAX: usize = 64 << 10;
const VERBS_MAX: usize = 256;
/// Maximum `printf` width and precision. The engine panics on a precision above 65,535.
const WIDTH_MAX: usize = 10_000;

pub const TABLE: Table = table! {
    "_", 1..=1, |a| a[0].clone();
    "eq", 2.., |a| a[1..].iter().try_fold(false, |found, other| if found { Ok(true) } else { equal(&a[0], other) })?;
    "ne", 2..=2, |a| !equal(&a[0], &a[1])?;
    "lt", 2..=2, |a| compare(&a[0], &a[1])?.is_lt();
    "le", 2..=2, |a| compare(&a[0], &a[1])?.is_le();
    "gt", 2..=2, |a| compare(&a[0], &a[1])?.is_gt();
    "ge", 2..=2, |a| compare(&a[0], &a[1])?.is_ge();
    "not", 1..=1, |a| a[0].is_empty();
    "len", 1..=1, |a| funcs::len(a).map_err(|_| "expected a string, a list or a dictionary")?;
    "index", 1.., |a| funcs::index(a).map_err(|_| "the value is missing or has no such index")?;
    "print", 0.., |a| format(funcs::print, a)?;
    "println", 0.., |a| format(funcs::println, a)?;
    "printf", 1.., |a| check_format(a[0].text()?, &a[1..]).and_then(|()| format(funcs::printf, a))?;
    "html", 0.., |a| format(funcs::html, a)?;
    "js", 0.., |a| format(funcs::js, a)?;
    "urlquery", 0.., |a| format(funcs::urlquery, a)?;
};

/// Calls one of the engine's formatting functions.
pub fn format(function: Func, args: &[Value]) -> Result<Value> {
    function(args).map_err(|_| "the arguments cannot be formatted")
}

fn equal(a: &Value, b: &Value) -> Result<bool> {
    match (a, b) {
        (Value::Nil, _) | (_, Value::Nil) | (Value::Bool(_), Value::Bool(_)) => Ok(a == b),
        _ => compare(a, b).map(Ordering::is_eq),
    }
}

fn compare(a: &Value, b: &Value) -> Result<Ordering> {
    let order = match (a, b) {
        (Value::String(a), Value::String(b)) => Some(a.cmp(b)),
        (Value::Number(a), Value::Number(b)) => a.partial_cmp(b),
        _ => None,
    };
    order.ok_or("values of these types cannot be compared")
}

/// Bounds the output of `printf`. A width applies to each element of a list, and `%[1]v` can repeat an argument.
fn check_format(format: &str, args: &[Value]) -> Result<()> {
    if format.len() > FORMAT_BYTES_MAX || format.matches('%').count() > VERBS_MAX {
        return Err("the format exceeds the limit of 64 KiB or 256 verbs");
    }
    let mut width = 0;
    let mut copies = 1;
    for verb in format.split('%').skip(1) {
        let flags = verb.split(|c: char| !c.is_ascii_digit() && !"#+- .*[]".contains(c)).next().unwrap_or_default();
        let numbers = flags.split(|c: char| !c.is_ascii_digit()).filter(|digits| !digits.is_empty());
        width = numbers.map(|digits| digits.parse().unwrap_or(usize::MAX)).fold(width, usize::max);
        if flags.contains('*') {
            width = args.iter().flat_map(Value::integer).map(|n| n.unsigned_abs() as usize).fold(width, usize::max);
        }
        copies += usize::from(flags.contains('['));
    }
    if width > WIDTH_MAX {
        return Err("a width or precision exceeds the limit of 10,000");
    }
    let size: usize = args.iter().map(budget::size).sum();
    budget::check(copies * (size + size / budget::NODE_BYTES * width))
}
