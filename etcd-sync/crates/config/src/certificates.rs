//! Parses TLS certificates and tracks their expiry.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use common_etcd::TlsFiles;
use common_runtime::metrics::Registry;
use common_runtime::pem;
use etcd_sync_core::etcd::kv::printable;
use etcd_sync_core::link::side::{Side, Sides};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_parser::parse_x509_certificate;

use crate::config::Config;
use crate::connection::Connection;

const READ_TIMEOUT: Duration = Duration::from_secs(2);

/// A certificate's subject and its validity period in Unix seconds, both ends included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub subject: String,
    pub not_before_s: i64,
    pub not_after_s: i64,
}

/// A failure to read a certificate. Causes are kept as text, so that results can be cloned and compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    /// The file cannot be read, or the handshake with the server failed.
    #[error("{0}")]
    Unreadable(String),
    /// The PEM or base64 encoding is invalid.
    #[error("{0}")]
    Encoding(String),
    /// The decoded bytes are not an X.509 certificate.
    #[error("{0}")]
    Malformed(String),
    #[error("it contains no certificate")]
    Absent,
}

/// The certificate files whose expiry is exported as metrics: those for each side's etcd and its proxy.
#[derive(Clone, Debug)]
pub struct CertificateFiles {
    files: Arc<Sides<Vec<TlsFiles>>>,
    /// The last reading. Connections stay open while renewed files cannot be loaded.
    last: Arc<Mutex<ExpiryTimes>>,
}

/// The state of each side's certificates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExpiryTimes(Sides<InUse>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct InUse {
    /// The [`expiry`] time of the last files that could be loaded.
    expiry_s: Option<i64>,
    has_unusable_files: bool,
}

impl CertificateFiles {
    pub fn new(config: &Config) -> Self {
        let tls_files = |connection: &Connection| -> Vec<TlsFiles> {
            let proxy = connection.proxy().cloned().map(|proxy| {
                let (cert, key) = proxy.identity.unzip();
                TlsFiles { ca: proxy.cacert, cert, key }
            });
            connection.options().tls.into_iter().chain(proxy).collect()
        };
        let files = Sides { primary: tls_files(&config.primary), standby: tls_files(&config.standby) };
        let first = ExpiryTimes::default().read_again(&files);
        CertificateFiles { files: Arc::new(files), last: Arc::new(Mutex::new(first)) }
    }

    /// Reads the files. If the disk hangs, the times are unknown, so that a scrape still gets a response.
    pub async fn expiry_times(&self) -> ExpiryTimes {
        let CertificateFiles { files, last } = self.clone();
        let read = tokio::task::spawn_blocking(move || {
            let mut last = last.lock().unwrap_or_else(PoisonError::into_inner);
            *last = last.read_again(&files);
            *last
        });
        tokio::time::timeout(READ_TIMEOUT, read).await.ok().and_then(Result::ok).unwrap_or_default()
    }
}

impl ExpiryTimes {
    /// The sides whose certificates expire before `time_s` (Unix seconds).
    pub fn expiring_before(self, time_s: i64) -> impl Iterator<Item = Side> {
        Side::BOTH.into_iter().filter(move |side| self.0.get(*side).expiry_s.is_some_and(|at| at < time_s))
    }

    /// Sets the gauges of the expiry and of a failed reload. An unknown time is NaN, so that alerts do not mistake it for
    /// zero.
    pub fn set_gauges(self, page: &Registry, expiry_name: &'static str, failure_name: &'static str) {
        for side in Side::BOTH {
            let InUse { expiry_s, has_unusable_files } = *self.0.get(side);
            let label = Some(("side", side.name()));
            page.gauge(expiry_name, label, expiry_s.map_or(f64::NAN, |at| at as f64));
            page.gauge(failure_name, label, f64::from(has_unusable_files));
        }
    }

    /// Blocks on the disk.
    fn read_again(mut self, files: &Sides<Vec<TlsFiles>>) -> Self {
        for side in Side::BOTH {
            let in_use = self.0.get_mut(side);
            in_use.has_unusable_files = !files.get(side).iter().all(is_usable);
            if !in_use.has_unusable_files {
                in_use.expiry_s = files.get(side).iter().filter_map(expiry).min();
            }
        }
        self
    }
}

/// Whether a client can load the files, and the key belongs to the certificate. Blocks on the disk.
fn is_usable(files: &TlsFiles) -> bool {
    let chain = |file: &Path| pem::certificates(&pem::read(file).ok()?).ok();
    let identity = |(cert, key): (&Path, &Path)| pem::identity(chain(cert)?, &pem::read(key).ok()?).ok();
    files.ca.as_deref().is_none_or(|ca| chain(ca).is_some())
        && files.cert.as_deref().zip(files.key.as_deref()).is_none_or(|pair| identity(pair).is_some())
}

