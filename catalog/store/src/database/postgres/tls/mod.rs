//! Builds the configuration of rustls from the parameters of TLS.

mod verifier;

use std::sync::Arc;

use common_runtime::pem::{self, PemError};
use pkcs8::der::zeroize::Zeroizing;
use pkcs8::{EncryptedPrivateKeyInfoRef, LineEnding};
use rustls::client::{VerifierBuilderError, WebPkiServerVerifier};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore};

use self::verifier::{Trust, Verifier};
use super::warn_once;
use crate::config::{File, SslMode, Tls};

/// The protocol's name in ALPN, which `sslnegotiation=direct` needs.
const PROTOCOL: &[u8] = b"postgresql";

/// A reason why the parameters of TLS cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum SetupError {
    #[error("sslmode=verify-ca and revocation lists need a root certificate: set sslrootcert")]
    NoRootFile,
    #[error("no usable root certificate was found: set sslrootcert to a file with the server's CA")]
    NoUsableRoot,
    #[error("sslcert has no key: set sslkey")]
    NoKey,
    #[error("cannot use {parameter} {:?}: {problem}", file.path)]
    File { parameter: &'static str, file: File, problem: FileError },
    #[error("cannot use sslcrl ({0}): it needs lists of version 2, so give `openssl ca` a crlnumber file")]
    RevocationList(VerifierBuilderError),
    #[error(transparent)]
    Versions(#[from] rustls::Error),
}

/// A reason why a certificate, a key or a revocation list cannot be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error("it holds no revocation list; expected -----BEGIN X509 CRL-----")]
    NoRevocationList,
    #[error("sslpassword does not decrypt it")]
    WrongPassword,
}

/// Reads the files that the parameters name. This call blocks.
pub(super) fn client_config(tls: &Tls) -> Result<ClientConfig, SetupError> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = Verifier { trust: trust(tls, &provider)?, algorithms: provider.signature_verification_algorithms };
    let versions: Vec<_> =
        [tls.allows_1_3.then_some(&TLS13), tls.allows_1_2.then_some(&TLS12)].into_iter().flatten().collect();
    let builder = ClientConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match identity(tls)? {
        Some(identity) => builder.with_client_cert_resolver(identity),
        None => builder.with_no_client_auth(),
    };
    config.enable_sni = tls.sends_sni;
    config.alpn_protocols = vec![PROTOCOL.to_vec()];
    Ok(config)
}

/// Reads the root certificates and revocation lists. As in psql, a root file is used in every `sslmode`.
fn trust(tls: &Tls, provider: &Arc<CryptoProvider>) -> Result<Option<Trust>, SetupError> {
    let mut roots = RootCertStore::empty();
    let mut pinned = Vec::new();
    if let Some(file) = in_use(&tls.roots).filter(|_| !tls.trusts_system) {
        pinned = read("sslrootcert", file, |text| Ok(pem::certificates(text)?))?;
        roots.add_parsable_certificates(pinned.clone());
    } else if tls.mode == SslMode::VerifyFull {
        if !tls.trusts_system {
            warn_once(
                "sslmode=verify-full without sslrootcert trusts the system's CAs: set it to a file, or to `system`",
            );
        }
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    } else if tls.mode == SslMode::VerifyCa || tls.crl.as_ref().is_some_and(|file| file.is_explicit) {
        return Err(SetupError::NoRootFile);
    } else {
        return Ok(None);
    }
    if roots.is_empty() {
        return Err(SetupError::NoUsableRoot);
    }
    let lists = in_use(&tls.crl).map(|file| read("sslcrl", file, revocation_lists)).transpose()?;
    let webpki = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), Arc::clone(provider))
        .with_crls(lists.unwrap_or_default())
        .enforce_revocation_expiration()
        .build()
        .map_err(SetupError::RevocationList)?;
    Ok(Some(Trust { webpki, pinned, checks_name: tls.mode == SslMode::VerifyFull }))
}

fn revocation_lists(text: &str) -> Result<Vec<CertificateRevocationListDer<'static>>, FileError> {
    let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).collect();
    let lists = lists.map_err(|_| PemError::Damaged)?;
    if lists.is_empty() { Err(FileError::NoRevocationList) } else { Ok(lists) }
}

/// Reads the client certificate and its key.
fn identity(tls: &Tls) -> Result<Option<Arc<SingleCertAndKey>>, SetupError> {
    let Some(file) = in_use(&tls.certificate) else { return Ok(None) };
    let chain = read("sslcert", file, |text| Ok(pem::certificates(text)?))?;
    let key_file = tls.key.as_ref().ok_or(SetupError::NoKey)?;
    let identity = read("sslkey", key_file, |text| match &tls.key_password {
        Some(password) if text.contains("BEGIN ENCRYPTED PRIVATE KEY") => {
            Ok(pem::identity(chain, &decrypt(text, password)?)?)
        }
        _ => Ok(pem::identity(chain, text)?),
    })?;
    Ok(Some(identity))
}

/// Decrypts a PKCS#8 key. The input and the output are in PEM form.
fn decrypt(text: &str, password: &str) -> Result<Zeroizing<String>, FileError> {
    let document = pem::block(text, "ENCRYPTED PRIVATE KEY")?;
    let encrypted = EncryptedPrivateKeyInfoRef::try_from(&document[..]).map_err(|_| PemError::Damaged)?;
    let key = encrypted.decrypt(password).map_err(|_| FileError::WrongPassword)?;
    Ok(key.to_pem("PRIVATE KEY", LineEnding::LF).map_err(|_| PemError::Damaged)?)
}

/// The file, unless it is a default that does not exist.
fn in_use(file: &Option<File>) -> Option<&File> {
    file.as_ref().filter(|file| file.is_in_use())
}

/// Reads and parses the PEM file of a parameter.
fn read<T>(
    parameter: &'static str,
    file: &File,
    parse: impl FnOnce(&str) -> Result<T, FileError>,
) -> Result<T, SetupError> {
    let parsed = pem::read(&file.path).map_err(FileError::Io).and_then(|text| parse(&text));
    parsed.map_err(|problem| SetupError::File { parameter, file: file.clone(), problem })
}
