//! TSIG keys in the syntax of BIND's configuration, as `tsig-keygen` writes them:
//! `key "name" { algorithm hmac-sha256; secret "base64"; };`.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hickory_proto::rr::rdata::tsig::TsigAlgorithm;
use zeroize::Zeroizing;

use super::name::name;

/// A key that signs updates. `Debug` shows no secret.
#[derive(Clone)]
pub struct TsigKey {
    /// Normalized by [`name`].
    pub name: String,
    pub algorithm: TsigAlgorithm,
    pub secret: Zeroizing<Vec<u8>>,
}

/// An unusable key file. Messages never include the secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFileError {
    #[error(
        "line {line}: expected {expected}; the file must have the format that tsig-keygen writes: key \"NAME\" {{ \
         algorithm hmac-sha256; secret \"BASE64\"; }};"
    )]
    Syntax {
        /// The line number, starting at 1.
        line: usize,
        expected: &'static str,
    },
    /// The file has more than one key, so it would be unclear which one is used.
    #[error("the file contains more than one key; keep only the key that may change the record")]
    SeveralKeys,
    /// An algorithm that is too weak or unknown.
    #[error(
        "the algorithm {0} is not supported: create a key with hmac-sha256 (tsig-keygen -a hmac-sha256 NAME) and \
         allow it on the server"
    )]
    Algorithm(String),
    #[error("the key's name is not a valid domain name")]
    Name,
    /// The secret is not base64, or empty.
    #[error("the secret is not valid base64: copy the whole secret again")]
    Secret,
}

impl TsigKey {
    /// Parses a file with exactly one key.
    pub fn parse(text: &str) -> Result<TsigKey, KeyFileError> {
        let mut tokens = Tokens { rest: text, line: 1 };
        tokens.expect_word("the word key", |word| word.eq_ignore_ascii_case("key"))?;
        let name_text = tokens.expect_token("the key's name")?;
        tokens.expect_word("{", |word| word == "{")?;
        let mut algorithm = None;
        let mut secret = None;
        loop {
            let field = tokens.expect_token("algorithm, secret or }")?;
            let field_slot = match field.to_ascii_lowercase().as_str() {
                "algorithm" => &mut algorithm,
                "secret" => &mut secret,
                "}" => break,
                _ => return Err(tokens.expected("algorithm, secret or }")),
            };
            *field_slot = Some(tokens.expect_token("a value")?);
            tokens.expect_word(";", |word| word == ";")?;
        }
        let (Some(algorithm), Some(secret)) = (algorithm, secret) else {
            return Err(tokens.expected("both an algorithm and a secret before }"));
        };
        // The final semicolon is often forgotten, so it is optional.
        match tokens.next() {
            None | Some(";") => {}
            Some(_) => return Err(tokens.expected("; after }")),
        }
        if tokens.next().is_some() {
            return Err(KeyFileError::SeveralKeys);
        }
        // Older key generators put a space into a long secret, and `base64` breaks its lines.
        let secret = Zeroizing::new(secret.split_whitespace().collect::<Vec<_>>().concat());
        let secret = STANDARD.decode(secret.as_bytes()).map_err(|_| KeyFileError::Secret)?;
        if secret.is_empty() {
            return Err(KeyFileError::Secret);
        }
        Ok(TsigKey {
            name: name(name_text).map_err(|_| KeyFileError::Name)?,
            algorithm: match algorithm.to_ascii_lowercase().as_str() {
                "hmac-sha256" => TsigAlgorithm::HmacSha256,
                "hmac-sha384" => TsigAlgorithm::HmacSha384,
                "hmac-sha512" => TsigAlgorithm::HmacSha512,
                _ => return Err(KeyFileError::Algorithm(redact_algorithm(algorithm))),
            },
            secret: Zeroizing::new(secret),
        })
    }
}

impl fmt::Debug for TsigKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TsigKey").field("name", &self.name).field("algorithm", &self.algorithm).finish_non_exhaustive()
    }
}

/// Redacts text that does not look like an algorithm, because it could be a misplaced secret.
fn redact_algorithm(algorithm: &str) -> String {
    let is_algorithm = algorithm.to_ascii_lowercase().starts_with("hmac-") && algorithm.len() <= 32;
    if is_algorithm { algorithm.to_owned() } else { "in the file".to_owned() }
}

