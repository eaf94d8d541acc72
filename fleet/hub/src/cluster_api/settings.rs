//! The settings for new agents. Cluster API applies them only once, so the hub checks them first.

use anyhow::{Result, anyhow, ensure};
use common_runtime::input::TOKEN_BYTES_MAX;
use common_text::encoding;
use etcd_sync_fleet_api::{flags, url};
use etcd_sync_fleet_core::registration::BootstrapToken;
use k8s_openapi::api::core::v1::Secret;

/// The longest image name, URL or list of hashes.
const MAX_VALUE_BYTES: u64 = 2048;

/// Valid settings. They contain a token, so they do not implement `Debug`.
#[derive(Clone, PartialEq, Eq)]
pub struct Settings {
    pub image: String,
    pub parent_url: String,
    pub token: String,
    pub ca_hashes: Vec<String>,
}

impl Settings {
    /// Reads the keys of the Secret. An error names the key, and never its value.
    pub fn parse(secret: &Secret) -> Result<Settings> {
        let url = word(secret, "parentURL", MAX_VALUE_BYTES)?;
        let hashes = text(secret, "caHash", MAX_VALUE_BYTES)?;
        let token = word(secret, "regToken", TOKEN_BYTES_MAX)?;
        ensure!(
            !hashes.is_empty() || BootstrapToken::parse(&token).is_some(),
            "regToken is not a bootstrap token, so agents cannot verify the parent with it; set caHash"
        );
        Ok(Settings {
            image: word(secret, "image", MAX_VALUE_BYTES)?,
            parent_url: url::https(&url).map_err(|problem| anyhow!("parentURL: {problem}"))?,
            token,
            ca_hashes: flags::ca_hashes(&hashes).map_err(|problem| anyhow!("caHash: {problem}"))?,
        })
    }
}

fn word(secret: &Secret, key: &str, limit: u64) -> Result<String> {
    let word = text(secret, key, limit)?;
    ensure!(!word.is_empty() && !word.contains("${"), "{key} is not set");
    ensure!(word.bytes().all(|byte| byte.is_ascii_graphic()), "{key} must be one word of ASCII characters");
    Ok(word)
}

fn text(secret: &Secret, key: &str, limit: u64) -> Result<String> {
    let bytes = secret.data.as_ref().and_then(|data| data.get(key)).map_or(&[][..], |value| &value.0);
    let text = encoding::decode(bytes).map_err(|error| anyhow!("{key} cannot be read: {error}"))?;
    let text = text.trim();
    ensure!(text.len() as u64 <= limit, "{key} exceeds the limit of {limit} bytes");
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use k8s_openapi::ByteString;

    use super::*;

    fn error(key: &str, value: &str) -> Option<String> {
        let token = "abcdef.0123456789abcdef";
        let data = [("image", "fleet:1\n"), ("parentURL", "https://a.test"), ("regToken", token), (key, value)];
        let data = data.map(|(key, value)| (key.to_owned(), ByteString(value.into())));
        Settings::parse(&Secret { data: Some(data.into()), ..Secret::default() }).err().map(|error| error.to_string())
    }

    #[test]
    fn invalid_setting_error_names_the_secret_key_but_not_its_value() {
        assert_eq!(error("image", &"a".repeat(2048)), None);
        for (key, value, reason) in [
            ("image", &*"a".repeat(2049), "limit of 2048"),
            ("image", "", "not set"),
            ("image", "hidden\ncommand: [sh]", "one word"),
            ("regToken", "${REGTOKEN}", "not set"),
            ("regToken", "hidden", "set caHash"),
            ("parentURL", "https://user:hidden@a.test", "HTTPS URL"),
            ("caHash", "hidden", "sha256"),
        ] {
            let error = error(key, value).unwrap();
            assert!(error.starts_with(key) && error.contains(reason) && !error.contains("hidden"), "{error}");
        }
    }
}
