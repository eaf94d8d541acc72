//! The parameters of a watch. No I/O.

use std::time::Duration;

use common_apiserver::status::{Result, Status, quoted};
use common_runtime::flags;
use etcd_sync_catalog_core::query::{ListOptions, Owner, OwnerId, Start};

const DURATION_MAX: Duration = Duration::from_secs(3_600);
/// kube-apiserver's default `--request-timeout`.
const PROXY_TIMEOUT: Duration = Duration::from_secs(60);

/// The parameters that only a watch has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchOptions {
    /// The position after which the changes begin; `None` for the current one.
    pub after: Option<i64>,
    /// Whether the existing objects come first.
    pub initial_events: bool,
    /// Whether a bookmark marks the end of the initial events.
    pub sends_end_bookmark: bool,
    /// Whether the client accepts bookmarks.
    pub bookmarks: bool,
    /// The time after which the watch ends.
    pub duration: Duration,
}

impl WatchOptions {
    /// Parses the watch parameters. If `has_proxy_timeout`, kube-apiserver's request timeout applies, and the watch ends
    /// before that timeout, because an aborted response would make an informer relist.
    pub fn parse<'a>(parameter: impl Fn(&str) -> Option<&'a str>, has_proxy_timeout: bool) -> Result<WatchOptions> {
        // As in Kubernetes, every value except `0` and `false` means true.
        let flag = |name| parameter(name).map(|text| text != "0" && !text.eq_ignore_ascii_case("false"));
        let number = |name| match parameter(name).filter(|text| !text.is_empty()) {
            None => Ok(None),
            Some(text) => text.parse::<u64>().map(|number| Some(number).filter(|number| *number > 0)).map_err(|_| {
                Status::bad_request(format!("invalid {name} {}: use a whole number that is not negative", quoted(text)))
            }),
        };
        if let Some(text) = parameter("resourceVersionMatch").filter(|text| !matches!(*text, "" | "NotOlderThan")) {
            let message = format!("invalid resourceVersionMatch {}: a watch takes only NotOlderThan", quoted(text));
            return Err(Status::bad_request(message));
        }
        let version = number("resourceVersion")?.map(|version| i64::try_from(version).unwrap_or(i64::MAX));
        let streams_list = flag("sendInitialEvents");
        let bookmarks = flag("allowWatchBookmarks").unwrap_or(false);
        let initial_events = streams_list.unwrap_or(version.is_none());
        let mut duration = number("timeoutSeconds")?.map_or(DURATION_MAX, Duration::from_secs).min(DURATION_MAX);
        if has_proxy_timeout {
            let shorter = parameter("timeout").and_then(|text| flags::duration("1ms", "1m")(text).ok());
            duration = duration.min(shorter.unwrap_or(PROXY_TIMEOUT) * 11 / 12);
        }
        let sends_end_bookmark = bookmarks && streams_list == Some(true);
        Ok(WatchOptions {
            after: version.filter(|_| !initial_events),
            initial_events,
            sends_end_bookmark,
            bookmarks,
            duration,
        })
    }
}

/// Rejects search parameters that a watch cannot evaluate from the changed object alone.
pub fn check_search(options: &ListOptions) -> Result<()> {
    let is_direct = |owner: &Owner| matches!(owner.id, OwnerId::Uid(_)) && *owner.seniority.end() == 0;
    let unsupported = [
        (options.query.removed, "removed; it reports deletions anyway"),
        (options.versions || options.at.is_some(), "versions or at; get the object instead"),
        (options.inject_events, "injectEvents; watch the events instead"),
        (options.start != Start::First, "continue or an offset; remove it"),
        (!options.query.owner.iter().all(is_direct), "ownerName or ownerSeniority; use the direct owner's ownerUID"),
    ];
    match unsupported.into_iter().find(|(is_given, _)| *is_given) {
        Some((_, text)) => Err(Status::bad_request(format!("a watch does not take {text}"))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str, has_proxy_timeout: bool) -> Result<WatchOptions> {
        WatchOptions::parse(
            |name| query.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')),
            has_proxy_timeout,
        )
    }

    #[test]
    fn watch_start_options_follow_kubernetes_semantics() {
        for (query, expected) in [
            ("", (None, true, false)),
            ("resourceVersion=0&allowWatchBookmarks=true", (None, true, false)),
            ("resourceVersion=7", (Some(7), false, false)),
            ("resourceVersion=7&sendInitialEvents=true&allowWatchBookmarks=true", (None, true, true)),
            ("sendInitialEvents=false", (None, false, false)),
        ] {
            let options = parse(query, false).unwrap();
            assert_eq!((options.after, options.initial_events, options.sends_end_bookmark), expected, "{query}");
        }
        for query in ["resourceVersion=x", "resourceVersion=-1", "timeoutSeconds=1.5", "resourceVersionMatch=Exact"] {
            assert!(parse(query, false).is_err(), "{query}");
        }
    }

    #[test]
    fn watch_duration_is_capped_below_proxy_timeout() {
        for (query, has_proxy_timeout, seconds) in [
            ("", false, 3_600),
            ("timeoutSeconds=18446744073709551615", false, 3_600),
            ("timeoutSeconds=300&timeout=5m0s", false, 300),
            ("timeoutSeconds=300&timeout=5m0s", true, 55),
            ("timeoutSeconds=12&timeout=12s", true, 11),
            ("timeoutSeconds=5", true, 5),
        ] {
            assert_eq!(parse(query, has_proxy_timeout).unwrap().duration.as_secs(), seconds, "{query}");
        }
    }
}