/// Splits a key file into words, quoted strings, `{`, `}` and `;`. Skips `#`, `//` and `/* */` comments.
struct Tokens<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Tokens<'a> {
    fn expect_token(&mut self, expected: &'static str) -> Result<&'a str, KeyFileError> {
        self.next().ok_or_else(|| self.expected(expected))
    }

    fn expect_word(&mut self, expected: &'static str, is: impl Fn(&str) -> bool) -> Result<(), KeyFileError> {
        match self.next() {
            Some(word) if is(word) => Ok(()),
            _ => Err(self.expected(expected)),
        }
    }

    fn expected(&self, expected: &'static str) -> KeyFileError {
        KeyFileError::Syntax { line: self.line, expected }
    }

    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn skip(&mut self) {
        loop {
            self.take(self.rest.len() - self.rest.trim_start().len());
            let to = |end: &str| self.rest.find(end).map_or(self.rest.len(), |at| at + end.len());
            let length = match self.rest {
                text if text.starts_with("//") || text.starts_with('#') => to("\n"),
                text if text.starts_with("/*") => to("*/"),
                _ => return,
            };
            self.take(length);
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        self.skip();
        let first = self.rest.chars().next()?;
        if matches!(first, '{' | '}' | ';') {
            return Some(self.take(1));
        }
        if first == '"' {
            self.take(1);
            let end = self.rest.find('"').unwrap_or(self.rest.len());
            let text = self.take(end);
            self.take(usize::from(!self.rest.is_empty()));
            return Some(text);
        }
        let ends = |char: char| char.is_whitespace() || matches!(char, '{' | '}' | ';' | '"');
        let end = self.rest.find(ends).unwrap_or(self.rest.len());
        Some(self.take(end))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECRET: &str = "c2VjcmV0IHNlY3JldA==";

    #[test]
    fn parses_generated_and_handwritten_key_files() {
        for text in [
            format!("key \"ddns-key\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};\n"),
            format!("/* two\nlines */ key DDNS-Key. {{ secret {SECRET}; # why\n algorithm \"HMAC-SHA256\"; }} // end"),
            "Key ddns-key { Algorithm hmac-sha256; SECRET \"c2VjcmV0 IHNl\r\n\tY3JldA==\"; };".to_owned(),
        ] {
            let key = TsigKey::parse(&text).unwrap();
            assert_eq!((key.name.as_str(), &key.algorithm), ("ddns-key", &TsigAlgorithm::HmacSha256));
            assert_eq!(key.secret.as_slice(), b"secret secret");
            assert_eq!(format!("{key:?}"), "TsigKey { name: \"ddns-key\", algorithm: HmacSha256, .. }");
        }
    }

    #[test]
    fn parse_errors_never_include_the_secret() {
        let valid_text = format!("key k {{ algorithm hmac-sha256; secret \"{SECRET}\"; }};");
        for (text, part) in [
            (String::new(), "line 1: expected the word key"),
            ("\n\nzone x {};".into(), "line 3: expected the word key"),
            ("key k { algorithm hmac-sha256; };".into(), "both an algorithm and a secret"),
            (valid_text.replace("sha256", "md5"), "hmac-md5 is not supported"),
            (valid_text.replace(SECRET, "c2V"), "not valid base64"),
            (valid_text.replace(SECRET, ""), "not valid base64"),
            (valid_text.replace("hmac-sha256", SECRET), "the algorithm in the file is not supported"),
            (format!("{valid_text}{valid_text}"), "more than one key"),
            (valid_text.replace("key k", "key \"a b\""), "not a valid domain name"),
            (valid_text.replace("; }", " }"), "expected ;"),
            (format!("Private-key-format: v1.3\nKey: {SECRET}\n"), "expected the word key"),
        ] {
            let error = TsigKey::parse(&text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
            assert!(!error.contains(SECRET), "{error}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_text_never_panics(text in ".*") {
            let _ = TsigKey::parse(&text);
        }

        #[test]
        fn arbitrary_tokens_never_panic(parts in proptest::collection::vec("key|\\{|\\}|;|\"|algorithm|secret|hmac-sha256|//|/\\*|\\*/|#|\n|ä|YQ==", 0..20)) {
            let _ = TsigKey::parse(&parts.join(" "));
            let _ = TsigKey::parse(&parts.concat());
        }

        #[test]
        fn key_file_round_trips(secret in proptest::collection::vec(any::<u8>(), 1..80), label in "[a-z0-9]{1,20}") {
            let text = format!("key \"{label}\" {{ algorithm hmac-sha512; secret \"{}\"; }};", STANDARD.encode(&secret));
            let key = TsigKey::parse(&text).unwrap();
            prop_assert_eq!((key.name, key.algorithm, key.secret.to_vec()), (label, TsigAlgorithm::HmacSha512, secret));
        }
    }
}
