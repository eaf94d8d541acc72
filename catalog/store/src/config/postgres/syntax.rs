//! The notations of connection parameters: URLs, `key=value` pairs and service files.
//!
//! The driver's parser refuses a string with a parameter that it does not know, such as `sslrootcert`. This module therefore
//! splits the string first.

use percent_encoding::percent_decode_str;

/// Parameters in the order in which they were written.
pub(super) type Pairs = Vec<(String, String)>;

/// Whether a text begins like `host=db`.
pub(crate) fn is_keyword_form(text: &str) -> bool {
    text.split_once('=').is_some_and(|(key, _)| is_name(key.trim()))
}

pub(super) fn is_name(key: &str) -> bool {
    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(&byte))
}

/// Splits a URL or `key=value` pairs.
pub(super) fn parse(dsn: &str) -> Result<Pairs, String> {
    match dsn.split_once("://").filter(|(scheme, _)| !scheme.contains('=')) {
        Some((_, rest)) => Ok(url(rest)),
        None => keywords(dsn),
    }
}

/// The parameters in one section of a service file; `None` if it has no such section.
pub(super) fn service(text: &str, name: &str) -> Option<Result<Pairs, String>> {
    let mut lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let heading = format!("[{name}]");
    lines.find(|line| line.starts_with(&heading))?;
    let pair = |line: &str| match line.split_once('=') {
        Some((key, value)) if is_name(key) && key != "service" => Ok((key.to_owned(), value.to_owned())),
        _ => Err("the service has an invalid line: write one key=value on each line, without spaces".to_owned()),
    };
    Some(lines.take_while(|line| !line.starts_with('[')).map(pair).collect())
}

/// Splits `user:password@host:port,host:port/database?key=value`. The password may have special characters that are not
/// encoded.
fn url(url: &str) -> Pairs {
    // An `@` in a parameter does not end the credentials.
    let is_parameter =
        |at: &usize| url[..*at].split_once('?').is_some_and(|(start, end)| start.contains('/') && end.contains('='));
    let end = url.rmatch_indices('@').map(|(at, _)| at).find(|at| !is_parameter(at));
    let (credentials, rest) = end.map_or(("", url), |at| (&url[..at], &url[at + 1..]));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (addresses, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (hosts, ports): (Vec<_>, Vec<_>) = addresses.split(',').map(host_and_port).unzip();
    let hosts = hosts.join(",");
    let ports = ports.join(",");
    let mut pairs =
        vec![("user", user), ("password", password), ("host", &hosts), ("port", &ports), ("dbname", database)];
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        match pair.split_once('=') {
            Some(pair) => pairs.push(pair),
            None => tracing::warn!("ignoring a parameter of the URL that has no value: write ?key=value&key=value"),
        }
    }
    let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
    pairs.into_iter().map(|(key, value)| (decode(key), decode(value))).collect()
}

fn host_and_port(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').filter(|(_, port)| !port.ends_with(']')).unwrap_or((address, ""));
    (host.trim_start_matches('[').trim_end_matches(']'), port)
}

/// Splits `host=db password='a b'`.
fn keywords(dsn: &str) -> Result<Pairs, String> {
    const INVALID: &str = "the dsn must be a postgres:// URL, or pairs like host=db user=catalog password='a b'";
    let mut pairs = Pairs::new();
    let mut rest = dsn;
    while !rest.is_empty() {
        let (key, tail) = rest.split_once('=').ok_or(INVALID)?;
        let quoted = tail.trim_start().strip_prefix('\'');
        let mut characters = quoted.unwrap_or(tail.trim_start()).chars();
        let mut value = String::new();
        loop {
            match characters.next() {
                Some('\\') => value.extend(characters.next()),
                Some('\'') if quoted.is_some() => break,
                Some(character) if quoted.is_some() || !character.is_whitespace() => value.push(character),
                None if quoted.is_some() => return Err(INVALID.to_owned()),
                _ => break,
            }
        }
        pairs.push((key.trim().to_owned(), value));
        rest = characters.as_str().trim_start();
    }
    Ok(pairs)
}
