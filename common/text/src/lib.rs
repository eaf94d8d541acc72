//! Text for terminals: lines and tables of at most [`WIDTH`] columns, times, counts and lists. No I/O, clock or async.
//! Text that users write is read with [`encoding`] and [`yaml`].
//!
//! ```
//! use common_text::{count, table};
//!
//! let rows = [["NAME".to_owned(), "SIZE".to_owned()], ["secrets".to_owned(), count(2, "key")]];
//! assert_eq!(table(&rows), "NAME     SIZE\nsecrets  2 keys\n");
//! ```

pub mod encoding;
mod escape;
pub mod names;
pub mod style;
mod table;
mod unix_ms;
pub mod yaml;

use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};

pub use escape::{escape, escape_json};
pub use table::{Columns, table, wide_table};
use textwrap::{Options, WordSeparator, WordSplitter, WrapAlgorithm};
pub use unix_ms::UnixMs;

/// The default width of a terminal.
pub const WIDTH: usize = 80;

/// Breaks a text into lines: the first begins with `first`, the others with `rest`. A word that is longer than a line (a key,
/// a URL) stays whole. Ends with a line feed.
pub fn wrap(text: &str, first: &str, rest: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    if words.is_empty() {
        // textwrap would drop `first`, which can be a label.
        return format!("{}\n", first.trim_end());
    }
    let options = Options::new(WIDTH)
        .initial_indent(first)
        .subsequent_indent(rest)
        .break_words(false)
        .word_separator(WordSeparator::AsciiSpace)
        .word_splitter(WordSplitter::NoHyphenation)
        .wrap_algorithm(WrapAlgorithm::FirstFit);
    textwrap::fill(&words.join(" "), options) + "\n"
}

/// Formats a time as `2026-01-02T03:04:05Z`.
pub fn moment(at_ms: UnixMs) -> String {
    rfc3339(Duration::from_millis(at_ms.get()))
}

/// Formats Unix seconds as `2026-12-01T10:00:00Z`.
pub fn date(seconds: i64) -> String {
    rfc3339(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

fn rfc3339(since: Duration) -> String {
    // The formatter supports only years up to 9999.
    let max_timestamp = Duration::from_secs(253_402_300_799);
    humantime::format_rfc3339_seconds(UNIX_EPOCH + since.min(max_timestamp)).to_string()
}

/// Formats a duration as `0.3 s`, `12.5 s` or `3m 20s`.
pub fn span(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..60 => format!("{seconds}.{} s", time.subsec_millis() / 100),
        seconds => humantime::format_duration(Duration::from_secs(seconds)).to_string(),
    }
}

/// Formats a duration in at most two units: `0.3 s`, `3h 12m`, `34 days`.
pub fn age(time: Duration) -> String {
    let days = time.as_secs() / 86_400;
    if days >= 2 {
        return format!("{days} days");
    }
    span(time).split(' ').take(2).collect::<Vec<_>>().join(" ")
}

/// Formats the time between two moments as `3h 12m ago`.
pub fn ago(now_ms: UnixMs, then_ms: UnixMs) -> String {
    format!("{} ago", age(now_ms.since(then_ms)))
}

/// An age for a column of a table, in its largest unit, as kubectl shows it: `90s`, `12m`, `3d`.
pub fn short_age(time: Duration) -> String {
    match time.as_secs() {
        s @ 0..120 => format!("{s}s"),
        s @ 120..7_200 => format!("{}m", s / 60),
        s @ 7_200..172_800 => format!("{}h", s / 3_600),
        s => format!("{}d", s / 86_400),
    }
}

/// Formats a number with a regular noun: `1 key`, `2 keys`.
pub fn count(number: u64, one: &str) -> String {
    if number == 1 { format!("1 {one}") } else { format!("{number} {one}s") }
}

/// Lists up to `most` names out of a total of `count`, as in `a, b and 3 more`.
pub fn first<T: AsRef<str>>(names: &[T], count: u64, most: usize) -> String {
    let shown: Vec<&str> = names.iter().take(most).map(AsRef::as_ref).collect();
    let more = count.saturating_sub(shown.len() as u64);
    let mut text = shown.join(", ");
    if more > 0 {
        text.push_str(&format!(" and {more} more"));
    }
    text
}

/// Formats an error and its sources. A source is skipped if an earlier message already includes it.
pub fn causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let words = cause.to_string();
        if !text.contains(&words) {
            text.push_str(&format!(": {words}"));
        }
        source = cause.source();
    }
    text
}

