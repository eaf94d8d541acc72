//! Reads CBOR into a tree, as `cbor/internal/modes` in apimachinery converts it to JSON.

use super::node::{MAX_OBJECT_DEPTH, Node, Problem, Text};

/// Reads a whole data item whose outermost value is at this level of an object.
pub(super) fn parse(bytes: &[u8], level: usize) -> Result<Node<'_>, Problem> {
    let mut reader = Reader { rest: bytes };
    let node = reader.value(level)?;
    if reader.rest.is_empty() { Ok(node) } else { Err(MALFORMED) }
}

const MALFORMED: Problem = Problem::Malformed("CBOR");

/// The tag of a byte string that JSON shows as base64. Kubernetes writes text as byte strings without a tag.
const BASE64_TAG: u64 = 22;

/// The end of an item without a length.
const BREAK: u8 = 0xff;

struct Reader<'a> {
    rest: &'a [u8],
}

/// The start of a data item.
struct Head {
    major: u8,
    /// The low five bits of the first byte.
    info: u8,
    /// The number, length or tag; `None` for an indefinite length.
    argument: Option<u64>,
}

impl<'a> Reader<'a> {
    fn value(&mut self, level: usize) -> Result<Node<'a>, Problem> {
        let (mut head, mut base64) = (self.head()?, false);
        while let (6, Some(tag)) = (head.major, head.argument) {
            base64 = tag == BASE64_TAG;
            head = self.head()?;
        }
        match head.major {
            4 | 5 if level > MAX_OBJECT_DEPTH => Err(Problem::TooDeep(level)),
            4 => self.list(head.argument, level),
            5 => self.map(head.argument, level),
            2 if base64 => self.string(&head).map(Node::Binary),
            2 | 3 => self.string(&head).map(Node::Text),
            _ => scalar(&head).ok_or(MALFORMED),
        }
    }

    fn list(&mut self, mut left: Option<u64>, level: usize) -> Result<Node<'a>, Problem> {
        let mut items = Vec::new();
        while self.has_next(&mut left) {
            items.push(self.value(level + 1)?);
        }
        Ok(Node::List(items))
    }

    fn map(&mut self, mut left: Option<u64>, level: usize) -> Result<Node<'a>, Problem> {
        let mut members = Vec::new();
        while self.has_next(&mut left) {
            let Node::Text(key) = self.value(level + 1)? else { return Err(MALFORMED) };
            members.push((key, self.value(level + 1)?));
        }
        Ok(Node::map(members))
    }

    fn string(&mut self, head: &Head) -> Result<Text<'a>, Problem> {
        if let Some(length) = head.argument {
            return self.take(length).map(Text::Borrowed);
        }
        let mut whole = Vec::new();
        while self.has_next(&mut None) {
            let chunk = self.head()?;
            let length = chunk.argument.filter(|_| chunk.major == head.major).ok_or(MALFORMED)?;
            whole.extend_from_slice(self.take(length)?);
        }
        Ok(whole.into())
    }

    /// Counts down the items that are left or, without a count, consumes the break.
    fn has_next(&mut self, left: &mut Option<u64>) -> bool {
        match left {
            Some(count) => count.checked_sub(1).map(|less| *count = less).is_some(),
            None => self.rest.strip_prefix(&[BREAK]).map(|rest| self.rest = rest).is_none(),
        }
    }

    fn head(&mut self) -> Result<Head, Problem> {
        let first = self.take(1)?[0];
        let (major, info) = (first >> 5, first & 31);
        let argument = match info {
            0..24 => Some(u64::from(info)),
            24..28 => Some(self.take(1 << (info - 24))?.iter().fold(0, |number, &byte| number << 8 | u64::from(byte))),
            31 => None,
            _ => return Err(MALFORMED),
        };
        Ok(Head { major, info, argument })
    }

    fn take(&mut self, length: u64) -> Result<&'a [u8], Problem> {
        usize::try_from(length).ok().and_then(|length| self.rest.split_off(..length)).ok_or(MALFORMED)
    }
}

fn scalar(head: &Head) -> Option<Node<'static>> {
    let argument = head.argument?;
    match (head.major, head.info) {
        (0, _) => Some(Node::Integer(i64::try_from(argument).ok()?)),
        (1, _) => Some(Node::Integer(-1 - i64::try_from(argument).ok()?)),
        (7, 20) => Some(Node::Bool(false)),
        (7, 21) => Some(Node::Bool(true)),
        (7, 22) => Some(Node::Null),
        (7, 25) => float(half_precision(argument as u16)),
        (7, 26) => float(f32::from_bits(argument as u32).into()),
        (7, 27) => float(f64::from_bits(argument)),
        _ => None,
    }
}

/// Formats a number as Go's JSON encoder does. JSON has no infinity and no NaN.
fn float(number: f64) -> Option<Node<'static>> {
    let text = match number.abs() {
        size if !size.is_finite() => return None,
        size if size >= 1e21 => format!("{number:e}").replace('e', "e+"),
        size if size < 1e-6 && size != 0.0 => format!("{number:e}"),
        _ => number.to_string(),
    };
    Some(Node::Number(text.into_bytes().into()))
}

/// Source: RFC 8949, appendix D.
fn half_precision(bits: u16) -> f64 {
    let (exponent, fraction) = (i32::from(bits >> 10 & 31), f64::from(bits & 1023));
    let size = match exponent {
        0 => fraction * 2f64.powi(-24),
        31 => f64::NAN,
        _ => (fraction + 1024.0) * 2f64.powi(exponent - 25),
    };
    if bits >> 15 == 1 { -size } else { size }
}
