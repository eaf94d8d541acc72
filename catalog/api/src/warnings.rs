//! The `Warning` headers of a response, which kubectl prints.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use etcd_sync_catalog_core::decode::{has_mark, is_redacted};
use etcd_sync_catalog_core::feed::{Feed, Source};
use etcd_sync_catalog_core::query::{Query, format_time};
use http::header::WARNING;
use http::{HeaderMap, HeaderValue};

/// Maximum number of warnings in one response. An extra warning reports how many were omitted.
const WARNINGS_MAX: usize = 20;
/// Maximum number of characters of one warning.
const WARNING_CHARS_MAX: usize = 1_000;
/// Maximum number of resources that the warning about redaction names.
const RESOURCES_MAX: usize = 3;

/// The warnings of one request.
#[derive(Debug, Default)]
pub struct Warnings {
    texts: Mutex<Vec<String>>,
    has_redaction: AtomicBool,
}

impl Warnings {
    pub fn add(&self, text: String) {
        self.texts.lock().unwrap_or_else(PoisonError::into_inner).push(text);
    }

    /// Warns if a cluster's rows may differ from its objects.
    pub fn add_if_not_ready(&self, feed: &Feed, now_ms: i64) {
        let Some(reason) = feed.not_ready(now_ms) else { return };
        let last_contact_text = match feed.last_contact_ms {
            0 => "never seen".to_owned(),
            time => format!("last seen {} at revision {}", format_time(time), feed.position.revision),
        };
        let cluster = &feed.cluster;
        self.add(format!(
            "{cluster} is not ready and the resources obtained may be inaccurate, reason: {reason}; {last_contact_text}"
        ));
        if feed.source == Source::Mirror {
            self.add(format!(
                "{cluster} was read from the standby's copies: pods, nodes, events and Leases are absent"
            ));
        }
    }

    /// Warns if a query's clusters redact its resources, whether or not any object matches.
    pub fn add_redacted(&self, feeds: &[Feed], query: &Query) {
        let feeds: Vec<_> = feeds.iter().filter(|feed| query.clusters.contains(&feed.cluster)).collect();
        let redacted = query.resources.iter().filter(|resource| feeds.iter().any(|feed| is_redacted(feed, resource)));
        let names: Vec<_> = redacted.map(ToString::to_string).collect();
        if !names.is_empty() {
            self.add_redaction(&common_text::first(&names, names.len() as u64, RESOURCES_MAX));
        }
    }

    /// Warns if `body` has an object with the redaction annotation, such as a flagged row of an otherwise unredacted
    /// resource.
    pub fn add_if_body_is_redacted(&self, body: &[u8]) {
        if !self.has_redaction.load(Ordering::Relaxed) && str::from_utf8(body).is_ok_and(has_mark) {
            self.add_redaction("some objects");
        }
    }

    /// Adds the only warning about redaction. It comes first, so that it is never omitted.
    fn add_redaction(&self, subject: &str) {
        if !self.has_redaction.swap(true, Ordering::Relaxed) {
            let text = format!(
                "{subject} are redacted in the catalog: their values are empty, so do not apply them. Clients that need \
                 the values, such as Helm, must ask the cluster"
            );
            self.texts.lock().unwrap_or_else(PoisonError::into_inner).insert(0, text);
        }
    }

    /// Appends the headers.
    pub fn write(&self, headers: &mut HeaderMap) {
        let warnings = self.texts.lock().unwrap_or_else(PoisonError::into_inner);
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
    fn warning_header_escapes_quotes_and_control_characters() {
        assert_eq!(header("a\"\r\nb: \x1b[0m"), r#"299 - "a\"\\r\\nb: \\u{1b}[0m""#);
    }

    #[test]
    fn warnings_over_limit_are_replaced_by_a_count() {
        let warnings = Warnings::default();
        let mut headers = HeaderMap::new();
        (0..25).for_each(|number| warnings.add(number.to_string()));
        warnings.write(&mut headers);
        assert_eq!(headers.len(), 21);
        assert_eq!(headers.get_all(WARNING).iter().next_back().unwrap(), "299 - \"and 5 more warnings\"");
    }
}
