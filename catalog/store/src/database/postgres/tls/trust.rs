//! The inputs and the errors of the verification of a chain.

use common_http::signature::has_signed;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, SignatureVerificationAlgorithm, UnixTime};
use x509_parser::certificate::X509Certificate;
use x509_parser::error::X509Error;
use x509_parser::revocation_list::CertificateRevocationList;
use x509_parser::time::ASN1Time;

pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

/// The CAs that may have signed the server's certificate.
#[derive(Debug)]
pub(super) struct Trust {
    pub certificates: Vec<CertificateDer<'static>>,
    /// Certificate revocation lists. If set, every CA in the chain must have one.
    pub revocations: Option<Vec<CertificateRevocationListDer<'static>>>,
    /// The origin of the certificates, for errors.
    pub source: String,
}

/// The reason why a certificate is not trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Problem {
    #[error(
        "it does not lead to a trusted root CA, or is signed with SHA-1. Set sslrootcert to a file with the root CA, and \
         with the intermediate CAs that the server does not send"
    )]
    Untrusted,
    #[error("a certificate of the chain has expired or is not valid yet: renew it, or check the clock")]
    Expired,
    #[error("an issuer in the chain is no CA, or may not have CAs below it: check its basicConstraints and keyUsage")]
    NoAuthority,
    #[error("a certificate of the chain is not meant for servers: check its keyUsage, extendedKeyUsage and nsCertType")]
    WrongPurpose,
    #[error("a certificate of the chain has a damaged extension, or an unknown critical one: issue it again")]
    BadExtension,
    #[error("a CA of the chain may not sign the certificate's names: check its nameConstraints")]
    ForbiddenName,
    #[error("a certificate of the chain is revoked: replace it")]
    Revoked,
    #[error("a CA of the chain has no current revocation list: add a complete one to sslcrl or sslcrldir")]
    NoRevocationList,
    #[error("a certificate of the chain is damaged, or has an unsupported form: issue it again")]
    Unsupported,
}

/// The parsed inputs of one verification.
pub(super) struct Context<'a> {
    /// The certificates at which a chain may end.
    pub anchors: Vec<&'a X509Certificate<'a>>,
    /// The other certificates of the CA file, and those that the server has sent.
    pub intermediates: Vec<&'a X509Certificate<'a>>,
    /// See [`Trust::revocations`].
    pub revocations: Option<Vec<CertificateRevocationList<'a>>>,
    pub algorithms: Algorithms<'a>,
    pub now: UnixTime,
}

impl<'a> Context<'a> {
    pub fn issuers(&self) -> impl Iterator<Item = &'a X509Certificate<'a>> {
        self.anchors.iter().chain(&self.intermediates).copied()
    }

    /// Whether a period has begun and has not ended.
    pub fn is_current(&self, start: ASN1Time, end: Option<ASN1Time>) -> bool {
        let now = self.now.as_secs().cast_signed();
        start.timestamp() <= now && end.is_none_or(|end| now <= end.timestamp())
    }

    pub fn has_issued(&self, issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
        let signed = &certificate.tbs_certificate;
        signed.signature == certificate.signature_algorithm
            && certificate.signature_value.unused_bits == 0
            && has_signed(issuer, self.algorithms, signed.as_ref(), &certificate.signature_value.data)
    }
}

pub(super) fn require(condition: bool, problem: Problem) -> Result<(), Problem> {
    if condition { Ok(()) } else { Err(problem) }
}

impl From<X509Error> for Problem {
    fn from(_: X509Error) -> Problem {
        Problem::BadExtension
    }
}
