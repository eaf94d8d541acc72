//! The server's TLS certificate, reloaded when its files change.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use common_runtime::pem::{self, PemError};
use common_text::causes;
use rustls::ServerConfig;
use tracing::{info, warn};

use crate::client_certificate::ProofOfKey;

/// Minimum interval between checks of the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A certificate and its private key, reloaded when their files change. If the new files are unusable, the old certificate stays.
#[derive(Debug)]
pub struct ServerCertificate {
    /// The files of the certificate and the key; `None` for a fixed certificate.
    files: Option<[PathBuf; 2]>,
    handshake: Handshake,
    loaded: Mutex<LoadedCertificate>,
}

/// The features that a TLS handshake offers. The default is HTTP/1 without client certificates.
#[derive(Clone, Copy, Debug, Default)]
pub struct Handshake {
    /// Whether clients may choose HTTP/2.
    pub http2: bool,
    /// Whether clients may present a certificate. The handshake checks only that they have its key; see
    /// [`ClientAuthorities`](crate::ClientAuthorities).
    pub client_certificates: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("cannot read {}", .0.display())]
    Unreadable(PathBuf, #[source] std::io::Error),
    /// A file has no usable certificate or key.
    #[error("{} cannot be used", .0.display())]
    Unusable(PathBuf, #[source] PemError),
    /// rustls rejected the TLS configuration.
    #[error(transparent)]
    Library(#[from] rustls::Error),
}

#[derive(Debug)]
struct LoadedCertificate {
    config: Arc<ServerConfig>,
    /// Hash of the files' content, or of the read error.
    fingerprint: u64,
    at: Instant,
}

impl ServerCertificate {
    /// Loads the files, with the default [`Handshake`].
    pub fn load(cert: PathBuf, key: PathBuf) -> Result<ServerCertificate, TlsError> {
        ServerCertificate::load_with(cert, key, Handshake::default())
    }

    /// Loads the files, with the given handshake features.
    pub fn load_with(cert: PathBuf, key: PathBuf, handshake: Handshake) -> Result<ServerCertificate, TlsError> {
        let found = read(&cert, &key);
        let fingerprint = fingerprint(&found);
        let config = config(&found?, &cert, &key, handshake)?;
        let loaded = Mutex::new(LoadedCertificate { config, fingerprint, at: Instant::now() });
        Ok(ServerCertificate { files: Some([cert, key]), handshake, loaded })
    }

    /// Loads a certificate from PEM text. It is never reloaded.
    pub fn fixed(cert: String, key: String, handshake: Handshake) -> Result<ServerCertificate, TlsError> {
        let config = config(&[cert, key], Path::new("the certificate"), Path::new("the key"), handshake)?;
        let loaded = Mutex::new(LoadedCertificate { config, fingerprint: 0, at: Instant::now() });
        Ok(ServerCertificate { files: None, handshake, loaded })
    }

    /// The settings for a new connection, from the files as they are now.
    pub fn config(&self) -> Arc<ServerConfig> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.at.elapsed() >= RELOAD_INTERVAL {
            self.renew(&mut loaded);
            loaded.at = Instant::now();
        }
        Arc::clone(&loaded.config)
    }

    fn renew(&self, loaded: &mut LoadedCertificate) {
        let Some([cert, key]) = &self.files else { return };
        let found = read(cert, key);
        let fingerprint = fingerprint(&found);
        if fingerprint == std::mem::replace(&mut loaded.fingerprint, fingerprint) {
            return;
        }
        match found.and_then(|pems| config(&pems, cert, key, self.handshake)) {
            Ok(config) => {
                info!(file = %cert.display(), "the server's certificate has changed");
                loaded.config = config;
            }
            // Keep the old certificate. The certificate and key files may be replaced one after the other, so the error
            // may be temporary.
            Err(error) => warn!(error = causes(&error), "cannot load the new server certificate; keeping the old one"),
        }
    }
}

/// Reads the certificate and the key, without parsing them.
fn read(cert: &Path, key: &Path) -> Result<[String; 2], TlsError> {
    let read = |file: &Path| pem::read(file).map_err(|source| TlsError::Unreadable(file.to_owned(), source));
    Ok([read(cert)?, read(key)?])
}

fn fingerprint(found: &Result<[String; 2], TlsError>) -> u64 {
    let mut hasher = DefaultHasher::new();
    found.as_ref().map_err(ToString::to_string).hash(&mut hasher);
    hasher.finish()
}

fn config(
    [chain, private]: &[String; 2],
    cert: &Path,
    key: &Path,
    handshake: Handshake,
) -> Result<Arc<ServerConfig>, TlsError> {
    let chain = pem::certificates(chain).map_err(|source| TlsError::Unusable(cert.to_owned(), source))?;
    let identity = pem::identity(chain, private).map_err(|source| TlsError::Unusable(key.to_owned(), source))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let proof = Arc::new(ProofOfKey(provider.signature_verification_algorithms));
    let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let builder = if handshake.client_certificates {
        builder.with_client_cert_verifier(proof)
    } else {
        builder.with_no_client_auth()
    };
    let mut config = builder.with_cert_resolver(identity);
    config.alpn_protocols.extend(handshake.http2.then(|| b"h2".to_vec()));
    config.alpn_protocols.push(b"http/1.1".to_vec());
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_certificate_is_reloaded_only_if_valid() {
        let folder = tempfile::tempdir().unwrap();
        let cert = folder.path().join("tls.crt");
        let key = folder.path().join("tls.key");
        let make = || rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
        let write = |made: &rcgen::CertifiedKey<rcgen::KeyPair>| {
            std::fs::write(&cert, made.cert.pem()).unwrap();
            std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        };
        let load = || ServerCertificate::load(cert.clone(), key.clone());
        assert!(load().unwrap_err().to_string().contains("cannot read"));
        write(&make());
        let certificate = load().unwrap();
        let renewed = || {
            let mut loaded = certificate.loaded.lock().unwrap();
            let before = Arc::clone(&loaded.config);
            certificate.renew(&mut loaded);
            !Arc::ptr_eq(&before, &loaded.config)
        };
        assert!(!renewed());
        std::fs::write(&cert, make().cert.pem()).unwrap();
        assert!(!renewed());
        assert!(causes(&load().unwrap_err()).contains("does not belong to the certificate"));
        std::fs::write(&cert, "secret words").unwrap();
        let error = causes(&load().unwrap_err());
        assert!(error.contains("holds no certificate") && !error.contains("secret"), "{error}");
        write(&make());
        assert!(renewed() && !renewed());
    }
}
