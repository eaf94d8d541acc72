//! The certificate that a listener shows, from files that may be replaced at any time.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tracing::{info, warn};

/// How long the files are taken to be as they were.
const FRESH: Duration = Duration::from_secs(1);

/// A certificate with its private key. What is replaced by something unusable goes on as it was.
#[derive(Debug)]
pub struct Identity {
    cert: PathBuf,
    key: PathBuf,
    loaded: Mutex<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    config: Arc<ServerConfig>,
    /// Of what the files held, or of why they could not be read.
    fingerprint: u64,
    at: Instant,
}

impl Identity {
    /// Reads the files for the first time.
    ///
    /// # Errors
    /// Which file is unusable, and why.
    pub fn load(cert: PathBuf, key: PathBuf) -> Result<Identity> {
        let found = read(&cert, &key);
        let (fingerprint, config) = (fingerprint(&found), found.and_then(|pems| config(&pems, &cert, &key))?);
        let loaded = Mutex::new(Loaded { config, fingerprint, at: Instant::now() });
        Ok(Identity { cert, key, loaded })
    }

    /// The settings for a new connection, from the files as they are now.
    pub fn config(&self) -> Arc<ServerConfig> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        if loaded.at.elapsed() >= FRESH {
            self.renew(&mut loaded);
            loaded.at = Instant::now();
        }
        Arc::clone(&loaded.config)
    }

    fn renew(&self, loaded: &mut Loaded) {
        let found = read(&self.cert, &self.key);
        let fingerprint = fingerprint(&found);
        if fingerprint == std::mem::replace(&mut loaded.fingerprint, fingerprint) {
            return;
        }
        match found.and_then(|pems| config(&pems, &self.cert, &self.key)) {
            Ok(config) => {
                info!(file = %self.cert.display(), "the server's certificate has changed");
                loaded.config = config;
            }
            // The two files may be replaced one after the other.
            Err(error) => warn!(error = format!("{error:#}"), "the server keeps its old certificate"),
        }
    }
}

/// Certificate and key, as they lie there.
fn read(cert: &Path, key: &Path) -> Result<[Vec<u8>; 2]> {
    let read = |file: &Path| std::fs::read(file).with_context(|| format!("cannot read {}", file.display()));
    Ok([read(cert)?, read(key)?])
}

fn fingerprint(found: &Result<[Vec<u8>; 2]>) -> u64 {
    let mut hasher = DefaultHasher::new();
    found.as_ref().map_err(ToString::to_string).hash(&mut hasher);
    hasher.finish()
}

fn config([chain, private]: &[Vec<u8>; 2], cert: &Path, key: &Path) -> Result<Arc<ServerConfig>> {
    let (cert, key) = (cert.display(), key.display());
    let chain: Vec<_> = CertificateDer::pem_slice_iter(chain)
        .collect::<Result<_, _>>()
        .with_context(|| format!("{cert} is not a PEM file"))?;
    ensure!(!chain.is_empty(), "{cert} has no certificate: expected -----BEGIN CERTIFICATE-----");
    let private = PrivateKeyDer::from_pem_slice(private)
        .with_context(|| format!("{key} has no unencrypted PKCS#8, PKCS#1 or SEC1 key in PEM form"))?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, private)
        .with_context(|| format!("{key} and {cert} do not fit together"))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_certificate_is_taken_and_an_unusable_one_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let (cert, key) = (folder.path().join("tls.crt"), folder.path().join("tls.key"));
        let make = || rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
        let write = |made: &rcgen::CertifiedKey<rcgen::KeyPair>| {
            std::fs::write(&cert, made.cert.pem()).unwrap();
            std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
        };
        let load = || Identity::load(cert.clone(), key.clone());
        assert!(load().unwrap_err().to_string().contains("cannot read"));
        write(&make());
        let identity = load().unwrap();
        let renewed = || {
            let mut loaded = identity.loaded.lock().unwrap();
            let before = Arc::clone(&loaded.config);
            identity.renew(&mut loaded);
            !Arc::ptr_eq(&before, &loaded.config)
        };
        assert!(!renewed());
        std::fs::write(&cert, make().cert.pem()).unwrap();
        assert!(!renewed());
        assert!(load().unwrap_err().to_string().contains("do not fit together"));
        std::fs::write(&cert, "secret words").unwrap();
        let error = format!("{:#}", load().unwrap_err());
        assert!(error.contains("has no certificate") && !error.contains("secret"), "{error}");
        write(&make());
        assert!(renewed() && !renewed());
    }
}
