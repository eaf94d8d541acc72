//! Applies `sslmode` to the result of rustls's verification of a server's certificate.

use std::sync::Arc;

use common_http::signature::{self, Verified};
use common_runtime::pem;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};

/// The verifier of one connection. The server must always prove that it has the key of its certificate.
#[derive(Debug)]
pub(super) struct Verifier {
    /// If `None`, every certificate is accepted.
    pub trust: Option<Trust>,
    pub algorithms: WebPkiSupportedAlgorithms,
}

/// The certificates that the user trusts.
#[derive(Debug)]
pub(super) struct Trust {
    pub webpki: Arc<WebPkiServerVerifier>,
    /// The certificates in `sslrootcert`. A server that presents one of them needs no chain.
    pub pinned: Vec<CertificateDer<'static>>,
    pub checks_name: bool,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trust) = &self.trust else { return Ok(ServerCertVerified::assertion()) };
        let problem = match trust.webpki.verify_server_cert(certificate, intermediates, name, ocsp_response, now) {
            Err(Error::InvalidCertificate(problem)) => problem,
            result => return result,
        };
        let is_pinned = trust.pinned.iter().any(|pinned| pinned.as_ref() == certificate.as_ref());
        match problem {
            // rustls checks the name last, so the chain is valid.
            CertificateError::NotValidForNameContext { .. } if !trust.checks_name => {}
            CertificateError::ExpiredContext { .. }
            | CertificateError::Expired
            | CertificateError::NotValidYetContext { .. }
            | CertificateError::Revoked => return Err(problem.into()),
            _ if is_pinned && trust.checks_name => verify_pinned_name(certificate, name)?,
            _ if is_pinned => {}
            _ => return Err(problem.into()),
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        signature::verify_tls12(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Verified {
        signature::verify_tls13(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Checks the name of a pinned certificate, if rustls finds any in it. `openssl req -x509` adds none by default.
fn verify_pinned_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    // rustls cannot parse X.509 version 1, which has no alternative names.
    if pem::is_version_1(certificate) {
        return Ok(());
    }
    match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }))
            if presented.is_empty() =>
        {
            Ok(())
        }
        result => result,
    }
}
