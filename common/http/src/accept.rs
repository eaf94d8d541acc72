//! Chooses between two media types by the `Accept` header (RFC 9110, 12.5.1).

use axum::http::HeaderMap;
use axum::http::header::ACCEPT;

/// Whether the client wants `media_type` instead of `default`. With equal weights, it must name `media_type` itself.
pub fn prefers(headers: &HeaderMap, media_type: &str, default: &str) -> bool {
    let Some(wanted) = best_match(headers, media_type).filter(|range| range.weight > 0.0) else { return false };
    let default_weight = best_match(headers, default).map_or(0.0, |range| range.weight);
    wanted.weight > default_weight || (wanted.weight == default_weight && wanted.precision == Precision::Exact)
}

/// A media range that covers a media type.
struct MediaRange {
    precision: Precision,
    weight: f32,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precision {
    AnyType,
    AnySubtype,
    Exact,
}

fn best_match(headers: &HeaderMap, media_type: &str) -> Option<MediaRange> {
    let lines = headers.get_all(ACCEPT).iter().filter_map(|line| line.to_str().ok());
    let ranges = lines.flat_map(|line| line.split(',')).filter_map(|range| parse_range(range, media_type));
    ranges.max_by_key(|range| range.precision)
}

/// Returns `None` if the range does not cover `media_type`. A malformed weight is ignored.
fn parse_range(text: &str, media_type: &str) -> Option<MediaRange> {
    let text = text.to_ascii_lowercase();
    let mut parts = text.split(';').map(str::trim);
    let precision = match parts.next()? {
        "*/*" => Precision::AnyType,
        name if name == media_type => Precision::Exact,
        name if name.strip_suffix("/*") == media_type.split('/').next() => Precision::AnySubtype,
        _ => return None,
    };
    let weight = parts.find_map(|parameter| parameter.strip_prefix("q=")?.parse::<f32>().ok());
    Some(MediaRange { precision, weight: weight.filter(|weight| (0.0..=1.0).contains(weight)).unwrap_or(1.0) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_precise_range_gives_the_weight() {
        for (lines, expected) in [
            ("application/json", true),
            ("Application/JSON; charset=utf-8", true),
            ("application/json, text/plain, */*", true),
            ("text/plain;q=0.2, application/json ; Q=0.3", true),
            ("text/plain;q=0, */*", true),
            ("text/html\napplication/json", true),
            ("application/json;q=high", true),
            ("application/*", true),
            ("", false),
            ("*/*", false),
            ("application/json;q=0", false),
            ("application/json;q=0.000, */*", false),
            ("application/json;q=0.5, text/*", false),
            ("application/json-seq", false),
            ("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", false),
        ] {
            let headers: HeaderMap = lines.lines().map(|line| (ACCEPT, line.parse().unwrap())).collect();
            assert_eq!(prefers(&headers, "application/json", "text/plain"), expected, "{lines}");
        }
    }
}
