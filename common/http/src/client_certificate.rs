//! Client certificates, including those of X.509 version 1, which Go accepts and rustls does not.
//!
//! As in Kubernetes, the handshake accepts any certificate whose key the client has, and each request verifies the chain.
//! The trusted CAs can therefore change while connections are open.

use std::sync::Arc;

use common_runtime::pem::{self, PemError};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme};
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::{AttributeTypeAndValue, X509Version};

use crate::signature::{self, Verified, has_signed, parse};

/// The CAs that sign client certificates.
#[derive(Debug)]
pub struct ClientAuthorities {
    certificates: Vec<CertificateDer<'static>>,
    verifier: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// The owner of a verified certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    /// The CN attribute; empty without one.
    pub common_name: String,
    /// The O attributes.
    pub organizations: Vec<String>,
}

/// The reason why a client certificate is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateError {
    #[error("the client certificate is malformed")]
    Malformed,
    /// The current time is outside its validity.
    #[error("the client certificate has expired or is not valid yet")]
    Expired,
    /// No trusted CA has issued it for a client.
    #[error("the client certificate was not issued for client authentication by a trusted CA")]
    Untrusted,
}

impl ClientAuthorities {
    /// Trusts all certificates in PEM text. Fails if none is usable.
    pub fn from_pem(text: &str) -> Result<ClientAuthorities, PemError> {
        let certificates = pem::certificates(text)?;
        let provider = Arc::new(aws_lc_rs::default_provider());
        let algorithms = provider.signature_verification_algorithms;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build();
        Ok(ClientAuthorities { certificates, verifier: verifier.map_err(|_| PemError::Damaged)?, algorithms })
    }

    /// Verifies [`Peer::certificates`](crate::Peer::certificates). A version 1 certificate must be signed directly by a
    /// trusted CA.
    pub fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<Subject, CertificateError> {
        let (first, intermediates) = chain.split_first().ok_or(CertificateError::Malformed)?;
        let leaf = parse(first).ok_or(CertificateError::Malformed)?;
        if !leaf.validity().is_valid() {
            return Err(CertificateError::Expired);
        }
        let trusted = match leaf.version() {
            X509Version::V1 => self.certificates.iter().filter_map(parse).any(|ca| self.has_issued(&ca, &leaf)),
            _ => self.verifier.verify_client_cert(first, intermediates, UnixTime::now()).is_ok(),
        };
        if !trusted {
            return Err(CertificateError::Untrusted);
        }
        let text = |value: &AttributeTypeAndValue<'_>| {
            value.as_str().map(str::to_owned).map_err(|_| CertificateError::Malformed)
        };
        Ok(Subject {
            common_name: leaf.subject().iter_common_name().last().map(text).transpose()?.unwrap_or_default(),
            organizations: leaf.subject().iter_organization().map(text).collect::<Result<_, _>>()?,
        })
    }

    fn has_issued(&self, ca: &X509Certificate<'_>, leaf: &X509Certificate<'_>) -> bool {
        (ca.is_ca() || ca.version() == X509Version::V1)
            && ca.validity().is_valid()
            && ca.subject().as_raw() == leaf.issuer().as_raw()
            && has_signed(ca, self.algorithms.all, leaf.tbs_certificate.as_ref(), &leaf.signature_value.data)
    }
}

/// Accepts any client certificate, or none, but checks the client's signature of the handshake.
#[derive(Debug)]
pub(crate) struct ProofOfKey(pub WebPkiSupportedAlgorithms);

impl ClientCertVerifier for ProofOfKey {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Verified {
        signature::verify_tls12(message, leaf, dss, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Verified {
        signature::verify_tls13(message, leaf, dss, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
