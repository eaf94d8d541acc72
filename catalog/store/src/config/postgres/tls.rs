//! The parameters of TLS, which the driver leaves to its caller.

use std::path::Path;

use super::File;
use super::parameters::Parameters;

/// The values of `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SslMode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The settings of TLS.
#[derive(Clone)]
pub(crate) struct Tls {
    pub mode: SslMode,
    pub sends_sni: bool,
    pub allows_1_2: bool,
    pub allows_1_3: bool,
    /// Whether the system's CAs replace `roots`.
    pub trusts_system: bool,
    pub roots: Option<File>,
    pub crl: Option<File>,
    pub certificate: Option<File>,
    pub key: Option<File>,
    pub key_password: Option<String>,
}

const MODES: [(&str, SslMode); 6] = [
    ("disable", SslMode::Disable),
    // The driver always asks for TLS first.
    ("allow", SslMode::Prefer),
    ("prefer", SslMode::Prefer),
    ("require", SslMode::Require),
    ("verify-ca", SslMode::VerifyCa),
    ("verify-full", SslMode::VerifyFull),
];

/// The versions of TLS, with their minor numbers.
const VERSIONS: [(&str, u8); 4] = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];

impl Tls {
    pub(super) fn take(parameters: &mut Parameters) -> Result<Tls, String> {
        let roots = parameters.file("sslrootcert", ".postgresql/root.crt")?;
        let trusts_system = roots.as_ref().is_some_and(|file| file.path == Path::new("system"));
        let crl = parameters.file("sslcrl", ".postgresql/root.crl")?.filter(|file| file.is_explicit || !trusts_system);
        let sends_certificate =
            parameters.choice("sslcertmode", &[("allow", true), ("disable", false)])? != Some(false);
        let certificate = parameters.file("sslcert", ".postgresql/postgresql.crt")?.filter(|_| sends_certificate);
        let default = if trusts_system {
            SslMode::VerifyFull
        } else if [&roots, &crl, &certificate].into_iter().flatten().any(File::is_in_use) {
            // With libpq's default, a server could avoid the verification by declining TLS.
            SslMode::Require
        } else {
            SslMode::Prefer
        };
        let mode = parameters.choice("sslmode", &MODES)?.unwrap_or(default);
        if trusts_system && mode != SslMode::VerifyFull {
            return Err(
                "anyone can get a certificate from a public CA, so sslrootcert=system needs sslmode=verify-full".into(),
            );
        }
        let oldest = parameters.choice("ssl_min_protocol_version", &VERSIONS)?.unwrap_or(2).max(2);
        let newest = parameters.choice("ssl_max_protocol_version", &VERSIONS)?.unwrap_or(3);
        if oldest > newest {
            return Err("ssl_max_protocol_version is below TLSv1.2 or ssl_min_protocol_version: raise it".to_owned());
        }
        Ok(Tls {
            mode,
            sends_sni: parameters.take("sslsni").is_none_or(|value| value.starts_with('1')),
            allows_1_2: oldest == 2,
            allows_1_3: newest == 3,
            trusts_system,
            roots,
            crl,
            certificate,
            key: parameters.file("sslkey", ".postgresql/postgresql.key")?,
            key_password: parameters.take("sslpassword"),
        })
    }
}
