//! Value parsers. An error says what was expected; clap adds the flag and the given value.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

/// A duration within bounds, written like `10s` or `1m30s`.
pub fn duration(least: &'static str, most: &'static str) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    move |text| {
        let bound = |text| humantime::parse_duration(text).expect("bounds are written in the source");
        match humantime::parse_duration(text) {
            Ok(value) if (bound(least)..=bound(most)).contains(&value) => Ok(value),
            Ok(_) => Err(format!("expected a duration from {least} to {most}")),
            Err(_) => Err(format!("expected a duration from {least} to {most}, like 500ms, 10s or 1m30s")),
        }
    }
}

/// As [`duration`], or `0` for never.
pub fn duration_or_never(least: &'static str, most: &'static str) -> impl Fn(&str) -> Result<Duration, String> + Clone {
    let within = duration(least, most);
    move |text| match text.trim_end_matches(char::is_alphabetic) {
        "0" => Ok(Duration::ZERO),
        _ => within(text).map_err(|error| format!("{error}, or 0 for never")),
    }
}

/// A number of bytes, with or without a unit.
pub fn bytes(text: &str) -> Result<u64, String> {
    let upper = text.to_ascii_uppercase();
    let units = [("K", 10), ("M", 20), ("G", 30)];
    let (digits, shift) =
        units.iter().find_map(|(unit, shift)| Some((upper.strip_suffix(unit)?, *shift))).unwrap_or((&upper, 0));
    let number = digits.parse::<u64>().ok().and_then(|number| number.checked_mul(1 << shift));
    number.ok_or_else(|| "expected a number of bytes, like 65536, 500K, 16M or 1G".to_owned())
}

/// A whole number within bounds.
pub fn number(least: u64, most: u64) -> impl Fn(&str) -> Result<u64, String> + Clone {
    move |text| match text.parse() {
        Ok(value) if (least..=most).contains(&value) => Ok(value),
        _ if most == u64::MAX => Err(format!("expected a whole number, {least} or more")),
        _ => Err(format!("expected a whole number from {least} to {most}")),
    }
}

/// An address to listen on.
pub fn listen(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| "expected ADDR:PORT with an IP address, like 0.0.0.0:8080 or [::]:8080".to_owned())
}

/// An address of a host.
pub fn address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| "expected an IP address, like 10.0.0.20 or fd00::20".to_owned())
}

/// A text that is not empty.
pub fn some_text(text: &str) -> Result<String, String> {
    match text.trim() {
        "" => Err("expected a value that is not empty".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

/// A host, an IPv6 address in brackets, and a port.
pub fn host_port(text: &str, default: u16) -> Option<(String, u16)> {
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Some((format!("[{address}]"), default));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default),
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let allowed = |byte: u8| byte == b'-' || byte == b'.' || byte.is_ascii_alphanumeric();
    let good = match bare {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.bytes().all(allowed),
    };
    (good && port != 0).then(|| (host.to_owned(), port))
}
