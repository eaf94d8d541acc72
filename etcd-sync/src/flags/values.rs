//! Value parsers. An error says what was expected; clap adds the flag and the given value.

use bytes::Bytes;
use common_runtime::flags::host_port;
use etcd_sync_core::etcd::kv::from_printable;
use etcd_sync_planner::dns::{self, NameServer};
use etcd_sync_planner::nslookup::{InvalidPodRef, PodRef};

pub fn name_server(text: &str) -> Result<NameServer, String> {
    let (host, port) = host_port(text, dns::PORT)
        .ok_or("expected HOST or HOST:PORT, like 10.0.0.53, ns1.example.com:5353 or [fd00::53]:53")?;
    Ok(NameServer { host: host.trim_matches(['[', ']']).to_owned(), port })
}

/// The name of a host or zone.
pub fn domain(text: &str) -> Result<String, String> {
    dns::name(text).map_err(|error| error.to_string())
}

/// Parses a TTL, given in seconds or as a duration.
pub fn ttl(text: &str) -> Result<u32, String> {
    let seconds = match text.parse::<u64>() {
        Ok(seconds) => Some(seconds),
        Err(_) => {
            humantime::parse_duration(text).ok().filter(|value| value.subsec_nanos() == 0).map(|value| value.as_secs())
        }
    };
    let seconds =
        seconds.and_then(|seconds| u32::try_from(seconds).ok()).filter(|seconds| (1..=86_400).contains(seconds));
    seconds.ok_or_else(|| "expected a TTL from 1s to 1d, like 60, 60s or 5m".to_owned())
}

pub fn monitor(text: &str) -> Result<String, String> {
    let url = text.strip_suffix('/').unwrap_or(text);
    match url.strip_prefix("http://").or_else(|| url.strip_prefix("https://")) {
        Some(address) if !address.is_empty() && !address.contains(['/', '@', ' ', '?']) => Ok(url.to_owned()),
        _ => Err("expected http://HOST[:PORT] or https://HOST[:PORT]".to_owned()),
    }
}

/// A key, or the beginning of one, as reports show it: `\xNN` for a byte that cannot be shown, `\\` for a backslash.
pub fn key(text: &str) -> Result<Bytes, String> {
    let key = if text.is_ascii() { from_printable(text) } else { Some(Bytes::copy_from_slice(text.as_bytes())) };
    let key = key.filter(|key| !key.is_empty());
    key.ok_or_else(|| {
        r"expected a key as `check` shows it, with \xNN for other bytes and \\ for a backslash".to_owned()
    })
}

/// A reference to a pod or a workload.
pub fn pod(text: &str) -> Result<PodRef, InvalidPodRef> {
    text.parse()
}
