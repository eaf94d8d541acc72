//! TLS connections that show the server's certificates, also if they are refused.

use std::sync::{Arc, Mutex, PoisonError};

use common_runtime::pem;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WantsClientCert, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme};

/// The servers with which a handshake is completed.
#[derive(Debug)]
pub enum AcceptedServers {
    /// All servers, for connections that carry no credential.
    Any,
    /// Servers whose own certificate has one of these [fingerprints](pem::fingerprint).
    Fingerprints(Vec<String>),
    /// Servers whose certificate is signed by one of these CAs, for any name.
    SignedBy(RootCertStore),
}

/// Records the certificates of the last handshake.
#[derive(Debug)]
pub struct CertificateRecorder {
    accepted: AcceptedServers,
    provider: Arc<CryptoProvider>,
    presented: Mutex<Vec<CertificateDer<'static>>>,
}

impl CertificateRecorder {
    pub fn new(accepted: AcceptedServers) -> Arc<CertificateRecorder> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        Arc::new(CertificateRecorder { accepted, provider, presented: Mutex::default() })
    }

    /// Starts a client configuration that uses this recorder.
    pub fn client_config(self: &Arc<Self>) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, rustls::Error> {
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider));
        let verifier = Arc::clone(self) as Arc<dyn ServerCertVerifier>;
        Ok(builder.with_safe_default_protocol_versions()?.dangerous().with_custom_certificate_verifier(verifier))
    }

    /// The server's own certificate, and then the rest of its chain. Empty if no handshake got that far.
    pub fn presented(&self) -> Vec<CertificateDer<'static>> {
        self.presented.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl ServerCertVerifier for CertificateRecorder {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let chain = std::iter::once(end_entity).chain(intermediates).map(|der| der.clone().into_owned());
        *self.presented.lock().unwrap_or_else(PoisonError::into_inner) = chain.collect();
        match &self.accepted {
            AcceptedServers::Any => {}
            AcceptedServers::Fingerprints(accepted) => {
                let found = pem::fingerprint(end_entity);
                if !accepted.iter().any(|one| one.eq_ignore_ascii_case(&found)) {
                    return Err(CertificateError::UnknownIssuer.into());
                }
            }
            AcceptedServers::SignedBy(roots) => {
                let certificate = ParsedCertificate::try_from(end_entity)?;
                let algorithms = self.provider.signature_verification_algorithms.all;
                verify_server_cert_signed_by_trust_anchor(&certificate, roots, intermediates, now, algorithms)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
