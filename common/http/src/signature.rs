//! Checks signatures with the key of any certificate. rustls refuses to read the key of one that has X.509 version 1.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct};
use webpki::RawPublicKeyEntity;
use x509_parser::certificate::X509Certificate;

/// The result of checking a peer's signature of the handshake.
pub type Verified = Result<HandshakeSignatureValid, rustls::Error>;

/// Parses a certificate of any version.
pub fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    x509_parser::parse_x509_certificate(certificate).ok().map(|(_, parsed)| parsed)
}

/// Whether a certificate's key has made a signature with one of the algorithms.
pub fn has_signed(
    signer: &X509Certificate<'_>,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.public_key().raw);
    let Ok(key) = RawPublicKeyEntity::try_from(&key) else { return false };
    algorithms.iter().any(|algorithm| key.verify_signature(*algorithm, message, signature).is_ok())
}

/// Checks the signature of a TLS 1.2 handshake.
pub fn verify_tls12(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    supported: &WebPkiSupportedAlgorithms,
) -> Verified {
    let leaf = parse(certificate).ok_or(CertificateError::BadEncoding)?;
    let mut schemes = supported.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
    if schemes.any(|(_, algorithms)| has_signed(&leaf, algorithms, message, signed.signature())) {
        Ok(HandshakeSignatureValid::assertion())
    } else {
        Err(CertificateError::BadSignature.into())
    }
}

/// Checks the signature of a TLS 1.3 handshake.
pub fn verify_tls13(
    message: &[u8],
    leaf: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    supported: &WebPkiSupportedAlgorithms,
) -> Verified {
    let leaf = parse(leaf).ok_or(CertificateError::BadEncoding)?;
    verify_tls13_signature_with_raw_key(message, &leaf.public_key().raw.into(), signed, supported)
}
