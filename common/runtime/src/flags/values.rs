//! Value parsers. An error says what was expected; clap adds the flag and the given value.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use common_text::names::NameRule;

/// An invalid value of a flag. Each variant names the form that was expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    #[error("expected a duration from {least} to {most}")]
    DurationInRange { least: &'static str, most: &'static str },
    #[error("expected a duration from {least} to {most} with a unit, like {example}")]
    DurationWithUnit { least: &'static str, most: &'static str, example: String },
    /// An error of [`duration`], for a flag that also accepts `0`.
    #[error("{0}, or 0 for never")]
    DurationOrNever(Box<ValueError>),
    #[error("expected a number of bytes, like 65536, 500K, 16M or 1G")]
    Bytes,
    #[error("expected a whole number, {least} or more")]
    NumberAtLeast { least: u64 },
    #[error("expected a whole number from {least} to {most}")]
    NumberInRange { least: u64, most: u64 },
    #[error("expected ADDR:PORT with an IP address, like 0.0.0.0:8080 or [::]:8080")]
    SocketAddress,
    #[error("expected an IP address, like 10.0.0.20 or fd00::20")]
    IpAddress,
    #[error("expected NAME=true or NAME=false")]
    FeatureGate,
    #[error("expected a value that is not empty")]
    NonEmptyText,
}

/// Returns a parser for durations such as `1m30s`, between `least` and `most`.
pub fn duration(least: &'static str, most: &'static str) -> impl Fn(&str) -> Result<Duration, ValueError> + Clone {
    move |text| {
        let bound = |text| humantime::parse_duration(text).expect("bounds are written in the source");
        let bounds = bound(least)..=bound(most);
        match (humantime::parse_duration(text.trim()), text.trim().parse().map(Duration::from_secs)) {
            (Ok(value), _) if bounds.contains(&value) => Ok(value),
            (Ok(_), _) => Err(ValueError::DurationInRange { least, most }),
            (Err(_), Ok(value)) if bounds.contains(&value) => {
                Err(ValueError::DurationWithUnit { least, most, example: format!("{}s", value.as_secs()) })
            }
            (Err(_), _) => Err(ValueError::DurationWithUnit { least, most, example: most.to_owned() }),
        }
    }
}

/// As [`duration`], or `0` for never.
pub fn duration_or_never(
    least: &'static str,
    most: &'static str,
) -> impl Fn(&str) -> Result<Duration, ValueError> + Clone {
    let within = duration(least, most);
    move |text| match text.trim_end_matches(char::is_alphabetic) {
        "0" => Ok(Duration::ZERO),
        _ => within(text).map_err(|error| ValueError::DurationOrNever(Box::new(error))),
    }
}

/// A number of bytes, with or without a unit. `8G`, `8Gi`, `8GB` and `8 GiB` are the same power of 1024.
pub fn bytes(text: &str) -> Result<u64, ValueError> {
    let text = text.trim();
    // A fraction without a unit is a mistake, and could be rounded to 0, which often means "no limit".
    if text.contains('.') && !text.ends_with(char::is_alphabetic) {
        return Err(ValueError::Bytes);
    }
    parse_size::Config::new().with_binary().parse_size(text).map_err(|_| ValueError::Bytes)
}

/// Returns a parser for integers between `least` and `most`.
pub fn number(least: u64, most: u64) -> impl Fn(&str) -> Result<u64, ValueError> + Clone {
    move |text| match text.parse() {
        Ok(value) if (least..=most).contains(&value) => Ok(value),
        _ if most == u64::MAX => Err(ValueError::NumberAtLeast { least }),
        _ => Err(ValueError::NumberInRange { least, most }),
    }
}

/// An address to listen on.
pub fn listen(text: &str) -> Result<SocketAddr, ValueError> {
    text.parse().map_err(|_| ValueError::SocketAddress)
}

pub fn address(text: &str) -> Result<IpAddr, ValueError> {
    text.parse().map_err(|_| ValueError::IpAddress)
}

/// A feature gate as `NAME=BOOL`.
pub fn feature_gate(text: &str) -> Result<(String, bool), ValueError> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    match value.trim().to_ascii_lowercase().as_str() {
        "true" | "t" | "1" => Ok((name.trim().to_owned(), true)),
        "false" | "f" | "0" => Ok((name.trim().to_owned(), false)),
        _ => Err(ValueError::FeatureGate),
    }
}

/// Parses a non-empty string.
pub fn non_empty_text(text: &str) -> Result<String, ValueError> {
    match text.trim() {
        "" => Err(ValueError::NonEmptyText),
        _ => Ok(text.to_owned()),
    }
}

/// Parses `HOST[:PORT]`. An IPv6 host is returned in brackets.
pub fn host_port(text: &str, default: u16) -> Option<(String, u16)> {
    if let Ok(address) = text.parse::<Ipv6Addr>() {
        return Some((format!("[{address}]"), default));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port.parse().ok()?),
        _ => (text, default),
    };
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let good = match bare {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => NameRule::any_case("-.").matches(host),
    };
    (good && port != 0).then(|| (host.to_owned(), port))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn byte_size_parser_accepts_fractions_and_rejects_unknown_units() {
        assert_eq!(bytes("1.5Gi"), Ok(3 << 29));
        assert_eq!(bytes("65536"), Ok(65_536));
        for text in ["0.4", "1,5G", "8Gb/s", "-1", "8X", "", "99999999999T"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn size_suffixes_like_g_gi_gb_and_gib_parse_to_the_same_value(number in 0..1_u64 << 20, power in 0..4_usize, space in " ?", suffix in "|i|B|iB|b") {
            let text = format!("{number}{space}{}{suffix}", ["K", "m", "G", "T"][power]);
            prop_assert_eq!(bytes(&text), Ok(number << (10 * (power + 1))));
        }

        #[test]
        fn example_value_suggested_by_a_parse_error_is_itself_valid(text in "[0-9]{1,7}|\\PC{0,8}") {
            let parse = duration("1s", "1d");
            let _ = bytes(&text);
            if let Err(ValueError::DurationWithUnit { example, .. }) = parse(&text) {
                prop_assert!(parse(&example).is_ok());
            }
        }

        #[test]
        fn formatted_durations_round_trip(millis in 1_000..86_400_000_u64) {
            let value = Duration::from_millis(millis);
            prop_assert_eq!(duration("1s", "1d")(&humantime::format_duration(value).to_string()), Ok(value));
        }
    }
}
