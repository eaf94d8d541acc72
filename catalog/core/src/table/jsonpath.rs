//! The dialect of JSONPath in printer columns. Source: `util/jsonpath` in client-go, which differs from RFC 9535.

use std::cmp::Ordering;

use serde_json::Value;

/// The characters that end a field's name, unless a backslash precedes them.
const TERMINATORS: [char; 12] = ['.', ',', '[', ']', '$', '@', '{', '}', ' ', '\t', '\r', '\n'];
const OPERATOR_CHARACTERS: [char; 4] = ['!', '<', '>', '='];

#[derive(Clone, Debug)]
pub(super) struct JsonPath(Vec<Step>);

#[derive(Clone, Debug)]
enum Step {
    Field(String),
    Wildcard,
    /// A value and its descendants.
    Descend,
    Index(i64),
    /// The start, the end and the stride.
    Slice([Option<i64>; 3]),
    Union(Vec<JsonPath>),
    /// The elements of a list that have a value, or whose value passes a comparison.
    Filter(JsonPath, Option<(String, JsonPath)>),
    Literal(Value),
    /// A bare word. The path is valid, but has no result.
    Word,
}

impl JsonPath {
    /// Parses a JSONPath. Returns `None` for a path that Kubernetes also rejects.
    pub(super) fn parse(text: &str) -> Option<JsonPath> {
        let mut steps = Vec::new();
        let mut rest = text;
        // Only the first pair of braces in a template gives the cell.
        while let Some(first) = rest.chars().next().filter(|first| *first != '}') {
            let after = &rest[first.len_utf8()..];
            rest = match first {
                ' ' | '@' | '$' => after,
                '[' if after.starts_with("?(") => filter(&after[2..], &mut steps)?,
                '[' => after.split_once(']').and_then(|(inside, rest)| subscript(inside, &mut steps).map(|()| rest))?,
                '.' if after.starts_with('.') => {
                    steps.push(Step::Descend);
                    let has_name = after[1..].starts_with(|next: char| next == '_' || next.is_alphanumeric());
                    if has_name { after } else { &after[1..] }
                }
                '.' => {
                    let (name, rest) = after.split_at(unescaped(after, &TERMINATORS).unwrap_or(after.len()));
                    steps.push(if name == "*" { Step::Wildcard } else { Step::Field(name.replace('\\', "")) });
                    rest
                }
                '"' | '\'' => {
                    let end = unescaped(after, &[first])?;
                    let text = after[..end].replace(&format!("\\{first}"), &first.to_string());
                    steps.push(Step::Literal(text.into()));
                    &after[end + 1..]
                }
                _ => scalar(rest, &mut steps)?,
            };
        }
        Some(JsonPath(steps))
    }

    /// The first result. `budget` limits the number of values that are visited.
    pub(super) fn first<'a>(&'a self, object: &'a Value, budget: &mut usize) -> Option<&'a Value> {
        self.find(vec![object], budget)?.first().copied()
    }

    /// Evaluates the path. Returns `None` on an error, which gives an empty cell even if there are other results.
    fn find<'a>(&'a self, mut values: Vec<&'a Value>, budget: &mut usize) -> Option<Vec<&'a Value>> {
        for step in &self.0 {
            let mut found = Vec::new();
            for value in values {
                let before = found.len();
                step.apply(value, &mut found, budget)?;
                spend(budget, 1 + found.len() - before)?;
            }
            values = found;
        }
        Some(values)
    }
}

impl Step {
    fn apply<'a>(&'a self, value: &'a Value, found: &mut Vec<&'a Value>, budget: &mut usize) -> Option<()> {
        match self {
            Step::Literal(literal) => found.push(literal),
            Step::Word => return None,
            Step::Filter(left, comparison) => {
                for item in value.as_array()? {
                    spend(budget, 1)?;
                    let lefts = left.find(vec![item], budget);
                    let passes = match comparison {
                        None => lefts.is_some_and(|lefts| !lefts.is_empty()),
                        Some((operator, right)) => compare(&lefts?, operator, &right.find(vec![item], budget)?)?,
                    };
                    found.extend(passes.then_some(item));
                }
            }
            _ if value.is_null() => {}
            Step::Field(name) => found.extend(value.get(name)),
            Step::Wildcard => found.extend(children(value)),
            Step::Descend => {
                let mut pending = vec![value];
                while let Some(next) = pending.pop() {
                    spend(budget, 1)?;
                    found.push(next);
                    pending.extend(children(next).rev());
                }
            }
            Step::Index(index) => {
                let items = value.as_array()?;
                found.push(items.get(position(*index, items)?)?);
            }
            Step::Slice([start, end, stride]) => {
                let items = value.as_array()?;
                let range =
                    position(start.unwrap_or(0), items)?..end.map_or(Some(items.len()), |end| position(end, items))?;
                let stride = usize::try_from(stride.unwrap_or(1)).ok().filter(|stride| *stride > 0)?;
                found.extend(items.get(range)?.iter().step_by(stride));
            }
            Step::Union(paths) => {
                for path in paths {
                    found.extend(path.find(vec![value], budget)?);
                }
            }
        }
        Some(())
    }
}

