//! Cuts the objects out of a list or a watch stream as its bytes arrive, so that no response is held as a whole.
//!
//! Only strings and brackets are recognized. The content of an object, valid or not, is left to the decoder.

/// The position of the objects in a JSON document.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Layout {
    /// `{"items": [OBJECT, …], …}`
    List,
    /// `{"object": OBJECT, …}`, repeated.
    Watch,
}

/// A part of a response.
#[derive(PartialEq)]
pub enum Piece {
    /// A Kubernetes object.
    Object(Vec<u8>),
    /// The document around the preceding objects, each of which is replaced by `0`.
    Envelope(Vec<u8>),
}

/// The input is not a sequence of JSON objects.
#[derive(Debug, PartialEq)]
pub struct NotJson;

/// An incremental JSON splitter that keeps its state between input chunks.
pub struct Splitter {
    layout: Layout,
    envelope: Vec<u8>,
    object: Vec<u8>,
    depth: usize,
    /// Whether the current value at the second level is an array.
    in_array: bool,
    in_object: bool,
    in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    pub fn new(layout: Layout) -> Splitter {
        let envelope = Vec::new();
        let object = Vec::new();
        Splitter {
            layout,
            envelope,
            object,
            depth: 0,
            in_array: false,
            in_object: false,
            in_string: false,
            is_escaped: false,
        }
    }

    /// The size of the unfinished pieces.
    pub fn buffered(&self) -> usize {
        self.envelope.len() + self.object.len()
    }

    /// Consumes input up to the end of the next piece. Returns the number of consumed bytes, and the piece if it is complete.
    pub fn push(&mut self, input: &[u8]) -> Result<(usize, Option<Piece>), NotJson> {
        let object_depth = if self.layout == Layout::List { 2 } else { 1 };
        let mut start = 0;
        for (index, &byte) in input.iter().enumerate() {
            if self.in_string {
                self.in_string = self.is_escaped || byte != b'"';
                self.is_escaped = !self.is_escaped && byte == b'\\';
                continue;
            }
            match byte {
                b' ' | b'\t' | b'\r' | b'\n' if self.depth == 0 => start = index + 1,
                _ if self.depth == 0 && byte != b'{' => return Err(NotJson),
                b'"' => self.in_string = true,
                b'{' | b'[' => {
                    if self.depth == 1 {
                        self.in_array = byte == b'[';
                    }
                    if byte == b'{' && self.depth == object_depth && self.in_array == (self.layout == Layout::List) {
                        self.envelope.extend_from_slice(&input[start..index]);
                        self.envelope.push(b'0');
                        start = index;
                        self.in_object = true;
                    }
                    self.depth += 1;
                }
                b'}' | b']' => {
                    self.depth -= 1;
                    if self.depth == if self.in_object { object_depth } else { 0 } {
                        self.target().extend_from_slice(&input[start..=index]);
                        let bytes = std::mem::take(self.target());
                        let is_object = std::mem::take(&mut self.in_object);
                        return Ok((
                            index + 1,
                            Some(if is_object { Piece::Object(bytes) } else { Piece::Envelope(bytes) }),
                        ));
                    }
                }
                _ => {}
            }
        }
        self.target().extend_from_slice(&input[start..]);
        Ok((input.len(), None))
    }

    fn target(&mut self) -> &mut Vec<u8> {
        if self.in_object { &mut self.object } else { &mut self.envelope }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits the input in chunks of every size, and checks that the result is always the same.
    fn split(layout: Layout, input: &str) -> Result<Vec<String>, NotJson> {
        let in_chunks = |size| {
            let mut splitter = Splitter::new(layout);
            let mut pieces = Vec::new();
            for mut chunk in input.as_bytes().chunks(size) {
                while !chunk.is_empty() {
                    let (used, piece) = splitter.push(chunk)?;
                    chunk = &chunk[used..];
                    pieces.extend(piece.map(|piece| match piece {
                        Piece::Object(bytes) => format!("object {}", String::from_utf8(bytes).unwrap()),
                        Piece::Envelope(bytes) => format!("envelope {}", String::from_utf8(bytes).unwrap()),
                    }));
                }
            }
            assert_eq!(splitter.buffered(), 0);
            Ok(pieces)
        };
        (2..=input.len()).for_each(|size| assert_eq!(in_chunks(size), in_chunks(1), "chunks of {size}"));
        in_chunks(1)
    }

    #[test]
    fn list_response_is_split_into_items_and_list_metadata() {
        let item = r#"{"a":"}]\"\\","b":[{"c":{}}]}"#;
        let pieces = split(Layout::List, &format!(r#"{{"items":[{item}, {{}}],"metadata":{{"x":{{"y":"["}}}}}}"#));
        let envelope = r#"envelope {"items":[0, 0],"metadata":{"x":{"y":"["}}}"#;
        assert_eq!(pieces.unwrap(), [&format!("object {item}"), "object {}", envelope]);
    }

    #[test]
    fn watch_splitter_yields_each_object_before_its_event_envelope() {
        let pieces =
            split(Layout::Watch, "{\"type\":\"ADDED\",\"object\":{\"a\":[{}]}}\n{\"object\":{},\"type\":\"X\"}\n");
        let expected = [
            r#"object {"a":[{}]}"#,
            r#"envelope {"type":"ADDED","object":0}"#,
            "object {}",
            r#"envelope {"object":0,"type":"X"}"#,
        ];
        assert_eq!(pieces.unwrap(), expected);
    }

    #[test]
    fn splitter_rejects_input_that_is_not_a_json_object() {
        for input in ["<html>", "}", "[{}]", "{}]", "\u{1f}"] {
            assert_eq!(split(Layout::List, input), Err(NotJson), "{input}");
        }
    }
}
