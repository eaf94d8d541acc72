//! Verifies a chain of certificates with webpki, and decides whether the fallback may examine a chain that it refuses.

use std::cell::Cell;

use common_http::signature::parse;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage, RevocationOptionsBuilder, UnknownStatusPolicy, VerifiedPath};
use x509_parser::certificate::X509Certificate;

use super::fallback::{self, Form};
use super::names::is_self_issued;
use super::trust::{Algorithms, Context, Problem, Trust};
use super::{revocation, rules};

/// The code that has found a valid chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VerifiedBy {
    Webpki,
    Fallback(Form),
}

/// A failure of the verification with webpki.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChainRefusal {
    Final(Problem),
    /// The error is one that a [`Form`] can cause.
    MaybeUnsupported(Problem),
}

/// Looks for a valid chain from the server's certificate to one that is trusted.
pub(super) fn verify(
    leaf: &X509Certificate<'_>,
    intermediates: &[CertificateDer<'_>],
    trust: &Trust,
    algorithms: Algorithms<'_>,
    now: UnixTime,
) -> Result<VerifiedBy, Problem> {
    let trusted: Vec<_> = trust.certificates.iter().filter_map(parse).collect();
    let sent: Vec<_> = intermediates.iter().filter_map(parse).collect();
    let (roots, trusted_intermediates): (Vec<_>, Vec<_>) = trusted.iter().partition(|ca| is_self_issued(ca));
    let context = Context {
        anchors: roots,
        intermediates: trusted_intermediates.iter().copied().chain(&sent).collect(),
        revocations: trust.revocations.as_deref().map(revocation::parse_lists),
        algorithms,
        now,
    };
    match verify_in(leaf, &context) {
        // Try again with an intermediate CA as the end of the chain, because Go's driver, unlike libpq, accepts a CA
        // file without the root CA. With revocation lists, the root CA is required to verify its own list.
        Err(Problem::Untrusted) if trust.revocations.is_none() && !trusted_intermediates.is_empty() => verify_in(
            leaf,
            &Context { anchors: trusted_intermediates, intermediates: sent.iter().collect(), ..context },
        ),
        result => result,
    }
}

fn verify_in<'a>(leaf: &'a X509Certificate<'a>, context: &Context<'a>) -> Result<VerifiedBy, Problem> {
    match verify_with_webpki(leaf, context) {
        Ok(()) => Ok(VerifiedBy::Webpki),
        Err(ChainRefusal::Final(problem)) => Err(problem),
        Err(ChainRefusal::MaybeUnsupported(problem)) => {
            fallback::verify(leaf, context, problem).map(VerifiedBy::Fallback)
        }
    }
}

fn verify_with_webpki<'a>(leaf: &'a X509Certificate<'a>, context: &Context<'a>) -> Result<(), ChainRefusal> {
    let encoded = |certificate: &X509Certificate<'a>| CertificateDer::from(certificate.as_raw());
    let encoded_leaf = encoded(leaf);
    let end_entity = EndEntityCert::try_from(&encoded_leaf)?;
    let intermediates: Vec<_> = context.intermediates.iter().copied().map(encoded).collect();
    let (anchors, anchor_certificates): (Vec<_>, Vec<_>) = context
        .anchors
        .iter()
        .filter_map(|&ca| Some((webpki::anchor_from_trusted_cert(&encoded(ca)).ok()?.to_owned(), ca)))
        .unzip();
    let lists = revocation::lists_for_webpki(context);
    let lists: Vec<_> = lists.iter().collect();
    // The rules require a list for each certificate. They also read the lists that webpki does not get.
    let revocations = RevocationOptionsBuilder::new(&lists)
        .ok()
        .map(|options| options.with_status_policy(UnknownStatusPolicy::Allow).build());

    let broken_rule = Cell::new(None);
    let check_rules = |path: &VerifiedPath<'_>| {
        // Compare addresses, because a renewed CA and its expired predecessor give equal anchors.
        let index =
            anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor())).ok_or(Error::UnknownIssuer)?;
        let mut chain = vec![leaf];
        for intermediate in path.intermediate_certificates() {
            let parsed = context.issuers().find(|ca| encoded(ca) == intermediate.der());
            chain.push(parsed.ok_or(Error::UnknownIssuer)?);
        }
        chain.push(anchor_certificates[index]);
        // A self-signed server certificate is its own anchor, and need not be a CA.
        chain.dedup_by_key(|certificate| certificate.as_raw());
        rules::check(&chain, context).map_err(|problem| {
            broken_rule.set(Some(problem));
            Error::UnknownIssuer
        })
    };
    let usage = KeyUsage::server_auth();
    end_entity
        .verify_for_usage(
            context.algorithms,
            &anchors,
            &intermediates,
            context.now,
            usage,
            revocations,
            Some(&check_rules),
        )
        .map(drop)
        .map_err(|error| broken_rule.get().map_or(error.into(), ChainRefusal::Final))
}

/// Of several errors, webpki reports a bad signature, an expiry or a revocation before any that a [`Form`] causes.
impl From<Error> for ChainRefusal {
    fn from(error: Error) -> ChainRefusal {
        use ChainRefusal::{Final, MaybeUnsupported};
        match error {
            Error::UnsupportedCertVersion
            | Error::CaUsedAsEndEntity
            | Error::MaximumPathDepthExceeded
            | Error::TrailingData(webpki::DerTypeId::CertificateExtensions) => MaybeUnsupported(Problem::Unsupported),
            Error::UnknownIssuer
            | Error::UnsupportedSignatureAlgorithmContext(_)
            | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => MaybeUnsupported(Problem::Untrusted),
            Error::UnsupportedCriticalExtension => MaybeUnsupported(Problem::BadExtension),
            Error::NameConstraintViolation | Error::MalformedDnsIdentifier => MaybeUnsupported(Problem::ForbiddenName),

            Error::InvalidSignatureForPublicKey | Error::SignatureAlgorithmMismatch => Final(Problem::Untrusted),
            Error::CertExpired { .. } | Error::CertNotValidYet { .. } | Error::InvalidCertValidity => {
                Final(Problem::Expired)
            }
            Error::CertRevoked => Final(Problem::Revoked),
            Error::IssuerNotCrlSigner | Error::InvalidCrlSignatureForPublicKey => Final(Problem::NoRevocationList),
            Error::EndEntityUsedAsCa | Error::PathLenConstraintViolated => Final(Problem::NoAuthority),
            Error::RequiredEkuNotFoundContext(_) | Error::EmptyEkuExtension => Final(Problem::WrongPurpose),
            _ => Final(Problem::Unsupported),
        }
    }
}
