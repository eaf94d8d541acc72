//! Features and known bugs of etcd versions.

/// Returns a warning if a server version is unsupported or untested. docs/planning/limits.md describes the bugs
/// of supported versions.
///
/// `version` is what `Maintenance.Status` reports, such as `3.5.21`. Versions below 3.4 are refused, because they lack
/// progress requests and fragments. Sources: etcd's changelogs for 3.4 to 3.6.
pub fn version_warning(version: &str) -> Option<String> {
    let Some(have) = parse(version) else {
        return Some(format!("etcd reports the version {version:?}, which cannot be read: check it by hand"));
    };
    if have < (3, 4, 0) {
        return Some(format!(
            "etcd {version} is refused: versions before 3.4 have no watch progress requests and no watch fragments; \
             upgrade to {RECOMMENDED_VERSIONS} or later"
        ));
    }
    if (have.0, have.1) > NEWEST_TESTED {
        let (major, minor) = NEWEST_TESTED;
        return Some(format!(
            "etcd {version} is newer than {major}.{minor}, the newest tested version: upgrade this program, or test a switch first"
        ));
    }
    if !lacks_fix(have, OLDEST_SUPPORTED) {
        return None;
    }
    let reasons: Vec<&str> =
        KNOWN_BUGS.iter().filter(|(_, fixed)| lacks_fix(have, fixed)).map(|&(reason, _)| reason).collect();
    Some(format!(
        "etcd {version} has known bugs that matter here: {}; upgrade to {RECOMMENDED_VERSIONS} or later",
        reasons.join(", ")
    ))
}

/// Whether a server of this version may answer key-only reads without leases.
///
/// With etcd 3.7, each page of keys is therefore read twice.
pub(crate) fn omits_leases(version: &str) -> bool {
    parse(version).is_none_or(|version| version >= (3, 7, 0))
}

pub(crate) fn has_range_stream(version: &str) -> bool {
    parse(version).is_some_and(|version| version >= (3, 7, 0))
}

/// Interprets the quota in a member's status. etcd 3.5 reports none, and 3.6.0 to 3.6.5 report the default as 0
/// (etcd-io/etcd#20790). A negative quota is turned off.
pub(crate) fn quota_bytes(version: &str, reported: i64) -> Option<i64> {
    match reported {
        0 => parse(version).is_some_and(|version| version >= (3, 6, 0)).then_some(DEFAULT_QUOTA_BYTES),
        _ => Some(reported),
    }
}

/// The default of etcd's `--quota-backend-bytes`.
pub const DEFAULT_QUOTA_BYTES: i64 = 2 << 30;

const OLDEST_SUPPORTED: &[Version] = &[(3, 5, 21), (3, 6, 5)];

const NEWEST_TESTED: (u64, u64) = (3, 7);

type Version = (u64, u64, u64);

const RECOMMENDED_VERSIONS: &str = "3.5.28 / 3.6.9";

/// Each bug with its fix versions, one per minor release, in ascending order. Later minor releases are not affected.
const KNOWN_BUGS: &[(&str, &[Version])] = &[
    ("a watch can report progress ahead of its events", &[(3, 4, 25), (3, 5, 8)]),
    ("a watch can lose events", &[(3, 5, 13)]),
    ("a compaction can lose deletes from a watch", &[(3, 5, 18)]),
    ("linearizable reads can be stale", &[(3, 5, 28), (3, 6, 9)]),
];

/// Whether `have` lacks a fix. A minor release older than the first fixed one never got it.
fn lacks_fix(have: Version, fixed: &[Version]) -> bool {
    match fixed.iter().find(|fix| (fix.0, fix.1) == (have.0, have.1)) {
        Some(&fix) => have < fix,
        None => fixed.first().is_some_and(|&first| have < first),
    }
}

/// Parses versions such as `3.5.21`, `3.6.0-rc.1` and `v3.5.1+vendor`, ignoring suffixes.
fn parse(version: &str) -> Option<Version> {
    let version_core = version.trim().trim_start_matches('v').split(['-', '+']).next()?;
    let mut parts = version_core.split('.').map(|part| part.parse().ok());
    let parsed = (parts.next()??, parts.next()??, parts.next().unwrap_or(Some(0))?);
    parts.next().is_none().then_some(parsed)
}

#[cfg(test)]
mod tests {
    use super::{quota_bytes, version_warning};

    #[test]
    fn quota_of_zero_is_the_default_only_where_quotas_are_reported() {
        assert_eq!(quota_bytes("3.6.5", 0), Some(2 << 30));
        assert_eq!(quota_bytes("3.6.5", 1 << 20), Some(1 << 20));
        assert_eq!(quota_bytes("3.6.5", -1), Some(-1));
        assert_eq!(quota_bytes("3.5.21", 0), None);
    }

    #[test]
    fn supported_versions_get_no_warning() {
        for version in ["3.5.21", "3.5.35", "3.6.5", "3.6.16", "3.7.0", "v3.6.10+vendor"] {
            assert_eq!(version_warning(version), None, "{version}");
        }
    }

    #[test]
    fn an_untested_newer_version_gets_a_warning() {
        for version in ["3.8.0", "4.0.0"] {
            assert!(version_warning(version).unwrap().contains("newest tested"), "{version}");
        }
    }

    #[test]
    fn warnings_for_old_versions_name_their_bugs() {
        let reasons = |version| version_warning(version).unwrap();
        assert!(reasons("3.5.20").contains("stale") && !reasons("3.5.20").contains("lose"));
        assert!(reasons("3.6.4").contains("stale") && !reasons("3.6.4").contains("lose"));
        assert!(reasons("3.6.0-rc.1").contains("stale"));
        assert!(reasons("3.5.17").contains("lose deletes") && !reasons("3.5.17").contains("lose events"));
        assert!(reasons("3.5.7").contains("progress ahead"));
        assert!(reasons("3.4.24").contains("progress ahead") && reasons("3.4.30").contains("stale"));
        assert!(!reasons("3.4.30").contains("progress ahead"));
        assert!(reasons("3.3.27").contains("refused"));
        assert!(reasons("nonsense").contains("by hand"));
    }
}
