//! Checks the signature with which a cluster proves that it has a bootstrap token.
//!
//! The bootstrap signer of kube-controller-manager signs the kubeconfig in the ConfigMap `kube-public/cluster-info` with each
//! token. The signature is a JWS without its payload (RFC 7515, appendix F).

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde_json::Value;

const ID_BYTES: usize = 6;
const SECRET_BYTES: usize = 16;

/// A token of the form `ID.SECRET`. It is a credential, so it does not implement `Debug`.
pub struct BootstrapToken<'a> {
    id: &'a str,
    secret: &'a str,
}

impl<'a> BootstrapToken<'a> {
    /// Returns `None` for any other token, such as that of a service account.
    pub fn parse(token: &'a str) -> Option<BootstrapToken<'a>> {
        let (id, secret) = token.split_once('.')?;
        (id.len() == ID_BYTES && secret.len() == SECRET_BYTES).then_some(BootstrapToken { id, secret })
    }

    /// The kubeconfig in the data of `cluster-info`, if this token has signed it.
    pub fn signed_kubeconfig<'d>(&self, data: &'d Value) -> Option<&'d str> {
        let kubeconfig = data["kubeconfig"].as_str()?;
        // The server's header is compared and never parsed, so the server cannot choose the algorithm.
        let header = BASE64.encode(format!(r#"{{"alg":"HS256","kid":"{}"}}"#, self.id));
        let signature = data[format!("jws-kubeconfig-{}", self.id)].as_str()?;
        let tag = BASE64.decode(signature.strip_prefix(&header)?.strip_prefix("..")?).ok()?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes());
        let content = format!("{header}.{}", BASE64.encode(kubeconfig));
        hmac::verify(&key, content.as_bytes(), &tag).is_ok().then_some(kubeconfig)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const TOKEN: &str = "abcdef.0123456789abcdef";
    const SIGNATURE: &str = "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..3ZR7IfHD4V0NLYjj9trDyCFIZSwMzkyMpnxx9vCiSPI";

    fn is_signed(token: &str, kubeconfig: &str, signature: &str) -> bool {
        let data = json!({"kubeconfig": kubeconfig, "jws-kubeconfig-abcdef": signature});
        BootstrapToken::parse(token).unwrap().signed_kubeconfig(&data) == Some(kubeconfig)
    }

    #[test]
    fn only_the_tokens_own_signature_of_the_same_kubeconfig_is_valid() {
        assert!(is_signed(TOKEN, "kind: Config\n", SIGNATURE));
        assert!(!is_signed(TOKEN, "kind: Other\n", SIGNATURE));
        assert!(!is_signed("abcdef.0123456789abcdee", "kind: Config\n", SIGNATURE));
        assert!(!is_signed("abcdeg.0123456789abcdef", "kind: Config\n", SIGNATURE));
        let unsigned = BASE64.encode(r#"{"alg":"none","kid":"abcdef"}"#) + "..";
        for signature in ["", "..", &unsigned, &SIGNATURE[..SIGNATURE.len() - 43], &SIGNATURE[..SIGNATURE.len() - 3]] {
            assert!(!is_signed(TOKEN, "kind: Config\n", signature), "{signature}");
        }
    }

    #[test]
    fn other_tokens_are_not_bootstrap_tokens() {
        for token in ["", "abcdef.", "abcdef0123456789abcdef", "eyJhbGciOiJSUzI1NiJ9.e30.c2lnbmF0dXJl"] {
            assert!(BootstrapToken::parse(token).is_none(), "{token}");
        }
    }
}
