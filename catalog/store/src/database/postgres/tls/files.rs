//! Reads the CAs, revocation lists and client certificate. Where libpq silently ignores a named file, this warns.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common_runtime::input::{BUNDLE_BYTES_MAX, read_bytes};
use common_runtime::pem::{self, PemError};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::SingleCertAndKey;
use x509_parser::pem::Pem;

use super::error::{FileError, SetupError};
use super::names::is_same_name;
use super::parse;
use super::trust::Trust;
use crate::config::{File, SslMode, Tls};
use crate::database::postgres::warn_once;

/// Maximum number of CAs that are added to a client certificate.
const CLIENT_ISSUERS_MAX: usize = 8;

/// Reads the CAs. If their file exists, it is used in every `sslmode`.
pub(super) fn trust(tls: &Tls) -> Result<Option<Trust>, SetupError> {
    let system = || rustls_native_certs::load_native_certs().certs;
    let explicit_roots = tls.roots.as_ref().filter(|file| file.is_explicit);
    let (certificates, source) = match tls.roots.as_ref().filter(|file| exists(file)) {
        _ if tls.trusts_system => (system(), "the system's CAs".to_owned()),
        Some(file) => (certificates(file, "sslrootcert")?, describe(file, "sslrootcert")),
        // Fall back to the system's CAs, as Go's driver does. This mode also verifies the host name.
        None if tls.mode == SslMode::VerifyFull && explicit_roots.is_none() => {
            warn_once(
                "sslmode=verify-full without sslrootcert trusts the system's CAs: set it to a file, or to `system`"
                    .into(),
            );
            (system(), "the system's CAs".to_owned())
        }
        None if tls.mode >= SslMode::VerifyCa => {
            let file = tls.roots.as_ref().map_or("sslrootcert".to_owned(), |file| describe(file, "sslrootcert"));
            return Err(SetupError::NoRootCertificate { file });
        }
        None => {
            if let Some(file) = explicit_roots {
                warn_once(format!(
                    "the server's certificate is not verified, because {} does not exist",
                    describe(file, "sslrootcert")
                ));
            } else if tls.crl_directory.is_some() || tls.crl.as_ref().is_some_and(|file| file.is_explicit) {
                warn_once("ignoring sslcrl and sslcrldir, because there is no sslrootcert".to_owned());
            }
            return Ok(None);
        }
    };
    Ok(Some(Trust { certificates, revocations: revocations(tls), source }))
}

/// Reads the client certificate and its key.
pub(super) fn identity(tls: &Tls, trust: Option<&Trust>) -> Result<Option<Arc<SingleCertAndKey>>, SetupError> {
    let Some(file) = tls.certificate.as_ref().filter(|file| file.is_explicit || exists(file)) else { return Ok(None) };
    if !exists(file) {
        warn_once(format!("no client certificate is sent, because {} does not exist", describe(file, "sslcert")));
        return Ok(None);
    }
    let mut chain = certificates(file, "sslcert")?;
    if let (1, Some(trust)) = (chain.len(), trust) {
        add_issuers(&mut chain, &trust.certificates);
    }
    let key = tls.key.as_ref().ok_or(SetupError::NoKey)?;
    let identity = key_text(key, tls.key_password.as_deref()).and_then(|text| Ok(pem::identity(chain, &text)?));
    identity.map(Some).map_err(|problem| SetupError::File { file: describe(key, "sslkey"), problem })
}

/// Completes a client's chain from the trusted certificates, as OpenSSL does.
fn add_issuers(chain: &mut Vec<CertificateDer<'static>>, known: &[CertificateDer<'static>]) {
    for _ in 0..CLIENT_ISSUERS_MAX {
        let issuer = chain.last().and_then(parse).and_then(|last| {
            known.iter().find(|ca| {
                parse(ca).is_some_and(|ca| {
                    is_same_name(ca.subject(), last.issuer()) && !is_same_name(ca.subject(), ca.issuer())
                })
            })
        });
        chain.extend(issuer.cloned());
    }
}

