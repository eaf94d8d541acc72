//! Loads TLS settings from PEM files. The crypto provider is set explicitly, instead of using the process default.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common_runtime::pem::{self, PemError};
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, SignatureScheme};
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

use crate::error::Error;
use crate::labels::Labels;
use crate::options::Options;

/// The TLS files and server name for one cluster.
#[derive(Debug)]
pub(crate) struct Settings {
    ca: PemFile,
    pair: Option<(PemFile, PemFile)>,
    server_name: Option<ServerName<'static>>,
}

/// A file, and its names in [`Error::TlsFile`].
#[derive(Debug)]
struct PemFile {
    labels: &'static Labels,
    what: &'static str,
    setting: &'static str,
    path: PathBuf,
}

/// A TLS configuration loaded from the files.
pub(crate) struct LoadedConfig {
    pub config: Arc<ClientConfig>,
    /// Changes when any file's content does.
    pub fingerprint: u64,
    /// A defect for which a server may reject the client certificate.
    flaw: Option<CertificateFlaw>,
    /// Whether the server requested a client certificate although none is configured.
    missing_cert_requested: Arc<AtomicBool>,
}

impl LoadedConfig {
    /// The likely reason for a rejection, given the handshake so far.
    pub(crate) fn flaw(&self) -> Option<CertificateFlaw> {
        self.flaw
            .clone()
            .or_else(|| self.missing_cert_requested.load(Ordering::Relaxed).then_some(CertificateFlaw::Missing))
    }
}

/// Offers no client certificate, and records whether the server requested one.
#[derive(Debug)]
struct NoCertificate(Arc<AtomicBool>);

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.store(true, Ordering::Relaxed);
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

impl Settings {
    /// Checks that the required files are configured, without reading them. `endpoint` is used in the error message.
    pub(crate) fn new(options: &Options, endpoint: &str) -> Result<Self, Error> {
        let labels = options.labels;
        let files = options.tls.clone().unwrap_or_default();
        let ca = files.ca.ok_or_else(|| Error::MissingCa { labels, endpoint: endpoint.to_owned() })?;
        let file = |what, setting, path| PemFile { labels, what, setting, path };
        let pair = match (files.cert, files.key) {
            (Some(cert), Some(key)) => Some((file(CERT, labels.cert_file, cert), file(KEY, labels.key_file, key))),
            (None, None) => None,
            (Some(cert), None) => return Err(file(CERT, labels.key_file, cert).error("no private key is set for it")),
            (None, Some(key)) => return Err(file(KEY, labels.cert_file, key).error("no certificate is set for it")),
        };
        let server_name = options.server_name.clone().map(ServerName::try_from).transpose().map_err(|_| {
            let endpoint = options.server_name.clone().unwrap_or_default();
            Error::BadEndpoint { labels, endpoint, problem: format!("{} is not a host name", labels.server_name) }
        })?;
        Ok(Settings { ca: file(CA, labels.ca_file, ca), pair, server_name })
    }

    /// The name the server's certificate must carry: the one configured, else the endpoint's host.
    pub(crate) fn server_name(&self, host: &str) -> Option<ServerName<'static>> {
        self.server_name.clone().or_else(|| ServerName::try_from(host.to_owned()).ok())
    }

    /// Reads all files; blocks on the disk.
    pub(crate) fn load(&self) -> Result<LoadedConfig, Error> {
        let mut hasher = DefaultHasher::new();
        let mut roots = RootCertStore::empty();
        for certificate in self.ca.certificates(&mut hasher)? {
            roots.add(certificate).map_err(|_| self.ca.error(PemError::Damaged))?;
        }
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| self.ca.error(error))?
            .with_root_certificates(roots);
        let mut flaw = None;
        let missing_cert_requested = Arc::default();
        let config = match &self.pair {
            None => builder.with_client_cert_resolver(Arc::new(NoCertificate(Arc::clone(&missing_cert_requested)))),
            Some((cert, key)) => {
                let chain = cert.certificates(&mut hasher)?;
                flaw = chain.first().and_then(CertificateFlaw::of);
                let identity = pem::identity(chain, &key.read(&mut hasher)?);
                builder.with_client_cert_resolver(identity.map_err(|error| key.error(error))?)
            }
        };
        Ok(LoadedConfig { config: Arc::new(config), fingerprint: hasher.finish(), flaw, missing_cert_requested })
    }
}

impl PemFile {
    fn certificates(&self, hasher: &mut DefaultHasher) -> Result<Vec<CertificateDer<'static>>, Error> {
        pem::certificates(&self.read(hasher)?).map_err(|error| self.error(error))
    }

    fn read(&self, hasher: &mut DefaultHasher) -> Result<String, Error> {
        let text = pem::read(&self.path).map_err(|error| self.error(error))?;
        text.hash(hasher);
        Ok(text)
    }

    fn error(&self, problem: impl ToString) -> Error {
        let PemFile { labels, what, setting, .. } = *self;
        Error::TlsFile { labels, what, setting, path: self.path.clone(), problem: problem.to_string() }
    }
}

/// A reason for a server to reject the client certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CertificateFlaw {
    /// The server requested a certificate, and none is configured.
    Missing,
    /// Contains the expiry date.
    Expired(String),
    SelfSigned,
}

impl CertificateFlaw {
    fn of(certificate: &CertificateDer<'_>) -> Option<CertificateFlaw> {
        let (_, certificate) = parse_x509_certificate(certificate).ok()?;
        let end = certificate.validity().not_after;
        if end < ASN1Time::now() {
            return Some(CertificateFlaw::Expired(end.to_string()));
        }
        (certificate.issuer() == certificate.subject()).then_some(CertificateFlaw::SelfSigned)
    }
}

const CA: &str = "CA file";
const CERT: &str = "client certificate";
const KEY: &str = "client key";
