//! The URL of an API server.

use common_runtime::flags;
use http::Uri;

use crate::error::SettingError;

/// Parses an HTTPS URL, and removes trailing slashes. The error does not repeat the text, which could contain credentials.
pub fn https(text: &str) -> Result<String, SettingError> {
    let url = text.trim().trim_end_matches('/');
    let is_valid = url.starts_with("https://") && !url.contains(['?', '#']) && host_port(url).is_some();
    is_valid.then(|| url.to_owned()).ok_or(SettingError::HttpsUrl)
}

/// The `host:port` of a URL.
pub fn host_port(url: &str) -> Option<String> {
    let default = if url.starts_with("http://") { 80 } else { 443 };
    let (host, port) = flags::host_port(url.parse::<Uri>().ok()?.authority()?.as_str(), default)?;
    Some(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_plain_https_urls_are_accepted() {
        assert_eq!(https(" https://a.test:6443/\n").as_deref(), Ok("https://a.test:6443"));
        assert_eq!(host_port("https://[::1]/prefix").as_deref(), Some("[::1]:443"));
        for text in [
            "",
            "a.test:6443",
            "http://a.test",
            "https://",
            "https://u:p@a.test",
            "https://a.test:99999",
            "${PARENTURL}",
        ] {
            assert!(https(text).is_err(), "{text}");
        }
    }
}