fn revocations(tls: &Tls) -> Option<Vec<CertificateRevocationListDer<'static>>> {
    let read = |path: &Path| {
        let text = pem::read(path).unwrap_or_default();
        let lists: Vec<_> = CertificateRevocationListDer::pem_slice_iter(text.as_bytes()).flatten().collect();
        if lists.is_empty() {
            warn_once(format!(
                "ignoring the revocation list {path:?}, which is missing, unreadable or not in PEM form"
            ));
        }
        lists
    };
    // `openssl rehash` gives the lists names like 9d66eef0.r0.
    let is_list = |path: &PathBuf| {
        path.extension().and_then(|end| end.to_str()?.strip_prefix('r')?.parse::<u32>().ok()).is_some()
    };
    let entries = tls.crl_directory.iter().flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path());
    let file = tls.crl.iter().filter(|file| file.is_explicit || exists(file)).map(|file| file.path.clone());
    let lists: Vec<_> = file.chain(entries.filter(is_list)).flat_map(|path| read(&path)).collect();
    (tls.crl_directory.is_some() || !lists.is_empty()).then_some(lists)
}

/// Reads a key in PEM or DER, decrypts it, and returns it in PEM.
fn key_text(file: &File, password: Option<&str>) -> Result<String, FileError> {
    let mut binary = Vec::new();
    if inline(file).is_none() {
        let metadata = fs::metadata(&file.path)?;
        let forbidden = if metadata.uid() == 0 { 0o037 } else { 0o077 };
        if !metadata.is_file() {
            return Err(FileError::NotPlainFile);
        } else if metadata.mode() & forbidden != 0 {
            // libpq refuses such a key. Only warn here, because 0644 is the default mode in a Secret's volume.
            warn_once(format!(
                "other users have access to {}: change its mode to 0600, or to 0640 if root owns it",
                describe(file, "sslkey")
            ));
        }
        binary = read_bytes(&file.path, BUNDLE_BYTES_MAX)?;
    }
    let text = text(file)?;
    let block =
        Pem::iter_from_buffer(text.as_bytes()).map_while(Result::ok).find(|block| block.label.starts_with("ENCRYPTED"));
    let binary = block.map_or(binary, |block| block.contents);
    let binary = match (EncryptedPrivateKeyInfoRef::try_from(&binary[..]), password) {
        (Ok(key), Some(password)) => key.decrypt(password).map_err(|_| FileError::WrongPassword)?.as_bytes().to_vec(),
        (Ok(_), None) => return Err(FileError::NoPassword),
        (Err(_), _) if text.contains("-----BEGIN") => return Ok(text),
        (Err(_), _) => binary,
    };
    let label = match PrivateKeyDer::try_from(&binary[..]).map_err(|_| PemError::NoKey)? {
        PrivateKeyDer::Pkcs1(_) => " RSA PRIVATE KEY-",
        PrivateKeyDer::Sec1(_) => " EC PRIVATE KEY-",
        _ => " PRIVATE KEY-",
    };
    Ok(pem::encode(&[binary]).replace(" CERTIFICATE-", label))
}

fn certificates(file: &File, parameter: &str) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let text = text(file).map_err(FileError::Io);
    let certificates = text.and_then(|text| Ok(pem::certificates(&text)?));
    certificates.map_err(|problem| SetupError::File { file: describe(file, parameter), problem })
}

/// The value of a parameter that holds PEM text instead of a file's name.
fn inline(file: &File) -> Option<&str> {
    file.path.to_str().filter(|value| value.contains("-----BEGIN"))
}

fn text(file: &File) -> io::Result<String> {
    inline(file).map_or_else(|| pem::read(&file.path), |text| Ok(text.to_owned()))
}

/// Whether a file may exist. A named file that cannot be examined causes an error when it is read.
fn exists(file: &File) -> bool {
    let is_absent =
        |error: io::Error| !file.is_explicit || matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
    inline(file).is_some() || !fs::metadata(&file.path).is_err_and(is_absent)
}

fn describe(file: &File, parameter: &str) -> String {
    inline(file).map_or_else(|| format!("{parameter} {:?}", file.path), |_| parameter.to_owned())
}
