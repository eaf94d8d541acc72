//! The `Warning` headers of a response, which kubectl prints.

use std::sync::{Mutex, PoisonError};

use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::query::format_time;
use http::header::WARNING;
use http::{HeaderMap, HeaderValue};

/// The most warnings in one response. One more counts the rest.
const WARNINGS_MAX: usize = 20;
/// The most characters of one warning.
const WARNING_CHARS_MAX: usize = 1_000;

/// The warnings of one request.
#[derive(Debug, Default)]
pub struct Warnings(Mutex<Vec<String>>);

impl Warnings {
    /// Adds a warning.
    pub fn add(&self, text: String) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(text);
    }

    /// Warns if a cluster's rows may differ from its objects.
    pub fn add_for(&self, feed: &Feed, now_ms: i64) {
        let Some(reason) = feed.not_ready(now_ms) else { return };
        let seen = match feed.last_contact_ms {
            0 => "never seen".to_owned(),
            time => format!("last seen {} at revision {}", format_time(time), feed.position.revision),
        };
        let cluster = &feed.cluster;
        self.add(format!(
            "{cluster} is not ready and the resources obtained may be inaccurate, reason: {reason}; {seen}"
        ));
        if feed.source == Source::Mirror {
            self.add(format!(
                "{cluster} was read from the standby's copies: pods, nodes, events and Leases are absent"
            ));
        }
    }

    /// Appends the headers.
    pub fn write(&self, headers: &mut HeaderMap) {
        let warnings = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let omitted = warnings.len().saturating_sub(WARNINGS_MAX);
        let rest = (omitted > 0).then(|| format!("and {}", common_text::count(omitted as u64, "more warning")));
        for text in warnings.iter().take(WARNINGS_MAX).chain(&rest) {
            if let Ok(value) = HeaderValue::try_from(header(text)) {
                headers.append(WARNING, value);
            }
        }
    }
}

/// Writes a header value in printable ASCII.
fn header(text: &str) -> String {
    let mut printable = String::new();
    for character in text.chars().take(WARNING_CHARS_MAX) {
        match character {
            ' '..='~' => printable.push(character),
            _ => printable.extend(character.escape_default()),
        }
    }
    format!("299 - \"{}\"", printable.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_end_the_header_or_control_a_terminal() {
        assert_eq!(header("a\"\r\nb: \x1b[0m"), r#"299 - "a\"\\r\\nb: \\u{1b}[0m""#);
    }

    #[test]
    fn surplus_warnings_are_counted() {
        let (warnings, mut headers) = (Warnings::default(), HeaderMap::new());
        (0..25).for_each(|number| warnings.add(number.to_string()));
        warnings.write(&mut headers);
        assert_eq!(headers.len(), 21);
        assert_eq!(headers.get_all(WARNING).iter().next_back().unwrap(), "299 - \"and 5 more warnings\"");
    }
}
