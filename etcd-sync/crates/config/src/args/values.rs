//! Value parsers. An error says what was expected; clap adds the flag and the given value.

use common_runtime::flags::host_port;
use common_text::names::NameRule;

/// A text that cannot be the name of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected 1 to 40 lower-case letters, digits and dashes")]
pub struct InvalidLinkName;

/// Parses the name of a link.
pub fn link(text: &str) -> Result<String, InvalidLinkName> {
    if NameRule::lower_case("-").max_len(40).matches(text) {
        return Ok(text.to_owned());
    }
    Err(InvalidLinkName)
}

/// The longest name of a cluster. It must fit into a label selector of the catalog.
const NAME_BYTES_MAX: usize = 63;

/// Roles, and names that the catalog's kubectl entries and queries use for other purposes.
const RESERVED_NAMES: [&str; 3] = ["primary", "standby", "clusterpedia"];

/// Parses the name of a cluster.
pub fn cluster_name(text: &str) -> Result<String, String> {
    let is_valid = NameRule::lower_case("-.").max_len(NAME_BYTES_MAX).alphanumeric_ends().matches(text);
    if RESERVED_NAMES.contains(&text) {
        Err("this name is reserved; use one that stays true after a failover, like site-a".to_owned())
    } else if is_valid {
        Ok(text.to_owned())
    } else {
        Err(format!("expected 1 to {NAME_BYTES_MAX} lower-case letters and digits, with dashes or dots between them"))
    }
}

/// The address of an API server, completed to `host:port`; an IPv6 address comes out in brackets.
/// A URL means the same as in `--standby-api-server`, so its default port is that of HTTPS.
pub fn vip(text: &str) -> Result<String, String> {
    let (address, default_port) = match text.strip_prefix("https://") {
        Some(address) => (address.strip_suffix('/').unwrap_or(address), HTTPS_PORT),
        None => (text, API_PORT),
    };
    let (host, port) = host_port(address, default_port)
        .ok_or("expected HOST or HOST:PORT, like 10.0.0.10, 10.0.0.10:6443 or [fd00::10]:6443")?;
    Ok(format!("{host}:{port}"))
}

pub fn api_server(text: &str) -> Result<String, String> {
    match text.strip_prefix("https://").map(|address| address.strip_suffix('/').unwrap_or(address)) {
        Some(address) if !address.is_empty() && !address.contains(['/', '@', ' ']) => Ok(format!("https://{address}")),
        _ => Err("expected https://HOST:PORT".to_owned()),
    }
}

const API_PORT: u16 = 6443;
const HTTPS_PORT: u16 = 443;
