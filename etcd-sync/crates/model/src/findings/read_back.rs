//! Messages about objects that the standby's API server cannot read, for `status` and the preflight.

use common_text::{UnixMs, ago, count};
use etcd_sync_core::link::read_back::{ReadBack, Unreadable};

pub const REMEDY: &str = "configure the standby's API server with the primary's encryption configuration and restart \
    it; its log names the key";

/// Summarizes the read-back in one line.
pub fn summary(read: &ReadBack, now_ms: UnixMs) -> String {
    match (&read.not_asked, unreadable(read)) {
        (_, Some(unreadable)) => format!("{unreadable}: {REMEDY}"),
        (Some(why), None) => format!("the standby's API server was not queried: {why}"),
        (None, None) => {
            let objects = count(read.objects, "object");
            let passed =
                format!("the standby's API server read all copied data ({objects}) {}", ago(now_ms, read.at_ms));
            unasked(read).map_or_else(|| passed.clone(), |unasked| format!("{passed}, but {unasked}"))
        }
    }
}

/// Names the API servers that could not be asked, if there are any.
pub fn unasked(read: &ReadBack) -> Option<String> {
    let servers = Vec::from_iter(read.unasked_servers.iter().map(String::as_str)).join(", ");
    (!servers.is_empty())
        .then(|| format!("these API servers of the standby could not be asked to decrypt the copies: {servers}"))
}

/// Lists the unreadable resources with their errors, if there are any.
pub fn unreadable(read: &ReadBack) -> Option<String> {
    let describe = |Unreadable { resource, why, servers }: &Unreadable| {
        let at = if servers.is_empty() { String::new() } else { format!(" at {}", servers.join(" and ")) };
        format!("{resource}{at} ({why})")
    };
    let kinds: Vec<String> = read.unreadable.iter().map(describe).collect();
    (!kinds.is_empty()).then(|| format!("the standby's API server cannot read {}", kinds.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_says_whether_standby_api_server_can_read_objects_or_was_not_queried() {
        let good = ReadBack { at_ms: UnixMs::ZERO, objects: 2, ..ReadBack::default() };
        assert!(summary(&good, UnixMs(60_000)).contains("read all copied data (2 objects)"));
        let not_asked = ReadBack { not_asked: Some("no address".into()), ..good.clone() };
        assert!(
            summary(&not_asked, UnixMs::ZERO).ends_with("was not queried: no address")
                && unreadable(&not_asked).is_none()
        );
        let bad = Unreadable { resource: "secrets".into(), why: "500".into(), servers: vec![] };
        let text = summary(&ReadBack { unreadable: vec![bad], ..good }, UnixMs::ZERO);
        assert!(text.starts_with("the standby's API server cannot read secrets (500): configure"), "{text}");
    }
}