/// Quotes a word for a shell, if it needs that.
pub fn quoted(word: &str) -> String {
    let is_shell_safe = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:@%+,".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_shell_safe) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formatted_error_chain_omits_repeated_messages() {
        #[derive(Debug, thiserror::Error)]
        #[error("cannot read a.yaml: {0}")]
        struct Repeats(#[source] std::io::Error);
        #[derive(Debug, thiserror::Error)]
        #[error("no plan")]
        struct Silent(#[source] Repeats);
        let error = Silent(Repeats(std::io::Error::other("no such file")));
        assert_eq!(causes(&error), "no plan: cannot read a.yaml: no such file");
    }

    #[test]
    fn wrap_limits_line_width_without_splitting_words() {
        let text = "a rather long text that must be broken somewhere before the eightieth column is reached, and then once more";
        let wrapped = wrap(text, "  1 ", "    ");
        assert!(wrapped.lines().all(|line| line.len() <= WIDTH), "{wrapped}");
        assert!(wrapped.lines().skip(1).all(|line| line.starts_with("    ")), "{wrapped}");
        assert_eq!(wrapped.split_whitespace().skip(1).collect::<Vec<_>>().join(" "), text);
        let key = "k".repeat(100);
        assert_eq!(wrap(&format!("the key {key} stays"), "", "  "), format!("the key\n  {key}\n  stays\n"));
        assert_eq!(wrap("", "", ""), "\n");
        assert_eq!(wrap(" ", "label: ", "  "), "label:\n");
    }

    #[test]
    fn wrap_joins_lines_and_never_splits_a_flag_or_a_path() {
        let start = "a".repeat(WIDTH - 12);
        for word in ["--standby-endpoints", "/registry/pods/default"] {
            assert_eq!(wrap(&format!("{start}\n  b {word}"), "", "  "), format!("{start} b\n  {word}\n"));
        }
    }

    #[test]
    fn durations_timestamps_and_counts_are_formatted() {
        let ms = Duration::from_millis;
        assert_eq!([0, 12_345, 59_999, 200_000].map(|time| span(ms(time))), ["0.0 s", "12.3 s", "59.9 s", "3m 20s"]);
        let ages = [300, 11_525_000, 172_799_999, 172_800_000].map(|time| age(ms(time)));
        assert_eq!(ages, ["0.3 s", "3h 12m", "1day 23h", "2 days"]);
        assert_eq!(
            (ago(UnixMs(62_000), UnixMs(1_000)), ago(UnixMs::ZERO, UnixMs(9))),
            ("1m 1s ago".into(), "0.0 s ago".into())
        );
        let short = [0, 119, 120, 7_199, 7_200, 172_799, 172_800].map(|s| short_age(Duration::from_secs(s)));
        assert_eq!(short, ["0s", "119s", "2m", "119m", "2h", "47h", "2d"]);
        assert_eq!(
            (moment(UnixMs(1_767_323_045_678)), date(1_767_323_045)),
            ("2026-01-02T03:04:05Z".into(), moment(UnixMs(1_767_323_045_000)))
        );
        assert_eq!((date(-1), date(i64::MAX)), ("1970-01-01T00:00:00Z".into(), "9999-12-31T23:59:59Z".into()));
        assert_eq!((first(&["a", "b"], 5, 1), first(&["a", "b"], 2, 9)), ("a and 4 more".into(), "a, b".into()));
        assert_eq!((count(1, "key"), count(0, "key")), ("1 key".into(), "0 keys".into()));
    }
}
