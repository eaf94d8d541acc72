//! Escaping of untrusted text for terminals.

/// Replaces each control character with an escape, such as `\n` or `\u{1b}`.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_unsafe(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// Escapes the control characters that JSON allows in strings. The value of the document stays the same.
pub fn escape_json(json: &str) -> String {
    let mut text = String::new();
    for c in json.chars() {
        if c != '\n' && is_unsafe(c) { text += &format!("\\u{:04x}", u32::from(c)) } else { text.push(c) }
    }
    text
}

/// Whether a character controls a terminal, or reverses the direction of the text after it.
fn is_unsafe(c: char) -> bool {
    c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}