/// The time (Unix seconds) at which the client certificate or the CA expires, whichever is first. `None` if there is no
/// certificate, or one is unreadable. Blocks on the disk.
fn expiry(files: &TlsFiles) -> Option<i64> {
    let expiries = |file: &PathBuf| -> Option<Vec<i64>> {
        read(file).into_iter().map(|found| Some(found.ok()?.not_after_s)).collect()
    };
    let identity = files.cert.as_ref().map(|file| expiries(file)?.into_iter().min());
    // A CA bundle may still contain an obsolete certificate, so the latest expiry counts.
    let authority = files.ca.as_ref().map(|file| expiries(file)?.into_iter().max());
    let all: Option<Vec<i64>> = [identity, authority].into_iter().flatten().collect();
    all?.into_iter().min()
}

/// The expiry time (Unix seconds) of the first certificate in a PEM file.
pub fn first_expiry(pem: &[u8]) -> Option<i64> {
    parse_pem(pem).into_iter().next()?.ok().map(|certificate| certificate.not_after_s)
}

/// Parses a DER certificate.
pub fn parse(der: &[u8]) -> Result<Certificate, CertificateError> {
    let (_, parsed) = parse_x509_certificate(der).map_err(|error| CertificateError::Malformed(error.to_string()))?;
    let subject = parsed.subject().to_string();
    let validity = parsed.validity();
    Ok(Certificate {
        // The subject is untrusted input.
        subject: if subject.is_empty() { "no subject".to_owned() } else { printable(subject.as_bytes()) },
        not_before_s: validity.not_before.timestamp(),
        not_after_s: validity.not_after.timestamp(),
    })
}

/// Every certificate of a PEM file. Blocks on the disk.
pub fn read(file: &Path) -> Vec<Result<Certificate, CertificateError>> {
    match pem::read(file) {
        Err(error) => vec![Err(CertificateError::Unreadable(error.to_string()))],
        Ok(pem) => parse_pem(pem.as_bytes()),
    }
}

/// Every certificate of a PEM text; at least one result.
pub fn parse_pem(pem: &[u8]) -> Vec<Result<Certificate, CertificateError>> {
    let found = CertificateDer::pem_slice_iter(pem);
    let found: Vec<_> =
        found.map(|der| parse(&der.map_err(|error| CertificateError::Encoding(error.to_string()))?)).collect();
    if found.is_empty() { vec![Err(CertificateError::Absent)] } else { found }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_uses_earliest_date_of_client_chain_and_latest_date_of_ca_bundle() {
        let folder = tempfile::tempdir().unwrap();
        let file = |name: &str, years: &[i32]| {
            let pems = years.iter().map(|year| {
                let mut params = rcgen::CertificateParams::new(vec!["test".into()]).unwrap();
                params.not_after = rcgen::date_time_ymd(*year, 1, 1);
                params
                    .self_signed(&rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
                    .unwrap()
                    .pem()
            });
            let path = folder.path().join(name);
            std::fs::write(&path, pems.collect::<String>()).unwrap();
            Some(path)
        };
        let year = |files: &TlsFiles| expiry(files).map(|at| 1970 + at / 31_556_952);
        let mut files = TlsFiles { ca: file("ca", &[2041, 2051]), ..TlsFiles::default() };
        assert_eq!(year(&files), Some(2051));
        files.cert = file("cert", &[2046, 2045]);
        assert_eq!(year(&files), Some(2045));
        files.cert = Some(folder.path().join("none"));
        assert_eq!(year(&files), None);
        assert_eq!(year(&TlsFiles::default()), None);
    }

    #[test]
    fn renewed_certificate_counts_only_when_its_key_can_be_loaded() {
        let folder = tempfile::tempdir().unwrap();
        let (cert, key) = (folder.path().join("cert"), folder.path().join("key"));
        let issue = |year| {
            let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            let mut params = rcgen::CertificateParams::new(vec!["test".into()]).unwrap();
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            std::fs::write(&cert, params.self_signed(&pair).unwrap().pem()).unwrap();
            pair.serialize_pem()
        };
        let tls = TlsFiles { ca: None, cert: Some(cert.clone()), key: Some(key.clone()) };
        let files = Sides { primary: vec![tls], standby: Vec::new() };
        let mut times = ExpiryTimes::default();
        let mut read_again = || {
            times = times.read_again(&files);
            (times.0.primary.expiry_s.map(|at| 1970 + at / 31_556_952), times.0.primary.has_unusable_files)
        };

        std::fs::write(&key, issue(2045)).unwrap();
        assert_eq!(read_again(), (Some(2045), false));
        let renewed_key = issue(2051);
        assert_eq!(read_again(), (Some(2045), true), "the old key does not match");
        std::fs::remove_file(&key).unwrap();
        assert_eq!(read_again(), (Some(2045), true), "the key cannot be read");
        std::fs::write(&key, renewed_key).unwrap();
        assert_eq!(read_again(), (Some(2051), false));
    }

    #[test]
    fn invalid_certificate_error_omits_the_file_content() {
        for der in [&b""[..], b"0\x82\xff\xff", b"secret words", &[0x30; 300]] {
            let error = parse(der).unwrap_err().to_string();
            assert!(!error.contains("secret"), "{error}");
        }
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("empty.pem");
        std::fs::write(&file, "nothing").unwrap();
        assert_eq!(read(&file), [Err(CertificateError::Absent)]);
        assert!(read(&folder.path().join("none.pem"))[0].is_err());
    }
}