/// Parses the text between brackets.
fn subscript(inside: &str, steps: &mut Vec<Step>) -> Option<()> {
    let number = |text: &str| if text.is_empty() { Some(None) } else { text.parse::<i64>().ok().map(Some) };
    if inside.contains(',') {
        let paths = inside.split(',').map(|part| JsonPath::parse(&format!("[{}]", part.trim())));
        steps.push(Step::Union(paths.collect::<Option<_>>()?));
    } else if let Some(name) = inside.strip_prefix('\'').and_then(|name| name.strip_suffix('\'')) {
        // Dots separate fields even within the quotes.
        steps.extend(JsonPath::parse(&format!(".{name}"))?.0);
    } else {
        let numbers = if inside == "*" { ":" } else { inside }.split(':').map(number);
        steps.push(match numbers.collect::<Option<Vec<_>>>()?[..] {
            [index] => Step::Index(index.unwrap_or(0)),
            [start, end] => Step::Slice([start, end, None]),
            [start, end, stride] => Step::Slice([start, end, stride]),
            _ => return None,
        });
    }
    Some(())
}

/// Parses the text after `[?(`, and returns the rest.
fn filter<'t>(text: &'t str, steps: &mut Vec<Step>) -> Option<&'t str> {
    let mut end = text.find([')', '"', '\''])?;
    if let quote @ (b'"' | b'\'') = text.as_bytes()[end] {
        end += 1 + unescaped(&text[end + 1..], &[char::from(quote)])?;
        end += text[end..].find(')')?;
    }
    let (left, rest) = text[..end].split_at(text[..end].find(OPERATOR_CHARACTERS).unwrap_or(end));
    let right = rest.trim_start_matches(OPERATOR_CHARACTERS);
    let comparison = match &rest[..rest.len() - right.len()] {
        "" => None,
        operator => Some((operator.to_owned(), JsonPath::parse(right)?)),
    };
    steps.push(Step::Filter(JsonPath::parse(left)?, comparison));
    text[end + 1..].strip_prefix(']')
}

/// Parses a number or a bare word, and returns the rest.
fn scalar<'t>(text: &'t str, steps: &mut Vec<Step>) -> Option<&'t str> {
    let is_number = text.starts_with(|first: char| first.is_ascii_digit() || first == '-' || first == '+');
    let is_end = |character: char| TERMINATORS.contains(&character) && !(is_number && character == '.');
    let (word, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
    steps.push(match word {
        "true" | "false" => Step::Literal((word == "true").into()),
        _ if is_number => {
            Step::Literal(word.parse::<i64>().map(Value::from).or(word.parse::<f64>().map(Value::from)).ok()?)
        }
        _ if word.starts_with(|first: char| first == '_' || first.is_alphabetic()) => Step::Word,
        _ => return None,
    });
    Some(rest)
}

/// Evaluates a filter comparison. Values of different types, including integer and float, are not comparable.
fn compare(lefts: &[&Value], operator: &str, rights: &[&Value]) -> Option<bool> {
    let order = match (lefts, rights) {
        ([], _) | (_, []) => return Some(false),
        ([Value::String(left)], [Value::String(right)]) => left.cmp(right),
        ([Value::Bool(left)], [Value::Bool(right)]) if matches!(operator, "==" | "!=") => left.cmp(right),
        ([Value::Number(left)], [Value::Number(right)]) => match (left.as_i64(), right.as_i64()) {
            (Some(left), Some(right)) => left.cmp(&right),
            (None, None) => left.as_f64()?.partial_cmp(&right.as_f64()?)?,
            _ => return None,
        },
        _ => return None,
    };
    let test: fn(Ordering) -> bool = match operator {
        "==" => Ordering::is_eq,
        "!=" => Ordering::is_ne,
        "<" => Ordering::is_lt,
        "<=" => Ordering::is_le,
        ">" => Ordering::is_gt,
        ">=" => Ordering::is_ge,
        _ => return None,
    };
    Some(test(order))
}

/// The position of the first of these characters that no backslash escapes.
fn unescaped(text: &str, wanted: &[char]) -> Option<usize> {
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (_, '\\') => drop(characters.next()),
            (position, character) if wanted.contains(&character) => return Some(position),
            _ => {}
        }
    }
}

fn children(value: &Value) -> impl DoubleEndedIterator<Item = &Value> {
    value.as_array().into_iter().flatten().chain(value.as_object().into_iter().flat_map(|members| members.values()))
}

/// Resolves a list index. A negative index counts from the end.
fn position(index: i64, items: &[Value]) -> Option<usize> {
    usize::try_from(if index < 0 { index + items.len() as i64 } else { index }).ok()
}

/// Subtracts `cost` from the budget. If the budget is too small, sets it to zero and returns `None`.
fn spend(budget: &mut usize, cost: usize) -> Option<()> {
    let is_covered = *budget >= cost;
    *budget = budget.saturating_sub(cost);
    is_covered.then_some(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    #[test]
    fn recursive_descent_stops_when_visit_budget_is_exhausted() {
        let object = (0..100).fold(json!(1), |inner, _| json!({"a": inner}));
        let path = JsonPath::parse(&"..a".repeat(50)).unwrap();
        let mut budget = 10_000;
        assert_eq!((path.first(&object, &mut budget), budget), (None, 0));
    }

    proptest! {
        #[test]
        fn arbitrary_jsonpath_does_not_panic(text in r#"([.\[\]'"\\)@*:,=<1aé} -]|\[\?\(|\)\]){0,16}"#) {
            let object = json!({"a": [{"a": 1}, null, "é"]});
            if let Some(path) = JsonPath::parse(&text) {
                path.first(&object, &mut 1_000);
            }
        }
    }
}
