//! Reads JSON values that may be absent or of the wrong type, and formats them as kubectl shows them.

use serde_json::Value;

use crate::kind::GroupResource;
use common_decode::time::parse_time;

pub(super) const NONE: &str = "<none>";
pub(super) const UNSET: &str = "<unset>";
pub(super) const UNKNOWN: &str = "<unknown>";

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The text, or `default` if it is empty.
pub(super) fn or<'a>(text: &'a str, default: &'a str) -> &'a str {
    if text.is_empty() { default } else { text }
}

/// The text of a string or a number, or else `absent`.
pub(super) fn scalar(value: &Value, absent: &str) -> String {
    value.as_number().map_or_else(|| value.as_str().unwrap_or(absent).to_owned(), ToString::to_string)
}

/// Formats the fields `group` and `resource` as `deployments.apps`.
pub(super) fn group_resource(reference: &Value) -> String {
    GroupResource::new(text(&reference["group"]), text(&reference["resource"])).to_string()
}

/// A 32-bit count, widened so that sums cannot overflow.
pub(super) fn count(value: &Value) -> i64 {
    value.as_i64().and_then(|number| i32::try_from(number).ok()).unwrap_or(0).into()
}

pub(super) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn entries(value: &Value) -> impl Iterator<Item = (&str, &str)> {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.as_str(), text(value)))
}

/// A timestamp in Unix milliseconds.
pub(super) fn time(value: &Value) -> Option<i64> {
    parse_time(value.as_str()?)
}

pub(super) fn join<T: AsRef<str>>(parts: impl IntoIterator<Item = T>) -> String {
    let mut joined = String::new();
    for (index, part) in parts.into_iter().enumerate() {
        joined.extend([if index == 0 { "" } else { "," }, part.as_ref()]);
    }
    joined
}

/// Joins the first `shown` parts, and appends the number of omitted parts.
pub(super) fn join_truncated(mut parts: impl Iterator<Item = String>, shown: usize, separator: &str) -> String {
    let text = Vec::from_iter(parts.by_ref().take(shown)).join(separator);
    with_more(text, parts.count())
}

/// Appends the number of omitted parts.
pub(super) fn with_more(text: String, omitted: usize) -> String {
    if omitted == 0 { text } else { format!("{text} + {omitted} more...") }
}

/// Formats a map of labels as `a=1,b=2`.
pub(super) fn labels(map: &Value) -> String {
    let mut pairs: Vec<String> = entries(map).map(|(key, value)| format!("{key}={value}")).collect();
    pairs.sort_unstable();
    or(&join(pairs), NONE).to_owned()
}

/// Formats a `LabelSelector`. An empty selector has an empty text.
pub(super) fn selector(selector: &Value) -> String {
    let labels = &selector["matchLabels"];
    let expressions = items(&selector["matchExpressions"]);
    let mut all: Vec<(&str, String)> = entries(labels).map(|(key, value)| (key, format!("{key}={value}"))).collect();
    all.extend(expressions.iter().map(|expression| {
        let key = text(&expression["key"]);
        let mut values: Vec<&str> = items(&expression["values"]).iter().map(text).collect();
        values.sort_unstable();
        let requirement = match text(&expression["operator"]) {
            "Exists" => key.to_owned(),
            "DoesNotExist" => format!("!{key}"),
            operator => format!("{key} {} ({})", operator.to_lowercase(), join(values)),
        };
        (key, requirement)
    }));
    all.sort_by_key(|(key, _)| *key);
    join(all.into_iter().map(|(_, requirement)| requirement))
}

/// Formats milliseconds with at most two units. Source: `HumanDuration` in apimachinery.
pub(super) fn duration(milliseconds: i64) -> String {
    const SECOND: (i64, char) = (1, 's');
    const MINUTE: (i64, char) = (60, 'm');
    const HOUR: (i64, char) = (3_600, 'h');
    const DAY: (i64, char) = (86_400, 'd');
    const YEAR: (i64, char) = (365 * DAY.0, 'y');
    let seconds = milliseconds / 1_000;
    if seconds < -1 {
        return "<invalid>".to_owned();
    }
    // Each range has its end, its unit, and the unit of the remainder.
    let ranges = [
        (2 * MINUTE.0, SECOND, None),
        (10 * MINUTE.0, MINUTE, Some(SECOND)),
        (3 * HOUR.0, MINUTE, None),
        (8 * HOUR.0, HOUR, Some(MINUTE)),
        (2 * DAY.0, HOUR, None),
        (8 * DAY.0, DAY, Some(HOUR)),
        (2 * YEAR.0, DAY, None),
        (8 * YEAR.0, YEAR, Some(DAY)),
    ];
    let (_, (size, unit), smaller) = ranges.into_iter().find(|(end, ..)| seconds < *end).unwrap_or((0, YEAR, None));
    let whole = seconds.max(0) / size;
    match smaller.map(|(part, unit)| (seconds % size / part, unit)) {
        Some((remainder @ 1.., smaller)) => format!("{whole}{unit}{remainder}{smaller}"),
        _ => format!("{whole}{unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_change_their_units_at_the_same_points_as_in_kubectl() {
        let hour = 3_600;
        let day = 86_400;
        for (seconds, expected) in [
            (-2, "<invalid>"),
            (-1, "0s"),
            (119, "119s"),
            (120, "2m"),
            (599, "9m59s"),
            (601, "10m"),
            (3 * hour - 1, "179m"),
            (3 * hour + 59, "3h"),
            (8 * hour - 1, "7h59m"),
            (2 * day - 1, "47h"),
            (2 * day + hour, "2d1h"),
            (8 * day + hour, "8d"),
            (730 * day - 1, "729d"),
            (731 * day, "2y1d"),
            (8 * 365 * day + day, "8y"),
        ] {
            assert_eq!(duration(seconds * 1_000), expected);
        }
    }
}
