//! Paths whose values are emptied. `redaction.yaml` describes their syntax.

use crate::node::Node;

/// A path in an object.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Path(Vec<Step>);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Key(String),
    AnyKey,
    /// The following key at any depth.
    Descendant(String),
}

/// Maximum number of steps in a path.
const MAX_STEPS: usize = 32;

/// The members that identify an object. Wildcards do not match them.
const IDENTITY: [&[u8]; 3] = [b"apiVersion", b"kind", b"metadata"];

impl Path {
    /// Reads a path. The error says what is wrong with it.
    pub(crate) fn parse(text: &str) -> Result<Path, String> {
        let mut rest = text.strip_prefix('.').unwrap_or(text);
        let mut steps = Vec::new();
        let mut any_depth = false;
        loop {
            let (key, quoted, after) = first_key(rest)?;
            match (key, quoted, std::mem::take(&mut any_depth)) {
                ("*" | "**", false, true) => return Err("a key must follow **".to_owned()),
                ("**", false, false) => any_depth = true,
                ("*", false, false) => steps.push(Step::AnyKey),
                (_, _, true) => steps.push(Step::Descendant(key.to_owned())),
                (_, _, false) => steps.push(Step::Key(key.to_owned())),
            }
            rest = after;
            while let Some(after) = rest.strip_prefix("[]").or_else(|| rest.strip_prefix("[*]")) {
                rest = after;
            }
            match rest.strip_prefix('.') {
                Some(after) => rest = after,
                None if rest.starts_with('[') => {}
                None if rest.is_empty() => break,
                None => return Err("a dot must follow a closing bracket".to_owned()),
            }
        }
        match &steps[..] {
            _ if any_depth => Err("a key must follow **".to_owned()),
            _ if steps.iter().filter(|step| matches!(step, Step::Descendant(_))).count() > 1 => {
                Err("a path can have only one **".to_owned())
            }
            _ if steps.len() > MAX_STEPS => Err(format!("the path has {} keys; the limit is {MAX_STEPS}", steps.len())),
            [Step::Key(first), Step::Key(second), ..]
                if first == "metadata" && (second == "labels" || second == "annotations") =>
            {
                Ok(Path(steps))
            }
            [Step::Key(first), ..] if IDENTITY.contains(&first.as_bytes()) => {
                Err("the type and the metadata cannot be redacted, except labels and annotations".to_owned())
            }
            _ => Ok(Path(steps)),
        }
    }

    /// Empties the values at this path, and returns whether there are any.
    pub(crate) fn redact(&self, object: &mut Node<'_>) -> bool {
        redact(object, &self.0, true)
    }

    /// Returns the path in normalized notation. Stored fingerprints depend on this format, so it must not change.
    pub(crate) fn canonical(&self) -> String {
        let step = |step: &Step| match step {
            Step::Key(key) => format!(".{}:{key}", key.len()),
            Step::AnyKey => ".*".to_owned(),
            Step::Descendant(key) => format!("..{}:{key}", key.len()),
        };
        self.0.iter().map(step).collect()
    }
}

/// Splits a path into its first key, whether that key is quoted, and the rest.
fn first_key(path: &str) -> Result<(&str, bool, &str), String> {
    for (open, close) in [("['", "']"), ("[\"", "\"]")] {
        if let Some(quoted) = path.strip_prefix(open) {
            let (key, rest) = quoted.split_once(close).ok_or_else(|| format!("{open} has no closing {close}"))?;
            return Ok((key, true, rest));
        }
    }
    let (key, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
    let is_plain = |character: char| character.is_alphanumeric() || "-_/$@:".contains(character);
    match key {
        "" if rest.starts_with('[') => {
            Err("brackets must be empty, or contain a quoted key such as ['a.b']".to_owned())
        }
        "" => Err("a key is empty".to_owned()),
        _ if key == "*" || key == "**" || key.chars().all(is_plain) => Ok((key, false, rest)),
        _ => Err("a key with special characters must be quoted, as in ['a b']".to_owned()),
    }
}

fn redact(node: &mut Node<'_>, steps: &[Step], top: bool) -> bool {
    let Some((step, rest)) = steps.split_first() else { return clear_values(node) };
    let mut found = false;
    match node {
        Node::List(items) => items.iter_mut().for_each(|item| found |= redact(item, steps, false)),
        Node::Object(members) => {
            for (key, value) in members {
                match step {
                    Step::Key(wanted) if **key == *wanted.as_bytes() => found |= redact(value, rest, false),
                    Step::Key(_) => {}
                    _ if top && IDENTITY.contains(&&**key) => {}
                    Step::AnyKey => found |= redact(value, rest, false),
                    Step::Descendant(wanted) => {
                        if **key == *wanted.as_bytes() {
                            found |= redact(value, rest, false);
                        }
                        found |= redact(value, steps, false);
                    }
                }
            }
        }
        _ => {}
    }
    found
}

/// Replaces strings with empty ones and other scalars with null, so that the object still fits its schema.
///
/// Returns whether any scalar was found. This includes empty scalars, which may have been redacted earlier.
pub(crate) fn clear_values(node: &mut Node<'_>) -> bool {
    match node {
        Node::List(items) => return items.iter_mut().fold(false, |found, item| found | clear_values(item)),
        Node::Object(members) => {
            return members.iter_mut().fold(false, |found, (_, value)| found | clear_values(value));
        }
        Node::Text(_) | Node::Binary(_) => *node = Node::text(""),
        _ => *node = Node::Null,
    }
    true
}
